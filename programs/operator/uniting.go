package operator

import (
	"context"
	"errors"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/ledger"
)

// A Destination is the ledger to which a service's organisation moves. A service whose [Config] has one is frozen: it
// serves statuses and takes revocations, and writes nothing to its old ledger.
type Destination struct {
	Ledger       *client.Client
	Organisation ledger.OrgID // the id on that ledger
	// Admins has the admins' keys. It is empty in "quorate serve", which runs a frozen service after a crash.
	Admins []ledger.Signer
	// Archive is the directory that keeps what proves the old ledger's history.
	Archive string
	// Left receives everything that stays behind, with the reason. It is nil in "quorate serve".
	Left func(what, why string)
}

// Drain waits until the old ledger has decided everything that a frozen service had sent to it. The old ledger still
// accepts transactions then.
func (s *Service) Drain(ctx context.Context) error { return errors.ErrUnsupported }

// RegisterThere registers a frozen service's CAs and its service key at the destination. It can be repeated.
func (s *Service) RegisterThere(ctx context.Context) error { return errors.ErrUnsupported }

// CopyThere publishes a frozen service's certificates, people and apps at the destination, which has the devices
// already. It can be repeated.
func (s *Service) CopyThere(ctx context.Context) error { return errors.ErrUnsupported }

// Switch makes the database and the files of a stopped service fit cfg.Destination. The caller then writes the new
// nodes, policy and organisation id into the configuration. It can be repeated, and needs no old ledger.
func Switch(ctx context.Context, cfg *Config) error { return errors.ErrUnsupported }
