package rely

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/wire"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/verify"
)

func newHistory() *cobra.Command {
	var org string
	var maxAge time.Duration
	cmd := &cobra.Command{
		Use:   "history --node URL --policy FILE [--org ORG] [--json] [--max-age 10m] CERT",
		Short: "Show the verified history of a device",
		Long: `Show every certificate of a device and its status, and every transfer, activation, rekey, return and retirement.

` + cli.DeviceNameHelp + `
With --org, the argument is only the serial or instance id.

The command verifies each log entry by its receipt and each status by its proof. Each lifecycle event refers to the
previous one, so a node cannot omit an event in between. The command cannot verify that there is no later event. With
--json it prints the verified response of GET /v1/<channel>/history/<device>.

Exit code 0: the device has a good certificate; 1: it has none; 3: the device is unknown, or the answer is too old.`,
		Example: `  quorate history --node http://127.0.0.1:8440 --policy q/policy dev1/cert.pem
  quorate history --node http://127.0.0.1:8440 --policy q/policy acme-cells/ACME-000001`,
		Args: cobra.ExactArgs(1),
	}
	f := cmd.Flags()
	f.StringVar(&org, "org", "", "short name of the device's owner; the argument is then a serial")
	f.DurationVar(&maxAge, "max-age", DefaultMaxAge, maxAgeHelp)
	return cli.Query(cmd, new(cli.Remote), func(cmd *cobra.Command, c *client.Client, a []string) (shownHistory, error) {
		l, err := historyOf(cmd.Context(), c, a[0], org)
		if err != nil {
			return shownHistory{}, err
		}
		good := false
		for i, s := range l.Certificates {
			good = good || s.Status == ledger.Good && valid(l, i) == nil
		}
		return shownHistory{l}, cmp.Or(cli.AfterResult(l.Fresh(time.Now(), maxAge)), cli.NoIf(!good))
	}, printHistory)
}

// historyOf returns the history of the device that arg names. If org is not empty, arg is a serial.
func historyOf(ctx context.Context, c *client.Client, arg, org string) (*client.VerifiedHistory, error) {
	switch names := (&cli.Resolver{Client: c}); {
	case org != "":
		return names.BySerial(ctx, org, arg)
	case cli.IsDeviceName(arg):
		return names.Device(ctx, arg)
	}
	if _, err := os.Stat(arg); err != nil {
		return nil, input.Usage(fmt.Errorf("%w; name a device as ORG/SERIAL", err))
	}
	der, err := input.ReadCertificate(arg)
	if err != nil {
		return nil, err
	}
	cert, err := profile.Read(der)
	if err != nil {
		return nil, err
	}
	if cert.Issued() { // An operator certificate may have a different key from its device.
		f, err := c.Find(ctx, der)
		if err == nil && f.Profile == ledger.OperatorProfile {
			if f.Effects.Device == nil {
				return nil, input.Usage(fmt.Errorf("%s is not for a device; use quorate explain", arg))
			}
			return c.History(ctx, *f.Effects.Device, f.LogIndex)
		}
	}
	history, err := cli.HistoryOfCertificate(ctx, c, der)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", arg, err)
	}
	return history, nil
}

// A shownHistory is a verified history whose JSON form is the node's response.
type shownHistory struct{ verified *client.VerifiedHistory }

func (h shownHistory) MarshalJSON() ([]byte, error) { return json.Marshal(h.verified.History) }

func printHistory(w io.Writer, h shownHistory) error {
	l := h.verified
	fmt.Fprintf(w, "device       %s of %s  %s\n", cli.DeviceName(l), l.Names[l.Owner], l.Device)
	if l.MoreLifecycle || l.MoreCertificates || l.MoreActivations {
		fmt.Fprintln(w, "             there are earlier events; these are the newest")
	}
	for _, e := range merged(l) {
		fmt.Fprintln(w, historyEvent(l, e))
	}
	for i, c := range l.History.Certificates {
		line := fmt.Sprintf("certificate  log index %d: %s as of %s", c.Publication.LogIndex, l.Certificates[i].Status, l.Certificates[i].AsOf.Format(time.RFC3339))
		if err := valid(l, i); err != nil {
			line += "; " + err.Error()
		}
		fmt.Fprintln(w, line)
	}
	for _, s := range l.OperatorCertificates {
		fmt.Fprintf(w, "operator     certificate at log index %d: %s as of %s\n", s.LogIndex, s.Status, s.AsOf.Format(time.RFC3339))
	}
	fmt.Fprintf(w, "now          %s\n", cli.DescribeCustody(l))
	return nil
}

// valid returns an error if certificate i is outside its validity period. An expired certificate still has the status
// good.
func valid(l *client.VerifiedHistory, i int) error {
	if l.Foreign() {
		return nil
	}
	return verify.Validity(cli.CertificateAt(l, i), time.Now())
}

// merged returns all entries of a history in log order.
func merged(l *client.VerifiedHistory) []wire.Event {
	byIndex := map[uint64]wire.Event{}
	add := func(events []wire.Proved) {
		for _, e := range events {
			byIndex[e.LogIndex] = e.Event
		}
	}
	add(l.Lifecycle)
	for _, c := range slices.Concat(l.History.Certificates, l.History.OperatorCertificates) {
		add([]wire.Proved{c.Publication})
		add(c.Changes)
	}
	for _, c := range l.History.Activations {
		add(c.Changes)
	}
	var out []wire.Event
	for _, index := range slices.Sorted(maps.Keys(byIndex)) {
		out = append(out, byIndex[index])
	}
	return out
}

func historyEvent(l *client.VerifiedHistory, e wire.Event) string {
	switch {
	case e.Lifecycle != nil:
		at := e.Lifecycle.Time.Format(time.RFC3339)
		return fmt.Sprintf("%-12s log index %d, %s: %s", e.Lifecycle.Step, e.LogIndex, at, describeStep(l.Names, e.Lifecycle))
	case e.Publication != nil:
		p := e.Publication
		return fmt.Sprintf("published    log index %d, %s, as %s", e.LogIndex, p.Time.Format(time.RFC3339), input.ProfileName(p.Profile))
	default:
		return strings.Join(changeLines(e, func(wire.BulkRevocationEffect) bool { return true }), "\n")
	}
}

// changeLines describes how a log entry changed a status, either directly or by those of its bulk revocations that
// wanted selects.
func changeLines(e wire.Event, wanted func(wire.BulkRevocationEffect) bool) (out []string) {
	for _, x := range e.BulkRevocations {
		if wanted(x) {
			out = append(out, fmt.Sprintf("changed      log index %d, %s: %s bulk-revoked by %s, from log index %d, reason %s", e.LogIndex, x.Time.Format(time.RFC3339), x.Scope, x.By, x.From, x.Reason))
		}
	}
	if c := e.Change; c != nil {
		out = append(out, fmt.Sprintf("changed      log index %d, %s: %s by %s, scope %s, reason %s", e.LogIndex, c.Time.Format(time.RFC3339), c.Action, c.By, c.Scope, c.Reason))
	}
	return out
}

// describeStep describes a lifecycle event. names maps organisation ids to names. An organisation that is not in it is
// shown by its id.
func describeStep(names map[string]string, x *wire.LifecycleEvent) string {
	name := func(id string) string { return cmp.Or(names[id], id) }
	out := ""
	switch x.Step {
	case "transfer":
		out = "to " + name(x.Holder)
	case "activate":
		out = "by " + name(x.Holder) + ", key proved by " + x.Possession
		if x.Possession == ledger.PossessionName(ledger.PossessionAttested) {
			out = "by " + name(x.Holder) + ", which attests that the device proved its key"
		}
		if x.Independent {
			out += ", independent of its vendor"
		}
	case "return":
		out = "to " + name(x.Holder) + ", its owner, by " + x.By
	case "retire":
		out = "by " + x.By
	case "rekey":
		out = "to key " + x.NewKey + " by " + x.By
		if x.OldKey && x.By != ledger.BySelf.String() {
			out += " and the old key"
		}
	}
	if x.Evidence != "" {
		out += ", evidence " + x.Evidence
	}
	return out
}
