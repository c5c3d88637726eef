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
	"github.com/quorate-pki/quorate/internal/reason"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/verify"
)

var update = flag.Bool("update", false, "rewrite the examples in docs/reference/formats/README.md")

const page = "../docs/reference/formats/README.md"

// block is a fenced example of the page: ```<language> name=<name>.
var block = regexp.MustCompile("(?ms)^```([a-z-]+) name=([a-z0-9-]+)\n(.*?)^```$")

// TestFormatsExamples holds every named example of docs/reference/formats/README.md to what the code produces.
func TestFormatsExamples(t *testing.T) {
	data, err := os.ReadFile(page)
	if err != nil {
		t.Fatal(err)
	}
	want := theExample(t).blocks
	seen := map[string]bool{}
	out := block.ReplaceAllStringFunc(string(data), func(s string) string {
		m := block.FindStringSubmatch(s)
		lang, name, have := m[1], m[2], m[3]
		key := lang + " " + name
		text, ok := want[key]
		if !ok {
			t.Errorf("the page has an example %q that no code produces", key)
			return s
		}
		if seen[key] {
			t.Errorf("the page has the example %q twice", key)
		}
		seen[key] = true
		if have != text && !*update {
			t.Errorf("example %q differs; run go test ./ledger -run Formats -update\nhave\n%swant\n%s", key, have, text)
		}
		return "```" + key[:len(lang)] + " name=" + name + "\n" + text + "```"
	})
	for key := range want {
		if !seen[key] && !strings.HasPrefix(key, "cbor-diag ") {
			t.Errorf("the page lacks the example %q", key)
		}
	}
	if *update && out != string(data) && !t.Failed() {
		if err := os.WriteFile(page, []byte(out), 0o644); err != nil {
			t.Fatal(err)
		}
	}
}

// TestLimitsAgree checks the limits that two packages define separately.
func TestLimitsAgree(t *testing.T) {
	if tlog.MaxExtra != ledger.MaxExtra || tlog.MaxMembers != ledger.MaxMembers || profile.MaxCertificate != ledger.MaxCertificate {
		t.Error("two packages disagree on a limit")
	}
}

// TestFormatsVerify holds the page's examples to the verifier.
func TestFormatsVerify(t *testing.T) {
	e := theExample(t)
	pub, err := verify.Receipt(e.policy, e.receipt, e.der)
	must(t, err)
	if pub.Leaf != 8 || pub.Size != 10 || pub.Profile != 1 {
		t.Errorf("got %+v", pub)
	}
	now := founded.Time().Add(2 * time.Minute)
	for _, tt := range []struct {
		proof []byte
		want  reason.Code
	}{{e.good, reason.Accepted}, {e.revoked, reason.RevokedCertificate}} {
		s, err := verify.Status(e.policy, tt.proof, 8)
		must(t, err)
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
