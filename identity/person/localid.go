package person

// This file concerns persons without a phone number, such as a bank's customers or a company's staff. Their
// organisation names them by an id of its own, which stays in its database. They sign in with passkeys only.

import (
	"context"
	"regexp"
	"strings"

	"github.com/quorate-pki/quorate/reason"
)

// IDPrefix starts the name of a person without a number, wherever a DID or a phone number could stand.
const IDPrefix = "id:"

var idPattern = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._@-]{0,63}$`)

// Handle returns the name by which later requests find the person: the phone number, or IDPrefix and the id.
func (e *Enrolment) Handle() string {
	if e.ID != "" {
		return IDPrefix + e.ID
	}
	return e.Phone
}

// keyless reports whether the person is enrolled without a key.
func (e *Enrolment) keyless() bool { return e.NoCard || e.ID != "" }

// checkHandle validates the phone number or the id.
func (e *Enrolment) checkHandle() error {
	switch {
	case e.ID == "" && !phonePattern.MatchString(e.Phone):
		return reason.New(reason.BadPersonData, phoneForm)
	case e.ID == "":
		return nil
	case !idPattern.MatchString(e.ID):
		return reason.New(reason.BadPersonData, "an id has 1 to 64 letters, digits and inner . _ @ -")
	case e.Phone != "" || !e.SIMChangedAt.IsZero():
		return reason.New(reason.BadPersonData, "a person with an id has neither a phone number nor a SIM")
	}
	return nil
}

// localID returns the id in a handle, or "" if it has no valid one.
func localID(handle string) string {
	if id, found := strings.CutPrefix(handle, IDPrefix); found && idPattern.MatchString(id) {
		return id
	}
	return ""
}

// Find is like DID, but takes any Enrolment.Handle.
func (s *Service) Find(ctx context.Context, handle string) (did string, err error) {
	if !strings.HasPrefix(handle, IDPrefix) {
		return s.DID(ctx, handle)
	}
	err = s.reads.QueryRowContext(ctx, `SELECT did FROM persons WHERE local_id = $1`, localID(handle)).Scan(&did)
	return did, lookupError(err)
}
