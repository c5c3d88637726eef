package scenarios

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/quorate-pki/quorate/client/relay"
	"github.com/quorate-pki/quorate/client/sealedvalue"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
)

// marketGenesis describes a private channel with all organisations of a World. Only the two operators are members, so
// each can halt it. The client uses the node of op-two, which comes first.
const marketGenesis = `{"channel": "b2b", "private": true, "standard_contracts": true, "organisations": [
	{"name": "op-two", "legal_name": "Operator Two", "roles": ["member", "operator"], %[1]s},
	{"name": "op-one", "legal_name": "Operator One", "roles": ["member", "operator"], %[1]s},
	{"name": "acme-cells", "legal_name": "Acme Cells Ltd", "roles": ["vendor"], %[1]s},
	{"name": "bolt-sensors", "legal_name": "Bolt Sensors Ltd", "roles": ["vendor"], %[1]s},
	{"name": "regulator", "legal_name": "Regulator", "roles": ["regulator"], %[1]s}]}`

// OnPrivateChannel returns a story that plays another on a new private channel, whose members are op-one and op-two.
// Its devices are imported from the main channel. It needs real nodes.
func OnPrivateChannel(story func(*Stage)) func(*Stage) {
	return func(s *Stage) {
		main, ok := s.World.(*Consortium)
		if !ok {
			s.Check(errors.New("a private channel needs real nodes"))
		}
		channel, err := main.NewChannel(s.Ctx, "b2b",
			fmt.Appendf(nil, marketGenesis, `"admins": 1, "admins_needed": 1, "service_key": true`))
		s.Check(err)
		s.World = channel
		story(s)
	}
}

// MainChannel returns the channel on which devices are published: c itself, or the main channel of a private one.
func (c *Consortium) MainChannel() *Consortium {
	if c.Main != nil {
		return c.Main
	}
	return c
}

// Import has an organisation import devices of the main channel. It does nothing on the main channel itself.
func (c *Consortium) Import(ctx context.Context, org string, devices []*Device) error {
	if c.Main == nil {
		return nil
	}
	keys, err := c.Keys(org, "admin-*.key")
	if err != nil {
		return err
	}
	var certificates [][]byte
	for _, d := range devices {
		certificates = append(certificates, d.Certificate)
	}
	if _, err := relay.Import(ctx, c.Main.Client, c.Client, certificates, c.Now(), keys...); err != nil {
		return fmt.Errorf("importing devices: %w", err)
	}
	return nil
}

// relayPause is the time between two attempts to relay a status.
const relayPause = 20 * time.Millisecond

// relayUntil relays the main channel's statuses until done accepts all chunks that imported devices depend on. The
// nodes would do that within seconds, and may get there first.
func (c *Consortium) relayUntil(ctx context.Context, done func(number uint64, chunk *record.MainChunk) bool) error {
	keys, err := c.Keys("*", "service.key")
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, 2*time.Minute)
	defer cancel()
	for {
		// A refused round is no failure yet, because a node may have relayed the same statuses.
		refusal := relay.Round(ctx, c.Main.Client, c.Client, keys[0], c.Now())
		chunks, err := relay.Needed(ctx, c.Client, c.Now())
		if err != nil {
			return errors.Join(refusal, err)
		}
		current := true
		for number, chunk := range chunks {
			current = current && done(number, chunk)
		}
		if current {
			return nil
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("relaying the main channel's statuses: %w", errors.Join(refusal, ctx.Err()))
		case <-time.After(relayPause):
		}
	}
}

// refreshImports keeps the imported devices valid after the clock has jumped.
func (c *Consortium) refreshImports(ctx context.Context) error {
	// A refused call makes a block of the new time sooner than a node's heartbeat.
	for _, channel := range []*Consortium{c.Main, c} {
		l, _, err := channel.Ledger("op-one")
		if err != nil {
			return err
		}
		if _, err := l.Submit(ctx, Call{Contract: sealedvalue.Contract, Command: "store"}); err != nil {
			return err
		}
	}
	return c.relayUntil(ctx, func(_ uint64, chunk *record.MainChunk) bool {
		return ledger.MillisOf(c.Now()) < chunk.AsOf+ledger.ImportLifetime/2
	})
}

// revokeImported revokes a device on the main channel, and returns once this channel knows it.
func (c *Consortium) revokeImported(ctx context.Context, d *Device) error {
	if err := c.Main.Revoke(ctx, d); err != nil {
		return err
	}
	return c.relayUntil(ctx, func(number uint64, chunk *record.MainChunk) bool {
		return number != d.LogIndex/ledger.ChunkEntries || chunk.Statuses.Get(d.LogIndex) == ledger.Revoked
	})
}
