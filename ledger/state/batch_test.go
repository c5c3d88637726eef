package state_test

import (
	"testing"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/ledger/state"
	"github.com/quorate-pki/quorate/reason"
)

const (
	batchLine = "acme-cells/line"
	uploader  = "acme-cells/upload"
)

var batchOwner = []string{"acme-cells/admin-1", "acme-cells/admin-2"}

// uploaders adds two service keys to acme-cells. Only the first has the upload right.
func uploaders(f *ledger.GenesisConfig) {
	services(nil)(f)
	c := ledgertest.WithoutGenesis(7)
	for i, name := range []string{uploader, "acme-cells/caller"} {
		key := ledger.LineKey{
			SPKI: c.SPKI(name), Rights: []uint64{ledger.RightUpload, ledger.RightCall}[i], QuotaDay: 1, QuotaTotal: 1,
		}
		f.LineKeys = append(f.LineKeys, ledger.GenesisLineKey{
			Owner: "acme-cells", Signer: c.Signer(name), LineKey: key,
		})
	}
}

// slice returns the operations of one slice of the batch m, signed by line.
func (x *chain) slice(m *ledger.Manifest, line string, serials ...string) [][]byte {
	bodies, digests := [][]byte{nil}, []ledger.Hash{}
	for _, serial := range serials {
		body := ledgertest.Publish(x.c.Device(serial, dns, 0))
		bodies, digests = append(bodies, body), append(digests, ledger.Sum(body))
	}
	if err := m.Sign(x.c.Signer(line), digests); err != nil {
		x.t.Fatal(err)
	}
	bodies[0] = ledger.EncodeBody(ledger.OpBatch, m)
	return bodies
}

// uploadSlice returns the reason why the transaction was refused as a whole, or else the verdict on its last operation.
func uploadSlice(x *chain, bodies [][]byte, signers ...string) reason.Code {
	done := x.block(x.tx(bodies, signers...))
	if len(done.Refused) > 0 {
		return done.Refused[0].Why.Code
	}
	return done.Results[0].Verdicts[len(bodies)-1].Code
}

func TestBatchUpload(t *testing.T) {
	for _, c := range []struct {
		name, line, signer string
		swap               bool
		want               reason.Code
	}{
		{"by an upload key", batchLine, uploader, false, reason.Accepted},
		{"by the line key", batchLine, batchLine, false, reason.Accepted},
		{"by another line key", batchLine, "acme-cells/line-2", false, reason.NotAnUploader},
		{"by an admin", batchLine, "acme-cells/admin-1", false, reason.NotAnUploader},
		{"by another organisation", batchLine, serviceOne, false, reason.NotAnUploader},
		{"without the right", batchLine, "acme-cells/caller", false, reason.RightMissing},
		{"signed by the upload key", uploader, uploader, false, reason.BatchSignerUnknown},
		{"with another certificate", batchLine, uploader, true, reason.BatchSignature},
	} {
		t.Run(c.name, func(t *testing.T) {
			x := start(t, 4, plenty, uploaders)
			bodies := x.slice(&ledger.Manifest{}, c.line, "ACME-1", "ACME-2")
			if c.swap {
				bodies[2] = ledgertest.Publish(x.c.Device("ACME-3", dns, 0))
			}
			if got := uploadSlice(x, bodies, c.signer); got != c.want {
				t.Errorf("%s, want %s", got, c.want)
			}
		})
	}
}

func TestBatchOfARevokedLineKey(t *testing.T) {
	x := start(t, 4, plenty, uploaders)
	bodies := x.slice(&ledger.Manifest{}, batchLine, "ACME-1")
	expect(t, x.one(revokeLineKey(x, batchLine, 0, withdrawn), batchOwner...), reason.Accepted)
	if got := uploadSlice(x, bodies, uploader); got != reason.Countersignature {
		t.Errorf("alone: %s", got)
	}
	if got := uploadSlice(x, bodies, append([]string{uploader}, batchOwner...)...); got != reason.Accepted {
		t.Errorf("countersigned: %s", got)
	}
}

func TestBatchRevocation(t *testing.T) {
	x := start(t, 4, plenty, uploaders)
	lot, other := &ledger.Manifest{Nonce: [16]byte{1}}, &ledger.Manifest{Nonce: [16]byte{2}}
	first := x.slice(lot, batchLine, "ACME-1", "ACME-2")
	id := lot.Batch()
	revoke := ledger.EncodeBody(ledger.OpBulkRevocation, ledger.BulkRevocation{
		Scope: ledger.ScopeBatch, Target: id[:], Reason: withdrawn,
	})
	expect(t, x.one(revoke, batchOwner...), reason.UnknownBatch)

	uploadSlice(x, first, uploader)
	uploadSlice(x, x.slice(other, batchLine, "ACME-3"), uploader)
	uploadSlice(x, x.slice(lot, batchLine, "ACME-4"), uploader)
	expect(t, x.one(revoke, uploader), reason.NotAuthorised)
	revocation := x.one(revoke, batchOwner...)
	expect(t, revocation, reason.Accepted)
	expect(t, x.one(revoke, batchOwner...), reason.AlreadyBulkRevoked)
	x.reload()
	for serial, want := range map[string]ledger.Status{
		"ACME-1": ledger.Revoked,
		"ACME-2": ledger.Revoked,
		"ACME-3": ledger.Good,
		"ACME-4": ledger.Revoked,
	} {
		c := x.certificateStatus(serial)
		if c.Status != want || want == ledger.Revoked && c.Cause != revocation.LogIndex {
			t.Errorf("%s is %s by entry %d, want %s", serial, c.Status, c.Cause, want)
		}
	}
	if got := uploadSlice(x, x.slice(lot, batchLine, "ACME-5"), batchLine); got != reason.BatchRevoked {
		t.Errorf("a further slice: %s", got)
	}
	expect(t, x.device("ACME-6", batchLine), reason.Accepted)

	// A node that only has the entries reaches the same state, and an auditor finds no violation.
	s, from := state.Empty(&ledgertest.MemStore{}), 0
	for i, entry := range x.all {
		if !ledger.IsEpoch(entry) {
			continue
		}
		next, found, err := state.Revalidate(s, x.all[from:i+1], state.Direct{}, nil)
		if err != nil || len(found.Differs) > 0 {
			t.Fatal(err, found)
		}
		s, from = next, i+1
	}
}
