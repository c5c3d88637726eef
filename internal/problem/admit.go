package problem

import (
	"context"
	"errors"
	"net/http"
	"time"

	"github.com/quorate-pki/quorate/internal/reason"
	"github.com/quorate-pki/quorate/internal/share"
)

// grace is how long who has to make room may take for his answer.
const grace = time.Second

var errMadeRoom = errors.New("the request had to make room for another client's")

// Admit gives a request one of the places until leave is called. Else the error is the *reason.Error to answer with. The
// context of a request that has to make room for another client ends, and soon after that all reading and writing: what
// comes of it is answered by Refuse.
func Admit(p *share.Places, w http.ResponseWriter, r *http.Request) (leave func(), err error) {
	ctx, end := context.WithCancelCause(r.Context()) // which ends it when the request does
	leave, err = p.Occupy(ctx, share.Client(r.RemoteAddr), func() {
		end(errMadeRoom)
		// Reading ends after writing. A read that fails, also net/http's own beside the handler, ends the context of all
		// later requests by that connection: it must not outlast this one then.
		c, now := http.NewResponseController(w), time.Now()
		_ = errors.Join(c.SetWriteDeadline(now.Add(grace)), c.SetReadDeadline(now.Add(2*grace))) // no connection of net/http's refuses
	})
	*r = *r.WithContext(ctx) // for all who have the request
	switch {
	case errors.Is(err, share.ErrShare):
		return nil, reason.New(reason.RateLimited, "this address has as many such requests under way as one may have")
	case err != nil:
		return nil, reason.New(reason.Busy, "%v", err)
	}
	return leave, nil
}

// MadeRoom says whether a request lost its place to another client's. What failed since is no fault of the request.
func MadeRoom(r *http.Request) bool { return errors.Is(context.Cause(r.Context()), errMadeRoom) }

// Refuse is Write for a request that may have had a place. One that had to make room is answered however late it is, as
// the last by its connection.
func Refuse(w http.ResponseWriter, r *http.Request, e *reason.Error) {
	if MadeRoom(r) {
		w.Header().Set("Connection", "close")
		_ = http.NewResponseController(w).SetWriteDeadline(time.Now().Add(grace)) // as in Admit
	}
	Write(w, e)
}
