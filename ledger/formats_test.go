package ledger_test

import (
	"bytes"
	"flag"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify"
)

var update = flag.Bool("update", false, "rewrite the examples in docs/reference/formats and testdata/vectors")

// exampleFiles are the files that hold the generated examples.
var exampleFiles = []string{"../docs/reference/formats/README.md", "../testdata/vectors/encodings.md"}

// block matches a fenced example: ```<language> name=<name>.
var block = regexp.MustCompile("(?ms)^```([a-z-]+) name=([a-z0-9-]+)\n(.*?)^```$")

// TestFormatsExamples checks that each example appears exactly once, and equals what the code produces.
func TestFormatsExamples(t *testing.T) {
	want := sharedExample(t).blocks
	seen := map[string]bool{}
	for _, file := range exampleFiles {
		data, err := os.ReadFile(file)
		testkit.Check(t, err)
		out := block.ReplaceAllStringFunc(string(data), func(s string) string {
			m := block.FindStringSubmatch(s)
			lang, name, have := m[1], m[2], m[3]
			key := lang + " " + name
			text, ok := want[key]
			if !ok {
				t.Errorf("%s: no code produces the example %q", file, key)
				return s
			}
			if seen[key] {
				t.Errorf("%s: the example %q is a duplicate", file, key)
			}
			seen[key] = true
			if have != text && !*update {
				t.Errorf("%s: example %q differs; run go test ./ledger -run Formats -update\nhave\n%swant\n%s",
					file, key, have, text)
			}
			return "```" + lang + " name=" + name + "\n" + text + "```"
		})
		if *update && out != string(data) && !t.Failed() {
			testkit.Check(t, os.WriteFile(file, []byte(out), 0o644))
		}
	}
	for key := range want {
		if !seen[key] && !strings.HasPrefix(key, "cbor-diag ") {
			t.Errorf("the example %q is in none of %v", key, exampleFiles)
		}
	}
}

// TestLimitsAgree checks the limits that two packages define separately.
func TestLimitsAgree(t *testing.T) {
	if tlog.MaxExtra != ledger.MaxExtra || tlog.MaxMembers != ledger.MaxMembers ||
		profile.MaxCertificate != ledger.MaxCertificate {
		t.Error("two packages disagree on a limit")
	}
}

// TestFormatsVerify checks that the verifier gives the documented results for the examples.
func TestFormatsVerify(t *testing.T) {
	e := sharedExample(t)
	pub, err := verify.Receipt(e.policy, e.receipt, e.der)
	testkit.Check(t, err)
	if pub.LogIndex != 8 || pub.Size != 10 || pub.Profile != 1 {
		t.Errorf("got %+v", pub)
	}
	now := genesisTime.Time().Add(2 * time.Minute)
	for _, tt := range []struct {
		proof []byte
		want  reason.Code
	}{{e.good, reason.Accepted}, {e.revoked, reason.RevokedCertificate}} {
		s, err := verify.Status(e.policy, tt.proof, 8)
		testkit.Check(t, err)
		err = verify.Verdict(pub, s, e.der, now, 10*time.Minute)
		if got, _ := reason.CodeOf(err); got != tt.want || (err == nil) != (tt.want == reason.Accepted) {
			t.Errorf("got %v, want %s", err, tt.want)
		}
	}
	wrong := bytes.Clone(e.der)
	wrong[len(wrong)-1] ^= 1
	_, err = verify.Receipt(e.policy, e.receipt, wrong)
	if got, _ := reason.CodeOf(err); got != reason.NotIncluded {
		t.Errorf("another certificate: %v", err)
	}
}
