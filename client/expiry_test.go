package client_test

import (
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/reason"
)

// TestPolicyExpiresWhileRunning checks that a long-running client stops trusting its policy when it expires, without a
// restart.
func TestPolicyExpiresWhileRunning(t *testing.T) {
	c := ledgertest.BootstrapGoverned(21, 4, 0)
	note := c.Cosign(tlog.Checkpoint{Origin: c.Set.Origin(0), Size: 7, Root: ledger.Hash{1}},
		uint64(ledgertest.Start.Unix()))
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write(note) }))
	defer node.Close()
	now := ledgertest.Start
	end := now.Add(time.Hour)
	x, err := client.New(client.Config{
		Nodes:  []string{node.URL},
		Policy: c.Set.PolicyUntil(0, end.Unix()),
		Now:    func() time.Time { return now },
	})
	if err != nil {
		t.Fatal(err)
	}
	if _, _, err := x.Checkpoint(t.Context()); err != nil {
		t.Fatal(err)
	}
	now = end
	if _, _, err := x.Checkpoint(t.Context()); codeOf(err) != reason.PolicyExpired {
		t.Errorf("after the policy expired: %v", err)
	}
	if err := x.Members().Follow(t.Context()); codeOf(err) != reason.PolicyExpired {
		t.Errorf("following member sets after the policy expired: %v", err)
	}
}

func codeOf(err error) reason.Code {
	code, _ := reason.CodeOf(err)
	return code
}
