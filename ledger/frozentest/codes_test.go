package frozentest

import (
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/quorate-pki/quorate/reason"
)

// neverGiven lists the codes that no stored block can give, although the ledger's rules name them or their neighbours.
var neverGiven = map[reason.Code]string{
	reason.NotACertificate:       "a node refuses the submission before it enters a block",
	reason.UnreadableByTLS:       "only clients check what crypto/x509 can read",
	reason.MemberSetUnknown:      "only clients follow a chain of member sets from their trust policy",
	reason.RuleRefusesAll:        "only the command that reviews a rule gives it",
	reason.OtherMain:             "only `quorate join` compares the main channel with a trust policy",
	reason.BadEvidence:           "evidence against a member is checked outside the log",
	reason.EvidenceOfNobody:      "evidence against a member is checked outside the log",
	reason.EvidenceProvesNothing: "evidence against a member is checked outside the log",
	reason.AgainstRules:          "only an audit gives it, when it validates a log again",
	reason.RefusedAgainstRules:   "only an audit gives it, when it validates a log again",
	reason.OtherEffects:          "only an audit gives it, when it validates a log again",
	reason.HeaderUnsigned:        "only an audit gives it, when it validates a log again",
	reason.WorkQuota:             "it takes 50,000 full blocks in one day, so TestFrozenBlocks pins the limit instead",
	reason.AppointmentQuota:      "it takes the same daily work, so TestFrozenBlocks pins the limit instead",
	reason.NotAValue:             "only clients verify the proof of a contract's value",
	reason.ValueReplaced:         "only clients verify the proof of a contract's value",
}

// otherAreas are the ranges of codes that belong to other programs than the ledger's rules.
var otherAreas = []struct {
	first, last reason.Code
	why         string
}{
	{400, 499, "verifiers and audits read the log after it is final"},
	{500, 599, "a node's HTTP API answers outside any block"},
	{600, 699, "an operator's service enrols devices outside the ledger"},
	{800, 899, "DID resolution and logins happen outside the ledger"},
	{900, 999, "a factory's tools and the gateway run outside the ledger"},
	{1300, 1799, "services and commands run outside the ledger"},
}

// codesNeverGiven returns the reason for each code that needs no block. A code in one of the otherAreas still needs a
// block if the rules name it, as they do allowance-used.
func codesNeverGiven(t *testing.T) map[reason.Code]string {
	named := map[string]bool{}
	for _, m := range matches(t, `reason\.(\w+)`, "../state", "../../ca/profile") {
		named[m[1]] = true
	}
	inRules := map[string]bool{}
	declarations := matches(t, `(\w+)\s*= code\(\s*(\d+),`, "../../reason")
	for _, m := range declarations {
		inRules[m[2]] = named[m[1]]
	}
	if len(declarations) != len(reason.All()) {
		t.Fatalf("found the declarations of %d of the %d reason codes", len(declarations), len(reason.All()))
	}
	never := map[reason.Code]string{}
	for _, r := range reason.All() {
		never[r.Code] = neverGiven[r.Code]
		for _, area := range otherAreas {
			if area.first <= r.Code && r.Code <= area.last && !inRules[strconv.Itoa(int(r.Code))] {
				never[r.Code] = area.why
			}
		}
	}
	return never
}

// matches returns the matches of a regular expression in the source of some packages, without their tests.
func matches(t *testing.T, expression string, dirs ...string) (all [][]string) {
	re := regexp.MustCompile(expression)
	for _, dir := range dirs {
		files, err := os.ReadDir(dir)
		if err != nil {
			t.Fatal(err)
		}
		for _, f := range files {
			if !strings.HasSuffix(f.Name(), ".go") || strings.HasSuffix(f.Name(), "_test.go") {
				continue
			}
			source, err := os.ReadFile(filepath.Join(dir, f.Name()))
			if err != nil {
				t.Fatal(err)
			}
			all = append(all, re.FindAllStringSubmatch(string(source), -1)...)
		}
	}
	return all
}
