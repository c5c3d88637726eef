package state

import (
	"fmt"
	"slices"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/reason"
)

// genesis validates the first block of a channel. It must contain one all-or-nothing transaction, signed by the
// governance keys of all initial members. Any error makes the whole block invalid.
func (val *validator) genesis(b *ledger.Block) error {
	bad := func(format string, args ...any) error {
		return fmt.Errorf("%w: %w", ErrInvalidBlock, reason.New(reason.BadGenesis, format, args...))
	}
	tx := b.Txs[0]
	if len(b.Txs) != 1 || tx.Tx.Mode != ledger.AllOrNothing || tx.Tx.Channel != (ledger.Hash{}) {
		return bad("genesis must be one all-or-nothing transaction with a zero channel id")
	}
	if tx.Tx.Expires <= b.Header.Time || tx.Tx.Expires > b.Header.Time+ledger.MaxExpiryAhead {
		return bad("the transaction has expired or expires too far in the future")
	}
	g := &genesis{fold: val.fold, seed: ledger.GenesisSeed(tx.Tx.Nonce)}
	codes := make([]reason.Code, len(tx.Bodies))
	verdicts := make([]ledger.Verdict, len(tx.Bodies))
	var entries [][]byte
	for i, body := range tx.Bodies {
		x := Examine(body)
		if x.Err != nil {
			return bad("operation %d: %v", i, x.Err)
		}
		at := uint64(i) + 1
		op := val.fold.newOperation(ledger.OpEntry{Position: uint64(i), Body: body}, x, at)
		if err := g.check(&op); err != nil {
			return bad("operation %d: %v", i, err)
		}
		op.Effects.Time = b.Header.Time
		op.Effects.ProtocolVersion = g.consortium.RuleVersion
		if err := val.fold.apply(&op); err != nil {
			return err
		}
		entries = append(entries, op.Encode())
		verdicts[i] = ledger.Verdict{LogIndex: at}
	}
	if err := g.complete(); err != nil {
		return bad("%v", err)
	}
	if err := g.signed(b, val.facts); err != nil {
		return bad("%v", err)
	}
	raw := (&ledger.TxEntry{Envelope: tx.Raw, Codes: codes}).Encode()
	val.fold.transaction(tx.Envelope, codes, raw)
	for _, l := range entries {
		val.fold.append(l)
	}
	val.entries = append([][]byte{raw}, entries...)
	val.results = []ledger.Result{{ID: tx.ID, LogIndex: 0, Height: 0, Verdicts: verdicts}}
	return nil
}

// genesis holds the progress of validating a genesis transaction.
type genesis struct {
	fold       *applier
	seed       ledger.Hash
	consortium *ledger.Consortium
	members    *ledger.MemberSet
}

// check validates one operation and fills in its effects.
func (g *genesis) check(op *operation) error {
	if err := op.checkPosition(true); err != nil {
		return err
	}
	refusal, err := op.handler.genesis(g, op, op.parsed.Args)
	if refusal != nil {
		return refusal
	}
	return err
}

// id returns the id of the organisation or namespace that an operation creates.
func (g *genesis) id(op *operation) ledger.OrgID { return ledger.RecordID(g.seed, uint16(op.Position)) }

func genesisOrganisation(g *genesis, op *operation, o *ledger.Organisation) (*reason.Error, error) {
	op.Effects.Owner = new(g.id(op))
	return g.fold.st.registry.organisation(g.id(op), o), nil
}

func genesisNamespace(g *genesis, op *operation, n *ledger.Namespace) (*reason.Error, error) {
	op.Effects.Owner = new(n.Owner)
	op.Effects.Namespaces = []ledger.OrgID{g.id(op)}
	return g.fold.st.registry.namespace(g.id(op), n), nil
}

func genesisLineKey(g *genesis, op *operation, l *ledger.LineKey) (*reason.Error, error) {
	op.Effects.Owner = new(l.Owner)
	return g.fold.st.registry.lineKey(l), nil
}

func genesisSource(*genesis, *operation, *ledger.Source) (*reason.Error, error) { return nil, nil }

func genesisDeploy(g *genesis, _ *operation, d *ledger.Deploy) (*reason.Error, error) {
	return g.fold.fork(1).deploy(d, provenance{})
}

func genesisConsortium(g *genesis, _ *operation, c *ledger.Consortium) (*reason.Error, error) {
	return nil, g.bootstrap(c)
}

func (g *genesis) bootstrap(c *ledger.Consortium) error {
	m, err := ledger.ParseMemberSet(c.MemberSet)
	if err != nil {
		return err
	}
	if m.Number != 1 || m.Consortium != c.Name || m.Channel != c.Channel {
		return fmt.Errorf("genesis must contain member set 1 of %s/%s", c.Name, c.Channel)
	}
	if c.RuleVersion > ledger.NewestProtocolVersion {
		return newerProtocol(c.RuleVersion)
	}
	if c.RuleVersion == 0 {
		return fmt.Errorf("protocol versions begin with 1")
	}
	if c.Main != nil && *c.Main == (ledger.Hash{}) || c.Main == nil && (c.Private || c.MainSet != nil) {
		return fmt.Errorf("an additional channel must name its main channel")
	}
	g.consortium = c
	g.members = m
	return nil
}

// complete checks that every member is registered as an organisation with the member role.
func (g *genesis) complete() error {
	if g.members == nil {
		return fmt.Errorf("no consortium")
	}
	for _, m := range g.members.Members {
		o := g.fold.st.registry.orgs[m.Org]
		if o == nil || o.Roles&ledger.RoleMember == 0 || o.Name != m.Name {
			return fmt.Errorf("member %q is not registered as an organisation that is a member", m.Name)
		}
	}
	return nil
}

// signed checks that all members signed the transaction and that a member's block key signed the header.
func (g *genesis) signed(b *ledger.Block, facts Facts) error {
	tx := b.Txs[0]
	if len(tx.Signatures) != len(g.members.Members) {
		return fmt.Errorf("%d signatures for %d members", len(tx.Signatures), len(g.members.Members))
	}
	for _, m := range g.members.Members {
		spki := m.Keys[ledger.KeyGovernance]
		i := slices.Index(tx.Tx.Signers, ledger.Sum(spki))
		if i < 0 || !facts.Transaction(spki, tx.Signatures[i]) {
			return fmt.Errorf("member %q did not sign genesis", m.Name)
		}
	}
	if _, key := g.members.ByBlockKey(b.Header.Proposer); key == nil || !b.Signed.VerifiedBy(key) {
		return fmt.Errorf("no member's block key signed the header")
	}
	return nil
}
