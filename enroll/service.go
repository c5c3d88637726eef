package enroll

import (
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/mirror"
	"github.com/quorate-pki/quorate/daemon"
	"github.com/quorate-pki/quorate/daemon/audittrail"
	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/daemon/store/secrets"
	"github.com/quorate-pki/quorate/enroll/catalog"
	"github.com/quorate-pki/quorate/enroll/foreign"
	"github.com/quorate-pki/quorate/enroll/imported"
	"github.com/quorate-pki/quorate/internal/outbound"
	"github.com/quorate-pki/quorate/internal/share"
	"github.com/quorate-pki/quorate/ledger"
)

const (
	readTimeout   = 4 * time.Second  // for a ledger read that a client waits for
	submitTimeout = 15 * time.Second // for one attempt to publish or revoke
	sqlTimeout    = 15 * time.Second // for one SQL transaction
	maxState      = 4096             // bytes of Request.State, which may hold an ML-DSA key
)

// Ledger is the part of [client.Client] that the service reads from.
type Ledger interface {
	Entry(ctx context.Context, index uint64) ([]byte, error)
	Devices(ctx context.Context, ids []ledger.Hash) ([]*client.Device, error)
	HeldDevice(ctx context.Context, key ledger.Hash, holder ledger.OrgID) (*client.Device, error)
	VerifiedStatuses(ctx context.Context, indexes []uint64, at uint64) (map[uint64]*client.VerifiedStatus, error)
	Sources() []*client.Client
}

// Publisher writes to the ledger with the operator's service key. A [client.Operator] is a Publisher.
type Publisher interface {
	Issue(ctx context.Context, items []client.Issuance) ([]client.Outcome, error)
	Revoke(ctx context.Context, items []client.Revocation) ([]client.Changed, error)
}

// Config configures a Service. The fields up to DB are required.
type Config struct {
	Operator  ledger.OrgID
	CAs       func() *CAs // returns the current issuing CAs; it must be fast
	Ledger    Ledger
	Publisher Publisher
	// Mirror shows which certificates are revoked. It must be limited to the operator, and have its [Hook]. The
	// caller runs and closes it.
	Mirror *mirror.Mirror
	// Secrets encrypts the secrets of credentials.
	Secrets *secrets.Store
	// DB is a database from servicedb.Open. Several instances with the same CA may share it.
	DB *store.DB
	// Limits bound the requests of each client.
	Limits Limits
	// Hosts is as in [CredentialsConfig]. It may be nil.
	Hosts func() []string
	// MaxAge is how old a node's proof of a client's status may be. Zero means 15 minutes.
	MaxAge time.Duration
	// Retention is how long the journal keeps a request after its certificate has expired, or after its refusal. Zero
	// means for ever.
	Retention time.Duration
	// Trail records every issuance and revocation. It may be nil.
	Trail *audittrail.Trail
	// Outbound is the policy for the CRLs of foreign CAs.
	Outbound outbound.Policy
	// Destination is not nil while the operator unites with another ledger.
	Destination *Destination
	// Logger receives the failures of background work. Nil discards them.
	Logger *slog.Logger
	// Now is the clock. Nil means time.Now.
	Now func() time.Time
}

// A Service is the [Issuer] of an operator. Its methods fail once [Service.Run] has returned.
type Service struct {
	cfg     Config
	journal journal
	purges  *store.Writer
	names   namespaceCache
	catalog *catalog.Catalog
	foreign *foreign.Registry
	local   localStatuses

	imported    *imported.Store
	credentials *Credentials

	devices        *store.Batcher[ledger.Hash, *client.Device]
	statuses       *store.Batcher[uint64, *client.VerifiedStatus]
	foreignDevices *store.Batcher[foreignQuery, foreignRecords]
	searches       *share.Slots
	requests       *store.Batcher[*order, outcome]
	confirmations  *store.Batcher[string, bool]
}

var _ Issuer = (*Service)(nil)

// New returns a Service. It contacts neither the ledger nor the database.
func New(cfg Config) (*Service, error) {
	if cfg.Operator == (ledger.OrgID{}) || cfg.CAs == nil || cfg.Ledger == nil || cfg.Publisher == nil ||
		cfg.Mirror == nil || cfg.Secrets == nil || cfg.DB == nil {
		return nil, errors.New("enroll: the configuration needs Operator, CAs, Ledger, Publisher, Mirror, Secrets and DB")
	}
	cfg.MaxAge = cmp.Or(cfg.MaxAge, 15*time.Minute)
	cfg.Logger = cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler))
	if cfg.Now == nil {
		cfg.Now = time.Now
	}
	s := &Service{
		cfg:     cfg,
		journal: journal{cfg.DB, store.NewStatements(cfg.DB), cfg.Trail},
		purges:  store.NewWriter(cfg.DB),
	}
	s.credentials = NewCredentials(CredentialsConfig{
		DB:         cfg.DB,
		Secrets:    cfg.Secrets,
		CheckNames: s.CheckNames,
		Hosts:      cfg.Hosts,
		Now:        cfg.Now,
	})
	s.credentials.service = s
	s.local = localStatuses{s}
	s.names.turn = make(chan struct{}, 1)
	s.catalog = catalog.New(catalog.Config{DB: cfg.DB, CA: s.defaultCA, Check: s.checkDraft, Now: cfg.Now})
	s.devices = store.NewBatcher(s.readDevices)
	s.statuses = store.NewBatcher(s.readStatuses)
	s.foreign = foreign.New(foreign.Config{DB: cfg.DB, Outbound: cfg.Outbound, Now: cfg.Now})
	s.imported = imported.New(imported.Config{
		DB:           cfg.DB,
		Chains:       func() [][]*x509.Certificate { return cfg.CAs().Importable },
		CheckRenewal: s.checkImportedRenewal,
		Hosts:        s.credentials.cfg.Hosts,
		Now:          cfg.Now,
	})
	s.foreignDevices = store.NewBatcher(s.readForeign)
	s.searches = newSearches()
	s.requests = store.NewBatcher(s.issueBatch)
	s.confirmations = store.NewBatcher(s.journal.confirm)
	return s, nil
}

// Run serves requests and does the background work until ctx ends. It finishes the requests that any instance left
// behind, revokes unconfirmed certificates, and records the mirror's revocations. Call it once.
func (s *Service) Run(ctx context.Context) {
	var wg sync.WaitGroup
	wg.Go(func() { s.maintain(ctx) })
	wg.Go(func() { s.follow(ctx) })
	wg.Go(func() {
		daemon.Every(ctx, s.cfg.Logger, "delete replaced rows of the inventory", time.Minute, s.catalog.Sweep)
	})
	wg.Go(func() { daemon.Every(ctx, s.cfg.Logger, "finish imports", 10*time.Second, s.imported.Sweep) })
	purge := store.JumpGuard{DB: s.cfg.DB, Name: "journal", Interval: 10 * time.Second, Time: s.cfg.Now, Purge: s.Purge}
	wg.Go(func() { daemon.Every(ctx, s.cfg.Logger, "purge the journal", purge.Interval, purge.Run) })
	wg.Go(func() {
		daemon.Every(ctx, s.cfg.Logger, "delete replaced delivery notes", time.Minute, s.foreign.Sweep)
	})
	wg.Go(func() {
		daemon.Every(ctx, s.cfg.Logger, "follow the CRLs of foreign CAs", 5*time.Second, s.foreign.Refresh)
	})
	if s.cfg.Destination == nil {
		wg.Go(func() {
			daemon.Every(ctx, s.cfg.Logger, "revoke lost renewals", maintenancePause, func(ctx context.Context) error {
				return drain(ctx, lostCertificates{s}.revoke)
			})
		})
		wg.Go(func() {
			daemon.Every(ctx, s.cfg.Logger, "check foreign devices", maintenancePause, func(ctx context.Context) error {
				return drain(ctx, s.checkForeign)
			})
		})
		wg.Go(func() {
			daemon.Every(ctx, s.cfg.Logger, "check the devices of certificates that the ledger lacks", time.Minute,
				s.local.followDevices)
		})
		wg.Go(func() {
			daemon.Every(ctx, s.cfg.Logger, "revoke certificates that the ledger lacks", time.Minute,
				s.local.followAdmins)
		})
	}
	wg.Wait()
	s.foreignDevices.Stop()
	s.requests.Stop()
	s.devices.Stop()
	s.statuses.Stop()
	s.confirmations.Stop()
}

// unavailable turns a failure of the ledger or the database into ErrUnavailable. It does not wrap the cause, because a
// node's reason code would then look like a refusal of the client's request.
func unavailable(err error) error {
	if err == nil || errors.Is(err, ErrUnavailable) {
		return err
	}
	return fmt.Errorf("%w: %v", ErrUnavailable, err)
}
