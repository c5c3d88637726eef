// Package moving submits what an organisation has on its own ledger to another ledger, under the same rules as
// anybody. Package joining calls it when "quorate join" takes an existing folder.
package moving

import (
	"context"
	"errors"
	"time"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
)

// A Line is one sentence of an [Inventory], such as "3 expired certificates".
type Line = string

// An Inventory says what a move would do with the old ledger's contents.
type Inventory struct {
	Moves, Changes, Stays []Line
	// Publications is how much of the new ledger's quota the move needs.
	Publications uint64
}

// Survey reads the ledger of one organisation. The ledger may be running. Survey writes nothing.
func Survey(ctx context.Context, old record.Reader, org ledger.OrgID, now time.Time) (*Inventory, error) {
	return new(Inventory), nil
}

// Config describes a move. The old ledger accepts no transactions any more.
type Config struct {
	Old      record.Reader
	New      *client.Client
	From, To ledger.OrgID // the organisation's ids on the two ledgers
	// Admins has as many admin keys as the organisation requires.
	Admins []ledger.Signer
	// Keys has the keys of CAs, which must sign again, and the service key if there is a service.
	Keys []ledger.Signer
	// Successor returns the key that replaces a line key. It returns the same key after a crash.
	Successor func(old ledger.Hash) (key ledger.Signer, spki []byte, err error)
	// Dir is a directory for the new receipts, and for what the move must remember after a crash.
	Dir string
	// Left receives everything that stays behind and that the old ledger would still admit, with the reason.
	Left func(what, why string)
	// Progress receives the number of devices that are done, and their total.
	Progress func(done, total int)
	Now      func() time.Time
}

// Statuses sends every revocation and suspension to the new ledger. It must succeed before any CA or line key is
// registered there. It can be repeated.
func Statuses(ctx context.Context, cfg Config) error { return errors.ErrUnsupported }

// Devices registers the CAs and the line keys' successors, and publishes the devices with their activations. The
// service key is registered already, if there is one. It can be repeated.
func Devices(ctx context.Context, cfg Config) error { return errors.ErrUnsupported }

// Compare fails if the new ledger admits a certificate that the old one refuses. It reports to cfg.Left each one that
// only the old ledger admits. It runs last, so it covers operator certificates too.
func Compare(ctx context.Context, cfg Config) error { return errors.ErrUnsupported }
