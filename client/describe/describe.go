// Package describe explains operations to people. Signers, voters, auditors and the console all see its descriptions.
//
// Each type of operation has one function here. It must show every field that a signature authorises, and a test checks
// that. The texts come from whoever wrote the operation, so a caller must escape them or use [Description.Line].
package describe

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/wire"
)

// A Description explains one operation. Its texts may contain control characters.
type Description struct {
	Summary string   `json:"summary"` // starts with a verb in lower case
	Details []Detail `json:"details"`
	Keys    []Key    `json:"keys,omitempty"` // the keys that the operation registers
	Text    string   `json:"text,omitempty"` // the source code that the operation contains

	// Format and Args give Summary with fmt.Sprintf. Format is a constant, so it can be translated.
	Format string `json:"-"`
	Args   []any  `json:"-"`
	// Plural, if not nil, describes several operations that differ from this one only in their Target. It takes their
	// number and the holders of their devices, which may be empty. It leaves out the details about the target.
	Plural func(count, holders string) *Description `json:"-"`
	// Target is the id of the key that such an operation acts on. It is zero for a publication.
	Target ledger.Hash `json:"-"`
	// Source has the hashes of the stored parts of source code that the operation deploys.
	Source []ledger.Hash `json:"-"`
	// Record is equal for all operations that create or change the same record. It may be empty.
	Record string `json:"-"`
	// Offerable reports that an offer file may contain the operation. That requires that it takes effect without a
	// vote, and that a signer needs to see nothing but this description.
	Offerable bool `json:"-"`
	// Advice says what a signer must check first. It may be empty.
	Advice string `json:"-"`
	// Err is set if a part of the operation does not decode. A detail then says so too.
	Err error `json:"-"`
}

// A Detail is one labelled value of an operation. Several can have the same label.
type Detail struct {
	Label string `json:"label"` // a constant, so it can be translated
	Value string `json:"value"`
	// Setting reports that the value replaces the one with the same label in the description's Record.
	Setting bool `json:"-"`
}

// ErrUnknown is the Err of the description of a value that is not an operation.
var ErrUnknown = errors.New("the operation has no description")

// Operation describes an encoded operation.
func Operation(o wire.Operation, names Names) *Description {
	_, args, err := ledger.ParseBody(o.Body)
	if err != nil {
		return unknown(err).add("body", "%x", o.Body)
	}
	return names.describe(args, o.ID)
}

// Args describes the arguments of an operation, as [ledger.ParseBody] returns them, or a *ledger.Plan.
func Args(args any, names Names) *Description { return names.describe(args, "") }

// describe calls the function for the operation's type. id is that of the record that the operation creates, if known.
func (n Names) describe(args any, id string) *Description {
	switch op := args.(type) {
	case *ledger.Publish:
		return publish(op)
	case *ledger.StatusChange:
		return n.statusChange(op)
	case *ledger.AdvanceStatus:
		return n.advanceStatus(op)
	case *ledger.Rekey:
		return n.rekey(op)
	case *ledger.Transfer:
		return n.transfer(op)
	case *ledger.Activate:
		return n.activate(op)
	case *ledger.Retire:
		return n.retire(op)
	case *ledger.Return:
		return n.returnDevice(op)
	case *ledger.Manifest:
		return n.manifest(op)
	case *ledger.KeepStopped:
		return n.keepStopped(op)
	case *ledger.Rework:
		return n.rework(op)
	case *ledger.Foreign:
		return n.foreign(op)
	case *ledger.Issue:
		return n.issue(op)
	case *ledger.Import:
		return n.importDevice(op)
	case *ledger.Organisation:
		return organisation(op, id)
	case *ledger.OrganisationChange:
		return n.organisationChange(op)
	case *ledger.Namespace:
		return n.namespace(op, id)
	case *ledger.NamespaceChange:
		return n.namespaceChange(op)
	case *ledger.LineKey:
		return n.lineKey(op)
	case *ledger.CA:
		return n.authority(op)
	case *ledger.BulkRevocation:
		return n.bulkRevocation(op)
	case *ledger.Consortium:
		return consortium(op)
	case *ledger.Propose:
		return n.propose(op)
	case *ledger.Vote:
		return vote(op)
	case *ledger.Withdraw:
		return withdraw(op)
	case *ledger.Parameters:
		return parameters(op)
	case *ledger.RuleChange:
		return n.rule(op)
	case *ledger.MemberSetChange:
		return memberSet(op)
	case *ledger.Ready:
		return ready(op)
	case *ledger.Relay:
		return relay(op)
	case *ledger.CrashStatement:
		return crashStatement(op)
	case *ledger.Release:
		return n.release(op)
	case *ledger.Source:
		return source(op)
	case *ledger.Deploy:
		return deploy(op)
	case *ledger.Call:
		return call(op)
	case *ledger.Appoint:
		return n.appoint(op)
	case *ledger.CallRightChange:
		return n.callRight(op)
	case *ledger.Plan:
		return recoveryPlan(op)
	}
	return unknown(fmt.Errorf("%w: %T", ErrUnknown, args))
}

// Line returns the summary and the details on one line, separated by semicolons. It quotes a text that could be taken
// for several, or that has unprintable characters. It leaves out Keys and Text.
func (x *Description) Line() string {
	parts := []string{quoteIfUnsafe(x.Summary)}
	for _, d := range x.Details {
		parts = append(parts, d.Label+": "+quoteIfUnsafe(d.Value))
	}
	return strings.Join(parts, "; ")
}

func quoteIfUnsafe(s string) string {
	unsafe := func(r rune) bool { return r == ';' || r == unicode.ReplacementChar || !unicode.IsPrint(r) }
	if strings.HasPrefix(s, `"`) || strings.ContainsFunc(s, unsafe) {
		return strconv.Quote(s)
	}
	return s
}

// summary starts a description.
func summary(format string, args ...any) *Description {
	return &Description{Summary: fmt.Sprintf(format, args...), Details: []Detail{}, Format: format, Args: args}
}

// offerable starts the description of an operation that an offer file may contain.
func offerable(format string, args ...any) *Description {
	x := summary(format, args...)
	x.Offerable = true
	return x
}

func unknown(err error) *Description {
	return summary("run an operation that this build cannot show").fail(err)
}

// add adds a detail.
func (x *Description) add(label, format string, args ...any) *Description {
	x.Details = append(x.Details, Detail{Label: label, Value: fmt.Sprintf(format, args...)})
	return x
}

// set adds a detail that is a setting of x.Record.
func (x *Description) set(label, format string, args ...any) *Description {
	x.Details = append(x.Details, Detail{Label: label, Value: fmt.Sprintf(format, args...), Setting: true})
	return x
}

// fail records that a part of the operation does not decode.
func (x *Description) fail(err error) *Description {
	x.Err = err
	return x.add("warning", "%v", err)
}

func timestamp(t time.Time) string { return t.UTC().Format(time.RFC3339) }

func duration(m ledger.Millis) time.Duration { return time.Duration(m) * time.Millisecond }
