package view

import (
	"slices"
	"strings"

	"github.com/quorate-pki/quorate/client/describe"
)

// ProposalTitle shows the title of a proposal. It translates the titles that the commands give by default, which the
// log has in English.
func (t Translator) ProposalTitle(title string) string {
	return Clean(t.phrase(title, "%s is registered", "%s becomes a member", "%s replaces %s", "%s is removed",
		"Update organisation %s", "Pause contract %s", "Resume contract %s", "Deploy contract %s",
		"Upgrade contract %s to version %s"))
}

// Detail shows the value of an operation's detail. It translates the wording of package describe, and only under the
// labels that have it, so that a name which happens to read the same stays as it is.
func (t Translator) Detail(label, value string) Cell {
	switch label {
	case "roles":
		return Mono(t.List(strings.Split(value, ", ")))
	case "title":
		return Mono(t.ProposalTitle(value))
	case "devices", "keys", "certificates", "hashes", "DNS name", "valid":
		// The summary of an offer has a heading and a list.
		if heading, list, ok := strings.Cut(value, ": "); ok {
			return Mono(t.phrase(heading, "%s of %s, held by %s", "%s of no known device", "%s in all", "%s in %s",
				"%s in no known DNS namespace", "%s of unpublished targets", "%s × %s to %s") + ": " + list)
		}
	}
	return Mono(t.phrase(value, wordingOf(label)...))
}

// wordingOf returns the formats that the value of a detail can have.
func wordingOf(label string) []string {
	switch label {
	case "state":
		return []string{"active", "suspended", "ended"}
	case "SM2", "legacy RSA", "paused", "private":
		return []string{"true", "false"}
	case "choice":
		return []string{"approve", "reject", "abstain"}
	case "signatures":
		return []string{"%s of %s admins"}
	case "allowance":
		return []string{"the default", "%s MiB per day"}
	case "control":
		return []string{"not stated", "%s, checked %s, document SHA-256 %s"}
	case "scope":
		return []string{"every profile of every organisation", "every profile of organisation %s",
			"profile %s of every organisation", "profile %s of organisation %s"}
	case "minimum activation delay":
		return []string{"%s once the second member has joined"}
	case "signer":
		return []string{"admin key %s of %s", "key of device %s", "service key of %s", "line key of %s",
			"governance key of %s", "CA key of %s", "key of %s", "key"}
	case "terms":
		return []string{"signed by the newcomer"}
	case "parameters", "profiles":
		return []string{"none"}
	case "profile", "namespace":
		return []string{"all that the organisation has, now and later",
			"all domains that the organisation has, now and later", "none; the CA endorses no new certificates"}
	case "quota":
		return []string{"%s per day, %s in total", "the organisation's per day, the organisation's in total",
			"the organisation's per day, %s in total", "%s per day, the organisation's in total"}
	case "role":
		return []string{"%s in contract %s"}
	case "revokes":
		return []string{"its certificates at log index %s or later"}
	case "valid":
		return []string{"%s to %s"}
	}
	return nil
}

// Key shows a key that an operation registers.
func (t Translator) Key(k describe.Key) Cell {
	return Mono(t.T("%s of %s: %s, key id %s", t.keyRole(k), k.Owner, k.Algorithm, k.ID))
}

func (t Translator) keyRole(k describe.Key) string {
	return t.phrase(k.Role, "admin %s", "line", "log", "cosigning", "block", "responder", "governance")
}

// phrase translates an English text that has one of the formats, in which each %s is one word. It returns any other
// text as it is.
func (t Translator) phrase(text string, formats ...string) string {
	for _, format := range formats {
		var args []any
		if slices.EqualFunc(strings.Split(format, " "), strings.Split(text, " "), func(want, word string) bool {
			if suffix, open := strings.CutPrefix(want, "%s"); open {
				arg, found := strings.CutSuffix(word, suffix)
				args = append(args, arg)
				return found
			}
			return want == word
		}) {
			return t.T(format, args...)
		}
	}
	return text
}
