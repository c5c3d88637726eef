package ca_test

import (
	"cmp"
	"crypto/rand"
	"crypto/tls"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/reason"
)

// A sample describes the documented certificate of a profile, and how standard software must treat it.
type sample struct {
	profile string
	kinds   []profile.KeyKind
	host    string // one of its DNS names
	ike     bool   // whether strongSwan must read it too
	issue   ca.SelfIssueConfig
}

func samples() []sample {
	every := []profile.KeyKind{profile.P256, profile.P384, profile.Ed25519, profile.RSA}
	return []sample{
		{"nf", []profile.KeyKind{profile.P256, profile.P384, profile.RSA}, "amf1.5gc.mnc015.mcc234.3gppnetwork.org", false,
			ca.SelfIssueConfig{Organisation: "5gc.mnc015.mcc234.3gppnetwork.org", Country: "XX", Instance: "4947a69a-f61b-4bc1-b9da-47c9c5d14b64",
				NFTypes: []string{"SMF", "AMF"}, DNSNames: []string{"amf1.5gc.mnc015.mcc234.3gppnetwork.org"}}},
		{"iot", every, "", false, ca.SelfIssueConfig{Serial: "METER-000001", Organisation: "Acme Meters", HardwareType: "1.3.6.1.4.1.32473.1"}},
		{"gateway", []profile.KeyKind{profile.P256, profile.P384, profile.RSA}, "segw-1.op-one.example", true,
			ca.SelfIssueConfig{Serial: "GW-0001", DNSNames: []string{"segw-1.op-one.example"}}},
		{"server", every, "broker.op-one.example", false,
			ca.SelfIssueConfig{Serial: "SRV-0001", Organisation: "Operator One", DNSNames: []string{"broker.op-one.example"}}},
	}
}

// makeKey generates key.pem with the documented command.
func makeKey(t *testing.T, dir string, kind profile.KeyKind) {
	t.Helper()
	args := map[profile.KeyKind]string{
		profile.P256:    "ecparam -name prime256v1 -genkey -noout -out key.pem",
		profile.P384:    "ecparam -name secp384r1 -genkey -noout -out key.pem",
		profile.Ed25519: "genpkey -algorithm ed25519 -out key.pem",
		profile.RSA:     "genpkey -algorithm RSA -pkeyopt rsa_keygen_bits:3072 -out key.pem",
	}[kind]
	run(t, dir, "openssl", strings.Fields(args)...)
}

// acceptBy checks that the ledger would accept a certificate in the named profile now.
func acceptBy(t *testing.T, name string, der []byte) *profile.Certificate {
	t.Helper()
	p, ok := profile.ByName(name)
	if !ok {
		t.Fatalf("no profile %s", name)
	}
	c, err := profile.Parse(der)
	testkit.Check(t, err)
	testkit.Check(t, p.Check(c, uint64(time.Now().UnixMilli()), profile.Grant{}))
	testkit.Check(t, c.CheckSelfSignature())
	testkit.Check(t, ca.CheckWithX509(der))
	return c
}

// TestSamples generates certificates with the documented configurations and with SelfIssue, for every kind of key. It
// checks them against the profile and with standard software.
func TestSamples(t *testing.T) {
	testtier.Peer(t, "openssl")
	testtier.Peer(t, "certtool")
	for _, s := range samples() {
		for _, kind := range s.kinds {
			t.Run(s.profile+"/"+kind.String(), func(t *testing.T) {
				if kind == profile.RSA {
					testtier.Soak(t) // Generating this key is slow.
				}
				t.Parallel()
				dir := t.TempDir()
				for _, name := range []string{s.profile + ".cnf", s.profile + ".tmpl"} {
					testkit.Check(t, os.WriteFile(filepath.Join(dir, name), []byte(example(t, name)), 0o644))
				}
				makeKey(t, dir, kind)
				run(t, dir, "sh", "-c", example(t, s.profile))
				c := acceptBy(t, s.profile, readToolOutput(t, dir))
				if c.Key.Kind != kind {
					t.Errorf("a key of kind %s", c.Key.Kind)
				}
				if hwType, ok := c.HardwareType(); ok != (s.issue.HardwareType != "") || (ok && hwType.String() != s.issue.HardwareType) {
					t.Errorf("hardware type %s", hwType)
				}
				if id, ok := c.Instance(); ok != (s.issue.Instance != "") || (ok && id.String() != s.issue.Instance) {
					t.Errorf("instance id %s", id)
				}
				s.peers(t, dir, c)
				run(t, dir, "certtool", "--generate-self-signed", "--load-privkey", "key.pem", "--template", s.profile+".tmpl", "--outfile", "cert.pem")
				s.peers(t, dir, acceptBy(t, s.profile, readToolOutput(t, dir)))

				key, err := ca.ReadSigner(filepath.Join(dir, "key.pem"))
				testkit.Check(t, err)
				cfg := s.issue
				cfg.Profile, _ = profile.ByName(s.profile)
				cfg.Key, cfg.NotBefore, cfg.Rand = key, time.Now().Truncate(time.Second), rand.Reader
				der, err := ca.SelfIssue(cfg)
				testkit.Check(t, err)
				c = acceptBy(t, s.profile, der)
				testkit.Check(t, os.WriteFile(filepath.Join(dir, "cert.pem"), ca.EncodeCertificate(der), 0o644))
				s.peers(t, dir, c)
			})
		}
	}
}

// runExpecting runs a tool, and checks that it succeeds or fails as expected.
func runExpecting(t *testing.T, want bool, dir, command string, args ...string) {
	t.Helper()
	cmd := exec.Command(command, args...)
	cmd.Dir, cmd.Env = dir, append(os.Environ(), "LC_ALL=C")
	if out, err := cmd.CombinedOutput(); (err == nil) != want {
		t.Errorf("%s %s: %v, want success %v\n%s", command, strings.Join(args, " "), err, want, out)
	}
}

// peers checks that openssl, GnuTLS and strongSwan accept dir's cert.pem for exactly the purposes that the profile
// gives it.
func (s sample) peers(t *testing.T, dir string, c *profile.Certificate) {
	t.Helper()
	may := func(usage profile.OID) bool { return len(c.EKUs) == 0 || slices.Contains(c.EKUs, usage) }
	runExpecting(t, may(profile.EKUServerAuth), dir, "openssl", "verify", "-CAfile", "cert.pem", "-purpose", "sslserver", "cert.pem")
	runExpecting(t, may(profile.EKUClientAuth), dir, "openssl", "verify", "-CAfile", "cert.pem", "-purpose", "sslclient", "cert.pem")
	runExpecting(t, s.host != "", dir, "openssl", "verify", "-CAfile", "cert.pem", "-verify_hostname", cmp.Or(s.host, "bank.example"), "cert.pem")
	runExpecting(t, false, dir, "openssl", "verify", "-CAfile", "cert.pem", "-verify_hostname", "bank.example", "cert.pem")
	runExpecting(t, true, dir, "certtool", "--certificate-info", "--infile", "cert.pem")
	if s.ike {
		testtier.Peer(t, "pki")
		runExpecting(t, true, dir, "pki", "--verify", "--in", "cert.pem", "--cacert", "cert.pem")
	}
	s.handshakes(t, dir, may(profile.EKUServerAuth))
	s.clients(t, dir, may(profile.EKUClientAuth))
}

// handshakes connects standard clients to a server whose certificate is their only trust anchor. It does not use
// certtool --verify, which trusts only CA certificates, unlike GnuTLS sessions.
func (s sample) handshakes(t *testing.T, dir string, server bool) {
	t.Helper()
	testtier.Peer(t, "gnutls-cli")
	cert, err := tls.LoadX509KeyPair(filepath.Join(dir, "cert.pem"), filepath.Join(dir, "key.pem"))
	testkit.Check(t, err)
	l, err := tls.Listen("tcp", "127.0.0.1:0", &tls.Config{Certificates: []tls.Certificate{cert}})
	testkit.Check(t, err)
	defer l.Close()
	go func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			go func() {
				defer c.Close()
				if c.(*tls.Conn).Handshake() == nil {
					_, _ = c.Read(make([]byte, 1)) // wait until the client closes the connection
				}
			}()
		}
	}()
	_, port, err := net.SplitHostPort(l.Addr().String())
	testkit.Check(t, err)
	for _, host := range []string{cmp.Or(s.host, "bank.example"), "mallory.example"} {
		want := server && host == s.host
		runExpecting(t, want, dir, "openssl", "s_client", "-connect", l.Addr().String(), "-CAfile", "cert.pem", "-verify_return_error",
			"-verify_hostname", host, "-brief")
		runExpecting(t, want, dir, "gnutls-cli", "--x509cafile", "cert.pem", "--verify-hostname", host, "--port", port, "127.0.0.1")
	}
}

// TestSelfIssueDefaultExpiry checks that the default notAfter is the profile's limit.
func TestSelfIssueDefaultExpiry(t *testing.T) {
	for _, s := range samples() {
		p, _ := profile.ByName(s.profile)
		cfg := s.issue
		cfg.Profile, cfg.Key, cfg.NotBefore, cfg.Rand = p, newKey(t, s.kinds[0]), noon, rand.Reader
		der, err := ca.SelfIssue(cfg)
		testkit.Check(t, err)
		c, err := profile.Parse(der)
		testkit.Check(t, err)
		want := noon.AddDate(p.MaxYears, 0, -1).Unix() - p.Ahead
		if p.NoEnd {
			want = profile.Latest
		}
		if c.NotAfter != want {
			t.Errorf("%s: until %d, want %d", s.profile, c.NotAfter, want)
		}
		cfg.NotAfter = noon.AddDate(p.MaxYears, 0, 0).Add(time.Second)
		der, err = ca.SelfIssue(cfg)
		if code, _ := reason.CodeOf(err); der != nil || code != reason.NotAfterTooFar {
			t.Errorf("%s: a second too long: %v", s.profile, err)
		}
	}
}

// forEachSkewedClock calls each with a generator's clock around the end of February in four years, and with a block time that is
// behind it by almost the profile's tolerance.
func forEachSkewedClock(p *profile.Profile, each func(clock, block time.Time)) {
	for year := 2027; year < 2031; year++ {
		for quarter := range 24 {
			clock := time.Date(year, 2, 26, 6*quarter, 30, 0, 0, time.UTC)
			each(clock, clock.Add(time.Minute-time.Duration(p.Ahead)*time.Second))
		}
	}
}

// TestSelfIssueWithClockAhead checks that a certificate with the default dates is accepted even if the generator's
// clock is ahead of the ledger's.
func TestSelfIssueWithClockAhead(t *testing.T) {
	for _, s := range samples() {
		cfg := s.issue
		cfg.Profile, _ = profile.ByName(s.profile)
		cfg.Profile.NoEnd = false // also test the arithmetic for profiles that have no expiry by default
		cfg.Key, cfg.Rand = newKey(t, profile.P256), rand.Reader
		forEachSkewedClock(cfg.Profile, func(clock, block time.Time) {
			cfg.NotBefore = clock
			der, err := ca.SelfIssue(cfg)
			testkit.Check(t, err)
			c, err := profile.Parse(der)
			testkit.Check(t, err)
			if err := cfg.Profile.Check(c, uint64(block.UnixMilli()), profile.Grant{}); err != nil {
				t.Fatalf("%s, made at %s, published at %s: %v", s.profile, clock, block, err)
			}
		})
	}
}

// TestDocumentedDaysWithClockAhead checks the same for the documented commands.
func TestDocumentedDaysWithClockAhead(t *testing.T) {
	days := regexp.MustCompile(`(?:-days |expiration_days = )(\d+)`)
	for name, of := range map[string]string{"openssl": "small-cell", "nf": "nf", "nf.tmpl": "nf", "iot": "iot", "gateway": "gateway", "gateway.tmpl": "gateway",
		"server": "server", "server.tmpl": "server"} {
		p, _ := profile.ByName(of)
		found := days.FindStringSubmatch(example(t, name))
		if found == nil {
			t.Fatalf("%s gives no number of days", name)
		}
		n, err := strconv.Atoi(found[1])
		testkit.Check(t, err)
		forEachSkewedClock(p, func(clock, block time.Time) {
			if clock.Add(time.Duration(n) * 24 * time.Hour).After(block.AddDate(p.MaxYears, 0, 0)) {
				t.Fatalf("%s: %d days from %s are too many for a block of %s", name, n, clock, block)
			}
		})
	}
}
