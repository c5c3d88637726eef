package client

import (
	"cmp"
	"context"
	"crypto"
	"crypto/rand"
	"crypto/sha256"
	"crypto/subtle"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/contract"
	"github.com/quorate-pki/quorate/reason"
)

// NewCall returns a call of a contract's command. The business id may be empty, and the arguments are values that
// contract.EncodeValue accepts. The error has the code reason.BadArguments.
func NewCall(name, command, business string, arguments map[string]any) (*ledger.Call, error) {
	encoded, err := contract.EncodeValue(arguments)
	if err != nil {
		return nil, reason.New(reason.BadArguments, "%v", err)
	}
	call := &ledger.Call{Contract: name, Command: command, Business: business, Arguments: encoded}
	if err := call.Check(); err != nil {
		return nil, reason.New(reason.BadArguments, "%v", err)
	}
	return call, nil
}

// NewTerms returns a value for Call.Signed, with a random nonce and no signatures yet. Only the organisation with the
// short name submitter can submit the call, only before the expiry, and only once.
func NewTerms(submitter string, expiry time.Time) *ledger.Signed {
	terms := &ledger.Signed{Submitter: submitter, Expires: ledger.MillisOf(expiry)}
	rand.Read(terms.Nonce[:])
	return terms
}

// SignCall adds a detached signature to a call whose Signed is set. It needs no network.
func SignCall(call *ledger.Call, channel ledger.Hash, key crypto.Signer) error {
	spki, err := ca.SPKI(key.Public())
	if err != nil {
		return err
	}
	signer, err := ledger.NewSigner(key, spki)
	if err != nil {
		return err
	}
	return call.Sign(channel, signer, spki)
}

// A Caller submits contract calls under a service key. It is safe for concurrent use.
type Caller struct {
	Client *Client
	Signer ledger.Signer // a service key with ledger.RightCall, and a ledger.CallRight for each contract
	// Work is the limit of each call. The organisation is charged all of it, and a block holds calls whose limits add
	// up to contract.MaxBlockWork. If it is 0, Call declares contract.MaxCallWork and CallMany measures with dry runs.
	Work uint64
}

// A CallResult is the outcome of a call.
type CallResult struct {
	Code     reason.Code // verified against the transaction's entry, except in a dry run
	Message  string      // explains a refusal; unverified, and may be empty
	LogIndex uint64      // the index of an accepted call's entry
	Result   any         // see contract.DecodeValue
	Work     uint64      // work that the call used
}

// Err returns nil if the call was accepted, and otherwise a *reason.Error. Code.Refusal gives a contract's own code.
func (r *CallResult) Err() error {
	if r.Code == reason.Accepted {
		return nil
	}
	return &reason.Error{Code: r.Code, Detail: r.Message}
}

func callResult(v ledger.Verdict) (r CallResult, err error) {
	r = CallResult{Code: v.Code, LogIndex: v.LogIndex}
	if v.Call != nil {
		r.Message = v.Call.Message
		r.Work = v.Call.Work
		r.Result, err = decodeValue(v.Call.Result)
	}
	return r, err
}

// decodeValue decodes a value that came from a node. Empty data is null.
func decodeValue(data []byte) (any, error) {
	if len(data) == 0 {
		return nil, nil
	}
	v, err := contract.DecodeValue(data)
	if err != nil {
		return nil, untrusted("%v", err)
	}
	return v, nil
}

// Call submits a call, waits until it is final, and verifies its result. If the call was refused, it returns both the
// result and its Err. Each of the cosigners adds a detached signature; call itself is not changed.
func (c *Caller) Call(ctx context.Context, call *ledger.Call, cosigners ...crypto.Signer) (*CallResult, error) {
	call, err := c.cosigned(ctx, call, cosigners)
	if err != nil {
		return nil, err
	}
	verdicts, err := c.send(ctx, callBodies([]*ledger.Call{call}), cmp.Or(c.Work, contract.MaxCallWork),
		ledger.ForLedger)
	if err != nil {
		return nil, err
	}
	v := verdicts[0]
	if v.Code == reason.Accepted {
		event, err := awaitPublished(ctx, c.Client, func() ([]byte, error) {
			event, err := c.Client.Event(ctx, v.LogIndex)
			return event.Entry, err
		})
		if err != nil {
			return nil, fmt.Errorf("the call was accepted in entry %d, but its result is not verified: %w",
				v.LogIndex, err)
		}
		entry, err := ledger.ParseEntry(event)
		if err != nil || entry.Op == nil || entry.Op.Effects.Call == nil {
			return nil, untrusted("entry %d is not a call", v.LogIndex)
		}
		v.Call = &ledger.CallOutcome{Work: entry.Op.Effects.Call.Work, Result: entry.Op.Effects.Call.Result}
	}
	result, err := callResult(v)
	if err != nil {
		return nil, err
	}
	return &result, result.Err()
}

// Try is like Call, but one node runs the call on its final state and nothing is recorded.
func (c *Caller) Try(ctx context.Context, call *ledger.Call, cosigners ...crypto.Signer) (*CallResult, error) {
	call, err := c.cosigned(ctx, call, cosigners)
	if err != nil {
		return nil, err
	}
	verdicts, err := c.send(ctx, callBodies([]*ledger.Call{call}), cmp.Or(c.Work, contract.MaxCallWork),
		ledger.ForDryRun)
	if err != nil {
		return nil, err
	}
	result, err := callResult(ledger.Verdict{Code: verdicts[0].Code, Call: verdicts[0].Call})
	if err != nil {
		return nil, err
	}
	return &result, result.Err()
}

// cosigned returns a copy of a call with further detached signatures.
func (c *Caller) cosigned(ctx context.Context, call *ledger.Call, keys []crypto.Signer) (*ledger.Call, error) {
	if len(keys) == 0 {
		return call, nil
	}
	channel, err := c.Client.Channel(ctx)
	if err != nil {
		return nil, err
	}
	call = new(*call)
	if call.Signed != nil {
		call.Signed = new(*call.Signed)
	} else {
		_, name, err := c.Client.Registry().KeyOwner(ctx, c.Signer.KeyID())
		if err != nil {
			return nil, err
		}
		call.Signed = NewTerms(name, c.Client.cfg.Now().Add(txLifetime))
	}
	for _, key := range keys {
		if err := SignCall(call, channel, key); err != nil {
			return nil, err
		}
	}
	return call, nil
}

// CallMany submits calls in order, in as few transactions as possible, and returns a result for each. A refused call
// does not stop the others. Codes and indexes are verified, and the other fields are not. After an error, it returns
// the results so far; the next transaction may or may not have been executed.
func (c *Caller) CallMany(ctx context.Context, calls []*ledger.Call) (results []CallResult, err error) {
	bodies := callBodies(calls)
	work := cmp.Or(c.Work, firstGuess)
	for i, body := range bodies {
		if len(body) > ledger.MaxBody {
			return nil, reason.New(reason.TooLarge, "call %d has %d bytes, at most %d", i+1, len(body), ledger.MaxBody)
		}
	}
	for len(results) < len(bodies) {
		batch := fitting(bodies[len(results):], work)
		if c.Work == 0 {
			if batch, work, err = c.measure(ctx, batch, work); err != nil {
				return results, err
			}
		}
		verdicts, err := c.send(ctx, batch, work, ledger.ForLedger)
		if err != nil {
			return results, err
		}
		for _, v := range verdicts {
			result, err := callResult(v)
			if err != nil {
				return results, err
			}
			results = append(results, result)
		}
	}
	return results, nil
}

// firstGuess is the work limit of CallMany's first dry run.
const firstGuess = 4000

// measure finds by dry runs how many of the calls to submit together, and with what work limit.
func (c *Caller) measure(ctx context.Context, bodies [][]byte, work uint64) ([][]byte, uint64, error) {
	for {
		verdicts, err := c.send(ctx, fitting(bodies, work), work, ledger.ForDryRun)
		if err != nil {
			return nil, 0, err
		}
		short := slices.IndexFunc(verdicts, func(v ledger.Verdict) bool { return v.Code == reason.OutOfWork })
		switch {
		case short == 0 && work < contract.MaxCallWork:
			work = min(4*work, contract.MaxCallWork)
			continue
		case short > 0 && work < contract.MaxCallWork:
			verdicts = verdicts[:short] // the next batch starts with the call that needs more
		}
		used := uint64(0)
		for _, v := range verdicts {
			if v.Call != nil {
				used = max(used, min(v.Call.Work, work))
			}
		}
		work = min(used+used/2+ledger.MinCallWork, contract.MaxCallWork) // the state may change before the block
		return fitting(bodies[:len(verdicts)], work), work, nil
	}
}

func callBodies(calls []*ledger.Call) (bodies [][]byte) {
	for _, call := range calls {
		bodies = append(bodies, ledger.EncodeBody(ledger.OpCall, call))
	}
	return bodies
}

// fitting returns the leading bodies that fit in one transaction with this work limit.
func fitting(bodies [][]byte, work uint64) [][]byte {
	bodies = bodies[:min(len(bodies), ledger.MaxOperations, max(1, int(contract.MaxBlockWork/work)))]
	size := ledger.SignatureRoom
	for i, body := range bodies {
		size += len(body) + perItem
		if size > ledger.MaxSubmission && i > 0 {
			return bodies[:i]
		}
	}
	return bodies
}

// send signs calls as one transaction, and submits it or requests a dry run.
func (c *Caller) send(
	ctx context.Context, bodies [][]byte, work uint64, purpose ledger.Purpose,
) ([]ledger.Verdict, error) {
	channel, err := c.Client.Channel(ctx)
	if err != nil {
		return nil, err
	}
	tx := ledger.Tx{Channel: channel, Expires: ledger.MillisOf(c.Client.cfg.Now().Add(txLifetime)), Work: work}
	rand.Read(tx.Nonce[:])
	raw, id, err := signed(tx, bodies, purpose, c.Signer)
	if err != nil {
		return nil, err
	}
	if purpose == ledger.ForDryRun {
		return c.Client.try(ctx, raw, len(bodies))
	}
	return withFailover(c.Client, func() ([]ledger.Verdict, error) {
		res, err := c.Client.submitVerified(ctx, raw, id, len(bodies))
		return res.Verdicts, err
	})
}

// commitmentContext starts the hashed content of a commitment.
const commitmentContext = "quorate/commitment/1\n"

// ErrWrongOpening reports that a body and a salt do not match a commitment.
var ErrWrongOpening = errors.New("the body and the salt do not match the commitment")

// Commit returns a commitment to a body, which is safe to put on the ledger, and the random salt that the parties keep
// with the body. Both have 32 bytes. The commitment is SHA-256("quorate/commitment/1\n" || salt || body).
func Commit(body []byte) (commitment, salt []byte) {
	salt = make([]byte, 32)
	rand.Read(salt)
	return commit(salt, body), salt
}

// CheckCommitment returns ErrWrongOpening unless a commitment was made from this salt and body.
func CheckCommitment(commitment, salt, body []byte) error {
	if len(salt) != 32 || subtle.ConstantTimeCompare(commitment, commit(salt, body)) != 1 {
		return ErrWrongOpening
	}
	return nil
}

func commit(salt, body []byte) []byte {
	sum := sha256.Sum256(slices.Concat([]byte(commitmentContext), salt, body))
	return sum[:]
}
