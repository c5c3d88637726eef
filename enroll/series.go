package enroll

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/quorate-pki/quorate/reason"
)

// RepeatWindow is how long after a request in a [Series] a repetition gets the same answer.
const RepeatWindow = time.Hour

// A Series is the requests that a protocol cannot tell apart by an id. An EST client polls by sending its request again
// (RFC 7030 section 4.2.3), and SCEP clients derive their transaction id from their key. Both may send the same request
// much later to renew. The ID of each request is therefore the series' name and a counter.
type Series struct {
	Issuer interface {
		Issue(ctx context.Context, req Request) (*Issued, error)
		Result(ctx context.Context, id string) (*Issued, error)
	}
	// Name starts with the protocol's name. Only one client may be able to send requests with that name.
	Name string
	Now  time.Time
	// UniqueEvidence says that a new request never has the Evidence of an earlier one. A replay is then refused.
	UniqueEvidence bool
}

// Issue returns the outcome of a request, and signs a certificate only if the request is not a repetition. Issue sets
// the request's ID and State.
func (s Series) Issue(ctx context.Context, req Request) (*Issued, error) {
	key, err := keyID(req.PublicKey)
	if err != nil {
		return nil, err
	}
	// The state is a hash of what the request asks for, followed by its time.
	client := cmp.Or(req.Client, new(Client))
	asked := sha256.Sum256(fmt.Appendf(nil, "%x %x %q %q", client.KeyID, key, req.Names, req.CommonName))
	req.State = binary.BigEndian.AppendUint64(asked[:], uint64(s.Now.Unix()))
	for n := 0; ctx.Err() == nil; n++ {
		req.ID = s.id(n)
		issued, err := s.Issuer.Result(ctx, req.ID)
		switch {
		case errors.Is(err, ErrNotFound):
			issued, err = s.Issuer.Issue(ctx, req)
			if code, _ := reason.CodeOf(err); code == reason.RequestReplayed {
				return nil, ErrPending // A concurrent copy of the request came first.
			}
			return issued, err
		case issued == nil, s.current(issued, err) && [sha256.Size]byte(issued.State) == asked:
			return issued, err
		case s.UniqueEvidence && bytes.Equal(issued.Evidence, req.Evidence):
			return nil, reason.New(reason.RequestReplayed, "this message has been answered with a certificate before")
		}
	}
	return nil, ctx.Err()
}

// Latest returns the outcome of the newest request that would still answer a repetition, or ErrNotFound.
func (s Series) Latest(ctx context.Context) (*Issued, error) {
	var latest *Issued
	outcome := ErrNotFound
	for n := 0; ctx.Err() == nil; n++ {
		switch issued, err := s.Issuer.Result(ctx, s.id(n)); {
		case errors.Is(err, ErrNotFound):
			return latest, outcome
		case issued == nil:
			return nil, err
		case s.current(issued, err):
			latest = issued
			outcome = err
		}
	}
	return nil, ctx.Err()
}

func (s Series) id(n int) string { return fmt.Sprintf("%s/%d", s.Name, n) }

// current reports whether the outcome of an earlier request, as Result returned it, still answers a repetition. A
// refusal that may have been temporary does not.
func (s Series) current(issued *Issued, outcome error) bool {
	if len(issued.State) != sha256.Size+8 {
		return false
	}
	code, refused := reason.CodeOf(outcome)
	requested := time.Unix(int64(binary.BigEndian.Uint64(issued.State[sha256.Size:])), 0)
	switch {
	case outcome != nil && !refused:
		return true
	case s.Now.Sub(requested).Abs() > RepeatWindow:
		return false
	case refused:
		return !slices.Contains([]reason.Code{
			reason.RequestAbandoned, reason.ServiceFailed, reason.IssuanceLimitReached, reason.CredentialSpent,
		}, code)
	}
	return !issued.Revoked && !s.Now.After(issued.Certificate.NotAfter)
}
