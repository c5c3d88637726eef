package recovery

import (
	"bytes"
	"slices"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quorate-pki/quorate/ledger/fsck"
	"github.com/quorate-pki/quorate/ledger/layout"
	"github.com/quorate-pki/quorate/policies"
	"github.com/quorate-pki/quorate/programs/member"
)

// CheckData validates the data of a stopped node, and returns what differs from its log. It changes nothing, and
// returns an error only if it cannot run the check.
func CheckData(c *member.Config) ([]fsck.Finding, fsck.Summary, error) {
	findings, sum, err := fsck.Check(fsck.Config{FS: vfs.Default, Dir: c.Data, Engines: policies.NewEngines(),
		Member: c.Member})
	if err != nil {
		return nil, fsck.Summary{}, err
	}
	// The console checks its index itself, and rebuilds it from the log.
	findings = slices.DeleteFunc(findings, func(f fsck.Finding) bool {
		return strings.HasPrefix(f.Path, member.ConsoleDir+"/")
	})
	if sum.Genesis != nil && !bytes.Equal(sum.Genesis, c.GenesisBlock) {
		findings = append(findings, fsck.Finding{Path: layout.Genesis, What: "differs from " + c.Genesis})
	}
	return findings, sum, nil
}
