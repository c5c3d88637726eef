package state_test

import (
	"testing"
	"time"

	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/contract"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/reason"
)

// A privateChain is a channel that imports devices from a main channel. Package client/relay has most of its tests.
type privateChain struct {
	*chain
	main *ledgertest.Chronicle
}

func startPrivate(t *testing.T) *privateChain {
	main := ledgertest.Bootstrap(1, 4)
	set := ledger.Encode(main.Set)
	x := &privateChain{main: ledgertest.NewChronicle(main), chain: start(t, 1, plenty, func(f *ledger.GenesisConfig) {
		services(nil)(f)
		f.Channel, f.Main, f.MainSet, f.Private = "b2b", main.Channel, new(ledger.Sum(set)), true
		f.Contracts = []ledger.GenesisContract{{Name: "doors", Source: []byte(doorsSource)}}
	})}
	x.relay(reason.Accepted, ledger.Relay{Members: &ledger.MemberSetLink{Document: set}})
	return x
}

const doorsSource = `
def enter(key):
    pki.device(key)

command(enter, key = bytes)
`

func (x *privateChain) relay(want reason.Code, a ledger.Relay) {
	x.t.Helper()
	expect(x.t, x.one(ledger.EncodeBody(ledger.OpRelay, a), one), want)
}

// onMain submits an operation to the main channel, whose members then cosign. It returns the log index.
func (x *privateChain) onMain(body []byte, signers ...string) uint64 {
	x.t.Helper()
	x.now = x.now.Add(time.Second)
	tx := x.main.C.Tx(x.now, ledgertest.TxOptions{}, [][]byte{body}, signers...)
	v := x.main.Block(x.now, facts, tx)[0].Verdicts[0]
	expect(x.t, v, reason.Accepted)
	x.main.Cosign(x.now, x.main.C.Set.Names()...)
	return v.LogIndex
}

// publishAndImport publishes a certificate on the main channel, and has op-one import it.
func (x *privateChain) publishAndImport(want reason.Code, publication []byte) {
	x.t.Helper()
	_, args, _ := ledger.ParseBody(publication)
	receipt := testkit.Must(x.main.Receipt(x.t.Context(), x.onMain(publication, "acme-cells/line")))
	expect(x.t, x.one(ledger.EncodeBody(ledger.OpImport, ledger.Import{
		Organisation: x.org("op-one"), Certificate: ledger.PublicationOf(args).Certificate, Receipt: receipt,
	}), one), want)
}

func TestImportNeedsAProvenKey(t *testing.T) {
	x := startPrivate(t)
	c := x.main.C
	ca := c.Authority("acme-cells/ca")
	namespaces := ledgertest.Registered(x.main.Records(t.Context(), record.KindNamespace, nil, nil),
		func(n *record.GrantedNamespace) string { return n.Value })
	x.onMain(c.Register(ca, "acme-cells/ca", c.Org("acme-cells"), namespaces["ACME-"], namespaces[dns]), acmeAdmins...)
	x.publishAndImport(reason.MainProof, ca.PublishBy(c.Issue(ca, 1, "ACME-1", dns, "device/ACME-1")))
}

// TestImportCannotTakeARegisteredKey imports a device whose key is a service key of the private channel.
func TestImportCannotTakeARegisteredKey(t *testing.T) {
	x := startPrivate(t)
	x.publishAndImport(reason.NotAuthorised, ledgertest.Publish(issue(t, x.c.Key(serviceOne), "ACME-1",
		[]string{"a." + dns}, time.Time{})))
}

// TestRelayNeedsTheNewestEpoch proves an old epoch in a newer tree, which would make an old status look recent.
func TestRelayNeedsTheNewestEpoch(t *testing.T) {
	x := startPrivate(t)
	index := x.onMain(ledgertest.Publish(x.main.C.Device("ACME-1", dns, 0)), "acme-cells/line")
	status := func() []byte { return testkit.Must(x.main.Status(t.Context(), index)).Proof }
	old := testkit.Must(tlog.ParseProof(status()))
	x.onMain(ledgertest.Publish(x.main.C.Device("ACME-2", dns, 0)), "acme-cells/line")
	old.Path = testkit.Must(tlog.InclusionProof(x.main, old.Index, uint64(len(x.main.Entries))))
	old.Note = testkit.Must(tlog.ParseProof(status())).Note
	x.relay(reason.MainProof, ledger.Relay{Status: old.Format()})
	x.relay(reason.Accepted, ledger.Relay{Status: status()})
}

func TestEachImportedCertificateCostsARead(t *testing.T) {
	x := startPrivate(t)
	expect(t, x.one(ledger.EncodeBody(ledger.OpCallRight, ledger.CallRightChange{
		Key: ledger.Sum(x.c.SPKI(serviceOne)), Right: ledger.CallRight{Contract: "doors"},
	}), one), reason.Accepted)
	key := ledger.Sum(x.main.C.SPKI("device/ACME-1"))
	call := ledger.EncodeBody(ledger.OpCall, ledger.Call{
		Contract: "doors", Command: "enter",
		Arguments: testkit.Must(contract.EncodeValue(map[string]any{"key": key[:]})),
	})
	var work []uint64
	for variant := range 2 {
		x.publishAndImport(reason.Accepted, ledgertest.Publish(x.main.C.Device("ACME-1", dns, variant)))
		tx := x.c.Tx(x.now, ledgertest.TxOptions{Work: 100_000}, [][]byte{call}, serviceOne)
		v := x.block(tx).Results[0].Verdicts[0]
		expect(t, v, reason.Accepted)
		work = append(work, v.Call.Work)
	}
	if work[1]-work[0] != contract.ReadWork {
		t.Errorf("the calls took %v units of work", work)
	}
}
