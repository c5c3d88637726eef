package device

import (
	"encoding/csv"
	"fmt"
	"io"
	"net/url"
	"strconv"
	"time"

	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/console"
	"github.com/quorate-pki/quorate/internal/spreadsheet"
	"github.com/quorate-pki/quorate/programs/cli"
)

// export writes every page of a device list to a CSV file. The file gets its name only when it is complete.
func export(
	path string, query url.Values, fetch func(url.Values) (*console.Inventory, error), notes io.Writer,
) (*listed, error) {
	result := &listed{File: path}
	query.Set("limit", strconv.Itoa(console.MaxInventoryPage))
	return result, input.WriteThrough(path, func(w io.Writer) error {
		rows := csv.NewWriter(w) // Its method Error reports a failed write.
		_ = rows.Write([]string{
			"serial", "vendor", "holder", "status", "algorithm", "batch", "published", "expires", "log_index",
		})
		for {
			page, err := fetch(query)
			if err != nil {
				return err
			}
			for _, d := range page.Devices {
				_ = rows.Write(spreadsheet.Escape(d.Serial, d.Vendor, d.Holder, string(d.Status), d.Algorithm, d.Batch,
					d.Published.Format(time.RFC3339), d.Expires.Format(time.RFC3339), fmt.Sprint(d.LogIndex)))
			}
			result.Exported += len(page.Devices)
			if progress, ok := notes.(cli.ProgressWriter); ok {
				progress.Progress(result.Exported, int(max(page.Total, 0)))
			}
			rows.Flush()
			if page.Next == 0 || rows.Error() != nil {
				noteLag(notes, page)
				return rows.Error()
			}
			query.Set("before", fmt.Sprint(page.Next))
		}
	})
}
