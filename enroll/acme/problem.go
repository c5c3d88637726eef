package acme

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strconv"

	"github.com/go-jose/go-jose/v4"

	"github.com/quorate-pki/quorate/enroll"
	"github.com/quorate-pki/quorate/reason"
)

const errorNamespace = "urn:ietf:params:acme:error:"

// A problem is an error document (RFC 8555 section 6.7) with Quorate's reason code as an extension.
type problem struct {
	Type       string                    `json:"type"`
	Detail     string                    `json:"detail"`
	Status     int                       `json:"status"`
	Code       reason.Code               `json:"code"`
	Reason     string                    `json:"reason"`
	Algorithms []jose.SignatureAlgorithm `json:"algorithms,omitempty"` // only with badSignatureAlgorithm
}

func (p *problem) Error() string { return p.Detail }

// newProblem returns a problem of the given ACME error type. The detail starts with the reason, because most clients
// print nothing else.
func newProblem(status int, kind string, code reason.Code, format string, args ...any) *problem {
	return &problem{Type: errorNamespace + kind, Status: status, Code: code, Reason: code.String(),
		Detail: fmt.Sprintf("%s (%d): %s", code, code, fmt.Sprintf(format, args...))}
}

// refuse returns a problem with the usual status and error type of a reason code.
func refuse(code reason.Code, format string, args ...any) *problem {
	status, kind := classify(code)
	return newProblem(status, kind, code, format, args...)
}

func malformed(format string, args ...any) *problem {
	return refuse(reason.RequestMalformed, format, args...)
}

func notFound(what string) *problem {
	return refuse(reason.ACMEResourceNotFound, "there is no such %s", what)
}

// classify maps a reason code to an HTTP status and an ACME error type.
func classify(code reason.Code) (status int, kind string) {
	switch code {
	case reason.RequestMalformed, reason.RequestUnsupported:
		return http.StatusBadRequest, "malformed"
	case reason.RequestTooLarge:
		return http.StatusRequestEntityTooLarge, "malformed"
	case reason.ACMEResourceNotFound, reason.CertificateNotIssued:
		return http.StatusNotFound, "malformed"
	case reason.ACMEAccountKeyInUse:
		return http.StatusConflict, "malformed"
	case reason.RequestReplayed:
		return http.StatusBadRequest, "badNonce"
	case reason.BadProofOfPossession, reason.KeyNotAccepted, reason.KeyRevokedAsCompromised, reason.ACMENamesDiffer:
		return http.StatusBadRequest, "badCSR"
	case reason.IssuanceLimitReached:
		return http.StatusTooManyRequests, "rateLimited"
	case reason.NameNotAllowed, reason.DeviceNameTaken:
		return http.StatusBadRequest, "rejectedIdentifier"
	case reason.CertificateAlreadyRevoked:
		return http.StatusBadRequest, "alreadyRevoked"
	case reason.RevocationReasonRefused:
		return http.StatusBadRequest, "badRevocationReason"
	case reason.ACMEAccountUnknown:
		return http.StatusBadRequest, "accountDoesNotExist"
	case reason.ACMEOrderNotReady:
		return http.StatusForbidden, "orderNotReady"
	case reason.ACMEChallengeFailed:
		return http.StatusForbidden, "incorrectResponse"
	case reason.RequestAbandoned, reason.ServiceFailed:
		return http.StatusInternalServerError, "serverInternal"
	case reason.LedgerUnavailable:
		return http.StatusServiceUnavailable, "serverInternal"
	}
	return http.StatusForbidden, "unauthorized"
}

// toProblem returns what a client may learn about an error.
func toProblem(err error) *problem {
	if p, ok := errors.AsType[*problem](err); ok {
		return p
	}
	if errors.Is(err, enroll.ErrUnavailable) || errors.Is(err, enroll.ErrPending) {
		return refuse(reason.LedgerUnavailable, "the service cannot reach the ledger or its database; retry later")
	}
	if e, ok := errors.AsType[*reason.Error](err); ok {
		if e.Detail == "" {
			return refuse(e.Code, "%s", reason.Of(e.Code).Sentence)
		}
		return refuse(e.Code, "%s", e.Detail)
	}
	return refuse(reason.ServiceFailed, "the service failed; its log has the cause")
}

func (s *Server) writeError(w http.ResponseWriter, r *http.Request, err error) {
	p := toProblem(err)
	if p.Status >= 500 && r.Context().Err() == nil {
		s.log.Warn("an ACME request failed", "route", r.Pattern, "error", err)
	}
	if p.Status == http.StatusServiceUnavailable || p.Code == reason.RateLimited {
		w.Header().Set("Retry-After", "5")
	}
	if p.Code == reason.IssuanceLimitReached {
		w.Header().Set("Retry-After", strconv.Itoa(int(enroll.RetryAfter(err).Seconds())))
	}
	p.write(w)
}

// WriteRateLimited writes a refusal as the ACME error rateLimited (RFC 8555 section 6.6). The caller sets Retry-After.
func WriteRateLimited(w http.ResponseWriter, refusal *reason.Error) {
	newProblem(http.StatusTooManyRequests, "rateLimited", refusal.Code, "%s", refusal.Detail).write(w)
}

func (p *problem) write(w http.ResponseWriter) {
	w.Header().Set("Content-Type", "application/problem+json")
	w.WriteHeader(p.Status)
	json.NewEncoder(w).Encode(p)
}
