// Package oidc is an operator's OpenID Connect provider. People approve a login with the key on their eSIM or with a
// passkey, and subscribers of other operators sign in through their home operator.
//
// The library github.com/luikyv/go-oidc speaks the protocol to apps; see protocol.go, authorize.go and grants.go. All
// state is in SQL, where one row follows a login from the choice of a method to the end of its refresh token. Every
// change of that row is conditional on its version, so each step happens once even if several instances share the
// database.
//
// The provider stores no attributes. Each token or userinfo request reads them from the home operator's records, after
// checking the person, the key and the consent against the ledger. A withdrawal therefore takes effect at once.
//
// A new login travels in a cookie until the person chooses a method, so opening the sign-in page stores nothing.
// limits.go bounds the rows after that. A signed-in browser is one more row (browsers.go). Every login ends through one
// function in ending.go, and backchannel.go reports that to its app.
//
// # Parts
//
// A Provider only assembles its parts (parts.go), routes requests to them and runs their periodic work. Each part lists
// the parts that it uses as fields. It uses only parts that come earlier in these lists.
//
// The foundations keep state and secrets:
//   - sessions stores logins. promptLimits bounds the unanswered ones, and approvalLimits the approved ones.
//   - hasher hides numbers and addresses, and tokenKeys rotates the keys of tokens and cookies.
//   - subjects derives pairwise identifiers.
//   - peers exchanges signed messages with other operators.
//   - clients looks apps up.
//   - relyingParty verifies passkeys.
//   - cookies binds a login to its browser, and responder writes responses.
//   - releaseLog records who gets personal data.
//
// The rules decide:
//   - admission decides whom an app admits, and numberVerifier whether a number is verified.
//   - logoutQueue ends logins and tells their apps.
//   - registrar changes apps, and browsers signs browsers in and out.
//   - releaser decides what an app learns about a login.
//   - approvals checks a person's answer, and prompter asks for it.
//
// The endpoints serve requests:
//   - accountPages and porting let a person manage their account and move it.
//   - signOn routes a browser's login, and signInPages, linkPages and logouts serve its pages.
//   - disclosures answers regulators.
//   - protocol and camaraBackend answer apps.
//
// A typical login passes through protocol.authenticate, signOn.enter, signInPages.start, prompter.askPerson,
// approvals.approve and signOn.conclude. The app's token request then reaches releaser.release.
package oidc

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/url"
	"slices"
	"sync"
	"time"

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
	"github.com/quorate-pki/quorate/internal/wallclock"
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
	// Issuer is the provider's public URL, without a path. It must be https, except on localhost and 127.0.0.1.
	// Passkeys need a host name instead of an address.
	Issuer    string
	DB        *store.DB      // from servicedb.Open; the same database as that of Persons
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
	// Roots verifies the servers of apps and of other operators. The default is the system's roots.
	Roots *x509.CertPool
	// OnFailure, which may be nil, is called with the name of another operator after a request to it has failed.
	OnFailure func(operator string)

	Trail    *audittrail.Trail // records every login; may be nil
	Outbound outbound.Policy   // where the back channel to other operators may lead
	Logger   *slog.Logger      // may be nil
	Now      func() time.Time  // the default is time.Now
}

// name returns the operator's name as people see it.
func (c *Config) name() string { return cmp.Or(c.Brand.Name, c.displayName(c.Ledger.Operator())) }

// displayName returns the name under which people see an operator. It comes from the members' vote and not from the
// operator's brand, so that no operator can pose as another.
func (c *Config) displayName(operator string) string {
	return cmp.Or(c.Directory.LegalName(operator), operator)
}

// A Provider serves OpenID Connect, the sign-in and account pages, the API for phones and the CAMARA APIs. It must
// receive all paths of its issuer URL.
type Provider struct {
	cfg     Config // all parts read it, and none changes it
	mux     *http.ServeMux
	handler http.Handler

	reader  *store.Statements
	writer  *store.Writer
	web     *http.Client // for URLs that other operators or apps chose
	pages   *pages.Renderer
	sites   *site.Checker
	numbers *numbers.Service

	// The foundations. In all three groups, a part uses only the parts before it.
	sessions       *sessions
	promptLimits   *promptLimits
	approvalLimits *approvalLimits
	hasher         *hasher
	keys           *tokenKeys
	subjects       *subjects
	peers          *peers
	clients        *clients
	passkeys       *relyingParty
	cookies        *cookies
	responder      *responder
	audit          *releaseLog

	// The rules.
	admission *admission
	verifier  *numberVerifier
	notices   *logoutQueue
	registrar *registrar
	browsers  *browsers
	releaser  *releaser
	approvals *approvals
	prompter  *prompter

	// The endpoints.
	accounts    *accountPages
	porting     *porting
	signOn      *signOn
	signIn      *signInPages
	links       *linkPages
	logouts     *logouts
	disclosures *disclosures
	protocol    *protocol
	network     *camaraBackend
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
	p := &Provider{cfg: cfg, reader: store.NewStatements(cfg.DB), writer: store.NewWriter(cfg.DB),
		web: outbound.New(outbound.Config{Policy: cfg.Outbound, MaxBody: 2 * login.MaxProof,
			TLS: &tls.Config{RootCAs: cfg.Roots}})}
	if err := p.buildFoundations(ctx, u); err != nil {
		return nil, err
	}
	p.buildRules()
	if err := p.buildEndpoints(); err != nil {
		return nil, err
	}
	cfg.Persons.OnSignOut(p.notices.endForPerson)
	p.mux = p.routes()
	p.handler = http.MaxBytesHandler(p.mux, maxBody)
	return p, nil
}

func (p *Provider) routes() *http.ServeMux {
	mux := http.NewServeMux()
	p.protocol.mount(mux)
	mux.Handle("POST "+phone.RequestsPath, serveJSON(p.responder, p.approvals.pending))
	mux.Handle("POST "+phone.AnswersPath, serveJSON(p.responder, p.approvals.answerFromPhone))
	mux.Handle("POST "+releasePath, serveJSON(p.responder, p.releaser.releaseToOperator))
	mux.Handle("POST "+remoteLogoutPath, serveJSON(p.responder, p.logouts.logoutForOperator))
	mux.Handle("POST "+visitsEndedPath, serveJSON(p.responder, p.logouts.endVisits))
	mux.Handle("POST "+phone.IdentityPath, serveJSON(p.responder, p.approvals.identify))
	mux.Handle("POST "+portingPath, serveJSON(p.responder, p.porting.portOut))
	mux.Handle("POST "+statementsPath, serveJSON(p.responder, p.verifier.issueStatements))
	mux.Handle("POST "+noticesPath, serveJSON(p.responder, p.verifier.listNotices))
	mux.Handle("POST "+disclosure.Path, serveJSON(p.responder, p.disclosures.discloseSubject))
	mux.Handle("POST "+referredDisclosurePath, serveJSON(p.responder, p.disclosures.discloseToOperator))
	mux.HandleFunc("GET /consents/{id}/proof", p.protocol.serveConsentProof)
	mux.Handle("GET /assets/", pages.Assets())
	mux.HandleFunc("GET /assets/logo", p.pages.ServeLogo)
	network := camara.NewHandler(camara.Config{Backend: p.network, Logger: p.cfg.Logger, Now: p.cfg.Now})
	mux.Handle(camara.NumberVerificationPath, network)
	mux.Handle(camara.SIMSwapPath, network)

	browser := http.NewServeMux()
	p.signIn.mount(browser)
	p.accounts.mount(browser)
	p.links.mountLink(browser)
	p.links.mountOnboarding(browser)
	p.signIn.mountApproval(browser)
	p.porting.mount(browser)
	browser.Handle("GET "+logoutPath, p.responder.page(p.logouts.logout))
	browser.Handle("POST "+logoutPath+"/confirm", p.responder.page(p.logouts.logout))
	mux.Handle("/", http.NewCrossOriginProtection().Handler(browser))
	return mux
}

// Name returns the operator's name as people see it.
func (p *Provider) Name() string { return p.cfg.name() }

// ServeWallets adds an issuer's routes, and offers its credentials on the account page. Call it before the first
// request.
func (p *Provider) ServeWallets(issuer *credential.Issuer) {
	p.accounts.wallets = issuer
	issuer.Mount(p.mux)
}

// ServeHTTP implements http.Handler.
func (p *Provider) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	// A failure leaves the JWKS available. Whatever uses a key needs the database too, and reports the failure.
	_ = p.keys.refresh(r.Context())
	p.handler.ServeHTTP(w, r)
}

// Run rotates the token keys, publishes them, checks the sites of apps and deletes what has expired, until ctx ends.
// It may be called only once.
func (p *Provider) Run(ctx context.Context) {
	defer p.prompter.stop()
	var sites sync.WaitGroup // Slow sites must not delay the other work.
	defer sites.Wait()
	sites.Go(func() { daemon.Every(ctx, p.cfg.Logger, "check the sites of apps", time.Minute, p.sites.Maintain) })
	sites.Go(func() {
		daemon.Every(ctx, p.cfg.Logger, "record the rotations of apps", 5*time.Minute, p.registrar.recordRotations)
	})
	sites.Go(func() {
		daemon.Every(ctx, p.cfg.Logger, "finish the removals of apps", 5*time.Minute, p.registrar.finishRemovals)
	})
	// Requests to other operators need the list of operators, and this one's published keys. The first Maintain
	// provides both. If it fails, those tasks start too, and report what they lack.
	maintained := p.verifier.maintained
	tried := sync.OnceFunc(func() { close(maintained) })
	sites.Go(func() {
		<-maintained
		daemon.Every(ctx, p.cfg.Logger, "renew the statements about ported numbers",
			15*time.Minute, func(ctx context.Context) error {
				_, err := p.RenewStatements(ctx)
				return err
			})
	})
	sites.Go(func() {
		defer p.notices.wait()
		<-maintained
		daemon.Every(ctx, p.cfg.Logger, "send the notices of logouts", 500*time.Millisecond, p.notices.dispatch)
	})
	copiers := map[string]*numbers.Copier{}
	copyNotices := func(ctx context.Context) error { return p.verifier.copyNotices(ctx, copiers) }
	sites.Go(func() {
		<-maintained
		daemon.Every(ctx, p.cfg.Logger, "copy the notices about ported numbers", time.Minute, copyNotices)
	})
	var swept time.Time
	daemon.Every(ctx, p.cfg.Logger, "maintain the login provider", time.Minute, func(ctx context.Context) error {
		err := p.Maintain(ctx)
		tried()
		if err != nil {
			return err
		}
		if wallclock.Age(swept, p.cfg.Now()) <= time.Hour {
			return nil
		}
		// These jobs are independent, so each runs even if another fails.
		err = errors.Join(p.subjects.forgetErasedVisitors(ctx), p.browsers.trim(ctx),
			p.cfg.Persons.WithdrawFromRemovedApps(ctx))
		swept = p.cfg.Now()
		return err
	})
}

// Maintain does one round of Run's frequent work.
func (p *Provider) Maintain(ctx context.Context) error {
	if err := p.keys.load(ctx); err != nil {
		return fmt.Errorf("rotating the token keys: %w", err)
	}
	for _, table := range []string{"oidc_sessions", "oidc_assertions", "oidc_logouts", "disclosure_referrals"} {
		err := p.writer.Drain(ctx,
			`DELETE FROM `+table+` WHERE id IN (SELECT id FROM `+table+` WHERE purge_at <= $1 LIMIT 500)`,
			p.cfg.Now().UnixMilli())
		if err != nil {
			return fmt.Errorf("deleting expired logins: %w", err)
		}
	}
	// Publishing also reads the operators' names. It may have read a new name even if it fails afterwards.
	publishErr := p.keys.publish(ctx)
	renameErr := p.pages.Rename(p.cfg.name())
	if publishErr != nil {
		return publishErr
	}
	return renameErr
}

// originOf returns the origin of a URL, or "" unless it is https or on the local machine.
func originOf(u *url.URL) string {
	local := u.Hostname() == "localhost" || u.Hostname() == "127.0.0.1"
	if u.Hostname() == "" || u.User != nil || u.Scheme != "https" && !(u.Scheme == "http" && local) {
		return ""
	}
	return u.Scheme + "://" + u.Host
}

// is reports whether err has one of these reason codes.
func is(err error, codes ...reason.Code) bool {
	code, ok := reason.CodeOf(err)
	return ok && slices.Contains(codes, code)
}
