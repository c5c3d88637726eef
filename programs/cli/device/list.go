package device

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/console"
	"github.com/quorate-pki/quorate/console/index"
	"github.com/quorate-pki/quorate/internal/failover"
	"github.com/quorate-pki/quorate/internal/problem"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/reason"
)

const (
	listTimeout  = 20 * time.Second // for each node
	maxListBytes = 4 << 20
)

func newList() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "list [--by-batch | --out FILE] [SERIAL]",
		Short: "List devices by serial, vendor, holder, batch, status, algorithm or expiry",
		Long: `List the devices on the ledger, newest first. A device is listed if it matches all filters. With SERIAL,
list those whose serial starts with it, in order of serial.

The list is reported by the node and is not verified. It comes from the index of the node's web console, which can be
behind the log. Use "quorate cert status" to verify the status of a device.

The command prints one page. If there are more, it prints the value of --before-index that selects the next page.
--out writes all pages to a CSV file instead, which "quorate batch revoke" and "transfer" take with --csv.`,
		Example: `  quorate device list --vendor acme-cells --status revoked
  quorate device list --holder op-one --expires-before 2030-01-01 --json
  quorate device list --out devices.csv ACME-0001
  quorate device list --by-batch --vendor acme-cells`,
		Args: cobra.MaximumNArgs(1),
	}
	var remote cli.Remote
	flags := cmd.Flags()
	flags.String("vendor", "", "name of the organisation that published the devices")
	flags.String("holder", "", "name of the organisation that holds the devices")
	flags.String("batch", "", "id of the batch that the devices were published in")
	flags.String("status", "", "good, suspended, revoked, retired or expired")
	flags.String("algorithm", "", "algorithm of the devices' current keys, such as P-256 or ML-DSA-44")
	cli.TimeFlag(cmd, new(time.Time), "expires-after",
		"earliest expiry, as a UTC date such as 2030-01-31 or an RFC 3339 time")
	cli.TimeFlag(cmd, new(time.Time), "expires-before", "list only devices that expire before this date or time")
	flags.String("match", "", "start of the batch id, or of the UTC date of publication or expiry, such as 2030-01")
	flags.Int("limit", 50, fmt.Sprintf("devices on a page, at most %d", console.MaxInventoryPage))
	flags.Uint64("before-index", 0, "continue the list after the item at this log index")
	byBatch := flags.Bool("by-batch", false, "list the batches of a vendor or a holder, in place of their devices")
	out := flags.String("out", "", "write all matching devices to this CSV file")
	return cli.Query(cmd, &remote, func(cmd *cobra.Command, c *client.Client, args []string) (*listed, error) {
		query := url.Values{"before": {flags.Lookup("before-index").Value.String()}, "serial": args}
		for _, name := range []string{
			"vendor", "holder", "batch", "status", "algorithm", "expires-after", "expires-before", "match", "limit",
			"by-batch",
		} {
			query.Set(name, flags.Lookup(name).Value.String())
		}
		nodes := c.Nodes().URLs()
		if *out != "" { // A recall can take its serials from the file, so no announced node may write it.
			nodes = c.Nodes().Configured()
		}
		fetch := func(query url.Values) (*console.Inventory, error) {
			path := console.InventoryPath(c.Name()) + "?" + query.Encode()
			page, err := fetchInventory(cmd.Context(), c.HTTP(), nodes, path)
			if err != nil && len(nodes) < len(c.Nodes().URLs()) {
				return nil, fmt.Errorf("%w: %w; only a configured node may write --out, so name a running one that you trust with --node", client.ErrNoNode, err)
			}
			return page, err
		}
		switch {
		case *out != "" && *byBatch:
			return nil, input.Usage(errors.New("give either --out or --by-batch"))
		case *out != "":
			return export(*out, query, fetch, cmd.ErrOrStderr())
		}
		page, err := fetch(query)
		if err != nil {
			return nil, err
		}
		return &listed{Inventory: page}, nil
	}, func(w io.Writer, l *listed) error {
		if l.Inventory == nil {
			cli.PrintLine(w, "%s  %s", l.File, cli.Count(l.Exported, "device"))
			return nil
		}
		return printInventory(w, cmd.ErrOrStderr(), l.Inventory, *byBatch)
	})
}

// listed is the result of "device list": one page, or the file that has all pages.
type listed struct {
	*console.Inventory
	File     string `json:"file,omitempty"`
	Exported int    `json:"exported,omitempty"`
}

// fetchInventory returns the answer of the first node that has one.
func fetchInventory(ctx context.Context, h *http.Client, nodes []string, path string) (*console.Inventory, error) {
	var errs []error
	for a := range failover.Ask(ctx, failover.New(len(nodes), 0),
		0, func(ctx context.Context, node int) (*console.Inventory, error) {
			return inventoryAt(ctx, h, strings.TrimRight(nodes[node], "/")+path)
		}) {
		if a.Err == nil {
			return a.Value, nil
		}
		if code, _ := reason.CodeOf(a.Err); code == reason.BadFilter {
			return nil, input.Usage(a.Err)
		}
		errs = append(errs, fmt.Errorf("%s: %w", client.RedactURL(nodes[a.Node]), a.Err))
	}
	return nil, errors.Join(errs...)
}

func inventoryAt(ctx context.Context, h *http.Client, address string) (*console.Inventory, error) {
	ctx, cancel := context.WithTimeout(ctx, listTimeout)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, address, nil)
	if err != nil {
		return nil, err
	}
	resp, err := h.Do(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return nil, problem.Read(resp)
	}
	page := new(console.Inventory)
	if err := json.NewDecoder(io.LimitReader(resp.Body, maxListBytes)).Decode(page); err != nil {
		return nil, fmt.Errorf("reading the device list: %w", err)
	}
	return page, nil
}

// printInventory prints the table to out, and what else the user should know to notes.
func printInventory(out, notes io.Writer, page *console.Inventory, byBatch bool) error {
	table := cli.NewTable("VENDOR", "SERIAL", "STATUS", "HOLDER", "ALGORITHM", "EXPIRES", "LOG INDEX", "BATCH")
	for _, d := range page.Devices {
		table.Add(d.Vendor, d.Serial, d.Status, d.Holder, d.Algorithm, d.Expires.Format(time.DateOnly),
			d.LogIndex, d.Batch)
	}
	shown := fmt.Sprintf("%d of %d matching devices", len(page.Devices), page.Total)
	if byBatch {
		table = cli.NewTable("BATCH", "VENDOR", "CERTIFICATES", "REVOKED", "HOLDERS", "PUBLISHED")
		shown = "batches"
		for _, b := range page.Batches {
			table.Add(b.Batch, b.Vendor, b.Certificates, b.Revoked,
				strings.Join(slices.Sorted(maps.Keys(b.Holders)), ","), b.Published.Format(time.DateOnly))
		}
	} else if page.Total == index.Uncounted {
		shown = cli.Count(len(page.Devices), "matching device")
	}
	if err := table.Print(out); err != nil {
		return err
	}
	fmt.Fprintf(notes, "Showing %s, as reported by the node and not verified.\n", shown)
	for _, name := range slices.Sorted(maps.Keys(page.Algorithms)) {
		fmt.Fprintf(notes, "Matching devices with %s keys: %d.\n", name, page.Algorithms[name])
	}
	if page.Next != 0 {
		fmt.Fprintln(notes, "For the next page, add --before-index", page.Next)
	}
	noteLag(notes, page)
	return nil
}

func noteLag(notes io.Writer, page *console.Inventory) {
	if page.Behind > 0 {
		fmt.Fprintf(notes, "The node's index is %d log entries behind, so recent changes may be missing.\n",
			page.Behind)
	}
}
