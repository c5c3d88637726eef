package node

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"

	"github.com/quorate-pki/quorate/internal/problem"
	"github.com/quorate-pki/quorate/internal/share"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/order"
	"github.com/quorate-pki/quorate/ledger/peer"
	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/reason"
)

// peerHandler returns the HTTP API that members offer each other. The client is an authenticated member but is not
// trusted: transactions are checked like a user's, and the commit machine verifies cosignatures.
func (n *Node) peerHandler() http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("POST "+pathCosign, n.peerCosignatures)
	mux.HandleFunc("POST "+pathSubmit, n.peerTransaction)
	mux.HandleFunc("POST "+pathRevocation, n.peerRevocation)
	mux.HandleFunc("POST "+pathOverdue, n.peerOverdue)
	mux.HandleFunc("POST "+pathEvidence, n.peerEvidence)
	mux.HandleFunc("GET "+pathTrace, n.peerLastCosignature)
	mux.HandleFunc("GET "+pathVoted, n.peerVoted)
	mux.HandleFunc("GET "+pathHead, n.forMembers(n.peerCheckpoint))
	mux.HandleFunc("GET "+pathTile, n.forMembers(n.peerTile))
	mux.HandleFunc("POST "+pathMLDSA, n.forMembers(n.peerMLDSA))
	mux.HandleFunc("GET "+pathHandover+"{number}", n.peerHandover)
	mux.HandleFunc("GET "+pathMembers, n.peerMembers)
	mux.HandleFunc("GET "+pathPosition+"{log}/{index}", n.peerPosition)
	mux.HandleFunc("GET "+pathBlock+"{hash}", n.forMembers(n.peerBlock))
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Date", n.cfg.Now().UTC().Format(http.TimeFormat)) // the peer compares its clock with this
		n.exchange.versions.note(peer.Of(r.Context()), r.Header.Get(headerProtocolVersion))
		w.Header().Set(headerProtocolVersion, strconv.FormatUint(ledger.NewestProtocolVersion, 10))
		mux.ServeHTTP(w, r.WithContext(share.WithClient(r.Context(), peer.Of(r.Context()))))
	})
}

// forMembers wraps h to deny the log to a removed member. That member can still connect until the next membership
// change, so that it can learn of its removal.
func (n *Node) forMembers(h http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if s := n.membership.Load(); s.left(peer.Of(r.Context())) {
			refusePeer(w, reason.New(reason.NotAMember, "%q left with member set %d", peer.Of(r.Context()), s.set.Number))
			return
		}
		h(w, r)
	}
}

// peerCosignatures receives a bundle from a peer. A bundle has up to a hundred signatures, which are verified on the
// loop, so each peer gets only a few concurrency slots.
func (n *Node) peerCosignatures(w http.ResponseWriter, r *http.Request) {
	leave, err := n.exchange.inbound.Take(peer.Of(r.Context()))
	if err != nil {
		refusePeer(w, fmt.Errorf("%w: %w", ledger.ErrBusy, err))
		return
	}
	defer leave()
	raw, err := io.ReadAll(http.MaxBytesReader(w, r.Body, maxMessage))
	asks := false
	if err == nil {
		asks, err = n.exchange.receive(r.Context(), peer.Of(r.Context()), raw)
	}
	if err != nil {
		refusePeer(w, err)
		return
	}
	var answer bundle
	n.exchange.mu.Lock()
	if n.exchange.own != nil && asks {
		answer.Notes = append(answer.Notes, n.exchange.own)
	}
	answer.Want = n.exchange.want
	n.exchange.mu.Unlock()
	_, _ = w.Write(answer.encode()) // the peer retries after an error
}

// peerTransaction receives a transaction that a member forwards to this node as the leader.
func (n *Node) peerTransaction(w http.ResponseWriter, r *http.Request) {
	n.peerSubmission(w, r, func(_ *ledger.Parsed, raw []byte) error {
		if engine := n.raft(); engine != nil {
			return engine.Forwarded(raw)
		}
		return order.ErrBusy
	})
}

// peerRevocation receives another member's pending revocation. It becomes pending here too, and this node starts
// submitting it to the orderer.
func (n *Node) peerRevocation(w http.ResponseWriter, r *http.Request) {
	n.peerSubmission(w, r, func(tx *ledger.Parsed, raw []byte) error {
		// Submit rejects these too: they wait in the normal lane, so the leader would seem to withhold them.
		if !urgent(tx) {
			return reason.New(reason.TooLarge, "a transaction that mixes a revocation with too many other operations")
		}
		x, err := n.addRevocation(r.Context(), tx, raw)
		if err != nil || x == nil {
			return err
		}
		return n.persistRevocation(r.Context(), x)
	})
}

// peerSubmission reads a transaction, checks it as if a user had sent it, and passes it to then.
func (n *Node) peerSubmission(w http.ResponseWriter, r *http.Request, then func(tx *ledger.Parsed, raw []byte) error) {
	raw, err := io.ReadAll(http.MaxBytesReader(w, r.Body, ledger.MaxSubmission))
	if err != nil {
		refusePeer(w, err)
		return
	}
	tx, err := n.parseInTurn(r.Context(), raw)
	if err == nil {
		err = n.acceptFrom(r.Context(), tx, true)
	}
	if err == nil {
		err = then(tx, raw)
	}
	if err != nil {
		refusePeer(w, err)
	}
}

// peerLastCosignature returns the requesting member's newest cosignature that this node knows. Members ask for it when
// they start or recover.
func (n *Node) peerLastCosignature(w http.ResponseWriter, r *http.Request) {
	name := n.members().CosignerName(peer.Of(r.Context()))
	answer, err := onLoop(r.Context(), n, func() (bundle, error) {
		var answer bundle
		if cp, sig, ok := n.machine.Trace(name); ok {
			answer.Notes = append(answer.Notes, tlog.FormatNote(cp, []tlog.Signature{sig}))
		}
		return answer, nil
	})
	if err != nil {
		refusePeer(w, err)
		return
	}
	_, _ = w.Write(answer.encode())
}

// peerVoted returns, in decimal, the highest height at which this node has seen a vote of the requesting member.
func (n *Node) peerVoted(w http.ResponseWriter, r *http.Request) {
	name := peer.Of(r.Context())
	height, err := onLoop(r.Context(), n, func() (uint64, error) {
		var keys []ledger.Hash
		for _, set := range n.membership.Load().known {
			if row := set.ByName(name); row != nil {
				keys = append(keys, ledger.Sum(row.Keys[ledger.KeyBlock]))
			}
		}
		return n.machine.VotedTo(keys), nil
	})
	if err != nil {
		refusePeer(w, err)
		return
	}
	_, _ = io.WriteString(w, strconv.FormatUint(height, 10))
}

func (n *Node) peerCheckpoint(w http.ResponseWriter, r *http.Request) {
	head, err := n.Head(r.Context())
	if err != nil {
		refusePeer(w, err)
		return
	}
	_, _ = w.Write(head.Note)
}

// peerMembers returns the signed chain of member sets, starting at the number in the query parameter "from".
func (n *Node) peerMembers(w http.ResponseWriter, r *http.Request) {
	from, err := strconv.ParseUint(r.URL.Query().Get("from"), 10, 63)
	if err != nil {
		refusePeer(w, reason.New(reason.NotFound, "%v", err))
		return
	}
	links, err := onLoop(r.Context(), n, func() ([]ledger.MemberSetLink, error) { return n.machine.Final().MemberLinks(from), nil })
	if err != nil {
		refusePeer(w, err)
		return
	}
	_, _ = w.Write((&ledger.MemberChain{Version: 1, Links: links}).Encode())
}

func (n *Node) peerTile(w http.ResponseWriter, r *http.Request) {
	tile, err := tlog.ParseTilePath(r.URL.Path[len("/peer/1/"):])
	if err != nil {
		refusePeer(w, reason.New(reason.NotFound, "%v", err))
		return
	}
	data, err := n.Tile(r.Context(), tile)
	if err != nil {
		refusePeer(w, err)
		return
	}
	_, _ = w.Write(data)
}

// refusePeer writes err as a problem response with a reason code.
func refusePeer(w http.ResponseWriter, err error) {
	why, ok := errors.AsType[*reason.Error](err)
	switch {
	case ok:
	case errors.Is(err, order.ErrBusy), errors.Is(err, ledger.ErrBusy):
		why = reason.New(reason.Busy, "")
	case errors.Is(err, ledger.ErrNotFound):
		why = reason.New(reason.NotFound, "")
	case errors.Is(err, ledger.ErrStopping), errors.Is(err, order.ErrStopped):
		why = reason.New(reason.Stopping, "")
	default:
		why = reason.New(reason.Malformed, "%v", err)
	}
	problem.Write(w, why)
}
