package org

import (
	"errors"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/programs/cli/signing"
	"github.com/quorate-pki/quorate/reason"
)

// A revocationTarget returns the id that a command's argument names, and the organisation that owns it if that is
// known.
type revocationTarget func(s *signing.Session, name string) (id []byte, owners []ledger.OrgID, err error)

// registeredTarget returns the revocationTarget for a registered key whose id is found by parse.
func registeredTarget(parse func(name string) (ledger.Hash, error)) revocationTarget {
	return func(s *signing.Session, name string) ([]byte, []ledger.OrgID, error) {
		id, err := parse(name)
		if err != nil {
			return nil, nil, err
		}
		if !s.Offering() {
			return id[:], nil, nil
		}
		key, err := s.Client.Registry().Key(s.Ctx, id)
		if errors.Is(err, ledger.ErrNotFound) {
			return nil, nil, reason.New(reason.UnknownTarget, "%s is not registered", name)
		}
		if err != nil {
			return nil, nil, err
		}
		return id[:], []ledger.OrgID{key.Owner}, nil
	}
}

// revokeCommand completes a command that bulk-revokes the key or organisation in its argument.
func revokeCommand(cmd *cobra.Command, scope ledger.Scope, target revocationTarget) *cobra.Command {
	var from uint64
	var why string
	cmd.Args = cobra.ExactArgs(1)
	cmd.Flags().Uint64Var(&from, "from-index", 0, "revoke the certificates at this log index or later (default: all)")
	cmd.Flags().StringVar(&why, "reason", "privilegeWithdrawn",
		"RFC 5280 reason: unspecified, affiliationChanged, superseded, cessationOfOperation, privilegeWithdrawn")
	return signing.Command(cmd,
		new(signing.Flags), func(h *signing.Session, names []string) (*cli.Summary, error) {
			code, err := input.Named("reason", why, input.BulkRevocationReasons)
			if err != nil {
				return nil, err
			}
			id, owners, err := target(h, names[0])
			if err != nil {
				return nil, err
			}
			return h.BulkRevoke(ledger.BulkRevocation{Scope: scope, Target: id, From: from, Reason: code}, owners...)
		})
}
