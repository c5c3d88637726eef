package node

import (
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/ledger/fsck"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/programs/memberdir"
)

func newCheck() *cobra.Command {
	var config string
	cmd := &cobra.Command{
		Use:   "check DIR | --config FILE",
		Short: "Check the stored data of a stopped consortium or member",
		Long: `Check the directory of quorate up, or with --config the data of one member. Stop the nodes first. The
command validates every block again, rebuilds the state and the hash tiles from the log, and compares them with what
each node stores. For a directory, it also compares the keys, the trust policy and the responder certificates with
the genesis block. It repairs nothing.

Each difference is a line "DIFFERS PATH: PROBLEM". A line that starts with "note" is harmless, such as a leftover from a
crash or an extra key. The exit code is 0 if nothing differs, 1 if something does, and 2 if the directory is in use.`,
		Example: "  quorate node check /tmp/q\n  quorate node check --config /var/lib/quorate/node.json",
		Args:    cobra.MaximumNArgs(1),
	}
	cmd.Flags().StringVar(&config, "config", "", configHelp)
	return cli.Command(cmd, func(cmd *cobra.Command, a []string) (*cli.Summary, error) {
		if (len(a) == 1) == (config != "") {
			return nil, input.Usage(errors.New("give either a directory or --config"))
		}
		start, f := time.Now(), &memberdir.DirectoryCheck{}
		check := func() error { return f.CheckMember(config) }
		if config == "" {
			f.Dir, check = filepath.Clean(a[0]), f.Check
		}
		if err := check(); err != nil {
			return nil, input.Usage(err)
		}
		shown, differs := describeCheck(f, time.Since(start)), fsck.Differs(f.Findings)
		if differs && config != "" {
			shown.Add(`The other members have all final data. To recover, see docs/guides/member/operations.md, ` +
				`"The data is damaged"`)
		}
		return shown, cli.NoIf(differs)
	}, cli.ShowSummary)
}

// describeCheck describes the differences, and the data of each node.
func describeCheck(f *memberdir.DirectoryCheck, took time.Duration) *cli.Summary {
	var lines []string
	findings, nodes, differences := []map[string]any{}, []map[string]any{}, 0
	for _, x := range f.Findings {
		findings, lines = append(findings, map[string]any{"path": x.Path, "problem": x.What, "harmless": x.Note}),
			append(lines, x.String())
		if !x.Note {
			differences++
		}
	}
	for i, s := range f.Sums {
		name := f.Nodes[i]
		node := map[string]any{"member": name, "height": s.Height, "size": s.Size,
			"certificates": s.Certificates, "records": s.Records}
		line := fmt.Sprintf("%s: height %d, %d log entries, %d certificates, %d records compared",
			name, s.Height, s.Size, s.Certificates, s.Records)
		nodes, lines = append(nodes, node), append(lines, line)
	}
	total := "nothing differs"
	if differences > 0 {
		total = fmt.Sprint(differences, " differ")
	}
	lines = append(lines, fmt.Sprintf("%s (%.1f s)", total, took.Seconds()))
	shown := cli.Summarise(map[string]any{"ok": differences == 0, "findings": findings, "nodes": nodes}, "%s", lines[0])
	for _, line := range lines[1:] {
		shown.Add("%s", line)
	}
	return shown
}
