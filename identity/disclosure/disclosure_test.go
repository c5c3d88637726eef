package disclosure

import (
	"strings"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/identity/registry/registrytest"
	"github.com/quorate-pki/quorate/policies/standard"
	"github.com/quorate-pki/quorate/reason"
)

func TestCommitmentsAreSalted(t *testing.T) {
	o, f := NewOpening("sub"), Referral{ID: "id", DID: "did", Salt: "salt"}
	r := Request{Commitment: o.commitment(), Person: f.commitment()}
	if !r.Opens(o) || !r.Names(f) {
		t.Error("a commitment does not match its own opening")
	}
	if r.Opens(Opening{ID: o.ID, Subject: o.Subject}) || r.Names(Referral{ID: f.ID, DID: f.DID}) {
		t.Error("a guess without the salt matches")
	}
	if r.Opens(Opening{o.ID, "other", o.Salt}) || r.Names(Referral{f.ID, "other", f.Salt}) {
		t.Error("another person matches")
	}
}

func TestResultCountsOnlyForItsAuthor(t *testing.T) {
	answer := Answer{[]byte("result")}
	r := &Request{Home: "op-two", Results: []Receipt{{"op-one", digest(answer.Encrypted)}}}
	if !r.recorded("op-one", answer) {
		t.Error("the result of op-one is refused")
	}
	if r.recorded("op-two", answer) {
		t.Error("op-one can attribute its result to op-two")
	}
	if r.recorded("op-one", Answer{[]byte("other")}) {
		t.Error("a result passes without a receipt")
	}
}

func TestUnknownAndExpiredRequests(t *testing.T) {
	c := registrytest.New(t)
	c.Deploy(t, Contract, standard.Disclosure)
	operator, now := c.Operator("op-one"), time.Now()
	_, err := Lookup(t.Context(), operator, strings.Repeat("0", 32))
	if code, _ := reason.CodeOf(err); code != reason.UnknownDisclosure {
		t.Errorf("a request that nobody filed: got %v", err)
	}
	err = Confirm(t.Context(), operator, &Request{Expires: now.Unix()}, now)
	if code, _ := reason.CodeOf(err); code != reason.DisclosureExpired {
		t.Errorf("an expired request: got %v", err)
	}
}
