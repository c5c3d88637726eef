package audit

import (
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ledger/state"
	"github.com/quorate-pki/quorate/ledger/wire"
	"github.com/quorate-pki/quorate/reason"
)

// Report is the result of an audit. It is computed from the copy alone.
type Report struct {
	Consortium      string      `json:"consortium"`
	Channel         string      `json:"channel"`
	ChannelID       string      `json:"channel_id"` // hex
	Made            time.Time   `json:"created"`
	Period          Period      `json:"period"`
	Log             LogReport   `json:"log"`
	ProtocolVersion uint64      `json:"protocol_version"` // the current protocol version
	Members         []MemberRow `json:"members"`
	// Former lists past members, because decisions may refer to their numbers. Numbers are never reused.
	Former  []MemberRow `json:"former_members,omitempty"`
	Quorum  uint64      `json:"quorum"`
	Checked Checked     `json:"checked"` // totals for the whole audit, not only the period

	Organisations []OrganisationRow    `json:"organisations"` // activity in the period
	Proposals     []wire.ProposalTitle `json:"proposals"`     // made or decided in the period, with their outcomes
	Decisions     []wire.Event         `json:"decisions"`     // by members and admins in the period, in log order
	Refused       []RefusalCount       `json:"refused"`       // operations rejected in the period, counted by reason

	OpenAlarms []Alarm  `json:"alarms"`         // open alarms
	Cleared    []Alarm  `json:"alarms_cleared"` // raised since the period began, and now cleared
	Unchecked  []string `json:"unchecked"`      // sentences about what could not be checked, and why
}

// Period is the part of the log that a report covers.
type Period struct {
	From        time.Time `json:"from"` // time of the first block
	To          time.Time `json:"to"`   // time of the last block
	FirstHeight uint64    `json:"first_height"`
	LastHeight  uint64    `json:"last_height"`
	FirstIndex  uint64    `json:"first_log_index"`
	LastIndex   uint64    `json:"last_log_index"`
	Begun       time.Time `json:"audit_started"`
	Last        time.Time `json:"last_round"`
}

// LogReport describes the whole copy, regardless of the period.
type LogReport struct {
	Entries        uint64 `json:"entries"`
	Root           string `json:"root"`                      // hex
	Checkpoint     string `json:"checkpoint,omitempty"`      // the cosigned note; absent while catching up
	CheckpointHash string `json:"checkpoint_hash,omitempty"` // SHA-256 of its bytes, hex
	Halted         string `json:"halt_reason,omitempty"`     // why the auditor stopped following the log
}

// MemberRow describes a current or former member.
type MemberRow struct {
	Number uint64     `json:"number"`
	Name   string     `json:"name"`
	Seen   *time.Time `json:"last_cosigned,omitempty"` // time of the latest cosignature seen

}

// OrganisationRow counts the changes to an organisation's certificates in the period.
type OrganisationRow struct {
	ID          string         `json:"id"`
	Name        string         `json:"name"`
	LegalName   string         `json:"legal_name"`
	Roles       []string       `json:"roles"`
	State       string         `json:"state"`
	Published   uint64         `json:"published"`
	Revoked     uint64         `json:"revoked"`         // individually, by key, or by a lifecycle operation
	BulkRevoked uint64         `json:"bulk_revocation"` // log entries covered by bulk revocations
	Suspended   uint64         `json:"suspended"`
	Resumed     uint64         `json:"resumed"`
	Lifecycle   uint64         `json:"lifecycle_steps"` // rekeys, transfers, activations, retirements and returns
	Namespaces  []NamespaceRow `json:"namespaces"`
}

// NamespaceRow counts the certificates published in a namespace in the period. A certificate can count in several
// namespaces.
type NamespaceRow struct {
	ID        string `json:"id"`
	Type      string `json:"type"`
	Value     string `json:"value"`
	Ended     bool   `json:"ended,omitempty"`
	Published uint64 `json:"published"`
}

// ReadReport reports on the blocks whose time is in [from, to). A zero time means no limit. No auditor may have the
// copy open.
func ReadReport(fsys vfs.FS, dir string, from, to, now time.Time) (*Report, error) {
	if _, err := fsys.Stat(dir); err != nil {
		return nil, fmt.Errorf("reading the copy: %w", err)
	}
	c, err := openCopy(fsys, dir)
	if err != nil {
		return nil, err
	}
	out, err := c.report(from, to, now)
	return out, errors.Join(err, c.close())
}

// Report reports on the whole copy.
func (a *Auditor) Report() (*Report, error) {
	return a.copy.report(time.Time{}, time.Time{}, a.cfg.Now())
}

// ErrEmpty means that the copy has no entries yet.
var ErrEmpty = errors.New("the copy is empty: the auditor has not fetched any entries yet")

func (c *ledgerCopy) report(from, to, now time.Time) (*Report, error) {
	if c.Size == 0 {
		return nil, ErrEmpty
	}
	ch := c.state.Channel()
	out := &Report{
		Consortium:      ch.Consortium,
		Channel:         ch.Name,
		ChannelID:       hex.EncodeToString(ch.Channel[:]),
		Made:            now.UTC().Truncate(time.Second),
		ProtocolVersion: ch.ProtocolVersion,
		Checked:         c.Checked,
		Log:             LogReport{Entries: c.Size, Root: hex.EncodeToString(c.Root[:]), Halted: c.Halted},
		Organisations:   []OrganisationRow{},
		Proposals:       []wire.ProposalTitle{},
		Decisions:       []wire.Event{},
		Refused:         []RefusalCount{},
		Members:         []MemberRow{},
		OpenAlarms:      []Alarm{},
		Cleared:         []Alarm{},
		Unchecked:       []string{},
	}
	if len(c.Note) > 0 {
		sum := ledger.Sum(c.Note)
		out.Log.Checkpoint = string(c.Note)
		out.Log.CheckpointHash = hex.EncodeToString(sum[:])
	}
	if err := c.members(out); err != nil {
		return nil, err
	}
	if err := c.period(out, from, to); err != nil {
		return nil, err
	}
	if err := c.proposals(out); err != nil {
		return nil, err
	}
	w, err := c.walker(out)
	if err != nil {
		return nil, err
	}
	if err := c.each(out.Period.FirstIndex, out.Period.LastIndex, w.entry); err != nil {
		return nil, err
	}
	if w.edge.Size() == c.Size && w.edge.Root() != c.Root {
		return nil, fmt.Errorf("reading the copy: %w",
			reason.New(reason.CopyDamaged, "its %d entries do not match the recorded root", c.Size))
	}
	if err := w.end(); err != nil {
		return nil, err
	}
	if err := c.listAlarms(out); err != nil {
		return nil, err
	}
	for _, crash := range c.state.AwaitedCrashes() {
		out.Unchecked = append(out.Unchecked,
			fmt.Sprintf("The members refused the transaction in entry %d as crashing their nodes, but the quorum's statement is not in the log yet.", crash.LogIndex))
	}
	out.Unchecked = append(out.Unchecked, unchecked(out)...)
	return out, nil
}

func (c *ledgerCopy) members(out *Report) error {
	m, err := c.state.Members()
	if err != nil {
		return err
	}
	out.Quorum = m.Quorum
	for _, x := range m.Members {
		row := MemberRow{Number: x.Number, Name: x.Name}
		if i := slices.IndexFunc(c.Members, func(s seenName) bool { return s.Name == x.Name }); i >= 0 {
			t := unix(c.Members[i].Time)
			row.Seen = &t
		}
		out.Members = append(out.Members, row)
	}
	for rec, err := range c.index.Records(record.KindMemberSet, nil) {
		if err != nil {
			return fmt.Errorf("reading an earlier member set: %w", err)
		}
		var r record.StoredMemberSet
		if err := ledger.Decode(rec.Value, &r); err != nil {
			return fmt.Errorf("reading an earlier member set: %w", err)
		}
		earlier, err := ledger.ParseMemberSet(r.Document)
		if err != nil {
			return fmt.Errorf("reading an earlier member set: %w", err)
		}
		for _, x := range earlier.Members {
			is := func(row MemberRow) bool { return row.Number == x.Number }
			if !slices.ContainsFunc(out.Members, is) && !slices.ContainsFunc(out.Former, is) {
				out.Former = append(out.Former, MemberRow{Number: x.Number, Name: x.Name})
			}
		}
	}
	return nil
}

// proposals lists the proposals of the period with their outcomes. An approved proposal can still have failed when it
// was due to take effect.
func (c *ledgerCopy) proposals(out *Report) error {
	within := func(index uint64) bool { return index >= out.Period.FirstIndex && index <= out.Period.LastIndex }
	for rec, err := range c.index.Records(record.KindProposal, nil) {
		if err != nil {
			return fmt.Errorf("reading a proposal: %w", err)
		}
		var p record.Proposal
		if err := ledger.Decode(rec.Value, &p); err != nil {
			return fmt.Errorf("reading a proposal: %w", err)
		}
		if index := binary.BigEndian.Uint64(rec.Key); within(index) || p.LogIndex > 0 && within(p.LogIndex) {
			out.Proposals = append(out.Proposals, wire.DescribeProposal(index, &p))
		}
	}
	return nil
}

// listAlarms adds the open alarms to the report, and the cleared ones that were raised since the period began.
func (c *ledgerCopy) listAlarms(out *Report) error {
	all, err := c.alarms()
	if err != nil {
		return err
	}
	for _, a := range all {
		switch {
		case a.Cleared == 0:
			out.OpenAlarms = append(out.OpenAlarms, a)
		case a.Raised >= out.Period.From.Unix():
			out.Cleared = append(out.Cleared, a)
		}
	}
	return nil
}

// unchecked returns sentences that say what could not be checked, and why.
func unchecked(r *Report) (out []string) {
	note := func(n uint64, one, many string) {
		switch {
		case n == 1:
			out = append(out, "One "+one)
		case n > 1:
			out = append(out, fmt.Sprintf("%d %s", n, many))
		}
	}
	var taken uint64
	for _, t := range r.Checked.Taken {
		taken += t.Count
	}
	note(taken, "rejected operation was not validated, because the log has only its digest. It had no effect.",
		"rejected operations were not validated, because the log has only their digests. They had no effect.")
	note(r.Checked.Unlogged, "transaction was not validated, because the log has only its hash. It had no effect.",
		"transactions were not validated, because the log has only their hashes. They had no effect.")
	note(r.Checked.Signers, "signature was not verified, because its key appears only in a rejected operation. No accepted operation depends on it.",
		"signatures were not verified, because their keys appear only in rejected operations. No accepted operation depends on them.")
	note(r.Checked.NotCompared,
		"OCSP response was not checked, because the status changed after the node's checkpoint.",
		"OCSP responses were not checked, because the status changed after the node's checkpoint.")
	note(r.Checked.Silent, "OCSP request was not answered.", "OCSP requests were not answered.")
	note(r.Checked.Skipped, "sample was not checked by OCSP: it was an activation, or a certificate whose CA has not authorised the responder.",
		"samples were not checked by OCSP: they were activations, or certificates whose CAs have not authorised the responder.")
	note(r.Checked.Dropped, "alarm was counted but not stored, because 256 alarms of its kind were already open.",
		"alarms were counted but not stored, because 256 alarms of their kind were already open.")
	if r.Log.Halted != "" {
		out = append(out, "Nothing after entry "+fmt.Sprint(r.Log.Entries-1)+" was validated: "+r.Log.Halted+".")
	}
	return append(out,
		"OCSP responses and status proofs are only sampled. A responder that lies only to other clients is not detected.",
		"The audit cannot see operations that were rejected before they reached the log, or were never submitted.")
}

var _ state.Store = (*index)(nil)
