package audit_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/client/audit"
	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify"
)

// TestHonestConsortiumRaisesNoAlarm runs several rounds, and checks that each continues the copy where the last one
// ended.
func TestHonestConsortiumRaisesNoAlarm(t *testing.T) {
	w := newWorld(t)
	first := w.publish(w.log, "ACME-1")
	w.publish(w.log, "ACME-2")
	w.want()
	w.revoke(w.log, "ACME-1", first)
	w.publish(w.log, "ACME-3")
	w.want()
	w.advance(5 * time.Minute)
	w.want()
	r := w.report()
	if r.Log.Entries != uint64(len(w.log.Entries)) || r.Checked.Blocks != 5 || r.Checked.Rounds != 3 ||
		r.Checked.Checkpoints != 12 || r.Checked.Answers == 0 || r.Checked.Proofs != r.Checked.Answers {
		t.Errorf("%+v", r.Checked)
	}
	for _, o := range r.Organisations {
		if o.Name == "acme-cells" &&
			(o.Published != 3 || o.Revoked != 1 || len(o.Namespaces) != 2 || o.Namespaces[0].Published != 3) {
			t.Errorf("%+v", o)
		}
	}
}

// TestRevokedReportedAsGood checks that a responder's fresh answer of good for a revoked certificate raises an alarm.
func TestRevokedReportedAsGood(t *testing.T) {
	w := newWorld(t)
	index := w.publish(w.log, "ACME-1")
	before := w.log.Fork()
	w.revoke(w.log, "ACME-1", index)
	before.Cosign(w.now, members...) // its outdated state gets a current time
	w.nodes[2].ocspLog = before
	got := w.want(reason.WrongGood)
	if a := got[0]; a.LogIndex == nil || *a.LogIndex != index || !strings.HasPrefix(a.Subject, w.nodes[2].server.URL) {
		t.Errorf("%+v", a)
	}
	// The evidence is the responder's own signed answer, which anybody can verify.
	answer, err := verify.ParseOCSP(w.evidence(got[0].Evidence[0]), w.evidence(got[0].Evidence[1]), nil)
	if err != nil {
		t.Fatal(err)
	}
	if m, err := answer.Signer(w.c.Set); err != nil || m.Name != "ca-c" || answer.Reported != verify.OCSPGood {
		t.Errorf("%v says %v (%v)", m, answer.Reported, err)
	}
	// The alarm stays after the responder is fixed, and is not raised again.
	w.nodes[2].ocspLog = w.log
	w.advance(time.Minute)
	w.want(reason.WrongGood)
	if n := bytes.Count(w.evidence("alarms.jsonl"), []byte("\n")); n != 1 {
		t.Errorf("%d lines of alarms", n)
	}
}

// TestLongRound checks that an answer's time is compared with the time of its arrival. A round can take longer than the
// allowed clock skew.
func TestLongRound(t *testing.T) {
	w := newWorld(t)
	index := w.publish(w.log, "ACME-1")
	before := w.log.Fork()
	w.revoke(w.log, "ACME-1", index)
	w.nodes[2].ocspLog = before
	late := false
	w.cfg.HTTP = &http.Client{Transport: roundTripFunc(func(r *http.Request) (*http.Response, error) {
		if !late && r.URL.Path == "/ocsp" {
			late = true
			w.advance(6*time.Minute, before)
		}
		return http.DefaultTransport.RoundTrip(r)
	})}
	w.want(reason.WrongGood)
}

type roundTripFunc func(*http.Request) (*http.Response, error)

func (t roundTripFunc) RoundTrip(r *http.Request) (*http.Response, error) { return t(r) }

// TestIssuedCertificatesAreSampled checks that the auditor checks every member's status proofs for CA-issued
// certificates, and the OCSP answers of the members that the CA has authorised.
func TestIssuedCertificatesAreSampled(t *testing.T) {
	w := newWorld(t)
	a, ctx := w.c.Authority("acme-ca"), context.Background()
	org := ledgertest.Registered(w.log.Records(ctx, record.KindOrg, nil, nil),
		func(o *record.Org) string { return o.Name })["acme-cells"]
	names := ledgertest.Registered(w.log.Records(ctx, record.KindNamespace, nil, nil),
		func(n *record.GrantedNamespace) string { return n.Value })
	w.block(w.log, facts, w.tx([][]byte{w.c.Register(a, "acme-ca", org, names["ACME-"], names[dns])},
		"acme-cells/admin-1", "acme-cells/admin-2"))
	index := w.block(w.log, facts,
		w.tx([][]byte{a.PublishBy(w.c.Issue(a, 100, "ACME-1", dns, "device/ACME-1"))}, "device/ACME-1"))
	w.want()
	if r := w.report(); r.Checked.Answers == 0 || r.Checked.Proofs == 0 {
		t.Errorf("%+v", r.Checked)
	}
	w.nodes[1].by = a
	w.want()
	if r := w.report(); r.Checked.Answers == 0 {
		t.Errorf("%+v", r.Checked)
	}
	before := w.log.Fork()
	w.revoke(w.log, "ACME-1", index)
	w.advance(20*time.Minute, before)
	w.nodes[1].ocspLog = before
	w.want(reason.WrongGood)
}

// TestWrongOCSPAnswers covers unknown for a published certificate, an answer by a non-member, a stale answer, and a
// revocation that is not final.
func TestWrongOCSPAnswers(t *testing.T) {
	testtier.Soak(t)
	t.Run("unknown", func(t *testing.T) {
		w := newWorld(t)
		empty := w.log.Fork()
		w.publish(w.log, "ACME-1")
		empty.Cosign(w.now, members...)
		w.nodes[1].ocspLog = empty
		w.want(reason.WrongAnswer)
	})
	t.Run("nobody's", func(t *testing.T) {
		w := newWorld(t)
		w.publish(w.log, "ACME-1")
		w.nodes[1].key = "acme-cells/line"
		w.want(reason.AnswerRefused)
		w.nodes[1].key = "ca-b/responder"
		w.want()
	})
	t.Run("old", func(t *testing.T) {
		w := newWorld(t)
		w.publish(w.log, "ACME-1")
		old := w.log.Fork()
		w.advance(20 * time.Minute)
		w.nodes[1].ocspLog = old
		w.want(reason.AnswerRefused)
	})
	t.Run("not final", func(t *testing.T) {
		w := newWorld(t)
		index := w.publish(w.log, "ACME-1")
		ahead := w.log.Fork()
		w.revoke(ahead, "ACME-1", index)
		w.nodes[1].ocspLog = ahead
		w.advance(time.Second)
		ahead.Cosign(w.now, "ca-b") // no other member has signed it
		w.want(reason.WrongAnswer)
	})
}

// TestStatusChangeDuringRound checks that a responder is not accused if it proves a newer state than its node has
// shown. One certificate is resumed and another revoked.
func TestStatusChangeDuringRound(t *testing.T) {
	w := newWorld(t)
	index := w.publish(w.log, "ACME-1")
	second := w.publish(w.log, "ACME-2")
	w.setStatus(w.log, "ACME-1", index, ledger.Suspend, ledger.CertificateHold)
	w.want()
	ahead := w.log.Fork()
	w.setStatus(ahead, "ACME-1", index, ledger.Resume, ledger.RemoveFromCRL)
	w.revoke(ahead, "ACME-2", second)
	for _, m := range w.nodes {
		m.ocspLog = ahead
		w.serves(m, ahead)
	}
	w.advance(time.Second, ahead)
	w.want()
	w.advance(11*time.Minute, ahead) // otherwise the copy falls far behind, because it cannot continue
	w.want()
	if r := w.report(); r.Checked.NotCompared == 0 {
		t.Errorf("%+v", r.Checked)
	}
	for _, m := range w.nodes {
		m.served = w.log
	}
	ahead.Cosign(w.now, "ca-b") // one member's cosignature is not a proof
	w.want(reason.WrongGood, reason.WrongGood, reason.WrongGood, reason.WrongGood)
}

// TestTileFailureAccusesNobody resumes a certificate during a round, and fails the requests that would link the
// members' proofs to the log.
func TestTileFailureAccusesNobody(t *testing.T) {
	w := newWorld(t)
	index := w.publish(w.log, "ACME-1")
	w.setStatus(w.log, "ACME-1", index, ledger.Suspend, ledger.CertificateHold)
	w.want()
	ahead := w.log.Fork()
	w.setStatus(ahead, "ACME-1", index, ledger.Resume, ledger.RemoveFromCRL)
	for _, m := range w.nodes {
		m.ocspLog = ahead
		w.serves(m, ahead)
	}
	w.advance(time.Second, ahead)
	w.cfg.HTTP = &http.Client{Transport: roundTripFunc(func(r *http.Request) (*http.Response, error) {
		if strings.Contains(r.URL.Path, "/tile/") {
			return nil, errors.New("the connection was reset")
		}
		return http.DefaultTransport.RoundTrip(r)
	})}
	w.want(reason.EntriesRefused, reason.EntriesRefused, reason.EntriesRefused, reason.EntriesRefused)
}

// TestTileFailureDoesNotExcuseLie has a node answer good with a proof of revocation, and abort the requests that would
// link that proof to the log. The node is still accused.
func TestTileFailureDoesNotExcuseLie(t *testing.T) {
	w := newWorld(t)
	index := w.publish(w.log, "ACME-1")
	before := w.log.Fork()
	w.revoke(w.log, "ACME-1", index)
	w.want()
	w.advance(20*time.Minute, before) // after this time, no answer may predate the revocation
	ahead := w.log.Fork()
	w.publish(ahead, "ACME-2")
	w.nodes[1].ocspLog, w.nodes[1].proofLog = before, ahead
	w.cfg.HTTP = &http.Client{Transport: roundTripFunc(func(r *http.Request) (*http.Response, error) {
		if strings.Contains(r.URL.Path, "/tile/") {
			return nil, errors.New("the connection was reset")
		}
		return http.DefaultTransport.RoundTrip(r)
	})}
	w.want(reason.EntriesRefused, reason.WrongGood)
}

// TestOlderCheckpoint checks that an alarm is raised for a node whose checkpoint is older than its own earlier one, and
// than the others'.
func TestOlderCheckpoint(t *testing.T) {
	w := newWorld(t)
	w.publish(w.log, "ACME-1")
	old := w.log.Fork()
	w.publish(w.log, "ACME-2")
	w.want()
	w.nodes[3].served, w.nodes[3].ocspLog = old, old
	w.want(reason.WentBack)
	w.advance(2*time.Minute, old)
	got := w.want(reason.WentBack, reason.NodeBehind)
	for _, name := range got[0].Evidence {
		if _, err := w.c.Policy().Verify(w.evidence(name)); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
	// The alarm for lagging ends by itself.
	w.nodes[3].served, w.nodes[3].ocspLog = w.log, w.log
	w.advance(time.Second)
	w.want(reason.WentBack)
}

// TestStaleCheckpoint covers a checkpoint that nobody renews, and a node that serves one that the others have renewed.
func TestStaleCheckpoint(t *testing.T) {
	w := newWorld(t)
	w.publish(w.log, "ACME-1")
	old := w.log.Fork()
	w.want()
	w.now = w.now.Add(11 * time.Minute)
	w.want(reason.CosignaturesOld, reason.MemberSilent, reason.MemberSilent, reason.MemberSilent, reason.MemberSilent,
		reason.AnswerRefused, reason.AnswerRefused, reason.AnswerRefused, reason.AnswerRefused)
	w.advance(time.Second)
	w.want()
	w.nodes[0].served = old
	w.want(reason.NodeBehind)
}

// TestSilentMember checks that an alarm is raised for a member that stops cosigning.
func TestSilentMember(t *testing.T) {
	w := newWorld(t)
	w.publish(w.log, "ACME-1")
	w.want()
	w.now = w.now.Add(11 * time.Minute)
	w.log.Cosign(w.now, members[:3]...)
	if got := w.want(reason.MemberSilent); got[0].Subject != "ca-d" {
		t.Errorf("%+v", got[0])
	}
}

func TestFutureCosignatureDoesNotHideSilence(t *testing.T) {
	w := newWorld(t)
	w.publish(w.log, "ACME-1")
	w.log.Cosign(w.now, members[:3]...)
	w.nodes[0].change = func(path string, answer []byte) []byte {
		if !strings.HasSuffix(path, "/v1/main/checkpoint") {
			return answer
		}
		cp, sigs, err := tlog.ParseNote(answer)
		if err != nil {
			t.Error(err)
		}
		return tlog.FormatNote(cp,
			append(sigs, tlog.Cosign(cp, w.c.Set.CosignerName("ca-d"), uint64(w.now.AddDate(1, 0, 0).Unix()),
				w.c.Key("ca-d/cosigning"))))
	}
	w.want()
	w.now = w.now.Add(11 * time.Minute)
	w.log.Cosign(w.now, members[:3]...)
	if got := w.want(reason.MemberSilent); got[0].Subject != "ca-d" {
		t.Errorf("%+v", got[0])
	}
}

// TestNewCosigningKey checks that a member that cosigns with a new key is not reported as silent, although the
// auditor's policy has its old key and the other signatures are enough.
func TestNewCosigningKey(t *testing.T) {
	w := newWorld(t)
	w.publish(w.log, "ACME-1")
	w.want()
	w.log.Elect(w.change(w.log, w.c.Rotates("ca-d", 2, ledger.KeyCosigning)))
	w.publish(w.log, "ACME-2")
	w.want()
	w.advance(11 * time.Minute)
	w.want()
	for _, m := range w.report().Members {
		if m.Seen == nil || !m.Seen.Equal(w.now.Truncate(time.Second)) {
			t.Errorf("%s was last seen to cosign at %v, now it is %v", m.Name, m.Seen, w.now)
		}
	}
}

// TestNodeDown checks that an unreachable node raises an alarm until it answers, and affects nothing else.
func TestNodeDown(t *testing.T) {
	w := newWorld(t)
	w.publish(w.log, "ACME-1")
	w.nodes[0].down = true
	w.want(reason.NodeSilent)
	if r := w.report(); r.Log.Entries != uint64(len(w.log.Entries)) {
		t.Errorf("%d entries", r.Log.Entries)
	}
	w.nodes[0].down = false
	w.want()
	if r := w.report(); len(r.Cleared) != 1 {
		t.Errorf("%+v", r.Cleared)
	}
}

// TestFork checks that two logs that a colluding quorum has signed raise an alarm, whichever node shows the fork and
// whatever its length.
func TestFork(t *testing.T) {
	for _, x := range []struct {
		name    string
		between int // the fork's length minus the log's, in blocks
		node    int
		seen    bool // the auditor has followed the log past the fork point before it sees the fork
	}{
		{"same size", 0, 1, false},
		{"shorter", -1, 2, false},
		{"longer", 1, 3, false},
		{"longer, on the first node", 1, 0, false},
		{"longer than the copy", 1, 3, true},
		{"shorter than the copy", -1, 3, true},
	} {
		t.Run(x.name, func(t *testing.T) {
			w := newWorld(t)
			w.publish(w.log, "ACME-1")
			w.want()
			fork := w.log.Fork()
			w.publish(fork, "ACME-66")
			for range max(0, x.between) {
				w.publish(fork, "ACME-67")
			}
			for range 1 - min(0, x.between) {
				w.publish(w.log, "ACME-2")
			}
			w.advance(time.Second, fork)
			if x.seen {
				w.want()
			}
			m := w.nodes[x.node]
			m.served, m.ocspLog = fork, fork
			got := w.round()
			var split []int
			for i, a := range got {
				switch a.Code {
				case reason.SplitView:
					split = append(split, i)
				case reason.WentBack: // a shorter fork also goes back
				default:
					t.Errorf("%+v: it follows from the fork", a)
				}
			}
			if len(split) == 0 {
				t.Fatalf("%+v", got)
			}
			a := got[split[0]]
			notes := map[string]*tlog.Verified{}
			for _, name := range a.Evidence[:2] {
				v, err := w.c.Policy().Verify(w.evidence(name))
				if err != nil {
					t.Fatalf("%s: %v", name, err)
				}
				notes[name] = v
			}
			if len(notes) != 2 || notes[a.Evidence[0]].Root == notes[a.Evidence[1]].Root {
				t.Errorf("the two notes do not contradict each other: %+v", notes)
			}
		})
	}
}

// TestCosignedInvalidEntry checks that an alarm is raised for an entry that all members cosigned although the rules
// refuse it.
func TestCosignedInvalidEntry(t *testing.T) {
	w := newWorld(t)
	w.publish(w.log, "ACME-1")
	w.want()
	eyes := ledgertest.Blind{Facts: facts, See: ledgertest.AsIfNamed("acme-2." + dns)}
	index := w.block(w.log, eyes, w.tx([][]byte{ledgertest.Publish(w.c.Device("ACME-2", other, 0))}, "acme-cells/line"))
	last := w.publish(w.log, "ACME-3")
	got := w.want(reason.AgainstRules)
	a := got[0]
	if *a.LogIndex != index || a.Rule != reason.NameNotOwned ||
		!strings.Contains(a.Text, reason.Of(reason.NameNotOwned).Sentence) {
		t.Errorf("%+v", a)
	}
	// The evidence is complete: it has the entry, and the proof that a quorum cosigned it.
	pub, err := verify.Receipt(w.c.Policy(), w.evidence(a.Evidence[1]), w.evidence(a.Evidence[0]))
	if err != nil || pub.LogIndex != index {
		t.Errorf("entry %+v: %v", pub, err)
	}
	_, _, entry, err := verify.Entry(w.c.Policy(), w.evidence(a.Evidence[2]), nil)
	if err != nil || !bytes.Equal(entry, w.log.Entries[index-1]) {
		t.Errorf("its transaction: %v", err)
	}
	if r := w.report(); r.Log.Entries <= last || r.Checked.Operations == 0 {
		t.Errorf("the copy did not continue: %+v", r.Log)
	}
	w.advance(time.Minute)
	w.want(reason.AgainstRules)
}

// TestCosignedEntriesThatDoNotFold checks that the auditor reports that it cannot follow the log past such entries, and
// still compares checkpoints.
func TestCosignedEntriesThatDoNotFold(t *testing.T) {
	w := newWorld(t)
	w.publish(w.log, "ACME-1")
	w.want()
	n := len(w.log.Entries)
	again := w.log.Entries[n-3:] // repeat the last block
	w.log.AppendUnchecked(again...)
	w.advance(time.Second)
	got := w.want(reason.LogDoesNotFold)
	if *got[0].LogIndex != uint64(n) {
		t.Errorf("%+v", got[0])
	}
	w.log.AppendUnchecked(again...)
	w.advance(time.Second)
	w.want(reason.LogDoesNotFold)
	if r := w.report(); r.Log.Halted == "" || r.Log.Entries != uint64(n) {
		t.Errorf("%+v", r.Log)
	}
	// Clearing the alarm does not remove its cause.
	if err := audit.Clear(w.fs, w.cfg.Dir, got[0].Number, "the members were asked", w.cfg.Now, w.cfg.Log); err != nil {
		t.Fatal(err)
	}
	if anew := w.want(reason.LogDoesNotFold); anew[0].Number == got[0].Number {
		t.Errorf("%+v", anew[0])
	}
}

// TestEntriesDoNotMatchCheckpoint checks that a node is reported if its entries or tiles do not match its checkpoint,
// and that the auditor uses the other nodes.
func TestEntriesDoNotMatchCheckpoint(t *testing.T) {
	w := newWorld(t)
	w.publish(w.log, "ACME-1")
	w.nodes[0].change = func(path string, answer []byte) []byte {
		if strings.Contains(path, "/tile/entries/") {
			answer[len(answer)-1] ^= 1
		}
		return answer
	}
	w.want(reason.EntriesRefused)
	if r := w.report(); r.Log.Entries != uint64(len(w.log.Entries)) {
		t.Errorf("%d entries", r.Log.Entries)
	}
}

// TestInvalidCheckpoint covers a checkpoint without a quorum, and one from the future.
func TestInvalidCheckpoint(t *testing.T) {
	w := newWorld(t)
	w.publish(w.log, "ACME-1")
	single := w.log.Fork()
	w.nodes[0].served = single
	single.Cosign(w.now, "ca-a", "ca-b")
	w.want(reason.CheckpointRefused)
	single.Cosign(w.now.Add(time.Hour), members...)
	w.want(reason.CheckpointRefused)
}

// TestOversizedEvidenceIsTruncated checks that the auditor keeps no more of an answer than the size of the largest
// valid one.
func TestOversizedEvidenceIsTruncated(t *testing.T) {
	w := newWorld(t)
	w.publish(w.log, "ACME-1")
	garbage := bytes.Repeat([]byte("a page\n"), 1<<20)
	for _, x := range []struct {
		path string
		want reason.Code
		most int
	}{
		{"/v1/main/checkpoint", reason.CheckpointRefused, tlog.MaxNote},
		{"/v1/main/status/", reason.WrongStatusProof, tlog.MaxProof},
	} {
		w.nodes[0].change = func(path string, answer []byte) []byte {
			if strings.HasPrefix(path, x.path) {
				return garbage
			}
			return answer
		}
		a := w.want(x.want)[0]
		info, err := w.fs.Stat(w.cfg.Dir + "/" + a.Evidence[0])
		if err != nil || info.Size() == 0 || info.Size() > int64(x.most) {
			t.Errorf("%s: more than %d bytes are kept (%v)", x.want, x.most, err)
		}
	}
}

// TestForkInProofs covers a node that serves the true log, but proves statuses with another log that a quorum has
// signed.
func TestForkInProofs(t *testing.T) {
	w := newWorld(t)
	index := w.publish(w.log, "ACME-1")
	fork := w.log.Fork()
	w.publish(fork, "ACME-66")
	w.publish(w.log, "ACME-2")
	w.advance(time.Second, fork)
	w.nodes[1].change = w.proves(fork, index)
	w.want(reason.SplitView)
}

// TestLongerForkInProofs covers a forked log that is longer than the served one and lacks a revocation. If the node
// serves the fork's tiles, the auditor finds the contradiction immediately. Otherwise it finds it once the copy is
// equally long.
func TestLongerForkInProofs(t *testing.T) {
	for _, withheld := range []bool{false, true} {
		w := newWorld(t)
		index := w.publish(w.log, "ACME-1")
		fork := w.log.Fork()
		for range 3 {
			w.publish(fork, "ACME-66")
		}
		w.revoke(w.log, "ACME-1", index)
		w.advance(time.Second, fork)
		m := w.nodes[1]
		m.ocspLog = fork
		if !withheld {
			w.serves(m, fork)
			w.want(reason.SplitView, reason.WrongGood)
			continue
		}
		m.change = w.proves(fork, index)
		w.want(reason.EntriesRefused, reason.WrongGood)
		m.change, m.ocspLog = nil, w.log
		w.want(reason.WrongGood)
		for range 3 {
			w.publish(w.log, "ACME-2")
		}
		w.want(reason.SplitView, reason.WrongGood)
	}
}

// serves makes a member serve the entries of another log than its checkpoint's.
func (w *world) serves(m *member, log *ledgertest.Chronicle) {
	m.served = log
	m.change = func(path string, answer []byte) []byte {
		if strings.HasSuffix(path, "/v1/main/checkpoint") {
			head, _ := w.log.Head(context.Background())
			return head.Note
		}
		return answer
	}
}

// proves makes a member prove an entry's status with another log than the one that it serves.
func (w *world) proves(log *ledgertest.Chronicle, index uint64) func(path string, answer []byte) []byte {
	return func(path string, answer []byte) []byte {
		if strings.HasSuffix(path, fmt.Sprintf("/status/%d", index)) {
			s, err := log.Status(context.Background(), index)
			if err != nil {
				w.t.Error(err)
			}
			return s.Proof
		}
		return answer
	}
}

// TestAuditorFollowsMemberChanges checks that the auditor follows the member sets on the log, starting from its
// original policy.
func TestAuditorFollowsMemberChanges(t *testing.T) {
	w := newWorld(t)
	w.publish(w.log, "ACME-1")
	w.want()
	next := w.change(w.log,
		w.c.Rotates("ca-d", 2, ledger.KeyCosigning, ledger.KeyLog, ledger.KeyResponder, ledger.KeyGovernance))
	w.nodes[3].key = "ca-d/responder-2"
	w.want() // the previous members finalise this block
	w.log.Elect(next)
	w.publish(w.log, "ACME-2")
	w.want()
	w.advance(time.Second)
	w.want()
	if r := w.report(); len(r.Decisions) == 0 || r.Decisions[len(r.Decisions)-1].Vote == nil {
		t.Errorf("%+v", r.Decisions)
	}
}

// TestMemberSetNotOnLog covers a node that serves checkpoints of a member set that colluding keys signed correctly, but
// that is not on the log.
func TestMemberSetNotOnLog(t *testing.T) {
	w := newWorld(t)
	w.publish(w.log, "ACME-1")
	w.want()
	fork := w.log.Fork()
	next := w.change(fork, w.c.Rotates("ca-d", 2, ledger.KeyCosigning))
	posing := w.log.WithRecordsOf(fork)
	posing.Elect(next)
	posing.Cosign(w.now, members[1:]...) // only two of the four members on the log
	w.nodes[1].served = posing
	w.want(reason.OtherMemberSets)
}

// TestWithdrawnMembers covers a node that serves a checkpoint of a member set that was approved but never took effect.
// No cosigned epoch names that set.
func TestWithdrawnMembers(t *testing.T) {
	w := newWorld(t)
	w.publish(w.log, "ACME-1")
	w.want()
	fork := w.log.Fork()
	next := w.change(fork, w.c.Rotates("ca-d", 2, ledger.KeyCosigning))
	posing := w.log.WithRecordsOf(fork)
	posing.Elect(next)
	posing.Cosign(w.now, members[1:]...)
	w.nodes[1].served = posing
	w.nodes[1].change = func(path string, answer []byte) []byte {
		if strings.HasSuffix(path, "/epoch") {
			answer, _ = w.log.Epoch(t.Context())
		}
		return answer
	}
	w.want(reason.OtherMemberSets)
}

// TestWrongStatusProof covers a node that proves a wrong status with cosignatures of its own log.
func TestWrongStatusProof(t *testing.T) {
	w := newWorld(t)
	w.publish(w.log, "ACME-1")
	w.nodes[1].change = func(path string, answer []byte) []byte {
		if strings.Contains(path, "/status/") {
			answer[len(answer)/2] ^= 1
		}
		return answer
	}
	w.want(reason.WrongStatusProof)
}

// TestOldStatusProof covers a node that serves the current log, but proves a status from before the revocation or from
// long ago.
func TestOldStatusProof(t *testing.T) {
	w := newWorld(t)
	index := w.publish(w.log, "ACME-1")
	before := w.log.Fork()
	w.revoke(w.log, "ACME-1", index)
	w.nodes[1].change = w.proves(before, index)
	got := w.want(reason.WrongStatusProof)
	if *got[0].LogIndex != index || !strings.HasPrefix(got[0].Subject, w.cfg.Nodes[1]) {
		t.Errorf("%+v", got[0])
	}

	w = newWorld(t)
	index = w.publish(w.log, "ACME-1")
	before = w.log.Fork()
	w.nodes[1].change = w.proves(before, index)
	w.advance(10 * time.Minute)
	w.want()
	w.advance(time.Second)
	w.want(reason.WrongStatusProof)
}

// TestMembersChangeInRound covers a member that proves statuses with a key that took effect after the member served its
// checkpoint.
func TestMembersChangeInRound(t *testing.T) {
	w := newWorld(t)
	w.publish(w.log, "ACME-1")
	before := w.log.Fork()
	w.log.Elect(w.change(w.log, w.c.Rotates("ca-a", 2, ledger.KeyLog)))
	w.publish(w.log, "ACME-2")
	w.advance(time.Second, before)
	for _, m := range w.nodes {
		m.change = func(path string, answer []byte) []byte {
			if strings.HasSuffix(path, "/v1/main/checkpoint") {
				head, _ := before.Head(t.Context())
				return head.Note
			}
			return answer
		}
	}
	w.want()
	if r := w.report(); r.Log.Entries != uint64(len(before.Entries)) || r.Checked.Proofs == 0 {
		t.Errorf("%+v", r)
	}
}

func TestPolicyExpiryIsReportedEarly(t *testing.T) {
	w := newWorld(t)
	w.publish(w.log, "ACME-1")
	p := *w.cfg.Policy
	p.Expires = w.now.Add(29 * 24 * time.Hour).Unix()
	w.cfg.Policy = &p
	w.want(reason.PolicyExpiring)
	p.Expires = w.now.Add(31 * 24 * time.Hour).Unix()
	w.want()
}

// TestForkSeenOnceKeepsAlarm checks that the alarm survives if a node shows a fork only once, and the auditor is
// stopped in that round while it waits for other nodes.
func TestForkSeenOnceKeepsAlarm(t *testing.T) {
	w := newWorld(t)
	w.publish(w.log, "ACME-1")
	other := w.log.Fork()
	w.publish(w.log, "ACME-2")
	w.publish(other, "ACME-3")
	w.advance(time.Second, other)
	w.nodes[3].served = other
	ctx, stop := context.WithCancel(t.Context())
	cfg := w.cfg
	cfg.HTTP = &http.Client{Transport: roundTripFunc(func(r *http.Request) (*http.Response, error) {
		if strings.HasPrefix(r.URL.Path, "/ocsp") {
			stop()
			return nil, ctx.Err()
		}
		return http.DefaultTransport.RoundTrip(r)
	})}
	a, err := audit.Open(cfg)
	if err != nil {
		t.Fatal(err)
	}
	if err := a.Round(ctx); !errors.Is(err, context.Canceled) {
		t.Fatalf("the round ended: %v", err)
	}
	if err := a.Close(); err != nil {
		t.Fatal(err)
	}
	w.nodes[3].served = w.log
	w.want(reason.SplitView)
}

// TestOnlyVerifiedCosignersAreAccused has two members cosign both histories. A third member whose name is merely added
// to one of them is not accused.
func TestOnlyVerifiedCosignersAreAccused(t *testing.T) {
	w := newWorld(t)
	w.publish(w.log, "ACME-1")
	fork := w.log.Fork()
	w.publish(fork, "ACME-66")
	w.publish(w.log, "ACME-2")
	w.now = w.now.Add(time.Second)
	w.log.Cosign(w.now, "ca-a", "ca-b", "ca-c")
	fork.Cosign(w.now, "ca-a", "ca-b", "ca-d")
	for _, m := range w.nodes[:3] {
		m.change = func(path string, answer []byte) []byte {
			if !strings.HasSuffix(path, "/v1/main/checkpoint") {
				return answer
			}
			cp, sigs, err := tlog.ParseNote(answer)
			if err != nil {
				t.Error(err)
			}
			return tlog.FormatNote(cp, append(sigs,
				tlog.Cosign(cp, w.c.Set.CosignerName("ca-d"), uint64(w.now.Unix()), w.c.Key("somebody/cosigning"))))
		}
	}
	w.nodes[3].served = fork
	if a := w.want(reason.SplitView)[0]; !strings.HasSuffix(a.Text, "cosigned both: ca-a, ca-b") {
		t.Error(a.Text)
	}
}
