package node

import (
	"bytes"
	"errors"
	"fmt"
	"slices"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/commit"
	"github.com/quorate-pki/quorate/ledger/tlog"
)

// bundle is the content of one exchange message between members. It holds the sender's own cosignatures, and the
// messages for sealing a log and opening the next, which any member may relay.
type bundle struct {
	_        struct{} `cbor:",toarray"`
	Version  uint64   // 1; encode sets it
	Notes    [][]byte // checkpoints with one cosignature each
	Votes    [][]byte // ledger.VoteMessage
	Seals    [][]byte // ledger.SealMessage
	Openings [][]byte // ledger.OpeningMessage
	Want     *uint64  // the log that the sender currently wants sealed, if any
}

// These limits apply to one message and to the queue for an unreachable peer. A full queue drops its oldest items.
const (
	maxNotes    = 2 * ledger.MaxPending
	maxVotes    = commit.MaxVotes
	maxSeals    = 4
	maxOpenings = 4
	maxNote     = 4 << 10
	maxMessage  = maxNotes*(maxNote+8) + maxVotes*(ledger.MaxVoteMessage+8) + maxSeals*(ledger.MaxSealMessage+8) +
		maxOpenings*(ledger.MaxOpeningMessage+8) + 64
)

// lists returns the bundle's lists, each with its maximum item count and its maximum item size in bytes.
func (b *bundle) lists() []struct {
	of         *[][]byte
	most, size int
} {
	return []struct {
		of         *[][]byte
		most, size int
	}{
		{&b.Notes, maxNotes, maxNote},
		{&b.Votes, maxVotes, ledger.MaxVoteMessage},
		{&b.Seals, maxSeals, ledger.MaxSealMessage},
		{&b.Openings, maxOpenings, ledger.MaxOpeningMessage},
	}
}

func (b *bundle) empty() bool { return len(b.Notes)+len(b.Votes)+len(b.Seals)+len(b.Openings) == 0 }

// add appends the items of o, skipping duplicates. If a list exceeds its limit, add drops the oldest items.
func (b *bundle) add(o bundle) {
	more := o.lists()
	for i, l := range b.lists() {
		for _, x := range *more[i].of {
			if !slices.ContainsFunc(*l.of, func(y []byte) bool { return bytes.Equal(x, y) }) {
				*l.of = append(*l.of, x)
			}
		}
		*l.of = (*l.of)[max(0, len(*l.of)-l.most):]
	}
}

// encode returns the wire format.
func (b *bundle) encode() []byte {
	versioned := *b
	versioned.Version = 1
	return ledger.Encode(versioned)
}

// parseBundle decodes a message and checks its limits.
func parseBundle(raw []byte) (*bundle, error) {
	if len(raw) > maxMessage {
		return nil, fmt.Errorf("a message of %d bytes, at most %d", len(raw), maxMessage)
	}
	b := &bundle{}
	if err := ledger.Decode(raw, b); err != nil {
		return nil, fmt.Errorf("decoding a message: %w", err)
	}
	if b.Version != 1 {
		return nil, fmt.Errorf("unsupported message version %d", b.Version)
	}
	for _, l := range b.lists() {
		if len(*l.of) > l.most || slices.ContainsFunc(*l.of, func(x []byte) bool { return len(x) > l.size }) {
			return nil, fmt.Errorf("a list of %d items exceeds the limit of %d items of %d bytes each",
				len(*l.of), l.most, l.size)
		}
	}
	return b, nil
}

// inputs converts a bundle to inputs for the commit machine, which verifies the signatures. Each note must carry
// exactly one signature, by the named cosigner.
func (b *bundle) inputs(cosigner string) (in []commit.Input, err error) {
	for _, raw := range b.Openings {
		m, err := ledger.ParseOpeningMessage(raw)
		if err != nil {
			return nil, fmt.Errorf("an opening: %w", err)
		}
		in = append(in, commit.Opening{Message: m})
	}
	for _, raw := range b.Seals {
		m, err := ledger.ParseSealMessage(raw)
		if err != nil {
			return nil, fmt.Errorf("a seal: %w", err)
		}
		in = append(in, commit.Sealed{Message: m})
	}
	for _, raw := range b.Votes {
		m, err := ledger.ParseVoteMessage(raw)
		if err != nil {
			return nil, fmt.Errorf("a vote: %w", err)
		}
		in = append(in, commit.Vote{Message: m})
	}
	for _, note := range b.Notes {
		cp, sigs, err := tlog.ParseNote(note)
		if err != nil || len(sigs) != 1 || sigs[0].Name != cosigner {
			return nil, errors.Join(errors.New("a note that does not carry exactly its own cosignature"), err)
		}
		in = append(in, commit.Cosigned{Checkpoint: cp, Signature: sigs[0]})
	}
	return in, nil
}
