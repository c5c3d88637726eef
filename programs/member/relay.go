package member

import (
	"context"
	"time"

	"github.com/quorate-pki/quorate/client/relay"
	"github.com/quorate-pki/quorate/daemon"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
)

const (
	relayInterval = 5 * time.Second
	relayTimeout  = time.Minute // for one node of the main channel in one round
)

// relayProofs keeps the imported devices of an additional channel current, until ctx ends. Each round starts at another
// node of the main channel, so a node that withholds a revocation delays it by one round.
func (m *Member) relayProofs(ctx context.Context) {
	round := 0
	sources := m.cfg.MainNodes
	daemon.Every(ctx, m.cfg.Log, "relay the main channel's proofs",
		relayInterval, func(ctx context.Context) (err error) {
			round++
			for i := range sources {
				if err = m.relayFrom(ctx, sources[(round+i)%len(sources)]); err == nil {
					break
				}
			}
			return err
		})
}

// relayFrom runs one round, and signs with the member's block key.
func (m *Member) relayFrom(ctx context.Context, main record.Reader) error {
	ctx, cancel := context.WithTimeout(ctx, relayTimeout)
	defer cancel()
	row, err := rowNow(ctx, m.Node, m.Name)
	if err != nil {
		return err
	}
	if row == nil {
		return nil
	}
	key, err := m.cfg.Keys.keyIn(row, ledger.KeyBlock)
	if err != nil {
		return err
	}
	signer, err := ledger.NewSigner(key, row.Keys[ledger.KeyBlock])
	if err != nil {
		return err
	}
	return relay.Round(ctx, main, m.signing, signer, m.cfg.Now())
}
