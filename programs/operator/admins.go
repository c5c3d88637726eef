package operator

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"net/http"
	"net/url"
	"os/user"
	"slices"
	"strings"
	"time"

	"github.com/quorate-pki/quorate/ca/keystore"
	"github.com/quorate-pki/quorate/daemon"
	"github.com/quorate-pki/quorate/daemon/admin"
	"github.com/quorate-pki/quorate/daemon/audittrail"
	"github.com/quorate-pki/quorate/daemon/store/secrets"
	"github.com/quorate-pki/quorate/daemon/store/servicedb"
	"github.com/quorate-pki/quorate/programs/operator/accounts"
	"github.com/quorate-pki/quorate/programs/operator/component"
)

// StatusPath is the admin route that returns a daemon.Status.
const StatusPath = "/admin/status"

// FirstStepsPath is the admin route that returns [FirstSteps].
const FirstStepsPath = "/admin/first-steps"

// FirstSteps says what a new installation has yet to create.
type FirstSteps struct {
	Missing []string `json:"missing"` // such as component.FirstCertificate; sorted
}

// adminsVersionFile is accounts.Config.File, in the service's directory.
const adminsVersionFile = "admins.version"

// AdminConfig configures the listener of the admin API.
type AdminConfig struct {
	component.Endpoint
	// Key is the key of the CA that certifies only this listener. Admin files pin that CA, so admins keep their access
	// when the operator's root is replaced or expires.
	Key string `json:"key"`
}

// ownStatus leaves out what a node in the same process reports about every organisation, which it names CHANNEL/NAME.
func (s *Service) ownStatus() daemon.Status {
	status := s.Status()
	ofNode := func(name string) bool { return strings.HasPrefix(name, s.Env.Ledger.Name()+"/") }
	status.Quotas = slices.DeleteFunc(status.Quotas, func(q daemon.QuotaUse) bool { return ofNode(q.Name) })
	status.Expiries = slices.DeleteFunc(status.Expiries, func(e daemon.Expiry) bool { return ofNode(e.Name) })
	return status
}

// openAdminAPI sets Env.Admin and opens its listener.
func (s *Service) openAdminAPI(cfg *Config) error {
	env := &s.Env
	admins := accounts.New(accounts.Config{
		DB:      env.DB,
		Secrets: env.Secrets,
		File:    cfg.StatePath(adminsVersionFile),
		Logger:  env.Logger,
		Now:     env.Now,

		ServiceFile: cfg.File,
	})
	s.Go(admins.Run)
	env.Metrics.MustRegister(admins.Metric())
	env.Expires(admins.Expiries)
	env.Admin = admin.New(admin.Config{
		Authenticate: func(r *http.Request) (context.Context, admin.Admin, error) {
			return admins.Authenticate(r.WithContext(audittrail.InChange(r.Context())))
		},
		AdmitChange: cfg.admitChange,
		Record:      s.recordAdminEvents,
		Exclusive:   servicedb.Exclusive(env.DB),
		Log:         env.Logger,
	})
	admins.Mount(env.Admin)
	admin.Add(env.Admin, admin.Route{
		Pattern: "POST " + StatusPath,
		Role:    admin.AnyRole,
		Action:  "service.status",
		Summary: "Show this instance's readiness, what expires, and the use of its quotas.",
		Polled:  true,
	}, func(context.Context, struct{}) (daemon.Status, error) { return s.ownStatus(), nil })
	s.mountFirstSteps()
	s.mountSecrets()
	s.addAuditRoutes()

	cert, _, err := adminCertificate(cfg)
	if err != nil {
		return err
	}
	_, err = s.Listen(daemon.Listener{Name: "admin", Address: cfg.Admin.Listen, Private: true, Probes: true,
		TLS: &tls.Config{Certificates: []tls.Certificate{cert}}}, guard(s.Keeper, true, env.Admin))
	return err
}

func (s *Service) mountFirstSteps() {
	steps := map[string]func(context.Context) (bool, error){}
	s.Env.FirstSteps = steps
	admin.Add(s.Env.Admin, admin.Route{
		Pattern: "POST " + FirstStepsPath,
		Role:    admin.AnyRole,
		Action:  "first-steps.list",
		Summary: "Say whether the service still lacks its first certificate, app or number range.",
		Polled:  true,
	}, retryable(func(ctx context.Context, _ struct{}) (FirstSteps, error) {
		out := FirstSteps{Missing: []string{}}
		for _, name := range slices.Sorted(maps.Keys(steps)) {
			if exists, err := steps[name](ctx); err != nil {
				return out, err
			} else if !exists {
				out.Missing = append(out.Missing, name)
			}
		}
		return out, nil
	}))
}

func (s *Service) recordAdminEvents(ctx context.Context, events ...admin.Event) error {
	records := make([]audittrail.Event, 0, len(events))
	seen := map[string]bool{}
	for _, e := range events {
		record := audittrail.Event{Actor: "admin:" + e.Admin, Action: e.Action, Target: e.Target, Detail: e.Detail,
			Result: audittrail.ResultOf(e.Err)}
		if e.Started {
			record.Result = audittrail.Started
		}
		if seen[e.Target] { // A batch can change one target twice, and the second change must not hide the first.
			record.Change = audittrail.NewChange()
		}
		records = append(records, audittrail.Split(ctx, record)...)
		seen[e.Target] = true
	}
	err := s.Env.Trail.Write(ctx, records...)
	// A revocation must be published even if its audit record has failed.
	if events[0].Revokes {
		s.Keeper.Hurry(ctx)
	}
	return err
}

// adminCertificate returns a TLS certificate for the admin listener, and the CA that verifies it. Every call makes an
// equivalent CA certificate. Neither expires, because the CA's key stays with the service and would only renew them.
func adminCertificate(cfg *Config) (cert tls.Certificate, ca *x509.Certificate, err error) {
	caKey, err := keystore.Open(cfg.Path(cfg.Admin.Key))
	if err != nil {
		return cert, nil, fmt.Errorf("admin.key: %w", err)
	}
	u, err := url.Parse(cfg.Admin.URL)
	if err != nil {
		return cert, nil, err
	}
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return cert, nil, err
	}

	from := time.Unix(0, 0)
	never := time.Date(9999, 12, 31, 23, 59, 59, 0, time.UTC) // RFC 5280, section 4.1.2.5
	ca = &x509.Certificate{Subject: pkix.Name{CommonName: "Quorate admin API CA"}, NotBefore: from, NotAfter: never,
		IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign}
	der, err := x509.CreateCertificate(rand.Reader, ca, ca, caKey.Public(), caKey)
	if err != nil {
		return cert, nil, err
	}
	if ca, err = x509.ParseCertificate(der); err != nil {
		return cert, nil, err
	}

	leaf := &x509.Certificate{Subject: pkix.Name{CommonName: "Quorate admin API"}, NotBefore: from, NotAfter: never,
		KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth}}
	for _, host := range append([]string{u.Hostname(), "localhost", "127.0.0.1", "::1"}, cfg.ExtraHosts...) {
		if ip := net.ParseIP(host); ip != nil {
			leaf.IPAddresses = append(leaf.IPAddresses, ip)
		} else {
			leaf.DNSNames = append(leaf.DNSNames, host)
		}
	}
	der, err = x509.CreateCertificate(rand.Reader, leaf, ca, key.Public(), caKey)
	if err != nil {
		return cert, nil, err
	}
	return tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key}, ca, nil
}

// RecoverAdmin gives an admin all roles and a new token, and returns their admin file. It adds the admin if necessary.
// It needs the service's files instead of a credential, and works whether or not the service is running.
func RecoverAdmin(ctx context.Context, cfg *Config, name string, now func() time.Time) (admin.File, error) {
	return resetAdmin(ctx, cfg, "admin.recover", name, now)
}

// AdminsOf returns the admin of each file that is for this service, by the file's path. The admin is zero if the
// service does not know the token. It leaves out a file that it cannot read.
func AdminsOf(ctx context.Context, cfg *Config, paths []string) (map[string]admin.Admin, error) {
	_, ca, err := adminCertificate(cfg)
	if err != nil {
		return nil, err
	}
	own := admin.File{CA: string(EncodeChain(ca))}
	db, err := servicedb.Open(ctx, cfg.databaseSource())
	if err != nil {
		return nil, err
	}
	defer db.Close()
	keys, err := secrets.Open(ctx, secrets.Config{DB: db, File: cfg.Path(cfg.SecretKey)})
	if err != nil {
		return nil, err
	}
	list := accounts.New(accounts.Config{
		DB: db, Secrets: keys, File: cfg.StatePath(adminsVersionFile), Logger: slog.New(slog.DiscardHandler),
		Now: time.Now,
	})
	admins := map[string]admin.Admin{}
	for _, path := range paths {
		file, err := admin.ReadFile(path)
		if err != nil || !file.SameService(own) {
			continue
		}
		admins[path], _ = list.ByToken(ctx, file.Token) // The service refuses every token of an unusable list.
	}
	return admins, nil
}

func resetAdmin(
	ctx context.Context, cfg *Config, action, name string, now func() time.Time,
) (file admin.File, err error) {
	_, ca, err := adminCertificate(cfg)
	if err != nil {
		return file, err
	}
	err = locally(ctx, cfg, now, &audittrail.Event{Action: action, Target: "admin:" + name},
		func(c accounts.Config) error {
			credential, err := accounts.New(c).Reset(ctx, name)
			if err != nil {
				return err
			}
			file = admin.File{URL: cfg.Admin.URL, CA: string(EncodeChain(ca)), Token: credential.Token}
			return nil
		})
	return file, err
}

// locally makes a change with the service's files, and records it in the audit trail under the user's account name.
func locally(
	ctx context.Context, cfg *Config, now func() time.Time, event *audittrail.Event, change func(accounts.Config) error,
) error {
	db, err := servicedb.Open(ctx, cfg.databaseSource())
	if err != nil {
		return err
	}
	defer db.Close()
	keys, err := secrets.Open(ctx, secrets.Config{DB: db, File: cfg.Path(cfg.SecretKey)})
	if err != nil {
		return err
	}
	trail, err := audittrail.New(ctx, audittrail.Config{DB: db, Secrets: keys, Now: now})
	if err != nil {
		return err
	}
	event.Actor = "local:unknown"
	event.Result = audittrail.Started
	event.Change = audittrail.NewChange()
	if u, err := user.Current(); err == nil {
		event.Actor = "local:" + u.Username
	}
	if err := trail.Write(ctx, *event); err != nil {
		return err
	}
	err = change(accounts.Config{
		DB:      db,
		Secrets: keys,
		File:    cfg.StatePath(adminsVersionFile),
		Logger:  slog.New(slog.DiscardHandler),
		Now:     now,
	})
	// The trail records a failure too.
	event.Result = audittrail.ResultOf(err)
	return errors.Join(err, trail.Write(ctx, *event))
}
