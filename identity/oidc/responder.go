package oidc

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"

	"github.com/quorate-pki/quorate/identity/oidc/pages"
	"github.com/quorate-pki/quorate/internal/problem"
	"github.com/quorate-pki/quorate/reason"
)

// A handler leaves it to its caller to report an error.
type handler func(http.ResponseWriter, *http.Request) error

// A responder turns results and errors into responses. It decides what a client may learn about an error.
type responder struct {
	cfg     *Config
	pages   *pages.Renderer
	cookies *cookies
}

// page serves a handler whose errors people read.
func (re *responder) page(h handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Cache-Control", "no-store")
		w.Header().Set("Referrer-Policy", "same-origin")
		err := h(w, r)
		if err == nil {
			return
		}
		code := re.refusal(err).Code
		status := http.StatusBadRequest
		topic := "bad-request"
		switch code {
		case reason.LoginNotPending, reason.LoginExpired, reason.LoginEnded:
			topic = "ended"
		case reason.BadOnboardingLink:
			status = http.StatusForbidden
			topic = "bad-link"
		case reason.AppUnproved:
			status = http.StatusForbidden
			topic = "unproved"
		case reason.WrongBrowser:
			status = http.StatusForbidden
			topic = "wrong-browser"
		case reason.KeyCoolingOff, reason.PersonKeyLimit:
			status = http.StatusForbidden
			topic = "not-allowed"
		case reason.PortingNotSigned, reason.PortingOutdated, reason.PhoneTaken, reason.NumberNotHeld:
			topic = "not-ported"
		case reason.ServiceFailed, reason.RegistryStale, reason.HomeUnavailable, reason.LedgerUnavailable,
			reason.WebhookQueueFull:
			status = http.StatusServiceUnavailable
			topic = "unavailable"
		}
		message := pages.Message{Topic: topic, Detail: reason.Of(code).Slug}
		if topic == "ended" {
			message.Again = re.cookies.againLink(r)
		}
		re.pages.Render(w, r, status, message)
	})
}

// script serves a handler that the pages' script calls.
func (re *responder) script(h handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if err := h(w, r); err != nil {
			re.reply(w, nil, err)
		}
	})
}

// moveOn answers a form with a page that loads the session's next step. A redirect would not do, because the content
// security policy keeps forms from leading to another site.
func (re *responder) moveOn(w http.ResponseWriter, r *http.Request, s *session) error {
	w.Header().Set("Refresh", "0; url="+signInPath(s.id))
	re.pages.Render(w, r, http.StatusOK, pages.Message{Topic: "moment", Next: signInPath(s.id)})
	return nil
}

// next tells the script where to go.
func (re *responder) next(w http.ResponseWriter, s *session) error {
	path := signInPath(s.id)
	if s.Flow == flowCIBA {
		path = answeredPath
	}
	re.reply(w, map[string]string{"next": path}, nil)
	return nil
}

// reply writes a value as JSON, or an error as problem details.
func (re *responder) reply(w http.ResponseWriter, v any, err error) {
	if err != nil {
		problem.Write(w, re.refusal(err))
		return
	}
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("Cache-Control", "no-store")
	_ = json.NewEncoder(w).Encode(v) // The client may be gone.
}

// refusal returns what a client may learn about an error. Unexpected errors go only to the log.
func (re *responder) refusal(err error) *reason.Error {
	if refused, ok := errors.AsType[*reason.Error](err); ok {
		return refused
	}
	if !errors.Is(err, context.Canceled) {
		re.cfg.Logger.Error("a login request failed", "error", err)
	}
	return reason.New(reason.ServiceFailed, "")
}

// serveJSON turns a function into a handler that takes and returns JSON.
func serveJSON[In, Out any](re *responder, do func(context.Context, In) (Out, error)) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var in In
		if err := readJSON(r, &in); err != nil {
			re.reply(w, nil, err)
			return
		}
		out, err := do(r.Context(), in)
		re.reply(w, out, err)
	})
}

func readJSON(r *http.Request, v any) error {
	if json.NewDecoder(r.Body).Decode(v) != nil {
		return reason.New(reason.BadRequest, "the body is not the expected JSON of at most %d bytes", maxBody)
	}
	return nil
}
