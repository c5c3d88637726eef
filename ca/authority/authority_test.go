package authority_test

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"fmt"
	"math/big"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/ca/authority"
	"github.com/quorate-pki/quorate/ca/crl"
	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/reason"
)

const (
	day      = 24 * time.Hour
	instance = "4947a69a-f61b-4bc1-b9da-47c9c5d14b64"
	home     = "5gc.mnc001.mcc001.3gppnetwork.org"
)

var now = time.Now().Truncate(time.Second)

var rsaKey = sync.OnceValue(func() crypto.Signer { return testkit.Must(ca.GenerateKey(profile.RSA, rand.Reader)) })

func newKey(kind profile.KeyKind) crypto.Signer {
	if kind == profile.RSA {
		return rsaKey()
	}
	return testkit.Must(ca.GenerateKey(kind, rand.Reader))
}

func caConfig(name string, key crypto.Signer, validity time.Duration) authority.CAConfig {
	return authority.CAConfig{
		Key: key, CommonName: name, Organization: "Operator \"One\"", Country: "DE", Now: now, Validity: validity,
	}
}

// newConfig returns the configuration of a new issuing CA under a new root.
func newConfig(kind profile.KeyKind) authority.Config {
	rootKey, key := newKey(profile.P256), newKey(kind)
	root := testkit.Must(authority.NewRoot(caConfig("Root", rootKey, 3650*day)))
	issuing := testkit.Must(authority.NewIssuingCA(caConfig("Issuing CA", key, 1000*day), root, rootKey))
	return authority.Config{
		Chain:        []*x509.Certificate{issuing, root},
		Key:          key,
		Organization: "Operator \"One\"",
		Country:      "DE",
		HomeDomain:   home,
		DeviceDomain: "devices.op-one.example",
		OCSPURLs:     []string{"http://node.example/ocsp"},
		IssuerURL:    "http://pki.op-one.example/ca.der",
		CRL:          crl.Layout{BaseURL: "http://pki.op-one.example/crl", Shards: 16},
		Now:          func() time.Time { return now },
	}
}

func request(t authority.Template, key crypto.Signer) authority.Request {
	req := authority.Request{Template: t, PublicKey: key.Public()}
	switch t {
	case authority.SmallCell, authority.IoT:
		req.Vendor, req.Serial = "acme-cells", "ACME-000001"
	case authority.NF:
		req.DNSNames, req.NFInstanceID, req.NFTypes = []string{"amf1." + home}, instance, []string{"SMF", "AMF"}
	case authority.SEPP:
		req.DNSNames, req.NFInstanceID = []string{"sepp." + home, "sepp.5gc.mnc002.mcc001.3gppnetwork.org"}, instance
	default:
		req.DNSNames = []string{"www.op-one.example", "op-one.example"}
	}
	return req
}

func wantCode(t *testing.T, what string, err error, want reason.Code) {
	t.Helper()
	if got, ok := reason.CodeOf(err); !ok || got != want {
		t.Errorf("%s: got %v, want %s", what, err, want)
	}
}

func TestTemplates(t *testing.T) {
	cfg := newConfig(profile.P256)
	a := testkit.Must(authority.New(cfg))
	issuer := testkit.Must(profile.ParseAuthority(cfg.Chain[0].Raw))
	roots, intermediates := x509.NewCertPool(), x509.NewCertPool()
	roots.AddCert(cfg.Chain[1])
	intermediates.AddCert(cfg.Chain[0])
	for _, template := range authority.Templates() {
		t.Run(string(template), func(t *testing.T) {
			req := request(template, newKey(profile.P256))
			cert := testkit.Must(a.Sign(req))
			strict := testkit.Must(profile.ParseOperator(cert.Raw))
			if err := strict.NamesIssuer(issuer.Subject, issuer.KeyID()); err != nil || !strict.IssuedBy(issuer.Key) {
				t.Errorf("the ledger's issuer check failed: %v", err)
			}
			if _, err := profile.CheckOperator(strict, uint64(now.UnixMilli())); err != nil {
				t.Errorf("the operator profile: %v", err)
			}
			names := req.DNSNames
			if template.IsDevice() {
				names = []string{"acme-000001.acme-cells.devices.op-one.example"}
			}
			if !slices.Equal(cert.DNSNames, names) || cert.Subject.CommonName != names[0] ||
				strict.DeviceSerial != req.Serial {
				t.Errorf("subject %q, names %q", cert.Subject, cert.DNSNames)
			}
			types := map[authority.Template][]string{authority.NF: {"AMF", "SMF"}, authority.SEPP: {"SEPP"}}[template]
			if !slices.Equal(strict.NFTypes(), types) {
				t.Errorf("NF types %q, want %q", strict.NFTypes(), types)
			}
			urls := slices.Concat(cert.OCSPServer, cert.IssuingCertificateURL, cert.CRLDistributionPoints)
			shard := fmt.Sprintf("http://pki.op-one.example/crl/%d.crl", cert.SerialNumber.Bytes()[15]%16)
			want := []string{cfg.OCSPURLs[0], cfg.IssuerURL, shard}
			if template == authority.Server {
				want = want[1:]
			}
			if !slices.Equal(urls, want) {
				t.Errorf("URLs %q, want %q", urls, want)
			}
			_, err := cert.Verify(x509.VerifyOptions{Roots: roots, Intermediates: intermediates, DNSName: names[0]})
			if (err == nil) != (template != authority.IoT) {
				t.Errorf("verifying it as a TLS server: %v", err)
			}
		})
	}
}

func TestRefusals(t *testing.T) {
	cfg := newConfig(profile.P256)
	a, key := testkit.Must(authority.New(cfg)), newKey(profile.P256)
	rsa2048 := testkit.Must(rsa.GenerateKey(rand.Reader, 2048)).Public()
	modulus := rsaKey().Public().(*rsa.PublicKey).N
	type R = authority.Request
	dns := func(names ...string) func(*R) { return func(r *R) { r.DNSNames = names } }
	withKey := func(key any) func(*R) { return func(r *R) { r.PublicKey = key } }
	for _, c := range []struct {
		name     string
		template authority.Template
		change   func(*R)
		want     reason.Code
	}{
		{"unknown template", "root", func(*R) {}, reason.TemplateNotAllowed},
		{"device as server", authority.Server, func(r *R) { r.Serial = "ACME-1" }, reason.TemplateNotAllowed},
		{"device chooses a name", authority.IoT, dns("www.op-one.example"), reason.NameNotAllowed},
		{"device without serial", authority.IoT, func(r *R) { r.Serial = "" }, reason.NameNotAllowed},
		{"no name", authority.Server, dns(), reason.NameNotAllowed},
		{"wildcard for a gateway", authority.Gateway, dns("*.op-one.example"), reason.NameNotAllowed},
		{"inner wildcard", authority.Server, dns("a.*.op-one.example"), reason.NameNotAllowed},
		{"name twice", authority.Server, dns("a.example", "a.example"), reason.NameNotAllowed},
		{"name of a device", authority.Gateway, dns("a.example", "x.devices.op-one.example"), reason.NameNotAllowed},
		{"device domain", authority.NF, dns("devices.op-one.example"), reason.NameNotAllowed},
		{"server with instance", authority.Server, func(r *R) { r.NFInstanceID = instance }, reason.NameNotAllowed},
		{"no instance", authority.SEPP, func(r *R) { r.NFInstanceID = "" }, reason.NameNotAllowed},
		{"no NF type", authority.NF, func(r *R) { r.NFTypes = nil }, reason.NameNotAllowed},
		{"bad NF type", authority.NF, func(r *R) { r.NFTypes = []string{"A m F"} }, reason.NameNotAllowed},
		{"SEPP as NRF", authority.SEPP, func(r *R) { r.NFTypes = []string{"NRF"} }, reason.NameNotAllowed},
		{"past notAfter", authority.Server, func(r *R) { r.NotAfter = now }, reason.RequestMalformed},
		{"no key", authority.Server, withKey(nil), reason.KeyNotAccepted},
		{"the CA's key", authority.Server, withKey(cfg.Key.Public()), reason.KeyNotAccepted},
		{"P-224", authority.Server, withKey(testkit.Must(ecdsa.GenerateKey(elliptic.P224(), rand.Reader)).Public()),
			reason.KeyNotAccepted},
		{"RSA 2048", authority.SmallCell, withKey(rsa2048), reason.KeyNotAccepted},
		{"exponent 3", authority.Server, withKey(&rsa.PublicKey{N: modulus, E: 3}), reason.KeyNotAccepted},
		{"small factor", authority.Server,
			withKey(&rsa.PublicKey{N: new(big.Int).Mul(modulus, big.NewInt(7)), E: 65537}), reason.KeyNotAccepted},
		{"Ed25519 for an NF", authority.NF, withKey(newKey(profile.Ed25519).Public()), reason.KeyNotAccepted},
	} {
		req := request(c.template, key)
		c.change(&req)
		_, err := a.Sign(req)
		wantCode(t, c.name, err, c.want)
	}
	cfg.AllowRSA2048 = true
	err := testkit.Must(authority.New(cfg)).CheckKey(R{Template: authority.SmallCell, PublicKey: rsa2048})
	if err != nil {
		t.Errorf("RSA 2048 was allowed: %v", err)
	}
}

func TestLargestCertificateFitsTheLedger(t *testing.T) {
	req := request(authority.NF, rsaKey())
	req.DNSNames = nil
	for i := range authority.MaxDNSNames {
		req.DNSNames = append(req.DNSNames, fmt.Sprintf("%042d.example", i))
	}
	a := testkit.Must(authority.New(newConfig(profile.P384)))
	testkit.Must(profile.Read(testkit.Must(a.Sign(req)).Raw))
	req.DNSNames[0] += "x"
	wantCode(t, "one more character", a.CheckNames(req), reason.NameNotAllowed)
}

func TestValidity(t *testing.T) {
	cfg, clock := newConfig(profile.P256), now
	cfg.Now, cfg.Validity = func() time.Time { return clock }, map[authority.Template]time.Duration{authority.IoT: day}
	a, key, end := testkit.Must(authority.New(cfg)), newKey(profile.P256), cfg.Chain[0].NotAfter
	for _, c := range []struct {
		template        authority.Template
		at, asked, want time.Time
	}{
		{authority.Server, now, time.Time{}, now.Add(90 * day)},
		{authority.IoT, now, time.Time{}, now.Add(day)},
		{authority.IoT, now, now.Add(time.Hour), now.Add(time.Hour)},
		{authority.IoT, now, now.Add(2 * day), now.Add(day)},
		{authority.Server, end.Add(-day), time.Time{}, end},
	} {
		req := request(c.template, key)
		clock, req.NotAfter = c.at, c.asked
		if got := testkit.Must(a.Sign(req)).NotAfter; !got.Equal(c.want) {
			t.Errorf("%+v: notAfter is %v", c, got)
		}
		if a.Shortens() != c.want.Equal(end) {
			t.Errorf("%+v: Shortens is %t", c, a.Shortens())
		}
	}
	clock = now
	if a.Shortens() {
		t.Error("the warning from a clock that was ahead has stayed")
	}
	clock = end
	_, err := a.Sign(request(authority.Server, key))
	wantCode(t, "expired CA", err, reason.CANotUsable)

	clock = now.Add(-day)
	_, err = testkit.Must(authority.New(cfg)).Sign(request(authority.Server, key))
	wantCode(t, "future CA", err, reason.CANotUsable)
}

func TestDeviceNamesAreDistinct(t *testing.T) {
	serials := []string{"B32", "XN--A", "ME", strings.Repeat("A", 63), strings.Repeat("A", 64), strings.Repeat("a", 39),
		strings.Repeat("a", 40), strings.Repeat("a", 63) + "b", strings.Repeat("a", 64)}
	for level := []string{""}; len(level[0]) < 4; serials = append(serials, level...) {
		var next []string
		for _, s := range level {
			for _, c := range "Aa0-._:/" {
				next = append(next, s+string(c))
			}
		}
		level = next
	}
	seen := map[string]bool{}
	for _, vendor := range []string{"acme", "b32"} {
		for _, serial := range serials {
			name, err := authority.DeviceName(vendor, serial, "devices.example")
			if err != nil || seen[name] || !strings.HasSuffix(name, "."+vendor+".devices.example") ||
				strings.Contains(name, "--") {
				t.Fatalf("%s %q: name %q, seen before: %t, error: %v", vendor, serial, name, seen[name], err)
			}
			seen[name] = true
		}
	}
	_, err := authority.DeviceName("b32.acme", "ME", "devices.example")
	wantCode(t, "vendor with a dot", err, reason.NameNotAllowed)
}

func TestCheckChain(t *testing.T) {
	cfg, other := newConfig(profile.P256), newConfig(profile.P256)
	unlimited := *cfg.Chain[0]
	unlimited.MaxPathLenZero = false
	below := testkit.Must(authority.NewIssuingCA(caConfig("Below", other.Key, day), &unlimited, cfg.Key))
	noCRLs := *cfg.Chain[0]
	noCRLs.KeyUsage = x509.KeyUsageCertSign
	latticeKey := newKey(profile.MLDSA44)
	lattice := testkit.Must(authority.NewRoot(caConfig("ML-DSA Root", latticeKey, 3650*day)))
	belowLattice := testkit.Must(authority.NewIssuingCA(caConfig("Below", other.Key, day), lattice, latticeKey))
	for name, c := range map[string]struct {
		chain []*x509.Certificate
		key   crypto.Signer
		at    time.Time
	}{
		"empty":         {nil, cfg.Key, now},
		"another key":   {cfg.Chain, other.Key, now},
		"no root":       {cfg.Chain[:1], cfg.Key, now},
		"another root":  {[]*x509.Certificate{cfg.Chain[0], other.Chain[1]}, cfg.Key, now},
		"expired":       {cfg.Chain, cfg.Key, now.Add(1001 * day)},
		"path too long": {append([]*x509.Certificate{below}, cfg.Chain...), other.Key, now},
		"no cRLSign":    {[]*x509.Certificate{&noCRLs, cfg.Chain[1]}, cfg.Key, now},
		"ML-DSA root":   {[]*x509.Certificate{belowLattice, lattice}, other.Key, now},
	} {
		wantCode(t, name, authority.CheckChain(c.chain, c.key.Public(), c.at), reason.CANotUsable)
	}
}

func TestSignDraft(t *testing.T) {
	cfg := newConfig(profile.P256)
	a, req := testkit.Must(authority.New(cfg)), request(authority.Server, newKey(profile.P256))
	if cert := testkit.Must(a.SignDraft(testkit.Must(a.Draft(req)))); !slices.Equal(cert.DNSNames, req.DNSNames) {
		t.Errorf("the certificate has the names %q, want %q", cert.DNSNames, req.DNSNames)
	}

	// A CA that has replaced the draft's author applies its own settings.
	next := newConfig(profile.P256)
	next.Organization = "Successor"
	cert := testkit.Must(testkit.Must(authority.New(next)).SignDraft(testkit.Must(a.Draft(req))))
	if err := cert.CheckSignatureFrom(next.Chain[0]); err != nil || cert.Subject.Organization[0] != "Successor" {
		t.Errorf("the next CA signed the subject %s: %v", cert.Subject, err)
	}

	_, err := a.SignDraft(testkit.Must(a.Draft(request(authority.Server, cfg.Key))))
	wantCode(t, "the CA's own key", err, reason.KeyNotAccepted)
}
