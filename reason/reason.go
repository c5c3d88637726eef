// Package reason is the table of reason codes, which say why an operation, a request or a proof was rejected.
//
// Codes appear on the log and in HTTP problem details, so a number is never reused and never changes its meaning. The
// sentence that goes with a code may be reworded. ranges.go lists the ranges of codes and explains how to add one.
// "go generate ./reason" rewrites docs/reference/reasons.md from the table.
package reason

//go:generate go run ./gendoc ../docs/reference/reasons.md

import (
	"errors"
	"fmt"
)

// Code is a stable reason number. Zero means accepted.
type Code uint16

// Outcomes that are not refusals.
const (
	Accepted         Code = 0 // the operation is on the log
	AlreadyPublished Code = 1 // the same certificate by the same owner is already on the log; nothing was added
	NotApplied       Code = 2 // undone because another operation of an all-or-nothing transaction was refused
)

// Reason is one row of the table.
type Reason struct {
	Code     Code
	Slug     string // stable, lower case, words joined by '-'
	Sentence string // what happened and what to do, for a person
}

var outcomes = []Reason{
	{Accepted, "accepted", "The operation was accepted and is on the log."},
	{AlreadyPublished, "already-published", "The same owner has already published this certificate. The earlier receipt remains valid."},
	{NotApplied, "not-applied", "Another operation of this all-or-nothing transaction was refused, so this one was undone."},
}

// All returns every row, in order of code. The slice is the caller's own.
func All() []Reason {
	var all []Reason
	for _, r := range ranges {
		all = append(all, r.Reasons...)
	}
	return all
}

// find returns the first row for which wanted returns true.
func find(wanted func(*Reason) bool) (Reason, bool) {
	for _, r := range ranges {
		for i := range r.Reasons {
			if wanted(&r.Reasons[i]) {
				return r.Reasons[i], true
			}
		}
	}
	return Reason{}, false
}

// Of returns the row of a code. For an unknown code, it returns a row that says that the code is unknown.
func Of(c Code) Reason {
	if own, ok := c.Refusal(); ok && own > 0 {
		return contractRefusal(c)
	}
	if r, ok := find(func(r *Reason) bool { return r.Code == c }); ok {
		return r
	}
	return Reason{c, fmt.Sprintf("code-%d", uint16(c)), "This build does not know the reason code. Use a newer build."}
}

// BySlug returns the row of a slug.
func BySlug(slug string) (Reason, bool) {
	return find(func(r *Reason) bool { return r.Slug == slug })
}

func (c Code) String() string { return Of(c).Slug }

// OK reports whether the code is a success: accepted or already published.
func (c Code) OK() bool { return c == Accepted || c == AlreadyPublished }

// Verdict reports whether this build knows the code as a result that the log can record for an operation.
func (c Code) Verdict() bool {
	_, known := find(func(r *Reason) bool { return r.Code == c })
	_, refusal := c.Refusal()
	return refusal || known && (c < BadPolicy || c == UnknownBatch || c >= UnknownContract && c < WorkQuota)
}

// Error is a rejection with a reason code. Detail names the offending value, and never contains a secret.
type Error struct {
	Code   Code
	Detail string
}

func (e *Error) Error() string {
	if e.Detail == "" {
		return e.Code.String()
	}
	return e.Code.String() + ": " + e.Detail
}

// New returns an Error with a formatted detail.
func New(c Code, format string, args ...any) *Error {
	return &Error{Code: c, Detail: fmt.Sprintf(format, args...)}
}

// CodeOf finds the reason code in an error's chain.
func CodeOf(err error) (Code, bool) {
	if e, ok := errors.AsType[*Error](err); ok {
		return e.Code, true
	}
	return 0, false
}
