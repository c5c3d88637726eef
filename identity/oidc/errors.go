package oidc

// This file reports errors to apps. Each has the standard's error code, and a description that starts with a reason
// code.

import (
	"cmp"
	"encoding/json"
	"errors"
	"net/http"
	"net/url"
	"strings"

	"github.com/luikyv/go-oidc/pkg/goidc"

	"github.com/quorate-pki/quorate/identity/oidc/pages"
	"github.com/quorate-pki/quorate/reason"
)

const errorUnavailable = "temporarily_unavailable"

// errUnavailable marks a temporary failure, which the library may wrap in a permanent one.
var errUnavailable = errors.New("temporarily unavailable")

func invalidRequest(description string) error {
	return goidc.NewError(goidc.ErrorCodeInvalidRequest, description)
}

// protocolError maps an error of the provider to the library's errors. The result keeps the reason code.
func (re *responder) protocolError(err error) error {
	if _, mapped := errors.AsType[goidc.Error](err); mapped || err == nil {
		return err
	}
	switch refused := re.refusal(err); refused.Code {
	case reason.LoginNotPending, reason.LoginEnded, reason.UnknownApp, reason.UntrustedOperator,
		reason.RefreshTokenReused:
		return goidc.WrapError(goidc.ErrorCodeInvalidGrant, "", errors.Join(refused, goidc.ErrNotFound))
	case reason.LoginFlood:
		return goidc.WrapError(goidc.ErrorCodeSlowDown, "", refused).WithStatusCode(http.StatusTooManyRequests)
	case reason.BadOperatorToken:
		return goidc.WrapError(goidc.ErrorCodeUnknownUserID, "", refused)
	case reason.LoginDenied, reason.NotAdmitted:
		return goidc.WrapError(goidc.ErrorCodeAccessDenied, "", refused)
	case reason.ApprovalRequired, reason.WrongPerson:
		return goidc.WrapError(goidc.ErrorCodeLoginRequired, "", refused)
	case reason.LoginTooWeak:
		return goidc.WrapError("unmet_authentication_requirements", "", refused)
	default:
		return goidc.WrapError(errorUnavailable, "", errors.Join(refused, errUnavailable))
	}
}

// explain returns the error that an app receives.
func explain(err error) goidc.Error {
	e, ok := errors.AsType[goidc.Error](err)
	code := reason.BadOAuthRequest
	detail := e.Description
	switch {
	case errors.Is(err, errUnavailable):
		e = goidc.NewError(errorUnavailable, "").WithStatusCode(http.StatusServiceUnavailable)
	case !ok:
		e = goidc.NewError("server_error", "").WithStatusCode(http.StatusInternalServerError)
		code = reason.ServiceFailed
	case e.Code == goidc.ErrorCodeAuthPending:
		return e
	case e.Code == goidc.ErrorCodeInvalidClient || e.Code == goidc.ErrorCodeUnauthorizedClient:
		code = reason.BadAppCredentials
		detail = ""
	case e.Code == goidc.ErrorCodeInvalidGrant || e.Code == goidc.ErrorCodeInvalidToken ||
		e.Code == goidc.ErrorCodeExpiredToken:
		code = reason.BadGrant
		detail = ""
	case e.Code == goidc.ErrorCodeUnknownUserID:
		code = reason.UnknownPerson
	case e.Unwrap() != nil: // The library's cause names the parameter.
		detail = e.Unwrap().Error()
	}
	if refused, ok := errors.AsType[*reason.Error](err); ok && refused.Code != reason.LoginNotPending {
		code = refused.Code
		detail = refused.Detail
	}
	e.Description = strings.Map(func(r rune) rune { // RFC 6749, section 5.2, allows only these characters.
		if r < ' ' || r > '~' || r == '"' || r == '\\' {
			return -1
		}
		return r
	}, code.String()+": "+cmp.Or(detail[:min(len(detail), 300)], reason.Of(code).Sentence))
	return e
}

// errorParameters returns the parameters of an authorization error response.
func errorParameters(err error) url.Values {
	e := explain(err)
	return url.Values{"error": {string(e.Code)}, "error_description": {e.Description}}
}

// A redirectable error is one that the library found after it had accepted the redirect URI.
type redirectable interface {
	error
	Description() string
}

// report answers a request that has failed.
func (pr *protocol) report(x *exchange) {
	if _, ok := errors.AsType[goidc.Error](x.err); !ok {
		pr.cfg.Logger.Error("an OpenID Connect request failed", "error", x.err)
	}
	e := explain(x.err)
	h := x.w.Header()
	if x.r.URL.Path == authorizePath {
		if _, ok := errors.AsType[redirectable](x.err); ok {
			parameters := errorParameters(x.err)
			if kind := x.form.Get("response_type"); kind != "" && kind != string(goidc.ResponseTypeCode) {
				parameters.Set("error", "unsupported_response_type")
			}
			pr.responder.respond(x.w, x.r, ask{RedirectURI: x.form.Get("redirect_uri"),
				ResponseMode: x.form.Get("response_mode"), State: x.form.Get("state")}, parameters)
			return
		}
		status := http.StatusBadRequest
		page := pages.Message{
			Topic:  "bad-request",
			Detail: string(e.Code) + ": " + e.Description,
		}
		if is(x.err, reason.AppUnproved) {
			status = http.StatusForbidden
			page = pages.Message{
				Topic:  "unproved",
				Detail: reason.Of(reason.AppUnproved).Slug,
			}
		} else if e.StatusCode() >= http.StatusInternalServerError {
			status = e.StatusCode()
			page.Topic = "unavailable"
		}
		pr.pages.Render(x.w, x.r, status, page)
		return
	}
	if _, _, basic := x.r.BasicAuth(); basic && e.Code == goidc.ErrorCodeInvalidClient {
		h.Set("WWW-Authenticate", `Basic realm="apps"`) // RFC 6749, section 5.2
	} else if e.Code == goidc.ErrorCodeInvalidToken {
		h.Set("WWW-Authenticate", `Bearer error="invalid_token"`) // RFC 6750, section 3
	}
	h.Set("Content-Type", "application/json")
	h.Set("Cache-Control", "no-store")
	x.w.WriteHeader(e.StatusCode())
	_ = json.NewEncoder(x.w).Encode(e) // The client may be gone.
}
