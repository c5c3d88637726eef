package disclosure

import (
	"testing"

	starlark "github.com/quorate-pki/quorate/policies/contract"
)

func TestContract(t *testing.T) {
	results, err := starlark.RunTests("disclosure.star", []byte(Source))
	if err != nil || len(results) == 0 {
		t.Fatalf("got %d results: %v", len(results), err)
	}
	for _, result := range results {
		if result.Failure != "" {
			t.Errorf("%s: %s", result.Name, result.Failure)
		}
	}
}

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
