package batch

import (
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/enroll/batch"
	"github.com/quorate-pki/quorate/enroll/station"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/programs/cli/signing"
	"github.com/quorate-pki/quorate/reason"
)

// recalling is one run of "batch revoke".
type recalling struct {
	approving
	listing
	reasonName string

	why     uint64
	only    batch.Selection // nil for whole batches
	session *signing.Session
	report  *report
	owner   ledger.OrgID // zero if neither a file nor a signer names it

	lots         []lot
	stations     []string // state directories
	organisation string   // as the files name it
}

// A lot is a batch that the command line names.
type lot struct {
	id      ledger.BatchID
	path    string // empty if the command line has only the id
	pinned  pinning
	items   int  // in the file
	revoked bool // the ledger has just revoked as many certificates as the file has
}

func newRevoke() *cobra.Command {
	var x recalling
	cmd := &cobra.Command{
		Use:   "revoke --signer KEY... [--csv FILE | --range FIRST..LAST] [--dry-run] (BATCH | DIR | ID)...",
		Short: "Recall the devices of batches, or some of them",
		Long: `Recall devices, so that only the organisation's admins can bring them back. Those admins sign, or a
quorum of the members. Name batch files, directories of them, or a station's state directory. The command then reads
the state of each device from every node, and exits with 0 only if all are stopped. You can interrupt it and run it
again. Each run withdraws the earlier approvals to bring its devices back.

With --csv or --range, it recalls those serials. It follows a device's changes of key, and revokes every certificate
of the current key. With --reason keyCompromise it also blocklists that key. If a board has claimed no serial, its key
is revoked for ever. A board that the admins have reworked since is listed, and left alone.

Without serials, it revokes all that each batch has published, by one operation. The rest of the batch can no longer be
submitted. That misses a device that has another key or certificate, or that is not published. The command lists
those, and --report writes only them. Check that they belong to the lot, and pass that report to --csv.

A whole batch can also be named by its id, which "quorate cert history" shows. If your organisation has come here from
another ledger, the file and the id from before uniting still work.`,
		Example: `  quorate batch revoke --signer admin-1.key --signer admin-2.key --report missed.csv lot.batch
  quorate batch revoke --signer admin-1.key --signer admin-2.key --range ACME-000100..ACME-000299 station`,
		Args: cobra.MinimumNArgs(1),
	}
	x.approvalFlags(cmd)
	x.listFlags(cmd)
	cmd.Flags().StringVar(&x.reasonName, "reason", "privilegeWithdrawn",
		"RFC 5280 reason: unspecified, affiliationChanged, superseded, cessationOfOperation, privilegeWithdrawn, or with serials keyCompromise")
	return reportCommand(cli.YesFlag(cmd), x.run)
}

func (x *recalling) run(r *report, args []string) (err error) {
	x.report = r
	x.why, err = input.Named("reason", x.reasonName, input.RevocationReasons)
	if err != nil {
		return err
	}
	x.only, err = x.selection(r.cmd)
	if err != nil {
		return err
	}
	if x.only == nil && x.why == ledger.KeyCompromise {
		return input.BadFlag("reason", "keyCompromise blocklists each key, so name the serials with --csv or --range")
	}
	if err := distinct(r.path, x.csv, x.Offer); err != nil {
		return err
	}
	for _, arg := range args {
		if err := x.addArgument(arg); err != nil {
			return err
		}
	}
	if err := x.connect(); err != nil {
		return err
	}
	success := "revoked"
	switch {
	case x.dryRun:
		success = "applicable"
	case x.session.Offering():
		success = "offered"
	}
	if err := r.start(success, len(x.only)); err != nil {
		return err
	}
	r.progress.Stop() // The results come all at once, and a question may come first.
	if len(x.lots) == 1 {
		r.summary.Batch = x.lots[0].id.String()
	}
	if x.only == nil {
		return x.recallBatches()
	}
	return x.recallSerials()
}

// addArgument adds the batches that an argument names.
func (x *recalling) addArgument(arg string) error {
	if id, err := ledger.ParseBatchID(arg); err == nil {
		if x.digest != "" || x.only != nil {
			return input.Usage(errors.New("--csv, --range or --digest needs the batch file, and not its id"))
		}
		x.lots = append(x.lots, lot{id: id})
		return nil
	}
	info, err := os.Stat(arg)
	if err != nil {
		return input.Usage(err)
	}
	if !info.IsDir() {
		return x.addFile(arg)
	}
	dir, isStation := station.BatchDirectory(arg)
	if isStation {
		x.stations = append(x.stations, arg)
	}
	entries, err := os.ReadDir(dir)
	if err != nil {
		return input.Usage(err)
	}
	entries = slices.DeleteFunc(entries, func(e os.DirEntry) bool { return filepath.Ext(e.Name()) != ".batch" })
	if len(entries) == 0 && !isStation {
		return input.Usage(fmt.Errorf("%s has no .batch file, and is not a station's state directory", arg))
	}
	for _, e := range entries {
		if err := x.addFile(filepath.Join(dir, e.Name())); err != nil {
			return err
		}
	}
	return nil
}

// addFile verifies a batch file and notes its digest. A station can have too many files to keep them all open.
func (x *recalling) addFile(path string) error {
	if err := distinct(path, x.Offer, x.report.path); err != nil {
		return err
	}
	return x.withPinned(path, func(f *batch.File) error {
		if x.organisation != "" && x.organisation != f.Organisation() {
			return input.Usage(fmt.Errorf("%s is a batch of %s, and not of %s; recall it in a command of its own",
				path, f.Organisation(), x.organisation))
		}
		introduce(x.report.cmd, f)
		x.organisation = f.Organisation()
		pinned := pinning{fmt.Sprintf("%x", f.Digest())}
		x.lots = append(x.lots, lot{id: f.ID(), path: path, pinned: pinned, items: f.Len()})
		return nil
	})
}

// connect opens the session, and finds the organisation whose devices are recalled. A dry run needs no keys.
func (x *recalling) connect() error {
	if !x.dryRun {
		if err := x.Check(); err != nil {
			return err
		}
	}
	c, err := x.Client()
	if err != nil {
		return err
	}
	x.session, err = x.OpenWith(x.report.cmd, c)
	if err != nil {
		return err
	}
	if x.organisation == "" {
		x.owner, err = x.session.Owner()
		if len(x.stations) == 0 {
			return nil // Ids need no owner, and the members may be the ones who sign.
		}
		return err
	}
	org, err := x.session.WithAnnounced().Organisation(x.organisation) // The id is verified.
	if err == nil {
		x.owner = org.ID
		return nil
	}
	// The ledger does not check the name in a file, so a wrong one must not prevent the recall.
	owner, signerErr := x.session.Owner()
	if signerErr != nil {
		return err
	}
	x.owner = owner
	return nil
}

// newRecall reads the selected boards.
func (x *recalling) newRecall() (*batch.Recall, error) {
	ctx := x.session.Ctx
	boards := batch.NewBoards(x.session.Client, x.owner, x.only)
	for _, l := range x.lots {
		var err error
		if l.path == "" {
			x.report.note("%s", signing.UnpublishedUnchecked(l.id))
			err = boards.AddPublished(ctx, l.id)
		} else {
			err = l.pinned.withPinned(l.path, func(f *batch.File) error { return boards.AddFile(ctx, f) })
		}
		if err != nil {
			return nil, err
		}
	}
	for _, dir := range x.stations {
		if err := station.AddBoards(ctx, dir, boards); err != nil {
			return nil, err
		}
	}
	return batch.NewRecall(boards, x.why), nil
}

// recallSerials recalls the selected boards, or plans that.
func (x *recalling) recallSerials() error {
	s := x.session
	r := x.report
	recall, err := x.newRecall()
	if err != nil {
		return err
	}
	defer cli.WarnOfSkipped(r.cmd.ErrOrStderr(), recall.Keys)
	s.Ask("This revokes the certificates above permanently.")
	if !x.dryRun && !s.Offering() {
		approve := func(bodies [][]byte) error { return s.Approve(bodies, ledger.EachAlone) }
		if err := recall.Run(s.Ctx, s.Keys, approve, r.add); err != nil {
			cli.PrintLine(cli.Notes(r.cmd), "%s: the recall is unfinished, with %s confirmed",
				cli.Count(len(x.only), "item"), cli.Count(recall.Final, "revocation"))
			return err
		}
		if r.counts[reason.NotAuthorised] > 0 {
			r.note("%s", s.Explain(reason.NotAuthorised, x.owner))
		}
		return nil
	}
	bodies, err := recall.Plan(s.Ctx, r.add)
	if err != nil {
		return err
	}
	if x.dryRun {
		return nil
	}
	if len(bodies) == 0 && r.refused == 0 {
		r.success = "revoked"
		r.note("all are stopped already, so %s was not written", x.Offer)
		return nil
	}
	return writeOffer(s, r, bodies, x.owner)
}

// recallBatches revokes the batches in bulk or plans that, and then lists the devices that are not stopped.
func (x *recalling) recallBatches() (err error) {
	s := x.session
	r := x.report
	var planned []ledger.BatchID
	for i, l := range x.lots {
		id, err := batch.Resolve(s.Ctx, s.Client, x.owner, l.id)
		if err != nil {
			return err
		}
		x.lots[i].id = id
		if !slices.Contains(planned, id) {
			planned = append(planned, id)
		}
	}
	var accepted []uint64
	direct := !x.dryRun && !s.Offering()
	if direct && len(planned) > 0 { // This is urgent, so it does not wait for the search.
		accepted, err = x.revokeInBulk(planned)
		if err != nil {
			return err
		}
		planned = nil
	}
	first := uint64(math.MaxUint64)
	last := uint64(0)
	if len(accepted) > 0 {
		first = slices.Min(accepted)
		last = slices.Max(accepted)
	}
	r.refusalsOnly = true
	recall, err := x.listMissed(last, planned)
	if err != nil {
		return fmt.Errorf("checking whether the devices are stopped: %w", err)
	}
	if direct {
		if err := recall.KeepStopped(s.Ctx, first, s.Keys); err != nil {
			return fmt.Errorf("withdrawing the earlier approvals to bring the devices back: %w", err)
		}
	} else if !x.dryRun && len(planned) > 0 {
		if err := x.offerInBulk(planned, recall.StoppedBefore(first)); err != signing.Offered {
			return err
		}
	}
	switch {
	case r.refused == 0:
	case x.organisation == "" && len(x.stations) == 0: // A recall by serials would need the files.
		r.note("the refused devices are not stopped; revoke each with: quorate cert revoke OWNER/SERIAL")
	case r.path == "":
		r.note("the refused devices are not stopped; list them with --report FILE, and recall them with --csv FILE")
	default:
		r.note("the refused devices are not stopped; check that they belong to the lot, and recall them with --csv %s",
			r.path)
	}
	return nil
}

func (x *recalling) listMissed(at uint64, planned []ledger.BatchID) (*batch.Recall, error) {
	recall, err := x.newRecall()
	if err != nil {
		return nil, err
	}
	defer cli.WarnOfSkipped(x.report.cmd.ErrOrStderr(), recall.Keys)
	if len(x.stations) == 0 && !slices.ContainsFunc(x.lots, func(l lot) bool { return !l.revoked }) {
		recall.AssumeRevoked()
	}
	return recall, recall.Check(x.session.Ctx, at, planned, x.report.add)
}

// prepareBulk returns the operations that revoke batches, and sets the question for the signers.
func (x *recalling) prepareBulk(ids []ledger.BatchID) [][]byte {
	s := x.session
	var bodies [][]byte
	var names []string
	for _, id := range ids {
		revocation := ledger.BulkRevocation{Scope: ledger.ScopeBatch, Target: id[:], Reason: x.why}
		if s.WillAsk() {
			cli.PrintLines(x.report.cmd.ErrOrStderr(), s.WithAnnounced().Losses(&revocation))
		}
		bodies = append(bodies, ledger.EncodeBody(ledger.OpBulkRevocation, revocation))
		names = append(names, id.String())
	}
	s.Ask("This disables the %s %s. The revocations cannot be undone.", ledger.ScopeBatch, strings.Join(names, ", "))
	return bodies
}

// offerInBulk writes an offer that revokes batches, followed by further operations. It returns signing.Offered.
func (x *recalling) offerInBulk(ids []ledger.BatchID, further [][]byte) error {
	s := x.session
	bodies := append(x.prepareBulk(ids), further...)
	if _, err := s.FirstKey(); err != nil && !x.owner.IsZero() { // No signer is named, so the owner's admins sign.
		return s.WriteOffer(bodies, ledger.EachAlone, x.owner)
	}
	return s.WriteOffer(bodies, ledger.EachAlone)
}

// revokeInBulk revokes batches, and returns the log indexes of the accepted revocations.
func (x *recalling) revokeInBulk(ids []ledger.BatchID) (accepted []uint64, _ error) {
	s := x.session
	bodies := x.prepareBulk(ids)
	if err := s.ApproveAll(bodies); err != nil {
		return nil, err
	}
	for i, id := range ids {
		verdicts, err := s.Transact(bodies[i:i+1], ledger.EachAlone)
		if err != nil {
			return nil, err
		}
		if err := x.reportBulk(id, verdicts[0]); err != nil {
			return nil, err
		}
		if verdicts[0].Code == reason.Accepted {
			accepted = append(accepted, verdicts[0].LogIndex)
		}
	}
	return accepted, nil
}

// reportBulk prints the ledger's decision on the revocation of a batch. It fails if the recall cannot go on.
func (x *recalling) reportBulk(id ledger.BatchID, v ledger.Verdict) error {
	s := x.session
	r := x.report
	hasFile := slices.ContainsFunc(x.lots, func(l lot) bool { return l.id == id && l.path != "" })
	switch {
	case v.Code == reason.AlreadyBulkRevoked:
		cli.PrintLine(r.out, "already revoked  batch %s", id)
		return nil
	case v.Code == reason.UnknownBatch && hasFile: // The check lists its devices.
		cli.PrintLine(r.out, "skipped  batch %s  %s (%d): %s", id, v.Code, v.Code, reason.Of(v.Code).Sentence)
		return nil
	case v.Code != reason.Accepted:
		return s.Refuse(v.Code, s.Explain(v.Code))
	}
	e, err := s.Client.Event(s.Ctx, v.LogIndex)
	if err != nil {
		return err
	}
	for _, effect := range e.BulkRevocations {
		r.summary.BulkRevocations = append(r.summary.BulkRevocations, effect)
		for i, l := range x.lots {
			if l.id == id && uint64(l.items) == effect.Entries {
				x.lots[i].revoked = true
			}
		}
		cli.PrintLine(r.out, "revoked  %s of batch %s (recorded at log index %d)",
			cli.Count(int(effect.Entries), "certificate"), id, v.LogIndex)
	}
	return nil
}
