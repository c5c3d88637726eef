package ledger_test

import (
	"testing"

	"github.com/quorate-pki/quorate/ledger"
)

func TestCheckCalls(t *testing.T) {
	apps, role := ledger.CallRight{Contract: "apps"}, ledger.InitialRole{Contract: "apps", Role: "identity"}
	for what, l := range map[string]ledger.LineKey{
		"no right call": {Rights: ledger.RightIssue, Calls: []ledger.CallRight{apps}},
		"a wildcard":    {Rights: ledger.RightCall, Calls: []ledger.CallRight{{Contract: "*"}}},
		"an empty command": {
			Rights: ledger.RightCall,
			Calls:  []ledger.CallRight{{Contract: "apps", Commands: []string{""}}},
		},
		"a contract twice":      {Rights: ledger.RightCall, Calls: []ledger.CallRight{apps, apps}},
		"a role twice":          {Rights: ledger.RightCall, Roles: []ledger.InitialRole{role, role}},
		"a role without a name": {Rights: ledger.RightCall, Roles: []ledger.InitialRole{{Contract: "apps"}}},
	} {
		if l.CheckCalls() == nil {
			t.Errorf("%s: the registration passes", what)
		}
	}
}

// FuzzParseCallRight checks that an accepted text is the only form of its right. In particular, "apps:" must not become
// the right to all commands.
func FuzzParseCallRight(f *testing.F) {
	for _, seed := range []string{"apps", "apps:", "apps:register,remove", "apps:a,", "apps:a:b", ":a"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		if r, err := ledger.ParseCallRight(text); err == nil && r.String() != text {
			t.Errorf("%q is read as %q", text, r)
		}
	})
}
