package recovery

import (
	"archive/zip"
	"bytes"
	"encoding/binary"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/layout"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/ledger/state"
	"github.com/quorate-pki/quorate/ledger/tilestore"
	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/programs/offer"
	"github.com/quorate-pki/quorate/reason"
)

var (
	quorum = []string{"ca-a", "ca-b", "ca-c"}
	now    = ledgertest.Start.Add(time.Minute)
)

func wantCode(t *testing.T, err error, want reason.Code) {
	t.Helper()
	if code, _ := reason.CodeOf(err); code != want {
		t.Fatalf("got %v, want %v", err, want)
	}
}

// publication returns a transaction that publishes count devices, numbered from first.
func publication(c *ledgertest.Consortium, at time.Time, first, count int) ([]byte, [][]byte) {
	var bodies, ders [][]byte
	for i := range count {
		ders = append(ders, c.Device(fmt.Sprintf("ACME-%06d", first+i), "acme-cells.example", 0))
		bodies = append(bodies, ledgertest.Publish(ders[i]))
	}
	return c.Tx(at, ledgertest.TxOptions{Nonce: uint64(first)}, bodies, "acme-cells/line"), ders
}

// grown returns a copy of a log with one more block, which the named members cosign.
func grown(log *ledgertest.Chronicle, device int, cosigners ...string) *ledgertest.Chronicle {
	log = log.Fork()
	tx, _ := publication(log.C, now, device, 1)
	log.Block(now.Add(time.Duration(device)*time.Millisecond), state.Direct{}, tx)
	log.Cosign(now, cosigners...)
	return log
}

// copyOf writes a log into a new directory, as an auditor stores it.
func copyOf(t testing.TB, log *ledgertest.Chronicle) string {
	dir := t.TempDir()
	write, size := writeInto(dir), uint64(len(log.Entries))
	head, err := log.Head(t.Context())
	testkit.Check(t, err)
	testkit.Check(t, write("log/0/checkpoint", head.Note))
	for index := uint64(0); index*tlog.TileWidth < size; index++ {
		tile, _ := tlog.TileAt(tlog.EntriesLevel, index, size)
		data, err := log.ReadTile(tile)
		testkit.Check(t, err)
		if tile.Width == tlog.TileWidth {
			file := testkit.Must(tilestore.Compress(testkit.Must(tlog.SplitBundle(data))))
			testkit.Check(t, write(bundleFile(tile), file))
		} else {
			testkit.Check(t, write(edgeFile, append(binary.BigEndian.AppendUint64(nil, index), data...)))
		}
	}
	return dir
}

// damaged returns a copy of a log in which the last byte of an entry is wrong.
func damaged(t *testing.T, log *ledgertest.Chronicle) string {
	dir := copyOf(t, log)
	edge, err := os.ReadFile(filepath.Join(dir, edgeFile))
	testkit.Check(t, err)
	edge[len(edge)-1] ^= 1
	testkit.Check(t, writeInto(dir)(edgeFile, edge))
	return dir
}

func channelAt(c *ledgertest.Consortium, data string) Channel {
	return Channel{Name: c.Set.Channel, ID: c.Channel, Genesis: c.Genesis, Data: data}
}

// wiped returns the channel at a member that has no data.
func wiped(t testing.TB, c *ledgertest.Consortium) Channel {
	return channelAt(c, filepath.Join(t.TempDir(), "data"))
}

// backupOf writes a backup of a directory, and returns its name. If edit is not nil, it may change the source first.
func backupOf(t testing.TB, c *ledgertest.Consortium, dir string, edit func(*source)) string {
	var file bytes.Buffer
	archive, s := zip.NewWriter(&file), testkit.Must(openDirectory(dir))
	if edit != nil {
		edit(s)
	}
	testkit.Check(t, writeBackup(t.Context(), s, writeArchive(archive, c.Set.Channel)))
	testkit.Check(t, archive.Close())
	name := filepath.Join(t.TempDir(), "backup.zip")
	testkit.Check(t, os.WriteFile(name, file.Bytes(), 0o600))
	return name
}

// approve returns the plan that the sources lead to, signed by the given members.
func approve(t *testing.T, c *ledgertest.Consortium, at Channel, members []string, sources ...string) *offer.File {
	t.Helper()
	s, err := NewSurvey(t.Context(), at, sources)
	testkit.Check(t, err)
	f, err := s.Plan(Terms{Members: members, Expires: now.Add(time.Hour)})
	testkit.Check(t, err)
	testkit.Check(t, s.Close())
	for _, name := range members {
		testkit.Check(t, f.Sign(c.Signer(name+"/governance")))
	}
	return f
}

func apply(t *testing.T, at Channel, f *offer.File, sources ...string) error {
	s, err := NewSurvey(t.Context(), at, sources)
	if err != nil {
		return err
	}
	_, err = s.Apply(f, now)
	testkit.Check(t, s.Close())
	return err
}

// rejoin gives a member the log of an export.
func rejoin(t *testing.T, at Channel, export string) error {
	at.OwnBackup = export
	s, err := NewSurvey(t.Context(), at, []string{export})
	if err != nil {
		return err
	}
	_, err = s.Rejoin()
	testkit.Check(t, s.Close())
	return err
}

// votes returns a certificate with the votes of the named members for a block.
func votes(t *testing.T, c *ledgertest.Consortium, b *ledger.Block, members ...string) *ledger.QuorumCertificate {
	var all []ledger.SignedLogVote
	for _, name := range members {
		all = append(all, ledger.SignVote(&ledger.LogVote{
			Version: 1, Channel: c.Channel, Height: b.Header.Height, Header: b.Hash,
			Key: ledger.Sum(c.SPKI(name + "/block")),
		}, c.Key(name+"/block")))
	}
	certificate, err := ledger.Certify(all)
	testkit.Check(t, err)
	return certificate
}

func TestSurvey(t *testing.T) {
	c := ledgertest.Bootstrap(1, 4)
	old := grown(ledgertest.NewChronicle(c), 1, quorum...)
	best := grown(old, 2, quorum...)
	good := copyOf(t, best)

	laterLog := old.Fork()
	laterLog.Reopen(9)
	laterLog.Cosign(now, "ca-d")

	// Thieves with a quorum's node keys have accepted a transaction with a wrong signature.
	invalid := best.Fork()
	tx, _ := publication(c, now, 3, 1)
	parsed, err := ledger.ParseSubmission(tx, ledger.ForLedger)
	testkit.Check(t, err)
	forged := slices.Clone(tx)
	forged[bytes.Index(tx, parsed.Signatures[0].Bytes)] ^= 1
	invalid.Block(now.Add(time.Second), ledgertest.Blind{Facts: state.Direct{}, Signed: true}, forged)
	invalid.Cosign(now, quorum...)

	block, raw, err := c.Block(best.State.Channel(), now.Add(time.Second), 1, tx)
	testkit.Check(t, err)
	voted := func(blocks [][]byte, members ...string) string {
		return backupOf(t, c, good, func(s *source) { s.certified = certified{votes(t, c, block, members...), blocks} })
	}

	for _, test := range []struct {
		name    string
		sources []string
		height  uint64
		ignored bool // the first source
		code    reason.Code
	}{
		{name: "the longest copy wins", sources: []string{copyOf(t, old), good}, height: 2},
		{
			name: "a lone cosignature", sources: []string{copyOf(t, grown(best, 3, "ca-d")), good}, height: 2,
			ignored: true,
		},
		{
			name: "two cosignatures", sources: []string{copyOf(t, grown(best, 3, "ca-c", "ca-d")), good}, height: 2,
			ignored: true,
		},
		{name: "a forged later log", sources: []string{copyOf(t, laterLog), good}, height: 2, ignored: true},
		{
			name: "another consortium",
			sources: []string{
				copyOf(t, grown(ledgertest.NewChronicle(ledgertest.Bootstrap(2, 4)), 1, quorum...)),
				good,
			},
			height:  2,
			ignored: true,
		},
		{name: "a damaged copy of the same log", sources: []string{damaged(t, best), good}, height: 2, ignored: true},
		{name: "a quorum's votes", sources: []string{voted([][]byte{raw}, quorum...), good}, height: 3},
		{name: "too few votes", sources: []string{voted([][]byte{raw}, "ca-c", "ca-d"), good}, height: 2},
		{name: "a quorum's votes without the block", sources: []string{voted(nil, quorum...)}, code: reason.StaleCopy},
		{
			name:    "a damaged copy that proves more",
			sources: []string{damaged(t, best), copyOf(t, old)},
			code:    reason.StaleCopy,
		},
		{name: "a cosigned invalid block", sources: []string{copyOf(t, invalid), good}, code: reason.StaleCopy},
		{name: "two histories", sources: []string{copyOf(t, grown(old, 7, quorum...)), good}, code: reason.StaleCopy},
		{name: "nothing valid", sources: []string{damaged(t, best)}, code: reason.BadCopy},
		{name: "no source", code: reason.BadCopy},
		{name: "not a backup", sources: []string{filepath.Join(good, edgeFile)}, code: reason.BadCopy},
	} {
		t.Run(test.name, func(t *testing.T) {
			at := wiped(t, c)
			s, err := NewSurvey(t.Context(), at, test.sources)
			if test.code != 0 {
				wantCode(t, err, test.code)
			} else {
				testkit.Check(t, err)
				p := s.best.Plan(0)
				if p.Start.Height != test.height || p.Start.Log != 0 || (s.Sources[0].Ignored != "") != test.ignored {
					t.Errorf("start %+v from %+v, want height %d", p.Start, s.Sources, test.height)
				}
				testkit.Check(t, s.Close())
			}
			if left, _ := os.ReadDir(filepath.Dir(at.Data)); len(left) > 0 {
				t.Errorf("the survey left %v behind", left)
			}
		})
	}
}

func TestApproval(t *testing.T) {
	testtier.Slow(t)
	c := ledgertest.Bootstrap(1, 4)
	first := grown(ledgertest.NewChronicle(c), 1, quorum...)
	second := grown(first, 2, quorum...)
	stale, good := copyOf(t, first), copyOf(t, second)
	approved := approve(t, c, wiped(t, c), quorum, good)
	plan := *approved.Plan()

	// signed returns the approved plan after an edit, with signatures by the named keys.
	signed := func(edit func(*offer.Terms, *ledger.Plan), keys ...string) *offer.File {
		terms, p := offer.Terms{Channel: c.Channel, Expires: approved.Expires}, plan
		for _, key := range c.Signers(keys...) {
			terms.Signers = append(terms.Signers, key.KeyID())
		}
		if edit != nil {
			edit(&terms, &p)
		}
		f, err := offer.New(terms, [][]byte{ledger.EncodeBody(ledger.OpPlan, p)})
		testkit.Check(t, err)
		testkit.Check(t, f.Sign(c.Signers(keys...)...))
		return f
	}
	a := "ca-a/governance"
	b := "ca-b/governance"
	three := []string{"ca-a/governance", "ca-b/governance", "ca-c/governance"}
	impostor := signed(func(terms *offer.Terms, _ *ledger.Plan) { terms.Signers = approved.Signers }, a, b)
	testkit.Check(t, impostor.Sign(withID{c.Signer(a), c.Signer(three[2]).KeyID()}))

	for _, test := range []struct {
		name    string
		plan    *offer.File
		sources []string
		code    reason.Code
	}{
		{"two governance keys", signed(nil, a, b), []string{good}, reason.BadApproval},
		{"a missing signature", signed(func(terms *offer.Terms, _ *ledger.Plan) { terms.Signers = approved.Signers }, a,
			b), []string{good}, reason.BadApproval},
		{"a forged signature", impostor, []string{good}, reason.BadApproval},
		{"an admin key", signed(nil, a, b, "acme-cells/admin-1"), []string{good}, reason.BadApproval},
		{"block keys", signed(nil, "ca-a/block", "ca-b/block", "ca-c/block"), []string{good}, reason.BadApproval},
		{"another channel", signed(func(terms *offer.Terms, _ *ledger.Plan) { terms.Channel[0]++ }, three...),
			[]string{good}, reason.BadApproval},
		{"expired", signed(func(terms *offer.Terms, _ *ledger.Plan) { terms.Expires = now }, three...), []string{good},
			reason.Expired},
		{"the same log", signed(func(_ *offer.Terms, p *ledger.Plan) { p.Log = 0 }, three...), []string{good},
			reason.BadApproval},
		{"a log that verifiers would not recognise",
			signed(func(_ *offer.Terms, p *ledger.Plan) { p.Log = 3 }, three...), []string{good}, reason.BadApproval},
		{"a log that cannot open", signed(func(_ *offer.Terms, p *ledger.Plan) { p.Log = 17 }, three...),
			[]string{good}, reason.BadApproval},
		{"another root", signed(func(_ *offer.Terms, p *ledger.Plan) { p.Root[0]++ }, three...), []string{good},
			reason.BadCopy},
		{"sources that end too early", approved, []string{stale}, reason.BadCopy},
		{"a plan from a stale backup", approve(t, c, wiped(t, c), quorum, stale), []string{stale, good},
			reason.StaleCopy},
	} {
		t.Run(test.name, func(t *testing.T) {
			at := wiped(t, c)
			wantCode(t, apply(t, at, test.plan, test.sources...), test.code)
			if left, _ := os.ReadDir(filepath.Dir(at.Data)); len(left) > 0 {
				t.Errorf("the refused plan left %v behind", left)
			}
		})
	}

	at := wiped(t, c)
	testkit.Check(t, apply(t, at, approved, stale, good))
	wantCode(t, apply(t, at, approved, good), reason.BadApproval)
	if again := approve(t, c, at, quorum).Plan(); again.Log <= plan.Log {
		t.Errorf("a second plan opens log %d, after the first one opened log %d", again.Log, plan.Log)
	}
	_, _, err := ledger.ParseBody(ledger.EncodeBody(ledger.OpPlan, plan))
	wantCode(t, err, reason.UnknownOperation)
}

// withID is a signer that claims to have another key.
type withID struct {
	ledger.Signer
	id ledger.Hash
}

func (w withID) KeyID() ledger.Hash { return w.id }

func TestExportAndRejoin(t *testing.T) {
	c := ledgertest.Bootstrap(1, 4)
	log := ledgertest.NewChronicle(c)
	for i := range 90 { // These blocks fill one entry bundle, and are validated in two batches.
		tx, _ := publication(c, now, i+1, 1)
		log.Block(now.Add(time.Duration(i)*time.Millisecond), state.Direct{}, tx)
	}
	log.Cosign(now, quorum...)
	dir := copyOf(t, log)
	for _, name := range []string{
		"keys/block.key", "block.key", layout.Signer, "evidence/ca-d-7", "evidence/ca-d-8.tmp",
	} {
		testkit.Check(t, writeInto(dir)(name, []byte(name)))
	}
	backup := backupOf(t, c, dir, nil)
	archive, err := zip.OpenReader(backup)
	testkit.Check(t, err)
	defer archive.Close()
	var names []string
	for _, f := range archive.File {
		names = append(names, strings.TrimPrefix(f.Name, "main/"))
	}
	want := []string{"log/0/tile/entries/000.gz", edgeFile, "log/0/checkpoint", certifiedFile, "evidence/ca-d-7"}
	if !slices.Equal(names, want) {
		t.Errorf("the backup has %q, want %q", names, want)
	}

	restored := wiped(t, c)
	testkit.Check(t, rejoin(t, restored, backup))
	for name, want := range map[string]bool{layout.Rejoin: true, layout.Signer: false, "evidence/ca-d-7": true} {
		if _, err := fs.Stat(os.DirFS(restored.Data), name); (err == nil) != want {
			t.Errorf("the restored %s: %v", name, err)
		}
	}

	_, err = Export(t.Context(), new(bytes.Buffer), channelAt(c, damaged(t, log)))
	wantCode(t, err, reason.BadCopy)
	other := ledgertest.Bootstrap(2, 4)
	wantCode(t, rejoin(t, wiped(t, other), backup), reason.BadCopy)
}

func FuzzBackup(f *testing.F) {
	c := ledgertest.Bootstrap(1, 4)
	seed, err := os.ReadFile(backupOf(f, c, copyOf(f, grown(ledgertest.NewChronicle(c), 1, quorum...)), nil))
	testkit.Check(f, err)
	f.Add(seed)
	f.Add(ledger.EncodeBody(ledger.OpPlan, ledger.Plan{Log: 4}))
	f.Add(layout.AppliedPlan{Blocks: [][]byte{{1}}}.Encode())
	f.Fuzz(func(t *testing.T, data []byte) {
		ledger.ParsePlan(data)
		_, _ = layout.ParseContinued(data)
		_, _ = firstEntries(data, 3)
		archive, err := zip.NewReader(bytes.NewReader(data), int64(len(data)))
		if err != nil {
			return
		}
		if s, err := channelIn(archive, "backup", "main"); err == nil {
			_ = writeBackup(t.Context(), s, func(string, []byte) error { return nil })
		}
	})
}
