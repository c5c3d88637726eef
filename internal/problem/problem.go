// Package problem writes errors to HTTP clients as RFC 9457 problem details that carry a stable reason code, and
// reads them back. It is the one place where reasons meet HTTP status codes.
package problem

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strconv"

	"github.com/quorate-pki/quorate/internal/reason"
)

// ContentType is the media type of RFC 9457 section 3.
const ContentType = "application/problem+json"

// maxBody bounds what Read takes from a server.
const maxBody = 64 << 10

// Details is the body of a problem response.
type Details struct {
	Type   string      `json:"type"` // urn:quorate:reason:<slug>
	Title  string      `json:"title"`
	Status int         `json:"status"`
	Detail string      `json:"detail,omitempty"`
	Code   reason.Code `json:"code"`
	Reason string      `json:"reason"` // the code's slug
}

// Status is the HTTP status a reason has.
func Status(c reason.Code) int {
	switch c {
	case reason.UnknownPerson, reason.UnknownApp, reason.NotFound, reason.UnknownChannel, reason.UnknownContract, reason.ConsoleOff:
		return http.StatusNotFound
	case reason.EvidenceKnown:
		return http.StatusConflict
	case reason.Busy, reason.Stopping, reason.Diverged, reason.Starting, reason.LedgerUnavailable,
		reason.RegistryStale, reason.WithdrawalPending, reason.HomeUnavailable, reason.IndexUnavailable:
		return http.StatusServiceUnavailable
	case reason.RateLimited:
		return http.StatusTooManyRequests
	case reason.TooLarge:
		return http.StatusRequestEntityTooLarge
	case reason.MethodNotAllowed:
		return http.StatusMethodNotAllowed
	case reason.Timeout, reason.Held:
		return http.StatusAccepted // the same bytes again are safe; Held alone promises something
	case reason.AdminTokenRefused:
		return http.StatusUnauthorized
	case reason.Internal, reason.ServiceFailed:
		return http.StatusInternalServerError
	case reason.BadSignature, reason.NotAuthenticated:
		return http.StatusForbidden
	case reason.Malformed, reason.BadRequest, reason.BodyMismatch, reason.NotACertificate,
		reason.BadFilter, reason.BadSearch, reason.SearchPrivateKey:
		return http.StatusBadRequest
	}
	return http.StatusUnprocessableEntity
}

// Write answers with a problem; with Retry-After where waiting helps.
func Write(w http.ResponseWriter, e *reason.Error) {
	r, status := reason.Of(e.Code), Status(e.Code)
	h := w.Header()
	h.Set("Content-Type", ContentType)
	h.Set("Cache-Control", "no-store")
	if status == http.StatusServiceUnavailable || status == http.StatusTooManyRequests {
		h.Set("Retry-After", strconv.Itoa(1))
	}
	w.WriteHeader(status)
	// The client may be gone; there is nobody else to tell.
	_ = json.NewEncoder(w).Encode(Details{Type: "urn:quorate:reason:" + r.Slug, Title: r.Sentence, Status: status,
		Detail: e.Detail, Code: e.Code, Reason: r.Slug})
}

// Read turns a problem response back into the refusal, a *reason.Error. A response of another form, or one that refuses
// by the code that says yes, is no node's word but that of something in its place, or before it: an error without a
// code, that names the address.
func Read(resp *http.Response) error {
	var d Details
	err := json.NewDecoder(io.LimitReader(resp.Body, maxBody)).Decode(&d)
	if err != nil || resp.Header.Get("Content-Type") != ContentType || d.Code == reason.Accepted {
		return fmt.Errorf("%s answers %s, and not as a node does: is this a node's URL?", resp.Request.URL, resp.Status)
	}
	return &reason.Error{Code: d.Code, Detail: d.Detail}
}
