package cli

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/quorate-pki/quorate/internal/reason"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/api"
	"github.com/quorate-pki/quorate/ledger/client"
	"github.com/quorate-pki/quorate/verify"
)

// Judgement is what is said of one certificate, as a line of JSON or as the text that is made of it (docs/guides/gateway/status.md).
// Published and Standing are proved.
type Judgement struct {
	Name        string            `json:"name"`        // its file, or its place in a stream
	Certificate string            `json:"certificate"` // SHA-256 of the DER, hex
	Channel     string            `json:"channel"`
	Verdict     api.Verdict       `json:"verdict"`
	Detail      string            `json:"detail,omitempty"`
	Published   *shownPublication `json:"published,omitempty"`
	Standing    *shownStanding    `json:"standing,omitempty"`
	Told        *shownAbsence     `json:"told,omitempty"`
	Receipt     string            `json:"receipt,omitempty"` // file that submit wrote, or that snapshot check misses
	DryRun      bool              `json:"dry_run,omitempty"` // of submit: the verdict is a node's forecast
}

// shownPublication is what a receipt proves.
type shownPublication struct {
	Leaf     uint64    `json:"leaf"`
	Size     uint64    `json:"size"`          // of the tree that the proof is in
	Log      uint64    `json:"log,omitempty"` // of the checkpoint that the proof is under
	Time     time.Time `json:"time"`          // block time
	Owner    string    `json:"owner,omitempty"`
	Voucher  string    `json:"voucher,omitempty"`  // key id of the line key, or of the CA's key
	Evidence string    `json:"evidence,omitempty"` // which of them: line-key, chain
}

// shownStanding is what a status proof, or a snapshot, proves.
type shownStanding struct {
	Status  string       `json:"status"` // good, suspended, revoked
	AsOf    time.Time    `json:"as_of"`
	Changed *shownChange `json:"changed,omitempty"` // absent: never, or by a snapshot, which does not say
	CutOff  *shownCutOff `json:"cut_off,omitempty"`
}

// shownChange is the last change of a status.
type shownChange struct {
	Time   time.Time `json:"time"` // block time
	By     string    `json:"by"`
	Reason string    `json:"reason"` // RFC 5280 section 5.3.1
	Leaf   uint64    `json:"leaf"`   // that proves it
}

// shownCutOff is the cut-off that revoked a certificate, with others.
type shownCutOff struct {
	Scope  string `json:"scope"`
	Target string `json:"target"`
	From   uint64 `json:"from"` // first leaf that it covers
}

// shownAbsence is the word of members that a certificate is not published, which nobody can prove.
type shownAbsence struct {
	Absent []string `json:"absent"` // names of the members that say so
	Needed int      `json:"needed"` // how many it takes
}

// JudgementOf begins the judgement of a certificate, on the channel that is trusted.
func JudgementOf(it client.Item, on *verify.Trust) *Judgement {
	sum := sha256.Sum256(it.DER)
	return &Judgement{Name: it.Name, Certificate: hex.EncodeToString(sum[:]), Channel: ChannelOf(on.Policy().Origin)}
}

func (j *Judgement) Rule(c reason.Code, detail string) {
	j.Verdict, j.Detail = api.Verdict{Code: c, Reason: c.String()}, detail
}

// Unknown takes what members say where a certificate was not found.
func (j *Judgement) Unknown(p client.Place) {
	j.Told = &shownAbsence{Absent: append([]string{}, p.Absent...), Needed: p.Needed}
	code := reason.NoEvidence
	if p.Unknown() {
		code = reason.UnknownCertificate
	}
	j.Rule(code, Absent(p))
}

// TextOut is where a command prints text: nowhere when it prints JSON.
func TextOut(out io.Writer, asJSON bool) io.Writer {
	if asJSON {
		return io.Discard
	}
	return out
}

// Print writes it as a line of JSON, at once, so that a crash leaves whole lines.
func (j *Judgement) Print(w io.Writer) error { return json.NewEncoder(w).Encode(j) }

// Conclude prints the verdict, as JSON with all that led to it, and turns it into an exit code.
func (j *Judgement) Conclude(out io.Writer, asJSON bool, no error, publishedOnly bool) error {
	if !asJSON {
		return Conclude(out, no, publishedOnly)
	}
	r, ok := errors.AsType[*reason.Error](no)
	switch {
	case ok:
		j.Rule(r.Code, r.Detail)
	case no == nil:
		j.Rule(reason.Accepted, "")
	default:
		return no
	}
	if err := j.Print(out); err != nil {
		return err
	}
	return Conclude(io.Discard, no, publishedOnly)
}

// Line is it in a line of a list. word is how it begins: one that is a reason has its code at the end.
func (j *Judgement) Line(word string) string {
	fields := []string{word}
	if j.Published != nil {
		fields = append(fields, fmt.Sprintf("leaf %d", j.Published.Leaf))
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

func ShowPublished(p *verify.Published) *shownPublication {
	e := p.Effects
	out := &shownPublication{Leaf: p.Leaf, Size: p.Size, Log: p.Log, Time: e.Time.Time()}
	if e.Owner != nil {
		out.Owner = e.Owner.String()
	}
	if e.Voucher != nil {
		out.Voucher, out.Evidence = hex.EncodeToString(e.Voucher[:]), ledger.EvidenceName(e.Evidence)
	}
	return out
}

func (p *shownPublication) Tell(w io.Writer) {
	fmt.Fprintf(w, "leaf       %d of %d\n", p.Leaf, p.Size)
	if p.Log > 0 {
		fmt.Fprintf(w, "log        %d\n", p.Log)
	}
	fmt.Fprintf(w, "published  %s\n", p.Time.Format(time.RFC3339))
	if p.Owner != "" {
		fmt.Fprintf(w, "owner      %s\n", p.Owner)
	}
	if p.Voucher != "" {
		voucher := "line key"
		if p.Evidence == ledger.EvidenceName(ledger.EvidenceChain) {
			voucher = "CA key"
		}
		fmt.Fprintf(w, "voucher    %s %s\n", voucher, p.Voucher)
	}
}

// ShowStanding leaves out the cause where it is not proved to be this publication's. p is nil where the change is the
// command's own.
func ShowStanding(p *verify.Published, s *verify.Standing) *shownStanding {
	out := &shownStanding{Status: s.Status.String(), AsOf: s.AsOf}
	if p != nil && s.Vouched(&p.Effects) != nil {
		return out
	}
	if why, changed := s.Reason(); changed {
		out.Changed = &shownChange{Time: s.Since, By: s.By.String(), Reason: ledger.ReasonName(why), Leaf: s.Cause.Index}
	}
	if s.Cut != nil {
		out.CutOff = &shownCutOff{Scope: s.Cut.Scope.String(), Target: hex.EncodeToString(s.Cut.Target), From: s.Cut.From}
	}
	return out
}

func (s *shownStanding) Tell(w io.Writer) {
	fmt.Fprintf(w, "status     %s as of %s\n", s.Status, s.AsOf.Format(time.RFC3339))
	if c := s.Changed; c != nil {
		fmt.Fprintf(w, "changed    %s by %s, reason %s, proved by leaf %d\n", c.Time.Format(time.RFC3339), c.By, c.Reason, c.Leaf)
	}
	if c := s.CutOff; c != nil {
		fmt.Fprintf(w, "cut off    %s %s, from leaf %d on\n", c.Scope, c.Target, c.From)
	}
}

// Absent says who says that a certificate is not published, and whether they are enough.
func Absent(p client.Place) string {
	who := strings.Join(p.Absent, ", ")
	if p.Unknown() {
		return fmt.Sprintf("%s say that no such certificate is published (told, not proved)", who)
	}
	if who == "" {
		who = "nobody"
	}
	text := fmt.Sprintf("%s of the %d members that it takes say that no such certificate is published; ask more nodes", who, p.Needed)
	if p.Doubt != nil {
		text += " (" + p.Doubt.Error() + ")"
	}
	return text
}
