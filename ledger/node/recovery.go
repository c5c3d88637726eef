package node

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path"
	"time"

	"github.com/quorate-pki/quorate/internal/durable/durablefs"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/commit"
	"github.com/quorate-pki/quorate/ledger/layout"
	"github.com/quorate-pki/quorate/ledger/order"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ledger/state"
)

// This file performs the commit machine's outputs for recovering from a dishonest leader. It asks to seal a log, and
// proposes and stores the opening of the next.

const (
	reachableFor = 3 * time.Second // a peer counts as reachable for this long after its last message
	pathBlock    = "/peer/1/block/"
	blockLimit   = ledger.MaxBlock
)

// proposeOpening signs and broadcasts the opening of a log when it is this member's turn to propose it.
func (d *driver) proposeOpening(o *ledger.Opening) (commit.Input, error) {
	if o.Start.Header == d.continued.Start.Header {
		o.Reset = d.continued.reset
	}
	key := d.keyring.find(o.Key)
	if key == nil {
		return nil, fmt.Errorf("this node lacks the block key %x", o.Key[:8])
	}
	signed, err := o.Sign(key)
	if err != nil {
		return nil, fmt.Errorf("signing the opening of log %d: %w", o.Log, err)
	}
	m := &ledger.OpeningMessage{Opening: signed, Decoded: o}
	d.exchange.broadcast(bundle{Openings: [][]byte{m.Encode()}})
	return commit.Opening{Message: m}, nil
}

// announceWant notifies the peers that this member wants a log sealed, or no longer does.
func (d *driver) announceWant(o commit.Want) {
	if o.None {
		d.logSealing(slog.LevelWarn, d.machine.Log(), "this member has withdrawn its request to seal the log")
	} else {
		d.logSealing(slog.LevelError, o.Log+1,
			"STUCK: this member requests sealing the log; a new log opens if a quorum agrees", "log", o.Log)
	}
	if o.None {
		d.exchange.setWant(nil)
	} else {
		d.exchange.setWant(&o.Log)
	}
	d.exchange.poll()
}

// logSealing logs a step towards the log with the number next. The step is routine if the only member's own plan opens
// that log, as after every restore.
func (d *driver) logSealing(level slog.Level, next uint64, message string, args ...any) {
	if next > 0 && next == d.continued.Log && len(d.roster.others()) == 0 {
		level = slog.LevelDebug
	}
	d.cfg.Log.Log(context.Background(), level, message, args...)
}

// persistOpening durably records that the next log has opened, so that a restart begins in that log. It runs on the
// loop.
func (d *driver) persistOpening(o commit.Opened) error {
	file := layout.OpenedLog{Message: o.Message.Encode(), Blocks: [][]byte{}}
	for _, p := range o.Blocks {
		file.Blocks = append(file.Blocks, encodeBlock(p.Block))
	}
	opening := o.Message.Decoded
	// After a crash before this write, the node starts in the sealed log, and peers resend the opening.
	if err := durablefs.Replace(d.cfg.FS, path.Join(d.cfg.Dir, layout.Opened), file.Encode()); err != nil {
		return fmt.Errorf("recording the opening of log %d: %w", opening.Log, err)
	}
	d.opened = o.Message
	d.logSealing(slog.LevelError, opening.Log,
		"LOG OPENED: the previous log is sealed, and the channel continues in a new log",
		"log", opening.Log, "start", opening.Start.Height, "undecided", d.machine.Pending())
	d.ordering.signalLogChange()
	return nil
}

// encodeBlock returns the bytes of a block as it was ordered.
func encodeBlock(b *ledger.Block) []byte {
	var opening []byte
	if b.Opening != nil {
		opening = b.Opening.Raw
	}
	return ledger.EncodeBlock(b.Signed, opening, b.Txs)
}

// readOpened reads the opening of the newest log and the blocks that the log starts with. It returns nil in log 0.
func (d *driver) readOpened() (*ledger.OpeningMessage, []*ledger.Block, error) {
	name := path.Join(d.cfg.Dir, layout.Opened)
	there, err := durablefs.Exists(d.cfg.FS, name)
	if err != nil {
		return nil, nil, err
	}
	if !there {
		return nil, nil, nil
	}
	raw, err := durablefs.Read(d.cfg.FS, name, layout.MaxOpened)
	if err != nil {
		return nil, nil, err
	}
	m, blocks, err := layout.ParseOpened(raw)
	if err != nil {
		return nil, nil, fmt.Errorf("reading %s: %w", layout.Opened, err)
	}
	return m, blocks, nil
}

// origin describes the start of a log.
type origin struct {
	start   order.Ref // the block that precedes the log's first block
	members *ledger.MemberSet
}

// errOpeningUnknown means that the final checkpoint was cosigned in a log that has no final block yet, and this node
// lacks the opening. The members that opened the log resend the opening every 30 seconds.
var errOpeningUnknown = errors.New("this node has not received the log's opening yet")

// originOf returns the start of the open log. Log 0 starts at genesis. It runs on the loop.
func (d *driver) originOf(log uint64) (from origin, err error) {
	first := uint64(0) // height of the log's first block
	if o := d.opened; o != nil && o.Decoded.Log == log {
		from.start = order.Ref{Height: o.Decoded.Start.Height, Hash: o.Decoded.Start.Header}
		first = from.start.Height + 1
	} else if log > 0 {
		// The log's first block is final, so from.start is not needed.
		get := record.Getter(d.store.Stored)
		var r record.Opening
		there, err := get.Into(record.KindOpening, state.Uint64Key(log), &r)
		if err != nil {
			return from, err
		}
		if !there {
			return from, fmt.Errorf("log %d: %w", log, errOpeningUnknown)
		}
		first = r.Height
	}
	from.members, err = d.machine.Head().MembersAt(first)
	return from, err
}
