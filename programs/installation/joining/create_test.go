package joining

import (
	"errors"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/internal/problem"
	"github.com/quorate-pki/quorate/reason"
)

// TestOnlySilenceSuggestsListen checks that an applicant is not told to open a node that has answered.
func TestOnlySilenceSuggestsListen(t *testing.T) {
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		problem.Write(w, reason.New(reason.Starting, ""))
	}))
	c := &creation{Config: Config{Ledger: client.Config{Nodes: []string{node.URL}}}, ctx: t.Context()}
	if err := c.fetchPolicy(); !errors.Is(err, client.ErrNoNode) || strings.Contains(err.Error(), `"listen"`) {
		t.Errorf("a node that is starting: %v", err)
	}
	node.Close()
	if err := c.fetchPolicy(); !errors.Is(err, client.ErrNoNode) || !strings.Contains(err.Error(), `"listen"`) {
		t.Errorf("a closed port: %v", err)
	}
}
