package acme

import (
	"context"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/quorate-pki/quorate/enroll"
)

const (
	challengeHTTP  = "http-01"
	challengeDNS   = "dns-01"
	challengeALPN  = "tls-alpn-01"
	challengeToken = "tkauth-01"
)

// challengeTypes returns the challenges that an authorisation offers. Once one has been attempted, only that remains.
// The argument is as in enroll.Grant.Challenges.
func (a *authorization) challengeTypes(allowed []string) []string {
	kinds := enroll.ChallengeTypes()
	switch {
	case a.Token == "":
		return nil
	case a.Attempted != "":
		return []string{a.Attempted}
	case a.Identifier.Type == identifierNF:
		return []string{challengeToken}
	case strings.HasPrefix(a.Identifier.Value, "*."):
		kinds = []string{challengeDNS}
	case a.Identifier.Type == identifierIP: // RFC 8738 section 7
		kinds = []string{challengeHTTP, challengeALPN}
	}
	return slices.DeleteFunc(kinds, func(kind string) bool {
		return len(allowed) > 0 && !slices.Contains(allowed, kind)
	})
}

// authorizationStatus returns the state of one of the order's authorisations at a given time.
func (o *order) authorizationStatus(index int, now time.Time) string {
	status := o.Authorizations[index].Status
	if (status == statusPending || status == statusValid) && !now.Before(o.Expires) {
		return statusExpired
	}
	return status
}

type challengeObject struct {
	Type       string    `json:"type"`
	URL        string    `json:"url"`
	Status     string    `json:"status"`
	Token      string    `json:"token"`
	TkAuthType string    `json:"tkauth-type,omitempty"`
	Validated  time.Time `json:"validated,omitzero"`
	Error      *problem  `json:"error,omitempty"`
}

func (r *request) challengeObject(o *order, index int, kind string) challengeObject {
	a := o.Authorizations[index]
	c := challengeObject{
		Type:   kind,
		URL:    r.at.url("challenge", o.id, strconv.Itoa(index), kind),
		Status: statusPending,
		Token:  a.Token,
	}
	if kind == challengeToken {
		c.TkAuthType = "atc"
	}
	if kind == a.Attempted {
		c.Status = statusValid
		c.Validated = a.Validated
		c.Error = a.Error
		if a.Error != nil {
			c.Status = statusInvalid
		}
	}
	return c
}

// loadAuthorization returns the order in the request's path, and the index of the authorisation in it.
func (s *Server) loadAuthorization(ctx context.Context, r *request) (*order, int, error) {
	o, err := s.loadOrder(ctx, r)
	if err != nil {
		return nil, 0, err
	}
	index, err := strconv.Atoi(r.http.PathValue("index"))
	if err != nil || index < 0 || index >= len(o.Authorizations) {
		return nil, 0, notFound("authorisation")
	}
	return o, index, nil
}

// serveAuthorization returns or deactivates an authorisation (RFC 8555 sections 7.5 and 7.5.2).
func (s *Server) serveAuthorization(ctx context.Context, w http.ResponseWriter, r *request) error {
	o, index, err := s.loadAuthorization(ctx, r)
	if err != nil {
		return err
	}
	if len(r.payload) > 0 {
		if err := s.deactivateAuthorization(ctx, r, o, index); err != nil {
			return err
		}
	}
	a := o.Authorizations[index]
	out := struct {
		Identifier identifier        `json:"identifier"`
		Status     string            `json:"status"`
		Expires    time.Time         `json:"expires"`
		Challenges []challengeObject `json:"challenges"`
		Wildcard   bool              `json:"wildcard,omitempty"`
	}{
		Identifier: a.Identifier,
		Status:     o.authorizationStatus(index, s.now()),
		Expires:    o.Expires,
		Challenges: []challengeObject{},
	}
	out.Identifier.Value, out.Wildcard = strings.CutPrefix(a.Identifier.Value, "*.")
	for _, kind := range a.challengeTypes(o.Challenges) {
		out.Challenges = append(out.Challenges, r.challengeObject(o, index, kind))
	}
	return writeJSON(w, http.StatusOK, out)
}

func (s *Server) deactivateAuthorization(ctx context.Context, r *request, o *order, index int) error {
	var in struct {
		Status string `json:"status"`
	}
	if err := r.parse(&in); err != nil {
		return err
	}
	if in.Status != statusDeactivated {
		return malformed("a client can change an authorisation only to the status %q", statusDeactivated)
	}
	if err := s.resume(ctx, o); err != nil { // An order that has been finalised must not become invalid.
		return err
	}
	return s.changeOrder(ctx, o, func() error {
		if status := o.authorizationStatus(index, s.now()); status == statusInvalid || status == statusExpired {
			return malformed("the authorisation is %s", status)
		}
		o.Authorizations[index].Status = statusDeactivated
		o.followAuthorizations()
		return nil
	})
}

// serveChallenge returns a challenge, after validating it if the client asks for that (RFC 8555 section 7.5.1).
func (s *Server) serveChallenge(ctx context.Context, w http.ResponseWriter, r *request) error {
	o, index, err := s.loadAuthorization(ctx, r)
	if err != nil {
		return err
	}
	kind := r.http.PathValue("type")
	if !slices.Contains(o.Authorizations[index].challengeTypes(o.Challenges), kind) {
		return notFound("challenge")
	}
	if len(r.payload) > 0 && o.authorizationStatus(index, s.now()) == statusPending {
		if err := s.attempt(ctx, r, o, index, kind); err != nil {
			return err
		}
	}
	w.Header().Add("Link", link(r.at.url("authz", o.id, strconv.Itoa(index)), "up"))
	return writeJSON(w, http.StatusOK, r.challengeObject(o, index, kind))
}

// attempt validates a challenge and stores the outcome. The first attempt decides the authorisation. It runs within the
// request, so a crash leaves the challenge pending and the client need not poll.
func (s *Server) attempt(ctx context.Context, r *request, o *order, index int, kind string) error {
	var in struct {
		Token string `json:"tkauth"`
	}
	if err := r.parse(&in); err != nil {
		return err
	}
	var nfTypes []string
	var failure *problem
	a := o.Authorizations[index]
	if kind == challengeToken {
		key, err := s.secrets.Key(ctx, tokenKeyName)
		if err != nil {
			return unavailable(err)
		}
		nfTypes, failure = s.verifyToken(key, in.Token, a.Identifier.Value, r.key)
	} else {
		var err error
		if failure, err = s.validate(ctx, r, kind, a); err != nil {
			return err
		}
	}
	return s.changeOrder(ctx, o, func() error {
		a := &o.Authorizations[index]
		if a.Status != statusPending {
			return nil
		}
		a.Attempted = kind
		if failure != nil {
			a.Status = statusInvalid
			a.Error = failure
		} else {
			a.Status = statusValid
			a.Validated = s.now().UTC().Truncate(time.Second)
			o.NFTypes = append(o.NFTypes, nfTypes...)
		}
		o.followAuthorizations()
		return nil
	})
}
