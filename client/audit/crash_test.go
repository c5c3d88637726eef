package audit_test

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quorate-pki/quorate/client/audit"
	"github.com/quorate-pki/quorate/internal/durable/durablefs"
	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/reason"
)

// largeWorld returns a world whose log is longer than one bundle. It has an invalid entry in the middle, and a
// dishonest node.
func largeWorld(t *testing.T) *world {
	w := newWorld(t)
	var bodies [][]byte
	for i := range 240 {
		bodies = append(bodies, ledgertest.Publish(w.c.Device(fmt.Sprintf("ACME-%d", 100+i), dns, 0)))
	}
	w.block(w.log, facts, w.tx(bodies, "acme-cells/line"))
	eyes := ledgertest.Blind{Facts: facts, See: ledgertest.AsIfNamed("acme-2." + dns)}
	w.block(w.log, eyes, w.tx([][]byte{ledgertest.Publish(w.c.Device("ACME-2", other, 0))}, "acme-cells/line"))
	index := w.publish(w.log, "ACME-1")
	before := w.log.Fork()
	w.revoke(w.log, "ACME-1", index)
	before.Cosign(w.now, members...)
	w.nodes[2].ocspLog = before
	return w
}

// TestCrashAtEveryStep interrupts the copying of the log at every file system operation, by three kinds of crash and by
// an error. The next run must end with the same copy, the same alarms, each once, and their evidence.
func TestCrashAtEveryStep(t *testing.T) {
	testtier.Soak(t)
	w := largeWorld(t)
	want := []reason.Code{reason.AgainstRules, reason.WrongGood}
	mem := vfs.NewCrashableMem()
	rng := rand.New(rand.NewPCG(ledgertest.Seed(t), 0))
	every := ledgertest.Every(37)
	type left struct {
		fs vfs.FS
		op string
	}
	var crashes []left
	hook := &ledgertest.HookFS{FS: mem}
	hook.Before = func(op ledgertest.Op) error {
		// every batch, and a sample of the other operations
		if op.N%every != 0 && !(op.Kind == "sync" && strings.HasSuffix(op.Path, ".log")) {
			return nil
		}
		ways := []int{0, 100, rng.IntN(100)}
		if strings.Contains(op.Path, "/index") {
			ways = ways[:2] // as in the crash test of ledger/node
		}
		for _, kept := range ways {
			crashes = append(crashes, left{mem.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: kept, RNG: rng}),
				fmt.Sprintf("step %d (%s %s), %d%% kept", op.N, op.Kind, op.Path, kept)})
		}
		return nil
	}
	w.fs, w.cfg.FS = hook, hook
	w.want(want...)
	root := w.report().Log.Root
	for _, x := range crashes {
		w.fs, w.cfg.FS = x.fs, x.fs
		if err := w.recovers(root, want); err != nil {
			t.Errorf("crash before %s: %v", x.op, err)
		}
	}
	t.Logf("%d steps, %d crashes", hook.Steps(), len(crashes))
}

func (w *world) recovers(root string, want []reason.Code) error {
	for range 2 { // the second round must find nothing new
		a, err := audit.Open(w.cfg)
		if err != nil {
			return err
		}
		err = a.Round(context.Background())
		if err := errors.Join(err, a.Close()); err != nil {
			return err
		}
	}
	r, err := audit.ReadReport(w.fs, w.cfg.Dir, time.Time{}, time.Time{}, w.now)
	if err != nil {
		return err
	}
	if r.Log.Root != root || r.Log.CheckpointHash == "" || len(r.OpenAlarms) != len(want) {
		return fmt.Errorf("%d entries, root %s, alarms %+v", r.Log.Entries, r.Log.Root, r.OpenAlarms)
	}
	raw, err := durablefs.Read(w.fs, w.cfg.Dir+"/alarms.jsonl", 1<<20)
	if err != nil {
		return err
	}
	lines := bytes.Split(bytes.TrimSuffix(raw, []byte("\n")), []byte("\n"))
	if len(lines) != len(want) {
		return fmt.Errorf("%d lines of alarms: %s", len(lines), raw)
	}
	for i, l := range lines {
		var a audit.Alarm
		if err := json.Unmarshal(l, &a); err != nil || a.Code != want[i] || a.Number != uint64(i+1) {
			return fmt.Errorf("line %d is %s (%v)", i, l, err)
		}
		for _, name := range a.Evidence {
			if _, err := durablefs.Read(w.fs, w.cfg.Dir+"/"+name, 1<<20); err != nil {
				return err
			}
		}
	}
	return nil
}

func TestDamagedCopyIsNotContinued(t *testing.T) {
	w := largeWorld(t)
	w.want(reason.AgainstRules, reason.WrongGood)
	name := w.cfg.Dir + "/log/0/edge"
	raw, err := durablefs.Read(w.fs, name, 1<<20)
	if err != nil {
		t.Fatal(err)
	}
	raw[len(raw)-1] ^= 1
	if err := durablefs.Replace(w.fs, name, raw); err != nil {
		t.Fatal(err)
	}
	_, err = audit.Open(w.cfg)
	if code, _ := reason.CodeOf(err); code != reason.CopyDamaged {
		t.Errorf("%v", err)
	}
	covered[reason.CopyDamaged] = true
	if _, err := audit.ReadReport(w.fs, w.cfg.Dir, time.Time{}, time.Time{}, w.now); err == nil {
		t.Error("got a report of a damaged copy")
	}
}

// TestReportFindsDamagedBundle checks that a full report detects a changed bit far back in the copy.
func TestReportFindsDamagedBundle(t *testing.T) {
	w := largeWorld(t)
	w.want(reason.AgainstRules, reason.WrongGood)
	name := w.cfg.Dir + "/log/0/tile/entries/000.gz"
	raw, err := durablefs.Read(w.fs, name, 1<<20)
	if err != nil {
		t.Fatal(err)
	}
	for _, at := range []int{len(raw) / 3, len(raw) / 2, len(raw) - 40} {
		bad := bytes.Clone(raw)
		bad[at] ^= 1
		if err := durablefs.Replace(w.fs, name, bad); err != nil {
			t.Fatal(err)
		}
		_, err = audit.ReadReport(w.fs, w.cfg.Dir, time.Time{}, time.Time{}, w.now)
		if code, _ := reason.CodeOf(err); code != reason.CopyDamaged {
			t.Errorf("byte %d: %v", at, err)
		}
	}
}

// TestClearAlarm checks that an alarm can be cleared once, and that the reason is recorded.
func TestClearAlarm(t *testing.T) {
	w := largeWorld(t)
	w.want(reason.AgainstRules, reason.WrongGood)
	err := audit.Clear(w.fs, w.cfg.Dir, 1, "the members were asked, and corrected it", w.cfg.Now, w.cfg.Log)
	if err != nil {
		t.Fatal(err)
	}
	if err := audit.Clear(w.fs, w.cfg.Dir, 1, "again", w.cfg.Now, w.cfg.Log); err == nil {
		t.Error("cleared twice")
	}
	w.want(reason.WrongGood)
	r := w.report()
	if len(r.Cleared) != 1 || r.Cleared[0].Why == "" || len(r.OpenAlarms) != 1 {
		t.Errorf("%+v", r.Cleared)
	}
	if n := bytes.Count(w.evidence("alarms.jsonl"), []byte("\n")); n != 3 {
		t.Errorf("%d lines of alarms", n)
	}
}

// TestReport checks that a report covers a period, counts each organisation's operations, and lists what could not be
// checked.
func TestReport(t *testing.T) {
	w := newWorld(t)
	first := w.publish(w.log, "ACME-1")
	w.block(w.log, facts, w.tx([][]byte{
		ledgertest.Publish(w.c.Device("ACME-2", dns, 0)),
		ledgertest.Publish(w.c.Device("ACME-1", dns, 0)),
		ledgertest.Publish(w.c.Device("ACME-3", other, 0)),
	}, "acme-cells/line"))
	noon := w.now.Add(time.Second)
	w.revoke(w.log, "ACME-1", first)
	org := w.c.Set.ByName("ca-a").Org
	w.block(w.log, facts, w.tx([][]byte{
		ledger.EncodeBody(ledger.OpPropose, ledger.Propose{
			Title:   "for the record",
			Expires: ledger.MillisOf(w.now.Add(time.Hour)),
			Bodies: [][]byte{
				ledger.EncodeBody(ledger.OpOrganisationChange,
					ledger.OrganisationChange{Organisation: org, LegalName: new("CA A, plc")}),
			},
		}),
	}, "ca-a/governance"))
	w.want()
	r := w.report()
	if r.Checked.Refusals != 1 || len(r.Checked.Taken) != 1 ||
		r.Checked.Taken[0] != (audit.RefusalCount{Code: reason.NameNotOwned, Count: 1}) {
		t.Errorf("want only the duplicate publication to be checked: %+v", r.Checked)
	}
	if len(r.Refused) != 2 || len(r.Unchecked) != 3 || !strings.HasPrefix(r.Unchecked[0], "One rejected operation") {
		t.Errorf("%+v\n%v", r.Refused, r.Unchecked)
	}
	sum := ledger.Sum([]byte(r.Log.Checkpoint))
	if fmt.Sprintf("%x", sum) != r.Log.CheckpointHash {
		t.Error("the checkpoint does not match its hash")
	}
	part, err := audit.ReadReport(w.fs, w.cfg.Dir, noon, time.Time{}, w.now)
	if err != nil {
		t.Fatal(err)
	}
	before, err := audit.ReadReport(w.fs, w.cfg.Dir, time.Time{}, noon, w.now)
	if err != nil {
		t.Fatal(err)
	}
	row := func(r *audit.Report) audit.OrganisationRow {
		for _, o := range r.Organisations {
			if o.Name == "acme-cells" {
				return o
			}
		}
		return audit.OrganisationRow{}
	}
	if a, b := row(before), row(part); a.Published != 2 || a.Revoked != 0 || b.Published != 0 || b.Revoked != 1 {
		t.Errorf("%+v\n%+v", a, b)
	}
	if part.Period.FirstHeight != before.Period.LastHeight+1 || part.Period.FirstIndex != before.Period.LastIndex+1 {
		t.Errorf("%+v\n%+v", before.Period, part.Period)
	}
	if d := part.Decisions; len(d) != 1 || d[0].Proposal == nil || d[0].Proposal.Title != "for the record" {
		t.Errorf("%+v", d)
	}
	if _, err := audit.ReadReport(w.fs, w.cfg.Dir, w.now.Add(time.Hour), time.Time{}, w.now); err == nil {
		t.Error("got a report of a period without blocks")
	}
	if _, err := audit.ReadReport(w.fs, "nowhere", time.Time{}, time.Time{}, w.now); err == nil {
		t.Error("got a report of a missing directory")
	}
}

// BenchmarkRound measures, per certificate, a first round over a log from four nodes. It includes the cost of serving,
// which runs in the same process.
func BenchmarkRound(b *testing.B) {
	w := newWorld(b)
	const blocks, each = 10, 100
	for i := range blocks {
		var bodies [][]byte
		for k := range each {
			bodies = append(bodies, ledgertest.Publish(w.c.Device(fmt.Sprintf("ACME-%d", 1000*i+k), dns, 0)))
		}
		w.block(w.log, facts, w.tx(bodies, "acme-cells/line"))
	}
	for b.Loop() {
		w.fs = vfs.NewMem()
		w.cfg.FS = w.fs
		w.want()
	}
	b.ReportMetric(float64(b.Elapsed().Microseconds())/float64(b.N*blocks*each), "us/certificate")
}
