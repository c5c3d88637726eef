package serve

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"iter"
	"os"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/daemon/admin"
	"github.com/quorate-pki/quorate/daemon/audittrail"
	"github.com/quorate-pki/quorate/internal/durable"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/programs/cli/admincmd"
	"github.com/quorate-pki/quorate/programs/operator"
)

func newAudit() *cobra.Command {
	return cli.Noun("audit", "Search, export and verify a service's audit trail", newAuditList(), newAuditExport(),
		newAuditVerify())
}

func newAuditList() *cobra.Command {
	var in operator.AuditSearch
	cmd := &cobra.Command{
		Use:   "list",
		Short: "Search the audit trail",
		Long: `List the changes in the audit trail, oldest first, each with its result. --actor, --action and --target
match their whole field, or its beginning if they end with ":" or ".". An actor or a target needs no prefix such as
"person:". A time is a date, a time in RFC 3339, or a time from now such as -24h. The command needs the role audit.`,
		Example: "  quorate serve audit list --actor admin: --since -24h",
	}
	flags := cmd.Flags()
	flags.StringVar(&in.Actor, "actor", "", "who acted, such as admin:alice or device:")
	flags.StringVar(&in.Action, "action", "", "what they did, such as certificate.revoke")
	flags.StringVar(&in.Target, "target", "", "what they acted on, such as a DID or a serial number")
	flags.BoolVar(&in.Failed, "failed", false, "list only refusals and failures")
	flags.BoolVar(&in.All, "all", false, "include the reads, and every step of a change")
	cli.TimeFlag(cmd, &in.Since, "since", "list records from this time on")
	cli.TimeFlag(cmd, &in.Until, "until", "list records before this time")
	return admincmd.List(cmd, operator.AuditListPath, &in, []string{
		"TIME", "ACTOR", "ACTION", "TARGET", "RESULT", "DETAIL",
	},
		func(r audittrail.Record) []any {
			return []any{r.Time.Format(time.RFC3339), r.Actor, r.Action, r.Target, r.Result, r.Detail}
		})
}

// fetchTrail returns the header and the records of a running service's trail. It holds one page at a time.
func fetchTrail(
	ctx context.Context, api *admin.Client,
) (audittrail.Header, iter.Seq2[audittrail.Record, error], error) {
	h, err := admin.Post[audittrail.Header](ctx, api, operator.AuditStatusPath, nil)
	if err != nil {
		return h, nil, err
	}
	return h, admin.Items[audittrail.Record](ctx, api, operator.AuditExportPath, new(admin.PageRequest)), nil
}

func newAuditExport() *cobra.Command {
	type exported struct {
		File    string `json:"file"`
		Records int    `json:"records"`
	}
	return cli.AdminCommand(&cobra.Command{
		Use:   "export FILE",
		Short: "Write the whole audit trail to a file",
		Long: `Write the whole audit trail to a file, as JSON Lines. An auditor can check the file with "quorate
serve audit verify", and needs no access to the service. The command needs the role audit.`,
		Example: "  quorate serve audit export trail.jsonl",
		Args:    cobra.ExactArgs(1),
	}, func(ctx context.Context, api *admin.Client, args []string) (exported, error) {
		out := exported{File: args[0]}
		h, records, err := fetchTrail(ctx, api)
		if err != nil {
			return out, err
		}
		err = durable.Write(out.File, 0o600, func(file io.Writer) error {
			w := bufio.NewWriter(file) // Flush returns the first error of a write.
			lines := json.NewEncoder(w)
			_ = lines.Encode(h)
			for r, err := range records {
				if err != nil {
					return err
				}
				_ = lines.Encode(r)
				out.Records++
			}
			return w.Flush()
		})
		return out, err
	}, cli.Line(func(e exported) string {
		return fmt.Sprintf("wrote %s to %s", cli.Count(e.Records, "record"), e.File)
	}))
}

func newAuditVerify() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "verify [FILE]",
		Short: "Verify the audit trail against the ledger",
		Long: `Check an export, or else the trail of a running service, against its anchors on the ledger. The
command trusts only the trust policy. It exits with 1 if a record was edited, or removed before the end of its
retention. It lists the gaps that the operator has accepted after a restore, but they do not change the exit code.
If the organisation has come from another ledger, --archive also checks the anchors from before uniting.`,
		Example: "  quorate serve audit verify trail.jsonl --node https://node.example --policy policy",
		Args:    cobra.MaximumNArgs(1),
	}
	var svc cli.Service
	svc.Flags(cmd)
	archive := cmd.Flags().String("archive", "", "directory with the anchors from before uniting, such as DIR/archive")
	return cli.Query(cmd, new(cli.Remote),
		func(cmd *cobra.Command, c *client.Client, args []string) (report *audittrail.Report, err error) {
			anchors := anchorSource{c, *archive}
			if len(args) == 1 {
				report, err = verifyExport(cmd.Context(), anchors, args[0])
			} else {
				report, err = verifyService(cmd.Context(), anchors, &svc)
			}
			if err != nil {
				return nil, err
			}
			return report, cli.AfterResult(report.Err())
		}, printReport)
}

// An anchorSource is a ledger, and perhaps the archive of the ledger before it.
type anchorSource struct {
	client  *client.Client
	archive string
}

func (s anchorSource) of(h audittrail.Header) audittrail.Ledger {
	l := audittrail.Connection{Client: s.client, Organisation: h.Organisation, Trail: h.Trail}
	if s.archive != "" {
		return audittrail.Archived{Ledger: l, Dir: s.archive}
	}
	return l
}

func verifyExport(ctx context.Context, anchors anchorSource, path string) (*audittrail.Report, error) {
	file, err := os.Open(path)
	if err != nil {
		return nil, input.Usage(err)
	}
	defer file.Close()
	h, records, err := audittrail.ReadExport(file)
	if err != nil {
		return nil, err
	}
	return audittrail.Verify(ctx, anchors.of(h), h, records)
}

func verifyService(ctx context.Context, anchors anchorSource, svc *cli.Service) (*audittrail.Report, error) {
	api, err := svc.Client()
	if err != nil {
		return nil, err
	}
	h, records, err := fetchTrail(ctx, api)
	if err != nil {
		return nil, err
	}
	// The records are fetched after this, so they must include all that is anchored now, whatever the service says.
	latest, err := anchors.of(h).Latest(ctx)
	if err != nil {
		return nil, err
	}
	h.Anchor = latest.Number
	return audittrail.Verify(ctx, anchors.of(h), h, records)
}

func printReport(w io.Writer, r *audittrail.Report) error {
	cli.PrintLine(w, "trail %s/%s has %s, of which %d are not anchored yet",
		r.Organisation, r.Trail, cli.Count(int(r.Records), "record"),
		r.Unanchored)
	if !r.ExpiredAt.IsZero() {
		cli.PrintLine(w, "records up to %s are past their retention, and may be absent",
			r.ExpiredAt.Format(time.RFC3339))
	}
	if r.Later > 0 {
		cli.PrintLine(w, "the export does not cover the ledger's last %s", cli.Count(r.Later, "anchor"))
	}
	if r.LacksArchive {
		cli.PrintLine(w, "the trail came from another ledger; give --archive to check its earlier anchors, which also account for purged records")
	}
	for _, gap := range r.Gaps {
		cli.PrintLine(w, "accepted gap: a restore lost %s in the period %s",
			cli.Count(int(gap.Lost), "anchored record"), gap.Period)
	}
	for _, problem := range r.Problems {
		cli.PrintLine(w, "BROKEN: %s", problem)
	}
	if r.Err() == nil {
		cli.PrintLine(w, "verified up to the anchor of %s", r.AnchoredAt.Format(time.RFC3339))
	}
	return nil
}
