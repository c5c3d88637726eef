// Package camara serves two network APIs of the CAMARA project, which apps use instead of codes by SMS: Number
// Verification 2 and SIM Swap 2. Paths, scopes, bodies and errors follow the OpenAPI definitions in the repositories
// camaraproject/NumberVerification and camaraproject/SimSwap.
//
// A three-legged token comes from a person's login, and identifies their line. A two-legged token comes from the client
// credentials grant, and the request then names the number. Number Verification accepts only three-legged tokens.
//
// Package oidc mounts these APIs and checks their tokens.
package camara

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io"
	"log/slog"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/reason"
)

// Base paths of the APIs.
const (
	NumberVerificationPath = "/number-verification/v2/"
	SIMSwapPath            = "/sim-swap/v2/"
)

// OAuth scopes of the APIs.
const (
	ScopeVerify       = "number-verification:verify"
	ScopeReadNumber   = "number-verification:device-phone-number:read"
	ScopeSIMSwap      = "sim-swap" // allows both operations of SIM Swap
	ScopeSIMSwapDate  = "sim-swap:retrieve-date"
	ScopeSIMSwapCheck = "sim-swap:check"
)

// maxBody is the size limit of a request body, in bytes.
const maxBody = 4 << 10

// A Line is what the APIs need to know about a subscriber. Fields that a token does not cover are empty.
type Line struct {
	DID   string `json:"-"`               // of the subscriber, for Backend.Record
	Phone string `json:"phone,omitempty"` // E.164
	// BySIM reports whether a key on a SIM approved the login.
	BySIM bool `json:"by_sim,omitempty"`
	// SIMChangedAt is when the number last got a SIM. It is zero if that is unknown.
	SIMChangedAt time.Time `json:"sim_changed_at,omitzero"`
}

// Access is what a valid access token allows.
type Access struct {
	ID     string // identifies the token for Backend.Spend
	App    string // its client id
	Scopes []string
	Line   *Line // nil for a two-legged token
}

// A Backend is the operator's authorisation server and its subscriber database.
type Backend interface {
	// Access checks an access token. It fails with reason.LoginEnded if the token is not valid.
	Access(ctx context.Context, token string) (*Access, error)
	// Spend records that a token has been used. It fails with reason.LoginEnded on every call but the first.
	Spend(ctx context.Context, id string) error
	// Line returns one of the operator's own lines, or fails with reason.UnknownPerson.
	Line(ctx context.Context, phone string) (*Line, error)
	// Record records that an operation is about to answer about a subscriber. If it fails, there is no answer.
	Record(ctx context.Context, a *Access, did, operation string) error
}

// Config configures the handler.
type Config struct {
	Backend Backend
	Logger  *slog.Logger     // may be nil
	Now     func() time.Time // the default is time.Now
}

type server struct{ Config }

// NewHandler returns a handler for all paths below NumberVerificationPath and SIMSwapPath.
func NewHandler(cfg Config) http.Handler {
	cfg.Logger = cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler))
	if cfg.Now == nil {
		cfg.Now = time.Now
	}
	return &server{cfg}
}

// An operation is one path of an API.
type operation struct {
	method string
	scopes []string // a token needs one of them
	run    func(ctx context.Context, a *Access, body []byte) (any, error)
}

func (s *server) operation(path string) *operation {
	switch path {
	case NumberVerificationPath + "verify":
		return &operation{http.MethodPost, []string{ScopeVerify}, s.verify}
	case NumberVerificationPath + "device-phone-number":
		return &operation{http.MethodGet, []string{ScopeReadNumber}, s.devicePhoneNumber}
	case SIMSwapPath + "check":
		return &operation{http.MethodPost, []string{ScopeSIMSwap, ScopeSIMSwapCheck}, s.check}
	case SIMSwapPath + "retrieve-date":
		return &operation{http.MethodPost, []string{ScopeSIMSwap, ScopeSIMSwapDate}, s.retrieveDate}
	}
	return nil
}

var correlatorPattern = regexp.MustCompile(`^[a-zA-Z0-9_:;./<>{}-]{0,256}$`)

// ServeHTTP implements http.Handler.
func (s *server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	status := http.StatusOK
	answer, err := s.answer(w, r)
	if err != nil {
		info := s.errorInfo(err)
		status = info.Status
		answer = info
	}
	if status == http.StatusUnauthorized {
		w.Header().Set("WWW-Authenticate", "Bearer")
	}
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("Cache-Control", "no-store")
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(answer) // The client may be gone.
}

// answer checks a request and runs its operation. It sets headers on w, but writes no body.
func (s *server) answer(w http.ResponseWriter, r *http.Request) (any, error) {
	if correlator := r.Header.Get("x-correlator"); !correlatorPattern.MatchString(correlator) {
		return nil, invalidArgument("x-correlator must have at most 256 letters, digits or characters from -_:;./<>{}.")
	} else if correlator != "" {
		w.Header().Set("x-correlator", correlator)
	}
	op := s.operation(r.URL.Path)
	if op == nil {
		return nil, &errorInfo{http.StatusNotFound, "NOT_FOUND", "The API has no such operation."}
	}
	if r.Method != op.method {
		w.Header().Set("Allow", op.method)
		return nil, &errorInfo{http.StatusMethodNotAllowed, "METHOD_NOT_ALLOWED", "Use " + op.method + "."}
	}
	scheme, token, _ := strings.Cut(r.Header.Get("Authorization"), " ")
	if !strings.EqualFold(scheme, "Bearer") {
		return nil, reason.New(reason.LoginEnded, "")
	}
	access, err := s.Backend.Access(r.Context(), token)
	if err != nil {
		return nil, err
	}
	if !slices.ContainsFunc(op.scopes, func(scope string) bool { return slices.Contains(access.Scopes, scope) }) {
		return nil, &errorInfo{http.StatusForbidden, "PERMISSION_DENIED",
			"The access token needs the scope " + strings.Join(op.scopes, " or ") + "."}
	}
	body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, maxBody))
	if err != nil {
		return nil, invalidArgument("The request body is incomplete or larger than 4 KiB.")
	}
	return op.run(r.Context(), access, body)
}

// decode reads a request body, which must be a JSON object with only known members.
func decode[T any](body []byte) (*T, error) {
	var request *T
	if input.StrictJSON(body, &request) != nil || request == nil {
		return nil, invalidArgument("The request body does not match the operation's schema.")
	}
	return request, nil
}

var phonePattern = regexp.MustCompile(`^\+[1-9][0-9]{4,14}$`)

// checkPhone validates the member phoneNumber, which may be absent.
func checkPhone(number *string) error {
	if number != nil && !phonePattern.MatchString(*number) {
		return invalidArgument("phoneNumber must be + and 5 to 15 digits (E.164).")
	}
	return nil
}

// errorInfo is CAMARA's error response.
type errorInfo struct {
	Status  int    `json:"status"`
	Code    string `json:"code"`
	Message string `json:"message"`
}

func (e *errorInfo) Error() string { return e.Code + ": " + e.Message }

func invalidArgument(message string) error {
	return &errorInfo{http.StatusBadRequest, "INVALID_ARGUMENT", message}
}

// errorInfo returns what a client may learn about an error. Unexpected errors go only to the log.
func (s *server) errorInfo(err error) *errorInfo {
	if info, ok := errors.AsType[*errorInfo](err); ok {
		return info
	}
	switch code, _ := reason.CodeOf(err); code {
	case reason.LoginEnded:
		return &errorInfo{http.StatusUnauthorized, "UNAUTHENTICATED",
			"The access token is missing, expired, revoked or used up. Get a new one."}
	case reason.UnknownPerson, reason.NumberNotHeld, reason.BadNumberStatement:
		return &errorInfo{http.StatusNotFound, "IDENTIFIER_NOT_FOUND",
			"The phone number does not belong to a subscriber of this operator."}
	case reason.RegistryStale, reason.HomeUnavailable:
		return &errorInfo{http.StatusServiceUnavailable, "UNAVAILABLE", reason.Of(code).Sentence}
	}
	if !errors.Is(err, context.Canceled) {
		s.Logger.Error("a CAMARA request failed", "error", err)
	}
	return &errorInfo{http.StatusInternalServerError, "INTERNAL",
		"The request failed. The operator's log has the cause."}
}
