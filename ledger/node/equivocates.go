//go:build equivocates

package node

import (
	"context"
	"net"
	"os"
	"strings"

	"github.com/quorate-pki/quorate/ledger/ledgertest/dishonest"
)

// asBuilt makes a member that equivocates: when it leads log 0 and a file DIR.victims is beside its directory, it sends
// the members that are named there another block than the rest, once. It is there for
// e2e/scripts/testdata/script/sealed.txtar, and for nothing else.
func asBuilt(cfg Config) Config {
	leader := dishonest.NewLeader(cfg.BlockKey, func() []string {
		names, _ := os.ReadFile(cfg.Dir + ".victims") // none: it is honest
		return strings.Fields(string(names))
	})
	cfg.dial = func(log uint64, dial dialFunc) dialFunc {
		return func(ctx context.Context, member string) (net.Conn, error) {
			conn, err := dial(ctx, member)
			if err != nil || log > 0 {
				return conn, err
			}
			return leader.To(member, conn), nil
		}
	}
	return cfg
}
