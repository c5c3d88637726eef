//go:build e2e

// Package market_test runs the commands of the data circulation guide for queries by subject and for watermarks.
package market_test

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"testing"

	"github.com/quorate-pki/quorate/e2e/harness"
	"github.com/quorate-pki/quorate/internal/freeport"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/internal/testtier"
)

const guide = "../../docs/guides/app/scenarios/circulation.md"

func TestMain(m *testing.M) { os.Exit(harness.Main(m, "quorate", "quorate-scenarios")) }

func TestGuide(t *testing.T) {
	harness.Uses(t)
	for _, peer := range []string{"bash", "curl", "openssl"} {
		testtier.Peer(t, peer)
	}
	blocks := slices.Concat(
		harness.Blocks(harness.Section(t, guide, "## Query a person's records across providers"), "sh"),
		harness.Blocks(harness.Section(t, guide, "## Trace a leak"), "sh"))
	names := []string{"publish-records", "register", "query-consent", "query-inquiry", "query-own", "publish-marked",
		"trace"}
	if len(blocks) != len(names) {
		t.Fatalf("the guide has %d blocks of commands, and the test knows %d", len(blocks), len(names))
	}
	dir := t.TempDir()
	for i, name := range names {
		testkit.Check(t, os.WriteFile(filepath.Join(dir, name+".sh"), []byte(blocks[i]), 0o600))
	}
	testkit.Check(t, os.WriteFile(filepath.Join(dir, "haze.csv"), readings(t), 0o600))

	cmd := exec.Command("bash", "-ec", string(testkit.Must(os.ReadFile("testdata/market.sh"))))
	cmd.Dir = dir
	cmd.Env = append(os.Environ(), "QUORATE_CONFIG="+filepath.Join(dir, "contexts.json"),
		fmt.Sprint("PORT=", testkit.Must(freeport.Range(4))))
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}

	const alice = `op-one cells "cell"="4711" "phone"="\+8613800000001"\n` +
		`op-two visits "city"="Wuhan" "phone"="\+8613800000001"\nVerified records: 2\n$`
	for name, want := range map[string]string{
		"query-consent.out": "^" + alice,
		"query-own.out":     "^" + alice,
		"query-inquiry.out": `\nop-one cells "cell"="4712" "phone"="\+8613800000002"\nVerified records: 1\n$`,
		"withdrawn.out":     `^op-two visits .*\nVerified records: 1\n$`,
		"trace.out":         `^Release 1 to op-two .*"P1"\n.* derives .*\n  The leak MATCHES`,
		"original.out":      `The leak does not match`,
		"arbiter.out":       `The copy ` + string(testkit.Must(os.ReadFile(filepath.Join(dir, "copy.sha256")))[:64]),
	} {
		if got := testkit.Must(os.ReadFile(filepath.Join(dir, name))); !regexp.MustCompile(want).Match(got) {
			t.Errorf("%s should match %s:\n%s", name, want, got)
		}
	}
}

// readings returns the published sample if there is one, and otherwise a made-up table.
func readings(t *testing.T) []byte {
	if samples := os.Getenv("QUORATE_SAMPLES"); samples != "" {
		table, err := os.ReadFile(filepath.Join(samples, "iot", "beijing-pm25.csv"))
		testkit.Check(t, err)
		return table
	}
	table := bytes.NewBufferString("hour,PM2.5\n")
	for i := range 1344 {
		fmt.Fprintf(table, "%d,%d\n", i, 20+i*7%300)
	}
	return table.Bytes()
}
