package demo

import (
	"context"
	"encoding/json"
	"fmt"
	"time"

	"github.com/quorate-pki/quorate/console"
	"github.com/quorate-pki/quorate/internal/cli"
)

// listRevoked asks a node's console for the revoked devices. The console's index follows the log in the background, so
// listRevoked waits until the index has the revocation.
func (d *demo) listRevoked() (string, error) {
	ctx, cancel := context.WithTimeout(d.ctx, time.Minute)
	defer cancel()
	for {
		data, _, err := cli.FetchPage(ctx, d.client.HTTP(), d.members[0].URL, console.InventoryPath(d.client.Name())+"?status=revoked", 1<<20)
		if err != nil {
			return "", fmt.Errorf("waiting for the console to list the revoked device: %w", err)
		}
		var page console.Inventory
		if json.Unmarshal(data, &page) == nil && len(page.Devices) > 0 {
			return fmt.Sprintf("%s, held by %s", page.Devices[0].Serial, page.Devices[0].Holder), nil
		}
		time.Sleep(50 * time.Millisecond)
	}
}
