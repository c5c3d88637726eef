package main

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/console"
	"github.com/quorate-pki/quorate/internal/outbound"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/programs/member"
)

const (
	consoleLimit   = 200 * time.Millisecond // for one page
	consoleChanged = 60                     // devices that are suspended or transferred one by one
)

type consoleBench struct {
	bench
	samples int
	web     *http.Client // follows the redirects of a search
	oldest  [][]byte     // the first certificates
	base    string       // the URL of the console
}

func newBenchConsole() *cobra.Command {
	b := &consoleBench{bench: bench{members: 1, console: true},
		web: outbound.New(outbound.Config{Policy: outbound.Loopback(), MaxBody: maxBody,
			Redirect: func(*http.Request, []*http.Request) error { return nil }})}
	b.filled = func(ders [][]byte) error {
		b.oldest = append(b.oldest, ders[:min(len(ders), consoleChanged-len(b.oldest))]...)
		return nil
	}
	cmd := b.command(b.onConsortium(b.run), &cobra.Command{
		Use:   "console [--certs 1000000] [--json]",
		Short: "Measure the web console's pages against a limit of 200 ms",
		Long: `Run a consortium of one member, and measure how long its console takes to serve each kind of page over
HTTP.

The benchmark first builds a real log with --certs P-256 certificates of one vendor, as "quorate-bench publish" does. It
skips only the verification of their signatures. It then starts the node, suspends 30 of the oldest devices, transfers
30 others to an operator, and bulk-revokes the newest tenth. The node's own indexer builds the index from that log.

The pages are measured once the index has caught up. The result for a page is its slowest sample, and that includes the
first request. A ratio below 1 meets the limit. A million certificates need about 2 GB of disk and 4 GB of memory.`,
		Example: "  quorate-bench console\n  quorate-bench console --certs 10000 --json",
	})
	cmd.count(&b.preload, "certs", 1_000_000, 100, 20_000_000, "certificates in the log")
	cmd.count(&b.samples, "samples", 10, 1, 10_000, "requests for each page")
	return cmd.Command
}

type consoleFigures struct {
	Certificates    int           `json:"certificates"`
	IndexingSeconds float64       `json:"indexing_seconds"` // from the node's start until the index has caught up
	IndexMiB        float64       `json:"index_mib"`
	LimitMS         float64       `json:"limit_ms"`
	Ratio           float64       `json:"ratio"` // of the slowest page
	Pages           []consolePage `json:"pages"`
}

type consolePage struct {
	Name      string  `json:"name"`
	MedianMS  float64 `json:"median_ms"`
	SlowestMS float64 `json:"slowest_ms"`
	Ratio     float64 `json:"ratio"` // slowest / limit
}

func (r *consoleFigures) table(w table) {
	fmt.Fprintln(w, "PAGE\tMEDIAN\tSLOWEST\tRATIO")
	for _, p := range r.Pages {
		fmt.Fprintf(w, "%s\t%.1f ms\t%.1f ms\t%.2f\n", p.Name, p.MedianMS, p.SlowestMS, p.Ratio)
	}
	fmt.Fprintf(w, "\nWith %d certificates, the slowest page takes %.0f%% of the limit of %.0f ms. Indexing took %.0f s and %.0f MiB.\n",
		r.Certificates, 100*r.Ratio, r.LimitMS, r.IndexingSeconds, r.IndexMiB)
}

func (b *consoleBench) run() (_ figures, err error) {
	started := time.Now()
	b.base = b.running[0].URL + console.Prefix + "/" + b.consortium.Set.Channel
	if err := b.changeDevices(); err != nil {
		return nil, err
	}
	b.logf("waiting for the index")
	if err := b.awaitIndex(); err != nil {
		return nil, err
	}
	r := &consoleFigures{
		Certificates:    b.preload,
		IndexingSeconds: time.Since(started).Seconds(),
		LimitMS:         consoleLimit.Seconds() * 1000,
	}
	info, err := os.Stat(filepath.Join(b.data(b.running[0].Name), member.ConsoleDir, "index.db"))
	if err != nil {
		return nil, err
	}
	r.IndexMiB = float64(info.Size()) / (1 << 20)
	for _, page := range b.pages() {
		p, err := b.measure(page[0], page[1])
		if err != nil {
			return nil, err
		}
		r.Pages, r.Ratio = append(r.Pages, p), max(r.Ratio, p.Ratio)
	}
	return r, nil
}

// changeDevices gives the filters something rare to find at the far end of the list.
func (b *consoleBench) changeDevices() error {
	vendor, err := b.adminKeys("acme-cells")
	if err != nil {
		return err
	}
	both, err := b.adminKeys("acme-cells", "op-one")
	if err != nil {
		return err
	}
	org, err := b.clients[0].Registry().Organisation(b.ctx, "op-one")
	if err != nil {
		return err
	}
	to := org.ID
	for i, der := range b.oldest {
		d, err := b.clients[0].DeviceOf(b.ctx, der)
		if err == nil && i%2 == 0 {
			err = b.operate(vendor, ledger.EncodeBody(ledger.OpStatus, ledger.StatusChange{
				Action: ledger.Suspend,
				Scope:  ledger.ScopeKey,
				Target: d.Key,
				Reason: ledger.CertificateHold,
			}))
		} else if err == nil {
			err = b.operate(both,
				ledger.EncodeBody(ledger.OpTransfer, ledger.Transfer{Target: d.Key, Previous: d.LastEvent, To: to}))
		}
		if err != nil {
			return err
		}
	}
	line := b.signer.KeyID()
	return b.operate(vendor, ledger.EncodeBody(ledger.OpBulkRevocation, ledger.BulkRevocation{
		Scope:  ledger.ScopeLineKey,
		Target: line[:],
		From:   uint64(b.preload) * 9 / 10,
	}))
}

// awaitIndex waits until the index has caught up, and checks that it has every device.
func (b *consoleBench) awaitIndex() error {
	var list console.Inventory
	err := poll(b.ctx, 250*time.Millisecond, func() (bool, error) {
		list = console.Inventory{}
		// It fails while the index starts.
		body, err := outbound.Get(b.ctx, b.web, b.base+"/devices.json?limit=1", maxBody)
		return err == nil && json.Unmarshal(body, &list) == nil && list.Behind == 0, nil
	})
	if err == nil && list.Total != int64(b.preload) {
		return fmt.Errorf("the index has %d devices, not %d", list.Total, b.preload)
	}
	return err
}

// pages returns the name and the path of each page to measure.
func (b *consoleBench) pages() [][2]string {
	serial := fmt.Sprintf("ACME-%08d", b.preload/2)
	search := func(text string) string { return "/search?q=" + url.QueryEscape(text) }
	return [][2]string{
		{"overview", "/"},
		{"overview, one year", "/?span=year"},
		{"log", "/entries"},
		{"devices", "/devices"},
		{"devices, a page in the middle", fmt.Sprint("/devices?before=", b.preload/2)},
		{"devices by vendor and status", "/devices?vendor=acme-cells&status=good"},
		{"devices, revoked", "/devices?status=revoked"},
		{"devices, suspended", "/devices?status=suspended"},
		{"devices by holder", "/devices?holder=op-one"},
		{"devices by expiry, no match", "/devices?expires-before=2001-01-01"},
		{"devices as JSON, 1,000 rows", "/devices.json?limit=1000"},
		{"search by prefix", search("acme-0")},
		{"search by serial, and the device", search(serial)},
		{"search by DNS name, and the device", search(serial + ".acme-cells.example")},
		{"search by DID, and the device",
			search("did:quorate:" + b.consortium.Set.Consortium + ":device:acme-cells:" + serial)},
		{"search by log index, and the entry", search(fmt.Sprint(b.preload / 3))},
		{"search by certificate, and the device", search(string(ca.EncodeCertificate(b.oldest[1])))},
		{"organisations", "/organisations"},
		{"organisation", "/organisations/acme-cells"},
		{"namespaces", "/namespaces"},
		{"CAs", "/cas"},
		{"batches", "/batches"},
		{"proposals", "/proposals"},
		{"contracts", "/contracts"},
		{"contract", "/contracts/endpoints"},
	}
}

func (b *consoleBench) measure(name, path string) (consolePage, error) {
	times := make([]float64, b.samples)
	for i := range times {
		began := time.Now()
		if _, err := outbound.Get(b.ctx, b.web, b.base+path, maxBody); err != nil {
			return consolePage{}, fmt.Errorf("%s: %w", name, err)
		}
		times[i] = time.Since(began).Seconds()
	}
	slowest := slices.Max(times)
	return consolePage{name, 1000 * median(times), 1000 * slowest, slowest / consoleLimit.Seconds()}, nil
}
