//go:build e2e

package monitoring

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/ca/authority"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/client/mirror"
	"github.com/quorate-pki/quorate/daemon"
	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/programs/operator"
)

const (
	// stride is how far the clock jumps. A responder certificate outlives one jump, but not two.
	stride = 5 * day
	// notice is how long before its expiry the metric must show whatever needs a person.
	notice = 30 * day
)

// TestFourHundredDays runs a consortium, a service and a gateway for 400 days. People act only on the first day.
func TestFourHundredDays(t *testing.T) {
	testtier.Soak(t)
	// The retention must be short from the start, because each audit anchor binds the later ones to its own.
	w := newWorld(t, 4, func(cfg *operator.Config) {
		cfg.CA.Validity = map[authority.Template]operator.Duration{authority.SmallCell: operator.Duration(20 * day)}
		cfg.Audit.RetentionDays, cfg.Audit.JournalRetentionDays = 30, 30
	})
	var devices []*holder
	for i := range 8 {
		d := w.Deliver(t, fmt.Sprint("ACME-", i), w.OpOne)
		devices = append(devices, &holder{d.Key, testkit.Must(x509.ParseCertificate(d.DER))})
	}
	person := w.newPerson()
	w.start(daemon.Settings{})

	manual := map[string]time.Time{} // the expiry of each thing that needs a person, by its series
	var first, renewed *holder
	var halfway map[string]int64
	for passed := time.Duration(0); passed <= 400*day; passed += stride {
		w.ahead.Store(int64(passed))
		w.eventually("the service is ready", func() error { return ready(w.service.Daemon) })
		// One device keeps renewing its certificate. A further device joins every 55 days, and loses each certificate.
		if first == nil {
			first = w.enrol(devices[0])
			renewed = first
		}
		renewed = w.enrol(renewed)
		lost := w.enrol(devices[passed/(55*day)])
		w.wantStatus(lost, "")
		testkit.Check(t, w.service.Env.Issuer.Revoke(t.Context(), nil, lost.cert.SerialNumber, 4))
		w.wantStatus(lost, "peer-revoked")
		w.wantStatus(renewed, "")
		w.eventually("the person signs in", person.signIn)
		w.eventually("everything has renewed itself", func() error { return w.checkExpiries(manual) })
		if passed%(50*day) == 0 {
			var excused []string
			if w.hasExpired(manual, "root_crl") { // Only the offline root can renew it.
				excused = []string{"files"}
			}
			w.eventually("the gateway is ready", func() error { return ready(w.gateway.Daemon, excused...) })
			w.eventually("the gateway's CRL file has the revocation", func() error { return w.checkCRLFile(lost) })
			t.Logf("day %d", passed/day)
		}
		if passed == 200*day {
			halfway = w.sizes()
		}
	}

	if !testkit.Must(input.ReadPolicy(w.Policy)).ExpiredAt(w.now().Unix()) {
		t.Error("the configured trust policy is still valid, so the test does not show its renewal")
	}
	if c := testkit.Must(w.service.Env.Mirror.Lookup(ledger.Sum(first.cert.Raw), w.now())); c != nil {
		t.Errorf("the service's mirror has a certificate that expired more than %v ago", mirror.Retention)
	}
	w.eventually("the gateway has forgotten the first certificate", func() error {
		return w.checkGateway(first, "peer-not-published")
	})
	w.eventually("nothing has grown since day 200", func() (err error) {
		for name, size := range w.sizes() {
			// Anything that grows with each stride has gained at least 40.
			if size > halfway[name]+25 {
				err = errors.Join(err, fmt.Errorf("%s grew from %d to %d", name, halfway[name], size))
			}
		}
		return err
	})
	for _, kind := range []string{"root_crl", "admin_credential"} {
		if !w.hasExpired(manual, kind) {
			t.Errorf("the metric did not announce the expiry of the %s; it had %v", kind, manual)
		}
	}
}

// hasExpired reports whether the service announced the expiry of a kind of thing, and that time has passed.
func (w *world) hasExpired(manual map[string]time.Time, kind string) bool {
	for series, at := range manual {
		if strings.HasPrefix(series, "service "+kind+" ") && at.Before(w.now()) {
			return true
		}
	}
	return false
}

func ready(d *daemon.Daemon, except ...string) error {
	ctx, cancel := context.WithCancel(context.Background())
	cancel() // WaitReady then runs the checks once.
	return d.WaitReady(ctx, except...)
}

// checkExpiries returns an error if anything that renews itself is about to expire, or if a background task fails. It
// fails the test if something needs a person and the metric has not given notice.
func (w *world) checkExpiries(manual map[string]time.Time) (err error) {
	for name, d := range w.daemons() {
		for labels, seconds := range gauges(d, "quorate_expiry_timestamp_seconds") {
			series, at, now := name+" "+labels, time.Unix(int64(seconds), 0), w.now()
			if strings.HasSuffix(labels, " automatic") {
				// The service of op-two is stopped, so nobody renews its responder certificates.
				if at.Sub(now) < renewalMargin(labels) && !strings.Contains(labels, "Operator Two") {
					err = errors.Join(err, fmt.Errorf("%s expires in %v", series, at.Sub(now)))
				}
			} else if _, known := manual[series]; !known {
				if manual[series] = at; at.Sub(now) < notice {
					w.t.Errorf("%s first appeared %v before its expiry", series, at.Sub(now))
				}
			}
		}
		for task, failing := range gauges(d, "quorate_task_failing") {
			if failing != 0 {
				err = errors.Join(err, fmt.Errorf("%s cannot %s", name, task))
			}
		}
	}
	return err
}

// renewalMargin returns the remaining validity below which the alert QuorateRenewalFailed fires.
func renewalMargin(labels string) time.Duration {
	switch kind, _, _ := strings.Cut(labels, " "); {
	case kind == "trust_policy":
		return 30 * day
	case strings.Contains(kind, "responder"):
		return 2 * day
	}
	return 6 * time.Hour
}

// sizes returns the rows of each of the service's tables, the files of each daemon and the number of goroutines.
func (w *world) sizes() map[string]int64 {
	ctx, db := w.t.Context(), w.service.Env.DB
	sizes := map[string]int64{"the number of goroutines, in tens": int64(runtime.NumGoroutine() / 10)}
	for _, table := range testkit.Must(store.Collect(ctx, db, store.Single[string],
		`SELECT name FROM sqlite_master WHERE type = 'table'`)) {
		sizes["the table "+table] = testkit.Must(store.Collect(ctx, db, store.Single[int64],
			`SELECT count(*) FROM `+table))[0]
	}
	for _, dir := range []string{w.OpOne.Config.Dir, w.dir, filepath.Join(w.Dir, "members", w.Members[0].Name)} {
		testkit.Check(w.t, filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
			if sizes["the directory "+filepath.Dir(path)]++; errors.Is(err, os.ErrNotExist) {
				return nil // A daemon has just replaced it.
			}
			return err
		}))
	}
	return sizes
}
