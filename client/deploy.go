package client

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/contract"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ledger/wire"
	"github.com/quorate-pki/quorate/reason"
)

// proposalLifetime is how long members can vote on a deployment or a pause.
const proposalLifetime = 14 * 24 * time.Hour

// Deploy stores a contract's source and proposes to install it, or to upgrade the contract with this name. The keys are
// members' governance keys: the first proposes, and all approve. It returns the index of the proposal, on which the
// other members vote if these are not a quorum.
func (cs Contracts) Deploy(
	ctx context.Context, name string, source []byte, parameters map[string]any, keys ...ledger.Signer,
) (proposal uint64, err error) {
	if len(keys) == 0 {
		return 0, errNoKey
	}
	parts, body, err := cs.Deployment(ctx, name, source, parameters)
	if err != nil {
		return 0, err
	}
	if _, err := cs.operateAll(ctx, parts, keys[0]); err != nil {
		return 0, fmt.Errorf("storing the source: %w", err)
	}
	return cs.proposeAndApprove(ctx, body, keys)
}

// Deployment returns the encoded operations that store a contract's source, and the one that then proposes to install
// or upgrade it. They need two transactions. One member's governance key signs them, or enough admins of any
// organisation.
func (cs Contracts) Deployment(
	ctx context.Context, name string, source []byte, parameters map[string]any,
) (parts [][]byte, proposal []byte, err error) {
	d := &ledger.Deploy{Name: name, Version: 1}
	parts, d.Parts = ledger.SplitSource(source)
	if d.Parameters, err = contract.EncodeValue(parameters); err != nil {
		return nil, nil, reason.New(reason.BadArguments, "%v", err)
	}
	if err := d.Check(); err != nil {
		return nil, nil, reason.New(reason.BadContract, "%v", err)
	}
	current, err := record.ReadContract(record.GetterOf(ctx, cs.c), name)
	if err != nil {
		return nil, nil, err
	}
	title := "Deploy contract " + name
	if current != nil {
		d.Version = current.Version + 1
		title = fmt.Sprintf("Upgrade contract %s to version %d", name, d.Version)
	}
	proposal, err = cs.deploymentProposal(ctx, title, d)
	return parts, proposal, err
}

// Pause proposes to pause a contract, or to resume it if paused is false. Its keys and result are those of Deploy.
func (cs Contracts) Pause(
	ctx context.Context, name string, paused bool, keys ...ledger.Signer,
) (proposal uint64, err error) {
	if len(keys) == 0 {
		return 0, errNoKey
	}
	title := "Resume contract " + name
	if paused {
		title = "Pause contract " + name
	}
	body, err := cs.deploymentProposal(ctx, title, &ledger.Deploy{Name: name, Paused: paused})
	if err != nil {
		return 0, err
	}
	return cs.proposeAndApprove(ctx, body, keys)
}

var errNoKey = errors.New("no key to sign with")

func (cs Contracts) deploymentProposal(ctx context.Context, title string, d *ledger.Deploy) ([]byte, error) {
	p := ledger.Propose{
		Title:   title,
		Bodies:  [][]byte{ledger.EncodeBody(ledger.OpDeploy, d)},
		Expires: ledger.MillisOf(cs.c.cfg.Now().Add(proposalLifetime)),
	}
	rand.Read(p.Nonce[:])
	if !d.Paused {
		channel, err := fetchChannelRecord(ctx, cs.c)
		if err != nil {
			return nil, err
		}
		p.Delay = channel.Delay
	}
	return ledger.EncodeBody(ledger.OpPropose, p), nil
}

func (cs Contracts) proposeAndApprove(ctx context.Context, body []byte, keys []ledger.Signer) (uint64, error) {
	proposal, err := cs.operateAll(ctx, [][]byte{body}, keys[0])
	if err != nil {
		return 0, fmt.Errorf("proposing: %w", err)
	}
	vote := ledger.EncodeBody(ledger.OpVote, ledger.Vote{
		Proposal: proposal,
		Digest:   ledger.Sum(body),
		Choice:   ledger.Approve,
	})
	if _, err := cs.operateAll(ctx, [][]byte{vote}, keys...); err != nil {
		return proposal, fmt.Errorf("approving proposal %d: %w", proposal, err)
	}
	page, err := awaitPublished(ctx, cs.c, func() (*wire.ProposalPage, error) {
		return cs.c.Governance().Proposal(ctx, proposal)
	})
	if err != nil {
		return proposal, fmt.Errorf("reading the outcome of proposal %d: %w", proposal, err)
	}
	if page.Status.State == ledger.ProposalFailed.String() {
		return proposal, reason.New(page.Status.Code, "proposal %d was approved, but could not take effect", proposal)
	}
	return proposal, nil
}

// operateAll submits operations that succeed or fail together, and returns the index of the first one's entry.
func (cs Contracts) operateAll(ctx context.Context, bodies [][]byte, keys ...ledger.Signer) (uint64, error) {
	res, err := cs.c.Operate(ctx, bodies, ledger.AllOrNothing, cs.c.cfg.Now(), keys...)
	if err != nil {
		return 0, err
	}
	for _, v := range res.Verdicts {
		if v.Code != reason.Accepted && v.Code != reason.NotApplied {
			return 0, &reason.Error{Code: v.Code}
		}
	}
	return res.Verdicts[0].LogIndex, nil
}

// Source returns the source text whose parts a deployment names. It checks their hashes.
func (cs Contracts) Source(ctx context.Context, parts []ledger.Hash) ([]byte, error) {
	ctx = WithAnnounced(ctx) // The hashes prove the text.
	return withFailover(cs.c, func() ([]byte, error) {
		source, err := record.ReadSource(record.GetterOf(ctx, cs.c), parts)
		if err != nil {
			return nil, err
		}
		if source == nil {
			return nil, reason.New(reason.UnknownSource, "")
		}
		return source, nil
	})
}

// Appoint gives or withdraws up to ledger.MaxOperations roles, all or none. The keys are enough admins of one
// organisation, or its service key with ledger.RightAppoint. A zero Organisation stands for the keys' organisation.
func (cs Contracts) Appoint(ctx context.Context, appointments []ledger.Appoint, keys ...ledger.Signer) error {
	if len(keys) == 0 {
		return errNoKey
	}
	var owner ledger.OrgID
	if slices.ContainsFunc(appointments, func(a ledger.Appoint) bool { return a.Organisation.IsZero() }) {
		var err error
		if owner, _, err = cs.c.Registry().KeyOwner(ctx, keys[0].KeyID()); err != nil {
			return err
		}
	}
	var bodies [][]byte
	for _, a := range appointments {
		if a.Organisation.IsZero() {
			a.Organisation = owner
		}
		if err := a.Check(); err != nil {
			return reason.New(reason.BadBody, "%v", err)
		}
		bodies = append(bodies, ledger.EncodeBody(ledger.OpAppoint, a))
	}
	_, err := cs.operateAll(ctx, bodies, keys...)
	return err
}

// KeyOwner returns the id and the short name of the organisation that a registered key belongs to. The result is
// unverified.
func (reg Registry) KeyOwner(ctx context.Context, key ledger.Hash) (ledger.OrgID, string, error) {
	var registered record.RegisteredKey
	var owner record.Org
	get := record.GetterOf(ctx, reg.c)
	found, err := get.Into(record.KindRegistry, key[:], &registered)
	if err != nil {
		return ledger.OrgID{}, "", err
	}
	if found {
		found, err = get.Into(record.KindOrg, registered.Owner[:], &owner)
		if err != nil {
			return ledger.OrgID{}, "", err
		}
	}
	if !found {
		return ledger.OrgID{}, "", reason.New(reason.NotAuthenticated, "key %x is not registered", key)
	}
	return registered.Owner, owner.Name, nil
}
