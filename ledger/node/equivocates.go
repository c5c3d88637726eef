//go:build equivocates

package node

import (
	"context"
	"net"
	"os"
	"strings"

	"github.com/quorate-pki/quorate/ledger/ledgertest/dishonest"
)

// applyBuildTags makes this member equivocate. If it leads log 0 and the file DIR.victims exists next to its directory,
// it sends the members named in that file a different block than the rest, once. Only
// e2e/scripts/testdata/script/sealed.txtar uses this build.
func applyBuildTags(cfg Config) Config {
	leader := dishonest.NewLeader(cfg.BlockKey, func() []string {
		names, _ := os.ReadFile(cfg.Dir + ".victims") // without the file, the member is honest
		return strings.Fields(string(names))
	})
	cfg.dial = func(log uint64, dial dialFunc) dialFunc {
		return func(ctx context.Context, member string) (net.Conn, error) {
			conn, err := dial(ctx, member)
			if err != nil {
				return nil, err
			}
			if log > 0 {
				return conn, nil
			}
			return leader.To(member, conn), nil
		}
	}
	return cfg
}
