// Package oidc is an operator's OpenID Connect provider. People approve a login with the key on their eSIM or with a
// passkey, and subscribers of other operators sign in through their home operator.
//
// The library github.com/luikyv/go-oidc speaks the protocol to apps; see protocol.go, authorize.go and grants.go. All state
// is in SQL, where one row follows a login from the choice of a method to the end of its refresh token. Every change of
// that row is conditional on its version, so each step happens once even if several instances share the database.
//
// The provider stores no attributes. Each token or userinfo request reads them from the home operator's records, after
// checking the person, the key and the consent against the ledger. A withdrawal therefore takes effect at once.
package oidc

import (
	"cmp"
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/url"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/go-webauthn/webauthn/webauthn"

	"github.com/quorate-pki/quorate/daemon"
	"github.com/quorate-pki/quorate/daemon/audittrail"
	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/daemon/store/secrets"
	"github.com/quorate-pki/quorate/identity/apps/site"
	"github.com/quorate-pki/quorate/identity/camara"
	"github.com/quorate-pki/quorate/identity/credential"
	"github.com/quorate-pki/quorate/identity/disclosure"
	"github.com/quorate-pki/quorate/identity/numbers"
	"github.com/quorate-pki/quorate/identity/oidc/pages"
	"github.com/quorate-pki/quorate/identity/oidc/phone"
	"github.com/quorate-pki/quorate/identity/person"
	"github.com/quorate-pki/quorate/identity/registry"
	"github.com/quorate-pki/quorate/internal/outbound"
	"github.com/quorate-pki/quorate/internal/problem"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify/login"
)

// Lifetimes.
const (
	pageLifetime    = 10 * time.Minute    // of a login that nobody has approved
	answerLifetime  = 2 * time.Minute     // for the person to answer, and then for the app to collect the result
	tokenLifetime   = 10 * time.Minute    // of access tokens and ID tokens
	onlineLifetime  = 12 * time.Hour      // of a refresh token
	offlineLifetime = 30 * 24 * time.Hour // of a refresh token with the scope offline_access
	refreshGrace    = time.Minute         // in which a refresh can be repeated with the replaced token
	browserLifetime = 12 * time.Hour      // for which a login counts for further logins in its browser
	accountLifetime = 15 * time.Minute    // of a visit to the account page
)

// maxBody is the size limit of a request body, in bytes.
const maxBody = 64 << 10

// Config configures a Provider.
type Config struct {
	// Issuer is the provider's public URL, without a path. It must be https, except on localhost and 127.0.0.1. Passkeys
	// need a host name instead of an address.
	Issuer    string
	DB        *sql.DB        // from servicedb.Open; the same database as that of Persons
	Secrets   *secrets.Store // for DB
	Persons   *person.Service
	Ledger    registry.Ledger
	Directory Directory
	Phones    Phones

	// Brand is how the pages present the operator. The default name is its legal name on the ledger.
	Brand pages.Brand

	// MaxUnapproved is how many logins one client address may begin within ten minutes without an approval. The default
	// is 200. The address is that of http.Request.RemoteAddr.
	MaxUnapproved int

	// TrustEmailFrom names the operators that may choose email, preferred_username and nickname for their subscribers,
	// when those visit this operator's apps or port here.
	TrustEmailFrom []string

	// AcceptUncheckedApps is for development consortia. It accepts the apps whose sites cannot be read.
	AcceptUncheckedApps bool
	// Sites fetches the sites' lists of apps. The default follows Outbound.
	Sites *http.Client

	Trail    *audittrail.Trail // records every login; may be nil
	Outbound outbound.Policy   // where the back channel to other operators may lead
	Logger   *slog.Logger      // may be nil
	Now      func() time.Time  // the default is time.Now
}

// A Provider serves OpenID Connect, the sign-in and account pages, the API for phones and the CAMARA APIs. It must
// receive all paths of its issuer URL.
type Provider struct {
	cfg      Config
	host     string
	secure   bool // whether the issuer is https
	sessions *sessions
	reader   *store.Statements
	writer   *store.Writer
	protocol *protocol
	pages    *pages.Renderer
	passkeys *webauthn.WebAuthn // nil if the issuer's host cannot be a relying party id
	mux      *http.ServeMux
	wallets  *credential.Issuer // nil unless ServeWallets was called
	handler  http.Handler
	web      *http.Client // for URLs that other operators or apps chose

	targetKey []byte // hides phone numbers and addresses in the database, and derives pairwise secrets
	keys      atomic.Pointer[keyRing]
	keyChecks *store.Batcher[struct{}, struct{}] // see noticeReplacement
	sites     *site.Checker
	numbers   *numbers.Service
	prompts   *prompts
	couriers  couriers
	releases  releaseCounts
	quotas    atomic.Pointer[[]daemon.Quota] // see copyNotices
}

// New returns a provider. It needs only the database. The caller should also start Run.
func New(ctx context.Context, cfg Config) (*Provider, error) {
	if cfg.DB == nil || cfg.Secrets == nil || cfg.Persons == nil || cfg.Ledger == nil || cfg.Directory == nil {
		return nil, errors.New("the provider needs a database with its secrets, the person service, a ledger and a directory")
	}
	u, err := url.Parse(cfg.Issuer)
	if err != nil || originOf(u) != cfg.Issuer {
		return nil, fmt.Errorf("the issuer %q must be https://HOST[:PORT] or http://localhost[:PORT]", cfg.Issuer)
	}
	if err := cfg.Phones.check(); err != nil {
		return nil, err
	}
	cfg.Logger = cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler))
	if cfg.Now == nil {
		cfg.Now = time.Now
	}
	p := &Provider{cfg: cfg, host: u.Hostname(), secure: u.Scheme == "https", prompts: newPrompts(),
		reader: store.NewStatements(cfg.DB), writer: store.NewWriter(cfg.DB),
		web: outbound.New(outbound.Config{Policy: cfg.Outbound, MaxBody: 2 * login.MaxProof})}
	p.sessions = &sessions{db: p.reader, writer: p.writer, trail: cfg.Trail, now: cfg.Now,
		perAddress: cmp.Or(cfg.MaxUnapproved, defaultPerAddress)}
	p.sites = site.NewChecker(site.Config{DB: cfg.DB, Ledger: cfg.Ledger, Web: cmp.Or(cfg.Sites, p.web), Exempt: p.isExempt,
		Development: cfg.AcceptUncheckedApps, Now: cfg.Now})
	p.numbers = numbers.New(numbers.Config{DB: cfg.DB, Secrets: cfg.Secrets, Ledger: cfg.Ledger, Now: cfg.Now})
	p.quotas.Store(new([]daemon.Quota))
	p.keyChecks = store.NewBatcher(p.noticeReplacement)
	if p.targetKey, err = cfg.Secrets.Key(ctx, "oidc-target"); err != nil {
		return nil, err
	}
	if err := p.loadKeys(ctx); err != nil {
		return nil, fmt.Errorf("loading the token keys: %w", err)
	}
	brand := cfg.Brand
	brand.Name = p.Name()
	if p.pages, err = pages.New(brand); err != nil {
		return nil, err
	}
	if p.passkeys, err = newRelyingParty(p.host, cfg.Issuer, brand.Name); err != nil {
		return nil, err
	}
	if p.protocol, err = newProtocol(p); err != nil {
		return nil, err
	}
	cfg.Persons.OnSignOut(p.announceSignOut)
	p.mux = p.routes()
	p.handler = http.MaxBytesHandler(p.mux, maxBody)
	return p, nil
}

func (p *Provider) routes() *http.ServeMux {
	mux := http.NewServeMux()
	p.protocol.mount(mux)
	mux.Handle("POST "+phone.RequestsPath, serveJSON(p, p.pending))
	mux.Handle("POST "+phone.AnswersPath, serveJSON(p, p.answerFromPhone))
	mux.Handle("POST "+releasePath, serveJSON(p, p.releaseToOperator))
	mux.Handle("POST "+remoteLogoutPath, serveJSON(p, p.logoutForOperator))
	mux.Handle("POST "+visitsEndedPath, serveJSON(p, p.endVisits))
	mux.Handle("POST "+phone.IdentityPath, serveJSON(p, p.identify))
	mux.Handle("POST "+portingPath, serveJSON(p, p.portOut))
	mux.Handle("POST "+statementsPath, serveJSON(p, p.issueStatements))
	mux.Handle("POST "+noticesPath, serveJSON(p, p.listNotices))
	mux.Handle("POST "+disclosure.Path, serveJSON(p, p.discloseSubject))
	mux.Handle("POST "+referredDisclosurePath, serveJSON(p, p.discloseToOperator))
	mux.HandleFunc("GET /consents/{id}/proof", p.serveConsentProof)
	mux.Handle("GET /assets/", pages.Assets())
	mux.HandleFunc("GET /assets/logo", p.pages.ServeLogo)
	network := camara.NewHandler(camara.Config{Backend: camaraBackend{p}, Logger: p.cfg.Logger, Now: p.cfg.Now})
	mux.Handle(camara.NumberVerificationPath, network)
	mux.Handle(camara.SIMSwapPath, network)

	browser := http.NewServeMux()
	p.mountSignIn(browser)
	p.mountAccount(browser)
	p.mountLink(browser)
	p.mountOnboarding(browser)
	p.mountApproval(browser)
	p.mountPorting(browser)
	browser.Handle("GET "+logoutPath, p.page(p.logout))
	browser.Handle("POST "+logoutPath+"/confirm", p.page(p.logout))
	mux.Handle("/", http.NewCrossOriginProtection().Handler(browser))
	return mux
}

// Name returns the operator's name as people see it.
func (p *Provider) Name() string {
	return cmp.Or(p.cfg.Brand.Name, p.displayName(p.cfg.Ledger.Operator()))
}

// displayName returns the name under which people see an operator. It comes from the members' vote and not from the
// operator's brand, so that no operator can pose as another.
func (p *Provider) displayName(operator string) string {
	return cmp.Or(p.cfg.Directory.LegalName(operator), operator)
}

// ServeWallets adds an issuer's routes, and offers its credentials on the account page. Call it before the first request.
func (p *Provider) ServeWallets(issuer *credential.Issuer) {
	p.wallets = issuer
	issuer.Mount(p.mux)
}

// ServeHTTP implements http.Handler.
func (p *Provider) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	// A failure leaves the JWKS available. Whatever uses a key needs the database too, and reports the failure.
	_, _ = p.keyChecks.Do(r.Context(), struct{}{})
	p.handler.ServeHTTP(w, r)
}

// Run rotates the token keys, publishes them, checks the sites of apps and deletes what has expired, until ctx ends.
func (p *Provider) Run(ctx context.Context) {
	defer p.prompts.running.Wait()
	defer p.prompts.stop()
	var sites sync.WaitGroup // Slow sites must not delay the other work.
	defer sites.Wait()
	sites.Go(func() { daemon.Every(ctx, p.cfg.Logger, "check the sites of apps", time.Minute, p.sites.Maintain) })
	sites.Go(func() {
		daemon.Every(ctx, p.cfg.Logger, "record the rotations of apps", 5*time.Minute, p.recordRotations)
	})
	// Requests to other operators need the list of operators, and this one's published keys. The first Maintain provides
	// both. If it fails, those tasks start too, and report what they lack.
	maintained := make(chan struct{})
	tried := sync.OnceFunc(func() { close(maintained) })
	sites.Go(func() {
		<-maintained
		daemon.Every(ctx, p.cfg.Logger, "renew the statements about ported numbers", 15*time.Minute, func(ctx context.Context) error {
			_, err := p.RenewStatements(ctx)
			return err
		})
	})
	sites.Go(func() {
		defer p.couriers.running.Wait()
		<-maintained
		daemon.Every(ctx, p.cfg.Logger, "send the notices of logouts", 500*time.Millisecond, p.dispatchNotices)
	})
	copiers := map[string]*numbers.Copier{}
	copyNotices := func(ctx context.Context) error { return p.copyNotices(ctx, copiers) }
	sites.Go(func() {
		<-maintained
		daemon.Every(ctx, p.cfg.Logger, "copy the notices about ported numbers", time.Minute, copyNotices)
	})
	var swept time.Time
	daemon.Every(ctx, p.cfg.Logger, "maintain the login provider", time.Minute, func(ctx context.Context) error {
		err := p.Maintain(ctx)
		tried()
		if err == nil && p.cfg.Now().Sub(swept) > time.Hour {
			err, swept = errors.Join(p.forgetErasedVisitors(ctx), p.sessions.trim(ctx), p.cfg.Persons.WithdrawFromRemovedApps(ctx)), p.cfg.Now()
		}
		return err
	})
}

// Maintain does one round of Run's frequent work.
func (p *Provider) Maintain(ctx context.Context) error {
	if err := p.loadKeys(ctx); err != nil {
		return fmt.Errorf("rotating the token keys: %w", err)
	}
	for _, table := range []string{"oidc_sessions", "oidc_assertions", "oidc_logouts", "disclosure_referrals"} {
		err := p.writer.Drain(ctx, `DELETE FROM `+table+` WHERE id IN (SELECT id FROM `+table+` WHERE purge_at <= $1 LIMIT 500)`,
			p.cfg.Now().UnixMilli())
		if err != nil {
			return fmt.Errorf("deleting expired logins: %w", err)
		}
	}
	err := p.publishKeys(ctx) // This also reads the operators' names.
	return cmp.Or(err, p.pages.Rename(p.Name()))
}

// originOf returns the origin of a URL, or "" unless it is https or on the local machine.
func originOf(u *url.URL) string {
	local := u.Hostname() == "localhost" || u.Hostname() == "127.0.0.1"
	if u.Hostname() == "" || u.User != nil || u.Scheme != "https" && !(u.Scheme == "http" && local) {
		return ""
	}
	return u.Scheme + "://" + u.Host
}

// serveJSON turns a function into a handler that takes and returns JSON.
func serveJSON[In, Out any](p *Provider, do func(context.Context, In) (Out, error)) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var in In
		if err := readJSON(r, &in); err != nil {
			p.reply(w, nil, err)
			return
		}
		out, err := do(r.Context(), in)
		p.reply(w, out, err)
	})
}

func readJSON(r *http.Request, v any) error {
	if json.NewDecoder(r.Body).Decode(v) != nil {
		return reason.New(reason.BadRequest, "the body is not the expected JSON of at most %d bytes", maxBody)
	}
	return nil
}

// reply writes a value as JSON, or an error as problem details.
func (p *Provider) reply(w http.ResponseWriter, v any, err error) {
	if err != nil {
		problem.Write(w, p.refusal(err))
		return
	}
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("Cache-Control", "no-store")
	_ = json.NewEncoder(w).Encode(v) // The client may be gone.
}

// refusal returns what a client may learn about an error. Unexpected errors go only to the log.
func (p *Provider) refusal(err error) *reason.Error {
	if refused, ok := errors.AsType[*reason.Error](err); ok {
		return refused
	}
	if !errors.Is(err, context.Canceled) {
		p.cfg.Logger.Error("a login request failed", "error", err)
	}
	return reason.New(reason.ServiceFailed, "")
}

// is reports whether err has one of these reason codes.
func is(err error, codes ...reason.Code) bool {
	code, ok := reason.CodeOf(err)
	return ok && slices.Contains(codes, code)
}
