package cert

import (
	"context"
	"errors"
	"slices"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/programs/cli/signing"
)

// offer writes the status changes of the named certificates to the --offer file.
func (x *changing) offer(cmd *cobra.Command, names []string) error {
	items, err := x.certificates(names, cmd.InOrStdin(), cmd.ErrOrStderr())
	if err != nil {
		return err
	}
	var bodies [][]byte
	var revoked []client.KeyQuery
	var parties []ledger.OrgID
	for it, err := range items {
		if err != nil {
			return err
		}
		change, party, identity, err := x.offered(cmd.Context(), it)
		owner, inAdvance := x.advanceOwner(isUnknown(err))
		var all [][]byte
		switch {
		case inAdvance:
			party = owner
			all, err = x.advanceBodies(cmd.Context(), owner, it)
			if err != nil {
				return err
			}
		case err != nil:
			return err
		default:
			all = [][]byte{ledger.EncodeBody(ledger.OpStatus, change)}
			if identity && change.Action == ledger.Revoke && change.SPKI == nil {
				revoked = append(revoked, client.KeyQuery{Key: change.Target})
			}
		}
		if x.change.Action != ledger.Revoke {
			// Only a recall may mix effects, and a key's status covers its certificate.
			all = all[len(all)-1:]
		}
		bodies = append(bodies, all...)
		if !slices.Contains(parties, party) {
			parties = append(parties, party)
		}
	}
	states, err := x.states.Read(cmd.Context(), revoked, 0)
	if err != nil {
		return err
	}
	for i := range states {
		if needsKeeping(&states[i]) {
			bodies = append(bodies, states[i].KeepStopped())
		}
	}
	return x.s.WriteOffer(bodies, ledger.EachAlone, parties...)
}

// offered returns the status change of one certificate, and the organisation whose admins must sign it. identity
// says that the change concerns a device's identity, and not an activation or an operator certificate.
func (x *changing) offered(
	ctx context.Context, it client.Item,
) (change ledger.StatusChange, party ledger.OrgID, identity bool, err error) {
	found, err := findPublished(ctx, x.c, it.Name, it.DER)
	if err != nil {
		return change, party, false, err
	}
	if found.Effects.Owner != nil {
		party = *found.Effects.Owner
	}
	c, err := x.changeOf(it, found.Published)
	if err != nil {
		return change, party, false, err
	}
	if c.Scope != ledger.ScopeCustody {
		return c.StatusChange, party, found.Profile != ledger.OperatorProfile, nil
	}
	if err := x.targetActivation(ctx, &c, it.DER); err != nil {
		return change, party, false, err
	}
	history, err := cli.HistoryOfKey(ctx, x.c, c.Target, 0)
	if err != nil {
		return change, party, false, err
	}
	party, err = input.OrgID(history.Holder)
	return c.StatusChange, party, false, err
}

// offerPublications writes the publications that p would submit to the --offer file. The admins of the line key's owner
// must sign it too, which is how certificates are published after the line key or the CA was revoked.
func offerPublications(cmd *cobra.Command, f *signing.Flags, p *client.Publisher, names []string,
	check func(client.Item) error) error {
	if err := f.Check(); err != nil {
		return err
	}
	s, err := f.OpenWith(cmd, p.Client)
	if err != nil {
		return err
	}
	s.Keys = append([]ledger.Signer{p.Signer}, p.Countersigners...)
	var parties []ledger.OrgID
	key, err := p.Client.Registry().Key(s.Ctx, p.Signer.KeyID())
	switch {
	case errors.Is(err, ledger.ErrNotFound): // An unregistered signer has no admins.
	case err != nil:
		return err
	default:
		parties = append(parties, key.Owner)
	}
	items, err := cli.Readable(input.ImportCertificate, names, cmd.InOrStdin(), cmd.ErrOrStderr())
	if err != nil {
		return err
	}
	var bodies [][]byte
	for it, err := range items {
		if err != nil {
			return err
		}
		if err := check(it); err != nil {
			return err
		}
		bodies = append(bodies,
			ledger.EncodeBody(ledger.OpPublish, ledger.Publish{Profile: p.Profile, Certificate: it.DER, CA: p.CA}))
	}
	if p.Whole {
		return s.WriteOffer(bodies, ledger.AllOrNothing, parties...)
	}
	return s.WriteOffer(bodies, ledger.EachAlone, parties...)
}
