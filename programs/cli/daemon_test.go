package cli

import (
	"encoding/json"
	"os"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/gateway"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/reason"
)

func TestRunDaemon(t *testing.T) {
	t.Chdir(t.TempDir())
	set := ledgertest.Bootstrap(1, 4).Set
	writeFile(t, "policy", set.PolicyUntil(0, 0).Format())
	writeFile(t, "expired", set.PolicyUntil(0, 1).Format())
	const good = `{"nodes": ["http://node"], "policy": "policy", "state": "state", "log_format": "json", "rules": ` +
		`[{"vendors": ["a"]}], "hook": ["true"]}`
	run := func(config string, args ...string) (int, string) {
		writeFile(t, "config.json", []byte(config))
		cmd := &cobra.Command{SilenceErrors: true, SilenceUsage: true}
		RunDaemon(cmd, gateway.ReadConfig, func(*cobra.Command, *gateway.Config) error {
			return reason.New(reason.PolicyExpired, "long ago")
		})
		return Execute(t.Context(), cmd, append(args, "--config", "config.json")...)
	}

	for _, c := range []struct {
		old, new, want string
		code           int
	}{
		{"", "", "is valid", ExitYes},
		{`: "policy"`, `: "missing"`, "missing", ExitUsage},
		{`: "policy"`, `: "expired"`, "quorate policy fetch", ExitUsage},
		{"http://node", "node", "not the URL of a node", ExitUsage},
		{`"hook"`, `"tls": {"certificate": "missing", "key": "missing"}, "tls_proxies": [{"listen": ":8883", ` +
			`"backend": "127.0.0.1:1883"}], "hook"`, "tls: ", ExitUsage},
	} {
		code, out := run(strings.Replace(good, c.old, c.new, 1), "--check")
		if code != c.code || !strings.Contains(out, c.want) {
			t.Errorf("--check with %q: exit code %d, output %q", c.new, code, out)
		}
	}
	if _, err := os.Stat("state"); err == nil {
		t.Error("--check created the state directory")
	}
	if code, out := run(good); code != ExitUnknown || !json.Valid([]byte(out)) || !strings.Contains(out, "long ago") {
		t.Errorf("a fatal error with a JSON log: exit code %d, output %q", code, out)
	}
}

func writeFile(t *testing.T, name string, data []byte) {
	t.Helper()
	if err := os.WriteFile(name, data, 0o600); err != nil {
		t.Fatal(err)
	}
}
