package integration

import (
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/identity/numbers"
	"github.com/quorate-pki/quorate/identity/registry"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/programs/cli/tree"
	"github.com/quorate-pki/quorate/reason"
)

func testChanges(p *personTest) {
	const first, second, rivals = "+8613800000061", "+8613800000062", "+8613901000061"
	id := p.run(0, "did:", "enrol", "--phone", first, "--no-card", "--name", "Tset", "--sim-changed", "2020-01-02")
	p.run(0, "changed "+id, "update", first, "--name", "Test", "--claim", `address={"country":"CN"}`)
	p.run(0, `"country": "CN"`, "show", id, "--json")
	p.run(0, "changed "+id, "report", first, "sim-change", "--date", "2021-03-01T09:30:00+08:00")
	if out := p.run(0, "2021-03-01T01:30:00Z", "show", first); strings.Contains(out, "unverified") {
		p.t.Errorf("a number in the operator's range: %s", out)
	}

	p.expect("writing", os.WriteFile(p.file("changes.csv"), []byte(`phone,event,date,new_phone,no_card,name
`+first+`,update,2022-01-01,`+second+`,,
`+first+`,,2022-02-01,,true,Next Owner
`+first+`,sim-change,yesterday,,,
`+first+`,sim-change,2021-12-01,,,
`+first+`,update,2022-03-01,,,Next Owner II
`+rivals+`,,,,true,Ported In
`), 0o600), reason.Accepted)
	out := p.run(1, "2 changed, 0 unchanged, 2 enrolled, 0 existing, 2 refused", "import", p.file("changes.csv"))
	for _, want := range []string{
		"line 2: changed " + id, "line 4: refused bad-person-data", "line 5: refused outdated-event",
	} {
		if !strings.Contains(out, want) {
			p.t.Errorf("%q is not in:\n%s", want, out)
		}
	}
	p.run(1, "line 2: unchanged", "import", p.file("changes.csv"))
	p.run(0, id, "show", second)
	p.run(0, "Next Owner II", "show", first)

	l := &loginTest{personTest: p}
	p.run(0, "range of op-two", "show", rivals)
	l.quorate("", 0, "changed", "person", "report", rivals, "ported", "--to", "op-one",
		"--service", p.OpTwo.AdminFile())
	l.quorate("", 0, "1 renewed", "person", "number", "renew", "--service", p.OpOne.AdminFile())
	l.quorate("", 0, rivals+"  op-two", "person", "number", "list", "--service", p.OpOne.AdminFile())
	if out := p.run(0, "", "show", rivals); strings.Contains(out, "unverified") {
		p.t.Errorf("a number with a statement: %s", out)
	}
}

func testDuplicates(p *personTest) {
	first := p.run(0, "did:", "enrol", "--id", "D-1", "--claim", "email=dee@corp.example", "--claim", "nickname=dee",
		"--claim", "preferred_username=d1")
	warning := "warning: " + first + " has the same "
	p.run(0, warning+"email", "enrol", "--id", "D-2", "--claim", "email=Dee@Corp.example")
	p.run(0, warning+"nickname", "update", "id:D-2", "--claim", "nickname=DEE")
	testkit.Check(p.t, os.WriteFile(p.file("same.csv"), []byte("id,preferred_username\nD-3,D1\n"), 0o600))
	p.run(0, "line 2: "+warning+"preferred_username", "import", p.file("same.csv"))
}

func testRanges(p *personTest) {
	const number = "+447700900123"
	ctx, env := p.t.Context(), p.OpOne.Env
	service := numbers.New(numbers.Config{
		DB:      env.DB,
		Secrets: env.Secrets,
		Now:     time.Now,
		Ledger: registry.New(registry.Config{
			Client: env.Ledger, Signer: env.ServiceKey, Operator: "op-one", Contracts: []string{numbers.Contract},
			Mirror: env.Mirror,
		}),
	})
	record := func(namespaces []client.Namespace) {
		p.expect("recording", service.RecordRanges(ctx, namespaces,
			testkit.Must(p.Client.Registry().Organisations(ctx))), reason.Accepted)
	}
	vote := func(operation string) []client.Namespace {
		p.expect("writing", os.WriteFile(p.file("proposal.json"), []byte(`{"operations": [`+operation+`]}`), 0o600),
			reason.Accepted)
		code, out := cli.Execute(ctx, tree.New(), "gov", "propose", p.file("proposal.json"),
			"--approve", "--title", "Numbers",
			"--node", p.Nodes[0], "--policy", p.Policy,
			"--signer", filepath.Join(p.Dir, "orgs", "ca-a", "governance.key"))
		if code != 0 {
			p.t.Fatal(out)
		}
		namespaces := testkit.Must(p.Client.Registry().Namespaces(ctx))
		record(namespaces)
		return namespaces
	}
	p.run(0, "did:", "enrol", "--phone", number, "--no-card")
	p.run(0, "granted no range", "show", number)
	granted := vote(`{"namespace": {"owner": "op-one", "type": "e164", "value": "+447700900"}}`)
	if out := p.run(0, "", "show", number); strings.Contains(out, "unverified") {
		p.t.Errorf("after the grant: %s", out)
	}
	vote(`{"namespace-change": {"namespace": "e164:+447700900", "action": "transfer", "owner": "op-two"}}`)
	record(granted) // The former holder, or its node, claims that nothing has changed.
	p.run(0, "range of op-two", "show", number)
	vote(`{"namespace-change": {"namespace": "e164:+447700900", "action": "end"}}`)
	p.run(0, "granted no range", "show", number)
}
