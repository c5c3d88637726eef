package proxy

import (
	"encoding/json"
	"fmt"
	"strings"

	"github.com/quorate-pki/quorate/ledger/wire"
)

// followVerbs are the verbs of who watches: followers of the log, and auditors.
func followVerbs() []verb {
	return []verb{
		{"follow", "follow", (*world).published, func(*world, string) []string { return []string{"--once", "--from", "3"} }, []string{"events", "tiles"}, false, nil},
		{"audit follow", "audit follow", (*world).audited, func(w *world, dir string) []string { return []string{"--once", "--dir", w.gone(dir)} },
			[]string{"checkpoint", "tiles", "ocsp", "status"}, true, (*world).copies},
	}
}

// audited publishes something to look at, and names the directory of a copy.
func (w *world) audited() string {
	w.published()
	return w.place()
}

// copies is a verb's holds: the report is of the honest node's log, all of it, and of no alarm.
func (w *world) copies(_, out string) bool {
	var h wire.Head
	if err := json.Unmarshal(w.get("/v1/main/"), &h); err != nil {
		w.t.Fatal(err)
	}
	return strings.Contains(out, "No alarm is open.") && strings.Contains(out, fmt.Sprintf("Audited log       %d entries, root %s\n", h.Size, h.Root))
}
