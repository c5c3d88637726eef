package state_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ledger/state"
	"github.com/quorate-pki/quorate/reason"
)

// admit returns a rule whose admit function has the given statements.
func admit(lines ...string) string {
	return "def admit(c):\n    " + strings.Join(lines, "\n    ") + "\n"
}

func ruleBody(profile uint64, org *ledger.OrgID, text, replaces string) []byte {
	a := ledger.RuleChange{Profile: profile, Organisation: org, Text: text}
	if replaces != "" {
		h := ledger.TextHash(replaces)
		a.Replaces = &h
	}
	return ledger.EncodeBody(ledger.OpRule, a)
}

// proposalResult submits a proposal and returns its result.
func proposalResult(x *chain, p *ledger.Propose) reason.Code {
	x.t.Helper()
	v := x.one(ledger.EncodeBody(ledger.OpPropose, p), govA)
	covered[v.Code] = true
	return v.Code
}

// publishResult publishes a device and returns the result.
func publishResult(x *chain, serial, suffix, line string) reason.Code {
	x.t.Helper()
	v := x.one(ledgertest.Publish(x.c.Device(serial, suffix, 0)), line)
	covered[v.Code] = true
	return v.Code
}

func wantPublishResult(x *chain, serial string, want reason.Code) {
	x.t.Helper()
	if got := publishResult(x, serial, dns, "acme-cells/line"); got != want {
		x.t.Errorf("%s: %s, want %s", serial, got, want)
	}
}

// TestRuleScopeAndDuration checks that a rule applies only in its scope, from the block after its enactment until it is
// replaced or removed.
func TestRuleScopeAndDuration(t *testing.T) {
	x := start(t, 4, plenty, nil)
	odd := admit(`return "odd" if c.device_serial.endswith("1") else True`)
	even := admit(`return "even" if c.device_serial.endswith("2") else True`)
	acme := organisation(t, x, "acme-cells")

	index, digest := x.propose(x.proposal(1, ruleBody(1, &acme, odd, "")), govA)
	for _, who := range []string{govA, govB} {
		expect(t, x.one(vote(index, digest, ledger.Approve), who), reason.Accepted)
	}
	wantPublishResult(x, "ACME-01", reason.Accepted) // not decided yet

	// The deciding block still uses the previous rules, whatever the order of its transactions.
	e := x.block(x.tx([][]byte{vote(index, digest, ledger.Approve)}, govC),
		x.tx([][]byte{ledgertest.Publish(x.c.Device("ACME-11", dns, 0))}, "acme-cells/line"))
	expect(t, e.Results[1].Verdicts[0], reason.Accepted)
	x.wantState(index, ledger.ProposalInForce)
	wantPublishResult(x, "ACME-21", reason.RuleRefused)
	wantPublishResult(x, "ACME-22", reason.Accepted)
	if got := publishResult(x, "OTHER-1", other, "other-cells/line"); got != reason.Accepted {
		t.Errorf("another organisation: %s", got)
	}

	// Rules do not run for a certificate that is already published.
	wantPublishResult(x, "ACME-01", reason.AlreadyPublished)
	x.reload()
	wantPublishResult(x, "ACME-31", reason.RuleRefused)

	// A replacement must name the text that it replaces. Afterwards only the new rule applies.
	x.decide(x.proposal(2, ruleBody(1, &acme, even, odd)))
	wantPublishResult(x, "ACME-21", reason.Accepted)
	wantPublishResult(x, "ACME-42", reason.RuleRefused)
	x.reload()
	wantPublishResult(x, "ACME-42", reason.RuleRefused)

	// A certificate must pass every rule whose scope it is in.
	x.decide(x.proposal(3, ruleBody(0, nil, admit(`return "three" if c.device_serial.endswith("3") else True`), "")))
	wantPublishResult(x, "ACME-43", reason.RuleRefused)
	wantPublishResult(x, "ACME-52", reason.RuleRefused)
	wantPublishResult(x, "ACME-54", reason.Accepted)
	if got := publishResult(x, "OTHER-3", other, "other-cells/line"); got != reason.RuleRefused {
		t.Errorf("a rule for all: %s", got)
	}

	// A removed rule no longer applies.
	x.decide(x.proposal(4, ruleBody(1, &acme, "", even)))
	wantPublishResult(x, "ACME-42", reason.Accepted)
	wantPublishResult(x, "ACME-43", reason.RuleRefused)
	x.reload()
	wantPublishResult(x, "ACME-62", reason.Accepted)

	// The history of each scope's rules can be read back.
	var texts []string
	for rec, err := range x.store.Records(record.KindRule,
		record.RuleKey(ledger.RuleScope{Profile: 1, Organisation: acme}, 0)[:24]) {
		var r record.Rule
		if err == nil {
			err = ledger.Decode(rec.Value, &r)
		}
		if err != nil {
			t.Fatal(err)
		}
		texts = append(texts, r.Text)
	}
	if len(texts) != 3 || texts[0] != "" || texts[1] != even || texts[2] != odd {
		t.Errorf("the history of a scope, newest first: %q", texts)
	}
}

// TestLastRuleInBlockWins checks that if a block enacts two rules for one scope, the second applies from the next block
// on.
func TestLastRuleInBlockWins(t *testing.T) {
	x := start(t, 4, plenty, nil)
	none, all := admit(`return "none"`), admit(`return True`)
	p := x.proposal(1, ruleBody(0, nil, none, ""), ruleBody(0, nil, all, none))
	index, digest := x.propose(p, govA)
	expect(t, x.one(vote(index, digest, ledger.Approve), govA, govB), reason.Accepted)
	e := x.block(x.tx([][]byte{vote(index, digest, ledger.Approve)}, govC),
		x.tx([][]byte{ledgertest.Publish(x.c.Device("ACME-1", dns, 0))}, "acme-cells/line"))
	expect(t, e.Results[1].Verdicts[0], reason.Accepted)
	wantPublishResult(x, "ACME-2", reason.Accepted)
	x.reload()
	wantPublishResult(x, "ACME-3", reason.Accepted)
}

// TestRuleProposalRefusals checks that an invalid rule is refused before anybody votes on it.
func TestRuleProposalRefusals(t *testing.T) {
	x := start(t, 4, plenty, nil)
	yes, acme, nobody := admit("return True"), organisation(t, x, "acme-cells"), ledger.OrgID{1}
	x.decide(x.proposal(1, ruleBody(1, nil, yes, "")))
	for _, row := range []struct {
		name string
		body []byte
		want reason.Code
	}{
		{"not Starlark", ruleBody(0, nil, "admit", ""), reason.RuleNotCompiled},
		{"constants that take too much work",
			ruleBody(0, nil,
				"X = \",,,,,,,,,,,,,,,,,,,,,,,,,,,,,,,,\".split(\",\")\n"+
					"Y = len([1 for a in X for b in X for c in X])\n"+yes, ""), reason.RuleWorkLimit},
		{"constants that grow", ruleBody(0, nil, "X0 = \"a\"\n"+doubled(20)+yes, ""), reason.RuleSizeLimit},
		{"constants that fail", ruleBody(0, nil, "X = 1 // 0\n"+yes, ""), reason.RuleFailed},
		{"no such profile", ruleBody(99, nil, yes, ""), reason.RuleScope},
		{"no such organisation", ruleBody(0, &nobody, yes, ""), reason.RuleScope},
		{"does not name the existing rule", ruleBody(1, nil, admit("return \"no\""), ""), reason.RuleDiffers},
		{"names the wrong existing rule", ruleBody(1, nil, admit("return \"no\""), "another"), reason.RuleDiffers},
		{"replaces a rule that does not exist", ruleBody(0, nil, yes, yes), reason.RuleDiffers},
		{"the same", ruleBody(1, nil, yes, yes), reason.RuleDiffers},
		{"removes a rule that does not exist", ruleBody(1, &acme, "", yes), reason.RuleDiffers},
		{"nothing", ledger.EncodeBody(ledger.OpRule, ledger.RuleChange{}), reason.BadBody},
		{"a zero organisation id", ruleBody(0, &ledger.OrgID{}, yes, ""), reason.BadBody},
		{"too long", ruleBody(0, nil, yes+strings.Repeat("#", ledger.MaxRule), ""), reason.BadBody},
		{"the longest", ruleBody(1, &acme, yes+strings.Repeat("#", ledger.MaxRule-len(yes)), ""), reason.Accepted},
	} {
		p := x.proposal(9, row.body)
		if row.name == "the longest" {
			p.Title = strings.Repeat("t", ledger.MaxTitle)
		}
		if got := proposalResult(x, p); got != row.want {
			t.Errorf("%s: %s, want %s", row.name, got, row.want)
		}
	}
	// A new rule only restricts, so it is never delayed. Replacing or removing one may grant privileges, so it is
	// delayed.
	p := x.proposal(10, ruleBody(0, nil, yes, ""))
	p.Delay = day
	if got := proposalResult(x, p); got != reason.DelayNotAllowed {
		t.Errorf("a new rule with a delay: %s", got)
	}
	x.now = x.now.Add(24 * time.Hour)
	x.decide(x.proposal(11, rulesBody(ledger.NewestProtocolVersion, day)))
	for text, want := range map[string]reason.Code{
		"":                     reason.DelayTooShort,
		admit("return \"no\""): reason.DelayTooShort,
	} {
		if got := proposalResult(x, x.proposal(12, ruleBody(1, nil, text, yes))); got != want {
			t.Errorf("replacing at once: %s, want %s", got, want)
		}
	}
	if got := proposalResult(x, x.proposal(13, ruleBody(0, nil, yes, ""))); got != reason.Accepted {
		t.Errorf("a new rule while a minimum delay applies: %s", got)
	}
	// Nobody can set a rule without a proposal.
	for _, who := range []string{govA, "acme-cells/line"} {
		if v := x.one(ruleBody(0, nil, yes, ""), who); v.Code.OK() {
			t.Errorf("a rule without a vote: %s", v.Code)
		}
	}
}

func doubled(n int) string {
	var b strings.Builder
	for i := range n {
		fmt.Fprintf(&b, "X%d = X%[2]d + X%[2]d\n", i+1, i)
	}
	return b.String()
}

// TestTwoReplacementsOfOneRule checks that the second proposal to be decided fails, because its voters saw a different
// rule.
func TestTwoReplacementsOfOneRule(t *testing.T) {
	x := start(t, 4, plenty, nil)
	old := admit("return True")
	x.decide(x.proposal(1, ruleBody(0, nil, old, "")))
	late, digest := x.propose(x.proposal(2, ruleBody(0, nil, "", old)), govB)
	x.decide(x.proposal(3, ruleBody(0, nil, admit(`return "no"`), old)))
	expect(t, x.one(vote(late, digest, ledger.Approve), govA, govB, govC), reason.Accepted)
	if rec := x.wantState(late, ledger.ProposalFailed); rec.Code != reason.RuleDiffers {
		t.Errorf("failed for %s", rec.Code)
	}
	wantPublishResult(x, "ACME-1", reason.RuleRefused)
}

// TestFailingRuleRefuses checks that a rule that fails refuses the certificate with the code of the failure, and that
// the ledger continues.
func TestFailingRuleRefuses(t *testing.T) {
	x := start(t, 4, plenty, nil)
	x.decide(x.proposal(1, ruleBody(0, nil, admit(
		`if c.device_serial == "ACME-1":`, `    return {"a": 1}[c.device_serial]`,
		`if c.device_serial == "ACME-2":`, `    return None`,
		`x = "a,a,a,a,a,a,a,a,a,a,a,a,a,a,a,a,a,a,a,a,a,a,a,a,a,a,a,a,a,a,a,a".split(",")`,
		`if c.device_serial == "ACME-3":`, `    return len([1 for a in x for b in x for d in x]) > 0`,
		`if c.device_serial == "ACME-4":`, `    for a in x:`, `        x = x + x`,
		`s = "aaaa"`, `for a in x:`, `    s += s if c.device_serial == "ACME-5" else ""`,
		`return True`), "")))
	wantPublishResult(x, "ACME-1", reason.RuleFailed)
	wantPublishResult(x, "ACME-2", reason.RuleResult)
	wantPublishResult(x, "ACME-3", reason.RuleWorkLimit)
	wantPublishResult(x, "ACME-4", reason.RuleWorkLimit)
	// A small certificate runs out of work before it runs out of memory.
	wantPublishResult(x, "ACME-5", reason.RuleWorkLimit)
	wantPublishResult(x, "ACME-6", reason.Accepted)
}

// TestRuleWorkFollowsCertificateSize checks that a block of small certificates cannot use the full limit for each.
func TestRuleWorkFollowsCertificateSize(t *testing.T) {
	x := start(t, 4, plenty, nil)
	x.decide(x.proposal(1,
		ruleBody(0, nil, admit(`s = c.device_serial.split("-")`, `return len([1 for a in s for b in s]) > 0`), "")))
	wantPublishResult(x, "ACME-1-2", reason.Accepted)
	wantPublishResult(x, "ACME"+strings.Repeat("-1", 25), reason.RuleWorkLimit)
}

// TestRuleLimit also checks that removing a rule makes room for another.
func TestRuleLimit(t *testing.T) {
	x := start(t, 4, plenty, nil)
	yes := admit("return True")
	var orgs []ledger.OrgID
	for nonce := byte(1); len(orgs) < 48; nonce++ {
		p := x.proposal(nonce)
		for i := range 16 {
			p.Bodies = append(p.Bodies, x.newOrg(fmt.Sprintf("org-%d", len(orgs)), ledger.RoleRegulator))
			orgs = append(orgs, ledger.RecordID(ledger.ProposalSeed(p.Nonce, 1), uint16(i)))
		}
		x.decide(p)
	}
	p := x.proposal(100)
	for i := range ledger.MaxRules {
		p.Bodies = append(p.Bodies, ruleBody(uint64(1+i%5), &orgs[i/6], yes, ""))
		if i%6 == 5 {
			p.Bodies[len(p.Bodies)-1] = ruleBody(0, &orgs[i/6], yes, "")
		}
		if len(p.Bodies) == 16 {
			x.wantState(x.decide(p), ledger.ProposalInForce)
			p = x.proposal(p.Nonce[0] + 1)
		}
	}
	p.Bodies = [][]byte{ruleBody(0, nil, yes, "")}
	if got := proposalResult(x, p); got != reason.TooManyRules {
		t.Fatalf("one more: %s", got)
	}
	x.reload()
	if got := proposalResult(x, p); got != reason.TooManyRules {
		t.Fatalf("one more, after a restart: %s", got)
	}
	x.wantState(x.decide(x.proposal(200, ruleBody(0, &orgs[0], "", yes), ruleBody(0, nil, yes, ""))),
		ledger.ProposalInForce)
}

// TestNoRuleEngine checks that a node without a rule engine fails, instead of reaching different verdicts from the
// other nodes.
func TestNoRuleEngine(t *testing.T) {
	x := start(t, 4, plenty, nil)
	x.decide(x.proposal(1, ruleBody(0, nil, admit("return True"), "")))
	b := x.next(x.tx([][]byte{ledgertest.Publish(x.c.Device("ACME-1", dns, 0))}, "acme-cells/line"))
	if _, err := state.Execute(x.head, b, state.Direct{}); err == nil || errors.Is(err, state.ErrInvalidBlock) {
		t.Errorf("executing without an engine: %v", err)
	}
}

// rejectingEngine is the engine of another build, which compiles no text.
type rejectingEngine struct{}

func (r rejectingEngine) Check(text string) error {
	_, err := r.Compile(ledger.Hash{}, text)
	return err
}

func (rejectingEngine) Compile(ledger.Hash, string) (ledger.Rule, error) {
	return nil, reason.New(reason.RuleNotCompiled, "")
}

// TestUncompilableRuleRefuses checks that an active rule that does not compile refuses certificates and does not stop
// the ledger.
func TestUncompilableRuleRefuses(t *testing.T) {
	x := start(t, 4, plenty, nil)
	x.decide(x.proposal(1, ruleBody(0, nil, admit("return True"), "")))
	b := x.next(x.tx([][]byte{ledgertest.Publish(x.c.Device("ACME-1", dns, 0))}, "acme-cells/line"))
	e, err := state.Execute(x.head, b, state.Direct{Rules: rejectingEngine{}})
	if err != nil {
		t.Fatal(err)
	}
	expect(t, e.Results[0].Verdicts[0], reason.RuleNotCompiled)
}

// TestRulesRunAfterOtherChecks checks that earlier checks keep their verdicts. The signature, which costs most, is
// verified only after the rules accept.
func TestRulesRunAfterOtherChecks(t *testing.T) {
	x := start(t, 4, plenty, nil)
	x.decide(x.proposal(1, ruleBody(0, nil, admit(`return "no"`), "")))
	if got := publishResult(x, "ELSE-1", dns, "acme-cells/line"); got != reason.SerialNotOwned {
		t.Errorf("%s", got)
	}
	der := x.c.Device("ACME-1", dns, 0)
	der[len(der)-1] ^= 1 // corrupt the signature
	v := x.one(ledgertest.Publish(der), "acme-cells/line")
	expect(t, v, reason.RuleRefused)
}

// stored reads a record that must exist.
func stored[T any](x *chain, kind record.Kind, key []byte) *T {
	x.t.Helper()
	raw, err := x.store.Get(state.Key(kind, key))
	v := new(T)
	if err == nil {
		err = ledger.Decode(raw, v)
	}
	if err != nil {
		x.t.Fatal(err)
	}
	return v
}

// TestRuleInput checks that a rule receives the certificate's fields and its endorser.
func TestRuleInput(t *testing.T) {
	x := start(t, 4, plenty, nil)
	acme := organisation(t, x, "acme-cells")
	endorser := ledger.Sum(x.c.SPKI("acme-cells/line"))
	line := stored[record.RegisteredKey](x, record.KindRegistry, endorser[:]).Line
	v := state.Endorsement{Key: endorser, Line: line, Organisation: stored[record.Org](x, record.KindOrg, acme[:]),
		Namespaces: map[ledger.OrgID]*record.GrantedNamespace{}}
	for _, id := range line.Namespaces {
		v.Namespaces[id] = stored[record.GrantedNamespace](x, record.KindNamespace, id[:])
	}
	cert, err := profile.Parse(x.c.Device("ACME-1", dns, 0))
	if err != nil {
		t.Fatal(err)
	}
	now := ledger.MillisOf(x.now)
	c, refusal := state.Candidate(v, false, 1, cert, now)
	if refusal != nil {
		t.Fatal(refusal)
	}
	want := &ledger.Candidate{
		Kind: "publish", Time: now, Size: len(cert.Raw), Profile: "small-cell", Organisation: "acme-cells",
		OrganisationID: acme.String(), Roles: ledger.RoleNames(v.Organisation.Roles),
		Endorser: fmt.Sprintf("%x", endorser), Namespaces: []string{"serial:ACME-", "dns:" + dns},
		NameEvidence: "line-key", Possession: "self-signature", Protection: "unknown",
		Subject: []ledger.Attribute{{Type: "serialNumber", Value: "ACME-1"}}, Serial: fmt.Sprintf("%x", cert.Serial),
		DeviceSerial: "ACME-1", DNSNames: cert.DNSNames, KeyKind: "Ed25519", KeyBits: 256, Signature: "Ed25519",
		NotBefore: 1000 * cert.NotBefore, NotAfter: 1000 * cert.NotAfter, NeverExpires: cert.NotAfter == profile.Latest,
		KeyUsage: []string{"digitalSignature"}, ExtendedKeyUsage: []string{"clientAuth", "serverAuth", "ipsecIKE"},
	}
	c.Extensions = nil
	if got, want := fmt.Sprintf("%+v", c), fmt.Sprintf("%+v", want); got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
	// An active rule receives the same values.
	var checks []string
	for _, e := range []string{
		`c.kind == "publish"`,
		`c.profile == "small-cell"`,
		`c.organisation == "acme-cells"`,
		`c.organisation_id == "` + acme.String() + `"`,
		`c.endorser == "` + fmt.Sprintf("%x", endorser) + `"`,
		`c.namespaces == ["serial:ACME-", "dns:` + dns + `"]`,
		`c.name_evidence == "line-key"`,
		`c.possession == "self-signature"`,
		`c.protection == "unknown"`,
		`c.subject["serialNumber"] == c.device_serial`,
		`c.device_serial == "ACME-2"`,
		`c.key_kind == "Ed25519"`,
		`c.key_bits == 256`,
		`c.key_usage == ["digitalSignature"]`,
		`c.not_before < c.not_after`,
		`"2.5.29.17" in c.extensions`,
		`c.instance == ""`,
		`c.hardware_type == ""`,
		`c.nf_types == []`,
		`c.signature == "Ed25519"`,
		`len(c.dns_names) == 1`,
		`"vendor" in c.roles`,
		fmt.Sprintf(`c.time > %d and c.time < %d`, now, now+ledger.Millis(60_000)),
		`len(c.serial) > 0`,
		`c.extended_key_usage == ["clientAuth", "serverAuth", "ipsecIKE"]`,
		fmt.Sprintf(`c.never_expires == %s`,
			map[bool]string{true: "True", false: "False"}[cert.NotAfter == profile.Latest]),
	} {
		checks = append(checks, "if not ("+e+"):", "    return \"no\"")
	}
	x.decide(x.proposal(1, ruleBody(0, nil, admit(append(checks, "return True")...), "")))
	wantPublishResult(x, "ACME-2", reason.Accepted)
	wantPublishResult(x, "ACME-3", reason.RuleRefused)
}

// wantDelayTooShort checks that a proposal is refused because its delay is too short.
func wantDelayTooShort(x *chain, p *ledger.Propose) {
	x.t.Helper()
	if got := proposalResult(x, p); got != reason.DelayTooShort {
		x.t.Errorf("%s, want %s", got, reason.DelayTooShort)
	}
}

// TestRuleCanBeRolledBack checks that a new rule takes effect immediately, even if it refuses everything. During the
// minimum delay, only the previous rule can be restored equally fast.
func TestRuleCanBeRolledBack(t *testing.T) {
	none := admit(`return "no"`)
	odd := admit(`return "odd" if c.device_serial.endswith("1") else True`)
	even := admit(`return "even" if c.device_serial.endswith("2") else True`)
	x := start(t, 4, plenty, nil)
	x.wantState(x.decide(x.proposal(1, rulesBody(ledger.NewestProtocolVersion, 2*day))), ledger.ProposalInForce)
	x.decide(x.proposal(2, ruleBody(0, nil, none, "")))
	wantPublishResult(x, "ACME-01", reason.RuleRefused)
	x.reload()
	x.wantState(x.decide(x.proposal(3, ruleBody(0, nil, "", none))), ledger.ProposalInForce)
	wantPublishResult(x, "ACME-01", reason.Accepted)

	// A replacement that waited for its delay can also be a mistake.
	x.decide(x.proposal(4, ruleBody(0, nil, odd, "")))
	x.now = x.now.Add(48 * time.Hour)
	wantPublishResult(x, "ACME-02", reason.Accepted)
	p := x.proposal(5, ruleBody(0, nil, none, odd))
	wantDelayTooShort(x, p)
	p.Delay = 2 * day
	x.wantState(x.decide(p), ledger.ProposalWaiting)
	x.now = x.now.Add(48 * time.Hour)
	wantPublishResult(x, "ACME-04", reason.Accepted) // the rule is enacted in this block, and applies from the next one
	wantPublishResult(x, "ACME-06", reason.RuleRefused)
	x.reload()
	for _, other := range []string{"", even} {
		wantDelayTooShort(x, x.proposal(6, ruleBody(0, nil, other, none)))
	}
	x.wantState(x.decide(x.proposal(7, ruleBody(0, nil, odd, none))), ledger.ProposalInForce)
	wantPublishResult(x, "ACME-06", reason.Accepted)
	wantPublishResult(x, "ACME-11", reason.RuleRefused)

	// A rule that has been active for the whole delay cannot be rolled back, because others rely on it.
	x.decide(x.proposal(8, ruleBody(1, nil, even, "")))
	x.now = x.now.Add(48 * time.Hour)
	wantPublishResult(x, "ACME-12", reason.RuleRefused)
	wantDelayTooShort(x, x.proposal(9, ruleBody(1, nil, "", even)))
}
