package cert

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/wire"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/programs/cli/key"
	"github.com/quorate-pki/quorate/reason"
)

// takesKeys starts a node without a ledger. It passes each transaction's id to answer, and accepts the transaction when
// answer returns.
func takesKeys(t *testing.T, answer func(id string)) string {
	zero := fmt.Sprintf("%x", ledger.Hash{})
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.Contains(r.URL.Path, "/entries/") {
			_, _ = w.Write((&ledger.OpEntry{Body: []byte{}}).Encode())
			return
		}
		if r.Method != http.MethodPost {
			_ = json.NewEncoder(w).Encode(wire.Head{Channel: zero, Root: zero, Origin: "quorate.example/main/0"})
			return
		}
		raw, _ := io.ReadAll(r.Body)
		tx, err := ledger.ParseSubmission(raw, ledger.ForLedger)
		if err != nil {
			t.Errorf("a submission: %v", err)
			return
		}
		id := fmt.Sprintf("%x", tx.ID)
		answer(id)
		_ = json.NewEncoder(w).Encode(wire.Result{
			ID: id, LogIndex: 1, Verdicts: []wire.Verdict{{Code: reason.Accepted}},
		})
	}))
	t.Cleanup(s.Close)
	return s.URL
}

// TestKeyIsSentToAllAtOnce checks that all nodes receive the same transaction before any of them has answered.
func TestKeyIsSentToAllAtOnce(t *testing.T) {
	t.Parallel()
	var mu sync.Mutex
	var ids []string
	all := make(chan struct{})
	answer := func(id string) {
		mu.Lock()
		if ids = append(ids, id); len(ids) == 3 {
			close(all)
		}
		mu.Unlock()
		select {
		case <-all:
		case <-t.Context().Done():
		}
	}
	dir := filepath.Join(t.TempDir(), "dev")
	if code, out := runCommand("key", "new", filepath.Join(dir, "found")); code != cli.ExitYes {
		t.Fatal(out)
	}
	nodes := []string{takesKeys(t, answer), takesKeys(t, answer), takesKeys(t, answer)}
	code, out := runCommand("cert", "revoke", "--node", strings.Join(nodes, ","),
		"--signer", filepath.Join(dir, "found.key"))
	if code != cli.ExitUnknown {
		t.Errorf("exit %d", code)
	}
	for _, n := range nodes {
		if !strings.Contains(out, "and all its certificates, reported by "+n+" (unverified)\n") {
			t.Errorf("%s did not receive the revocation:\n%s", n, out)
		}
	}
	if slices.Sort(ids); len(slices.Compact(ids)) != 1 {
		t.Errorf("the nodes received several transactions: %v", ids)
	}
}

// TestSlowNodeIsHeard checks that no node can cut off a slower one, whatever it says about the report.
func TestSlowNodeIsHeard(t *testing.T) {
	t.Parallel()
	says := func(node string, after time.Duration, code reason.Code) cli.KeyRevoker {
		return func(ctx context.Context) cli.KeyRevocationResult {
			select {
			case <-time.After(after):
				verdict := ledger.Verdict{Code: code}
				return cli.KeyRevocationResult{Node: node, Reported: client.Reported{Verdict: verdict}}
			case <-ctx.Done():
				return cli.KeyRevocationResult{Node: node, Err: ctx.Err()}
			}
		}
	}
	synctest.Test(t, func(t *testing.T) {
		var heard []string
		for w := range cli.RevokeOnAllNodes(t.Context(), []cli.KeyRevoker{
			says("honest", time.Minute, reason.Accepted),
			says("refuses", time.Second, reason.NotAuthenticated),
			says("drops", 2*time.Second, reason.AlreadyRevoked),
			says("lies", 3*time.Second, reason.Accepted),
		}) {
			if w.Err == nil {
				heard = append(heard, w.Node)
			}
		}
		if want := []string{"refuses", "drops", "lies", "honest"}; !slices.Equal(heard, want) {
			t.Errorf("heard %q, want %q", heard, want)
		}
	})
}

func runCommand(args ...string) (int, string) {
	return cli.Execute(context.Background(), cli.Root(cli.Noun("quorate", "", New(), key.New())), args...)
}
