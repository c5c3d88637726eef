package node

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"

	"github.com/quorate-pki/quorate/internal/problem"
	"github.com/quorate-pki/quorate/internal/share"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/node/final"
	"github.com/quorate-pki/quorate/ledger/order"
	"github.com/quorate-pki/quorate/ledger/peer"
	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/reason"
)

// peerAPI answers the requests of the other members.
type peerAPI struct {
	cfg         *Config
	store       *final.Store
	loop        *loop
	roster      *roster
	peers       *peers
	exchange    *exchange
	evidence    *evidence
	ordering    *ordering
	postQuantum *postQuantum
	driver      *driver
	intake      *intake
	watchdog    *watchdog
	door        *doorkeeper

	inbound    *share.Slots // concurrency slots for bundles
	announcing *share.Slots // concurrency slots for announcements
}

// handler returns the HTTP API that members offer each other. The client is an authenticated member but is not
// trusted: transactions are checked like a user's, and the commit machine verifies cosignatures.
func (api *peerAPI) handler() http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("POST "+pathCosign, api.serveCosignatures)
	mux.HandleFunc("POST "+pathSubmit, api.serveTransaction)
	mux.HandleFunc("POST "+pathLeaderRequest, api.serveLeaderRequest)
	mux.HandleFunc("POST "+pathEvidence, api.serveEvidence)
	mux.HandleFunc("GET "+pathAddresses, api.forMembers(api.serveAddresses))
	mux.HandleFunc("POST "+pathAddresses, api.forMembers(api.exchangeAddresses))
	mux.HandleFunc("GET "+pathTrace, api.serveLastCosignature)
	mux.HandleFunc("GET "+pathVoted, api.serveVoted)
	mux.HandleFunc("GET "+pathHead, api.forMembers(api.serveCheckpoint))
	mux.HandleFunc("GET "+pathTile, api.forMembers(api.serveTile))
	mux.HandleFunc("POST "+pathMLDSA, api.forMembers(api.serveMLDSA))
	mux.HandleFunc("GET "+pathHandover+"{number}", api.serveHandover)
	mux.HandleFunc("GET "+pathMembers, api.serveMembers)
	mux.HandleFunc("GET "+pathPosition+"{log}/{index}", api.servePosition)
	mux.HandleFunc("GET "+pathBlock+"{hash}", api.forMembers(api.serveBlock))
	candidates := api.candidateRoutes()
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		r = r.WithContext(share.WithClient(r.Context(), peer.SenderOf(r.Context())))
		w.Header().Set("Date", api.cfg.Now().UTC().Format(http.TimeFormat)) // the peer compares its clock with this
		api.peers.builds.announce(w.Header())
		if _, candidate := peer.CandidateOf(r.Context()); candidate {
			candidates.ServeHTTP(w, r)
			return
		}
		if !peer.HasReplacedKey(r.Context()) {
			api.peers.builds.note(peer.Of(r.Context()), r.Header)
		}
		mux.ServeHTTP(w, r)
	})
}

// forMembers wraps h to deny the log to a removed member, and to a member's previous TLS key, which may be stolen. Both
// can still connect until the next membership change, so that they can learn of this one. The previous key gets the log
// while it ends with the change, because its owner may be needed to finish the handover.
func (api *peerAPI) forMembers(h http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if s := api.roster.sets.Load(); s.left(peer.Of(r.Context())) {
			refusePeer(w, reason.New(reason.NotAMember, "%q left with member set %d",
				peer.Of(r.Context()), s.set.Number))
			return
		}
		if peer.HasReplacedKey(r.Context()) && api.roster.sets.Load().pastHandover() {
			api.refuseReplacedKey(w, r)
			return
		}
		h(w, r)
	}
}

// refuseReplacedKey answers a request for something that a member's previous TLS key may not read.
func (api *peerAPI) refuseReplacedKey(w http.ResponseWriter, r *http.Request) {
	refusePeer(w, reason.New(reason.NotAReader, "member set %d gives %q another TLS key; connect with that key",
		api.roster.sets.Load().newest.Number, peer.Of(r.Context())))
}

// serveCosignatures receives a bundle from a peer. A bundle has up to a hundred signatures, which are verified on the
// loop, so each peer gets only a few concurrency slots.
func (api *peerAPI) serveCosignatures(w http.ResponseWriter, r *http.Request) {
	leave, err := api.inbound.Take(peer.SenderOf(r.Context()))
	if err != nil {
		refusePeer(w, fmt.Errorf("%w: %w", ledger.ErrBusy, err))
		return
	}
	defer leave()
	raw, err := io.ReadAll(http.MaxBytesReader(w, r.Body, maxMessage))
	if err != nil {
		refusePeer(w, err)
		return
	}
	asks, err := api.exchange.receive(r.Context(), peer.Of(r.Context()), peer.HasReplacedKey(r.Context()), raw)
	if err != nil {
		refusePeer(w, err)
		return
	}
	_, _ = w.Write(api.exchange.response(asks).encode()) // the peer retries after an error
}

// serveTransaction receives a transaction that a member forwards to this node as the leader.
func (api *peerAPI) serveTransaction(w http.ResponseWriter, r *http.Request) {
	raw, err := io.ReadAll(http.MaxBytesReader(w, r.Body, ledger.MaxSubmission))
	if err != nil {
		refusePeer(w, err)
		return
	}
	it, err := api.intake.acceptFromPeer(r.Context(), raw)
	if errors.Is(err, errOrdered) {
		return
	}
	if err != nil {
		refusePeer(w, err)
		return
	}
	if r.URL.RawQuery == queryOldest {
		it.OldestAt = peer.SenderOf(r.Context())
	}
	engine := api.ordering.raft()
	if engine == nil {
		refusePeer(w, order.ErrBusy)
		return
	}
	if err := engine.Forwarded(it); err != nil {
		refusePeer(w, err)
	}
}

// serveLeaderRequest receives a request for another leader.
func (api *peerAPI) serveLeaderRequest(w http.ResponseWriter, r *http.Request) {
	raw, err := io.ReadAll(http.MaxBytesReader(w, r.Body, ledger.MaxLeaderRequest))
	if err != nil {
		refusePeer(w, err)
		return
	}
	if err := api.watchdog.receive(r.Context(), raw); err != nil {
		refusePeer(w, err)
	}
}

// serveLastCosignature returns the requesting member's newest cosignature that this node knows. Members ask for it when
// they start or recover.
func (api *peerAPI) serveLastCosignature(w http.ResponseWriter, r *http.Request) {
	name := api.roster.members().CosignerName(peer.Of(r.Context()))
	answer, err := api.driver.lastCosignature(r.Context(), name)
	if err != nil {
		refusePeer(w, err)
		return
	}
	_, _ = w.Write(answer.encode())
}

// serveVoted returns, in decimal, the highest height at which this node has seen a vote of the requesting member.
func (api *peerAPI) serveVoted(w http.ResponseWriter, r *http.Request) {
	name := peer.Of(r.Context())
	height, err := api.driver.highestVote(r.Context(), name)
	if err != nil {
		refusePeer(w, err)
		return
	}
	_, _ = io.WriteString(w, strconv.FormatUint(height, 10))
}

func (api *peerAPI) serveCheckpoint(w http.ResponseWriter, r *http.Request) {
	head, err := api.store.Head(r.Context())
	if err != nil {
		refusePeer(w, err)
		return
	}
	_, _ = w.Write(head.Note)
}

// serveMembers returns the signed chain of member sets, starting at the number in the query parameter "from".
func (api *peerAPI) serveMembers(w http.ResponseWriter, r *http.Request) {
	from, err := strconv.ParseUint(r.URL.Query().Get("from"), 10, 63)
	if err != nil {
		refusePeer(w, reason.New(reason.NotFound, "%v", err))
		return
	}
	links, err := api.driver.memberLinks(r.Context(), from)
	if err != nil {
		refusePeer(w, err)
		return
	}
	_, _ = w.Write((&ledger.MemberChain{Version: 1, Links: links}).Encode())
}

func (api *peerAPI) serveTile(w http.ResponseWriter, r *http.Request) {
	tile, err := tlog.ParseTilePath(r.URL.Path[len("/peer/1/"):])
	if err != nil {
		refusePeer(w, reason.New(reason.NotFound, "%v", err))
		return
	}
	data, err := api.store.Tile(r.Context(), tile)
	if err != nil {
		refusePeer(w, err)
		return
	}
	if peer.HasReplacedKey(r.Context()) {
		// The loop stores a block before it updates the roster, so the tile may be newer than what forMembers saw.
		if err := api.loop.await(r.Context()); err != nil {
			refusePeer(w, err)
			return
		}
		if api.roster.sets.Load().pastHandover() {
			api.refuseReplacedKey(w, r)
			return
		}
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

// serveEvidence receives a proof of equivocation from another member and verifies it. All members need the proof.
// Otherwise some could keep following the dishonest leader, and leave the rest without a leader.
func (api *peerAPI) serveEvidence(w http.ResponseWriter, r *http.Request) {
	raw, err := io.ReadAll(http.MaxBytesReader(w, r.Body, ledger.MaxContradiction))
	if err != nil {
		refusePeer(w, err)
		return
	}
	key, err := api.evidence.equivocatingKey(raw)
	if err != nil {
		refusePeer(w, err)
		return
	}
	if api.evidence.isExcluded(key) {
		return
	}
	proof, err := ledger.ParseContradiction(raw)
	if err != nil {
		refusePeer(w, err)
		return
	}
	err = api.loop.run(r.Context(), func() error { return api.evidence.excludeProposer(key, proof) })
	if err != nil {
		refusePeer(w, err)
	}
}

// serveBlock returns an executed, non-final block by its hash. A member's previous TLS key gets none, because the block
// that has replaced the key is already final, and the member can catch up to it.
func (api *peerAPI) serveBlock(w http.ResponseWriter, r *http.Request) {
	if peer.HasReplacedKey(r.Context()) {
		api.refuseReplacedKey(w, r)
		return
	}
	hash, err := hex.DecodeString(r.PathValue("hash"))
	if err != nil || len(hash) != len(ledger.Hash{}) {
		refusePeer(w, reason.New(reason.NotFound, "%v", err))
		return
	}
	b, err := api.driver.block(r.Context(), ledger.Hash(hash))
	if err != nil {
		refusePeer(w, err)
		return
	}
	_, _ = w.Write(encodeBlock(b))
}

// servePosition returns this node's order.Position at a Raft index of a log.
func (api *peerAPI) servePosition(w http.ResponseWriter, r *http.Request) {
	log, err := strconv.ParseUint(r.PathValue("log"), 10, 64)
	if err != nil {
		refusePeer(w, reason.New(reason.NotFound, "%v", err))
		return
	}
	index, err := strconv.ParseUint(r.PathValue("index"), 10, 64)
	if err != nil {
		refusePeer(w, reason.New(reason.NotFound, "%v", err))
		return
	}
	at, err := api.ordering.positionIn(log, index)
	if err != nil {
		refusePeer(w, reason.New(reason.NotFound, "%v", err))
		return
	}
	_, _ = w.Write(ledger.Encode(position{
		Version:       1,
		Term:          at.Term,
		Height:        at.Head.Height,
		Header:        at.Head.Hash,
		View:          at.Head.View,
		Configured:    at.Configured,
		Configuration: at.Configuration,
	}))
}

// serveMLDSA answers a peer's final checkpoint with this member's ML-DSA cosignature on it.
func (api *peerAPI) serveMLDSA(w http.ResponseWriter, r *http.Request) {
	ctx, cancel := context.WithTimeout(r.Context(), gatherTime)
	defer cancel()
	note, err := io.ReadAll(http.MaxBytesReader(w, r.Body, tlog.MaxNote))
	if err != nil {
		refusePeer(w, err)
		return
	}
	note, err = api.postQuantum.cosignFinal(ctx, peer.SenderOf(ctx), note)
	if err != nil {
		refusePeer(w, err)
		return
	}
	_, _ = w.Write(note) // the peer asks again
}

// serveHandover returns the cosignatures that this node has on a handover.
func (api *peerAPI) serveHandover(w http.ResponseWriter, r *http.Request) {
	number, _ := strconv.ParseUint(r.PathValue("number"), 10, 63) // there is no set 0
	note, err := api.postQuantum.storedHandover(number)
	if err != nil {
		refusePeer(w, err)
		return
	}
	_, _ = w.Write(note) // the peer asks again
}
