package scenarios

import (
	"errors"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/client/sealedvalue"
)

// Sealing adds the flag --keys to a command, and returns an action that sets Session.Sealer before it calls run. Pass
// that action to Reading or Submitting. A command that only seals needs no keys, and can use
// Session.Ledger.SealedValues.
func Sealing(cmd *cobra.Command, run Action) Action {
	keys := cmd.Flags().String("keys", "", "the directory with your organisation's encryption keys")
	return func(s *Session, args []string) error {
		if *keys == "" {
			return input.Usage(errors.New("--keys is missing"))
		}
		s.Sealer = &sealedvalue.Client{Ledger: s.Ledger.SealedValues(), Keys: sealedvalue.Keyring(*keys)}
		return run(s, args)
	}
}

// SealedValues implements Ledger.
func (r *Remote) SealedValues() sealedvalue.Ledger { return sealedvalue.Remote(&r.Caller) }

// Sealer returns an organisation's client for sealed values. The first call publishes its encryption key.
func (s *Stage) Sealer(org string) *sealedvalue.Client {
	if s.keyrings == "" {
		dir, err := os.MkdirTemp("", "quorate-keys-")
		s.Check(err)
		s.keyrings = dir
	}
	dir := filepath.Join(s.keyrings, org)
	c := &sealedvalue.Client{Ledger: s.Ledger(org).SealedValues(), Keys: sealedvalue.Keyring(dir)}
	if _, err := os.Stat(dir); err != nil {
		s.Appoint(org, sealedvalue.Contract, "custodian", "", s.ServiceKey(org))
		_, err := c.RotateKey(s.Ctx)
		s.Check(err)
	}
	return c
}

// Seal has an organisation seal content for itself and other organisations. It returns the commitment, which a contract
// checks with require_sealed.
func (s *Stage) Seal(org, context string, content []byte, recipients ...string) []byte {
	for _, r := range recipients {
		s.Sealer(r)
	}
	ref, err := s.Sealer(org).Seal(s.Ctx, context, content, recipients...)
	s.Check(err)
	return ref.Commitment[:]
}

// Open has an organisation open a value, and returns the content.
func (s *Stage) Open(org, sender string, commitment []byte) []byte {
	ref := sealedvalue.Ref{Sender: sender}
	copy(ref.Commitment[:], commitment)
	value, err := s.Sealer(org).Open(s.Ctx, ref)
	s.Check(err)
	return value.Content
}
