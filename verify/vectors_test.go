package verify_test

import (
	"bytes"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify"
)

// A vector is an input for a verifier, with the expected result: "good", "published", or the name of a reason.
type vector struct {
	Name, Want              string
	Policy, Receipt, Status []byte // Status is a status proof, a snapshot or nil
	Cert                    []byte
	Now, MaxAge             int64 // seconds
	PublishedOnly           bool
	// Host, if set, is a name that the certificate must match. Operator is optional, and is an id in hex.
	Host, Operator string `json:",omitempty"`
}

// verify returns the Go verifier's result.
func (v *vector) verify() string {
	err := func() error {
		p, err := tlog.ParsePolicy(v.Policy)
		if err != nil {
			return err
		}
		if _, err := verify.NewTrust(p, time.Unix(v.Now, 0)); err != nil {
			return err
		}
		pub, err := verify.Receipt(p, v.Receipt, v.Cert)
		if err != nil || v.PublishedOnly {
			return err
		}
		var s *verify.VerifiedStatus
		if verify.IsSnapshot(v.Status) {
			file := bytes.NewReader(v.Status)
			all, err := verify.ReadSnapshot(p, file)
			if err != nil {
				return err
			}
			if s, err = all.VerifiedStatus(pub.LogIndex); err != nil {
				return err
			}
		} else if v.Status != nil {
			if s, err = verify.Status(p, v.Status, pub.LogIndex); err != nil {
				return err
			}
		}
		err = verify.Verdict(pub, s, v.Cert, time.Unix(v.Now, 0), time.Duration(v.MaxAge)*time.Second)
		if err != nil || v.Host == "" {
			return err
		}
		var operator ledger.OrgID
		copy(operator[:], testkit.Must(hex.DecodeString(v.Operator)))
		return testkit.Must(pub.Names(v.Cert)).Match(v.Host, operator)
	}()
	switch code, ok := reason.CodeOf(err); {
	case err == nil && v.PublishedOnly:
		return "published"
	case err == nil:
		return "good"
	case ok:
		return code.String()
	}
	return "error without a reason: " + err.Error()
}

// A suite holds all vectors. They are built once, because signing takes longer than verifying.
type suite struct {
	four    *world
	vectors []vector
}

var made = sync.OnceValue(func() *suite { return &suite{} })

func vectors(t testing.TB) []vector {
	t.Helper()
	s := made()
	if s.vectors == nil {
		s.make(t)
	}
	return s.vectors
}

// named returns the vector with the given name.
func named(t testing.TB, name string) vector {
	t.Helper()
	all := vectors(t)
	i := slices.IndexFunc(all, func(v vector) bool { return v.Name == name })
	if i < 0 {
		t.Fatalf("no vector %q", name)
	}
	return all[i]
}

// add adds a variant of the first vector, which is good.
func (s *suite) add(name, want string, change func(*vector)) {
	v := s.vectors[0]
	v.Name, v.Want = name, want
	if change != nil {
		change(&v)
	}
	s.vectors = append(s.vectors, v)
}

// receipt adds a vector with an edited receipt.
func (s *suite) receipt(name, want string, mutate func(*draft)) {
	w := s.four
	s.add(name, want, func(v *vector) { v.Receipt = w.receiptOf(w.indexOf["ACME-A"], w.size(), v.Cert).do(mutate) })
}

// status adds a vector with an edited status proof of the good certificate.
func (s *suite) status(name, want string, mutate func(*draft)) {
	w := s.four
	s.add(name, want, func(v *vector) { v.Status = w.statusOf(w.indexOf["ACME-A"], w.size(), 0).do(mutate) })
}

// addDevice adds a vector about another device of the history.
func (s *suite) addDevice(name, want, serial, cause string, mutate ...func(*draft)) {
	w := s.four
	s.add(name, want, func(v *vector) {
		index := w.indexOf[serial]
		v.Cert = w.certs[serial]
		v.Receipt = w.receiptOf(index, w.size(), v.Cert).file()
		v.Status = w.statusOf(index, w.size(), w.indexOf[cause]).do(mutate...)
	})
}

// entry adds a vector whose receipt proves another entry that contains the certificate.
func (s *suite) entry(name, want string, entry []byte) {
	w := s.four
	index := w.indexOf["ACME-A"]
	other := w.with(map[uint64][]byte{index: entry})
	s.add(name, want, func(v *vector) {
		v.Receipt = other.receiptOf(index, w.size(), v.Cert).file()
		v.Status = other.statusOf(index, w.size(), 0).file()
	})
}

// causeEntry adds a vector for the revoked certificate, with the given entry as the cause.
func (s *suite) causeEntry(name, want string, entry []byte) {
	w := s.four
	at := w.indexOf["change/1/ACME-K"]
	other := w.with(map[uint64][]byte{at: entry})
	index := w.indexOf["ACME-K"]
	s.add(name, want, func(v *vector) {
		v.Cert = w.certs["ACME-K"]
		v.Receipt = other.receiptOf(index, w.size(), v.Cert).file()
		v.Status = other.statusOf(index, w.size(), at).file()
	})
}

// epoch adds a vector whose status proof has the given epoch entry.
func (s *suite) epoch(name, want string, entry []byte) {
	w := s.four
	other := w.with(map[uint64][]byte{w.size() - 1: entry})
	s.add(name, want, func(v *vector) { v.Status = other.statusOf(w.indexOf["ACME-A"], w.size(), 0).file() })
}

// text adds two vectors, which replace text in the receipt and in the status proof.
func (s *suite) text(name, want, old, new string) {
	edit := func(file []byte) []byte {
		if bytes.Count(file, []byte(old)) == 0 {
			panic(name + ": nothing to edit")
		}
		return bytes.Replace(file, []byte(old), []byte(new), 1)
	}
	s.add("receipt: "+name, want, func(v *vector) { v.Receipt = edit(v.Receipt) })
	s.add("status: "+name, want, func(v *vector) { v.Status = edit(v.Status) })
}

func (s *suite) make(t testing.TB) {
	s.four = history(t)
	w := s.four
	der, index := w.certs["ACME-A"], w.indexOf["ACME-A"]
	s.vectors = []vector{
		{Name: "good", Want: "good", Policy: w.c.Policy().Format(), Receipt: w.receiptOf(index, w.size(), der).file(),
			Status: w.statusOf(index, w.size(), 0).file(), Cert: der, Now: asOf + 60, MaxAge: 600},
	}
	s.good(t)
	s.files()
	s.notes()
	s.checkpoints()
	s.inclusion()
	s.extras()
	s.entries()
	s.statuses()
	s.snapshots()
	s.causes()
	s.kinds()
	s.endorsers()
	s.advances()
	s.writes()
	s.verdicts(t)
	s.policies()
	s.terms()
	s.logs()
	s.hosts()
	s.vectors = append(s.vectors, postQuantumVectors(t, s.vectors)...)
	slices.SortStableFunc(s.vectors, func(a, b vector) int { return strings.Compare(a.Name, b.Name) })
}

// history returns a log with two status chunks, each of which has certificates in every state.
func history(t testing.TB) *world {
	w := newWorld(t, 4)
	until := map[string]time.Time{"ACME-E": time.Unix(asOf, 0).Add(time.Hour)}
	fill := func(block int, named ...string) {
		for i := range 520 - len(named) {
			named = append(named, fmt.Sprintf("ACME-%d-%d", block, i))
		}
		for _, serial := range named {
			w.device(serial, until[serial])
		}
		w.publish(named...)
	}
	fill(1, "ACME-A", "ACME-S", "ACME-R", "ACME-K", "ACME-E")
	fill(2)
	last := []string{"ACME-A2", "ACME-S2", "ACME-R2", "ACME-K2"}
	for _, serial := range last {
		w.device(serial, time.Time{})
	}
	w.publish(last...)
	w.change(ledger.Suspend, ledger.CertificateHold, "ACME-S", "ACME-R", "ACME-S2", "ACME-R2")
	w.change(ledger.Revoke, ledger.Superseded, "ACME-K", "ACME-K2")
	w.change(ledger.Resume, ledger.RemoveFromCRL, "ACME-R", "ACME-R2")
	if w.indexOf["ACME-A"] >= ledger.ChunkEntries || w.indexOf["ACME-A2"] <= ledger.ChunkEntries ||
		len(w.chunks[w.size()-1]) != 2 {
		t.Fatal("the history does not have two chunks")
	}
	return w
}

// smallWorld returns a world of n members with one certificate.
func smallWorld(t testing.TB, n int) *world {
	w := newWorld(t, n)
	w.device("ACME-1", time.Time{})
	w.publish("ACME-1")
	return w
}

// TestVectors checks that every vector gives its expected result, and that every reason of the verifier has a vector.
func TestVectors(t *testing.T) {
	names, seen := map[string]bool{}, map[string]int{}
	for _, v := range vectors(t) {
		if names[v.Name] {
			t.Errorf("%s: duplicate name", v.Name)
		}
		names[v.Name] = true
		seen[v.Want]++
		if got := v.verify(); got != v.Want {
			t.Errorf("%s: %s, want %s", v.Name, got, v.Want)
		}
	}
	t.Logf("%d vectors: %v", len(names), seen)
	elsewhere := map[reason.Code]string{
		reason.UnknownCertificate:  "reported by a node",
		reason.AnswerNotTrusted:    "tested in client",
		reason.BadMemberSet:        "TestAbsenceStatement",
		reason.BadAbsence:          "TestAbsenceStatement",
		reason.ReceiptMismatch:     "TestVerdictRejectsMismatchedProofs",
		reason.PolicyUnnamed:       "TestTrustRefusals",
		reason.MemberSetNotCurrent: "TestWithdrawnMemberSetIsNotFollowed",
		reason.BadOCSPAnswer:       "TestParseOCSP",
		reason.OCSPNotAnswered:     "TestPeersRefusals",
		reason.NotAResponder:       "TestOCSPSigner",
		reason.NoEvidence:          "TestPeersRefusals",
		reason.PeerCertificate:     "TestPeersRefusals",
		reason.PeerUsage:           "TestPeersCheckNameAndUsage",
		reason.HandoverUnproved:    "TestPostQuantumFollow",
		reason.ClassicalOnly:       "TestPostQuantumFollow",
		reason.PolicyNotConfirmed:  "policy.txtar",
		reason.ReportUnfinished:    "TestLongReportWithCertificate",
	}
	for _, r := range reason.All() {
		audits := r.Code >= reason.SplitView && r.Code <= reason.CopyDamaged // client/audit tests these
		if r.Code >= 400 && r.Code < 500 && !audits && seen[r.Slug] == 0 && elsewhere[r.Code] == "" {
			t.Errorf("no vector for %s", r.Slug)
		}
	}
}

// TestVerdictRejectsMismatchedProofs covers callers that verify the receipt and the status proof separately.
func TestVerdictRejectsMismatchedProofs(t *testing.T) {
	v := named(t, "good")
	w := made().four
	p := w.c.Policy()
	pub, err := verify.Receipt(p, v.Receipt, v.Cert)
	testkit.Check(t, err)
	other, err := verify.Status(p, w.statusOf(w.indexOf["ACME-R"], w.size(), w.indexOf["change/3/ACME-R"]).file(),
		w.indexOf["ACME-R"])
	testkit.Check(t, err)
	now := time.Unix(v.Now, 0)
	for want, err := range map[reason.Code]error{
		reason.ReceiptMismatch:  verify.Verdict(pub, other, v.Cert, now, time.Hour),
		reason.WrongCertificate: verify.Verdict(pub, nil, w.certs["ACME-R"], now, time.Hour),
	} {
		var e *reason.Error
		if !errors.As(err, &e) || e.Code != want {
			t.Errorf("%v, want %s", err, want)
		}
	}
	if _, err := verify.Status(p, v.Status, pub.LogIndex); err != nil {
		t.Error(err)
	}
}
