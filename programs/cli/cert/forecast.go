package cert

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/describe"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/reason"
)

// confirmRevival asks countersigning admins before a certificate brings a stopped device back. They may be signing only
// because the line key is revoked.
func (s *submission) confirmRevival(cmd *cobra.Command, it client.Item) error {
	if len(s.p.Countersigners) == 0 {
		return nil
	}
	states, err := s.keyStates(cmd.Context(), it)
	if err != nil {
		return err
	}
	if !states[0].Revives() {
		return nil
	}
	cli.PrintLine(s.warn, "quorate: %s %s", it.Name, describe.Revival(&states[0]))
	if s.dryRun {
		return nil
	}
	return cli.DemandConfirmation(cmd, "This brings the device back.")
}

// forecast returns the first status of each certificate that a dry run has accepted, by its position in out.
func (s *submission) forecast(ctx context.Context, out []client.Outcome) (map[int]ledger.Status, error) {
	var items []client.Item
	var positions []int
	for i, o := range out {
		if s.dryRun && o.Code == reason.Accepted {
			items = append(items, o.Item)
			positions = append(positions, i)
		}
	}
	if len(items) == 0 {
		return nil, nil
	}
	states, err := s.keyStates(ctx, items...)
	if err != nil {
		return nil, err
	}
	first := map[int]ledger.Status{}
	for i, state := range states {
		first[positions[i]] = state.FirstStatus()
	}
	return first, nil
}

// keyStates returns the state of each certificate's key.
func (s *submission) keyStates(ctx context.Context, items ...client.Item) ([]client.KeyState, error) {
	if err := s.findOwner(ctx); err != nil {
		return nil, err
	}
	queries := make([]client.KeyQuery, len(items)) // zero for an unreadable certificate, and no device has that key
	for i, it := range items {
		if cert, err := profile.Read(it.DER); err == nil {
			queries[i] = client.QueryOf(s.owner, cert)
		}
	}
	return s.keys.Read(ctx, queries, 0)
}

// findOwner sets s.owner, unless it is set.
func (s *submission) findOwner(ctx context.Context) error {
	if !s.owner.IsZero() {
		return nil
	}
	id := s.p.Signer.KeyID()
	if len(s.p.Countersigners) > 0 {
		id = s.p.Countersigners[0].KeyID()
	} else if s.p.CA != nil { // The signer may be the device.
		var issuer record.CA
		// Without countersigners, the owner only improves the forecast.
		get := record.GetterOf(client.WithAnnounced(ctx), s.p.Client)
		if _, err := get.Into(record.KindCA, s.p.CA[:], &issuer); err != nil {
			return err
		}
		id = issuer.Key
	}
	key, err := s.p.Client.Registry().Key(ctx, id)
	if err != nil {
		return fmt.Errorf("looking up the organisation of key %x: %w", id, err)
	}
	s.owner = key.Owner
	return nil
}
