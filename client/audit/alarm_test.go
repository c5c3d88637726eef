package audit

import (
	"errors"
	"log/slog"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quorate-pki/quorate/internal/durable/durablefs"
	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/reason"
)

// TestRecurringAlarmEvidenceIsBounded checks that an alarm that is raised again in every round does not fill the disk,
// and that evidence against other nodes is still kept.
func TestRecurringAlarmEvidenceIsBounded(t *testing.T) {
	fs := vfs.NewMem()
	open := func() *alarmStore {
		c, err := openCopy(fs, "copy")
		if err != nil {
			t.Fatal(err)
		}
		if err := c.checkChannel("a log/0", "main"); err != nil {
			t.Fatal(err)
		}
		b, err := openAlarmStore(c, time.Now, slog.New(slog.DiscardHandler))
		if err != nil {
			t.Fatal(err)
		}
		return b
	}
	b := open()
	shut := func() {
		t.Helper()
		if err := errors.Join(b.close(), b.copy.close()); err != nil {
			t.Fatal(err)
		}
	}
	raise := func(subject string) (evidence []string) {
		t.Helper()
		f := problem{
			code:     reason.CheckpointRefused,
			subject:  subject,
			evidence: []durablefs.File{{Name: "checkpoint", Data: []byte("a page")}},
		}
		if err := b.raise(f); err != nil {
			t.Fatal(err)
		}
		return b.open[alarmID{f.code, f.subject}].Evidence
	}
	for i := range 2 * maxKept {
		if i%100 == 99 { // restart the auditor
			if err := b.copy.write(b.staged); err != nil {
				t.Fatal(err)
			}
			shut()
			b = open()
		}
		if kept := len(raise("node-d")) > 0; kept != (i < maxKept) {
			t.Fatalf("alarm %d: evidence kept is %v", i, kept)
		}
		b.clearEnded(nil)
	}
	if len(raise("node-a")) == 0 {
		t.Error("the evidence against another node was not kept")
	}
	shut()
}

// TestFutureCosignatureTimeIsReplaced checks that the next checkpoint replaces a future time that an older build has
// stored.
func TestFutureCosignatureTimeIsReplaced(t *testing.T) {
	now := time.Unix(1_800_000_000, 0)
	c := &ledgerCopy{
		progress: progress{
			Members: []seenName{{"ca-a", uint64(now.Unix()) - 60}, {"ca-d", uint64(now.AddDate(70, 0, 0).Unix())}},
		},
	}
	c.cosigned(&tlog.Verified{Members: []string{"ca-a"}, Times: []uint64{uint64(now.Unix())}}, now)
	if c.Members[0].Time != uint64(now.Unix()) || c.Members[1].Time != 0 {
		t.Errorf("%+v", c.Members)
	}
}
