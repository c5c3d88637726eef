package problem

import (
	"context"
	"errors"
	"net/http"
	"time"

	"github.com/quorate-pki/quorate/internal/share"
	"github.com/quorate-pki/quorate/reason"
)

// grace is the time that an evicted request has to finish writing its response.
const grace = time.Second

var errEvicted = errors.New("the request was evicted to free a slot for another client")

// Admit acquires a concurrency slot for a request, which keeps it until leave is called. If no slot is available, the
// error is the *reason.Error to send to the client. The request's context names the client for share.ClientOf.
//
// The request may later be evicted in favour of another client. Its context is then cancelled, and its reads and writes
// time out shortly afterwards. The handler should report the resulting failure with Refuse.
func Admit(p *share.Slots, w http.ResponseWriter, r *http.Request) (leave func(), err error) {
	client := share.Client(r.RemoteAddr)
	ctx, end := context.WithCancelCause(share.WithClient(r.Context(), client)) // also cancelled when the request ends
	leave, err = p.Occupy(ctx, client, func() {
		end(errEvicted)
		// The write deadline comes first. A failed read, including net/http's background read, cancels the context of
		// all later requests on the connection, so the connection must be unusable by then.
		c := http.NewResponseController(w)
		now := time.Now()
		// Net/http's connections always support deadlines.
		_ = c.SetWriteDeadline(now.Add(grace))
		_ = c.SetReadDeadline(now.Add(2 * grace))
	})
	*r = *r.WithContext(ctx) // update in place, so that every holder of r sees ctx
	switch {
	case errors.Is(err, share.ErrShare):
		return nil, reason.New(reason.RateLimited, "this address has too many concurrent requests of this kind")
	case err != nil:
		return nil, reason.New(reason.Busy, "%v", err)
	}
	return leave, nil
}

// Evicted reports whether the request was evicted from its slot. Failures after that are not the client's fault.
func Evicted(r *http.Request) bool { return errors.Is(context.Cause(r.Context()), errEvicted) }

// Refuse is like Write, for a request that went through Admit. If the request was evicted, Refuse extends the write
// deadline so that the response can be sent, and closes the connection afterwards.
func Refuse(w http.ResponseWriter, r *http.Request, e *reason.Error) {
	if Evicted(r) {
		w.Header().Set("Connection", "close")
		_ = http.NewResponseController(w).SetWriteDeadline(time.Now().Add(grace)) // cannot fail; see Admit
	}
	Write(w, e)
}
