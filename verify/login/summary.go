package login

import "slices"

// ScopeOffline is the scope with which an app keeps access while the person is not using it (OpenID Connect Core,
// section 11).
const ScopeOffline = "offline_access"

// A Summary is what a person must see before their key signs an approval. Every page, prompt and phone shows one, and
// the signature covers each of its fields.
type Summary struct {
	AppOrigin      string   `json:"app_origin,omitempty"` // proved by the app's site; show it first
	AppName        string   `json:"app_name,omitempty"`   // chosen by the app, and not checked
	BindingMessage string   `json:"binding_message,omitempty"`
	Purpose        string   `json:"purpose,omitempty"` // a scope such as dpv:Marketing
	Claims         []string `json:"claims,omitempty"`
	OfflineAccess  bool     `json:"offline_access,omitempty"`
	ConsentDays    int64    `json:"consent_days,omitempty"` // how long the consent lasts, rounded up; 0 without one
}

// Summarise describes an approval and the consent that it commits to. The consent is nil if the approval gives none.
func Summarise(a Approval, c *Consent) Summary {
	const day = 24 * 60 * 60
	s := Summary{AppOrigin: a.AppOrigin, AppName: a.AppName, BindingMessage: a.BindingMessage}
	if c != nil {
		s.Purpose = c.Purpose
		s.Claims = c.Claims
		s.OfflineAccess = slices.Contains(c.Scopes, ScopeOffline)
		s.ConsentDays = (c.Expires - c.IssuedAt + day - 1) / day
	}
	return s
}

// SignInOnly reports whether the app asks for nothing but to know who signs in.
func (s Summary) SignInOnly() bool {
	return s.BindingMessage == "" && s.Purpose == "" && len(s.Claims) == 0 && !s.OfflineAccess
}
