package ocsp

import "sync/atomic"

// Answered counts responses by outcome. A response about several certificates counts once, under its worst status. The
// counters may be read at any time.
type Answered struct {
	Good         atomic.Uint64
	Revoked      atomic.Uint64 // revoked or suspended
	Unknown      atomic.Uint64 // not published, even if reported as revoked by Config.ExtendedRevoke
	TryLater     atomic.Uint64
	Unauthorized atomic.Uint64
	Malformed    atomic.Uint64 // malformed or unsupported requests
	Failed       atomic.Uint64 // internal errors
}

// of returns the counter for a successful response.
func (a *Answered) of(data *responseData) *atomic.Uint64 {
	out := &a.Good
	for i := range data.responses {
		switch data.responses[i].status {
		case statusRevoked:
			return &a.Revoked
		case statusUnknown, statusNonIssued:
			out = &a.Unknown
		}
	}
	return out
}

// ofError returns the counter for an error response.
func (a *Answered) ofError(status responseStatus) *atomic.Uint64 {
	switch status {
	case tryLater:
		return &a.TryLater
	case unauthorized:
		return &a.Unauthorized
	case malformedRequest:
		return &a.Malformed
	}
	return &a.Failed
}
