// Package problem writes and parses HTTP error responses, which are RFC 9457 problem details with a stable reason code.
// It also maps reason codes to HTTP status codes.
package problem

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strconv"

	"github.com/quorate-pki/quorate/reason"
)

// ContentType is the media type of RFC 9457 section 3.
const ContentType = "application/problem+json"

// maxBody is the maximum number of bytes that Read reads.
const maxBody = 64 << 10

// Details is the body of a problem response.
type Details struct {
	Type   string      `json:"type"` // urn:quorate:reason:<slug>
	Title  string      `json:"title"`
	Status int         `json:"status"`
	Detail string      `json:"detail,omitempty"`
	Code   reason.Code `json:"code"`
	Reason string      `json:"reason"`          // the code's slug
	Field  string      `json:"field,omitempty"` // see reason.InField
}

// Status returns the HTTP status for a reason code.
func Status(c reason.Code) int {
	switch c {
	case reason.UnknownPerson, reason.UnknownApp, reason.NotFound, reason.UnknownChannel, reason.UnknownContract,
		reason.ConsoleOff:
		return http.StatusNotFound
	case reason.Busy, reason.Stopping, reason.Diverged, reason.Halted, reason.Starting, reason.LedgerUnavailable,
		reason.RegistryStale, reason.WithdrawalPending, reason.HomeUnavailable, reason.IndexUnavailable,
		reason.DatabaseRestored,
		reason.ClockWrong, reason.NotStored, reason.PostQuantumBehind, reason.HandoverUnproved:
		return http.StatusServiceUnavailable
	case reason.RateLimited:
		return http.StatusTooManyRequests
	case reason.TooLarge:
		return http.StatusRequestEntityTooLarge
	case reason.MethodNotAllowed:
		return http.StatusMethodNotAllowed
	case reason.Timeout:
		return http.StatusAccepted // the transaction may still become final, and resubmitting is safe
	case reason.AdminTokenRefused, reason.StationTokenRefused, reason.ReaderCredential:
		return http.StatusUnauthorized
	case reason.Internal, reason.ServiceFailed:
		return http.StatusInternalServerError
	case reason.AdminRoleMissing, reason.NotAReader, reason.BadSignature, reason.NotAuthenticated:
		return http.StatusForbidden
	case reason.Malformed, reason.BadRequest, reason.BodyMismatch, reason.NotACertificate,
		reason.BadFilter, reason.BadSearch, reason.SearchPrivateKey:
		return http.StatusBadRequest
	}
	return http.StatusUnprocessableEntity
}

// Write sends e as a problem response. It sets Retry-After for the statuses 429 and 503.
func Write(w http.ResponseWriter, e *reason.Error) { WriteField(w, e, "") }

// WriteField is like [Write], and names the field of the request that is at fault.
func WriteField(w http.ResponseWriter, e *reason.Error, field string) {
	r := reason.Of(e.Code)
	status := Status(e.Code)
	h := w.Header()
	h.Set("Content-Type", ContentType)
	h.Set("Cache-Control", "no-store")
	if status == http.StatusServiceUnavailable || status == http.StatusTooManyRequests {
		h.Set("Retry-After", strconv.Itoa(1))
	}
	w.WriteHeader(status)
	// An error means that the client disconnected.
	_ = json.NewEncoder(w).Encode(Details{Type: "urn:quorate:reason:" + r.Slug, Title: r.Sentence, Status: status,
		Detail: e.Detail, Code: e.Code, Reason: r.Slug, Field: field})
}

// Read parses a problem response into a *reason.Error. A response in another format, or with the code reason.Accepted,
// must have come from a proxy or from a server that is not a node. For it, Read returns an error that names the URL and
// has no reason code.
func Read(resp *http.Response) error {
	var d Details
	err := json.NewDecoder(io.LimitReader(resp.Body, maxBody)).Decode(&d)
	if err != nil || resp.Header.Get("Content-Type") != ContentType || d.Code == reason.Accepted {
		at := *resp.Request.URL
		at.User = nil // It may have a password.
		return fmt.Errorf("%s returned %s, which is not a response from a Quorate node; check the URL",
			&at, resp.Status)
	}
	return reason.InField(d.Field, &reason.Error{Code: d.Code, Detail: d.Detail})
}
