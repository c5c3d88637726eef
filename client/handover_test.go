package client_test

import (
	"encoding/hex"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/ledger/wire"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify"
)

// serveMemberSets starts a node that serves the given member sets and epoch.
func serveMemberSets(t *testing.T, way *ledger.MemberChain) *httptest.Server {
	node := httptest.NewServer(memberSetHandler(way))
	t.Cleanup(node.Close)
	return node
}

func memberSetHandler(way *ledger.MemberChain) http.HandlerFunc {
	var reported wire.Records
	for i, l := range way.Links {
		rec := record.StoredMemberSet{
			Document: l.Document, Signatures: l.Signatures, LogIndex: uint64(1 + i), From: uint64(i),
		}
		reported.Records = append(reported.Records, wire.Record{
			Key:   fmt.Sprintf("%016x", 1+i),
			Value: hex.EncodeToString(ledger.Encode(rec)),
		})
	}
	return func(w http.ResponseWriter, r *http.Request) {
		if strings.HasSuffix(r.URL.Path, "/epoch") {
			_, _ = w.Write(way.Epoch)
			return
		}
		_ = json.NewEncoder(w).Encode(reported)
	}
}

// TestMembersChangeBetweenRequests covers a change of members between a node's list of member sets and its newest
// epoch.
func TestMembersChangeBetweenRequests(t *testing.T) {
	c := ledgertest.BootstrapGoverned(21, 4, 1)
	sets := []*ledger.MemberSet{c.Set}
	links := []ledger.MemberSetLink{{Document: ledger.Encode(c.Set), Signatures: []ledger.MemberSignature{}}}
	for i, edit := range []func(*ledger.MemberSet){c.Joins("ca-e"), ledgertest.Leaves("ca-a")} {
		links = append(links, c.SignedByAll(sets[i], c.After(sets[i], edit)))
		m, err := ledger.ParseMemberSet(links[i+1].Document)
		if err != nil {
			t.Fatal(err)
		}
		sets = append(sets, m)
	}
	before := memberSetHandler(c.ProvenChain(links[:2], sets[1]))
	after := memberSetHandler(c.ProvenChain(links, sets[2]))
	asked := 0
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if asked++; asked == 1 {
			before(w, r)
			return
		}
		after(w, r)
	}))
	defer node.Close()
	k, err := client.New(client.Config{
		Nodes:  []string{node.URL},
		Policy: c.Set.PolicyUntil(0, 0),
		Now:    func() time.Time { return ledgertest.Start },
	})
	if err != nil {
		t.Fatal(err)
	}
	if err := k.Members().Follow(t.Context()); err != nil || k.Trust().Members().Number != 3 {
		t.Errorf("%v", err)
	}
}

// TestWithdrawnMemberSetIsSkipped checks that the client asks the next node if one reports a member change that was
// signed but never took effect.
func TestWithdrawnMemberSetIsSkipped(t *testing.T) {
	c := ledgertest.BootstrapGoverned(21, 4, 1)
	first := ledger.MemberSetLink{Document: ledger.Encode(c.Set), Signatures: []ledger.MemberSignature{}}
	inForce := []ledger.MemberSetLink{first, c.SignedByAll(c.Set, c.After(c.Set, ledgertest.Leaves("ca-a")))}
	honest := c.ProvenChain(inForce, c.Set)
	liar := &ledger.MemberChain{
		Links: []ledger.MemberSetLink{first, c.SignedByAll(c.Set, c.After(c.Set, c.Joins("ca-e")))},
		Epoch: honest.Epoch,
	}
	k, err := client.New(client.Config{
		Nodes:    []string{serveMemberSets(t, liar).URL, serveMemberSets(t, honest).URL},
		Patience: time.Hour,
		Policy:   c.Set.PolicyUntil(0, 0),
		Now:      func() time.Time { return ledgertest.Start },
	})
	if err != nil {
		t.Fatal(err)
	}
	if err := k.Members().Follow(t.Context()); codeOf(err) != reason.MemberSetNotCurrent || k.Trust().Members() != nil {
		t.Errorf("%v; it trusts %+v", err, k.Trust().Members())
	}
	set, _, err := k.Members().Current(t.Context())
	if err != nil || ledger.Sum(ledger.Encode(set)) != ledger.Sum(inForce[1].Document) {
		t.Errorf("%+v, %v", set, err)
	}
}

// TestUnknownUsesCurrentMembers covers a policy of four members in a consortium that now has seven. Three members must
// sign an absence, whatever the policy says and whichever node is asked first.
func TestUnknownUsesCurrentMembers(t *testing.T) {
	c := ledgertest.BootstrapGoverned(21, 4, 3)
	set, links := c.Set, []ledger.MemberSetLink{
		{Document: ledger.Encode(c.Set), Signatures: []ledger.MemberSignature{}},
	}
	for _, name := range []string{"ca-e", "ca-f", "ca-g"} {
		link := c.SignedByAll(set, c.After(set, c.Joins(name)))
		next, err := ledger.ParseMemberSet(link.Document)
		if err != nil {
			t.Fatal(err)
		}
		set, links = next, append(links, link)
	}
	way := c.ProvenChain(links, set)
	epoch, err := tlog.ParseProof(way.Epoch)
	if err != nil {
		t.Fatal(err)
	}
	cp, _, err := tlog.ParseNote(epoch.Note)
	if err != nil {
		t.Fatal(err)
	}
	der := c.Device("ACME-never", "acme-cells.example", 0)
	cert, err := profile.Read(der)
	if err != nil {
		t.Fatal(err)
	}
	unknown := []ledger.CertificateName{{Key: ledger.Sum(cert.SPKI), Certificate: ledger.Sum(der)}}
	says := func(member string) string {
		statement := ledger.AbsenceStatement{
			Member: set.ByName(member).Number, Size: cp.Size, Root: cp.Root, Absent: unknown,
		}
		absence, err := statement.Sign(c.Signer(member + "/responder"))
		if err != nil {
			t.Fatal(err)
		}
		others := memberSetHandler(way)
		node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if strings.HasSuffix(r.URL.Path, "/certificates") {
				_ = json.NewEncoder(w).Encode(wire.CertificateIndexes{
					LogIndexes: []*uint64{nil}, Absence: absence, Epoch: string(way.Epoch),
				})
				return
			}
			others(w, r)
		}))
		t.Cleanup(node.Close)
		return node.URL
	}
	e, f, a := says("ca-e"), says("ca-f"), says("ca-a")
	for _, x := range []struct {
		nodes   []string
		unknown bool
	}{{[]string{e, f}, false}, {[]string{a, e}, false}, {[]string{e, f, a}, true}} {
		k, err := client.New(client.Config{
			Nodes:    x.nodes,
			Patience: time.Hour,
			Policy:   c.Set.PolicyUntil(0, 0),
			Now:      func() time.Time { return ledgertest.Start },
		})
		if err != nil {
			t.Fatal(err)
		}
		places, err := k.Lookup(t.Context(), [][]byte{der}, func(*verify.Epoch) error { return nil })
		if err != nil || len(places[0].Absent) != len(x.nodes) || places[0].Needed != 3 ||
			places[0].Unknown() != x.unknown {
			t.Errorf("%d members of seven: %+v, %v", len(x.nodes), places, err)
		}
	}
}

// TestHandoverEnds checks that the client trusts the previous members until the new ones have cosigned, for at most an
// hour, and never after the policy expires.
func TestHandoverEnds(t *testing.T) {
	c := ledgertest.BootstrapGoverned(21, 4, 0)
	document := c.After(c.Set, ledgertest.Leaves("ca-a"))
	next, err := ledger.ParseMemberSet(document)
	if err != nil {
		t.Fatal(err)
	}
	note := func(m *ledger.MemberSet, size uint64) []byte {
		cp := tlog.Checkpoint{Origin: m.Origin(0), Size: size, Root: ledger.Hash{byte(size)}}
		sigs := []tlog.Signature{tlog.SignCheckpoint(cp, cp.Origin, c.Key("ca-b/log"))}
		for _, x := range m.Members {
			sigs = append(sigs,
				tlog.Cosign(cp, m.CosignerName(x.Name), uint64(ledgertest.Start.Unix()), c.Key(x.Name+"/cosigning")))
		}
		return tlog.FormatNote(cp, sigs)
	}
	// alone returns a checkpoint by a quorum of the old set that is not a quorum of the new one.
	single := func(size uint64) []byte {
		cp := tlog.Checkpoint{Origin: c.Set.Origin(0), Size: size, Root: ledger.Hash{byte(size)}}
		sigs := []tlog.Signature{tlog.SignCheckpoint(cp, cp.Origin, c.Key("ca-b/log"))}
		for _, name := range []string{"ca-a", "ca-b", "ca-c"} {
			sigs = append(sigs,
				tlog.Cosign(cp, c.Set.CosignerName(name), uint64(ledgertest.Start.Unix()), c.Key(name+"/cosigning")))
		}
		return tlog.FormatNote(cp, sigs)
	}
	first := ledger.MemberSetLink{Document: ledger.Encode(c.Set), Signatures: []ledger.MemberSignature{}}
	node := serveMemberSets(t, c.ProvenChain([]ledger.MemberSetLink{first, c.SignedByAll(c.Set, document)}, c.Set))
	for name, x := range map[string]struct {
		after  time.Duration // since the client learned of the new set
		signed bool          // whether the client has seen the new quorum sign
		want   reason.Code
	}{
		"at once":                      {0, false, 0},
		"within the hour":              {time.Hour - time.Second, false, 0},
		"after an hour":                {time.Hour, false, reason.QuorumNotReached},
		"after the new members signed": {time.Second, true, reason.QuorumNotReached},
		"after the policy expired":     {48 * time.Hour, false, reason.PolicyExpired},
	} {
		t.Run(name, func(t *testing.T) {
			now := ledgertest.Start
			k, err := client.New(client.Config{
				Nodes:  []string{node.URL},
				Policy: c.Set.PolicyUntil(0, now.Add(24*time.Hour).Unix()),
				Now:    func() time.Time { return now },
			})
			if err != nil {
				t.Fatal(err)
			}
			if err := k.Members().Follow(t.Context()); err != nil {
				t.Fatal(err)
			}
			if _, err := k.Verify(single(7)); err != nil {
				t.Fatalf("the height of the change itself: %v", err)
			}
			if x.signed {
				if _, err := k.Verify(note(next, 8)); err != nil {
					t.Fatal(err)
				}
			}
			now = now.Add(x.after)
			if _, err := k.Verify(single(9)); codeOf(err) != x.want {
				t.Errorf("%v, want %s", err, x.want)
			}
			if _, err := k.Verify(note(next, 10)); x.want != reason.PolicyExpired && err != nil {
				t.Errorf("the new members: %v", err)
			}
		})
	}
}

// TestUnsignedCheckpointsCauseOneLookup checks that only the first of many checkpoints without cosignatures makes the
// client look for newer members. Each lookup could wait for an unresponsive node.
func TestUnsignedCheckpointsCauseOneLookup(t *testing.T) {
	c := ledgertest.BootstrapGoverned(21, 4, 1)
	asked := 0
	tell := memberSetHandler(c.ProvenChain([]ledger.MemberSetLink{
		{Document: ledger.Encode(c.Set), Signatures: []ledger.MemberSignature{}},
	}, c.Set))
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { asked++; tell(w, r) }))
	defer node.Close()
	p := c.Set.PolicyUntil(0, 0)
	k, err := client.New(client.Config{
		Nodes: []string{node.URL}, Policy: p, Now: func() time.Time { return ledgertest.Start },
	})
	if err != nil {
		t.Fatal(err)
	}
	v, once := k.Following(t.Context()), 0
	for size := range uint64(10) {
		cp := tlog.Checkpoint{Origin: p.Origin, Size: 1 + size}
		_, err := v.Verify(tlog.FormatNote(cp, []tlog.Signature{tlog.SignCheckpoint(cp, cp.Origin, c.Key("ca-a/log"))}))
		if err == nil {
			t.Fatal("the checkpoint was accepted")
		}
		if size == 0 {
			once = asked
		}
	}
	if once == 0 || asked != once {
		t.Errorf("asked %d times for the first, %d for ten", once, asked)
	}
}
