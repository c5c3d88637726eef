// Package slicing manages trust between the 5G network slices of different operators. See
// docs/guides/operator/slicing.md.
//
// A contract on the ledger records which CAs are the trust anchors of a PLMN, and which links exist between two PLMNs.
// An [Orchestrator] changes these records. A [Follower] combines them with the operator's private terms into a [View],
// and [Decide] says from a view whether a peer or a request may pass. [Sync] enforces that through CA files for an
// existing SEPP, and package gate enforces it for every request.
//
// operations.go says where each operation of the 5G core names its slice. [Filter] removes the other slices from a
// response.
package slicing

import (
	"context"
	"crypto"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/reason"
)

// Name is the name under which the contract is deployed.
const Name = "slicing"

// The roles that the owner of a PLMN gives to its service keys.
const (
	RoleAnchor = "anchor" // adds and withdraws trust anchors
	RoleLink   = "link"   // signs, suspends, resumes and ends links
)

// An Action is a change that either party can make to a link on its own.
type Action string

const (
	Suspend Action = "suspend"
	Resume  Action = "resume" // lifts the caller's own suspension
	End     Action = "end"    // is final
)

// linkWork is the work limit of a call that changes a link. Creating one that replaces another costs the most.
const linkWork = 25_000

// An Orchestrator acts for one operator in the contract.
type Orchestrator struct {
	Client *client.Client
	Key    crypto.Signer // a service key with the right to call contracts
	Store  Store         // receives the terms of the links that Key signs
}

func (o *Orchestrator) submit(ctx context.Context, call *ledger.Call, work uint64) error {
	spki, err := x509.MarshalPKIXPublicKey(o.Key.Public())
	if err != nil {
		return err
	}
	signer, err := ledger.NewSigner(o.Key, spki)
	if err != nil {
		return err
	}
	_, err = (&client.Caller{Client: o.Client, Signer: signer, Work: work}).Call(ctx, call)
	return err
}

func (o *Orchestrator) call(ctx context.Context, command string, arguments map[string]any, work uint64) error {
	call, err := client.NewCall(Name, command, "", arguments)
	if err != nil {
		return err
	}
	return o.submit(ctx, call, work)
}

// Anchor makes the first certificate of a chain a trust anchor of a PLMN. The operator's admins must have registered it
// as a CA for that PLMN. The rest of the chain leads to the root, and is only for software that needs a root.
func (o *Orchestrator) Anchor(ctx context.Context, plmn PLMN, chain []*x509.Certificate) error {
	if err := checkChain(chain); err != nil {
		return reason.New(reason.AnchorInvalid, "%v", err)
	}
	if err := o.checkRegistered(ctx, plmn, chain[0]); err != nil {
		return err
	}
	above := []any{}
	for _, c := range chain[1:] {
		above = append(above, c.Raw)
	}
	return o.call(ctx, "anchor", map[string]any{"plmn": string(plmn), "ca": chain[0].Raw, "above": above}, 0)
}

func checkChain(chain []*x509.Certificate) error {
	if len(chain) == 0 || !chain[0].IsCA {
		return errors.New("the first certificate is not a CA certificate")
	}
	for i, issuer := range chain[1:] {
		if chain[i].CheckSignatureFrom(issuer) != nil {
			return fmt.Errorf("certificate %d did not issue certificate %d", i+2, i+1)
		}
	}
	return nil
}

// checkRegistered prevents an anchor that every relying party would ignore.
func (o *Orchestrator) checkRegistered(ctx context.Context, plmn PLMN, ca *x509.Certificate) error {
	authorities, err := o.Client.Registry().Authorities(ctx)
	if err != nil {
		return err
	}
	namespaces, err := o.Client.Registry().Namespaces(ctx)
	if err != nil {
		return err
	}
	for _, a := range authorities {
		endorses := func(n client.Namespace) bool {
			// A PLMN that has changed hands counts only if a CA lists it; see namespaceRecord.
			follows := n.Owner == a.Owner && !n.Changed && a.Line().Covers(n.Type, n.ID)
			return n.Type == ledger.NamespacePLMN && n.Value == plmn.Network().namespace() &&
				(follows || slices.Contains(a.Namespaces, n.ID))
		}
		if a.ID == ledger.Sum(ca.Raw) && !a.Disabled && slices.ContainsFunc(namespaces, endorses) {
			return nil
		}
	}
	return reason.New(reason.AnchorInvalid, "%q is not a CA of %s; run quorate org ca register --namespace plmn:%s",
		ca.Subject.CommonName, plmn, plmn.Network().namespace())
}

// namespace returns the value of the network's namespace on the ledger.
func (n Network) namespace() string { return string(n[:3] + n[4:]) }

// Withdraw removes a trust anchor.
func (o *Orchestrator) Withdraw(ctx context.Context, plmn PLMN, ca *x509.Certificate) error {
	return o.call(ctx, "withdraw", map[string]any{"plmn": string(plmn), "ca": ca.Raw}, 0)
}

// Offer signs terms and stores them. It writes nothing to the ledger. Only the organisation named to can accept the
// offer, and only before the expiry. If replaces is not zero, that link ends at the moment when the new one begins.
func (o *Orchestrator) Offer(
	ctx context.Context, terms Terms, to string, replaces ID, expires time.Time,
) (*Offer, error) {
	if err := terms.check(); err != nil {
		return nil, reason.New(reason.OfferInvalid, "%v", err)
	}
	body, err := json.Marshal(terms)
	if err != nil {
		return nil, err
	}
	commitment, salt := client.Commit(body)
	offer := &Offer{ID: ID(commitment), Body: body, Salt: salt, Replaces: replaces, Terms: terms}
	call, err := offer.call(client.NewTerms(to, expires))
	if err != nil {
		return nil, err
	}
	channel, err := o.Client.Channel(ctx)
	if err != nil {
		return nil, err
	}
	if err := client.SignCall(call, channel, o.Key); err != nil {
		return nil, err
	}
	offer.Signed = ledger.Encode(call.Signed)
	return offer, o.Store.Put(offer)
}

func (o *Offer) call(signed *ledger.Signed) (*ledger.Call, error) {
	arguments := map[string]any{"id": o.ID[:], "visited": string(o.Terms.Visited), "home": string(o.Terms.Home)}
	if o.Replaces != (ID{}) {
		arguments["replaces"] = o.Replaces[:]
	}
	call, err := client.NewCall(Name, "link", "", arguments)
	if err != nil {
		return nil, err
	}
	call.Signed = signed
	return call, nil
}

// Accept signs the other side's offer and creates the link. It stores the terms first, so that a gate has them as soon
// as the link appears. Terms without a link have no effect.
func (o *Orchestrator) Accept(ctx context.Context, offer *Offer) error {
	signed := new(ledger.Signed)
	if err := ledger.Decode(offer.Signed, signed); err != nil {
		return reason.New(reason.OfferInvalid, "its signature is malformed: %v", err)
	}
	call, err := offer.call(signed)
	if err != nil {
		return err
	}
	if err := o.Store.Put(offer); err != nil {
		return err
	}
	return o.submit(ctx, call, linkWork)
}

// Change suspends, resumes or ends a link.
func (o *Orchestrator) Change(ctx context.Context, action Action, id ID) error {
	return o.call(ctx, string(action), map[string]any{"id": id[:]}, linkWork)
}

// Partner returns the short name of the organisation that can accept an offer of these terms. The name is reported by a
// node and is unverified. A wrong name only makes the offer useless.
func (o *Orchestrator) Partner(ctx context.Context, terms Terms) (string, error) {
	spki, err := x509.MarshalPKIXPublicKey(o.Key.Public())
	if err != nil {
		return "", err
	}
	self, _, err := o.Client.Registry().KeyOwner(ctx, ledger.Sum(spki))
	if err != nil {
		return "", err
	}
	namespaces, err := o.Client.Registry().Namespaces(ctx)
	if err != nil {
		return "", err
	}
	var owners []ledger.OrgID
	for _, plmn := range []PLMN{terms.Visited, terms.Home} {
		i := slices.IndexFunc(namespaces, func(n client.Namespace) bool {
			return n.Type == ledger.NamespacePLMN && n.Ended == 0 && n.Value == plmn.Network().namespace()
		})
		if i < 0 {
			return "", reason.New(reason.OfferInvalid, "no organisation owns PLMN %s", plmn)
		}
		owners = append(owners, namespaces[i].Owner)
	}
	own := slices.Index(owners, self)
	if own < 0 {
		return "", reason.New(reason.OfferInvalid, "the key's organisation owns neither %s nor %s",
			terms.Visited, terms.Home)
	}
	partner, err := o.Client.Registry().OrganisationOf(ctx, owners[1-own])
	if err != nil {
		return "", err
	}
	return partner.Name, nil
}
