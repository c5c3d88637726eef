package batch

import (
	"errors"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/reason"
)

// A Result is the outcome of one item.
type Result struct {
	_      struct{} `cbor:",toarray"`
	Serial string
	// Code is reason.Accepted for success, and reason.AlreadyPublished for a certificate that is on the log but was not
	// published as part of this batch. Any other code is a refusal.
	Code     reason.Code
	Detail   string // the offending value, if known, or a remark on a success
	LogIndex uint64 // the index of the log entry, or 0
	Device   string // the serial on the ledger, if the CA's registration derives it
	// Status is set if the certificate is published, but is revoked or suspended. The receipts file has the status with
	// which it started.
	Status ledger.Status
	// Warning says what the user must know about a success. The receipts file does not have it.
	Warning string `cbor:"-"`
}

// A Sink receives results in the order of the items, from one goroutine. An error stops the work.
type Sink func(Result) error

// failure returns the result of an item that failed with err. An error without a code is reason.UnreadableItem.
func failure(serial string, err error) Result {
	if refusal, ok := errors.AsType[*reason.Error](err); ok {
		return Result{Serial: serial, Code: refusal.Code, Detail: refusal.Detail}
	}
	return Result{Serial: serial, Code: reason.UnreadableItem, Detail: err.Error()}
}

func (sink Sink) all(results []Result) error {
	for _, r := range results {
		if err := sink(r); err != nil {
			return err
		}
	}
	return nil
}
