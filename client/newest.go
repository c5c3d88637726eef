package client

import (
	"bytes"
	"context"
	"crypto/rand"
	"fmt"
	"slices"
	"sync"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/wire"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify"
)

// Newest returns a client whose Lookup, VerifiedStatus and VerifiedStatuses see every change that was final at any
// member before this call. That includes everything that another such client has returned. The nodes must reach a
// quorum of members; otherwise the error has the code reason.NoEvidence. If the nodes in use do not, Newest also asks
// the announced ones.
//
// A quorum has cosigned every final change, and any two quorums share an honest member. That member answers only when
// everything it has cosigned is final on its node, so the largest tree among the answers includes the change. A
// dishonest member can show an old tree, but cannot forge a larger one. Old answers cannot be replayed, because each is
// about a random certificate hash.
func (c *Client) Newest(ctx context.Context) (*Client, error) {
	inUse := c.Nodes().URLs()
	all := *c.transport.urls.Load()
	out, err := newest(ctx, c.with(inUse...))
	if err != nil && len(all) > len(inUse) {
		return newest(ctx, c.with(all...))
	}
	return out, err
}

func newest(ctx context.Context, c *Client) (*Client, error) {
	var unheard ledger.CertificateName
	rand.Read(unheard.Key[:])
	rand.Read(unheard.Certificate[:])
	type answer struct {
		node      string
		statement *absenceStatement
		err       error
	}
	answers := make(chan answer, len(c.cfg.Nodes))
	var wg sync.WaitGroup
	defer wg.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel() // abandon the requests that are still running
	for _, node := range c.cfg.Nodes {
		wg.Go(func() {
			statement, err := settledAbsence(ctx, c.with(node), unheard)
			answers <- answer{node, statement, err}
		})
	}
	var statement []*absenceStatement
	var nodes []string // parallel to said
	var last error
	for range c.cfg.Nodes {
		a := <-answers
		if a.err != nil {
			last = a.err
			continue
		}
		statement = append(statement, a.statement)
		nodes = append(nodes, a.node)
		if members, top := countMembers(statement); members >= statement[top].set.Quorum {
			return c.withMinSize(statement[top].epoch.Size, append([]string{nodes[top]}, nodes...)), nil
		}
	}
	if _, refused := reason.CodeOf(last); len(statement) == 0 && !refused {
		return nil, fmt.Errorf("%w: %w", ErrNoNode, last)
	}
	return nil, noQuorumError(statement, last)
}

// settledAbsence requests an absence statement from c's only node. The node signs it once everything that its member
// has cosigned is final there.
func settledAbsence(ctx context.Context, c *Client, unheard ledger.CertificateName) (*absenceStatement, error) {
	a := nodeLookup{c: c, fresh: func(*verify.Epoch) error { return nil }}
	var got wire.CertificateIndexes
	if err := a.post(ctx, "/certificates", wire.Certificates{
		Certificates: []wire.CertificateName{wire.Name(unheard)},
		Settled:      true,
		MinTreeSize:  c.minSize,
	}, &got); err != nil {
		return nil, err
	}
	statement, err := a.absence(ctx, got)
	if err != nil {
		return nil, err
	}
	if !statement.Contains(unheard) {
		return nil, untrusted("%s signed a statement about a different certificate", statement.Member.Name)
	}
	return statement, nil
}

// countMembers returns the index of the statement with the largest tree, and how many members of that tree's member set
// have answered. If the set had changed since, a quorum of these members would have cosigned the change. A statement
// under a replaced key does not count, because the key may be stolen and old trees still verify.
func countMembers(statement []*absenceStatement) (members uint64, top int) {
	for i, w := range statement {
		if w.epoch.Size > statement[top].epoch.Size {
			top = i
		}
	}
	for _, m := range statement[top].set.Members {
		if slices.ContainsFunc(statement, func(w *absenceStatement) bool {
			return w.Member.Number == m.Number &&
				bytes.Equal(w.Member.Keys[ledger.KeyResponder], m.Keys[ledger.KeyResponder])
		}) {
			members++
		}
	}
	return members, top
}

// noQuorumError returns the error for too few answers, including the last node's failure.
func noQuorumError(statement []*absenceStatement, last error) error {
	text := "no member confirmed the newest state"
	if len(statement) > 0 {
		members, top := countMembers(statement)
		text = fmt.Sprintf("%d of the %d required members confirmed the newest state; ask more nodes",
			members, statement[top].set.Quorum)
	}
	if last != nil {
		text += " (" + last.Error() + ")"
	}
	return reason.New(reason.NoEvidence, "%s", text)
}

// withMinSize returns a client that requires trees of at least the given size, and tries the nodes in first before the
// others.
func (c *Client) withMinSize(least uint64, first []string) *Client {
	var nodes []string
	for _, node := range append(first, c.cfg.Nodes...) {
		if !slices.Contains(nodes, node) {
			nodes = append(nodes, node)
		}
	}
	out := c.with(nodes...)
	out.minSize = least
	return out
}
