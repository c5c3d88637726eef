package api

import (
	"context"
	"net/http"
	"strings"

	"github.com/quorate-pki/quorate/internal/problem"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/wire"
	"github.com/quorate-pki/quorate/reason"
)

// PostQuantum provides the proofs for post-quantum trust policies. The [record.Reader], [Epochs] and [Settler] of the
// same [Config] must honour [ledger.WithPostQuantum].
type PostQuantum interface {
	// AwaitPostQuantum waits briefly until post-quantum reads see everything that is final now.
	AwaitPostQuantum(context.Context)
	// Handover returns the receipt of the first epoch that names a member set, with the ML-DSA cosignatures of the set
	// before.
	Handover(ctx context.Context, number uint64) ([]byte, error)
}

// chooseProofs makes a request read the post-quantum checkpoint if its header asks for that. Submissions return no
// proofs, and must not depend on that checkpoint.
func (a *api) chooseProofs(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Add("Vary", wire.HeaderProofs)
		switch kind := r.Header.Get(wire.HeaderProofs); {
		case kind == "" || strings.HasSuffix(r.URL.Path, "/transactions"):
		case a.cfg.PostQuantum == nil:
			problem.Write(w,
				reason.New(reason.PostQuantumBehind, "a replica has only classical proofs; ask a member's node"))
			return
		case kind != wire.ProofsPostQuantum:
			problem.Write(w, reason.New(reason.PostQuantumBehind, "this node has no proofs of the kind %.40q", kind))
			return
		default:
			a.cfg.PostQuantum.AwaitPostQuantum(r.Context())
			r = r.WithContext(ledger.WithPostQuantum(r.Context()))
		}
		next.ServeHTTP(w, r)
	})
}

func (a *api) handover(w http.ResponseWriter, r *http.Request) error {
	number, err := index(r)
	if err != nil {
		return err
	}
	if a.cfg.PostQuantum == nil {
		return ledger.ErrNotFound
	}
	p, err := a.cfg.PostQuantum.Handover(r.Context(), number)
	return writeProof(w, p, err)
}
