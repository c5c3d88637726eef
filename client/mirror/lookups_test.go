package mirror

import (
	"encoding/binary"
	"runtime"
	"testing"

	"github.com/quorate-pki/quorate/ledger"
)

// TestRecordsStayBounded has a Light remember far more certificates than fit, while one device keeps coming back.
func TestRecordsStayBounded(t *testing.T) {
	heap := func() int64 {
		var stats runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&stats)
		return int64(stats.HeapAlloc)
	}
	effects := &ledger.Effects{
		Owner: new(ledger.OrgID), Endorser: new(ledger.Hash), Batch: new(ledger.BatchID), Evidence: 1, Profile: 1,
	}
	k, before, regular := newKnowledge(false), heap(), ledger.Hash{31: 1}
	k.admitted.put(regular, new(watched))
	for i := range uint64(6 * admittedWeight / 5) {
		var hash ledger.Hash
		binary.BigEndian.PutUint64(hash[:], i)
		k.admitted.put(hash, &watched{
			device: &deviceRecord{Identities: []identityRecord{{newPublication(i, effects), 1}}, Kept: []uint64{1}},
			certificate: &certificateRecord{Publication: newPublication(i, effects), Device: new(hash), CA: new(hash),
				Serial: string(hash[:16]), Number: make([]byte, 20)},
		})
		if i%1000 == 0 && k.admitted.get(regular) == nil {
			t.Fatal("a certificate that is in use was forgotten")
		}
	}
	used := heap() - before
	if t.Logf("%d records take %d bytes", len(k.admitted.young)+len(k.admitted.old), used); used > 30<<20 {
		t.Error("the records take too much memory")
	}
	runtime.KeepAlive(k)
}
