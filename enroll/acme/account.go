package acme

import (
	"context"
	"crypto"
	"encoding/json"
	"net/http"
	"net/mail"
	"strings"

	"github.com/go-jose/go-jose/v4"

	"github.com/quorate-pki/quorate/enroll"
	"github.com/quorate-pki/quorate/reason"
)

const maxContacts = 10

type account struct {
	id         string
	key        crypto.PublicKey
	status     string
	contact    []string
	credential string // empty for a device
	deviceName string // the DNS name of a device
	directory  string // the name of the directory in which it works
	open       bool   // its credential is open
	imported   bool
	stranger   string // the origin of a stranger's account, and otherwise empty
	binding    string // for insertAccount: the id of the imported binding key that a new account uses up
}

func (a *account) isStranger() bool { return a.stranger != "" }

func (a *account) isDevice() bool { return a.deviceName != "" }

func deactivated() *problem {
	return refuse(reason.ACMEAccountDeactivated, "the account is deactivated")
}

func (r *request) writeAccount(w http.ResponseWriter, status int, a *account) error {
	w.Header().Set("Location", r.at.url("account", a.id))
	return writeJSON(w, status, struct {
		Status     string   `json:"status"`
		Contact    []string `json:"contact,omitempty"`
		Orders     string   `json:"orders"`
		DeviceName string   `json:"deviceName,omitempty"` // an extension: the one name that a device can order
	}{a.status, a.contact, r.at.url("account", a.id, "orders"), a.deviceName})
}

// newAccount creates an account, or finds the account of the request's key (RFC 8555 section 7.3).
func (s *Server) newAccount(ctx context.Context, w http.ResponseWriter, r *request) error {
	var in struct {
		Contact            []string         `json:"contact"`
		OnlyReturnExisting bool             `json:"onlyReturnExisting"`
		Binding            *json.RawMessage `json:"externalAccountBinding"`
	}
	if err := r.parse(&in); err != nil {
		return err
	}
	existing, err := s.accountOf(ctx, r.key)
	if err != nil {
		return err
	}
	if existing != nil {
		if err := r.at.checkDirectory(existing); err != nil {
			return err
		}
		if err := s.useNonceOf(ctx, r, existing); err != nil {
			return err
		}
		return r.writeAccount(w, http.StatusOK, existing)
	}
	if in.OnlyReturnExisting {
		return refuse(reason.ACMEAccountUnknown, "this key has no account")
	}
	if err := checkContacts(in.Contact); err != nil {
		return err
	}

	a := &account{id: newID(s.now()), key: r.key, status: statusValid, contact: in.Contact}
	if err := s.admit(ctx, r, a, in.Binding); err != nil {
		return err
	}
	if err := s.useNonceOf(ctx, r, a); err != nil {
		return err
	}
	created, err := s.db.insertAccount(ctx, a, s.credentials, s.now())
	if err != nil {
		return err
	}
	if created {
		return r.writeAccount(w, http.StatusCreated, a)
	}

	// A parallel request was first.
	a, err = s.accountOf(ctx, r.key)
	if err != nil {
		return err
	}
	if a == nil {
		return refuse(reason.ACMEAccountUnknown, "the account has changed its key")
	}
	if err := r.at.checkDirectory(a); err != nil {
		return err
	}
	return r.writeAccount(w, http.StatusOK, a)
}

// bind checks the external account binding of a new-account request (RFC 8555 section 7.3.4), and records its
// credential in the account.
func (s *Server) bind(ctx context.Context, r *request, a *account, binding []byte) error {
	m, err := parseMessage(binding, []jose.SignatureAlgorithm{jose.HS256})
	if err != nil {
		return err
	}
	if m.header.Nonce != "" {
		return malformed("an external account binding must not have a nonce")
	}
	payload, err := s.verifyBinding(ctx, r, a, m)
	if err != nil {
		return err
	}
	var bound jose.JSONWebKey
	if json.Unmarshal(payload, &bound) != nil || !sameKey(r.key, bound.Key) {
		return refuse(reason.ACMECredentialRefused, "the binding is for another account key")
	}
	credential, err := s.credentials.Get(ctx, a.credential)
	switch {
	case err != nil:
		return err
	case credential.Directory != r.at.name:
		return refuse(reason.ACMECredentialRefused, "credential %s works only at %s", credential.ID,
			r.at.sibling(credential.Directory))
	case credential.Disabled:
		return refuse(reason.CredentialRefused, "credential %s is disabled", credential.ID)
	}
	return nil
}

// verifyBinding checks a binding's MAC with an imported key or a credential's secret, and records which in the account.
// It returns the binding's payload.
func (s *Server) verifyBinding(ctx context.Context, r *request, a *account, m *message) (payload []byte, err error) {
	key, credential, err := s.importedBinding(ctx, m.header.KeyID)
	if err != nil {
		return nil, err
	}
	if key != nil {
		if payload, err = m.verify(key, r.url); err == nil {
			a.credential = credential
			a.binding = m.header.KeyID
			return payload, nil
		}
	}
	client, err := s.credentials.Authenticate(ctx, m.header.KeyID, func(secret string) bool {
		key, err := decode(secret)
		if err != nil {
			return false
		}
		payload, err = m.verify(key, r.url)
		return err == nil
	})
	if err != nil {
		return nil, err
	}
	a.credential = client.Credential
	return payload, nil
}

// accountOf returns the account of a key, or nil if it has none. A deactivated account is an error.
func (s *Server) accountOf(ctx context.Context, key crypto.PublicKey) (*account, error) {
	a, err := s.db.accountByKey(ctx, key)
	if err != nil {
		return nil, err
	}
	if a != nil && a.status != statusValid {
		return nil, deactivated()
	}
	return a, nil
}

// deviceName returns the DNS name of a device's new account, whose key must be the device's identity key.
func (s *Server) deviceName(ctx context.Context, r *request) (string, error) {
	client, err := s.authenticateDevice(ctx, r.key)
	if code, _ := reason.CodeOf(err); code == reason.ClientNotPublished {
		return "", refuse(code, "the account key is not a published device key; with a credential, register at %s",
			r.at.sibling(""))
	}
	if err != nil {
		return "", err
	}
	return client.Device.DNSName, nil
}

// authenticateDevice checks that a key is the identity key of a good device that the operator holds at this moment.
func (s *Server) authenticateDevice(ctx context.Context, key crypto.PublicKey) (*enroll.Client, error) {
	client, err := s.issuer.AuthenticateKey(ctx, key)
	if err != nil {
		return nil, err
	}
	if client.Device == nil {
		return nil, reason.New(reason.ClientNotPublished, "the key is not a device's identity key")
	}
	return client, nil
}

func checkContacts(contacts []string) error {
	if len(contacts) > maxContacts {
		return malformed("an account can have at most %d contacts", maxContacts)
	}
	for _, contact := range contacts {
		address, ok := strings.CutPrefix(contact, "mailto:")
		if !ok {
			return newProblem(http.StatusBadRequest, "unsupportedContact", reason.RequestUnsupported,
				"a contact must be a mailto: URL")
		}
		parsed, err := mail.ParseAddress(address)
		if err != nil || parsed.Address != address || len(address) > 254 || strings.Contains(address, "?") {
			return newProblem(http.StatusBadRequest, "invalidContact", reason.RequestMalformed,
				"a contact must be a single email address")
		}
	}
	return nil
}

// updateAccount returns an account, changes its contacts or deactivates it (RFC 8555 sections 7.3.2 and 7.3.6).
func (s *Server) updateAccount(ctx context.Context, w http.ResponseWriter, r *request) error {
	a := r.account
	if r.http.PathValue("id") != a.id {
		return refuse(reason.ClientUnauthenticated, "the request is signed by another account")
	}
	if len(r.payload) == 0 {
		return r.writeAccount(w, http.StatusOK, a)
	}
	var in struct {
		Contact []string `json:"contact"`
		Status  string   `json:"status"`
	}
	if err := r.parse(&in); err != nil {
		return err
	}
	if err := checkContacts(in.Contact); err != nil {
		return err
	}
	if in.Contact != nil {
		a.contact = in.Contact
	}
	if in.Status == statusDeactivated {
		a.status = statusDeactivated
		a.contact = nil
	}
	updated, err := s.db.updateAccount(ctx, a, true)
	if err != nil {
		return err
	}
	if !updated {
		return deactivated()
	}
	return r.writeAccount(w, http.StatusOK, a)
}

// listOrders returns a page of the account's current orders (RFC 8555 section 7.1.2.1).
func (s *Server) listOrders(ctx context.Context, w http.ResponseWriter, r *request) error {
	if r.http.PathValue("id") != r.account.id {
		return refuse(reason.ClientUnauthenticated, "the request is signed by another account")
	}
	orders, err := s.db.liveOrders(ctx, r.account.id, r.http.URL.Query().Get("after"), s.now())
	if err != nil {
		return err
	}
	urls := make([]string, len(orders))
	for i, o := range orders {
		urls[i] = r.at.url("order", o.id)
	}
	if len(orders) == ordersPerPage {
		next := r.at.url("account", r.account.id, "orders") + "?after=" + orders[len(orders)-1].id
		w.Header().Add("Link", link(next, "next"))
	}
	return writeJSON(w, http.StatusOK, map[string]any{"orders": urls})
}

// changeKey replaces an account's key (RFC 8555 section 7.3.5).
func (s *Server) changeKey(ctx context.Context, w http.ResponseWriter, r *request) error {
	if r.account.isDevice() {
		return refuse(reason.RequestUnsupported,
			"a device's account key is its identity key; after a rekey, create an account with the new key")
	}
	key, err := parseKeyChange(r)
	if err != nil {
		return err
	}
	changed, err := s.db.changeKey(ctx, r.account, key)
	if err != nil {
		return err
	}
	if changed {
		return r.writeAccount(w, http.StatusOK, r.account)
	}
	other, err := s.db.accountByKey(ctx, key)
	if err != nil {
		return err
	}
	if other == nil {
		return refuse(reason.ClientUnauthenticated, "another request has changed the account")
	}
	w.Header().Set("Location", directory{r.at.base, other.directory}.url("account", other.id))
	return refuse(reason.ACMEAccountKeyInUse, "the new key has an account already")
}

// parseKeyChange verifies the inner JWS of a key change and returns the new key.
func parseKeyChange(r *request) (crypto.PublicKey, error) {
	inner, err := parseMessage(r.payload, accountAlgorithms())
	if err != nil {
		return nil, err
	}
	key, err := inner.embeddedKey()
	if err != nil {
		return nil, err
	}
	payload, err := inner.verify(key, r.url)
	if err != nil {
		return nil, err
	}
	var in struct {
		Account string          `json:"account"`
		OldKey  jose.JSONWebKey `json:"oldKey"`
	}
	if json.Unmarshal(payload, &in) != nil || inner.header.Nonce != "" {
		return nil, malformed("the inner JWS must have a keyChange object and no nonce")
	}
	if in.Account != r.kid || !sameKey(r.key, in.OldKey.Key) {
		return nil, refuse(reason.ClientUnauthenticated, "the inner JWS names another account or another old key")
	}
	return key, nil
}
