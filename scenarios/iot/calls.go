package iot

import (
	"context"
	"encoding/json"
	"errors"
	"slices"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/contract"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/scenarios"
)

// deviceCommands are the commands that the bridge submits. Its service key signs each of them too, so it must not
// relay whatever a client sends: the key may have roles in other contracts.
var deviceCommands = []string{"home.join", "home.quarantine", "environment.reading", "environment.batch",
	"vehicles.upload", "vehicles.redeem", "rooms.pass"}

// parseCall reads an MQTT payload, which is a signed call file. The ledger verifies the signatures. If the call is
// readable but not acceptable, parseCall returns it together with the error, which is always a *reason.Error.
func parseCall(payload []byte, channel ledger.Hash) (*ledger.Call, error) {
	if len(payload) > ledger.MaxCallFile {
		return nil, reason.New(reason.TooLarge, "the payload has %d bytes, at most %d",
			len(payload), ledger.MaxCallFile)
	}
	file, err := ledger.ParseCallFile(payload)
	if err != nil {
		return nil, err
	}
	call := &file.Call
	switch name := call.Contract + "." + call.Command; {
	case file.Channel != channel:
		err = reason.New(reason.WrongChannel, "the call is for channel %x", file.Channel[:])
	case !slices.Contains(deviceCommands, name):
		err = reason.New(reason.NotAuthorised, "the bridge does not submit %q", name)
	case len(call.Signed.Signatures) == 0:
		err = reason.New(reason.NotAuthenticated, "the call has no signature")
	case len(ledger.EncodeBody(ledger.OpCall, call)) > ledger.MaxBody:
		err = reason.New(reason.TooLarge, "the call has more than %d bytes", ledger.MaxBody)
	}
	return call, err
}

// An Answer is the JSON message that the bridge publishes for each payload.
type Answer struct {
	Nonce    scenarios.Hex   `json:"nonce,omitempty"` // of the call; absent if the payload is unreadable
	Business string          `json:"business,omitempty"`
	Code     uint64          `json:"code"` // a reason code; 0 means accepted
	Reason   string          `json:"reason"`
	Message  string          `json:"message,omitempty"`
	Result   json.RawMessage `json:"result,omitempty"`
}

// A request is a call that waits for its turn.
type request struct {
	user string
	call *ledger.Call
}

// maxWaiting is the number of calls that may wait, and the most that are submitted together.
const maxWaiting = 1000

// receive queues the call in a payload, or answers at once. It never blocks the MQTT client.
func (b *Bridge) receive(user string, payload []byte) {
	call, err := parseCall(payload, b.cfg.Channel)
	if err != nil {
		refusal := client.CallResult{Code: reason.Malformed, Message: err.Error()}
		if e, ok := errors.AsType[*reason.Error](err); ok {
			refusal = client.CallResult{Code: e.Code, Message: e.Detail}
		}
		go b.answer(request{user, call}, refusal)
		return
	}
	select {
	case b.waiting <- request{user, call}:
	default:
		go b.answer(request{user, call}, client.CallResult{Code: reason.Busy, Message: "send the call again later"})
	}
}

// submitCalls submits the waiting calls in the order of their arrival, until ctx ends.
func (b *Bridge) submitCalls(ctx context.Context) {
	for {
		var requests []request
		select {
		case <-ctx.Done():
			return
		case r := <-b.waiting:
			requests = append(requests, r)
		}
		for range len(b.waiting) {
			requests = append(requests, <-b.waiting)
		}
		calls := make([]*ledger.Call, len(requests))
		for i, r := range requests {
			calls[i] = r.call
		}
		results, err := b.cfg.Submitter.CallMany(ctx, calls)
		if err != nil && ctx.Err() == nil {
			b.cfg.Log.Error("submitting calls failed", "calls", len(calls)-len(results), "err", err)
		}
		for i, r := range requests {
			result := client.CallResult{
				Code:    reason.LedgerUnavailable,
				Message: "the outcome is unknown; send the call again",
			}
			if i < len(results) {
				result = results[i]
			}
			b.answer(r, result)
		}
	}
}

// answer publishes the outcome of a request to its sender. It does not wait for the broker's acknowledgement.
func (b *Bridge) answer(r request, result client.CallResult) {
	a := Answer{Code: uint64(result.Code), Reason: result.Code.String(), Message: result.Message}
	if r.call != nil {
		a.Nonce = r.call.Signed.Nonce[:]
		a.Business = r.call.Business
	}
	if result.Result != nil {
		a.Result, _ = contract.ValueToJSON(result.Result) // every decoded value has a JSON form
	}
	if result.Code != reason.Accepted {
		b.cfg.Log.Warn("a call was not accepted", "user", r.user, "reason", a.Reason)
	}
	payload, _ := json.Marshal(a) // all fields can be encoded
	b.mqtt.Publish(resultsTopic+r.user, 1, false, payload)
}
