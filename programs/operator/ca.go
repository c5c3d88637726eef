package operator

import (
	"cmp"
	"context"
	"crypto"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/ca/authority"
	"github.com/quorate-pki/quorate/ca/crl"
	"github.com/quorate-pki/quorate/ca/keystore"
	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/client/mirror"
	"github.com/quorate-pki/quorate/daemon"
	"github.com/quorate-pki/quorate/daemon/audittrail"
	"github.com/quorate-pki/quorate/enroll/imported"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ocsp/ocsppath"
	"github.com/quorate-pki/quorate/programs/operator/component"
	"github.com/quorate-pki/quorate/programs/operator/issuers"
	"github.com/quorate-pki/quorate/reason"
)

// ocspPath is where the plain HTTP listener answers OCSP for all issuers.
const ocspPath = "/ocsp"

// issuingCAs are the service's issuers, and the components that use their keys.
type issuingCAs struct {
	*issuers.Set
	cfg        *Config
	env        *component.Env
	listener   *listenerCertificate
	keeper     *audittrail.Keeper
	imported   *imported.Store
	unlogged   *unloggedRevocations
	signatures atomic.Int64
	byID       sync.Map     // *issuerServices
	byKey      sync.Map     // *delegation
	homeDomain atomic.Value // a string; see followHomeDomain
}

// issuerServices is what this instance keeps for one issuer.
type issuerServices struct {
	revoked          *mirror.Tracker
	responder        atomic.Pointer[x509.Certificate] // see authorised
	listed           *imported.Tracker                // revoked, with the imported revocations
	shards, complete atomic.Pointer[http.Handler]     // the CRLs
	imports          atomic.Pointer[imported.Responder]
}

// A delegation is the state of the nodes' responder certificates from one CA key. A node keeps only one certificate for
// an issuer and its renewals.
type delegation struct {
	renewed, until atomic.Int64 // when they were last installed, and when they expire, in Unix seconds
	failures       atomic.Int64 // renewals in a row that failed at some node
	audience       atomic.Value // the audience at the last renewal
}

func (c *issuingCAs) delegation(i *issuers.Issuer) *delegation {
	d, _ := c.byKey.LoadOrStore(string(i.Chain[0].RawSubjectPublicKeyInfo), new(delegation))
	return d.(*delegation)
}

func (c *issuingCAs) services(i *issuers.Issuer) *issuerServices {
	own, ok := c.byID.Load(i.ID)
	if !ok {
		revoked := mirror.NewTrackerOf(c.env.Mirror, i.Chain[0])
		own, _ = c.byID.LoadOrStore(i.ID,
			&issuerServices{revoked: revoked, listed: c.imported.NewTracker(imported.IssuerKey(i.Chain[0]), revoked)})
	}
	return own.(*issuerServices)
}

// A countingSigner counts the signatures of a key.
type countingSigner struct {
	crypto.Signer
	signatures *atomic.Int64
}

func (s *countingSigner) Sign(random io.Reader, digest []byte, opts crypto.SignerOpts) ([]byte, error) {
	s.signatures.Add(1)
	return s.Signer.Sign(random, digest, opts)
}

func (s *countingSigner) SignMessage(random io.Reader, message []byte, opts crypto.SignerOpts) ([]byte, error) {
	s.signatures.Add(1)
	return crypto.SignMessage(s.Signer, random, message, opts)
}

// openIssuers opens the issuers in the database, and the one in the configuration.
func (s *Service) openIssuers(ctx context.Context, cfg *Config, listener *listenerCertificate) (*issuingCAs, error) {
	chain, err := input.ReadChain(cfg.Path(cfg.CA.Chain))
	if err != nil {
		return nil, err
	}
	c := &issuingCAs{cfg: cfg, env: &s.Env, listener: listener, keeper: s.Keeper}
	c.homeDomain.Store("")
	if cfg.CA.HomeDomain == "" {
		s.followHomeDomain(c)
	}
	set := issuers.Config{
		DB:       s.Env.DB,
		Instance: cfg.instanceName(),
		Chain:    chain,
		Key:      cfg.CA.Key,
		Prepare:  c.prepare,
		Logger:   s.Log,
		Now:      s.Now,
		OpenKey: func(name string) (crypto.Signer, error) {
			if name != cfg.CA.Key &&
				!keystore.Permitted(name, append([]string{cfg.Path(cfg.CA.Key)}, cfg.CA.Tokens...)...) {
				return nil, errors.New("the key's PKCS#11 module, token and PIN are not those of ca.key or ca.tokens")
			}
			key, err := keystore.Open(cfg.Path(name))
			if err != nil {
				return nil, err
			}
			return &countingSigner{key, &c.signatures}, nil
		},
		NewAuthority: func(chain []*x509.Certificate, key crypto.Signer) (*authority.Authority, error) {
			return newAuthority(cfg, chain, key, func() string { return c.homeDomain.Load().(string) }, s.Now)
		},
	}
	if list, err := ReadCRL(cfg.StatePath(RootCRLName)); err == nil { // Only a root from Init has this file.
		set.RootCRL = list.Raw
	}
	if c.Set, err = issuers.Open(ctx, set); err != nil {
		return nil, err
	}
	listener.issuers = c.Set
	c.Mount(s.Env.Admin)
	s.Go(c.Run)
	s.Go(c.adviseOnDates)
	s.followUnlogged(c)
	s.Warning("issuers", c.Check)
	s.Warning("root_crl", func(context.Context) error { return c.State().CheckRootCRLs(cfg.HTTP.URL, s.Now()) })
	s.checkKey("ca_signer", func() crypto.Signer {
		if key, ok := c.State().Issuers[0].Key.(*countingSigner); ok {
			return key.Signer
		}
		return nil
	})
	s.Expires(c.expiries)
	s.Metrics.MustRegister(prometheus.NewCounterFunc(prometheus.CounterOpts{Name: "quorate_service_ca_signatures_total",
		Help: "Signatures by the issuing CAs' keys."}, func() float64 { return float64(c.signatures.Load()) }))
	return c, nil
}

// checkKey adds a check that fails while a key outside the process does not sign. Anybody may read a check's error, so
// only the log has the cause.
func (s *Service) checkKey(name string, key func() crypto.Signer) {
	failing := false
	s.Check(name, func(context.Context) error {
		err := keystore.Check(key())
		if err != nil && !failing {
			s.Log.Error("a key failed its check", "check", name, "err", err)
		}
		failing = err != nil
		if failing {
			return errors.New("the module or agent that has the key is slow or gone")
		}
		return nil
	})
}

// checkCA checks the issuer in the configuration. It cannot check the others, which only the database knows.
func checkCA(cfg *Config, now func() time.Time) error {
	chain, err := input.ReadChain(cfg.Path(cfg.CA.Chain))
	if err != nil {
		return err
	}
	key, err := keystore.Open(cfg.Path(cfg.CA.Key))
	if err != nil {
		return err
	}
	_, err = newAuthority(cfg, chain, key, nil, now)
	return err
}

// newAuthority returns an issuer's authority. homeDomain is as authority.Config.DefaultHomeDomain.
func newAuthority(
	cfg *Config, chain []*x509.Certificate, key crypto.Signer, homeDomain func() string, now func() time.Time,
) (*authority.Authority, error) {
	ocspURLs := cfg.CA.OCSPURLs
	if len(ocspURLs) == 0 {
		ocspURLs = []string{cfg.HTTP.URL + ocspPath}
	}
	validity := map[authority.Template]time.Duration{}
	for template, d := range cfg.CA.Validity {
		validity[template] = time.Duration(d)
	}
	return authority.New(authority.Config{Chain: chain, Key: key, Organization: cfg.CA.Organisation,
		Country: cfg.CA.Country, HomeDomain: cfg.CA.HomeDomain, DeviceDomain: cfg.CA.DeviceDomain, OCSPURLs: ocspURLs,
		IssuerURL: cfg.HTTP.URL + authority.CertificatePath(chain[0]), CRL: crlLayout(cfg, chain[0]),
		Validity: validity, AllowRSA2048: cfg.CA.AllowRSA2048, DefaultHomeDomain: homeDomain, Now: now})
}

func crlLayout(cfg *Config, issuer *x509.Certificate) crl.Layout {
	return crl.Layout{BaseURL: cfg.HTTP.URL + ca.CRLPath(issuer), Shards: cfg.CA.CRLShards}
}

// prepare implements issuers.Config.Prepare.
func (c *issuingCAs) prepare(ctx context.Context, i *issuers.Issuer, force bool) error {
	if _, _, err := signListener(i.Authority, c.listener.allHosts()); err != nil {
		return err
	}
	if err := c.checkRegistered(ctx, i.Chain[0]); err != nil {
		return err
	}
	if slices.Contains(c.cfg.Disabled, "responders") {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, prepareTimeout)
	defer cancel()
	report, err := c.renewResponders(ctx, i)
	if err != nil && !force && (report == nil || 3*len(report.Failures) >= report.Nodes) {
		return reason.New(reason.IssuerNotReady, "too few nodes can answer OCSP for it; try again, or use --force: %v",
			err)
	}
	return nil
}

// checkRegistered checks that the ledger accepts the certificates of an issuing CA. One node that has the registration
// proves it, and one that has a bulk revocation proves that.
func (c *issuingCAs) checkRegistered(ctx context.Context, cert *x509.Certificate) (err error) {
	registered := false
	answered := false
	for _, source := range c.env.Ledger.Sources() {
		var all []client.Authority
		all, err = source.Registry().Authorities(ctx)
		answered = answered || err == nil
		for _, a := range all {
			if a.ID != ledger.Sum(cert.Raw) || a.Owner != c.env.Organisation.ID {
				continue
			}
			registered = true
			if a.Disabled {
				return reason.New(reason.CANotUsable, "the ledger has a bulk revocation of its key")
			}
		}
	}
	switch {
	case !answered:
		return err
	case !registered:
		return reason.New(reason.IssuerNotReady,
			"it is not registered on the ledger; run quorate authority issuer add with the admins' keys")
	}
	return nil
}

// mountCertificates serves the CA certificates.
func (c *issuingCAs) mountCertificates(_ context.Context, env *component.Env) error {
	handler := func(w http.ResponseWriter, r *http.Request) {
		state := c.State()
		chain := state.CAs.Default.Chain()
		contentType := "application/pem-certificate-chain"
		var body []byte
		switch id, isDER := strings.CutSuffix(r.PathValue("file"), ".der"); {
		case r.URL.Path == "/ca/chain.pem":
			body = EncodeChain(chain...)
		case r.URL.Path == "/ca/root.pem":
			body = EncodeChain(chain[len(chain)-1])
		case r.URL.Path == ca.DirectoryPath:
			contentType = "application/json"
			body, _ = json.Marshal(state.Directory()) // Bytes always encode.
		case isDER && state.Issuer(id) != nil:
			contentType = "application/pkix-cert"
			body = state.Issuer(id).Chain[0].Raw
		case isDER && state.Root(id) != nil:
			contentType = "application/pkix-cert"
			body = state.Root(id).Certificate.Raw
		default:
			c.serveImportedURL(w, r, http.NotFound)
			return
		}
		w.Header().Set("Content-Type", contentType)
		_, _ = w.Write(body) // The client may be gone.
	}
	env.HTTP.HandleFunc("GET /ca/{file}", handler)
	env.HTTPS.HandleFunc("GET /ca/{file}", handler)
	return nil
}

// mountCRLs serves the CRLs of the issuers and of the roots.
func (c *issuingCAs) mountCRLs(_ context.Context, env *component.Env) error {
	lifetime := c.crlLifetime()
	if lifetime < time.Second || lifetime > crl.MaxLifetime {
		return fmt.Errorf("the CRL lifetime is %v; it must be from 1s to %v", lifetime, crl.MaxLifetime)
	}
	for _, i := range c.State().Issuers {
		if err := c.services(i).listed.Refresh(); err != nil {
			return err
		}
	}
	env.HTTP.HandleFunc("/crl/{issuer}/{shard}", c.serveShard)
	env.HTTP.HandleFunc("GET /crl/{file}", func(w http.ResponseWriter, r *http.Request) {
		root := c.State().Root(strings.TrimSuffix(r.PathValue("file"), ".crl"))
		if root == nil {
			c.serveImportedURL(w, r, http.NotFound)
			return
		}
		if root.CRL == nil {
			http.NotFound(w, r)
			return
		}
		w.Header().Set("Content-Type", "application/pkix-crl")
		w.Header().Set("Cache-Control", "no-cache")
		_, _ = w.Write(root.CRL.Raw) // The client may be gone.
	})
	timestamp(env, "crl_this_update", "The time of the ledger state that the CRLs show.", env.Mirror.AsOf)
	env.Check("crl", func(context.Context) error {
		switch t := env.Mirror.AsOf(); {
		case t.IsZero():
			return errors.New("the service has not read the whole log yet")
		case c.unlogged.byKey.Load() == nil:
			return errors.New("the service has not compared its database with the current log yet")
		case env.Now().After(t.Add(lifetime)):
			return fmt.Errorf("the CRLs expired at %s", t.Add(lifetime).Format(time.RFC3339))
		}
		return c.CheckKeys()
	})
	return nil
}

func (c *issuingCAs) crlLifetime() time.Duration {
	return cmp.Or(time.Duration(c.cfg.CA.CRLLifetime), crl.DefaultLifetime)
}

// serveShard serves one of an issuer's CRLs.
func (c *issuingCAs) serveShard(w http.ResponseWriter, r *http.Request) {
	state := c.State()
	switch i := state.Issuer(r.PathValue("issuer")); {
	case i == nil:
		c.serveImportedURL(w, r, http.NotFound)
	case !i.Serves(c.env.Now()) || !state.Endorsed(i):
		http.NotFound(w, r)
	default:
		c.serveCRL(w, r, i, r.PathValue("shard") == completeCRL)
	}
}

// serveCRL serves an issuer's complete CRL, or else the shard that the request's path names.
func (c *issuingCAs) serveCRL(w http.ResponseWriter, r *http.Request, i *issuers.Issuer, complete bool) {
	own := c.services(i)
	cached := &own.shards
	layout := crlLayout(c.cfg, i.Chain[0])
	if complete {
		cached = &own.complete
		layout = crl.Layout{}
		r = ocsppath.WithPath(r, "/"+crl.FileName(0))
	}
	if cached.Load() == nil && i.Key != nil {
		signer, err := crl.NewSigner(
			crl.SignerConfig{CA: i.Chain[0], Key: i.Key, Layout: layout, Lifetime: c.crlLifetime()})
		if err == nil { // newAuthority and mountCRLs have checked the configuration.
			cached.CompareAndSwap(nil, new(crl.NewHandler(signer, crlSource{c, i}, c.env.Logger)))
		}
	}
	if handler := cached.Load(); handler != nil {
		(*handler).ServeHTTP(w, r)
		return
	}
	w.Header().Set("Retry-After", "5")
	http.Error(w, reason.New(reason.CANotUsable, "this instance lacks the issuer's key").Error(),
		http.StatusServiceUnavailable)
}

// timestamp registers a gauge that shows a time in Unix seconds, or 0 for the zero time.
func timestamp(env *component.Env, name, help string, get func() time.Time) {
	env.Metrics.MustRegister(prometheus.NewGaugeFunc(
		prometheus.GaugeOpts{Name: "quorate_service_" + name + "_timestamp_seconds", Help: help},
		func() float64 { return float64(max(get().Unix(), 0)) }))
}

// expiries lists what expires among the CAs, with the commands that renew a root's CRL.
func (c *issuingCAs) expiries(context.Context) []daemon.Expiry {
	items := c.State().Expiries()
	for i, item := range items {
		if item.Kind == "root_crl" {
			items[i].Repair = c.rootCRLRepair(item.Name)
		}
	}
	return items
}
