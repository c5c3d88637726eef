package tlog

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/quorate-pki/quorate/reason"
)

const (
	// MaxMembers is the maximum number of witnesses in a policy.
	MaxMembers = 16

	// maxLogs is the maximum number of log keys in a policy. It allows two per member, for key rotation.
	maxLogs = 2 * MaxMembers

	// maxURL is the maximum length of a URL, in bytes. It ensures that the largest policy fits in MaxPolicy.
	maxURL = 512
)

// A Policy is a trust policy (c2sp.org/tlog-policy). It trusts a checkpoint that one of the log keys signed and a
// quorum of the witnesses cosigned. The witnesses are the consortium's members.
//
// Only a subset of the format is supported. All logs have the same origin, all witnesses are in one group, and the
// quorum is more than two thirds of them. Public keys and witness key names are unique, so that no member counts twice.
//
// This package applies a policy to all logs of its channel (see [LogNumber]). Other tools apply it only to the origin
// in the file.
type Policy struct {
	Origin    string // the name of every log key
	Logs      []PolicyLog
	Witnesses []PolicyWitness
	Quorum    int // how many of the witnesses must cosign

	// These fields come from "# quorate:" comment lines, which other tools ignore. See policyterms.go.
	Set     *PolicySet // the member set that the policy represents; if nil, later sets cannot be verified
	Issued  int64      // when it was written or renewed, in seconds since 1970; 0 means unknown
	Expires int64      // expiry in seconds since 1970; 0 means never
}

// A PolicyLog is a "log" line of a policy.
type PolicyLog struct {
	Key VKey   // TypeLog
	URL string // optional; http or https
}

// A PolicyWitness is a "witness" line of a policy. It gives a member's cosigning key.
type PolicyWitness struct {
	Name string // the member's name within the policy
	Key  VKey   // TypeCosignature or TypeMLDSA; the same type for all witnesses
	URL  string // optional; http or https
}

// N returns the number of members.
func (p *Policy) N() int { return len(p.Witnesses) }

// F returns the number of members that may be dishonest or unavailable, which is N minus the quorum.
func (p *Policy) F() int { return p.N() - p.Quorum }

// Same reports whether two policies have the same origin, quorum, keys and witness names, in the same order. It ignores
// URLs and terms.
func (p *Policy) Same(o *Policy) bool {
	logs := func(a, b PolicyLog) bool { return a.Key.String() == b.Key.String() }
	witnesses := func(a, b PolicyWitness) bool { return a.Name == b.Name && a.Key.String() == b.Key.String() }
	return p.Origin == o.Origin && p.Quorum == o.Quorum && slices.EqualFunc(p.Logs, o.Logs, logs) &&
		slices.EqualFunc(p.Witnesses, o.Witnesses, witnesses)
}

// Check checks that p is a policy that [ParsePolicy] could have returned. The error has the code
// reason.PolicyBreaksQuorum if the quorum is not more than two thirds of the members, and reason.BadPolicy otherwise.
// [Policy.Verify] calls Check.
func (p *Policy) Check() error {
	if err := p.check(); err != nil {
		return reason.New(reason.BadPolicy, "%v", err)
	}
	if n := p.N(); 3*p.Quorum <= 2*n {
		return reason.New(reason.PolicyBreaksQuorum, "%d of %d", p.Quorum, n)
	}
	return nil
}

func (p *Policy) check() error {
	if err := checkName(p.Origin); err != nil {
		return fmt.Errorf("origin: %w", err)
	}
	if len(p.Logs) == 0 || len(p.Logs) > maxLogs {
		return fmt.Errorf("%d logs, want 1 to %d", len(p.Logs), maxLogs)
	}
	if len(p.Witnesses) > MaxMembers {
		return fmt.Errorf("%d witnesses, at most %d are allowed", len(p.Witnesses), MaxMembers)
	}
	if p.Quorum < 0 || p.Quorum > len(p.Witnesses) {
		return fmt.Errorf("a quorum of %d of %d witnesses", p.Quorum, len(p.Witnesses))
	}
	public := make(map[string]bool) // shared by logs and witnesses, so that no key is used for both
	for _, l := range p.Logs {
		if err := checkPolicyKey(l.Key, TypeLog, l.URL, public); err != nil {
			return fmt.Errorf("log: %w", err)
		}
		if l.Key.Name != p.Origin {
			return fmt.Errorf("logs of two origins, %q and %q", p.Origin, l.Key.Name)
		}
	}
	names := make(map[string]bool)
	cosigners := make(map[string]bool)
	typ := TypeCosignature
	if p.PostQuantum() {
		typ = TypeMLDSA
	}
	for _, w := range p.Witnesses {
		if err := checkPolicyName(w.Name); err != nil {
			return fmt.Errorf("witness: %w", err)
		}
		if err := checkPolicyKey(w.Key, typ, w.URL, public); err != nil {
			return fmt.Errorf("witness %s: %w", w.Name, err)
		}
		if names[w.Name] {
			return fmt.Errorf("two witnesses named %s", w.Name)
		}
		if cosigners[w.Key.Name] {
			return fmt.Errorf("two witnesses have keys named %s", w.Key.Name)
		}
		names[w.Name] = true
		cosigners[w.Key.Name] = true
	}
	return nil
}

// urlForm defines the accepted URLs explicitly, because URL libraries disagree about unusual forms.
var urlForm = regexp.MustCompile(`^https?://([A-Za-z0-9._-]+|\[[0-9A-Fa-f:.]+\])(:[0-9]{1,5})?([/?][!"$-~]*)?$`)

// checkPolicyKey checks the key and URL of a line, and adds the key to those seen.
func checkPolicyKey(v VKey, typ byte, rawURL string, seen map[string]bool) error {
	if err := v.check(); err != nil {
		return err
	}
	if v.Type != typ {
		return fmt.Errorf("a key of signature type 0x%02x, want 0x%02x", v.Type, typ)
	}
	if err := checkToken(v.Name); err != nil {
		return err
	}
	if seen[string(v.Public)] {
		return fmt.Errorf("the public key of %s is listed twice", v.Name)
	}
	seen[string(v.Public)] = true
	if rawURL == "" {
		return nil
	}
	if len(rawURL) > maxURL {
		return fmt.Errorf("a URL of %d bytes, at most %d are allowed", len(rawURL), maxURL)
	}
	if !urlForm.MatchString(rawURL) {
		return fmt.Errorf("URL %q is not http or https with a host", rawURL)
	}
	return nil
}

// checkPolicyName checks that name is a valid name for a witness or a group.
func checkPolicyName(name string) error {
	switch name {
	case "log", "witness", "group", "quorum", "all", "any", "none":
		return fmt.Errorf("%q is a keyword, not a name", name)
	}
	if err := checkName(name); err != nil {
		return err
	}
	return checkToken(name)
}

// checkToken rejects a word that the specification does not allow or that parsers would split differently.
func checkToken(s string) error {
	if !validName(strings.ReplaceAll(s, "+", "")) {
		return fmt.Errorf("%q has a space or control character", s)
	}
	if strings.ContainsAny(s, "#\x7f") { // some parsers treat every # as the start of a comment
		return fmt.Errorf("%q has a # or control character", s)
	}
	return nil
}

// Format returns the canonical text of the policy, which must pass [Policy.Check]. Logs and witnesses keep their order.
func (p *Policy) Format() []byte {
	var b strings.Builder
	line := func(words ...string) { b.WriteString(strings.TrimRight(strings.Join(words, " "), " ") + "\n") }
	p.formatTerms(line)
	for _, l := range p.Logs {
		line("log", l.Key.String(), l.URL)
	}
	group := "members"
	members := make([]string, 0, len(p.Witnesses))
	for _, w := range p.Witnesses {
		line("witness", w.Name, w.Key.String(), w.URL)
		members = append(members, w.Name)
	}
	for slices.Contains(members, group) {
		group += "-"
	}
	fmt.Fprintf(&b, "group %s %d %s\nquorum %s\n", group, p.Quorum, strings.Join(members, " "), group)
	return []byte(b.String())
}
