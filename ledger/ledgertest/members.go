package ledgertest

import (
	"encoding/binary"
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/tlog"
)

// BootstrapGoverned creates a consortium with spare organisations that can become members later. Their names continue
// the alphabet: with four members, the first is ca-e.
func BootstrapGoverned(seed uint64, members, spare int) *Consortium {
	c := WithoutGenesis(seed)
	f, gov := c.GenesisConfig(members, Quotas{Day: 1_000_000, Total: 100_000_000})
	for i := range spare {
		name := "ca-" + string(rune('a'+members+i))
		f.Organisations = append(f.Organisations, ledger.Organisation{
			Name:      name,
			LegalName: name,
			Roles:     ledger.RoleMember,
			AdminM:    1,
			AdminKeys: [][]byte{c.SPKI(name + "/admin-1")},
			Profiles:  []uint64{},
		})
	}
	if err := c.Use(f, gov); err != nil {
		panic(err)
	}
	return c
}

// keyNames are the names of a member's keys, by purpose.
var keyNames = map[uint64]string{
	ledger.KeyLog:        "log",
	ledger.KeyCosigning:  "cosigning",
	ledger.KeyBlock:      "block",
	ledger.KeyTLS:        "tls",
	ledger.KeyResponder:  "responder",
	ledger.KeyGovernance: "governance",
	ledger.KeyMLDSA:      "mldsa",
}

// Member returns a member set entry for a registered organisation. Keys of generation 1 have names such as "ca-e/log",
// and keys of generation 2 have names such as "ca-e/log-2".
func (c *Consortium) Member(number uint64, name string, generation int) ledger.Member {
	m := ledger.Member{Number: number, Name: name, Org: c.orgs[name], Keys: map[uint64][]byte{}}
	for p := range keyNames {
		m.Keys[p] = c.SPKI(KeyName(name, p, generation))
	}
	return m
}

// KeyName returns the name of a member's key.
func KeyName(member string, purpose uint64, generation int) string {
	name := member + "/" + keyNames[purpose]
	if generation > 1 {
		name = fmt.Sprintf("%s-%d", name, generation)
	}
	return name
}

// After returns the encoded successor of m, as changed by edit. The quorum is the smallest allowed, unless edit sets
// it.
func (c *Consortium) After(m *ledger.MemberSet, edit func(next *ledger.MemberSet)) []byte {
	next := m.Successor()
	next.Quorum = 0
	edit(next)
	if next.Quorum == 0 {
		next.Quorum = uint64(2*len(next.Members)/3 + 1)
	}
	return ledger.Encode(next)
}

// Joins returns an edit that adds a member with the next number.
func (c *Consortium) Joins(name string) func(*ledger.MemberSet) {
	return func(m *ledger.MemberSet) {
		number := uint64(0)
		for _, x := range m.Members {
			number = max(number, x.Number)
		}
		m.Members = append(m.Members, c.Member(number+1, name, 1))
	}
}

// Leaves returns an edit that removes a member.
func Leaves(name string) func(*ledger.MemberSet) {
	return func(m *ledger.MemberSet) {
		m.Members = slices.DeleteFunc(m.Members, func(x ledger.Member) bool { return x.Name == name })
	}
}

// Rotates returns an edit that replaces a member's keys for the given purposes with those of another generation.
func (c *Consortium) Rotates(name string, generation int, purposes ...uint64) func(*ledger.MemberSet) {
	return func(m *ledger.MemberSet) {
		for _, p := range purposes {
			m.ByName(name).Keys[p] = c.SPKI(KeyName(name, p, generation))
		}
	}
}

// SignSet signs a member set document with the named governance keys.
func (c *Consortium) SignSet(document []byte, keys ...string) []ledger.MemberSignature {
	var out []ledger.MemberSignature
	for _, k := range keys {
		s, err := ledger.SignMemberSet(document, c.Signer(k))
		if err != nil {
			panic(err)
		}
		out = append(out, s)
	}
	return ledger.JoinSignatures(out)
}

// SignedByAll returns a link to the document, signed by all old and new members.
func (c *Consortium) SignedByAll(before *ledger.MemberSet, document []byte) ledger.MemberSetLink {
	keys := map[string]bool{}
	for _, set := range []*ledger.MemberSet{before, mustParseSet(document)} {
		for _, x := range set.Members {
			keys[c.governanceOf(x)] = true
		}
	}
	return ledger.MemberSetLink{Document: document, Signatures: c.SignSet(document, slices.Sorted(maps.Keys(keys))...)}
}

// ProvenChain returns a proven chain of member sets. Its proof is a log with a single epoch, which names the last
// link's document and is cosigned by a quorum of the set by.
func (c *Consortium) ProvenChain(links []ledger.MemberSetLink, by *ledger.MemberSet) *ledger.MemberChain {
	epoch := ledger.Epoch{
		Header: ledger.SignedHeader{
			Header:    ledger.Encode(&ledger.Header{Version: ledger.HeaderVersion}),
			Signature: []byte{},
		},
		ProtocolVersion: 1,
		MemberSet:       ledger.Sum(links[len(links)-1].Document),
		Unlogged:        []ledger.Unlogged{},
	}
	entry := epoch.Encode()
	cp := tlog.Checkpoint{Origin: by.Origin(0), Size: 1, Root: tlog.LeafHash(entry)}
	sigs := []tlog.Signature{tlog.SignCheckpoint(cp, cp.Origin, c.Key(c.nameOf(&by.Members[0], ledger.KeyLog)))}
	for i := range by.Members[:by.Quorum] {
		m := &by.Members[i]
		sigs = append(sigs, tlog.Cosign(cp, by.CosignerName(m.Name), 1, c.Key(c.nameOf(m, ledger.KeyCosigning))))
	}
	proof := tlog.Proof{
		Extra: ledger.Encode(ledger.ReceiptExtra{Version: 1, Before: entry, After: []byte{}}),
		Note:  tlog.FormatNote(cp, sigs),
	}
	return &ledger.MemberChain{Version: 1, Links: links, Epoch: proof.Format()}
}

// governanceOf returns the name of a member's governance key.
func (c *Consortium) governanceOf(x ledger.Member) string { return c.nameOf(&x, ledger.KeyGovernance) }

// nameOf returns the name of a member's key, in whichever generation the member uses.
func (c *Consortium) nameOf(m *ledger.Member, purpose uint64) string {
	for g := 1; g < 10; g++ {
		if name := KeyName(m.Name, purpose, g); string(c.SPKI(name)) == string(m.Keys[purpose]) {
			return name
		}
	}
	panic(fmt.Sprintf("nobody has key %d of %s", purpose, m.Name))
}

// ChangeMembers returns the transactions that change the member set: a proposal, a unanimous vote and, if the set adds
// a member, its ready operation. They must be the first in a block that extends a log of the given size.
func (c *Consortium) ChangeMembers(
	before *ledger.MemberSet, document []byte, at time.Time, nonce, size uint64,
) [][]byte {
	propose, body := c.ProposeChange(before, document, at, nonce)
	txs := [][]byte{propose, c.VoteChange(before, document, at, nonce+1, size+1, body)}
	if before.Newcomer(mustParseSet(document)) != nil {
		txs = append(txs, c.ReadyTx(before, document, at, size+1))
	}
	return txs
}

func mustParseSet(document []byte) *ledger.MemberSet {
	m, err := ledger.ParseMemberSet(document)
	if err != nil {
		panic(err)
	}
	return m
}

// Ready returns the operation that completes the admission by the proposal at a log index. It accepts every decision,
// and the named members of before confirm it.
func (c *Consortium) Ready(
	before *ledger.MemberSet, document []byte, at time.Time, proposal uint64, confirming ...string,
) *ledger.Ready {
	r := &ledger.Ready{
		Admission:     ledger.AdmissionID{Channel: c.Channel, Proposal: proposal, Set: ledger.Sum(document)},
		Accepted:      math.MaxInt64,
		Confirmations: []ledger.Confirmation{},
	}
	for _, name := range confirming {
		m := before.ByName(name)
		confirmation, err := r.Admission.Confirm(m.Number, ledger.MillisOf(at), c.Key(c.nameOf(m, ledger.KeyBlock)))
		if err != nil {
			panic(err)
		}
		r.Confirmations = append(r.Confirmations, confirmation)
	}
	return r
}

// ReadyTx returns the candidate's transaction for [Consortium.Ready], which all members confirm. It adds the member
// whether or not its node runs.
func (c *Consortium) ReadyTx(before *ledger.MemberSet, document []byte, at time.Time, proposal uint64) []byte {
	body := c.Ready(before, document, at, proposal, before.Names()...).Body()
	return c.Tx(at, TxOptions{}, [][]byte{body}, c.nameOf(before.Newcomer(mustParseSet(document)), ledger.KeyBlock))
}

// ProposeChange returns the transaction that proposes a member set, and its operation body. A second member brings no
// activation delay.
func (c *Consortium) ProposeChange(
	before *ledger.MemberSet, document []byte, at time.Time, nonce uint64,
) (tx, body []byte) {
	change := ledger.MemberSetChange{Document: document, Signatures: c.SignedByAll(before, document).Signatures}
	if len(before.Members) == 1 && len(mustParseSet(document).Members) == 2 {
		change.Delay = new(ledger.Millis(0))
	}
	body = proposalOf(change, at, nonce)
	return c.Tx(at, TxOptions{Nonce: nonce}, [][]byte{body}, c.governanceOf(before.Members[0])), body
}

// VoteChange returns the transaction in which all members approve the proposal at the given log index.
func (c *Consortium) VoteChange(
	before *ledger.MemberSet, document []byte, at time.Time, nonce, index uint64, body []byte,
) []byte {
	var voters []string
	for _, x := range before.Members {
		voters = append(voters, c.governanceOf(x))
	}
	vote := ledger.EncodeBody(ledger.OpVote, ledger.Vote{
		Proposal:   index,
		Choice:     ledger.Approve,
		Digest:     ledger.Sum(body),
		Signatures: c.SignSet(document, voters...),
	})
	return c.Tx(at, TxOptions{Nonce: nonce}, [][]byte{vote}, voters...)
}

// ProposeMembers returns the operation body that proposes a member set.
func (c *Consortium) ProposeMembers(
	document []byte, signatures []ledger.MemberSignature, at time.Time, nonce uint64,
) []byte {
	return proposalOf(ledger.MemberSetChange{Document: document, Signatures: signatures}, at, nonce)
}

func proposalOf(change ledger.MemberSetChange, at time.Time, nonce uint64) []byte {
	p := ledger.Propose{
		Title:   "members",
		Expires: ledger.MillisOf(at.Add(time.Hour)),
		Bodies:  [][]byte{ledger.EncodeBody(ledger.OpMemberSet, change)},
	}
	binary.BigEndian.PutUint64(p.Nonce[:], nonce)
	return ledger.EncodeBody(ledger.OpPropose, p)
}

// Cosign returns a checkpoint note with the first member's log signature and a quorum's cosignatures. The time is in
// Unix seconds.
func (c *Consortium) Cosign(cp tlog.Checkpoint, time uint64) []byte {
	sigs := []tlog.Signature{tlog.SignCheckpoint(cp, cp.Origin, c.Key(c.Set.Members[0].Name+"/log"))}
	for _, m := range c.Set.Members[:c.Set.Quorum] {
		sigs = append(sigs, tlog.Cosign(cp, c.Set.CosignerName(m.Name), time, c.Key(m.Name+"/cosigning")))
	}
	return tlog.FormatNote(cp, sigs)
}
