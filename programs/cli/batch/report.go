package batch

import (
	"encoding/csv"
	"errors"
	"fmt"
	"io"
	"maps"
	"math"
	"slices"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/enroll/batch"
	"github.com/quorate-pki/quorate/internal/spreadsheet"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/wire"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/programs/cli/progress"
	"github.com/quorate-pki/quorate/programs/cli/signing"
	"github.com/quorate-pki/quorate/reason"
)

// maxShown is the number of refusals that are printed when a report file has them all.
const maxShown = 20

// A report shows the progress of a command, prints refusals and totals, and writes every result to a CSV file.
type report struct {
	cmd      *cobra.Command
	path     string       // the value of --report
	out      io.Writer    // receives text at once, and discards it with --json
	last     []string     // the lines that follow the totals
	result   *cli.Summary // replaces the totals
	summary  Summary
	success  string // the result of an item that is not refused, such as "published"
	file     *output
	rows     *csv.Writer   // nil without a file
	progress *progress.Bar // nil before start
	counts   map[reason.Code]int
	refused  int

	refusalsOnly bool // the file leaves out the items that succeeded
}

// A Summary is the JSON output of a command that has a report. The command sets the fields that describe its files.
type Summary struct {
	Batch        string        `json:"batch,omitempty"`  // the batch's id
	Digest       string        `json:"digest,omitempty"` // of the batch file, for --digest
	Organisation string        `json:"organisation,omitempty"`
	LineKey      string        `json:"line_key,omitempty"`
	File         string        `json:"file,omitempty"` // the batch, receipts or offer file that was written
	To           string        `json:"to,omitempty"`   // the recipient of an offer
	Expires      time.Time     `json:"expires,omitzero"`
	Missing      []string      `json:"missing,omitempty"`    // the ids of the keys that have yet to sign an offer
	Shortfalls   []string      `json:"shortfalls,omitempty"` // the quotas that are too small
	Repeated     int           `json:"repeated,omitempty"`   // certificates that the batch already had
	Ignored      int           `json:"ignored,omitempty"`    // files that are not certificates
	NotGood      int           `json:"not_good,omitempty"`   // published certificates that are revoked or suspended
	Revived      int           `json:"revived,omitempty"`    // stopped devices that the admins' signatures bring back
	Removed      string        `json:"removed,omitempty"`    // the directory with the removed certificates
	Contents     string        `json:"contents,omitempty"`   // the digest that an approval of a rework names
	Rework       *batch.Review `json:"rework,omitempty"`

	Result           string        `json:"result"` // what happened to the items that succeeded, such as "published"
	Items            int           `json:"items"`
	Succeeded        int           `json:"succeeded"`
	AlreadyPublished int           `json:"already_published,omitempty"`
	Refused          int           `json:"refused"`
	Refusals         []itemRefusal `json:"refusals,omitempty"` // at most maxShown if there is a report file

	Warnings []Warning `json:"warnings,omitempty"`

	BulkRevocations []wire.BulkRevocationEffect `json:"bulk_revocations,omitempty"` // of whole batches

	RefusedByReason map[string]int `json:"refused_by_reason,omitempty"`
}

// A Warning is what the user must know about an item that was not refused.
type Warning struct {
	Serial string `json:"serial"`
	Detail string `json:"detail"`
}

type itemRefusal struct {
	Serial  string       `json:"serial"`
	Verdict wire.Verdict `json:"verdict"`
	Detail  string       `json:"detail,omitempty"`
}

// reportCommand completes a command that has a report, and adds --report. Once run has started the report, the totals
// are the command's result. They are also printed if run writes an offer, or returns an emptyError.
func reportCommand(cmd *cobra.Command, run func(r *report, args []string) error) *cobra.Command {
	r := &report{cmd: cmd, counts: map[reason.Code]int{}}
	cmd.Flags().StringVar(&r.path, "report", "", "write the result of each item to this CSV file")
	return cli.Command(cmd, func(cmd *cobra.Command, args []string) (*cli.Summary, error) {
		r.out = cli.TextOut(cmd.OutOrStdout(), cli.WantsJSON(cmd))
		err := run(r, args)
		if r.progress == nil {
			return r.result, err
		}
		r.progress.Stop()
		if r.file != nil {
			defer r.file.discard()
		}
		if err == signing.Offered {
			err = nil
		}
		if _, empty := errors.AsType[emptyError](err); err != nil && !empty {
			return nil, err
		}
		return r.finish(err)
	}, cli.ShowSummary)
}

// An emptyError names a file that was not written because all items were refused.
type emptyError string

func (e emptyError) Error() string { return string(e) + " was not written, because it would be empty" }

// start starts the report on total items, or on an unknown number if total is 0.
func (r *report) start(success string, total int) (err error) {
	r.success = success
	if r.path != "" {
		if r.file, err = create(r.path, 0o644); err != nil {
			return err
		}
		r.rows = csv.NewWriter(r.file.Writer)
		// buffered; finish reports errors
		_ = r.rows.Write([]string{"serial", "result", "code", "reason", "message", "log_index"})
	}
	r.progress = progress.New(r.cmd.ErrOrStderr(), total)
	return nil
}

// note adds a line after the totals.
func (r *report) note(format string, args ...any) {
	r.last = append(r.last, fmt.Sprintf(format, args...))
}

// add is the report's batch.Sink.
func (r *report) add(res batch.Result) error {
	r.counts[res.Code]++
	result := r.success
	slug := ""
	message := res.Detail
	index := ""
	if message == "" && res.Device != "" && res.Device != res.Serial {
		message = "on the ledger as " + res.Device
	}
	if res.Code != reason.Accepted {
		row := reason.Of(res.Code)
		result = row.Slug
		slug = row.Slug
		message = row.Sentence
		if res.Detail != "" {
			message += " (" + res.Detail + ")"
		}
	}
	if res.Status != ledger.NoStatus {
		result = res.Status.String()
		r.summary.NotGood++
		if r.rows == nil || r.summary.NotGood <= maxShown {
			r.warn(result, res.Serial, res.Detail)
		}
	}
	if res.Warning != "" {
		message = res.Warning
		r.warn("warning", res.Serial, res.Warning)
	}
	if !res.Code.OK() {
		result = "refused"
		r.refused++
		if r.rows == nil || r.refused <= maxShown {
			r.progress.Interrupt(func() {
				cli.PrintLine(r.out, "refused  %s  %s (%d): %s", res.Serial, slug, res.Code, message)
			})
			if cli.WantsJSON(r.cmd) || r.refused <= maxShown {
				r.summary.Refusals = append(r.summary.Refusals,
					itemRefusal{res.Serial, wire.Verdict{Code: res.Code, Reason: slug}, res.Detail})
			}
		}
	}
	r.progress.Add(1)
	if r.rows == nil || r.refusalsOnly && res.Code.OK() {
		return nil
	}
	if res.LogIndex != 0 {
		index = strconv.FormatUint(res.LogIndex, 10)
	}
	return r.rows.Write(spreadsheet.Escape(res.Serial, result, strconv.Itoa(int(res.Code)), slug, message, index))
}

// warn prints a line about an item that was not refused, and adds it to the summary.
func (r *report) warn(word, serial, detail string) {
	r.summary.Warnings = append(r.summary.Warnings, Warning{serial, detail})
	r.progress.Interrupt(func() { cli.PrintLine(r.out, "%s  %s  %s", word, serial, detail) })
}

// finish completes the file and returns the totals. The command then fails with err, or with cli.ExitNo if an item was
// refused or is not good.
func (r *report) finish(err error) (*cli.Summary, error) {
	if r.rows != nil {
		if err := commit(r.file); err != nil { // the CSV writer shares the file's buffer
			return nil, err
		}
		if r.refused > maxShown {
			fmt.Fprintf(r.out, "%s has the other %d refusals\n", r.file.path, r.refused-maxShown)
		}
	}
	s := &r.summary
	s.Result = r.success
	s.Items = r.progress.Done()
	s.Refused = r.refused
	s.Succeeded = r.counts[reason.Accepted]
	s.AlreadyPublished = r.counts[reason.AlreadyPublished]
	line := fmt.Sprintf("%s: %d %s", cli.Count(s.Items, "item"), s.Succeeded, r.success)
	if s.AlreadyPublished > 0 {
		line += fmt.Sprintf(", %d already published outside this batch", s.AlreadyPublished)
	}
	if s.NotGood > 0 {
		line += fmt.Sprintf(", of which %d revoked or suspended", s.NotGood)
	}
	totals := cli.Summarise(s, "%s, %d refused, in %s (%.0f/s)",
		line, r.refused, r.progress.Elapsed().Round(time.Millisecond), r.progress.Rate())
	s.RefusedByReason = map[string]int{}
	for _, code := range slices.Sorted(maps.Keys(r.counts)) {
		if !code.OK() {
			s.RefusedByReason[code.String()] = r.counts[code]
			totals.Add("%8d  %s (%d)", r.counts[code], code, code)
		}
	}
	for _, line := range r.last {
		totals.Add("%s", line)
	}
	if err != nil {
		return totals, cli.AfterResult(err)
	}
	return totals, cli.NoIf(r.refused+s.NotGood > 0)
}

// A Refusal is a row of a report whose item was refused.
type Refusal struct{ Serial, Reason, Message string }

// ReadRefusals returns up to limit refusals of a report, from a byte offset on. next is the offset of the next page, or
// 0 on the last one.
func ReadRefusals(report io.ReaderAt, offset int64, limit int) (refusals []Refusal, next int64, _ error) {
	rows := csv.NewReader(io.NewSectionReader(report, offset, math.MaxInt64))
	rows.FieldsPerRecord = 6
	rows.ReuseRecord = true
	for {
		start := rows.InputOffset()
		row, err := rows.Read()
		switch {
		case err == io.EOF:
			return refusals, 0, nil
		case err != nil:
			return nil, 0, fmt.Errorf("reading the report: %w", err)
		case row[1] != "refused":
		case len(refusals) == limit:
			return refusals, offset + start, nil
		default:
			refusals = append(refusals, Refusal{spreadsheet.Unescape(row[0]), row[3], spreadsheet.Unescape(row[4])})
		}
	}
}
