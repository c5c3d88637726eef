package ocsp

import (
	"bytes"
	"context"
	"crypto"
	"encoding/asn1"
	"encoding/base64"
	"encoding/binary"
	"slices"
	"strings"
	"testing"
	"time"

	second "golang.org/x/crypto/ocsp"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/ledger/node"
	"github.com/quorate-pki/quorate/ledger/nodetest"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/verify"
)

const dns = "acme-cells.example"

// cosignatureTimes parses the cosignature times from a checkpoint's text, newest first.
func cosignatureTimes(t *testing.T, note []byte, consortium string) (out []int64) {
	t.Helper()
	for line := range strings.Lines(string(note)) {
		rest, ok := strings.CutPrefix(line, "— "+consortium+"/ca-")
		if !ok {
			continue
		}
		_, encoded, _ := strings.Cut(strings.TrimSpace(rest), " ")
		raw, err := base64.StdEncoding.DecodeString(encoded)
		if err != nil || len(raw) != 4+8+64 {
			t.Fatalf("%q: %v", line, err)
		}
		out = append(out, int64(binary.BigEndian.Uint64(raw[4:])))
	}
	slices.SortFunc(out, func(a, b int64) int { return int(b - a) })
	return out
}

// TestOverALedger queries a responder at one of four members, and verifies the attached proofs with only the policy.
// With a quorum of three, thisUpdate is the third latest cosignature time, whatever the node's clock says.
func TestOverALedger(t *testing.T) {
	cl := nodetest.NewCluster(t, 31, 4)
	names := cl.Names()
	cl.Start(names...)
	n := cl.Node(names[1])
	der := cl.C.Device("ACME-1", dns, 0)
	res, err := cl.Submit(t.Context(), names[1],
		cl.C.Tx(cl.Now(), ledgertest.TxOptions{}, [][]byte{ledgertest.Publish(der)}, "acme-cells/line"))
	if err != nil {
		t.Fatal(err)
	}
	genesis, err := FirstBlockTime(t.Context(), n)
	if err != nil || !genesis.Equal(ledgertest.Start) {
		t.Fatalf("got genesis time %v, %v", genesis, err)
	}
	const slow = 3 * time.Minute
	looked := &lookupCounter{Member: n}
	r := responder(t, NewLedgerSource(looked), func(c *Config) {
		c.ArchiveCutoff = genesis
		c.Now = func() time.Time { return cl.Now().Add(-slow) }
	})
	id := certID(t, crypto.SHA256, der)
	statusProved := func() (*second.Response, ledger.Status) {
		t.Helper()
		before, err := n.Head(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		request, err := NewProofsRequest(nil, id)
		if err != nil {
			t.Fatal(err)
		}
		body, status := reply(t, r, request.Raw)
		if status != successful {
			t.Fatal(status)
		}
		got, err := second.ParseResponse(body, nil)
		if err != nil {
			t.Fatal(err)
		}
		after, err := n.Head(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		// The checkpoint may have been cosigned again meanwhile.
		old := cosignatureTimes(t, before.Note, cl.C.Set.Consortium)
		now := cosignatureTimes(t, after.Note, cl.C.Set.Consortium)
		if got.ThisUpdate.Unix() < old[2] || got.ThisUpdate.Unix() > now[2] {
			t.Errorf("thisUpdate %d; cosignature times %v, then %v", got.ThisUpdate.Unix(), old, now)
		}
		var value []byte
		for _, e := range got.Extensions {
			if e.Id.String() == "1.3.6.1.4.1.32473.1.1" && !e.Critical {
				value = e.Value
			}
		}
		var proofs struct{ Receipt, Status []byte }
		if rest, err := asn1.Unmarshal(value, &proofs); err != nil || len(rest) != 0 {
			t.Fatalf("proofs: %v in %v", err, got.Extensions)
		}
		pub, err := verify.Receipt(cl.C.Policy(), proofs.Receipt, der)
		if err != nil || pub.LogIndex != res.Verdicts[0].LogIndex {
			t.Fatalf("receipt: %+v, %v", pub, err)
		}
		certStatus, err := verify.Status(cl.C.Policy(), proofs.Status, pub.LogIndex)
		if err != nil || certStatus.AsOf.Before(got.ThisUpdate) {
			t.Fatalf("status: %+v, %v", certStatus, err)
		}
		return got, certStatus.Status
	}
	if got, proved := statusProved(); got.Status != second.Good || proved != ledger.Good {
		t.Errorf("status %d, proved %s", got.Status, proved)
	}
	kept, _ := reply(t, r, newRequest(t, nil, id))
	if again, _ := reply(t, r, newRequest(t, nil, id)); !bytes.Equal(kept, again) {
		t.Error("the response was signed twice")
	}
	index := res.Verdicts[0].LogIndex
	change := ledger.StatusChange{
		Action:   ledger.Revoke,
		Scope:    ledger.ScopeCertificate,
		Target:   ledger.Sum(parseX509(t, der).RawSubjectPublicKeyInfo),
		LogIndex: &index,
		Reason:   ledger.KeyCompromise,
	}
	if _, err := cl.Submit(t.Context(), names[1], cl.C.Tx(cl.Now(), ledgertest.TxOptions{Nonce: 1},
		[][]byte{ledgertest.Change(change)}, "acme-cells/admin-1", "acme-cells/admin-2")); err != nil {
		t.Fatal(err)
	}
	got, proved := statusProved()
	if got.Status != second.Revoked || got.RevocationReason != second.KeyCompromise || proved != ledger.Revoked {
		t.Errorf("status %d, proved %s", got.Status, proved)
	}
	before := looked.n
	body, _ := reply(t, r, newRequest(t, nil, id))
	if got, err := second.ParseResponse(body, nil); err != nil || got.Status != second.Revoked ||
		got.RevocationReason != second.KeyCompromise {
		t.Errorf("a cached response survived the revocation: %+v, %v", got, err)
	}
	if before == 0 || looked.n != before {
		t.Errorf("the log index of a cached response was looked up %d more times", looked.n-before)
	}
	// Responses with a nonce are signed each time, but their certificate is looked up only once.
	for i, nonce := range []string{"first", "second", "third"} {
		before := looked.n
		body, _ := reply(t, r, newRequest(t, []byte(nonce), certID(t, crypto.SHA384, der)))
		got, err := second.ParseResponse(body, nil)
		if err != nil || got.Status != second.Revoked || !bytes.Contains(body, []byte(nonce)) {
			t.Errorf("%s: %+v, %v", nonce, got, err)
		}
		if (looked.n > before) != (i == 0) {
			t.Errorf("%s: %d lookups", nonce, looked.n-before)
		}
	}
}

// lookupCounter is a node that counts CertID lookups.
type lookupCounter struct {
	*node.Member
	n int
}

func (l *lookupCounter) Record(ctx context.Context, kind record.Kind, key []byte) ([]byte, error) {
	if kind == record.KindCertID {
		l.n++
	}
	return l.Member.Record(ctx, kind, key)
}

// TestProofsMustMatchStatus checks that the responder answers tryLater if the proof shows a worse status than the
// response would.
func TestProofsMustMatchStatus(t *testing.T) {
	source := newLedger(t, time.Now())
	r := responder(t, source, nil)
	cert := device(t, "d", 1)
	request, err := NewProofsRequest(nil, certID(t, crypto.SHA1, cert))
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		answered, proved State
		want             responseStatus
	}{
		{Good, Good, successful},
		{Good, Suspended, tryLater},
		{Good, Revoked, tryLater},
		{Suspended, Revoked, tryLater},
		{Suspended, Good, successful}, // resumed between the two reads
		{Revoked, Revoked, successful},
	} {
		source.publish(cert, CertStatus{Known: true, State: c.answered, At: time.Now(), LogIndex: 7})
		source.proofs = map[uint64]Proofs{7: {Receipt: []byte("r"), Status: []byte("s"), State: c.proved}}
		if _, status := reply(t, r, request.Raw); status != c.want {
			t.Errorf("%d answered, %d proved: %v, want %v", c.answered, c.proved, status, c.want)
		}
	}
	source.proofs = nil
	if _, status := reply(t, r, request.Raw); status != internalError {
		t.Errorf("no proofs: %v", status)
	}
	// An unpublished certificate has no proofs.
	other, err := NewProofsRequest([]byte("n"), certID(t, crypto.SHA1, device(t, "e", 2)))
	if err != nil {
		t.Fatal(err)
	}
	if body, status := reply(t, r, other.Raw); status != successful || bytes.Contains(body, []byte(oidProofs)) {
		t.Errorf("unknown: %v", status)
	}
}

// truncatedChunks is a Reader whose status chunks lack a byte.
type truncatedChunks struct{ record.Reader }

func (truncatedChunks) Record(context.Context, record.Kind, []byte) ([]byte, error) {
	return make([]byte, ledger.ChunkSize-1), nil
}

func TestTruncatedChunkIsAnError(t *testing.T) {
	if got, err := NewLedgerSource(truncatedChunks{}).StatusOf(t.Context(), 5); err == nil {
		t.Errorf("got %+v from a truncated chunk", got)
	}
}
