// Package reason is the table of reason codes, which say why an operation, a request or a proof was rejected.
//
// Codes appear on the log and in HTTP problem details, so a number is never reused and never changes its meaning. The
// sentence that goes with a code may be reworded. One call of code declares a reason, within one of the [Ranges].
// "go generate ./reason" rewrites docs/reference/reasons.md from the table.
package reason

//go:generate go run ./gendoc ../docs/reference/reasons.md

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
)

// Code is a stable reason number. Zero means accepted.
type Code uint16

// Reason is one row of the table.
type Reason struct {
	Code     Code
	Slug     string // stable, lower case, words joined by '-'
	Sentence string // what happened and what to do, for a person
}

// table has the row of every code. It is complete once the package's variables exist, and never changes afterwards.
var table = map[Code]Reason{}

// code declares a reason. It panics if the number is taken, so that no program starts with an ambiguous code.
func code(c Code, slug, sentence string) Code {
	if other, taken := table[c]; taken {
		panic(fmt.Sprintf("the reasons %s and %s both have the code %d", other.Slug, slug, uint16(c)))
	}
	table[c] = Reason{c, slug, sentence}
	return c
}

// All returns every row, in order of code. The slice is the caller's own.
func All() []Reason {
	return slices.SortedFunc(maps.Values(table), func(a, b Reason) int { return cmp.Compare(a.Code, b.Code) })
}

// Of returns the row of a code. For an unknown code, it returns a row that says that the code is unknown.
func Of(c Code) Reason {
	if own, ok := c.Refusal(); ok && own > 0 {
		return contractRefusal(c)
	}
	if r, ok := table[c]; ok {
		return r
	}
	return Reason{c, fmt.Sprintf("code-%d", uint16(c)), "This build does not know the reason code. Use a newer build."}
}

// BySlug returns the row of a slug.
func BySlug(slug string) (Reason, bool) {
	for _, r := range table {
		if r.Slug == slug {
			return r, true
		}
	}
	return Reason{}, false
}

func (c Code) String() string { return Of(c).Slug }

// OK reports whether the code is a success: accepted or already published.
func (c Code) OK() bool { return c == Accepted || c == AlreadyPublished }

// Verdict reports whether this build knows the code as a result that the log can record for an operation.
func (c Code) Verdict() bool {
	_, known := table[c]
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

// A fieldError is an error about one field of the input.
type fieldError struct {
	field string
	error
}

func (e fieldError) Unwrap() error { return e.error }

// InField marks err as a fault in one field of the input, so that a form can show it beside that field. A field has the
// name of its command-line flag, without dashes. The text of the error stays the same. InField returns nil for nil.
func InField(field string, err error) error {
	if err == nil || field == "" {
		return err
	}
	return fieldError{field, err}
}

// FieldOf returns the field that [InField] has given an error, or "".
func FieldOf(err error) string {
	e, _ := errors.AsType[fieldError](err)
	return e.field
}
