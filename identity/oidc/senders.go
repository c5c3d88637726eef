package oidc

// This file names the sender of a request, against whose part of a number's allowance the request counts.
//
// Strangers can use up the part that all unknown browsers share. But each of their requests takes a pass to the phone,
// and a browser that shows the pass has a part of its own. Whenever the shared part is full, the number's owner has
// therefore received a pass within the last ten minutes.

import (
	"encoding/base32"
	"net/http"
	"strings"
	"time"

	"github.com/quorate-pki/quorate/internal/share"
)

// A sender is the name under which a request counts against the limits.
type sender string

// Senders, and the starts of their names.
const (
	addressPrefix = "address:" // any browser, by its address
	knownPrefix   = "known:"   // the browsers in which one person has signed in with the number
	passSender    = "pass"     // the browsers that show the number's pass
	cibaPrefix    = "ciba:"    // an app that names only a number
	appPrefix     = "app:"     // an app that shows a matching code or has an operator token, or the account page
)

// passPeriod is how often a number's pass changes. The previous one still works.
const passPeriod = time.Hour

// appSender returns the sender of an app's request that the person has caused.
func appSender(clientID string) sender { return sender(appPrefix + clientID) }

// anonymous reports whether the sender is a browser of which only the address is known.
func (s sender) anonymous() bool { return strings.HasPrefix(string(s), addressPrefix) }

// unsolicited reports whether one tap approves a request that the person may not have caused.
func (s sender) unsolicited() bool { return strings.HasPrefix(string(s), cibaPrefix) }

// party names who caused a request, for the limits that all numbers share.
func (s *session) party() string {
	if s.Prompt.sender.anonymous() || s.Flow == flowCIBA {
		return string(s.Prompt.sender)
	}
	return s.Prompt.target
}

// senderOf returns the name under which a browser's requests count. The database does not get the address itself.
func (h *hasher) senderOf(r *http.Request) sender {
	return sender(addressPrefix + h.sum(share.Client(r.RemoteAddr)))
}

// sendersOf returns the senders as which a browser may ask a number, best first. It reads no record, so that the
// response is the same for all numbers.
func (c *cookies) sendersOf(r *http.Request, number string) (senders []sender) {
	known := cookie(r, c.siteCookie(knownCookie))
	owner, _, _ := strings.Cut(known, ".")
	if owner != "" && matches(digest(c.hasher.knownMark(number, owner)), known) {
		senders = append(senders, sender(knownPrefix+owner))
	}
	typed := strings.ToUpper(strings.Join(strings.Fields(r.PostFormValue("pass")), ""))
	for _, shown := range []string{typed, cookie(r, c.siteCookie(passCookie))} {
		if now := c.cfg.Now(); shown != "" &&
			(matches(digest(c.hasher.pass(number, now)), shown) ||
				matches(digest(c.hasher.pass(number, now.Add(-passPeriod))), shown)) {
			senders = append(senders, passSender)
		}
	}
	return append(senders, c.hasher.senderOf(r))
}

// pass returns a number's pass at a time: ten letters and digits. It authenticates nobody, and only selects an
// allowance.
func (h *hasher) pass(number string, at time.Time) string {
	const alphabet = "ABCDEFGHJKLMNPQRSTUVWXYZ23456789" // without the characters that people confuse
	mac := h.sum("pass " + number + " " + at.UTC().Truncate(passPeriod).Format(time.RFC3339))
	return base32.NewEncoding(alphabet).EncodeToString(digest(mac))[:10]
}

// passFor returns the pass that a request takes to the phone, or "".
func (h *hasher) passFor(from sender, number string, askedAt time.Time) string {
	if !from.anonymous() {
		return ""
	}
	return h.pass(number, askedAt)
}

// knownMark returns the cookie of a browser in which a number has signed in. The owner stands for the person, so that a
// number's former owner cannot use up the part of the next one.
func (h *hasher) knownMark(number, owner string) string {
	return owner + "." + h.sum("known "+number+" "+owner)
}

// rememberNumber gives that cookie to a browser whose request to a number has been approved.
func (c *cookies) rememberNumber(w http.ResponseWriter, r *http.Request, s *session) {
	if s.State != stateApproved || s.Prompt.Method != methodPhone {
		return
	}
	if who, err := c.cfg.Persons.Get(r.Context(), s.DID); err == nil { // The login works without the cookie.
		c.set(w, c.siteCookie(knownCookie), c.hasher.knownMark(who.Phone, c.hasher.sum("owner " + who.DID)[:22]), "/",
			365*24*time.Hour)
	}
}
