package numbers

import (
	"crypto/ed25519"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/reason"
)

func TestDecide(t *testing.T) {
	const number = "+8613800000001"
	now, key := time.Unix(1_900_000_000, 0), ed25519.NewKeyFromSeed(make([]byte, 32))
	sign := func(s *Statement) { s.Signature = ed25519.Sign(key, s.notice().message()) }
	notHeld, bad := reason.NumberNotHeld, reason.BadNumberStatement
	of := func(did string) []Notice { return []Notice{{Person: commitment(number, did, "salt")}} }
	for _, c := range []struct {
		name   string
		change func(*Assertion, *Statement, *Facts)
		want   reason.Code
	}{
		{"a recipient with a statement", func(*Assertion, *Statement, *Facts) {}, 0},
		{"the same, seen before", func(_ *Assertion, _ *Statement, f *Facts) {
			f.Ported, f.PortedWith = true, "alice"
		}, 0},
		{"the holder", func(a *Assertion, _ *Statement, _ *Facts) { a.Operator, a.Statement = "one", nil }, 0},
		{"the holder after a porting", func(a *Assertion, _ *Statement, f *Facts) {
			a.Operator, f.Ported = "one", true
		}, notHeld},
		{"the holder against an own record", func(a *Assertion, _ *Statement, f *Facts) {
			a.Operator, f.Subscriber = "one", "bob"
		}, notHeld},
		{"an own record alone", func(a *Assertion, _ *Statement, f *Facts) {
			a.Statement, f.Subscriber = nil, "alice"
		}, notHeld},
		{"no range", func(_ *Assertion, _ *Statement, f *Facts) { f.Holder = "" }, notHeld},
		{"a third operator with a copy", func(a *Assertion, _ *Statement, _ *Facts) { a.Operator = "three" }, bad},
		{"another person", func(a *Assertion, _ *Statement, _ *Facts) { a.DID = "mallory" }, bad},
		{"another number", func(a *Assertion, _ *Statement, _ *Facts) { a.Number = "+8613800000002" }, bad},
		{"a range that has moved", func(_ *Assertion, _ *Statement, f *Facts) { f.Holder = "three" }, bad},
		{"a holder without a key", func(_ *Assertion, _ *Statement, f *Facts) { f.HolderKey = nil }, bad},
		{"a later expiry", func(_ *Assertion, s *Statement, _ *Facts) { s.Expires++ }, bad},
		{"expired", func(_ *Assertion, s *Statement, _ *Facts) { s.Expires = now.Unix(); sign(s) }, bad},
		{"valid for a year", func(_ *Assertion, s *Statement, _ *Facts) { s.Expires += 275 * 86400; sign(s) }, bad},
		{"a second statement", func(_ *Assertion, _ *Statement, f *Facts) {
			f.Ported, f.PortedWith = true, "bob"
		}, bad},
		{"another salt", func(_ *Assertion, s *Statement, _ *Facts) { s.Salt = "pepper" }, bad},
		{"a notice about the same person", func(_ *Assertion, _ *Statement, f *Facts) { f.Noticed = of("alice") }, 0},
		{"a notice about another person", func(_ *Assertion, _ *Statement, f *Facts) {
			f.Noticed = append(of("alice"), of("bob")...)
		}, bad},
		{"the holder against a notice", func(a *Assertion, _ *Statement, f *Facts) {
			a.Operator, a.Salt, f.Noticed = "one", "salt", of("bob")
		}, notHeld},
		{"the holder after a return", func(a *Assertion, _ *Statement, f *Facts) {
			a.Operator, a.Salt, f.Noticed = "one", "salt", of("alice")
		}, 0},
	} {
		s := &Statement{
			Number: number, DID: "alice", Salt: "salt", Holder: "one", Recipient: "two",
			Expires: now.Add(Lifetime).Unix(),
		}
		sign(s)
		a := Assertion{Operator: "two", DID: "alice", Number: number, Statement: s}
		f := Facts{Holder: "one", HolderKey: key.Public().(ed25519.PublicKey)}
		c.change(&a, s, &f)
		if err := Decide(a, f, now); (err == nil) != (c.want == 0) {
			t.Errorf("%s: got %v, want %v", c.name, err, c.want)
		} else if code, _ := reason.CodeOf(err); code != c.want {
			t.Errorf("%s: got %v, want %v", c.name, err, c.want)
		}
	}
}

func TestFindHolder(t *testing.T) {
	ranges := map[string]string{"+86138": "one", "+447700900": "two", "+6834001": "single"}
	for number, want := range map[string]string{
		"+8613800000001": "one", "+447700900123": "two", "+8613900000001": "", "+6834001": "", "": "",
		"+86138 0000 0001": "", "+8613800000001;x": "", "8613800000001": "", "+86138000000000001": "",
	} {
		got, _ := FindHolder(number, func(prefix string) (string, error) { return ranges[prefix], nil })
		if got != want {
			t.Errorf("%q: got %q, want %q", number, got, want)
		}
	}
}
