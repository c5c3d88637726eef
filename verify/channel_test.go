package verify_test

import (
	"path"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify"
)

// channels holds a main channel of four members, and a further channel of three that it has created and restated.
type channels struct {
	*world
	draft   *ledger.ChannelDraft
	channel *ledger.Channel
	other   *world
	stated  uint64 // log index of the restatement
	asked   uint64 // log index of the proposal
}

func furtherChannel(t testing.TB, name string, nonce byte, mutate ...func(*ledger.GenesisConfig)) *channels {
	t.Helper()
	c := ledgertest.WithoutGenesis(7)
	f, gov := c.GenesisConfig(4, ledgertest.Quotas{Day: 1_000_000, Total: 100_000_000})
	testkit.Check(t, c.Use(f, gov))
	x := &channels{world: worldOf(t, c, 4)}
	of, _ := c.GenesisConfig(3, ledgertest.Quotas{Day: 1_000_000, Total: 100_000_000})
	of.Channel, of.ProtocolVersion, of.Main, of.Nonce = name, ledger.NewestProtocolVersion, c.Channel, [16]byte{nonce}
	for _, f := range mutate {
		f(of)
	}
	var err error
	x.draft, err = of.Draft()
	testkit.Check(t, err)
	var sigs []*ledger.DraftSignature
	members := []string{"ca-a/governance", "ca-b/governance", "ca-c/governance"}
	for _, who := range members {
		s, err := x.draft.Sign(c.Signer(who), c.Signer(path.Dir(who)+"/admin-1"))
		testkit.Check(t, err)
		sigs = append(sigs, s)
	}
	raw, channel, err := x.draft.Complete(sigs, c.Key("ca-b/block"))
	testkit.Check(t, err)
	x.channel = channel
	body := ledger.EncodeBody(ledger.OpChannel, channel)
	propose := ledger.EncodeBody(ledger.OpPropose, ledger.Propose{
		Title: name, Bodies: [][]byte{body}, Expires: ledger.MillisOf(x.now.Add(time.Hour)),
	})
	x.asked = x.block("ca-d/governance", propose)
	for _, who := range members {
		x.block(who, ledger.EncodeBody(ledger.OpVote, ledger.Vote{
			Proposal: x.asked, Choice: ledger.Approve, Digest: ledger.Sum(propose),
		}))
	}
	x.stated = x.block("ca-d/governance", body)
	further := *c
	further.Genesis, further.Channel, further.Set = raw, channel.ID, x.draft.Members()
	x.other = worldOf(t, &further, 3)
	return x
}

// entryOf drafts the receipt of an entry other than a publication, in the newest tree.
func (w *world) entryOf(index uint64) *draft {
	d := w.draft(index, w.size())
	d.receipt = &ledger.ReceiptExtra{Version: 1, Before: w.entries[index], After: []byte{}}
	return d
}

// proof returns the channel's proof. If mutate is not nil, it edits the proof first.
func (x *channels) proof(mutate func(*ledger.ChannelProof)) []byte {
	p := &ledger.ChannelProof{
		Statement:      x.entryOf(x.stated).file(),
		Payload:        x.draft.Payload,
		FirstOperation: x.draft.Bodies[0],
	}
	if mutate != nil {
		mutate(p)
	}
	return p.Encode()
}

// TestFurtherChannelFromMainPolicy verifies a certificate of a further channel with only the main channel's policy.
func TestFurtherChannelFromMainPolicy(t *testing.T) {
	x := furtherChannel(t, "b2b", 1)
	main, err := verify.NewTrust(x.c.Policy(), x.now)
	testkit.Check(t, err)
	f, err := verify.Channel(main, x.proof(nil))
	testkit.Check(t, err)
	if f.Name != "b2b" || f.ID != x.channel.ID || f.LogIndex != x.stated || len(f.Set.Members) != 3 ||
		f.Policy.Quorum != 3 || f.Policy.Origin != "test.example/b2b/0" {
		t.Errorf("%+v", f)
	}
	der := x.other.device("ACME-1", time.Time{})
	x.other.publish("ACME-1")
	index := x.other.indexOf["ACME-1"]
	receipt := x.other.receiptOf(index, x.other.size(), der).file()
	pub, err := verify.Receipt(f.Policy, receipt, der)
	testkit.Check(t, err)
	status, err := verify.Status(f.Policy, x.other.statusOf(index, x.other.size(), 0).file(), index)
	testkit.Check(t, err)
	testkit.Check(t, verify.Verdict(pub, status, der, time.Unix(asOf, 0), time.Hour))
	if _, err := verify.Receipt(main, receipt, der); err == nil {
		t.Error("the main channel's policy accepts a receipt of the further channel")
	}
	if _, err := verify.Receipt(f.Policy, x.entryOf(x.stated).file(), nil); err == nil {
		t.Error("the further channel's policy accepts a proof of the main channel")
	}
}

// TestChannelProofRefusals breaks each link between the main channel's policy and the further channel's members.
func TestChannelProofRefusals(t *testing.T) {
	x, alike := furtherChannel(t, "b2b", 1), furtherChannel(t, "b2b", 2)
	named := furtherChannel(t, "b2c", 1)
	foreign := furtherChannel(t, "b2b", 3, func(f *ledger.GenesisConfig) { f.Consortium = "other.example" })
	genesisOp := func(change func(*ledger.Consortium, *ledger.MemberSet)) []byte {
		_, args, err := ledger.ParseBody(x.draft.Bodies[0])
		testkit.Check(t, err)
		c := *args.(*ledger.Consortium)
		set, err := ledger.ParseMemberSet(c.MemberSet)
		testkit.Check(t, err)
		change(&c, set)
		c.MemberSet = ledger.Encode(set)
		return ledger.EncodeBody(ledger.OpConsortium, c)
	}
	// own forges a genesis block with the id of a channel that the main channel never created.
	own := func(body []byte) func(*ledger.ChannelProof) {
		return func(p *ledger.ChannelProof) {
			var tx ledger.Tx
			testkit.Check(t, ledger.Decode(p.Payload, &tx))
			tx.Bodies[0] = ledger.Sum(body)
			p.Payload, p.FirstOperation = ledger.Encode(&tx), body
		}
	}
	mine := genesisOp(func(_ *ledger.Consortium, set *ledger.MemberSet) {
		set.Members[0].Keys[ledger.KeyCosigning] = x.c.SPKI("mallory")
	})
	main, err := verify.NewTrust(x.c.Policy(), x.now)
	testkit.Check(t, err)
	for name, c := range map[string]struct {
		proof []byte
		want  reason.Code
	}{
		"nothing":         {nil, reason.ChannelProof},
		"another version": {ledger.Encode(ledger.ChannelProof{Version: 2}), reason.ChannelProof},
		"only proposed": {x.proof(func(p *ledger.ChannelProof) {
			p.Statement = x.entryOf(x.asked).file()
		}), reason.ChannelProof},
		"a vote": {x.proof(func(p *ledger.ChannelProof) {
			p.Statement = x.entryOf(x.stated - 3).file()
		}), reason.ChannelProof},
		"a transaction": {x.proof(func(p *ledger.ChannelProof) {
			p.Statement = x.entryOf(x.stated - 1).file()
		}), reason.ChannelProof},
		"too few cosignatures": {x.proof(func(p *ledger.ChannelProof) {
			p.Statement = x.entryOf(x.stated).do(fewer)
		}), reason.QuorumNotReached},
		"stated by the further log": {x.proof(func(p *ledger.ChannelProof) {
			p.Statement = x.other.entryOf(1).file()
		}), reason.WrongOrigin},
		"a genesis that was not voted for": {x.proof(own(mine)), reason.ChannelNotCreated},
		"keys that are not in the genesis": {x.proof(func(p *ledger.ChannelProof) { p.FirstOperation = mine }),
			reason.ChannelProof},
		"another genesis, same name": {x.proof(func(p *ledger.ChannelProof) {
			p.Payload, p.FirstOperation = alike.draft.Payload, alike.draft.Bodies[0]
		}), reason.ChannelNotCreated},
		"another channel's genesis": {x.proof(func(p *ledger.ChannelProof) {
			p.Payload, p.FirstOperation = named.draft.Payload, named.draft.Bodies[0]
		}), reason.ChannelNotCreated},
		"of another consortium": {foreign.proof(nil), reason.ChannelProof},
		"another operation": {x.proof(func(p *ledger.ChannelProof) {
			p.FirstOperation = x.draft.Bodies[1]
		}), reason.ChannelProof},
		"a payload that is not a map": {x.proof(func(p *ledger.ChannelProof) { p.Payload = []byte{1} }),
			reason.ChannelProof},
		"another transaction": {x.proof(func(p *ledger.ChannelProof) {
			own(p.FirstOperation)(p)
			p.Payload[4] ^= 1
		}), reason.ChannelProof},
	} {
		t.Run(name, func(t *testing.T) {
			_, err := verify.Channel(main, c.proof)
			if code, _ := reason.CodeOf(err); code != c.want {
				t.Errorf("%v, want %s", err, c.want)
			}
		})
	}
}

// fewer removes cosignatures until there is no quorum.
func fewer(d *draft) { d.members = d.members[:d.w.q-1] }
