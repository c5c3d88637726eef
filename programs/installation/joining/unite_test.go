package joining

import (
	"fmt"
	"strings"
	"testing"

	"github.com/quorate-pki/quorate/programs/installation"
)

func TestDecide(t *testing.T) {
	for _, test := range []struct {
		name    string
		facts   facts
		want    installation.UnitingStage
		refusal string
	}{
		{"an empty directory", facts{}, "", "has no quorate.json"},
		{"a folder from join", facts{configured: true, joined: true}, "", "no ledger of its own"},
		{"a folder from init", facts{configured: true}, "apply", ""},
		{"with its daemon", facts{configured: true, daemonRuns: true}, "apply", ""},
		{"restored beside the archive of a lost run", facts{configured: true, archived: true}, "apply", ""},
		{"applied", facts{configured: true, applied: true, daemonRuns: true}, "vote", ""},
		{"approved", facts{configured: true, applied: true, approved: true, daemonRuns: true}, "stop", ""},
		{"approved and stopped", facts{configured: true, applied: true, approved: true}, "prepare", ""},
		{"confirmed", facts{recorded: "copy", configured: true, applied: true}, "copy", ""},
		{"a frozen daemon runs", facts{recorded: "copy", daemonRuns: true}, "stop", ""},
		{"copied", facts{recorded: "copy", copied: true}, "archive", ""},
		{"a daemon has started after the copy", facts{recorded: "copy", copied: true, daemonRuns: true}, "stop", ""},
		{"archived", facts{recorded: "switch", copied: true}, "switch", ""},
		{"a daemon has started before the switch", facts{recorded: "switch", daemonRuns: true}, "stop", ""},
		{"switched", facts{recorded: "install", copied: true}, "install", ""},
		{"united", facts{configured: true, joined: true, archived: true, daemonRuns: true}, "done", ""},
		{"a united vendor", facts{joined: true, archived: true}, "done", ""},
		{"another build's record", facts{recorded: "polish"}, "", "unknown stage"},
	} {
		got, err := decide(test.facts)
		if got != test.want || (err == nil) != (test.refusal == "") || !strings.Contains(fmt.Sprint(err), test.refusal) {
			t.Errorf("%s: got %q and %v, want %q and %q", test.name, got, err, test.want, test.refusal)
		}
	}
}

// After the point of no return, no other file that appears or disappears changes where a run continues.
func TestOnlyTheRecordDecides(t *testing.T) {
	for _, stage := range []installation.UnitingStage{"copy", "switch", "install"} {
		for n := range 16 {
			f := facts{recorded: stage, configured: n&1 != 0, joined: n&2 != 0, archived: n&4 != 0, applied: n&8 != 0}
			if got, err := decide(f); got != stage || err != nil {
				t.Errorf("%+v: got %q and %v", f, got, err)
			}
		}
	}
}
