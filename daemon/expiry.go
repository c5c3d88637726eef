package daemon

import (
	"context"
	"crypto/x509"
	"encoding/pem"
	"math"
	"time"

	"github.com/quorate-pki/quorate/client/input"
)

// An Expiry is the time at which something that a daemon depends on stops working.
type Expiry struct {
	// Kind is in snake case, such as "issuing_ca". docs/guides/runbook.md says how to renew each kind.
	Kind string    `json:"kind"`
	Name string    `json:"name,omitempty"` // tells the things of one kind apart; it may be empty
	At   time.Time `json:"at"`
	// Automatic is set if the daemon renews the thing by itself, so that only a failed renewal needs a person.
	Automatic bool `json:"automatic,omitempty"`
	// ShortLived is set if the thing was made for so short a time that the full [Notice] would cover most of it.
	ShortLived bool `json:"-"`
	// Effect, if it is not empty, says what the coming expiry already does. Anybody may read it.
	Effect string `json:"-"`
	// Repair, if it is not empty, ends with the command that renews the thing. Only the log shows it.
	Repair string `json:"-"`
}

const day = 24 * time.Hour

// Notice is how long before an expiry that needs a person the warnings start.
const Notice = 30 * day

// Due reports whether a person should act. For something that renews itself, that is so once the renewal is overdue.
// The alert QuorateRenewalFailed uses the same periods.
func (e Expiry) Due(now time.Time) bool {
	left := e.At.Sub(now)
	switch {
	case e.At.IsZero():
		return false
	case e.Effect != "":
		return true
	case e.ShortLived:
		return left <= 7*day
	case !e.Automatic, e.Kind == "trust_policy", e.Kind == "number_statement":
		return left <= Notice
	case e.Kind == "app_proof":
		return left <= 10*day
	case e.Kind == "ocsp_responder":
		return left <= 2*day
	case e.Kind == "foreign_crl":
		return left <= 0
	}
	return left <= 6*time.Hour
}

func newExpiries() *listedGauge {
	return newListedGauge("quorate_expiry_timestamp_seconds", "When something that the daemon depends on expires.",
		math.Min,
		"kind", "name", "renewal")
}

// Expires adds things to the metric quorate_expiry_timestamp_seconds. Each scrape calls list, which should return few
// items. An item with the zero time is left out. Of several items with the same kind and name, the earliest counts.
//
// The daemon also calls list every few seconds, perhaps during a scrape. It warns about each item that is
// [Expiry.Due], in its log and in /readyz.
func (d *Daemon) Expires(list func(ctx context.Context) []Expiry) {
	d.reminders.add(list)
	d.expiries.add(func(ctx context.Context) (samples []sample) {
		for _, item := range list(ctx) {
			renewal := "manual"
			if item.Automatic {
				renewal = "automatic"
			}
			if !item.At.IsZero() {
				samples = append(samples, sample{[3]string{item.Kind, item.Name, renewal}, float64(item.At.Unix())})
			}
		}
		return samples
	})
}

// CertificatesExpire adds the certificates in a PEM file to the expiry metric. It does nothing if file is empty.
func (d *Daemon) CertificatesExpire(kind, file string) {
	if file == "" {
		return
	}
	d.Expires(func(context.Context) (items []Expiry) {
		data, _ := input.ReadSmall(file, 4<<20) // The code that uses the file reports its errors.
		for block, rest := pem.Decode(data); block != nil; block, rest = pem.Decode(rest) {
			if c, err := x509.ParseCertificate(block.Bytes); err == nil {
				items = append(items, Expiry{Kind: kind, Name: c.Subject.String(), At: c.NotAfter})
			}
		}
		return items
	})
}
