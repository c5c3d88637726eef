package verify_test

import (
	"bytes"
	"slices"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify"
)

// succession returns a series of member sets. It starts with four members. One replaces its cosigning key, one leaves
// and two join, in separate steps.
func succession(t *testing.T) (*ledgertest.Consortium, []*ledger.MemberSet, []ledger.MemberSetLink) {
	t.Helper()
	c := ledgertest.BootstrapGoverned(21, 4, 2)
	sets := []*ledger.MemberSet{c.Set}
	links := []ledger.MemberSetLink{{Document: ledger.Encode(c.Set), Signatures: []ledger.MemberSignature{}}}
	for _, edit := range []func(*ledger.MemberSet){
		c.Joins("ca-e"), c.Rotates("ca-b", 2, ledger.KeyCosigning), ledgertest.Leaves("ca-a"), c.Joins("ca-f"),
		ledgertest.Leaves("ca-c"),
	} {
		last := sets[len(sets)-1]
		document := c.After(last, edit)
		m, err := ledger.ParseMemberSet(document)
		testkit.Check(t, err)
		sets, links = append(sets, m), append(links, c.SignedByAll(last, document))
	}
	return c, sets, links
}

// noteBy returns a checkpoint that the named members of a set have cosigned.
func noteBy(c *ledgertest.Consortium, m *ledger.MemberSet, members ...string) []byte {
	cp := tlog.Checkpoint{Origin: m.Origin(0), Size: 7, Root: ledger.Hash{1}}
	sigs := []tlog.Signature{tlog.SignCheckpoint(cp, cp.Origin, c.Key(m.Members[0].Name+"/log"))}
	for _, name := range members {
		key := name + "/cosigning"
		if m.Number >= 3 && name == "ca-b" {
			key += "-2"
		}
		sigs = append(sigs, tlog.Cosign(cp, m.CosignerName(name), uint64(ledgertest.Start.Unix()), c.Key(key)))
	}
	return tlog.FormatNote(cp, sigs)
}

func names(m *ledger.MemberSet) (out []string) {
	for _, x := range m.Members {
		out = append(out, x.Name)
	}
	return out
}

func codeOf(err error) reason.Code {
	c, _ := reason.CodeOf(err)
	return c
}

// TestTrustFollowsMemberSets checks that the policy of any set trusts a later set once it has the links to it, and then
// requires that set's own quorum.
func TestTrustFollowsMemberSets(t *testing.T) {
	c, sets, links := succession(t)
	for from, old := range sets {
		file := old.PolicyUntil(0, ledgertest.Start.Add(time.Hour).Unix()).Format()
		p, err := tlog.ParsePolicy(file)
		testkit.Check(t, err)
		if !slices.Equal(p.Format(), file) {
			t.Fatalf("the file changes:\n%s", p.Format())
		}
		trust, err := verify.NewTrust(p, ledgertest.Start)
		testkit.Check(t, err)
		for to, m := range sets[from:] {
			followed, err := trust.Follow(c.ProvenChain(links[:from+to+1], m))
			testkit.Check(t, err)
			if followed.Members().Number != m.Number || followed.Policy().Expires != p.Expires {
				t.Errorf("from set %d to %d: set %d, expires %d",
					old.Number, m.Number, followed.Members().Number, followed.Policy().Expires)
			}
			if _, err := followed.Verify(noteBy(c, m, names(m)...)); err != nil {
				t.Errorf("from set %d, a checkpoint of set %d: %v", old.Number, m.Number, err)
			}
			if _, err := followed.Verify(noteBy(c, m, names(m)[:m.Quorum-1]...)); err == nil {
				t.Errorf("from set %d, a checkpoint without a quorum of set %d", old.Number, m.Number)
			}
		}
		if from == 0 {
			last := sets[len(sets)-1]
			if _, err := trust.Verify(noteBy(c, last, names(last)...)); err == nil {
				t.Error("trusted without the links")
			}
			followed, err := trust.Follow(c.ProvenChain(links, last))
			testkit.Check(t, err)
			if _, err := followed.Verify(noteBy(c, old, names(old)...)); err == nil {
				t.Error("former members or replaced keys still count")
			}
		}
	}
}

// TestTrustRefusals checks that Follow rejects unusable policies and broken chains.
func TestTrustRefusals(t *testing.T) {
	c, sets, links := succession(t)
	expiry := ledgertest.Start.Add(time.Hour)
	p := sets[0].PolicyUntil(0, expiry.Unix())
	if _, err := verify.NewTrust(p, expiry.Add(-time.Second)); err != nil {
		t.Error(err)
	}
	if _, err := verify.NewTrust(p, expiry); codeOf(err) != reason.PolicyExpired {
		t.Errorf("past its expiry: %v", err)
	}
	unnamed, err := verify.NewTrust(sets[0].Policy(0), ledgertest.Start)
	testkit.Check(t, err)
	if _, err := unnamed.Follow(c.ProvenChain(links, sets[len(sets)-1])); codeOf(err) != reason.PolicyUnnamed {
		t.Errorf("unnamed: %v", err)
	}
	// The policy has the keys of one set and the hash of another. Otherwise, changing one comment line would change
	// whom it trusts.
	swapped := *p
	swapped.Set = &tlog.PolicySet{Number: 2, Hash: ledger.Sum(links[1].Document)}
	trust, err := verify.NewTrust(&swapped, ledgertest.Start)
	testkit.Check(t, err)
	if _, err := trust.Follow(c.ProvenChain(links, sets[len(sets)-1])); codeOf(err) != reason.BadPolicy {
		t.Errorf("another set's hash: %v", err)
	}
	trust, err = verify.NewTrust(p, ledgertest.Start)
	testkit.Check(t, err)
	for what, x := range map[string]struct {
		links []ledger.MemberSetLink
		want  reason.Code
	}{
		"none":         {links[:0], reason.MemberSetUnknown},
		"later only":   {links[2:], reason.MemberSetUnknown},
		"one left out": {append(slices.Clone(links[:1]), links[2:]...), reason.MemberSetNotNext},
		"unsigned": {append(slices.Clone(links[:1]), ledger.MemberSetLink{
			Document:   links[1].Document,
			Signatures: []ledger.MemberSignature{},
		}), reason.MemberSetSignatures},
	} {
		if _, err := trust.Follow(&ledger.MemberChain{Links: x.links}); codeOf(err) != x.want {
			t.Errorf("%s: %v, want %s", what, err, x.want)
		}
	}
	// The previous set finalises the block that changes the members. Its epoch proves the new set, and that of an
	// earlier set does not.
	if _, err := trust.Follow(c.ProvenChain(links[:4], sets[2])); err != nil {
		t.Errorf("with the previous set's epoch: %v", err)
	}
	for what, way := range map[string]*ledger.MemberChain{
		"no epoch":                            {Links: links[:4]},
		"a malformed epoch":                   {Links: links[:4], Epoch: []byte{1}},
		"an epoch of another set":             {Links: links[:4], Epoch: c.ProvenChain(links[:3], sets[3]).Epoch},
		"an epoch cosigned by an earlier set": {Links: links[:4], Epoch: c.ProvenChain(links[:4], sets[0]).Epoch},
	} {
		if _, err := trust.Follow(way); codeOf(err) != reason.MemberSetNotCurrent {
			t.Errorf("%s: %v", what, err)
		}
	}
}

// TestReceiptCarriesMemberSets checks that a newer set's receipt that includes the links verifies offline under an old
// policy.
func TestReceiptCarriesMemberSets(t *testing.T) {
	c, sets, links := succession(t)
	last := sets[len(sets)-1]
	entry := []byte("no entry, and Entry does not mind")
	root := tlog.LeafHash(entry)
	cp := tlog.Checkpoint{Origin: last.Origin(0), Size: 1, Root: root}
	sigs := []tlog.Signature{tlog.SignCheckpoint(cp, cp.Origin, c.Key("ca-b/log"))}
	for _, name := range []string{"ca-b", "ca-d", "ca-e", "ca-f"} {
		key := name + "/cosigning"
		if name == "ca-b" {
			key += "-2"
		}
		sigs = append(sigs, tlog.Cosign(cp, last.CosignerName(name), 1, c.Key(key)))
	}
	receipt := func(carried []ledger.MemberSetLink) []byte {
		x := ledger.ReceiptExtra{Version: 1, Before: entry, After: []byte{}}
		if len(carried) > 0 {
			x.SetMemberChain(c.ProvenChain(carried, last))
		}
		return (&tlog.Proof{Extra: ledger.Encode(x), Index: 0, Note: tlog.FormatNote(cp, sigs)}).Format()
	}
	trust, err := verify.NewTrust(sets[1].PolicyUntil(0, 0), ledgertest.Start)
	testkit.Check(t, err)
	if _, _, _, err := verify.Entry(trust, receipt(links[1:]), nil); err != nil {
		t.Error(err)
	}
	if _, _, _, err := verify.Entry(trust, receipt(nil), nil); codeOf(err) != reason.QuorumNotReached {
		t.Errorf("without links: %v", err)
	}
	if _, _, _, err := verify.Entry(trust, receipt(links[2:]), nil); codeOf(err) != reason.MemberSetUnknown {
		t.Errorf("with links that start too late: %v", err)
	}
	newest, err := verify.NewTrust(last.PolicyUntil(0, 0), ledgertest.Start)
	testkit.Check(t, err)
	junk := receipt([]ledger.MemberSetLink{{Document: []byte{1}, Signatures: []ledger.MemberSignature{}}})
	if _, _, _, err := verify.Entry(newest, junk, nil); err != nil {
		t.Errorf("unneeded links made a good receipt fail: %v", err)
	}
	if _, _, _, err := verify.Entry(trust, junk, nil); err == nil {
		t.Errorf("junk: %v", err)
	}

	// A client that has followed the members can add the links for offline verifiers. It leaves other receipts
	// unchanged.
	followed, err := trust.Follow(c.ProvenChain(links, last))
	testkit.Check(t, err)
	portable := followed.Portable(receipt(nil))
	for what, x := range map[string]*verify.Trust{"the older": trust, "the newest": newest} {
		if _, _, _, err := verify.Entry(x, portable, nil); err != nil {
			t.Errorf("a portable receipt by %s policy: %v", what, err)
		}
	}
	if !bytes.Equal(portable, receipt(links[1:])) {
		t.Error("the receipt has links from before the policy's set")
	}
	for what, x := range map[string]*verify.Trust{
		"no change was followed":          trust,
		"the policy's own members signed": newest,
	} {
		if !bytes.Equal(x.Portable(receipt(nil)), receipt(nil)) {
			t.Errorf("%s, but the receipt changed", what)
		}
	}

	// A receipt by the policy's own members needs no links, unless it comes with a status proof by later members.
	old, status := c.ProvenChain(links[:2], sets[1]).Epoch, receipt(nil)
	if !bytes.Equal(followed.Portable(old, old), old) {
		t.Error("the receipt changed, although the policy's members signed both proofs")
	}
	with := followed.Portable(old, status)
	if _, _, _, err := verify.Entry(trust, with, nil); err != nil {
		t.Errorf("an old receipt with a status proof by later members: %v", err)
	}
	if _, _, _, err := verify.Entry(trust.FollowReceipt(with), status, nil); err != nil {
		t.Errorf("the accompanying status proof: %v", err)
	}
	if !bytes.Equal(followed.Portable([]byte("none")), []byte("none")) {
		t.Error("Portable changed a file that is not a receipt")
	}
}
