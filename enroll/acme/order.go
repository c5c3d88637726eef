package acme

import (
	"context"
	"crypto/rand"
	"net/http"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/quorate-pki/quorate/enroll"
	"github.com/quorate-pki/quorate/reason"
)

// The states of accounts, orders, authorisations and challenges (RFC 8555 section 7.1.6).
const (
	statusPending     = "pending"
	statusReady       = "ready"
	statusProcessing  = "processing"
	statusValid       = "valid"
	statusInvalid     = "invalid"
	statusDeactivated = "deactivated"
	statusExpired     = "expired"
)

const (
	orderLifetime = 24 * time.Hour
	// notBeforeTolerance is how far a client's clock may be ahead when it asks for a certificate that is valid from
	// now.
	notBeforeTolerance = 5 * time.Minute
	// An account can have maxOpenOrders orders without a certificate that are younger than openOrderWindow.
	maxOpenOrders   = 300
	openOrderWindow = 3 * time.Hour
	// orderRetention is how long an order without a certificate is kept after it expires.
	orderRetention = 24 * time.Hour
	// certificateRetention is how long an order is kept after its certificate expires.
	certificateRetention = 30 * 24 * time.Hour
)

// An order is one row of the database, with the exported fields as JSON. It contains its authorisations, which no other
// order shares, so every change is one conditional write.
type order struct {
	id        string
	accountID string
	version   int64

	Status         string          `json:"status"`
	Expires        time.Time       `json:"expires"`
	Authorizations []authorization `json:"authorizations"`
	Replaces       string          `json:"replaces,omitempty"` // as the client sent it
	NFTypes        []string        `json:"nfTypes,omitempty"`  // from the authority token
	Error          *problem        `json:"error,omitempty"`
	// Challenges has the types of challenge that the credential allows. Empty means all.
	Challenges     []string  `json:"challenges,omitempty"`
	ByStranger     bool      `json:"byStranger,omitempty"`    // its account had no certificate when it was created
	WantedNotAfter time.Time `json:"wantedNotAfter,omitzero"` // as the client sent it

	Finalized time.Time `json:"finalized,omitzero"` // when processing began
	Serial    string    `json:"serial,omitempty"`   // of the certificate, in hex
	NotAfter  time.Time `json:"notAfter,omitzero"`  // of the certificate
}

type authorization struct {
	Identifier identifier `json:"identifier"` // a wildcard name keeps its "*."
	Status     string     `json:"status"`
	// Token is the token of all its challenges. It is empty if the identifier needed no challenge.
	Token string `json:"token,omitempty"`
	// Attempted is the type of the challenge that decided the authorisation.
	Attempted string    `json:"attempted,omitempty"`
	Validated time.Time `json:"validated,omitzero"`
	Error     *problem  `json:"error,omitempty"`
}

// status returns the order's state at a given time.
func (o *order) status(now time.Time) string {
	if (o.Status == statusPending || o.Status == statusReady) && !now.Before(o.Expires) {
		return statusInvalid
	}
	return o.Status
}

// followAuthorizations derives the state of an order that is not finalised yet from its authorisations.
func (o *order) followAuthorizations() {
	if o.Status != statusPending && o.Status != statusReady {
		return
	}
	o.Status = statusReady
	for _, a := range o.Authorizations {
		switch a.Status {
		case statusValid:
		case statusPending:
			o.Status = statusPending
		default:
			o.Status = statusInvalid
			o.Error = a.Error
			return
		}
	}
}

func (o *order) names() enroll.Names {
	names := enroll.Names{NFTypes: o.NFTypes}
	for _, a := range o.Authorizations {
		switch a.Identifier.Type {
		case identifierNF:
			names.NFInstanceID = a.Identifier.Value
		case identifierIP:
			addr, _ := netip.ParseAddr(a.Identifier.Value) // normalizeIdentifiers has checked it.
			names.IP = append(names.IP, addr)
		default:
			names.DNS = append(names.DNS, a.Identifier.Value)
		}
	}
	return names
}

func (o *order) purgeTime() time.Time {
	if o.Serial != "" {
		return o.NotAfter.Add(certificateRetention)
	}
	return o.Expires.Add(orderRetention)
}

// proven returns the identifiers whose challenge the account has passed.
func (o *order) proven() (values []string) {
	for _, a := range o.Authorizations {
		if a.Status == statusValid && a.Attempted != "" {
			values = append(values, a.Identifier.Value)
		}
	}
	return values
}

// makeOrder returns a new order, in which no identifier needs a challenge yet.
func makeOrder(a *account, ids []identifier, now time.Time) *order {
	o := &order{
		id:         newID(now),
		accountID:  a.id,
		Status:     statusReady,
		ByStranger: a.isStranger(),
		Expires:    now.Add(orderLifetime).UTC().Truncate(time.Second),
	}
	for _, id := range ids {
		o.Authorizations = append(o.Authorizations, authorization{Identifier: id, Status: statusValid})
	}
	return o
}

// limitValidity applies the dates that a new order asks for, either of which may be zero. They can only shorten what
// the template gives. A certificate is valid from its issuance, so notBefore cannot be in the future.
func (o *order) limitValidity(notBefore, notAfter, now time.Time) error {
	switch {
	case notBefore.After(now.Add(notBeforeTolerance)):
		return refuse(reason.RequestUnsupported, "notBefore is %s, but a certificate is valid from its issuance; leave it out", notBefore.UTC().Format(time.RFC3339))
	case notAfter.IsZero():
		return nil
	case !notAfter.After(now):
		return malformed("notAfter is %s, which is in the past", notAfter.UTC().Format(time.RFC3339))
	}
	o.WantedNotAfter = notAfter
	return nil
}

// challenge makes a new order wait for a challenge of each identifier that a grant lists as unproven. It refuses an
// identifier that none of the grant's challenges can prove.
func (o *order) challenge(grant *enroll.Grant) error {
	o.Challenges = grant.Challenges
	for i := range o.Authorizations {
		if a := &o.Authorizations[i]; slices.Contains(grant.Unproven, a.Identifier.Value) {
			token := make([]byte, 32)
			rand.Read(token)
			a.Status = statusPending
			a.Token = encode(token)
			if len(a.challengeTypes(o.Challenges)) == 0 {
				return refuse(reason.NameNotAllowed, "the credential allows only %s, which cannot prove %s",
					strings.Join(o.Challenges, " and "), a.Identifier.Value)
			}
		}
	}
	o.followAuthorizations()
	return nil
}

// newOrder creates an order (RFC 8555 section 7.4).
func (s *Server) newOrder(ctx context.Context, w http.ResponseWriter, r *request) error {
	var in struct {
		Identifiers []identifier `json:"identifiers"`
		NotBefore   time.Time    `json:"notBefore"`
		NotAfter    time.Time    `json:"notAfter"`
		Replaces    string       `json:"replaces"`
	}
	if err := r.parse(&in); err != nil {
		return err
	}
	ids, err := normalizeIdentifiers(in.Identifiers)
	if err != nil {
		return err
	}
	o := makeOrder(r.account, ids, s.now())
	if err := o.limitValidity(in.NotBefore, in.NotAfter, s.now()); err != nil {
		return err
	}
	grant, err := s.authorize(ctx, r.account, o.names())
	if err != nil {
		return err
	}
	if !r.account.isDevice() {
		if err := s.checkNames(ctx, grant); err != nil {
			return err
		}
	}
	open, err := s.db.openOrders(ctx, r.account.id, s.now())
	if err != nil {
		return err
	}
	if open >= maxOpenOrders {
		return refuse(reason.IssuanceLimitReached, "the account has %d recent orders without a certificate", open)
	}

	if err := o.challenge(grant); err != nil {
		return err
	}
	o.Replaces = in.Replaces
	if o.Replaces != "" {
		if err := s.checkReplaces(ctx, o); err != nil {
			return err
		}
	}
	if err := s.db.insertOrder(ctx, r.account, o); err != nil {
		return err
	}
	return s.writeOrder(w, r, http.StatusCreated, o)
}

// checkNames refuses a new order early if the issuer would refuse its names. The issuer checks them again when it
// issues.
func (s *Server) checkNames(ctx context.Context, grant *enroll.Grant) error {
	names := grant.Names
	if len(names.NFTypes) == 0 && slices.Contains(grant.Unproven, names.NFInstanceID) {
		// The token brings the real types later. This type suits both NF templates, so the issuer can check the rest.
		names.NFTypes = []string{"SEPP"}
	}
	return s.issuer.CheckNames(ctx, grant.Template, names)
}

// authorize returns the certificate that an account gets for some names, provided that it passes their challenges.
func (s *Server) authorize(ctx context.Context, a *account, names enroll.Names) (*enroll.Grant, error) {
	if !a.isDevice() {
		return s.credentials.Grant(ctx, a.credential, names, enroll.Holder{Account: a.id})
	}
	client, err := s.authenticateDevice(ctx, a.key)
	if err != nil {
		return nil, err
	}
	own, err := client.Device.DNSNames()
	if err != nil {
		return nil, err
	}
	foreign := func(name string) bool { return !slices.Contains(own, name) }
	if names.NFInstanceID != "" || len(names.IP) > 0 || slices.ContainsFunc(names.DNS, foreign) {
		return nil, refuse(reason.NameNotAllowed, "this device can order only %s", strings.Join(own, ", "))
	}
	return &enroll.Grant{Client: client, Names: names}, nil
}

// loadOrder returns the order in the request's path, if it belongs to the request's account.
func (s *Server) loadOrder(ctx context.Context, r *request) (*order, error) {
	return s.db.order(ctx, r.account.id, r.http.PathValue("id"))
}

// changeOrder applies a change to an order and stores it. If another request has changed the order in the meantime, it
// reloads the order and applies the change again. An error from change leaves the stored order as it is.
func (s *Server) changeOrder(ctx context.Context, o *order, change func() error) error {
	ctx = context.WithoutCancel(ctx) // The outcome must be stored even if the client has gone.
	for {
		if err := change(); err != nil {
			return err
		}
		stored, err := s.db.updateOrder(ctx, o)
		if err != nil {
			return err
		}
		if stored {
			return nil
		}
		current, err := s.db.order(ctx, o.accountID, o.id)
		if err != nil {
			return err
		}
		*o = *current
	}
}

func (s *Server) getOrder(ctx context.Context, w http.ResponseWriter, r *request) error {
	o, err := s.loadOrder(ctx, r)
	if err != nil {
		return err
	}
	if err := s.resume(ctx, o); err != nil {
		return err
	}
	return s.writeOrder(w, r, http.StatusOK, o)
}

func (s *Server) writeOrder(w http.ResponseWriter, r *request, status int, o *order) error {
	out := struct {
		Status         string       `json:"status"`
		Expires        time.Time    `json:"expires"`
		Identifiers    []identifier `json:"identifiers"`
		Authorizations []string     `json:"authorizations"`
		Finalize       string       `json:"finalize"`
		Certificate    string       `json:"certificate,omitempty"`
		Replaces       string       `json:"replaces,omitempty"`
		Error          *problem     `json:"error,omitempty"`
	}{
		Status:   o.status(s.now()),
		Expires:  o.Expires,
		Finalize: r.at.url("order", o.id, "finalize"),
		Replaces: o.Replaces,
		Error:    o.Error,
	}
	for i, a := range o.Authorizations {
		out.Identifiers = append(out.Identifiers, a.Identifier)
		out.Authorizations = append(out.Authorizations, r.at.url("authz", o.id, strconv.Itoa(i)))
	}
	switch o.Status {
	case statusValid:
		out.Certificate = r.at.url("certificate", o.id)
	case statusProcessing:
		w.Header().Set("Retry-After", "1")
	}
	w.Header().Set("Location", r.at.url("order", o.id)) // Some clients need it in the answer to finalize too.
	return writeJSON(w, status, out)
}
