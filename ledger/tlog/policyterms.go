package tlog

import (
	"encoding/hex"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"
)

// Terms extend c2sp.org/tlog-policy with three settings that it lacks:
//
//	# quorate: member-set <number> <SHA-256 of the document, 64 hex digits>
//	# quorate: issued <time, RFC 3339, UTC, whole seconds>
//	# quorate: expires <time, RFC 3339, UTC, whole seconds>
//
// They are comments because other parsers skip comments but reject unknown keywords. The same file therefore works with
// standard tools. A comment that starts with "quorate:" but is not a valid term is rejected, so that a typing mistake
// cannot produce a policy that never expires.

// A PolicySet identifies a member-set document by its number and its SHA-256.
type PolicySet struct {
	Number uint64
	Hash   Hash
}

const termPrefix = "quorate:"

// comment parses a comment line, and applies it to p if it is a term.
func (p *Policy) comment(line string, words []string) error {
	text := strings.ToLower(strings.TrimLeft(strings.TrimSpace(line), "# \t"))
	if !strings.HasPrefix(text, termPrefix) {
		return nil
	}
	if words[0] != "#" || words[1] != termPrefix {
		return errors.New("a term begins with \"# quorate: \"")
	}
	switch args := words[2:]; {
	case len(args) == 3 && args[0] == "member-set":
		return p.setTerm(args[1], args[2])
	case len(args) == 2 && args[0] == "expires":
		return timeTerm(&p.Expires, "expires", args[1])
	case len(args) == 2 && args[0] == "issued":
		return timeTerm(&p.Issued, "issued", args[1])
	}
	return errors.New("unknown term: want member-set, issued or expires")
}

func (p *Policy) setTerm(number, hash string) error {
	n, err := parseDecimal(number)
	raw, hexErr := hex.DecodeString(hash)
	switch {
	case p.Set != nil:
		return errors.New("a second member-set term")
	case err != nil || n == 0:
		return fmt.Errorf("invalid member set number %.40q", number)
	case hexErr != nil || len(raw) != len(Hash{}) || hex.EncodeToString(raw) != hash:
		return fmt.Errorf("invalid member set hash %.80q", hash)
	}
	p.Set = &PolicySet{Number: n, Hash: Hash(raw)}
	return nil
}

// timeTerm stores the time of the named term in seconds.
func timeTerm(seconds *int64, name, text string) error {
	t, err := time.Parse(time.RFC3339, text)
	switch {
	case *seconds != 0:
		return fmt.Errorf("a second %s term", name)
	case err != nil || t.UTC().Format(time.RFC3339) != text || t.Unix() <= 0:
		return fmt.Errorf("invalid %s term %.40q: want an RFC 3339 time in UTC", name, text)
	}
	*seconds = t.Unix()
	return nil
}

// formatTerms writes the terms that are set.
func (p *Policy) formatTerms(line func(words ...string)) {
	if p.Set != nil {
		line("#", termPrefix, "member-set", strconv.FormatUint(p.Set.Number, 10), hex.EncodeToString(p.Set.Hash[:]))
	}
	if p.Issued != 0 {
		line("#", termPrefix, "issued", time.Unix(p.Issued, 0).UTC().Format(time.RFC3339))
	}
	if p.Expires != 0 {
		line("#", termPrefix, "expires", time.Unix(p.Expires, 0).UTC().Format(time.RFC3339))
	}
}

// ExpiredAt reports whether the policy has expired at the given time, in seconds since 1970.
func (p *Policy) ExpiredAt(seconds int64) bool { return p.Expires != 0 && seconds >= p.Expires }

// SetValidity dates the policy, so that it lasts for the time valid from the time issued.
func (p *Policy) SetValidity(issued time.Time, valid time.Duration) {
	p.Issued = issued.Unix()
	p.Expires = issued.Add(valid).Unix()
}

// MisdatedAt reports whether the policy was issued more than a day after the given time, in seconds since 1970. One of
// the two clocks is then wrong, so the policy may be older than its expiry allows.
func (p *Policy) MisdatedAt(seconds int64) bool {
	const day = 24 * 60 * 60
	return p.Issued != 0 && p.Issued > seconds+day
}
