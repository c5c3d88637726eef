package node

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"sync"
	"time"

	"github.com/quorate-pki/quorate/internal/share"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/node/final"
	"github.com/quorate-pki/quorate/ledger/peer"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ledger/state"
	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/reason"
)

// This file is the members' side of an admission, and candidacy.go is the candidate's.

const (
	pathConfirmation = "/peer/1/confirmation"
	pathReady        = "/peer/1/ready"

	requestsPerCandidate = 3 // at a time: one each for catching up, announcing and asking
	maxCandidates        = 2 * ledger.MaxLiveProposals
	maxReady             = 8 << 10 // bytes of a submission with a ready operation
	confirmationBurst    = 4
	confirmationRate     = 2 // per second

	// confirmTime is how long a candidate has to answer, and to reach the size that a member's log had when it asked.
	confirmTime = 4 * time.Second
)

// A doorkeeper decides from the final state what candidates may do at the peer port, and confirms the admitted one. It
// is safe for concurrent use.
type doorkeeper struct {
	cfg     *Config
	store   *final.Store
	failure *failure
	keyring *keyring
	peers   *peers
	driver  *driver
	intake  *intake

	requests *share.Slots // by TLS key

	mu            sync.Mutex
	confirmations share.Bucket
}

// standing is what a final state says about candidates.
type standing struct {
	now        ledger.Millis
	size       uint64
	channel    record.Channel
	members    *ledger.MemberSet
	admission  *state.Admission // the newest, which may have ended; nil if there has been none
	applicants []state.Applicant
}

// readStanding reads the standing from the newest published state.
func readStanding(ctx context.Context, cfg *Config, store *final.Store) (*standing, error) {
	v, err := store.Acquire()
	if err != nil {
		return nil, err
	}
	defer v.Release()
	st := v.State.On(tipStore{ctx, &tip{View: v}})
	s := &standing{now: cfg.blockTime(st), size: st.Size(), channel: st.Channel(), applicants: st.Applicants()}
	if s.members, err = st.Members(); err != nil {
		return nil, err
	}
	s.admission, err = st.AdmissionAt(s.now)
	return s, err
}

// pending reports whether there is an admission that has not ended.
func (s *standing) pending() bool {
	return s.admission != nil && s.admission.StateAt(s.now) == record.AdmissionPending
}

// candidates returns the nodes that may connect. Those that are not admitted can only ask why.
func (s *standing) candidates() (list []peer.Candidate) {
	for _, a := range s.applicants {
		list = append(list, peer.Candidate{Name: a.Name, Key: string(a.Keys[ledger.KeyTLS])})
	}
	if a := s.admission; a != nil && a.Outcome != record.AdmissionCompleted {
		key := string(a.Candidate.Keys[ledger.KeyTLS])
		list = append(list, peer.Candidate{Name: a.Name, Key: key, Admitted: s.pending()})
	}
	return list
}

// checkAdmitted returns why the node with a TLS key is not an admitted candidate, or nil.
func (s *standing) checkAdmitted(key string) error {
	own := s.admission != nil && string(s.admission.Candidate.Keys[ledger.KeyTLS]) == key
	if own && s.pending() {
		return nil
	}
	for _, a := range s.applicants {
		switch {
		case string(a.Keys[ledger.KeyTLS]) != key:
		case a.Due == 0:
			return reason.New(reason.NoAdmission, "proposal %d waits for the members' vote", a.Proposal)
		case a.Due > s.now:
			return reason.New(reason.NoAdmission, "proposal %d waits for its activation delay until %s",
				a.Proposal, a.Due.Time().UTC().Format(time.RFC3339))
		}
	}
	if own && s.admission.Outcome != record.AdmissionCompleted {
		return reason.New(reason.NoAdmission, "the admission by proposal %d has ended (%s); apply again",
			s.admission.ID.Proposal, s.admission.StateAt(s.now))
	}
	return reason.New(reason.NoAdmission, "no proposal admits this node")
}

// watch tells the network who the candidates are, once per tick, until ctx ends. An activation delay and an admission
// can both end without a block.
func (d *doorkeeper) watch(ctx context.Context) {
	for ok := true; ok; ok = sleep(ctx, d.cfg.Tick, nil) {
		// After an error, such as that nothing is published yet, the next tick tries again.
		if s, err := readStanding(ctx, d.cfg, d.store); err == nil {
			d.cfg.Network.AllowCandidates(s.candidates())
		}
	}
}

// A candidateHandler answers an admitted candidate.
type candidateHandler func(http.ResponseWriter, *http.Request, *standing)

// candidateRoutes returns all that a candidate may ask of a member.
func (api *peerAPI) candidateRoutes() http.Handler {
	mux := http.NewServeMux()
	for pattern, h := range map[string]http.HandlerFunc{
		"GET " + pathHead:       api.serveCheckpoint,
		"GET " + pathTile:       api.serveTile,
		"GET " + pathMembers:    api.serveMembers,
		"GET " + pathAddresses:  api.serveAddresses,
		"POST " + pathAddresses: api.exchangeAddresses,
	} {
		mux.Handle(pattern, api.door.forAdmitted(func(w http.ResponseWriter, r *http.Request, _ *standing) { h(w, r) }))
	}
	mux.Handle("POST "+pathConfirmation, api.door.forAdmitted(api.door.serveConfirmation))
	mux.Handle("POST "+pathReady, api.door.forAdmitted(api.door.serveReady))
	mux.HandleFunc("/", func(w http.ResponseWriter, _ *http.Request) {
		refusePeer(w, reason.New(reason.NoAdmission, "only members can make this request"))
	})
	return mux
}

// forAdmitted wraps h to refuse every candidate but the admitted one. It reads the state for each request, so that a
// candidate cannot read the log beyond the end of its admission.
func (d *doorkeeper) forAdmitted(h candidateHandler) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		who, _ := peer.CandidateOf(r.Context())
		leave, err := d.requests.Take(who.Key)
		if err != nil {
			refusePeer(w, fmt.Errorf("%w: %w", ledger.ErrBusy, err))
			return
		}
		defer leave()
		var s *standing
		err = d.intake.inTurn(r.Context(), 0, func() (err error) {
			s, err = readStanding(r.Context(), d.cfg, d.store)
			return err
		})
		if err != nil {
			refusePeer(w, err)
			return
		}
		if err := s.checkAdmitted(who.Key); err != nil {
			refusePeer(w, err)
			return
		}
		if !who.Admitted {
			refusePeer(w, ledger.ErrBusy) // The network cannot dial this candidate before the next tick.
			return
		}
		h(w, r, s)
	}
}

// serveConfirmation returns this member's confirmation, if it can dial the candidate and the candidate keeps up.
func (d *doorkeeper) serveConfirmation(w http.ResponseWriter, r *http.Request, s *standing) {
	key := d.keyring.keyIn(s.members, ledger.KeyBlock)
	if key == nil || d.failure.cause() != nil || d.driver.diverged.Load() {
		refusePeer(w, ledger.ErrStopping) // This member would be missing from the next quorum.
		return
	}
	if !d.mayConfirm() {
		refusePeer(w, ledger.ErrBusy)
		return
	}
	if err := d.awaitCandidate(r.Context(), s.admission.Name, s.size); err != nil {
		refusePeer(w, err)
		return
	}
	c, err := s.admission.ID.Confirm(s.members.ByName(d.cfg.Member).Number, ledger.MillisOf(d.cfg.Now()), key)
	if err != nil {
		refusePeer(w, fmt.Errorf("%w: %w", ledger.ErrStopping, err))
		return
	}
	_, _ = w.Write(ledger.Encode(c)) // The candidate asks again.
}

// mayConfirm limits the rate at which a candidate can make this member dial and sign.
func (d *doorkeeper) mayConfirm() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	allowed := d.confirmations.Has(confirmationBurst, confirmationRate, time.Now())
	if allowed {
		d.confirmations.Take()
	}
	return allowed
}

// These are the details of a member's refusal to confirm. A failed dial has no further ones, because the candidate
// chooses the address and must not learn about the member's network.
const (
	cannotDial = "cannot dial the candidate"
	isBehind   = "the candidate is behind"
)

// awaitCandidate dials the candidate, which must prove its key, and waits until its final log has the given size.
func (d *doorkeeper) awaitCandidate(ctx context.Context, name string, size uint64) error {
	ctx, cancel := context.WithTimeout(ctx, confirmTime)
	defer cancel()
	for answered := false; ; answered = true {
		note, err := d.peers.do(ctx, http.MethodGet, name, pathHead, nil, tlog.MaxNote)
		if _, refused := reason.CodeOf(err); err != nil && !refused && !answered {
			d.cfg.Log.Info("cannot dial the candidate", "candidate", name, "err", err)
			return reason.New(reason.Unconfirmed, cannotDial)
		}
		if err == nil {
			// Verifying the checkpoint would prove nothing, because a dishonest candidate can copy any.
			cp, _, err := tlog.ParseNote(note)
			if err == nil && cp.Size >= size {
				return nil
			}
		}
		if !sleep(ctx, catchUpPause/4, nil) {
			return reason.New(reason.Unconfirmed, isBehind)
		}
	}
}

// serveReady submits the candidate's own transaction, and answers once it is final. The ledger lets that key sign only
// a valid ready operation.
func (d *doorkeeper) serveReady(w http.ResponseWriter, r *http.Request, s *standing) {
	raw, err := io.ReadAll(http.MaxBytesReader(w, r.Body, maxReady))
	if err != nil {
		refusePeer(w, err)
		return
	}
	tx, err := d.intake.parseInTurn(r.Context(), raw)
	if err != nil {
		refusePeer(w, err)
		return
	}
	own := ledger.Sum(s.admission.Candidate.Keys[ledger.KeyBlock])
	if len(tx.Tx.Signers) != 1 || tx.Tx.Signers[0] != own {
		refusePeer(w, reason.New(reason.NotAuthorised, "a candidate can submit only what its block key has signed"))
		return
	}
	if _, err := d.intake.submit(r.Context(), raw); err != nil {
		refusePeer(w, err)
	}
}
