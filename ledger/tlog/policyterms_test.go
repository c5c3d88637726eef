package tlog_test

import (
	"bytes"
	"crypto/ed25519"
	"strings"
	"testing"

	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/reason"
)

// TestPolicyTerms checks that the quorate: comment lines are parsed, and that a nearly correct one is an error and not
// an ordinary comment.
func TestPolicyTerms(t *testing.T) {
	base := string(testPolicy(4, 3).Format())
	hash := strings.Repeat("0a", 32)
	for _, x := range []struct {
		lines string
		good  bool
	}{
		{"# quorate: member-set 3 " + hash + "\n# quorate: expires 2027-11-28T00:00:00Z\n", true},
		{"#\t quorate:   expires\t2027-11-28T00:00:00Z\n", true},
		{"# quorate is a ledger\n#quorate\n# expires 2027-11-28T00:00:00Z\n", true},
		{"#quorate: expires 2027-11-28T00:00:00Z\n", false},
		{"## quorate: expires 2027-11-28T00:00:00Z\n", false},
		{"# Quorate: expires 2027-11-28T00:00:00Z\n", false},
		{"# quorate: expire 2027-11-28T00:00:00Z\n", false},
		{"# quorate: expires 2027-11-28\n", false},
		{"# quorate: expires 2027-11-28T00:00:00+00:00\n", false},
		{"# quorate: expires 2027-11-28T00:00:00.5Z\n", false},
		{"# quorate: expires 1960-11-28T00:00:00Z\n", false},
		{"# quorate: expires 2027-11-28T00:00:00Z soon\n", false},
		{"# quorate: expires 2027-11-28T00:00:00Z\n# quorate: expires 2028-11-28T00:00:00Z\n", false},
		{"# quorate: member-set 0 " + hash + "\n", false},
		{"# quorate: member-set 03 " + hash + "\n", false},
		{"# quorate: member-set 3 " + strings.ToUpper(hash) + "\n", false},
		{"# quorate: member-set 3 " + hash[2:] + "\n", false},
		{"# quorate: member-set 3 " + hash + "\n# quorate: member-set 3 " + hash + "\n", false},
		{"# quorate:\n", false},
	} {
		p, err := tlog.ParsePolicy([]byte(x.lines + base))
		if code, _ := reason.CodeOf(err); (err == nil) != x.good || err != nil && code != reason.BadPolicy {
			t.Errorf("%q: %v", x.lines, err)
			continue
		}
		if err == nil && strings.Contains(x.lines, "quorate: ") {
			if again := string(p.Format()); p.Expires != 1827446400 && !strings.Contains(again, "expires") {
				t.Errorf("%q: %s", x.lines, again)
			}
		}
	}
	p, err := tlog.ParsePolicy([]byte("# quorate: member-set 3 " + hash +
		"\n# quorate: expires 2027-11-28T00:00:00Z\n" + base))
	if err != nil || p.Set == nil || p.Set.Number != 3 || p.Expires != 1827360000 || p.ExpiredAt(p.Expires-1) ||
		!p.ExpiredAt(p.Expires) {
		t.Errorf("%+v %v", p, err)
	}
}

func TestFingerprint(t *testing.T) {
	key := func(name string, typ, seed byte) tlog.VKey {
		return tlog.VKey{
			Name:   name,
			Type:   typ,
			Public: ed25519.NewKeyFromSeed(bytes.Repeat([]byte{seed}, 32)).Public().(ed25519.PublicKey),
		}
	}
	policy := func() *tlog.Policy {
		p := &tlog.Policy{Origin: "c.example/main/0", Quorum: 3, Set: &tlog.PolicySet{Number: 1}, Expires: 1 << 32}
		for i, name := range []string{"a", "b", "c", "d"} {
			p.Logs = append(p.Logs, tlog.PolicyLog{Key: key(p.Origin, tlog.TypeLog, byte(i))})
			p.Witnesses = append(p.Witnesses, tlog.PolicyWitness{
				Name: name,
				Key:  key("c.example/"+name, tlog.TypeCosignature, byte(10+i)),
			})
		}
		return p
	}
	for name, change := range map[string]func(*tlog.Policy){
		"the expiry":     func(p *tlog.Policy) { p.Expires++ },
		"the log number": func(p *tlog.Policy) { p.Origin = "c.example/main/7" },
		"a URL":          func(p *tlog.Policy) { p.Witnesses[0].URL = "https://a.example" },
	} {
		p := policy()
		if change(p); p.Fingerprint() != policy().Fingerprint() {
			t.Errorf("%s changes the fingerprint", name)
		}
	}
	seen := map[tlog.Hash]string{policy().Fingerprint(): "nothing"}
	for name, change := range map[string]func(*tlog.Policy){
		"the channel":      func(p *tlog.Policy) { p.Origin = "c.example/b2b/0" },
		"the quorum":       func(p *tlog.Policy) { p.Quorum = 4 },
		"a log key":        func(p *tlog.Policy) { p.Logs[3].Key = key(p.Origin, tlog.TypeLog, 99) },
		"a cosigning key":  func(p *tlog.Policy) { p.Witnesses[3].Key = key("c.example/d", tlog.TypeCosignature, 99) },
		"a key's name":     func(p *tlog.Policy) { p.Witnesses[3].Key.Name = "c.example/e" },
		"a member's name":  func(p *tlog.Policy) { p.Witnesses[3].Name = "e" },
		"the set's number": func(p *tlog.Policy) { p.Set.Number++ },
		"the set's hash":   func(p *tlog.Policy) { p.Set.Hash[0]++ },
		"no set":           func(p *tlog.Policy) { p.Set = nil },
	} {
		p := policy()
		change(p)
		if other, ok := seen[p.Fingerprint()]; ok {
			t.Errorf("changing %s gives the same fingerprint as changing %s", name, other)
		}
		seen[p.Fingerprint()] = name
	}

	p := policy()
	again, err := tlog.ParsePolicy(p.Format())
	if err != nil || again.Fingerprint() != p.Fingerprint() || len(again.Witnesses) != 4 || again.F() != 1 {
		t.Errorf("the policy parses as %+v, error %v", again, err)
	}
}
