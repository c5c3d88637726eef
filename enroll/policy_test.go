package enroll

import (
	"strings"
	"testing"

	"github.com/quorate-pki/quorate/reason"
)

func TestPolicy(t *testing.T) {
	p, err := ParsePolicy("names.txt", []byte("\uFEFF# a comment\r\nallow *.A.example # another\r\n\n"+`
		deny x.a.example
		allow *.b.example
		challenge *.c.example
		allow www.c.example
		allow 10.0.0.0/24
		deny 10.0.0.128/25
		allow NAS
		allow *.internal
		challenge printer.local
		allow 127.0.0.1
		allow FD00:0::1`))
	if err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string]Action{
		"www.a.example":      Allow,
		"a.example":          Deny,
		"deep.www.a.example": Deny,
		"wwwa.example":       Deny,
		"x.a.example":        Deny,
		"*.a.example":        Deny,
		"*.b.example":        Allow,
		"*.www.b.example":    Deny,
		"*.example":          Deny,
		"www.c.example":      Allow,
		"mail.c.example":     Challenge,
		"10.0.0.1":           Allow,
		"10.0.0.129":         Deny,
		"10.0.1.1":           Deny,
		"fd00::1":            Allow,
		"fd00::2":            Deny,
		"127.0.0.1":          Allow,
		"nas":                Allow,
		"a.nas":              Deny,
		"db.internal":        Allow,
		"internal":           Deny,
		"a.db.internal":      Deny,
		"printer.local":      Challenge,
	} {
		if got := p.decide(name); got != want {
			t.Errorf("%s: got %s, want %s", name, got, want)
		}
	}
	// A single engine with these rules would allow every other DNS name.
	if p := append(Rules(Allow, "10.0.0.0/8"), Rules(Deny, "x.a.example")...); p.decide("y.a.example") != Deny {
		t.Error("a policy without a rule for a DNS name allows it")
	}
}

func TestBadPolicyNamesItsLine(t *testing.T) {
	for _, line := range []string{
		"allow", "allow a.example b.example", "permit a.example", "allow *", "allow *.example", "allow a.*.example",
		"allow a..example", "allow https://a.example", "allow 10.0.0.256", "allow 10.0.0.1/8", "allow 192.0.2.1",
		"allow 0.0.0.0/0", "challenge 192.0.2.1", "deny bücher.example",
		"allow *.nas", "allow 1234", "challenge *.local",
	} {
		_, err := ParsePolicy("names.txt", []byte("allow a.example\n\n"+line))
		code, _ := reason.CodeOf(err)
		if code != reason.CredentialSettingsInvalid || !strings.Contains(err.Error(), "names.txt:3: ") {
			t.Errorf("%s: got %v", line, err)
		}
	}
}

func FuzzParsePolicy(f *testing.F) {
	f.Add("allow *.a.example\ndeny 10.0.0.0/8 # x\nchallenge b.example", "x.a.example")
	f.Fuzz(func(t *testing.T, text, name string) {
		p, err := ParsePolicy("f", []byte(text))
		if _, refused := reason.CodeOf(err); err != nil && !refused {
			t.Fatal(err)
		}
		p.decide(name)
		for _, r := range p {
			if r.isExact() && append(Rules(Deny, r.Name), p...).decide(r.Name) != Deny {
				t.Errorf("a rule does not deny %s", r.Name)
			}
		}
	})
}
