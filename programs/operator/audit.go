package operator

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"regexp"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/quorate-pki/quorate/daemon/admin"
	"github.com/quorate-pki/quorate/daemon/audittrail"
	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/daemon/store/servicedb"
	"github.com/quorate-pki/quorate/internal/problem"
	"github.com/quorate-pki/quorate/programs/operator/component"
	"github.com/quorate-pki/quorate/reason"
)

// The admin routes of the audit trail.
const (
	AuditListPath     = "/admin/audit/list"     // takes an AuditSearch, and returns a page of records
	AuditSearchPath   = "/admin/audit/search"   // takes an admin.SearchRequest, and returns a page of records
	AuditStatusPath   = "/admin/audit/status"   // returns an audittrail.Header
	AuditExportPath   = "/admin/audit/export"   // takes an admin.PageRequest, and returns a page of records
	RestoreAcceptPath = "/admin/restore/accept" // returns an audittrail.Period
)

// An AuditSearch asks for a page of the records that a filter selects.
type AuditSearch struct {
	admin.PageRequest
	audittrail.Filter
}

// AuditConfig configures the audit trail and the retention of the enrolment journal. Every field is optional.
type AuditConfig struct {
	// Trail tells an operator's services apart on the ledger. Init chooses it at random. The default is "main".
	Trail          string   `json:"trail,omitempty"`
	AnchorInterval Duration `json:"anchor_interval,omitempty"` // the default is 5 minutes
	RetentionDays  uint16   `json:"retention_days,omitempty"`  // the default is 730
	// after a certificate's expiry; the default is 730
	JournalRetentionDays uint16 `json:"journal_retention_days,omitempty"`
}

func (c AuditConfig) name() string { return cmp.Or(c.Trail, "main") }

func retention(days uint16) time.Duration { return time.Duration(cmp.Or(days, 730)) * 24 * time.Hour }

func (c AuditConfig) check() error {
	if !regexp.MustCompile(`^[A-Za-z0-9]{1,32}$`).MatchString(c.name()) {
		return fmt.Errorf("audit.trail is %q; it must have 1 to 32 letters or digits", c.Trail)
	}
	for _, days := range []uint16{c.RetentionDays, c.JournalRetentionDays} {
		if d := retention(days); d < audittrail.MinRetention || d > audittrail.MaxRetention {
			return fmt.Errorf("audit: a retention of %d days is not between 30 and 11000", days)
		}
	}
	return nil
}

// keepTrail starts anchoring the audit trail, and adds its check, its metrics and its admin routes.
func (s *Service) keepTrail(ctx context.Context, cfg *Config) (err error) {
	env := &s.Env
	name := cfg.TrailName()
	accepted := cfg.StatePath(AcceptedName)
	s.Keeper, err = audittrail.NewKeeper(ctx, env.Trail, audittrail.KeeperConfig{
		Name: name,
		Ledger: audittrail.Connection{
			Client:       env.Ledger,
			Signer:       env.ServiceKey,
			Organisation: env.Organisation.Name,
			Trail:        name,
		},
		Interval:  cmp.Or(time.Duration(cfg.Audit.AnchorInterval), 5*time.Minute),
		Retention: retention(cfg.Audit.RetentionDays),
		Shared:    servicedb.IsPostgres(cfg.Database),
		Frozen:    cfg.Destination != nil,
		OnRestore: func(ctx context.Context, tx *store.Tx) error {
			if _, err := os.Stat(accepted); err == nil {
				return nil // The restore has done this, and has added an admin since.
			}
			return endAccess(ctx, tx, env.Secrets, env.Now())
		},
	})
	if err != nil {
		return err
	}
	keeper := s.Keeper
	s.Go(keeper.Run)
	s.Go(s.recordMemberSets)
	if _, err := os.Stat(accepted); err == nil {
		s.Go(func(ctx context.Context) { s.acceptInAdvance(ctx, accepted) })
	}
	s.Go(func(ctx context.Context) {
		// Usually there is no such file. One that stays only delays some answers after a start.
		keeper.While(ctx, func(context.Context) { _ = os.Remove(cfg.StatePath(UncheckedName)) })
	})
	s.Go(func(ctx context.Context) { s.adviseOnRestore(ctx, cfg) })
	s.OnClose(keeper.Close)
	s.Check("restore", func(context.Context) error { return keeper.Ready() })
	flag := func(name, help string, set func() bool) {
		env.Metrics.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: name, Help: help}, func() float64 {
			if set() {
				return 1
			}
			return 0
		}))
	}
	refuses := func(want reason.Code) func() bool {
		return func() bool {
			code, _ := reason.CodeOf(keeper.Err())
			return code == want
		}
	}
	flag("quorate_service_audit_anchor_failing", "Whether the last attempt to anchor the audit trail failed.",
		keeper.Failing)
	flag("quorate_service_database_restored", "Whether the service refuses to serve until an admin accepts a restore.",
		refuses(reason.DatabaseRestored))
	flag("quorate_service_database_unchecked",
		"Whether the service refuses to serve until it has compared its database with the ledger.",
		refuses(reason.LedgerUnavailable))
	return nil
}

func (s *Service) addAuditRoutes() {
	api := s.Env.Admin
	trail := s.Env.Trail
	type page = admin.Page[audittrail.Record]
	admin.Add(api, admin.Route{Pattern: "POST " + AuditListPath, Role: admin.RoleAudit, Action: "audit.list",
		Summary: "Search the audit trail, in the order of time."},
		func(ctx context.Context, in AuditSearch) (page, error) {
			records, err := trail.Search(ctx, in.Filter, in.After, in.Size())
			if err != nil {
				return page{}, err
			}
			return admin.NewPage(in.PageRequest, records, audittrail.Record.Cursor), nil
		})
	admin.Add(api, admin.Route{Pattern: "POST " + AuditSearchPath, Role: admin.RoleAudit, Action: "audit.search",
		Summary: "Find changes by the start of a word."}, admin.Search(trail.Find))
	admin.Add(api, admin.Route{Pattern: "POST " + AuditStatusPath, Role: admin.RoleAudit, Action: "audit.status",
		Summary: "Anchor the audit trail, and return the header of an export."},
		func(ctx context.Context, _ struct{}) (audittrail.Header, error) {
			s.Keeper.Hurry(ctx)
			return trail.Header(ctx, s.Env.Organisation.Name)
		})
	admin.Add(api, admin.Route{Pattern: "POST " + AuditExportPath, Role: admin.RoleAudit, Action: "audit.export",
		Summary: "Read the whole audit trail, by chain and sequence."},
		func(ctx context.Context, in admin.PageRequest) (page, error) {
			records, err := trail.Export(ctx, in.After, in.Size())
			if err != nil {
				return page{}, err
			}
			return admin.NewPage(in, records, audittrail.Record.Cursor), nil
		})
	admin.Add(api, admin.Route{Pattern: "POST " + RestoreAcceptPath, Role: admin.RoleAdmins, Action: "restore.accept",
		Summary: "Accept that the database was restored, and serve again."},
		func(ctx context.Context, _ struct{}) (audittrail.Period, error) { return s.Keeper.Accept(ctx) })
}

// guard refuses requests while the database may be an old backup. See audittrail.Keeper.Admit.
func guard(keeper *audittrail.Keeper, forAdmins bool, next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if refusal, refused := errors.AsType[*reason.Error](keeper.Admit(r.Context(), forAdmins)); refused {
			problem.Write(w, refusal)
			return
		}
		next.ServeHTTP(w, r)
	})
}

// guardedEnv returns the Env of the components that use the database. Their routes, listeners and background work stop
// while it may be an old backup. CRLs and OCSP come from the ledger, and continue unless they depend on imports.
// A request that matches no route may be for the URL of an imported certificate.
func (s *Service) guardedEnv(ca *issuingCAs) component.Env {
	env := s.Env
	env.Host = guardedHost{env.Host, s.Keeper}
	for _, outer := range []**http.ServeMux{&env.HTTPS, &env.HTTP} {
		inner := http.NewServeMux()
		guarded := guard(s.Keeper, false, inner)
		notFound := inner.ServeHTTP
		if ca.cfg.Destination != nil { // The routes of the identity components are missing then.
			notFound = refuseFrozen
		}
		(*outer).HandleFunc("/", func(w http.ResponseWriter, r *http.Request) {
			if _, pattern := inner.Handler(r); pattern == "" {
				ca.serveImportedURL(w, r, notFound)
			} else {
				guarded.ServeHTTP(w, r)
			}
		})
		*outer = inner
	}
	return env
}

type guardedHost struct {
	component.Host
	keeper *audittrail.Keeper
}

func (h guardedHost) Go(work func(context.Context)) {
	h.Host.Go(func(ctx context.Context) { h.keeper.While(ctx, work) })
}

func (h guardedHost) Listen(at component.Endpoint, handler http.Handler) error {
	return h.Host.Listen(at, guard(h.keeper, false, handler))
}
