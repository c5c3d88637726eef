package client

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"net/http"
	"slices"
	"time"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/wire"
)

// NextNode makes the client's next request start at another node.
func (c *Client) NextNode() { c.transport.nextNode() }

// AwaitSize returns when a node reports that its log has at least size entries, which is not verified. It downloads
// none of them. Each node gets the time patience before the next one is asked too.
func (c *Client) AwaitSize(ctx context.Context, size uint64, patience time.Duration) error {
	body, _ := json.Marshal(wire.LogIndexes{LogIndexes: []uint64{size - 1}, MinTreeSize: size}) // It cannot fail.
	_, err := c.transport.ask(ctx, request{
		method:      http.MethodPost,
		path:        c.transport.v1("/receipts"),
		contentType: "application/json",
		body:        body,
		takes:       patience,
	})
	return translate(err)
}

// QuorumRevocations returns the log indexes of all entries up to an epoch in which a quorum revoked in bulk, oldest
// first. It verifies the list against hash, which is the epoch's QuorumRevocations.
func (c *Client) QuorumRevocations(ctx context.Context, hash ledger.Hash) ([]uint64, error) {
	ctx = WithAnnounced(ctx) // The hash proves the list.
	return withFailover(c, func() (indexes []uint64, err error) {
		channel, err := fetchChannelRecord(ctx, c)
		if err != nil {
			return nil, err
		}
		digest := sha256.New()
		// The node may be ahead of the epoch.
		for index := range slices.Chunk(channel.QuorumRevocations[:len(channel.QuorumRevocations)/8*8], 8) {
			digest.Write(index)
			indexes = append(indexes, binary.BigEndian.Uint64(index))
			if ledger.Hash(digest.Sum(nil)) == hash {
				return indexes, nil
			}
		}
		return nil, untrusted("the list of the quorum's bulk revocations does not match the epoch")
	})
}
