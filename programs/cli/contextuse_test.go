package cli

import (
	"context"
	"encoding/json"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/daemon/admin"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/api"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/ledger/state"
	"github.com/quorate-pki/quorate/ledger/wire"
)

// useEmptyConfig gives a test its own directory and user configuration.
func useEmptyConfig(t *testing.T) {
	t.Chdir(t.TempDir())
	t.Setenv("QUORATE_CONFIG", "config.json")
	for _, flag := range []string{"node", "policy", "service"} {
		t.Setenv(variableFor(flag), "")
	}
}

// TestContextKeepsNewerMembers verifies a new member set through a context whose policy is not yet due for renewal.
func TestContextKeepsNewerMembers(t *testing.T) {
	for name, nodeStays := range map[string]bool{"renewed": true, "the node is gone before the renewal": false} {
		t.Run(name, func(t *testing.T) {
			useEmptyConfig(t)
			c := ledgertest.BootstrapGoverned(3, 4, 0)
			log := ledgertest.NewChronicle(c)
			writeFile(t, "policy", c.Set.PolicyUntil(0, time.Now().Add(ledger.PolicyLifetime).Unix()).Format())
			document := c.After(c.Set, c.Rotates("ca-b", 2, ledger.KeyCosigning))
			log.Block(ledgertest.Start, state.Direct{},
				c.ChangeMembers(c.Set, document, ledgertest.Start, 4, log.State.Size())...)
			log.Elect(testkit.Must(ledger.ParseMemberSet(document)))
			log.Cosign(time.Now(), "ca-a", "ca-b", "ca-c")
			node := httptest.NewServer(api.New(api.Config{
				Channel: "main", Reader: log, Epochs: log, Logger: slog.New(slog.DiscardHandler),
			}))
			defer node.Close()
			runWithProbe(t, ExitYes, "context add one --policy policy --node "+node.URL)

			list := Query(&cobra.Command{Use: "list"}, new(Remote),
				func(cmd *cobra.Command, c *client.Client, _ []string) (string, error) {
					_, _, err := c.Members().Current(cmd.Context())
					if !nodeStays {
						node.Close()
					}
					return "", err
				}, Line(strings.TrimSpace))
			if code, out := Execute(t.Context(), Root(Noun("quorate", "", list)), "list"); code != ExitYes {
				t.Fatal(out)
			}
			hasNewSet := func(file string) bool {
				p, err := input.ParsePolicyFile(file)
				return err == nil && p.Set.Number == 2
			}
			if !slices.ContainsFunc(testkit.Must(SavedPolicies(t.Context())), hasNewSet) {
				t.Error("no saved policy shows member set 2")
			}
			if _, used, _ := strings.Cut(runWithProbe(t, ExitYes, "probe"), " "); hasNewSet(used) != nodeStays {
				t.Errorf("the next command uses %s", used)
			}
		})
	}
}

// lines is a writer that passes each write to a channel.
type lines chan string

func (l lines) Write(p []byte) (int, error) {
	l <- string(p)
	return len(p), nil
}

func TestAdminCommandNamesUnreachableMembers(t *testing.T) {
	useEmptyConfig(t)
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		report := wire.Peers{Reachability: wire.Reachability{Unreachable: []string{"ca-c"}, MayFail: -1}}
		testkit.Check(t, json.NewEncoder(w).Encode(report))
	}))
	defer node.Close()
	testkit.Check(t, admin.File{URL: "https://service.invalid", Token: strings.Repeat("t", 32)}.Write("admin.json"))
	runWithProbe(t, ExitYes, "context add one --service admin.json --node "+node.URL)

	var notice string
	printed := make(lines, 1)
	root := Root(Noun("quorate", "", AdminCommand(&cobra.Command{Use: "wait"},
		func(context.Context, *admin.Client, []string) (string, error) {
			select {
			case notice = <-printed:
			case <-time.After(time.Minute):
			}
			return "", nil
		}, Line(strings.TrimSpace))))
	root.SetArgs([]string{"wait"})
	root.SetErr(printed)
	testkit.Check(t, execute(t.Context(), root))
	if !strings.Contains(notice, "unreachable: ca-c") {
		t.Errorf("the command printed %q", notice)
	}
}
