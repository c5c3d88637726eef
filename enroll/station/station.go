// Package station is the HTTP service on a production line. It accepts self-issued certificates and signs certificate
// requests, also while the factory is offline. It collects the certificates in batches and uploads those when it can.
//
// An SQLite database is the only record of what the station has acknowledged. The station can rebuild any batch file
// from it. It does so if the file is lost, if the line key has changed, or if two devices turn out to share a key.
// docs/guides/factory/station.md is the user guide.
package station

import (
	"context"
	"errors"
	"fmt"
	"math"
	"net"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/quorate-pki/quorate/daemon"
	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/daemon/trustpolicy"
	"github.com/quorate-pki/quorate/enroll/batch"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/reason"
)

const (
	pollInterval = 200 * time.Millisecond // between the searches for a batch to close or to upload
)

// A Station is a running line station.
type Station struct {
	*daemon.Daemon
	Addr    net.Addr
	Handler http.Handler // the API, which the station serves at Addr

	cfg      *Config
	line     batch.WriterConfig
	issuer   *batch.Issuer // nil without a CA
	issuerID []byte
	db       *store.DB
	writer   *store.Writer
	reader   *store.Statements

	files  sync.Mutex                         // held while batch files are created or deleted
	policy atomic.Pointer[trustpolicy.Keeper] // nil until a trust policy could be opened
	// the last time, in Unix milliseconds, at which the ledger agreed with the clock
	confirmed atomic.Int64
	// when the line key expires, in Unix milliseconds; 0 if never or unknown
	keyEnds atomic.Uint64
	failure atomic.Pointer[uploadFailure] // nil if the last upload worked

	owner        atomic.Pointer[ledger.OrgID] // of the line key; nil until a node has shown it
	lookupFailed atomic.Int64                 // when keyState last got no answer, in Unix milliseconds
}

// Start starts a station. It needs neither a node nor a valid trust policy. The caller must call Stop or Wait.
func Start(cfg *Config, opts daemon.Options) (*Station, error) {
	if err := cfg.Check(); err != nil {
		return nil, err
	}
	d, err := daemon.New(cfg.Settings, opts)
	if err != nil {
		return nil, err
	}
	s := &Station{Daemon: d, cfg: cfg}
	s.Handler = s.newAPI()
	// Listening comes first, so that a second station with the same configuration stops before it changes anything.
	s.Addr, err = d.Listen(daemon.Listener{Name: "station", Address: cfg.Listen, TLS: d.TLSConfig(), Probes: true,
		Limits: daemon.Limits{ClientRate: daemon.Unlimited}}, s.Handler)
	if err != nil {
		return nil, errors.Join(err, d.Stop())
	}
	if err := s.open(); err != nil {
		return nil, errors.Join(err, d.Stop())
	}
	s.monitor()
	s.Go(func(ctx context.Context) { daemon.Every(ctx, s.Log, "close a batch", pollInterval, s.closeBatches) })
	s.Go(func(ctx context.Context) { daemon.Every(ctx, s.Log, "upload a batch", pollInterval, s.uploadBatches) })
	s.Go(func(ctx context.Context) { daemon.Every(ctx, s.Log, "remove old batches", time.Hour, s.removeOld) })
	s.Go(func(ctx context.Context) {
		daemon.Every(ctx, s.Log, "correct future dates", 5*time.Second, s.forgetMisdated)
	})
	d.Start()
	return s, nil
}

// open opens the keys and the database. It marks the waiting batches as stale if the line key or the CA has changed.
func (s *Station) open() (err error) {
	if s.line, s.issuer, err = s.cfg.openKeys(); err != nil {
		return err
	}
	if s.db, err = openDatabase(s.cfg); err != nil {
		return err
	}
	s.OnClose(s.db.Close)
	s.writer = store.NewWriter(s.db)
	s.reader = store.NewStatements(s.db)
	return store.Transact(context.Background(), s.db, func(tx *store.Tx) error {
		renewed := false
		if s.issuer != nil {
			ca := s.issuer.CA()
			s.issuerID = hashOf(slices.Concat(ca.RawSubject, ca.RawSubjectPublicKeyInfo))
			renewed = tx.Change(`UPDATE issuers SET der = $2 WHERE id = $1 AND der != $2`, s.issuerID, ca.Raw)
			tx.Change(`INSERT INTO issuers VALUES ($1, $2) ON CONFLICT DO NOTHING`, s.issuerID, ca.Raw)
		}
		tx.Change(`UPDATE batches SET state = 'stale' WHERE state = 'closed' AND ($1 OR line_key != $2)`,
			renewed, hashOf(s.line.SPKI))
		var confirmed int64
		if _, err := tx.Row(`SELECT COALESCE(MAX(submitted), 0) FROM batches`, nil, &confirmed); err != nil {
			return err
		}
		s.confirmed.Store(confirmed)
		return nil
	})
}

// forgetMisdated takes back the times of uploads that lie in the future, if the ledger now agrees with the station's
// clock. Both clocks were ahead during those uploads, and checkClock would otherwise fail until their date.
func (s *Station) forgetMisdated(ctx context.Context) error {
	keeper := s.policy.Load()
	if keeper == nil || s.checkClock(ctx) == nil {
		return nil
	}
	now := s.Now()
	if !trustpolicy.ConfirmsTime(ctx, keeper.Client(), now) {
		return nil
	}
	_, err := s.writer.Exec(ctx, `UPDATE batches SET submitted = $1 WHERE submitted > $1`, now.UnixMilli())
	if err != nil {
		return fmt.Errorf("correcting the times of uploads: %w", err)
	}
	s.confirmed.Store(now.UnixMilli())
	return nil
}

// checkClock fails if the clock is more than a day behind a time that the ledger has confirmed, as after the loss of
// its battery.
func (s *Station) checkClock(context.Context) error {
	now := s.Now()
	confirmed := time.UnixMilli(s.confirmed.Load())
	if now.Before(confirmed.AddDate(0, 0, -1)) {
		return reason.New(reason.ClockWrong, "it says %s, but the station uploaded a batch at %s",
			now.UTC().Format(time.RFC3339), confirmed.UTC().Format(time.RFC3339))
	}
	return nil
}

// monitor adds the metrics and the readiness check. Being offline does not make a station unready.
func (s *Station) monitor() {
	s.Check("clock", s.checkClock)
	s.WatchDisk(s.cfg.statePath())
	s.Expires(s.expiries)
	gauge := func(opts prometheus.GaugeOpts, query string, args ...any) {
		s.Metrics.MustRegister(prometheus.NewGaugeFunc(opts, func() float64 {
			value := math.NaN() // stays after an error
			_ = s.reader.QueryRowContext(context.Background(), query, args...).Scan(&value)
			return value
		}))
	}
	for _, state := range openStates() {
		gauge(prometheus.GaugeOpts{
			Name:        "quorate_station_certificates",
			Help:        "Certificates that wait for the ledger or for a person.",
			ConstLabels: prometheus.Labels{"state": state},
		}, countState, state)
	}
	gauge(prometheus.GaugeOpts{Name: "quorate_station_backlog_timestamp_seconds",
		Help: "When the station accepted the oldest certificate that waits for the ledger, or 0 if none waits."},
		`SELECT COALESCE(MIN(accepted), 0) / 1000 FROM certificates WHERE id IN (
			(SELECT MIN(id) FROM certificates WHERE state = 'queued'), (SELECT MIN(id) FROM certificates
			WHERE state = 'batched'))`)
}

// expiries lists what expires. While the station is offline, it repeats the last known expiry of the line key.
func (s *Station) expiries(ctx context.Context) (items []daemon.Expiry) {
	if s.issuer != nil {
		items = append(items, daemon.Expiry{
			Kind: "vendor_ca",
			Name: s.issuer.CA().Subject.String(),
			At:   s.issuer.CA().NotAfter,
		})
	}
	if keeper := s.policy.Load(); keeper != nil {
		if at := keeper.Policy().Expires; at != 0 {
			items = append(items, daemon.Expiry{Kind: "trust_policy", At: time.Unix(at, 0), Automatic: true})
		}
		if key, err := keeper.Client().Registry().Key(ctx, s.line.LineKey.KeyID()); err == nil && key.Line != nil {
			s.keyEnds.Store(uint64(key.Line.Expires))
		}
	}
	if ends := s.keyEnds.Load(); ends != 0 {
		items = append(items, daemon.Expiry{Kind: "line_key", At: ledger.Millis(ends).Time()})
	}
	return items
}
