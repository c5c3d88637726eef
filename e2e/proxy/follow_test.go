//go:build e2e

package proxy

import (
	"encoding/json"
	"fmt"
	"strings"

	"github.com/quorate-pki/quorate/ledger/wire"
)

// followCases returns the cases for the commands that follow and audit the log.
func followCases() []commandCase {
	return []commandCase{
		{"follow", "audit log", (*world).published,
			func(*world, string) []string { return []string{"--once", "--from-index", "3"} },
			[]string{"events", "tiles"}, false, nil},
		{"audit follow", "audit follow", (*world).newAuditDir, func(w *world, dir string) []string {
			return []string{"--once", "--dir", remove(w.t, dir)}
		},
			[]string{"checkpoint", "tiles", "ocsp", "status"}, true, (*world).auditMatches},
	}
}

// newAuditDir publishes a certificate and returns a new directory for the auditor's copy.
func (w *world) newAuditDir() string {
	w.published()
	return w.newPath()
}

// auditMatches reports whether the audit covered the honest node's whole log and raised no alarm.
func (w *world) auditMatches(_, out string) bool {
	var h wire.Head
	if err := json.Unmarshal(w.get("/v1/main/"), &h); err != nil {
		w.t.Fatal(err)
	}
	return strings.Contains(out, "No alarm is open.") &&
		strings.Contains(out, fmt.Sprintf("Audited log       %d entries, root %s\n", h.Size, h.Root))
}
