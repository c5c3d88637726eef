package acme

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"slices"

	"github.com/go-jose/go-jose/v4"

	"github.com/quorate-pki/quorate/enroll"
	"github.com/quorate-pki/quorate/reason"
)

// A CredentialRequest describes the account that a credential creates.
type CredentialRequest struct {
	// Names are the DNS names that the account gets without a challenge. "*.example.com" stands for the wildcard name
	// itself, not for the names below it. The account can order the operator's other names by passing a challenge.
	Names []string `json:"names,omitempty"`
	// Template is the template of the account's certificates, as in [enroll.Request].
	Template string `json:"template,omitempty"`
}

// A Credential is an external account binding (RFC 8555 section 7.3.4). It creates one account.
type Credential struct {
	KID  string `json:"kid"`
	HMAC string `json:"hmac"` // the secret key in base64url
}

// rights say what an account may order. A device's account has only a Device.
type rights struct {
	Names    []string `json:"names,omitempty"`
	Template string   `json:"template,omitempty"`
	Device   string   `json:"device,omitempty"` // the device's DNS name
}

type credential struct {
	secret []byte
	rights rights
	usedBy string // the thumbprint of its account, if it has one
}

// NewCredential creates a credential. A refusal is a *reason.Error.
func (s *Server) NewCredential(ctx context.Context, req CredentialRequest) (Credential, error) {
	c := &credential{secret: make([]byte, 32), rights: rights{Template: req.Template}}
	rand.Read(c.secret)
	for _, name := range req.Names {
		name, err := normalizeDNSName(name)
		if err != nil {
			return Credential{}, err
		}
		c.rights.Names = append(c.rights.Names, name)
	}
	slices.Sort(c.rights.Names)
	c.rights.Names = slices.Compact(c.rights.Names)
	if err := s.checkRights(ctx, c.rights); err != nil {
		return Credential{}, err
	}
	id := newID(s.now())
	if err := s.db.insertCredential(ctx, id, c, s.now()); err != nil {
		return Credential{}, err
	}
	return Credential{KID: id, HMAC: encode(c.secret)}, nil
}

// RevokeCredential revokes the credential with the given KID for ever, and deactivates the account that it has created.
// That account's certificates stay valid. An unknown KID is refused with reason.ACMECredentialRefused.
func (s *Server) RevokeCredential(ctx context.Context, kid string) error {
	c, err := s.db.credential(ctx, kid)
	if err != nil {
		return err
	}
	if c == nil {
		return reason.New(reason.ACMECredentialRefused, "there is no credential %q", kid)
	}
	return s.db.revokeCredential(ctx, kid, s.now())
}

// checkRights refuses a credential whose orders the issuer would refuse.
func (s *Server) checkRights(ctx context.Context, r rights) error {
	template := r.Template
	switch template {
	case "", "server", "gateway":
	case "nf", "sepp":
		template = "" // These need an NF instance id, which comes later with a token.
	default:
		return reason.New(reason.TemplateNotAllowed, "the template must be server, gateway, nf or sepp, not %q", template)
	}
	for name := range slices.Chunk(r.Names, 1) { // The names need not fit into one certificate.
		if err := s.issuer.CheckNames(ctx, template, enroll.Names{DNS: name}); err != nil {
			return err
		}
	}
	return nil
}

// verifyBinding checks the external account binding of a new-account request. It returns the credential's id and
// rights.
func (s *Server) verifyBinding(ctx context.Context, r *request, binding []byte) (string, rights, error) {
	m, err := parseMessage(binding, []jose.SignatureAlgorithm{jose.HS256})
	if err != nil {
		return "", rights{}, err
	}
	if m.header.Nonce != "" {
		return "", rights{}, malformed("an external account binding must not have a nonce")
	}
	c, err := s.db.credential(ctx, m.header.KeyID)
	if err != nil {
		return "", rights{}, err
	}
	if c == nil {
		return "", rights{}, refuse(reason.ACMECredentialRefused, "there is no credential %q", m.header.KeyID)
	}
	payload, err := m.verify(c.secret, r.url)
	if err != nil {
		return "", rights{}, refuse(reason.ACMECredentialRefused, "the binding has the wrong HMAC key or URL")
	}
	var bound jose.JSONWebKey
	if json.Unmarshal(payload, &bound) != nil || !sameKey(r.key, bound.Key) {
		return "", rights{}, refuse(reason.ACMECredentialRefused, "the binding is for another account key")
	}
	if c.usedBy != "" && c.usedBy != thumbprint(r.key) {
		return "", rights{}, credentialUsed()
	}
	return m.header.KeyID, c.rights, nil
}
