package verify_test

import (
	"bufio"
	"bytes"
	"crypto"
	"crypto/mldsa"
	"encoding/binary"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	formats "github.com/transparency-dev/formats/note"
	"golang.org/x/mod/sumdb/note"

	"github.com/quorate-pki/quorate/client/online"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify"
)

// postQuantumPrefix starts the names of the vectors that need ML-DSA, which the Python verifier lacks.
const postQuantumPrefix = "post-quantum: "

// deterministic signs without randomness, so that the vector files do not change.
type deterministic struct{ *mldsa.PrivateKey }

func (d deterministic) Sign(_ io.Reader, message []byte, opts crypto.SignerOpts) ([]byte, error) {
	return d.SignDeterministic(message, opts)
}

// cosignMLDSA cosigns with the test key that has the given name.
func cosignMLDSA(t testing.TB, cp tlog.Checkpoint, cosigner, keyName string, at uint64) tlog.Signature {
	key := ledgertest.WithoutGenesis(0).MLDSAKey(keyName)
	s, err := tlog.CosignMLDSA(cp, tlog.VKey{Name: cosigner, Type: tlog.TypeMLDSA, Public: key.PublicKey().Bytes()}, at,
		deterministic{key})
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// recosign replaces the cosignatures of a proof or snapshot with ML-DSA cosignatures of the same times. edit may then
// change the signatures, of which the first is the log's.
func recosign(t testing.TB, file []byte, edit func([]tlog.Signature) []tlog.Signature) []byte {
	if verify.IsSnapshot(file) {
		in := bufio.NewReader(bytes.NewReader(file))
		receipt, _ := verify.SnapshotReceipt(in)
		chunks, _ := io.ReadAll(in)
		return append(ledger.SnapshotHead(recosign(t, receipt, edit)), chunks...)
	}
	p, err := tlog.ParseProof(file)
	if err != nil {
		t.Fatal(err)
	}
	cp, sigs, _ := tlog.ParseNote(p.Note)
	for i, s := range sigs {
		if _, member, _ := strings.Cut(s.Name, "/"); s.Name != cp.Origin {
			sigs[i] = cosignMLDSA(t, cp, s.Name, member+"/mldsa", binary.BigEndian.Uint64(s.Bytes))
		}
	}
	p.Note = tlog.FormatNote(cp, edit(sigs))
	return p.Format()
}

// postQuantumVectors derives vectors for a post-quantum policy from classical ones.
func postQuantumVectors(t testing.TB, classical []vector) (out []vector) {
	same := func(s []tlog.Signature) []tlog.Signature { return s }
	convert := func(dir string) (before, v vector) {
		before = classical[slices.IndexFunc(classical, func(v vector) bool { return v.Name == storedVectors[dir] })]
		p, err := tlog.ParsePolicy(before.Policy)
		if err != nil {
			t.Fatal(err)
		}
		for i, w := range p.Witnesses {
			p.Witnesses[i].Key.Type, p.Witnesses[i].Key.Public = tlog.TypeMLDSA,
				ledgertest.WithoutGenesis(0).MLDSAKey(w.Name+"/mldsa").PublicKey().Bytes()
		}
		v = before
		v.Name, v.Policy, v.Receipt, v.Status = postQuantumPrefix+dir, p.Format(), recosign(t, v.Receipt, same),
			recosign(t, v.Status, same)
		return before, v
	}
	for _, dir := range []string{"good", "revoked", "snapshot-revoked", "one-liar-of-four", "log-1"} {
		_, v := convert(dir)
		out = append(out, v)
	}
	before, good := convert("good")
	add := func(name, want string, change func(*vector)) {
		v := good
		v.Name, v.Want = postQuantumPrefix+name, want
		change(&v)
		out = append(out, v)
	}
	signatures := func(name, want string, edit func([]tlog.Signature) []tlog.Signature) {
		add(name, want, func(v *vector) { v.Receipt = recosign(t, before.Receipt, edit) })
	}
	add("a classical receipt", "not-post-quantum", func(v *vector) { v.Receipt = before.Receipt })
	add("a classical status proof", "not-post-quantum", func(v *vector) { v.Status = before.Status })
	add("a classical policy", "quorum-not-reached", func(v *vector) { v.Policy = before.Policy })
	add("witnesses of both kinds", "bad-policy", func(v *vector) {
		p, _ := tlog.ParsePolicy(v.Policy)
		q, _ := tlog.ParsePolicy(before.Policy)
		p.Witnesses[1] = q.Witnesses[1]
		v.Policy = p.Format()
	})
	signatures("no log signature", "good", func(s []tlog.Signature) []tlog.Signature { return s[1:] })
	signatures("two cosignatures", "quorum-not-reached", func(s []tlog.Signature) []tlog.Signature { return s[:3] })
	signatures("one member twice", "duplicate-cosigner", func(s []tlog.Signature) []tlog.Signature {
		return append(s[:3], s[2])
	})
	signatures("another time", "bad-checkpoint", func(s []tlog.Signature) []tlog.Signature {
		s[1].Bytes[7] ^= 1
		return s
	})
	signatures("a changed signature", "bad-checkpoint", func(s []tlog.Signature) []tlog.Signature {
		s[1].Bytes[99] ^= 1
		return s
	})
	signatures("padded hints", "bad-checkpoint", func(s []tlog.Signature) []tlog.Signature {
		s[1].Bytes[len(s[1].Bytes)-5] ^= 1 // the last position, which is almost always unused
		return s
	})
	signatures("a short signature", "bad-checkpoint", func(s []tlog.Signature) []tlog.Signature {
		s[1].Bytes = s[1].Bytes[:72]
		return s
	})
	return out
}

// TestPostQuantumAgreesWithFormats exchanges cosignatures in both directions with transparency-dev/formats.
func TestPostQuantumAgreesWithFormats(t *testing.T) {
	v := named(t, postQuantumPrefix+"good")
	policy, err := tlog.ParsePolicy(v.Policy)
	testkit.Check(t, err)
	proof, err := tlog.ParseProof(v.Receipt)
	testkit.Check(t, err)
	var verifiers []note.Verifier
	for _, w := range policy.Witnesses {
		theirs, err := formats.NewMLDSAVerifier(w.Key.String())
		testkit.Check(t, err)
		verifiers = append(verifiers, theirs)
	}
	opened, err := note.Open(proof.Note, note.VerifierList(verifiers...))
	testkit.Check(t, err)
	if len(opened.Sigs) < policy.Quorum {
		t.Errorf("formats verified %d cosignatures, want %d", len(opened.Sigs), policy.Quorum)
	}

	private, public, err := formats.GenerateMLDSAKey("test.example/other")
	testkit.Check(t, err)
	signer, err := formats.NewMLDSASigner(private)
	testkit.Check(t, err)
	signed, err := note.Sign(&note.Note{Text: opened.Text}, signer)
	testkit.Check(t, err)
	key, err := tlog.ParseVKey(public)
	testkit.Check(t, err)
	policy.Witnesses, policy.Quorum = []tlog.PolicyWitness{{Name: "other", Key: key}}, 1
	_, err = policy.Verify(signed)
	testkit.Check(t, err)
}

// TestPostQuantumFollow checks that governance signatures and classical cosignatures never move a post-quantum policy.
func TestPostQuantumFollow(t *testing.T) {
	c := ledgertest.BootstrapGoverned(5, 4, 0)
	links := []ledger.MemberSetLink{{Document: ledger.Encode(c.Set), Signatures: []ledger.MemberSignature{}}}
	sets := []*ledger.MemberSet{c.Set}
	for i, name := range []string{"ca-a", "ca-b"} {
		document := c.After(sets[i], c.Rotates(name, 2, ledger.KeyMLDSA))
		next, err := ledger.ParseMemberSet(document)
		testkit.Check(t, err)
		links, sets = append(links, c.SignedByAll(sets[i], document)), append(sets, next)
	}
	// handover returns the receipt of an epoch that names a link, with cosignatures by the named keys.
	handover := func(link int, keys ...string) []byte {
		p, err := tlog.ParseProof(c.ProvenChain(links[:link+1], c.Set).Epoch)
		testkit.Check(t, err)
		cp, sigs, err := tlog.ParseNote(p.Note)
		testkit.Check(t, err)
		for _, k := range keys {
			sigs = append(sigs, cosignMLDSA(t, cp, c.Set.CosignerName(k[:4]), k, 1))
		}
		p.Note = tlog.FormatNote(cp, sigs)
		return p.Format()
	}
	proofs := func(h ...[]byte) []byte {
		return ledger.Encode(ledger.PostQuantumProofs(h))
	}
	first := handover(1, "ca-a/mldsa", "ca-b/mldsa", "ca-c/mldsa")
	second := handover(2, "ca-a/mldsa-2", "ca-b/mldsa", "ca-c/mldsa")
	follow := func(p *tlog.Policy, epoch []byte) (*verify.Trust, error) {
		trust, err := verify.NewTrust(p, ledgertest.Start)
		testkit.Check(t, err)
		return trust.Follow(&ledger.MemberChain{Version: 1, Links: links, Epoch: epoch})
	}
	for _, from := range sets {
		got, err := follow(from.PolicyOfKind(true, 0, 0), proofs(first, second))
		if err != nil || !got.Policy().Same(sets[2].PolicyOfKind(true, 0, 0)) {
			t.Errorf("following from set %d: %v", from.Number, err)
		}
	}
	policy := c.Set.PolicyOfKind(true, 0, 0)
	for name, epoch := range map[string][]byte{
		"no proof":                {},
		"a classical chain":       c.ProvenChain(links, sets[2]).Epoch,
		"classical cosignatures":  proofs(handover(1), second),
		"only the last change":    proofs(second),
		"too few members":         proofs(handover(1, "ca-a/mldsa", "ca-b/mldsa"), second),
		"the new set's keys":      proofs(first, handover(2, "ca-a/mldsa-2", "ca-b/mldsa-2", "ca-c/mldsa")),
		"a replaced key":          proofs(first, handover(2, "ca-a/mldsa", "ca-b/mldsa", "ca-c/mldsa")),
		"an epoch of the old set": proofs(handover(0, "ca-a/mldsa", "ca-b/mldsa", "ca-c/mldsa"), second),
	} {
		if _, err := follow(policy, epoch); reasonOf(err) != reason.HandoverUnproved {
			t.Errorf("%s: got %v, want handover-unproved", name, err)
		}
	}
	_, err := policy.Verify(c.Cosign(tlog.Checkpoint{Origin: policy.Origin}, 1))
	if reasonOf(err) != reason.NotPostQuantum {
		t.Errorf("a classical checkpoint: got %v, want not-post-quantum", err)
	}
	if _, err := online.New(online.Config{
		Policy: policy, Now: time.Now, MaxAge: time.Hour,
	}); reasonOf(err) != reason.ClassicalOnly {
		t.Errorf("an OCSP client: got %v, want classical-only", err)
	}
}

// FuzzPostQuantumProofs checks that no input moves a post-quantum policy to a set that no ML-DSA key has cosigned.
func FuzzPostQuantumProofs(f *testing.F) {
	c := ledgertest.BootstrapGoverned(5, 4, 0)
	links := []ledger.MemberSetLink{
		{Document: ledger.Encode(c.Set)},
		c.SignedByAll(c.Set, c.After(c.Set, ledgertest.Leaves("ca-d"))),
	}
	f.Add(ledger.Encode(ledger.PostQuantumProofs{c.ProvenChain(links, c.Set).Epoch}))
	trust, err := verify.NewTrust(c.Set.PolicyOfKind(true, 0, 0), ledgertest.Start)
	if err != nil {
		f.Fatal(err)
	}
	f.Fuzz(func(t *testing.T, epoch []byte) {
		if _, err := trust.Follow(&ledger.MemberChain{Version: 1, Links: links, Epoch: epoch}); err == nil {
			t.Error("the policy followed the chain")
		}
	})
}

func reasonOf(err error) reason.Code {
	code, _ := reason.CodeOf(err)
	return code
}
