package member

import (
	"log/slog"
	"os"
	"path/filepath"
	"testing"

	"github.com/quorate-pki/quorate/internal/testkit"
)

func TestAcceptedDecisionIsReadAgain(t *testing.T) {
	log := slog.New(slog.DiscardHandler)
	c := &Config{path: filepath.Join(t.TempDir(), "quorate.json")}
	if c.followAcceptedDecision(log) != nil {
		t.Error("a node without the setting does not accept every decision")
	}
	c.AcceptedDecision = new(uint64(5))
	accepted := c.followAcceptedDecision(log)
	for _, step := range []struct {
		file string
		want uint64
	}{
		{`{"node": {"accepted_decision": 9`, 5},
		{`{"accepted_decision": 9}`, 5},
		{`{"node": {"accepted_decision": 12}}`, 12},
		{`{"node": {}}`, 12},
	} {
		testkit.Check(t, os.WriteFile(c.path, []byte(step.file), 0o600))
		if got := accepted(); got != step.want {
			t.Errorf("with %s: got %d, want %d", step.file, got, step.want)
		}
	}
}
