package relay

import (
	"context"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ledger/state"
	"github.com/quorate-pki/quorate/reason"
)

// A world is a main channel and an additional channel, in memory. It is the Channel of a relay.
type world struct {
	*ledgertest.Chronicle // the additional channel

	t     testing.TB
	main  *ledgertest.Chronicle
	set   *ledger.MemberSet // of the main channel
	now   time.Time
	nonce uint64
}

func newWorld(t testing.TB) *world { return newWorldOf(t, 4) }

// newWorldOf returns a world whose main channel has the given number of members.
func newWorldOf(t testing.TB, members int) *world {
	quotas := ledgertest.Quotas{Day: 100, Total: 100}
	main, private := ledgertest.WithoutGenesis(1), ledgertest.WithoutGenesis(2)
	testkit.Must(0, main.Use(main.GenesisConfig(members, quotas)))
	f, governors := private.GenesisConfig(1, quotas)
	f.Channel, f.Main, f.MainSet, f.Private = "b2b", main.Channel, new(ledger.Sum(ledger.Encode(main.Set))), true
	testkit.Must(0, private.Use(f, governors))
	w := &world{
		Chronicle: ledgertest.NewChronicle(private), t: t, main: ledgertest.NewChronicle(main), set: main.Set,
		now: ledgertest.Start,
	}
	w.Cosign(w.now, "ca-a")
	w.pass(time.Minute)
	return w
}

// pass moves the clock, and has the main channel's members cosign again.
func (w *world) pass(d time.Duration) {
	w.now = w.now.Add(d)
	w.main.Cosign(w.now, w.set.Names()...)
}

// Submit executes a block, and checks that applying its entries gives the same state.
func (w *world) Submit(_ context.Context, raw []byte) (ledger.Result, error) {
	before := w.Fork()
	w.now = w.now.Add(time.Second)
	results := w.Block(w.now, state.Direct{}, raw)
	folded := testkit.Must(state.Fold(before.State, w.Entries[len(before.Entries):]))
	if !reflect.DeepEqual(folded.Writes(), w.State.Writes()) {
		w.t.Fatal("applying the entries wrote other records than executing the block")
	}
	w.Cosign(w.now, "ca-a")
	return results[0], nil
}

func (w *world) DryRun(_ context.Context, raw []byte) ([]ledger.Verdict, error) {
	return state.Try(w.State, testkit.Must(ledger.ParseSubmission(raw, ledger.ForDryRun)), ledger.MillisOf(w.now),
		state.Direct{})
}

func (w *world) tx(c *ledgertest.Consortium, body []byte, signers []string) []byte {
	w.nonce++
	return c.Tx(w.now, ledgertest.TxOptions{Nonce: w.nonce}, [][]byte{body}, signers...)
}

// expect submits an operation to the additional channel.
func (w *world) expect(want reason.Code, body []byte, signers ...string) {
	w.t.Helper()
	if got := testkit.Must(w.Submit(w.t.Context(), w.tx(w.C, body, signers))).Verdicts[0].Code; got != want {
		w.t.Fatalf("got %s, want %s", got, want)
	}
}

// onMain submits an operation to the main channel, and returns its log index.
func (w *world) onMain(body []byte, signers ...string) uint64 {
	w.t.Helper()
	w.now = w.now.Add(time.Second)
	v := w.main.Block(w.now, state.Direct{}, w.tx(w.main.C, body, signers))[0].Verdicts[0]
	if v.Code != reason.Accepted {
		w.t.Fatal(v.Code)
	}
	w.pass(0)
	return v.LogIndex
}

type device struct {
	der      []byte
	key      ledger.Hash
	logIndex uint64
}

func (w *world) publish(serial string) device {
	der := w.main.C.Device(serial, "acme-cells.example", 0)
	return device{der, ledger.Sum(w.main.C.SPKI("device/" + serial)),
		w.onMain(ledgertest.Publish(der), "acme-cells/line")}
}

func (w *world) change(d device, action ledger.Action, why uint64, previous *uint64) *uint64 {
	change := ledger.StatusChange{
		Action: action, Scope: ledger.ScopeCertificate, Target: d.key, LogIndex: &d.logIndex, Reason: why,
		Previous: previous,
	}
	return new(w.onMain(ledger.EncodeBody(ledger.OpStatus, change), acme...))
}

var acme, other = []string{"acme-cells/admin-1", "acme-cells/admin-2"}, []string{"other-cells/admin-1"}

func (w *world) importOf(d device, org string) []byte {
	return ledger.EncodeBody(ledger.OpImport, ledger.Import{
		Organisation: w.C.Org(org),
		Certificate:  d.der,
		Receipt:      testkit.Must(w.main.Receipt(w.t.Context(), d.logIndex)),
	})
}

func (w *world) removal(d device, org string) []byte {
	return ledger.EncodeBody(ledger.OpImport, ledger.Import{Organisation: w.C.Org(org), Certificate: d.der})
}

func (w *world) status(main record.Reader) []byte {
	body, _, err := status(w.t.Context(), main, 0)
	return testkit.Must(body, err)
}

// round relays with a member's block key, and reports whether that wrote to the log.
func (w *world) round() bool {
	size := len(w.Entries)
	testkit.Must(0, Round(w.t.Context(), w.main, w, w.C.Signer("ca-a/block"), w.now))
	return len(w.Entries) > size
}

func (w *world) wantGood(d device, want bool) {
	w.t.Helper()
	var rec record.ImportedDevice
	get := record.GetterOf(w.t.Context(), w)
	testkit.Must(get.Into(record.KindImported, d.key[:], &rec))
	if got := testkit.Must(rec.Good(get, ledger.MillisOf(w.now))); got != want {
		w.t.Fatalf("the device is good: %v, want %v", got, want)
	}
}

func (w *world) imported(serial string) device {
	testkit.Must(0, followMembers(w.t.Context(), w.main, w, w.C.Signer(acme[0]), w.now, true))
	d := w.publish(serial)
	w.expect(reason.Accepted, w.importOf(d, "acme-cells"), acme...)
	w.wantGood(d, false)
	w.round()
	w.wantGood(d, true)
	return d
}

func TestOldProofDoesNotUndoAChange(t *testing.T) {
	w := newWorld(t)
	d := w.imported("ACME-1")
	good := w.main.Fork()
	suspension := w.change(d, ledger.Suspend, ledger.CertificateHold, nil)
	w.round()
	w.wantGood(d, false)
	good.Cosign(w.now.Add(time.Minute), w.set.Names()...) // An old tree can have newer cosignatures.
	w.expect(reason.MainProofOld, w.status(good), other...)
	w.change(d, ledger.Resume, ledger.RemoveFromCRL, suspension)
	w.round()
	w.wantGood(d, true)

	w.change(d, ledger.Revoke, ledger.KeyCompromise, nil)
	w.round()
	w.wantGood(d, false)
	w.expect(reason.Accepted, w.removal(d, "acme-cells"), acme...)
	w.expect(reason.Accepted, w.importOf(d, "other-cells"), other...)
	w.expect(reason.MainProofOld, w.status(good), other...)
	w.wantGood(d, false)
}

func TestRelaysFollowAContinuationWithASmallerTree(t *testing.T) {
	w := newWorld(t)
	d := w.imported("ACME-1")
	kept := w.main.Fork()
	w.change(d, ledger.Suspend, ledger.CertificateHold, nil)
	w.round()
	w.wantGood(d, false)
	lost := w.status(w.main)
	kept.Reopen(ledger.ContinuationGap)
	kept.Cosign(w.now, w.set.Names()...)
	w.expect(reason.Accepted, w.status(kept), other...)
	w.wantGood(d, true)
	w.expect(reason.MainProofOld, lost, other...)
}

// TestLostCertificatesGetNoStatus loses some publications, whose log indexes then go to other devices.
func TestLostCertificatesGetNoStatus(t *testing.T) {
	for _, members := range []int{1, 4} {
		t.Run(fmt.Sprint(members, " members"), func(t *testing.T) {
			w := newWorldOf(t, members)
			survivor := w.imported("ACME-1")
			kept := w.main.Fork()
			var lost []device
			for i := range 5 {
				lost = append(lost, w.imported(fmt.Sprint("ACME-L", i)))
			}
			lateImport := w.importOf(lost[1], "other-cells")
			for _, d := range lost[3:] {
				w.change(d, ledger.Revoke, ledger.KeyCompromise, nil)
			}
			w.round()

			var bodies [][]byte
			var fresh []device
			for i := range 16 {
				serial := fmt.Sprint("ACME-N", i)
				fresh = append(fresh, device{
					der: kept.C.Device(serial, "acme-cells.example", 0),
					key: ledger.Sum(kept.C.SPKI("device/" + serial)),
				})
				bodies = append(bodies, ledgertest.Publish(fresh[i].der))
			}
			w.main, w.now = kept, w.now.Add(time.Minute)
			result := kept.Continue(w.now, kept.C.Tx(w.now, ledgertest.TxOptions{}, bodies, "acme-cells/line"))[0]
			w.pass(0)
			w.round()
			w.wantGood(survivor, true)
			w.expect(reason.MainProof, lateImport, other...)
			for _, d := range lost[1:] { // The first one's index may have gone to the transaction's own entry.
				w.wantGood(d, false)
				heir := fresh[slices.IndexFunc(result.Verdicts, func(v ledger.Verdict) bool {
					return v.LogIndex == d.logIndex
				})]
				heir.logIndex = d.logIndex
				w.expect(reason.Accepted, w.importOf(heir, "acme-cells"), acme...)
				w.wantGood(heir, true)
				w.expect(reason.Accepted, w.removal(d, "acme-cells"), acme...)
				w.change(heir, ledger.Suspend, ledger.CertificateHold, nil)
				w.round()
				w.wantGood(heir, false)
			}
		})
	}
}

func TestDeviceLapsesUnlessRefreshed(t *testing.T) {
	w := newWorld(t)
	d := w.imported("ACME-1")
	w.change(w.publish("ACME-2"), ledger.Revoke, ledger.KeyCompromise, nil)
	if w.pass(time.Hour); w.round() {
		t.Error("a change of another device was relayed")
	}
	w.pass(12 * time.Hour)
	w.wantGood(d, false)
	w.round()
	w.wantGood(d, true)
	w.expect(reason.Accepted, w.removal(d, "acme-cells"), acme...)
	if w.pass(12 * time.Hour); w.round() {
		t.Error("the status of a removed device was refreshed")
	}
}

func TestImportNeedsARecentStatus(t *testing.T) {
	w := newWorld(t)
	stolen := w.publish("ACME-2")
	w.imported("ACME-1") // The chunk now says that both are good.
	w.change(stolen, ledger.Revoke, ledger.KeyCompromise, nil)
	w.pass(time.Hour)
	w.expect(reason.Accepted, w.importOf(stolen, "other-cells"), other...)
	w.wantGood(stolen, false)
}

func TestImportsBelongToTheirOrganisation(t *testing.T) {
	w := newWorld(t)
	d := w.imported("ACME-1")
	w.expect(reason.NotAuthorised, w.removal(d, "acme-cells"), other...)
	w.expect(reason.NotAuthorised, w.removal(d, "other-cells"), other...)
	w.expect(reason.Accepted, w.importOf(d, "other-cells"), other...)
	w.expect(reason.Accepted, w.removal(d, "other-cells"), other...)
	w.wantGood(d, true)
	w.change(d, ledger.Revoke, ledger.KeyCompromise, nil)
	w.round()
	w.wantGood(d, false)

	wrong := w.publish("ACME-2")
	wrong.der = w.publish("ACME-3").der
	w.expect(reason.MainProof, w.importOf(wrong, "acme-cells"), acme...)
}

func TestFollowsTheMainChannelsMembers(t *testing.T) {
	w := newWorld(t)
	d := w.imported("ACME-1")
	former, c := w.main.Fork(), w.main.C

	// A signed set that never takes effect changes nothing.
	abandoned := c.SignedByAll(w.set, c.After(w.set, ledgertest.Leaves("ca-b")))
	w.expect(reason.Accepted, ledger.EncodeBody(ledger.OpRelay, ledger.Relay{Members: &abandoned}), other...)
	unsigned := ledger.MemberSetLink{Document: c.After(w.set, ledgertest.Leaves("ca-c"))}
	w.expect(reason.MainProof, ledger.EncodeBody(ledger.OpRelay, ledger.Relay{Members: &unsigned}), other...)

	for _, name := range []string{"ca-a", "ca-b"} {
		document := c.After(w.set, c.Rotates(name, 2, ledger.KeyLog, ledger.KeyCosigning))
		w.now, w.nonce = w.now.Add(time.Second), w.nonce+2
		w.main.Block(w.now, state.Direct{},
			c.ChangeMembers(w.set, document, w.now, w.nonce, uint64(len(w.main.Entries)))...)
		w.set = testkit.Must(ledger.ParseMemberSet(document))
		w.main.Elect(w.set)
	}
	w.change(d, ledger.Revoke, ledger.KeyCompromise, nil)
	w.round()
	w.wantGood(d, false)
	w.imported("ACME-2")

	// The replaced keys can no longer prove anything, however long their log grows.
	w.main, w.set = former, c.Set
	for i := range 9 {
		d = w.publish(fmt.Sprint("ACME-1", i))
	}
	w.expect(reason.MainProof, w.importOf(d, "other-cells"), other...)
	w.expect(reason.MainProof, w.status(former), other...)
	size := len(w.Entries)
	if err := Round(t.Context(), former, w, w.C.Signer("ca-a/block"), w.now); err == nil || len(w.Entries) != size {
		t.Errorf("a round with a dishonest node returned %v, and wrote %d entries", err, len(w.Entries)-size)
	}
}

// TestPreparedBranchDiesWithItsRoot has the first members sign a branch of member sets that is longer than the real
// one. Once the real successor is current, the branch proves nothing, although its sets have higher numbers.
func TestPreparedBranchDiesWithItsRoot(t *testing.T) {
	w := newWorld(t)
	w.imported("ACME-1")
	c, branch := w.main.C, w.set
	extend := func(want reason.Code, name string) {
		link := c.SignedByAll(branch, c.After(branch, c.Rotates(name, 2, ledger.KeyTLS)))
		w.expect(want, ledger.EncodeBody(ledger.OpRelay, ledger.Relay{Members: &link}), other...)
		branch = testkit.Must(ledger.ParseMemberSet(link.Document))
	}
	extend(reason.Accepted, "ca-b")
	extend(reason.Accepted, "ca-c")

	document := c.After(w.set, c.Rotates("ca-a", 2, ledger.KeyCosigning))
	w.now, w.nonce = w.now.Add(time.Second), w.nonce+2
	w.main.Block(w.now, state.Direct{},
		c.ChangeMembers(w.set, document, w.now, w.nonce, uint64(len(w.main.Entries)))...)
	w.set = testkit.Must(ledger.ParseMemberSet(document))
	w.main.Elect(w.set)
	w.pass(0)
	w.imported("ACME-2")
	extend(reason.MainProof, "ca-d")
}

func FuzzRelay(f *testing.F) {
	w := newWorld(f)
	d := w.imported("ACME-1")
	w.pass(time.Minute)
	f.Add(w.status(w.main))
	f.Add(w.importOf(d, "other-cells"))
	f.Add(ledger.EncodeBody(ledger.OpRelay, ledger.Relay{
		Members: new(w.main.C.SignedByAll(w.set, w.main.C.After(w.set, ledgertest.Leaves("ca-b")))),
	}))
	f.Fuzz(func(t *testing.T, body []byte) {
		op, _, err := ledger.ParseBody(body)
		if err == nil && len(body) <= ledger.MaxBody && (op == ledger.OpRelay || op == ledger.OpImport) {
			testkit.Must(w.DryRun(t.Context(),
				w.C.Tx(w.now, ledgertest.TxOptions{Purpose: ledger.ForDryRun}, [][]byte{body}, other...)))
		}
	})
}

// TestOnlyMembersRelayBeyondTheAllowance checks that an organisation cannot fill the log with ever newer proofs.
func TestOnlyMembersRelayBeyondTheAllowance(t *testing.T) {
	for _, signers := range [][]string{{"ca-a/block"}, other} {
		w := newWorld(t)
		w.imported("ACME-1")
		w.publish("ACME-2")
		w.expect(reason.Accepted, w.status(w.main), signers...)
		for key := range w.State.Writes() {
			if strings.Contains(key, state.AllowancePrefix) {
				w.State.Writes()[key] = ledger.Encode(record.Usage{
					Bytes: record.ByteCount{Used: 1 << 40, Second: uint64(w.now.Unix())},
				})
			}
		}
		w.publish("ACME-3")
		tx := testkit.Must(ledger.ParseSubmission(w.tx(w.C, w.status(w.main), signers), ledger.ForLedger))
		refusal := testkit.Must(state.CheckTransaction(w.State, tx, ledger.MillisOf(w.now), state.Direct{}))
		if (refusal == nil) != (signers[0] == "ca-a/block") || refusal != nil && refusal.Code != reason.AllowanceUsed {
			t.Errorf("a relay by %s: %v", signers, refusal)
		}
	}
}

// forgedChannel is a node that answers each request for a record with the same channel record.
type forgedChannel struct {
	Channel
	forged record.Channel
}

func (c forgedChannel) Record(context.Context, record.Kind, []byte) ([]byte, error) {
	return ledger.Encode(c.forged), nil
}

// TestIncompleteChannelRecord checks that a node cannot crash a relay by leaving a field out of its channel record.
func TestIncompleteChannelRecord(t *testing.T) {
	for missing, forged := range map[string]record.Channel{
		"Main":    {MainSet: new(ledger.Hash)},
		"MainSet": {Main: new(ledger.Hash)},
	} {
		node := forgedChannel{forged: forged}
		err := Round(t.Context(), node, node, nil, time.Time{})
		if code, _ := reason.CodeOf(err); code != reason.MainProof {
			t.Errorf("without %s: got %v, want %v", missing, err, reason.MainProof)
		}
	}
}
