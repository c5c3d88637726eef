package cli

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/wire"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify"
)

// A CertificateResult is the result for one certificate. Commands print it as a line of JSON or as text (see
// docs/guides/gateway/status.md). Published and Status are verified; Absence is not.
type CertificateResult struct {
	Name        string            `json:"name"`        // the file, the device name, or the position in a stream
	Certificate string            `json:"certificate"` // SHA-256 of the DER, hex
	Channel     string            `json:"channel"`
	Verdict     wire.Verdict      `json:"verdict"`
	Detail      string            `json:"detail,omitempty"`
	Published   *shownPublication `json:"published,omitempty"`
	Status      *shownStatus      `json:"status,omitempty"`
	Absence     *shownAbsence     `json:"absence,omitempty"`
	// the file that submit wrote, or that snapshot verify needs
	Receipt string `json:"receipt,omitempty"`
	DryRun  bool   `json:"dry_run,omitempty"` // the result is a node's unverified forecast
}

// shownPublication holds the facts that a receipt proves.
type shownPublication struct {
	LogIndex uint64    `json:"log_index"`
	Size     uint64    `json:"size"`          // the size of the tree that the proof refers to
	Log      uint64    `json:"log,omitempty"` // the log number of the proof's checkpoint
	Time     time.Time `json:"time"`          // block time
	Owner    string    `json:"owner,omitempty"`
	Endorser string    `json:"endorser,omitempty"` // the id of the endorsing line key or CA key
	Evidence string    `json:"evidence,omitempty"` // "line-key", or "chain" for a CA
	Foreign  bool      `json:"foreign,omitempty"`  // the vendor of the device took no part
	// Advance is "revoked" or "suspended" if the certificate started with that status.
	Advance string `json:"advance,omitempty"`

	// The names of an operator certificate; see verify.Names.
	EndorsedNames []string `json:"endorsed_names,omitempty"`
	PrivateNames  []string `json:"private_names,omitempty"`
	ChallengeOnly bool     `json:"challenge_only,omitempty"`

	OwnerName string `json:"-"` // replaces Owner in text; empty if the command works offline
}

// shownStatus holds the facts that a status proof or snapshot proves.
type shownStatus struct {
	Status string    `json:"status"` // good, suspended, revoked
	AsOf   time.Time `json:"as_of"`
	// nil if the status never changed or comes from a snapshot
	Changed        *shownChange         `json:"changed,omitempty"`
	BulkRevocation *shownBulkRevocation `json:"bulk_revocation,omitempty"`
}

// shownChange is the last change of a status.
type shownChange struct {
	Time     time.Time `json:"time"` // block time
	By       string    `json:"by"`
	Reason   string    `json:"reason"`    // RFC 5280 section 5.3.1
	LogIndex uint64    `json:"log_index"` // the log index of the change
}

// shownBulkRevocation is the bulk revocation that covers a certificate.
type shownBulkRevocation struct {
	Scope  string `json:"scope"`
	Target string `json:"target"`
	From   uint64 `json:"from"` // the first log index that it covers
}

// shownAbsence lists the members that report a certificate as not published. Absence cannot be proved.
type shownAbsence struct {
	Absent []string `json:"absent"` // the members' names
	Needed int      `json:"needed"` // how many members must agree
}

// ResultOf returns an empty result for a certificate on the trusted channel.
func ResultOf(it client.Item, on *verify.Trust) *CertificateResult {
	sum := sha256.Sum256(it.DER)
	return &CertificateResult{
		Name:        it.Name,
		Certificate: hex.EncodeToString(sum[:]),
		Channel:     ChannelOf(on.Policy().Origin),
	}
}

// SetResult sets the reason code and the detail of the result.
func (j *CertificateResult) SetResult(c reason.Code, detail string) {
	j.Verdict = wire.Verdict{Code: c, Reason: c.String()}
	j.Detail = detail
}

// Unknown sets the result for a certificate that was not found, from what the members report.
func (j *CertificateResult) Unknown(p client.LookupResult) {
	j.Absence = &shownAbsence{Absent: append([]string{}, p.Absent...), Needed: p.Needed}
	code := reason.NoEvidence
	if p.Unknown() {
		code = reason.UnknownCertificate
	}
	j.SetResult(code, DescribeAbsence(p))
}

// TextOut returns the writer for a command's text output, which discards it if the command prints JSON.
func TextOut(out io.Writer, asJSON bool) io.Writer {
	if asJSON {
		return io.Discard
	}
	return out
}

// Print writes the result as a line of JSON. It uses a single write, so that a crash leaves only whole lines.
func (j *CertificateResult) Print(w io.Writer) error { return json.NewEncoder(w).Encode(j) }

// Conclude prints the verdict line, or the whole result as JSON, and returns the exit code as an error. no is the
// reason why the certificate is not good, or nil.
func (j *CertificateResult) Conclude(out io.Writer, asJSON bool, no error, publishedOnly bool) error {
	if !asJSON {
		return Conclude(out, no, publishedOnly)
	}
	r, ok := errors.AsType[*reason.Error](no)
	switch {
	case ok:
		j.SetResult(r.Code, r.Detail)
	case no == nil:
		j.SetResult(reason.Accepted, "")
	default:
		return no
	}
	if err := j.Print(out); err != nil {
		return err
	}
	return Conclude(io.Discard, no, publishedOnly)
}

// Line formats the result as one line of a list that starts with word. If word is the reason's slug, the line includes
// the reason code.
func (j *CertificateResult) Line(word string) string {
	fields := []string{word}
	if j.Published != nil {
		fields = append(fields, fmt.Sprintf("log index %d", j.Published.LogIndex))
	}
	fields = append(fields, j.Name)
	detail := j.Detail
	if word == j.Verdict.Reason {
		detail = strings.TrimSpace(fmt.Sprintf("%s (%d)", detail, j.Verdict.Code))
	}
	for _, more := range []string{detail, j.Receipt} {
		if more != "" {
			fields = append(fields, more)
		}
	}
	return Printable(strings.Join(fields, "  "))
}

// ShowPublished converts a verified receipt for printing.
func ShowPublished(p *verify.Published) *shownPublication {
	e := p.Effects
	out := &shownPublication{LogIndex: p.LogIndex, Size: p.Size, Log: p.Log, Time: e.Time.Time(), Foreign: e.Foreign}
	if e.Advance != nil {
		out.Advance = e.FirstStatus().String()
	}
	if e.Owner != nil {
		out.Owner = e.Owner.String()
	}
	if e.Endorser != nil {
		out.Endorser = hex.EncodeToString(e.Endorser[:])
		out.Evidence = ledger.EvidenceName(e.Evidence)
	}
	return out
}

// ShowVerified is like ShowPublished, and adds the names of an operator certificate, whose DER the caller supplies.
func ShowVerified(p *verify.Published, der []byte) *shownPublication {
	out := ShowPublished(p)
	if p.Profile == ledger.OperatorProfile {
		names, _ := p.Names(der) // verify.Verdict reports a certificate that cannot be read.
		out.EndorsedNames = names.Endorsed
		out.PrivateNames = names.Private
		out.ChallengeOnly = names.ChallengeOnly
	}
	return out
}

// Print prints the publication, one fact per line.
func (p *shownPublication) Print(w io.Writer) {
	fmt.Fprintf(w, "log index  %d of %d\n", p.LogIndex, p.Size)
	if p.Log > 0 {
		fmt.Fprintf(w, "log        %d\n", p.Log)
	}
	fmt.Fprintf(w, "published  %s\n", p.Time.Format(time.RFC3339))
	if p.Owner != "" {
		fmt.Fprintf(w, "owner      %s\n", cmp.Or(p.OwnerName, p.Owner))
	}
	if p.Endorser != "" {
		endorser := "line key"
		if p.Evidence == ledger.EvidenceName(ledger.EvidenceChain) {
			endorser = "CA key"
		}
		fmt.Fprintf(w, "endorser   %s %s\n", endorser, p.Endorser)
	}
	if p.Advance != "" {
		fmt.Fprintf(w, "started    %s, because its owner's admins had recorded that status in advance\n", p.Advance)
	}
	if p.Foreign {
		fmt.Fprintf(w, "foreign    %s\n", VendorAbsent)
	}
	if len(p.EndorsedNames) > 0 {
		fmt.Fprintf(w, "names      %s\n", strings.Join(p.EndorsedNames, " "))
	}
	if len(p.PrivateNames) > 0 {
		fmt.Fprintf(w, "private    %s (not endorsed; any operator can certify them)\n",
			Printable(strings.Join(p.PrivateNames, " ")))
	}
	if p.ChallengeOnly {
		fmt.Fprintln(w, "mark       challenge-only: the holder has passed ACME challenges, and has shown no credential")
	}
}

// ShowStatus converts a verified status for printing. It omits a cause that is not proved to apply to the publication
// p. p is nil if the command made the change itself.
func ShowStatus(p *verify.Published, s *verify.VerifiedStatus) *shownStatus {
	out := &shownStatus{Status: s.Status.String(), AsOf: s.AsOf}
	if p != nil && s.CheckCause(&p.Effects) != nil {
		return out
	}
	if why, changed := s.Reason(); changed {
		out.Changed = &shownChange{
			Time:     s.Since,
			By:       s.By.String(),
			Reason:   ledger.ReasonName(why),
			LogIndex: s.Cause.Index,
		}
	}
	if s.BulkRevocation != nil {
		out.BulkRevocation = &shownBulkRevocation{
			Scope:  s.BulkRevocation.Scope.String(),
			Target: hex.EncodeToString(s.BulkRevocation.Target),
			From:   s.BulkRevocation.From,
		}
	}
	return out
}

// Print prints the status and its cause, one fact per line.
func (s *shownStatus) Print(w io.Writer) {
	fmt.Fprintf(w, "status     %s as of %s\n", Status(w, s.Status), s.AsOf.Format(time.RFC3339))
	if c := s.Changed; c != nil {
		fmt.Fprintf(w, "changed    %s by %s, reason %s, at log index %d\n",
			c.Time.Format(time.RFC3339), c.By, c.Reason, c.LogIndex)
	}
	if c := s.BulkRevocation; c != nil {
		fmt.Fprintf(w, "cause      bulk revocation of %s %s, from log index %d\n", c.Scope, c.Target, c.From)
	}
}

// DescribeAbsence says which members report that a certificate is not published, and what to do if they are too few.
func DescribeAbsence(p client.LookupResult) string {
	who := strings.Join(p.Absent, ", ") + " report"
	switch len(p.Absent) {
	case 0:
		who = "no member reports"
	case 1:
		who += "s"
	}
	text := who + " that this certificate is not published"
	if p.Unknown() {
		return text + " (unverified)"
	}
	text += fmt.Sprintf(". %s must confirm this; add another --node", Count(p.Needed, "member"))
	if p.Doubt != nil {
		text += " (" + p.Doubt.Error() + ")"
	}
	return text
}
