package serve

import (
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/daemon/admin"
	"github.com/quorate-pki/quorate/identity/callout"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/programs/cli/admincmd"
	"github.com/quorate-pki/quorate/programs/operator/persons"
)

func newWebhook() *cobra.Command {
	list := admincmd.List(&cobra.Command{Use: "list", Short: "List the events that the webhook has yet to accept",
		Example: "  quorate serve webhook list"}, persons.WebhookPath+"list", new(admin.PageRequest),
		[]string{"ID", "TYPE", "CREATED", "ATTEMPTS", "NEXT ATTEMPT", "LAST ERROR"}, func(d callout.Delivery) []any {
			return []any{
				d.ID, d.Type, d.CreatedAt.UTC().Format(time.RFC3339), d.Attempts,
				d.NextAttempt.UTC().Format(time.RFC3339), d.LastError,
			}
		})
	var r persons.WebhookRotation
	var overlap time.Duration
	rotate := admincmd.Call(&cobra.Command{
		Use:   "rotate [--overlap DURATION]",
		Short: "Print a new secret for the webhook and the call-outs",
		Long: `Create the secret with which your systems verify the service's requests, and print it. It is shown
only once. The earlier secrets also sign until the overlap ends. After a leak, pass --overlap 0.`,
		Example: "  quorate serve webhook rotate",
	}, persons.WebhookPath+"rotate", &r, func([]string) error {
		if overlap < 0 || overlap > callout.MaxOverlap {
			return input.Usage(fmt.Errorf("--overlap is %v, but must be from 0 to %v", overlap, callout.MaxOverlap))
		}
		r.Overlap = uint32(overlap.Seconds())
		return nil
	}, cli.Line(func(s persons.WebhookSecret) string { return s.Secret }))
	rotate.Flags().DurationVar(&overlap, "overlap", 24*time.Hour, "how long the earlier secrets still sign")
	return cli.Noun("webhook", "The webhook that delivers links and notices to subscribers", list, rotate)
}
