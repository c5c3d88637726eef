package console

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/rogpeppe/go-internal/diff"

	"github.com/quorate-pki/quorate/console/index"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ledger/wire"
)

// maxChanges is the most earlier operations on one record that a proposal's page reads.
const maxChanges = 200

// A change is an operation that took effect at a position in the log.
type change struct {
	position uint64
	wire.Registered
}

// position returns the log index at which a proposal's operations apply. A proposal that may still take effect comes
// after the whole log, and one that never will stays where it was proposed.
func (r *request) position(p proposal) uint64 {
	var block record.Block
	switch {
	case p.State.Live():
		return math.MaxInt64
	case p.Height != 0 && r.record(record.KindHeight, uint64Key(p.Height), &block):
		return block.Epoch
	}
	return p.entry
}

func (r *request) operationsOf(p proposal) []wire.Operation {
	if described := r.readEntry(p.entry).Proposal; described != nil {
		return described.Operations
	}
	return nil
}

// differences adds a section for each operation of a proposal, which compares it with the record that it changes.
func (r *request) differences(p proposal) {
	position := r.position(p)
	var enacted []change
	for _, other := range r.allProposals() {
		if other.Height == 0 || other.Code != 0 {
			continue
		}
		if at := r.position(other); at < position || at == position && other.entry < p.entry {
			for _, op := range r.operationsOf(other) {
				enacted = append(enacted, change{at, op.Registered})
			}
		}
	}
	for _, op := range r.operationsOf(p) {
		if id, ok := parseID(fieldsOf(op.Registered)["id"]); ok && op.Organisation != nil {
			r.names[id] = op.Organisation.Name // Later operations can name it before it is registered.
		}
		r.difference(op, r.baseline(op.Registered, position, enacted))
		enacted = append(enacted, change{position, op.Registered})
	}
}

// baseline returns the fields that the record of an operation had before a position. It replays the enacted operations
// of proposals, and those with log entries of their own.
func (r *request) baseline(op wire.Registered, position uint64, enacted []change) map[string]string {
	fields := map[string]string{}
	if op.MemberSet != nil {
		var previous record.StoredMemberSet
		if !r.record(record.KindMemberSet, uint64Key(op.MemberSet.Number-1), &previous) {
			previous.Document = r.channel.MemberSet // The first set has no record until it is replaced.
		}
		if set, err := ledger.ParseMemberSet(previous.Document); r.ok(err) {
			fields = memberFields(describeMembers(set))
		}
	}
	topic := index.ChangesOf(op)
	if topic == "" {
		return fields
	}
	changes := slices.DeleteFunc(slices.Clone(enacted), func(c change) bool { return index.ChangesOf(c.Registered) != topic })
	entries, err := r.c.Index.Entries(r.ctx, topic, position, maxChanges)
	r.ok(err)
	for _, at := range entries {
		changes = append(changes, change{at, r.readEntry(at).Registered})
	}
	slices.SortStableFunc(changes, func(a, b change) int { return cmp.Compare(a.position, b.position) })
	for _, c := range changes {
		maps.Copy(fields, fieldsOf(c.Registered))
	}
	return fields
}

func describeMembers(set *ledger.MemberSet) *wire.MemberSet {
	out := &wire.MemberSet{Number: set.Number, Quorum: set.Quorum}
	for _, m := range set.Members {
		member := wire.Member{Name: m.Name}
		for purpose := ledger.KeyLog; purpose <= ledger.LastKey; purpose++ {
			member.Keys = append(member.Keys, hexOf(ledger.Sum(m.Keys[purpose])))
		}
		out.Members = append(out.Members, member)
	}
	return out
}

func memberFields(set *wire.MemberSet) map[string]string {
	fields := map[string]string{"number": fmt.Sprint(set.Number), "quorum": fmt.Sprint(set.Quorum)}
	for _, m := range set.Members {
		for i, purpose := range []string{"log", "cosigning", "block", "tls", "responder", "governance", "mldsa"} {
			fields[m.Name+" "+purpose+" key"] = m.Keys[i]
		}
	}
	return fields
}

// fieldsOf returns the fields that an operation sets, by their names in the HTTP API. A list has one item on each line.
func fieldsOf(op wire.Registered) map[string]string {
	if op.MemberSet != nil {
		return memberFields(op.MemberSet)
	}
	var parts map[string]map[string]json.RawMessage
	encoded, _ := json.Marshal(op) // These types always encode and decode.
	_ = json.Unmarshal(encoded, &parts)
	fields := map[string]string{}
	if op.Organisation != nil {
		fields["state"] = ledger.OrgActive.String()
	}
	for _, part := range parts {
		for name, value := range part {
			fields[name] = plainValue(value)
		}
	}
	return fields
}

func plainValue(value json.RawMessage) string {
	var s string
	if json.Unmarshal(value, &s) == nil {
		return s
	}
	var items []json.RawMessage
	if json.Unmarshal(value, &items) != nil {
		return string(value)
	}
	var out []string
	for _, item := range items {
		out = append(out, plainValue(item))
	}
	return strings.Join(out, "\n")
}

// difference adds the section of one operation.
func (r *request) difference(op wire.Operation, before map[string]string) {
	after := fieldsOf(op.Registered)
	s := r.table("", "difference", "Field", "Before", "After")
	title := r.operationTitle(op.Kind, op.Registered)
	s.Title, s.Empty = title.Text, r.T("This operation changes no field.")
	if op.MemberSet != nil {
		for name := range before {
			after[name] += "" // A member that leaves gets a row too.
		}
	}
	for _, name := range slices.Sorted(maps.Keys(after)) {
		switch {
		case name == "text":
			s.Code = diffLines([]byte(before[name]), []byte(after[name]))
		case name == "parts":
			s.Code = diffLines(r.source(before[name]), r.source(after[name]))
		case name == "id", before[name] == after[name], op.OrganisationChange != nil && name == "organisation":
		default:
			old, updated := r.fieldValue(name, before[name]), r.fieldValue(name, after[name])
			old.Class, updated.Class = old.Class+" removed", updated.Class+" added"
			s.row(mono(name), old, updated)
		}
	}
	if len(s.Rows) == 0 && len(s.Code) > 0 {
		s.Headers = nil
	}
}

// fieldValue shows names in place of ids and profile numbers.
func (r *request) fieldValue(name, value string) cell {
	items := strings.Split(value, "\n")
	for i, item := range items {
		switch name {
		case "profile", "profiles":
			if id, err := strconv.ParseUint(item, 10, 16); err == nil {
				items[i] = profileName(id)
			}
		case "member", "members":
			if number, err := strconv.ParseUint(item, 10, 64); err == nil && r.members.ByNumber(number) != nil {
				items[i] = r.memberName(number).Text
			}
		case "owner", "organisation", "namespace", "namespaces", "target":
			items[i] = r.nameOf(item)
		}
	}
	return mono(strings.Join(items, "\n"))
}

// source returns a contract's source from the hashes of its parts, one on each line.
func (r *request) source(parts string) []byte {
	var hashes []ledger.Hash
	for part := range strings.FieldsSeq(parts) {
		hash, err := ledger.ParseHash(part)
		r.ok(err)
		hashes = append(hashes, hash)
	}
	source, err := record.ReadSource(r.get, hashes)
	r.ok(err)
	return source
}

// diffLines returns a unified diff without its file headers.
func diffLines(before, after []byte) []cell {
	unified := diff.Diff("before", before, "after", after)
	out := lines(string(unified[max(0, bytes.Index(unified, []byte("@@"))):]))
	for i := range out {
		out[i].Class = map[byte]string{'+': "added", '-': "removed", '@': "hunk"}[(out[i].Text + " ")[0]]
	}
	return out
}

// operationTitle names an operation of governance or registration, or another kind of log entry.
func (r *request) operationTitle(kind string, op wire.Registered) cell {
	switch {
	case op.Organisation != nil:
		return text(r.T("Register organisation %s", op.Organisation.Name))
	case op.OrganisationChange != nil:
		return text(r.T("Change organisation %s", r.nameOf(op.OrganisationChange.Organisation)))
	case op.Namespace != nil:
		return text(r.T("Grant namespace %s", op.Namespace.Type+":"+op.Namespace.Value))
	case op.NamespaceChange != nil:
		return text(r.T("Change namespace %s", r.nameOf(op.NamespaceChange.Namespace)))
	case op.LineKey != nil:
		return text(r.T("Register a key of %s", r.nameOf(op.LineKey.Owner)))
	case op.CA != nil:
		return text(r.T("Register a CA of %s", r.nameOf(op.CA.Owner)))
	case op.Deployment != nil:
		return text(r.T("Deploy or change contract %s", op.Deployment.Name))
	case op.CallRight != nil:
		return text(r.T("Change a key's right to call contract %s", op.CallRight.Right.Contract))
	case op.Appointment != nil:
		return text(r.T("Change a role in contract %s", op.Appointment.Contract))
	}
	return text(r.T(cmp.Or(map[string]string{
		"admission-rule": "Change an admission rule", "parameters": "Change the consortium's parameters", "member-set": "Change the members",
		"bulk-revocation": "Bulk revocation", "channel": "Create or change a channel",
		"crash-statement": "Refuse a transaction that crashed the nodes", "release": "End a quarantine", "rework": "Approve a rework batch",
		"withdraw": "Withdraw a proposal", "source": "Store contract source", "batch": "Batch manifest",
		"consortium": "Genesis", "transaction": "Transaction", "epoch": "End of a block", "write": "Contract write", "opening": "Start of a new log",
	}[kind], kind)))
}
