package ledger_test

import (
	"bytes"
	"crypto/ed25519"
	"encoding/binary"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/cosign"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/ledger/state"
	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/reason"
)

// An example is the small ledger that the documentation describes. It has one member and one device.
type example struct {
	blocks   map[string]string // "<language> <name>" -> content
	keys     map[string]ed25519.PrivateKey
	members  *ledger.MemberSet
	policy   *tlog.Policy
	state    *state.State
	entries  [][]byte
	hashes   []tlog.Hash
	der      []byte
	receipt  []byte
	good     []byte
	revoked  []byte
	sub      *ledger.Submission // the publication
	genesis  []byte
	block1   []byte
	extra    []byte // the receipt's extra data
	statusX  []byte // the extra data of the revoked status
	snap     []byte
	absence  []byte
	nobody   ledger.CertificateName // the certificate in the absence statement
	checkpts map[uint64][]byte
}

// keyNames lists the keys in the order of their seeds. The seed of key number n is the byte n, repeated 32 times.
var keyNames = []string{"log", "cosigning", "block", "tls", "responder", "governance", "admin", "line", "device"}

type noRecords struct{}

func (noRecords) Get([]byte) ([]byte, error) { return nil, nil }

var built *example

func sharedExample(t testing.TB) *example {
	t.Helper()
	if built != nil {
		return built
	}
	e := &example{blocks: map[string]string{}, keys: map[string]ed25519.PrivateKey{}, checkpts: map[uint64][]byte{}}
	var keys strings.Builder
	for i, name := range keyNames {
		e.keys[name] = ed25519.NewKeyFromSeed(bytes.Repeat([]byte{byte(i + 1)}, 32))
		fmt.Fprintf(&keys, "%-10s seed %02x x 32  public %x\n%29skey id %x\n",
			name, i+1, e.public(name), "", ledger.Sum(e.spki(name)))
	}
	e.blocks["text keys"] = keys.String()
	e.bootstrap(t)
	e.publish(t)
	e.receipt = e.prove(t, 8, e.extra)
	e.blocks["text receipt"] = string(e.receipt)
	e.good, _ = e.status(t, "good", 8, nil)
	e.revoke(t)
	e.revoked, e.statusX = e.status(t, "revoked", 8, &ledger.StatusCause{
		Index: 11, Entry: e.entries[11], Path: e.path(t, 11),
	})
	e.snapshot(t, ledger.Revoked)
	e.tree()
	e.memory(t)
	built = e
	return e
}

func (e *example) public(name string) ed25519.PublicKey {
	return e.keys[name].Public().(ed25519.PublicKey)
}

func (e *example) spki(name string) []byte { return ledger.Ed25519SPKI(e.public(name)) }

func (e *example) signer(t testing.TB, name string) ledger.Signer {
	t.Helper()
	s, err := ledger.NewSigner(e.keys[name], e.spki(name))
	testkit.Check(t, err)
	return s
}

const genesisTime ledger.Millis = 1_767_225_600_000 // 2026-01-01T00:00:00Z

var nonce = [16]byte{0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15}

func (e *example) bootstrap(t testing.TB) {
	t.Helper()
	member := ledger.GenesisMember{Name: "acme", Keys: map[uint64][]byte{}}
	for i, name := range keyNames[:6] {
		member.Keys[uint64(i+1)] = e.spki(name)
	}
	member.Keys[ledger.KeyMLDSA] = ledgertest.WithoutGenesis(0).SPKI("acme/mldsa")
	raw, err := ledger.BuildGenesis(ledger.GenesisConfig{ProtocolVersion: 1,
		Consortium: "quorate.example", Channel: "main", Quorum: 1, Members: []ledger.GenesisMember{member},
		Organisations: []ledger.Organisation{
			{
				Name: "acme", LegalName: "Acme Radio AG", Roles: ledger.RoleMember | ledger.RoleVendor,
				AdminKeys: [][]byte{e.spki("admin")}, AdminM: 1, Profiles: []uint64{1}, QuotaDay: 1000,
				QuotaTotal: 100000,
			},
		},
		Namespaces: []ledger.GenesisNamespace{{Owner: "acme", Type: ledger.NamespaceSerial, Value: "AC"},
			{Owner: "acme", Type: ledger.NamespaceDNS, Value: "acme.example"}},
		LineKeys: []ledger.GenesisLineKey{
			{
				Owner:  "acme",
				Signer: e.signer(t, "line"),
				LineKey: ledger.LineKey{
					SPKI: e.spki("line"), Profiles: []uint64{1}, Rights: ledger.RightPublish | ledger.RightSuspend,
					QuotaDay: 1000, QuotaTotal: 100000,
				},
			},
		},
		Nonce: nonce, Time: genesisTime}, []ledger.Signer{e.signer(t, "governance")}, e.keys["block"])
	testkit.Check(t, err)
	e.genesis = raw
	e.hex("genesis-block", raw)
	b := e.execute(t, state.Empty(noRecords{}), raw)
	e.members, err = e.state.Members()
	testkit.Check(t, err)
	e.policy = e.members.Policy(0)
	e.blocks["text policy"] = string(e.policy.Format())
	_, args, err := ledger.ParseBody(b.Txs[0].Bodies[0])
	testkit.Check(t, err)
	doc := args.(*ledger.Consortium).MemberSet
	e.hex("member-set", doc)
	e.hex("genesis-payload", b.Txs[0].Payload)
	for i, name := range []string{"consortium", "organisation", "namespace-serial", "namespace-dns", "line-key"} {
		e.hex("body-"+name, b.Txs[0].Bodies[i])
	}
	seed := ledger.GenesisSeed(nonce)
	var ids strings.Builder
	fmt.Fprintf(&ids, "channel id              %x\ngenesis seed            %x\n", e.state.Channel().Channel, seed)
	for i, name := range []string{"organisation acme", "namespace AC", "namespace acme.example"} {
		fmt.Fprintf(&ids, "%-23s %s\n", name, ledger.RecordID(seed, uint16(i+1)))
	}
	fmt.Fprintf(&ids, "device AC0001           %x\n",
		ledger.Device(ledger.RecordID(seed, 1), ledger.DeviceSerial, "AC0001"))
	fmt.Fprintf(&ids, "member-set hash         %x\ngenesis header hash     %x\n", ledger.Sum(doc), b.Hash)
	e.blocks["text ids"] = ids.String()
}

// execute executes a block and appends its entries. It cosigns the new tree one second after the block's time.
func (e *example) execute(t testing.TB, parent *state.State, raw []byte) *ledger.Block {
	t.Helper()
	b, err := ledger.ParseBlock(raw)
	testkit.Check(t, err)
	x, err := state.Execute(parent, b, state.Direct{})
	testkit.Check(t, err)
	for _, r := range x.Results {
		for _, v := range r.Verdicts {
			if v.Code != reason.Accepted {
				t.Fatalf("height %d: %s", b.Header.Height, v.Code)
			}
		}
	}
	folded, err := state.Fold(parent, x.Entries)
	testkit.Check(t, err)
	if folded.Root() != x.State.Root() {
		t.Fatal("executing and folding give different roots")
	}
	e.state = x.State
	for _, l := range x.Entries {
		e.entries, e.hashes = append(e.entries, l), append(e.hashes, tlog.LeafHash(l))
	}
	if e.policy == nil {
		m, err := e.state.Members()
		testkit.Check(t, err)
		e.policy = m.Policy(0)
	}
	cp := tlog.Checkpoint{Origin: e.policy.Origin, Size: e.state.Size(), Root: e.state.Root()}
	e.checkpts[cp.Size] = tlog.FormatNote(cp, []tlog.Signature{
		tlog.SignCheckpoint(cp, cp.Origin, e.keys["log"]),
		tlog.Cosign(cp, "quorate.example/acme", uint64(b.Header.Time/1000)+1, e.keys["cosigning"])})
	if cp.Size == 10 {
		e.blocks["text checkpoint"] = string(e.checkpts[cp.Size])
		e.blocks["text log-signed"] = cp.Body()
		e.blocks["text cosigned"] = fmt.Sprintf("cosignature/v1\ntime %d\n", b.Header.Time/1000+1) + cp.Body()
	}
	return b
}

// next puts a submission into the next block.
func (e *example) next(t testing.TB, sub *ledger.Submission) []byte {
	t.Helper()
	p, err := ledger.ParseSubmission(sub.Encode(), ledger.ForLedger)
	testkit.Check(t, err)
	ch := e.state.Channel()
	h := &ledger.Header{
		Version: ledger.HeaderVersion, Channel: ch.Channel, Height: ch.Height + 1, View: 1, Previous: ch.Header,
		Payload: ledger.PayloadHash(nil, []*ledger.Parsed{p}), Time: ch.Time + 60_000,
		Proposer: ledger.Sum(e.spki("block")),
	}
	return ledger.EncodeBlock(ledger.SignHeader(h, e.keys["block"]), nil, []*ledger.Parsed{p})
}

const deviceFile = "testdata/device.der"

// certificate returns the device's certificate. It is stored in a file, because its DER may differ between Go releases.
func (e *example) certificate(t testing.TB) []byte {
	t.Helper()
	if *update {
		p, _ := profile.ByID(1)
		der, err := ca.SelfIssue(ca.SelfIssueConfig{
			Profile: p, Key: e.keys["device"], Serial: "AC0001", Organisation: "Acme Radio AG",
			DNSNames: []string{"ac0001.acme.example"}, NotBefore: genesisTime.Time(),
			Rand: bytes.NewReader(bytes.Repeat([]byte{0x42}, 64)),
		})
		testkit.Check(t, err)
		testkit.Check(t, os.WriteFile(deviceFile, der, 0o644))
	}
	der, err := os.ReadFile(deviceFile)
	testkit.Check(t, err)
	return der
}

func (e *example) publish(t testing.TB) {
	t.Helper()
	e.der = e.certificate(t)
	e.hex("certificate", e.der)
	delete(e.blocks, "cbor-diag certificate")
	body := ledger.EncodeBody(ledger.OpPublish, ledger.Publish{Profile: 1, Certificate: e.der})
	e.hex("body-publish", body)
	tx := ledger.Tx{
		Channel: e.state.Channel().Channel,
		Expires: genesisTime + 3_600_000,
		Nonce:   [16]byte{0: 0xa0, 15: 0x01},
	}
	sub, err := ledger.SignTx(tx, [][]byte{body}, ledger.ForLedger, e.signer(t, "line"))
	testkit.Check(t, err)
	e.sub = sub
	env, err := ledger.ParseEnvelope(sub.Envelope, ledger.ForLedger)
	testkit.Check(t, err)
	e.hex("tx-payload", env.Payload)
	e.blocks["text tx-id"] = fmt.Sprintf("%x\n", env.ID)
	e.hex("sign-protected", ledger.Encode(map[int64]any{1: ledger.AlgEdDSA, 4: env.Signatures[0].KeyID[:]}))
	e.hex("sig-structure", env.Signatures[0].ToBeSigned)
	e.hex("envelope", sub.Envelope)
	e.hex("submission", sub.Encode())
	e.block1 = e.next(t, sub)
	b := e.execute(t, e.state, e.block1)
	e.hex("block-1", e.block1)
	e.hex("header-1", b.Signed.Header)
	e.blocks["text header-1"] = fmt.Sprintf("header hash  %x\nsignature    %x\n             %x\n",
		b.Hash, b.Signed.Signature[:32], b.Signed.Signature[32:])
	for i, name := range []string{"leaf-7", "leaf-8", "leaf-9"} {
		e.hex(name, e.entries[7+i])
	}
	before, after, err := ledger.SplitPublication(e.entries[8], e.der)
	testkit.Check(t, err)
	e.extra = ledger.Encode(ledger.ReceiptExtra{Version: 1, Before: before, After: after})
	e.hex("receipt-extra", e.extra)
}

func (e *example) revoke(t testing.TB) {
	t.Helper()
	index := uint64(8)
	body := ledger.EncodeBody(ledger.OpStatus, ledger.StatusChange{
		Action: ledger.Revoke, Scope: ledger.ScopeCertificate, Target: ledger.Sum(e.spki("device")), LogIndex: &index,
		Reason: ledger.Superseded,
	})
	e.hex("body-status", body)
	tx := ledger.Tx{
		Channel: e.state.Channel().Channel,
		Expires: genesisTime + 3_600_000,
		Nonce:   [16]byte{0: 0xa0, 15: 0x02},
	}
	sub, err := ledger.SignTx(tx, [][]byte{body}, ledger.ForLedger, e.signer(t, "admin"))
	testkit.Check(t, err)
	raw := e.next(t, sub)
	e.execute(t, e.state, raw)
	e.hex("block-2", raw)
	e.hex("leaf-11", e.entries[11])
}

func (e *example) tiles() *tiles {
	tree := &tlog.TileTree{}
	for _, h := range e.hashes {
		tree.Append(h)
	}
	return &tiles{tree}
}

type tiles struct{ *tlog.TileTree }

func (e *example) path(t testing.TB, index uint64) []tlog.Hash {
	t.Helper()
	path, err := tlog.InclusionProof(e.tiles(), index, uint64(len(e.entries)))
	testkit.Check(t, err)
	return path
}

// prove returns a tlog-proof of an entry under the newest checkpoint.
func (e *example) prove(t testing.TB, index uint64, extra []byte) []byte {
	t.Helper()
	return (&tlog.Proof{
		Extra: extra, Index: index, Path: e.path(t, index), Note: e.checkpts[uint64(len(e.entries))],
	}).Format()
}

func (e *example) status(t testing.TB, name string, index uint64, cause *ledger.StatusCause) (proof, extra []byte) {
	t.Helper()
	epoch := uint64(len(e.entries)) - 1
	var chunk ledger.Chunk
	chunk.Set(8, ledger.Good)
	if cause != nil {
		chunk.Set(8, ledger.Revoked)
	}
	x := ledger.StatusExtra{
		Version: 1, Epoch: e.entries[epoch], Number: 0, Chunk: chunk[:], Path: e.state.Chunks().Path(0), Cause: cause,
	}
	extra = ledger.Encode(x)
	e.hex("status-extra-"+name, extra)
	proof = e.prove(t, epoch, extra)
	e.blocks["text status-"+name] = string(proof)
	return proof, extra
}

func (e *example) tree() {
	var b strings.Builder
	kinds := []string{"tx", "op consortium", "op organisation", "op namespace", "op namespace", "op line key", "epoch",
		"tx", "op publish", "epoch", "tx", "op status", "epoch"}
	for i, h := range e.hashes {
		fmt.Fprintf(&b, "leaf hash %2d %x  %s\n", i, h, kinds[i])
	}
	for _, n := range []int{7, 10, 13} {
		fmt.Fprintf(&b, "root of %2d   %x\n", n, tlog.Root(e.hashes[:n]))
	}
	e.blocks["text tree"] = b.String()
}

// memory adds the example of the signer memory after it cosigned the tree of size 10.
func (e *example) memory(t testing.TB) {
	t.Helper()
	cp, sigs, err := tlog.ParseNote(e.checkpts[10])
	testkit.Check(t, err)
	b, err := ledger.ParseBlock(e.block1)
	testkit.Check(t, err)
	at, ok := tlog.VerifyCosignature(cp, e.policy.Witnesses[0].Key, sigs[1])
	if !ok {
		t.Fatal("the example's cosignature does not verify")
	}
	record := map[uint64]any{1: 1, 2: b.Header.Channel[:], 3: 0, 4: 1, 5: cp.Size, 6: cp.Root[:], 7: b.Hash[:],
		8: at, 9: sigs[1].Bytes, 11: 2}
	sum := ledger.Sum(ledger.Encode(record))
	record[12] = sum[:]
	raw := ledger.Encode(record)
	file := make([]byte, cosign.MaxFile)
	binary.BigEndian.PutUint32(file, uint32(len(raw)))
	copy(file[4:], raw)
	if _, err := cosign.Parse(file, b.Header.Channel, func(uint64) string { return cp.Origin },
		e.policy.Witnesses[0].Key); err != nil {
		t.Fatal(err)
	}
	e.hex("signer-memory", raw)
}
