package client

import (
	"context"
	"net/http"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/verify"
)

// UsePostQuantum replaces the trust policy with the post-quantum policy of the same member set. The trust policy names
// that set by its SHA-256, which covers the ML-DSA keys, so the result depends on no classical signature.
func (c *Client) UsePostQuantum(ctx context.Context) error {
	base := c.Trust()
	own, err := withFailover(c, func() (*verify.Trust, error) {
		links, err := c.Members().links(ctx, beforeSetOf(base))
		if err != nil {
			return nil, err
		}
		return base.FollowValidated(links[:1])
	})
	if err != nil {
		return err
	}
	old := base.File()
	_, log, _ := tlog.LogNumber(old.Origin)
	next := own.Members().PolicyOfKind(true, log, old.Expires)
	next.Issued = old.Issued
	return c.SetPolicy(next)
}

// addHandovers completes a chain for a post-quantum policy. It fetches the handover to each member set after base's.
func (ms Members) addHandovers(ctx context.Context, base *verify.Trust, way *ledger.MemberChain) error {
	// first, so that a node cannot cause requests for sets that it made up
	signed, err := base.FollowValidated(way.Links)
	if err != nil {
		return err
	}
	proofs := ledger.PostQuantumProofs{}
	for number := base.File().Set.Number + 1; number <= signed.Members().Number; number++ {
		receipt, err := ms.c.transport.ask(ctx, request{
			method: http.MethodGet,
			path:   ms.c.transport.v1("/handovers/%d", number),
			check: func(raw []byte) error {
				_, err := tlog.ParseProof(raw)
				return err
			},
		})
		if err != nil {
			return translate(err)
		}
		proofs = append(proofs, receipt)
	}
	way.Epoch = ledger.Encode(proofs)
	return nil
}
