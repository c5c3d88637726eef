package frozentest

import (
	"slices"
	"strconv"
	"testing"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ledger/state"
	"github.com/quorate-pki/quorate/reason"
)

// coverage is the set of cases that the blocks have shown, such as an accepted operation or a reason code.
type coverage map[row]bool

// A row is one case from one of the tables below.
type row struct {
	table string
	value any
}

const (
	operations       = "an accepted operation"
	profiles         = "an accepted certificate of the profile"
	certifiedKeys    = "an accepted certificate with the key"
	issuerAlgorithms = "an accepted certificate that is signed with"
	signerKeys       = "a logged transaction that is signed with the key"
	acceptedReasons  = "an accepted status change with the reason"
	refusedReasons   = "a status change that is refused for the reason"
	codes            = "the reason code"
)

// required returns the cases that the blocks must show, apart from the reason codes. It reads today's tables, so a new
// row needs new blocks.
func required() (all []row) {
	for _, op := range ledger.Operations() {
		all = append(all, row{operations, op})
	}
	all = append(all, row{profiles, uint64(profile.Operator)})
	for _, p := range profile.All() {
		all = append(all, row{profiles, uint64(p.ID)})
	}
	for _, a := range profile.Algorithms() {
		all = append(all, row{certifiedKeys, a.Kind}, row{signerKeys, a.Kind})
	}
	for a := profile.SigAlg(1); a.String() != profile.SigAlg(0).String(); a++ {
		if a != profile.RSAPSSSHA256 { // It signs only transactions, and those of an RSA key show it.
			all = append(all, row{issuerAlgorithms, a})
		}
	}
	for n := range uint64(256) {
		switch name := ledger.ReasonName(n); {
		case n == ledger.CACompromise || n == ledger.AACompromise: // Nobody has the right to give these reasons.
			all = append(all, row{refusedReasons, name})
		case name != strconv.FormatUint(n, 10):
			all = append(all, row{acceptedReasons, name})
		}
	}
	return all
}

// check reports each required case that no block has shown, and each code that is wrongly listed as never given.
func (c coverage) check(t *testing.T) {
	for _, want := range required() {
		if !c[want] {
			t.Errorf("no frozen block has %s %v; add blocks as docs/testing.md describes", want.table, want.value)
		}
	}
	never := codesNeverGiven(t)
	for _, r := range reason.All() {
		switch why, given := never[r.Code], c[row{codes, r.Code}]; {
		case given && why != "":
			t.Errorf("a block gives %s, which should be impossible because %s", r.Code, why)
		case !given && why == "":
			t.Errorf("no frozen block gives %s; add blocks as docs/testing.md describes, or list it in neverGiven", r.Code)
		}
	}
}

// add records what a block has shown. x is nil if the block is invalid.
func (c coverage) add(t *testing.T, b *Block, x *state.Executed) {
	if x == nil {
		c[row{codes, b.Outcome.Invalid}] = true
		return
	}
	for _, code := range b.Outcome.Unlogged {
		c[row{codes, code}] = true
	}
	parsed, err := ledger.ParseBlock(b.Raw)
	if err != nil {
		t.Fatal(err)
	}
	for _, result := range x.Results {
		tx := parsed.Txs[slices.IndexFunc(parsed.Txs, func(tx *ledger.Parsed) bool { return tx.ID == result.ID })]
		for _, s := range tx.Signatures {
			a, _ := profile.ByCOSE(s.Alg)
			c[row{signerKeys, a.Kind}] = true
		}
		for i, v := range result.Verdicts {
			c.addOperation(tx.Bodies[i], v.Code)
		}
	}
	c.addDecisions(t, x.State)
}

// addDecisions records the proposals that took effect or failed in a state's block. Their operations have no verdicts.
func (c coverage) addDecisions(t *testing.T, s *state.State) {
	for key, value := range s.Writes() {
		if record.Kind(key[0]) != record.KindProposal {
			continue
		}
		var p record.Proposal
		if err := ledger.Decode(value, &p); err != nil {
			t.Fatal(err)
		}
		c[row{codes, p.Code}] = true
		if p.State == ledger.ProposalInForce {
			for _, body := range p.Bodies {
				c.addOperation(body, reason.Accepted)
			}
		}
	}
}

// addOperation records an operation with its verdict.
func (c coverage) addOperation(body []byte, code reason.Code) {
	if _, byContract := code.Refusal(); byContract { // Each contract numbers its own refusals.
		code = reason.ContractRefused
	}
	c[row{codes, code}] = true
	x := state.Examine(body)
	change, isChange := x.Args.(*ledger.StatusChange)
	if isChange && code == reason.BadReason {
		c[row{refusedReasons, ledger.ReasonName(change.Reason)}] = true
	}
	if code != reason.Accepted {
		return
	}
	c[row{operations, x.Op}] = true
	if isChange {
		c[row{acceptedReasons, ledger.ReasonName(change.Reason)}] = true
	}
	if x.Certificate != nil {
		c[row{profiles, ledger.PublicationOf(x.Args).Profile}] = true
		c[row{certifiedKeys, x.Certificate.Key.Kind}] = true
		c[row{issuerAlgorithms, x.Certificate.SigAlg}] = true
	}
}
