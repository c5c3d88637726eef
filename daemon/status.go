package daemon

import (
	"cmp"
	"slices"
	"time"
)

// A Status is what /readyz and the metrics say about a daemon's health.
type Status struct {
	Report   Report     `json:"report"`
	Expiries []Expiry   `json:"expiries"` // the earliest first
	Quotas   []QuotaUse `json:"quotas"`   // the fullest first
}

// A QuotaUse is how much of a [Quota] is used.
type QuotaUse struct {
	Kind  string  `json:"kind"`
	Name  string  `json:"name,omitempty"`
	Ratio float64 `json:"ratio"` // from 0 to 1
}

// Use returns the use of a quota whose limit is not 0.
func (q Quota) Use() QuotaUse {
	return QuotaUse{q.Kind, q.Name, min(float64(q.Used)/float64(q.Limit), 1)}
}

// Status returns the daemon's status. It takes at most a few seconds.
func (d *Daemon) Status() Status {
	s := Status{Expiries: []Expiry{}, Quotas: []QuotaUse{}}
	s.Report, _ = d.readiness.report("", resultLifetime)
	for labels, at := range d.expiries.current() {
		s.Expiries = append(s.Expiries, Expiry{
			Kind: labels[0], Name: labels[1], At: time.Unix(int64(at), 0).UTC(), Automatic: labels[2] == "automatic",
		})
	}
	for labels, ratio := range d.quotas.current() {
		s.Quotas = append(s.Quotas, QuotaUse{labels[0], labels[1], ratio})
	}
	slices.SortFunc(s.Expiries, func(a, b Expiry) int {
		return cmp.Or(a.At.Compare(b.At), cmp.Compare(a.Kind+a.Name, b.Kind+b.Name))
	})
	slices.SortFunc(s.Quotas, func(a, b QuotaUse) int {
		return cmp.Or(cmp.Compare(b.Ratio, a.Ratio), cmp.Compare(a.Kind+a.Name, b.Kind+b.Name))
	})
	return s
}
