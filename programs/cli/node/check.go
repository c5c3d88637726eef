package node

import (
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/ledger/fsck"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/programs/installation/recovery"
	"github.com/quorate-pki/quorate/programs/member"
)

func newCheck() *cobra.Command {
	var config string
	cmd := &cobra.Command{
		Use:   "check --config FILE",
		Short: "Check the stored data of a stopped node",
		Long: `Check the data of a member or a replica. Stop the node first. The command validates every block again,
rebuilds the state and the hash tiles from the log, and compares them with what the node stores. It repairs nothing.

Each difference is a line "DIFFERS PATH: PROBLEM". A line that starts with "note" is harmless, such as a leftover from a
crash. The exit code is 0 if nothing differs, 1 if something does, and 2 if the directory is in use.`,
		Example: "  quorate node check --config /var/lib/quorate/quorate.json",
	}
	cmd.Flags().StringVar(&config, "config", "", configHelp)
	return cli.Command(cli.Require(cmd, "config"), func(*cobra.Command, []string) (*cli.Summary, error) {
		c, err := member.ReadConfig(config)
		if err != nil {
			return nil, err
		}
		start := time.Now()
		findings, sum, err := recovery.CheckData(c)
		if err != nil {
			return nil, input.Usage(err)
		}
		return describeCheck(c.Name(), findings, sum, time.Since(start)), cli.NoIf(fsck.Differs(findings))
	}, cli.ShowSummary)
}

// describeCheck describes a node's data, and the differences in it.
func describeCheck(name string, findings []fsck.Finding, s fsck.Summary, took time.Duration) *cli.Summary {
	result := map[string]any{"ok": !fsck.Differs(findings), "member": name, "height": s.Height, "size": s.Size,
		"root": fmt.Sprintf("%x", s.Root), "certificates": s.Certificates, "records": s.Records}
	shown := cli.Summarise(result, "%s: height %d, %d log entries, %d certificates, %d records compared",
		name, s.Height, s.Size, s.Certificates, s.Records)
	listed := []map[string]any{}
	differences := 0
	for _, f := range findings {
		listed = append(listed, map[string]any{"path": f.Path, "problem": f.What, "harmless": f.Note})
		shown.Add("%s", f)
		if !f.Note {
			differences++
		}
	}
	result["findings"] = listed
	if differences == 0 {
		return shown.Add("nothing differs (%.1f s)", took.Seconds())
	}
	shown.Add("%d differ (%.1f s)", differences, took.Seconds())
	return shown.Add(`To recover, see docs/guides/member/operations.md, "The data is damaged".`)
}
