package tlog

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/quorate-pki/quorate/reason"
)

// MaxPolicy is the maximum size of a policy file, in bytes.
const MaxPolicy = 64 << 10

// ParsePolicy parses a trust policy file (c2sp.org/tlog-policy). All log lines must have the same origin. The quorum
// must be either the only witness or one group of all witnesses.
//
// Blank lines, comment lines and extra spaces and tabs are ignored, except that comments starting with "# quorate:" set
// Policy.Set and Policy.Expires. A '#' elsewhere in a line is rejected, because parsers disagree about its meaning. An
// error has the code reason.BadPolicy or reason.PolicyBreaksQuorum.
func ParsePolicy(data []byte) (*Policy, error) {
	p, err := parsePolicy(data)
	if err != nil {
		return nil, reason.New(reason.BadPolicy, "%v", err)
	}
	if err := p.Check(); err != nil {
		return nil, err
	}
	return p, nil
}

func parsePolicy(data []byte) (*Policy, error) {
	if len(data) > MaxPolicy {
		return nil, fmt.Errorf("a policy of %d bytes, at most %d are allowed", len(data), MaxPolicy)
	}
	text := string(data)
	i := strings.IndexFunc(text, func(r rune) bool { return r < 0x20 && r != '\n' && r != '\t' || r == 0x7f })
	if i >= 0 {
		return nil, fmt.Errorf("control character 0x%02x", text[i])
	}
	if !strings.HasSuffix(text, "\n") {
		return nil, errors.New("the last line is not terminated")
	}
	var parser policyParser
	number := 0
	for line := range strings.Lines(text) {
		number++
		words := strings.FieldsFunc(line, func(r rune) bool { return r == ' ' || r == '\t' || r == '\n' })
		if len(words) == 0 {
			continue
		}
		if strings.HasPrefix(words[0], "#") {
			if err := parser.policy.comment(line, words); err != nil {
				return nil, fmt.Errorf("line %d: %w", number, err)
			}
			continue
		}
		if err := parser.line(words); err != nil {
			return nil, fmt.Errorf("line %d: %w", number, err)
		}
	}
	return parser.finish()
}

// policyParser holds the state from the lines that have been parsed so far.
type policyParser struct {
	policy    Policy
	group     string   // the group's name, or "" if none is defined yet
	members   []string // the group's members
	threshold int      // the group's threshold
	quorum    string   // the name in the quorum line, or "" if there is none yet
}

func (p *policyParser) line(words []string) error {
	keyword, args := words[0], words[1:]
	switch keyword {
	case "log":
		return p.log(args)
	case "witness":
		return p.witness(args)
	case "group":
		return p.defineGroup(args)
	case "quorum":
		return p.defineQuorum(args)
	default:
		return fmt.Errorf("unknown keyword %.40q", keyword)
	}
}

// log parses the arguments of "log <vkey> [<url>]".
func (p *policyParser) log(args []string) error {
	if len(args) < 1 || len(args) > 2 {
		return errors.New("want: log <vkey> [<url>]")
	}
	key, err := ParseVKey(args[0])
	if err != nil {
		return err
	}
	if len(p.policy.Logs) == 0 {
		p.policy.Origin = key.Name
	}
	p.policy.Logs = append(p.policy.Logs, PolicyLog{Key: key, URL: optional(args, 1)})
	return nil
}

// witness parses the arguments of "witness <name> <vkey> [<url>]".
func (p *policyParser) witness(args []string) error {
	if len(args) < 2 || len(args) > 3 {
		return errors.New("want: witness <name> <vkey> [<url>]")
	}
	if err := p.checkNew(args[0]); err != nil {
		return err
	}
	key, err := ParseVKey(args[1])
	if err != nil {
		return err
	}
	p.policy.Witnesses = append(p.policy.Witnesses, PolicyWitness{Name: args[0], Key: key, URL: optional(args, 2)})
	return nil
}

// defineGroup parses the arguments of "group <name> all|any|<k> <name>...".
func (p *policyParser) defineGroup(args []string) error {
	if len(args) < 3 {
		return errors.New("want: group <name> all|any|<k> <name> and more names")
	}
	if p.group != "" {
		return errors.New("a second group: only one, of all witnesses, is accepted")
	}
	name := args[0]
	k := args[1]
	members := args[2:]
	if err := p.checkNew(name); err != nil {
		return err
	}
	for i, m := range members {
		if !p.isWitness(m) {
			return fmt.Errorf("group member %.80q is not a witness defined before", m)
		}
		if slices.Contains(members[:i], m) {
			return fmt.Errorf("group member %.80q is listed twice", m)
		}
	}
	switch k {
	case "all":
		p.threshold = len(members)
	case "any":
		p.threshold = 1
	default:
		n, err := parseDecimal(k)
		if err != nil || n < 1 || n > uint64(len(members)) {
			return fmt.Errorf("group threshold %.40q of %d members", k, len(members))
		}
		p.threshold = int(n)
	}
	p.group = name
	p.members = members
	return nil
}

// defineQuorum parses the arguments of "quorum <name>".
func (p *policyParser) defineQuorum(args []string) error {
	if len(args) != 1 {
		return errors.New("want: quorum <name>")
	}
	if p.quorum != "" {
		return errors.New("a second quorum line")
	}
	if name := args[0]; name != "none" && name != p.group && !p.isWitness(name) {
		return fmt.Errorf("quorum %.80q is not defined before", name)
	}
	p.quorum = args[0]
	return nil
}

// finish resolves the quorum line and returns the policy. Policy.Check then decides whether the quorum is large enough.
func (p *policyParser) finish() (*Policy, error) {
	counted := p.members
	switch p.quorum {
	case "":
		return nil, errors.New("no quorum line")
	case "none":
		return &p.policy, nil
	case p.group:
		p.policy.Quorum = p.threshold
	default:
		counted = []string{p.quorum}
		p.policy.Quorum = 1
		if p.group != "" {
			return nil, errors.New("the policy defines a group that its quorum line does not use")
		}
	}
	if len(counted) != len(p.policy.Witnesses) {
		return nil, fmt.Errorf("the quorum counts %d of %d witnesses", len(counted), len(p.policy.Witnesses))
	}
	return &p.policy, nil
}

// checkNew checks that name is valid and not yet defined.
func (p *policyParser) checkNew(name string) error {
	if err := checkPolicyName(name); err != nil {
		return err
	}
	if name == p.group || p.isWitness(name) {
		return fmt.Errorf("%q is defined twice", name)
	}
	return nil
}

func (p *policyParser) isWitness(name string) bool {
	return slices.ContainsFunc(p.policy.Witnesses, func(w PolicyWitness) bool { return w.Name == name })
}

// optional returns words[i], or "" if there are not enough words.
func optional(words []string, i int) string {
	if i < len(words) {
		return words[i]
	}
	return ""
}
