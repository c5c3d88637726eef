// Package dishonest implements a leader that equivocates. Only tests and binaries built with -tags equivocates use it.
package dishonest

import (
	"crypto"
	"crypto/ed25519"
	"encoding/binary"
	"net"
	"slices"
	"sync"

	"github.com/quorate-pki/quorate/ledger"
)

// Leader sends two different signed blocks for the same height and view to different members. It does this only once.
// It is safe for concurrent use.
type Leader struct {
	// Again, if not nil, signs a header again with a different nonce, so that the two blocks differ only in their
	// signature. If it is nil, they differ in their time.
	Again func(ledger.SignedHeader) ledger.SignedHeader

	key     crypto.Signer
	own     ledger.Hash // the key's ID
	victims func() []string

	mu     sync.Mutex
	begun  uint64 // the greatest height at which it has sent a block
	lied   uint64 // the height at which it equivocated, or 0
	to     []string
	forged map[ledger.Hash][]byte
}

// NewLeader returns a leader that signs with the given block key. It calls victims at each height to learn which
// members get the forged block. If there are none, it is honest at that height.
func NewLeader(key crypto.Signer, victims func() []string) *Leader {
	return &Leader{
		key:     key,
		own:     ledger.Sum(ledger.Ed25519SPKI(key.Public().(ed25519.PublicKey))),
		victims: victims,
		forged:  map[ledger.Hash][]byte{},
	}
}

// Lied returns the height at which the leader equivocated, or 0 if it has not yet.
func (l *Leader) Lied() uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.lied
}

// To wraps the leader's connection to a member's orderer. It relies on the Raft library sending each message in one
// Write.
func (l *Leader) To(member string, conn net.Conn) net.Conn { return lying{conn, l, member} }

type lying struct {
	net.Conn
	l      *Leader
	member string
}

// Write replaces blocks in a message with forged ones of the same length, and sends the message.
func (c lying) Write(p []byte) (int, error) {
	out := slices.Clone(p)
	for i := 0; i+8 < len(out); i++ {
		// A Raft entry is a version byte and a block. Its length precedes it.
		if out[i] != 1 || out[i+1] != 0x84 || out[i+2] != 1 || out[i+3] != 0x82 || i < 5 {
			continue
		}
		for _, n := range []int{int(binary.BigEndian.Uint16(out[i-2:])), int(binary.BigEndian.Uint32(out[i-4:]))} {
			if n < 100 || i+n > len(out) {
				continue
			}
			if b, err := ledger.ParseBlock(slices.Clone(out[i+1 : i+n])); err == nil && b.Opening == nil {
				copy(out[i+1:i+n], c.l.rewrite(c.member, b, out[i+1:i+n]))
				i += n - 1
				break
			}
		}
	}
	return c.Conn.Write(out)
}

// rewrite returns the encoded block to send to a member, which is either raw or a forgery.
func (l *Leader) rewrite(member string, b *ledger.Block, raw []byte) []byte {
	l.mu.Lock()
	defer l.mu.Unlock()
	height := b.Header.Height
	if b.Header.Proposer != l.own {
		return raw
	}
	// Choose the victims once per height, before any of them has received the real block.
	if height > l.begun && l.lied == 0 {
		if l.begun, l.to = height, l.victims(); len(l.to) > 0 {
			l.lied = height
		}
	}
	if height != l.lied || !slices.Contains(l.to, member) {
		return raw
	}
	if l.forged[b.Hash] == nil {
		l.forged[b.Hash] = ledger.EncodeBlock(l.other(b), nil, b.Txs)
	}
	return l.forged[b.Hash]
}

func (l *Leader) other(b *ledger.Block) ledger.SignedHeader {
	if l.Again != nil {
		return l.Again(b.Signed)
	}
	h := *b.Header
	h.Time++
	signed, err := h.Sign(l.key)
	if err != nil {
		panic(err) // A test's key is in memory, and cannot fail.
	}
	return signed
}
