package audit

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quorate-pki/quorate/internal/durable/durablefs"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/reason"
)

// Alarm is a problem that the auditor found. It is not raised a second time while it is open.
type Alarm struct {
	Number   uint64      `cbor:"1,keyasint" json:"number"`
	Code     reason.Code `cbor:"2,keyasint" json:"code"`    // 470-489
	Subject  string      `cbor:"3,keyasint" json:"subject"` // a node's URL, a member's name or a log entry
	Text     string      `cbor:"4,keyasint" json:"text"`
	LogIndex *uint64     `cbor:"5,keyasint,omitempty" json:"log_index,omitempty"`
	// Rule is the result that the rules give, for AgainstRules and RefusedAgainstRules.
	Rule     reason.Code `cbor:"6,keyasint,omitempty" json:"rule,omitempty"`
	Evidence []string    `cbor:"7,keyasint,omitempty" json:"evidence,omitempty"`
	Raised   int64       `cbor:"8,keyasint" json:"raised"` // Unix time in seconds
	// Unix time in seconds; 0 while the alarm is open.
	Cleared int64  `cbor:"9,keyasint,omitempty" json:"cleared,omitempty"`
	Why     string `cbor:"10,keyasint,omitempty" json:"why,omitempty"` // why it was cleared

	RaisedAt  uint64 `cbor:"11,keyasint" json:"-"` // line number in the alarms file
	ClearedAt uint64 `cbor:"12,keyasint,omitempty" json:"-"`
}

// problem describes an alarm to raise.
type problem struct {
	code       reason.Code
	subject    string
	text       string
	logIndex   *uint64
	rule       reason.Code
	evidence   []durablefs.File // files to store with the alarm, named without a directory
	noResponse bool             // the node did not respond, as opposed to responding wrongly
}

// transient reports whether the condition with this code can end by itself. Such an alarm is cleared by the first round
// that no longer finds the condition. Other alarms record misbehaviour, and stay open until a person clears them.
func transient(c reason.Code) bool {
	switch c {
	case reason.NodeSilent, reason.NodeBehind, reason.CheckpointRefused, reason.EntriesRefused, reason.AnswerRefused,
		reason.CosignaturesOld, reason.MemberSilent,
		reason.PolicyExpiring:
		return true
	}
	return false
}

type alarmID struct {
	code    reason.Code
	subject string
}

// alarmStore keeps the alarms. Staged changes are written with the copy's next batch, so that a block and its alarms
// become durable together. After that, flush reports them.
type alarmStore struct {
	copy *ledgerCopy
	now  func() time.Time
	log  *slog.Logger
	open map[alarmID]*Alarm
	kept map[alarmID]int // number of alarms with evidence, including cleared ones

	staged map[string][]byte
	lines  [][]byte // pending lines for the alarms file
	events []Alarm  // the same events, for the logger
	file   vfs.File
}

func openAlarmStore(c *ledgerCopy, now func() time.Time, log *slog.Logger) (*alarmStore, error) {
	b := &alarmStore{
		copy:   c,
		now:    now,
		log:    log,
		open:   map[alarmID]*Alarm{},
		kept:   map[alarmID]int{},
		staged: map[string][]byte{},
	}
	all, err := c.alarms()
	if err != nil {
		return nil, err
	}
	for i := range all {
		a := &all[i]
		id := alarmID{all[i].Code, all[i].Subject}
		if a.Cleared == 0 {
			b.open[id] = a
		}
		if len(a.Evidence) > 0 {
			b.kept[id]++
		}
	}
	if err := b.restore(all); err != nil {
		return nil, fmt.Errorf("opening %s: %w", alarmsFile, err)
	}
	return b, nil
}

// alarms returns every alarm that was ever raised, ordered by number.
func (c *ledgerCopy) alarms() (out []Alarm, err error) {
	for rec, err := range c.index.walk([]byte(alarmKey), []byte("\x03"), 0) {
		var a Alarm
		if err != nil {
			return nil, err
		}
		if err := ledger.Decode(rec.Value, &a); err != nil {
			return nil, fmt.Errorf("decoding an alarm: %w", err)
		}
		out = append(out, a)
	}
	return out, nil
}

// restore rewrites the alarms file if it differs from the records in the index, as it can after a crash.
func (b *alarmStore) restore(all []Alarm) error {
	lines := make([][]byte, b.copy.Events)
	put := func(at uint64, event string, a Alarm) {
		if at > 0 && at <= uint64(len(lines)) {
			lines[at-1] = line(event, a)
		}
	}
	for _, a := range all {
		raised := a
		raised.Cleared = 0
		raised.Why = ""
		put(a.RaisedAt, "raised", raised)
		put(a.ClearedAt, "cleared", a)
	}
	name := path.Join(b.copy.dir, alarmsFile)
	want := bytes.Join(lines, nil)
	have, err := durablefs.Read(b.copy.fs, name, int64(len(want)))
	if err != nil && !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, durablefs.ErrTooLarge) {
		return err
	}
	if err != nil || !bytes.Equal(have, want) {
		if err := durablefs.Replace(b.copy.fs, name, want); err != nil {
			return err
		}
		for _, a := range b.openAlarms() { // The logger may have missed them too.
			b.logEvent(a)
		}
	}
	b.file, err = durablefs.OpenAppend(b.copy.fs, name)
	return err
}

// line formats one line of the alarms file.
func line(event string, a Alarm) []byte {
	at := a.Raised
	if event == "cleared" {
		at = a.Cleared
	}
	out, _ := json.Marshal(struct {
		Event  string    `json:"event"` // "raised" or "cleared"
		At     time.Time `json:"at"`
		Reason string    `json:"reason"`
		Alarm
	}{event, time.Unix(at, 0).UTC(), a.Code.String(), a}) // These types always marshal.
	return append(out, '\n')
}

// maxOpen limits the open alarms with one code about one node. Without it, members could fill the auditor's disk. The
// limit is per node, so that one node cannot crowd out the alarms about others.
const maxOpen = 256

// maxKept limits how often evidence is stored for one condition. A node could otherwise fill the disk by causing the
// condition in every other round.
const maxKept = 256

// about returns the node or member that a subject names, without any detail after a comma. All subjects that name a log
// entry count as "the log".
func about(subject string) string {
	who, _, _ := strings.Cut(subject, ", ")
	if strings.HasPrefix(who, "entry ") {
		return "the log"
	}
	return who
}

// raise stages an alarm, unless the same one is open already. It makes the evidence durable first.
func (b *alarmStore) raise(f problem) error {
	id := alarmID{f.code, f.subject}
	if b.open[id] != nil {
		return nil
	}
	c := b.copy
	open := 0
	for other := range b.open {
		if other.code == f.code && about(other.subject) == about(f.subject) {
			open++
		}
	}
	if open >= maxOpen {
		c.Checked.Dropped++
		return nil
	}
	a := &Alarm{
		Number:   c.Alarms + 1,
		Code:     f.code,
		Subject:  f.subject,
		Text:     f.text,
		LogIndex: f.logIndex,
		Rule:     f.rule,
		Raised:   b.now().Unix(),
		RaisedAt: c.Events + 1,
	}
	if len(f.evidence) > 0 && (!transient(f.code) || b.kept[id] < maxKept) {
		b.kept[id]++
		dir := path.Join(evidenceDir, fmt.Sprintf("%d-%s", a.Number, f.code))
		if err := durablefs.MkdirAll(c.fs, c.dir, path.Join(c.dir, dir)); err != nil {
			return err
		}
		for i := range f.evidence {
			name := path.Join(dir, f.evidence[i].Name)
			a.Evidence = append(a.Evidence, name)
			f.evidence[i].Name = path.Join(c.dir, name)
		}
		if err := durablefs.ReplaceAll(c.fs, f.evidence); err != nil {
			return err
		}
	}
	c.Alarms++
	c.Events++
	b.open[id] = a
	b.stage("raised", a)
	return nil
}

func (b *alarmStore) stage(event string, a *Alarm) {
	b.staged[alarmKey+string(binary.BigEndian.AppendUint64(nil, a.Number))] = ledger.Encode(*a)
	b.lines = append(b.lines, line(event, *a))
	b.events = append(b.events, *a)
}

// clear stages the clearing of an alarm.
func (b *alarmStore) clear(a *Alarm, why string) {
	b.copy.Events++
	a.Cleared = b.now().Unix()
	a.ClearedAt = b.copy.Events
	a.Why = why
	delete(b.open, alarmID{a.Code, a.Subject})
	b.stage("cleared", a)
}

// clearEnded clears the transient alarms whose conditions this round did not find.
func (b *alarmStore) clearEnded(found map[alarmID]bool) {
	for _, a := range b.openAlarms() {
		if id := (alarmID{a.Code, a.Subject}); transient(a.Code) && !found[id] {
			b.clear(b.open[id], "the condition has ended")
		}
	}
}

// openAlarms returns the open alarms, ordered by number.
func (b *alarmStore) openAlarms() (out []Alarm) {
	for a := range maps.Values(b.open) {
		out = append(out, *a)
	}
	slices.SortFunc(out, func(x, y Alarm) int { return int(x.Number) - int(y.Number) })
	return out
}

// flush appends the staged events to the alarms file and logs them. The caller must have made them durable in the
// index.
func (b *alarmStore) flush() error {
	clear(b.staged)
	if len(b.lines) == 0 {
		return nil
	}
	if _, err := b.file.Write(bytes.Join(b.lines, nil)); err != nil {
		return fmt.Errorf("writing %s: %w", alarmsFile, err)
	}
	if err := b.file.Sync(); err != nil {
		return fmt.Errorf("writing %s: %w", alarmsFile, err)
	}
	for _, a := range b.events {
		b.logEvent(a)
	}
	b.lines = nil
	b.events = nil
	return nil
}

func (b *alarmStore) logEvent(a Alarm) {
	if a.Cleared != 0 {
		b.log.Info("alarm cleared", "number", a.Number, "reason", a.Code.String(), "subject", a.Subject, "why", a.Why)
		return
	}
	b.log.Error("alarm", "number", a.Number, "code", uint16(a.Code), "reason", a.Code.String(), "subject", a.Subject,
		"text", a.Text, "evidence", a.Evidence)
}

func (b *alarmStore) close() error {
	if b.file == nil {
		return nil
	}
	return b.file.Close()
}
