package ca_test

import (
	"crypto/rand"
	"regexp"
	"strconv"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/internal/testkit"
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
		{"nf", []profile.KeyKind{profile.P256, profile.P384, profile.RSA}, "amf1.5gc.mnc015.mcc234.3gppnetwork.org",
			false,
			ca.SelfIssueConfig{
				Organisation: "5gc.mnc015.mcc234.3gppnetwork.org",
				Country:      "XX",
				Instance:     "4947a69a-f61b-4bc1-b9da-47c9c5d14b64",
				NFTypes:      []string{"SMF", "AMF"},
				DNSNames:     []string{"amf1.5gc.mnc015.mcc234.3gppnetwork.org"},
			}},
		{"iot", every, "", false, ca.SelfIssueConfig{
			Serial: "METER-000001", Organisation: "Acme Meters", HardwareType: "1.3.6.1.4.1.32473.1",
		}},
		{"gateway", []profile.KeyKind{profile.P256, profile.P384, profile.RSA}, "segw-1.op-one.example", true,
			ca.SelfIssueConfig{Serial: "GW-0001", DNSNames: []string{"segw-1.op-one.example"}}},
		{"server", every, "broker.op-one.example", false,
			ca.SelfIssueConfig{
				Serial: "SRV-0001", Organisation: "Operator One", DNSNames: []string{"broker.op-one.example"},
			}},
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

// forEachSkewedClock calls each with a generator's clock around the end of February in four years, and with a block
// time that is behind it by almost the profile's tolerance.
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
	for name, of := range map[string]string{
		"openssl":      "small-cell",
		"nf":           "nf",
		"nf.tmpl":      "nf",
		"iot":          "iot",
		"gateway":      "gateway",
		"gateway.tmpl": "gateway",
		"server":       "server",
		"server.tmpl":  "server",
	} {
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
