package client

import (
	"bytes"
	"context"
	"encoding/hex"
	"encoding/json"
	"errors"
	"net/http"
	"slices"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/ledger/wire"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify"
)

// The methods in this file list registrations from a node's state records. Each record names the log entry that
// registered it. The client verifies that entry, or the proposal and its approving vote, so that a node cannot
// substitute one organisation, namespace or key for another. It verifies bulk revocations in the same way. Other later
// changes and the completeness of a list are unverified.

// Organisation is a registered organisation. Changed reports that the record differs from its verified registration.
// The differences are unverified.
type Organisation struct {
	ID ledger.OrgID
	record.Org
	Changed bool
}

// Namespace is a registered namespace. Changed reports that the record differs from its verified registration. The
// differences are unverified.
type Namespace struct {
	ID ledger.OrgID
	record.GrantedNamespace
	Changed bool
}

// LineKey is a registered line key.
type LineKey struct {
	ID ledger.Hash
	record.RegisteredKey
}

// Authority is a registered CA certificate. Registered is the record of its key, whose bulk revocations are verified.
type Authority struct {
	ID ledger.Hash // SHA-256 of the certificate
	record.CA
	Registered record.RegisteredKey
	Disabled   bool // by a verified bulk revocation of the key or of its organisation
}

// Organisations lists the registered organisations, and verifies their registrations and bulk revocations. It cannot
// verify that the list is complete.
func (reg Registry) Organisations(ctx context.Context) ([]Organisation, error) {
	return withFailover(reg.c, func() ([]Organisation, error) {
		var out []Organisation
		err := walk(ctx, reg.c, record.KindOrg, func(id ledger.OrgID, r record.Org) {
			out = append(out, Organisation{ID: id, Org: r})
		})
		if err != nil {
			return nil, err
		}
		p := proofs{}
		for _, o := range out {
			p.want(o.LogIndex, o.Decision, o.BulkRevocations)
		}
		if err := p.fetch(ctx, reg.c); err != nil {
			return nil, err
		}
		for i := range out {
			o := &out[i]
			was := registration(p, o.LogIndex, o.Decision, func(id string, _ *ledger.Organisation) bool {
				return id == o.ID.String()
			})
			if was == nil || was.Name != o.Name {
				return nil, untrusted("entry %d registers no organisation %q", o.LogIndex, o.Name)
			}
			if err := p.bulkRevocations(ledger.ScopeOrganisation, o.ID[:], o.BulkRevocations); err != nil {
				return nil, err
			}
			o.Changed = o.State != ledger.OrgActive || !bytes.Equal(ledger.Encode(was), ledger.Encode(o.Organisation))
		}
		return out, nil
	})
}

// Namespaces lists the registered namespaces, including ended ones, and verifies their registrations. It cannot verify
// that the list is complete.
func (reg Registry) Namespaces(ctx context.Context) ([]Namespace, error) {
	return withFailover(reg.c, func() ([]Namespace, error) {
		var out []Namespace
		if err := walk(ctx, reg.c, record.KindNamespace, func(id ledger.OrgID, r record.GrantedNamespace) {
			out = append(out, Namespace{ID: id, GrantedNamespace: r})
		}); err != nil {
			return nil, err
		}
		p := proofs{}
		for _, n := range out {
			p.want(n.LogIndex, n.Decision, nil)
		}
		if err := p.fetch(ctx, reg.c); err != nil {
			return nil, err
		}
		for i := range out {
			n := &out[i]
			was := registration(p, n.LogIndex, n.Decision, func(id string, _ *ledger.Namespace) bool {
				return id == n.ID.String()
			})
			if was == nil || was.Type != n.Type || was.Value != n.Value {
				return nil, untrusted("entry %d registers no namespace %q", n.LogIndex, n.Value)
			}
			n.Changed = !bytes.Equal(ledger.Encode(was), ledger.Encode(n.Namespace))
		}
		return out, nil
	})
}

// LineKeys lists the registered line keys, and verifies their registrations and bulk revocations. It cannot verify that
// the list is complete.
func (reg Registry) LineKeys(ctx context.Context) ([]LineKey, error) {
	ctx = WithAnnounced(ctx) // A node can only leave something out.
	return withFailover(reg.c, func() ([]LineKey, error) {
		var out []LineKey
		if err := walk(ctx, reg.c, record.KindRegistry, func(id ledger.Hash, r record.RegisteredKey) {
			if r.Role == record.KeyRoleLine {
				out = append(out, LineKey{id, r})
			}
		}); err != nil {
			return nil, err
		}
		p := proofs{}
		for _, k := range out {
			p.want(k.LogIndex, k.Decision, k.BulkRevocations)
		}
		if err := p.fetch(ctx, reg.c); err != nil {
			return nil, err
		}
		for _, k := range out {
			was := registration(p, k.LogIndex, k.Decision, func(_ string, l *ledger.LineKey) bool {
				return ledger.Sum(l.SPKI) == k.ID
			})
			if was == nil || k.Line == nil || k.Owner != was.Owner ||
				!bytes.Equal(ledger.Encode(was), ledger.Encode(k.Line)) {
				return nil, untrusted("entry %d does not register line key %x as reported", k.LogIndex, k.ID)
			}
			if err := p.bulkRevocations(ledger.ScopeLineKey, k.ID[:], k.BulkRevocations); err != nil {
				return nil, err
			}
		}
		return out, nil
	})
}

// Authorities lists the registered CA certificates, and verifies each one's latest registration and its bulk
// revocations. It cannot verify that the list is complete.
func (reg Registry) Authorities(ctx context.Context) ([]Authority, error) {
	ctx = WithAnnounced(ctx) // A node can only leave something out.
	return withFailover(reg.c, func() ([]Authority, error) {
		var out []Authority
		err := walk(ctx, reg.c, record.KindCA, func(id ledger.Hash, r record.CA) {
			out = append(out, Authority{ID: id, CA: r})
		})
		if err != nil {
			return nil, err
		}
		owners := map[ledger.OrgID]record.Org{}
		err = walk(ctx, reg.c, record.KindOrg, func(id ledger.OrgID, r record.Org) { owners[id] = r })
		if err != nil {
			return nil, err
		}
		p := proofs{}
		for i := range out {
			a := &out[i]
			found, err := record.GetterOf(ctx, reg.c).Into(record.KindRegistry, a.Key[:], &a.Registered)
			if err != nil {
				return nil, err
			} else if !found {
				return nil, untrusted("the key of CA %x has no record", a.ID)
			}
			// The ledger does not register a disabled key again, so the verified index of the CA is enough.
			later := func(c record.BulkRevocation) bool { return c.LogIndex > a.LogIndex }
			ofOwner := owners[a.Owner].BulkRevocations
			a.Disabled = len(a.Registered.BulkRevocations) > 0 || slices.ContainsFunc(ofOwner, later)
			p.want(a.LogIndex, 0, slices.Concat(a.Registered.BulkRevocations, ofOwner))
		}
		if err := p.fetch(ctx, reg.c); err != nil {
			return nil, err
		}
		for _, a := range out {
			id := hex.EncodeToString(a.ID[:])
			was := registration(p, a.LogIndex, 0, func(_ string, ca *ledger.CA) bool {
				cert, err := profile.ParseAuthority(ca.Certificate)
				return err == nil && ledger.Sum(ca.Certificate) == a.ID && ledger.Sum(cert.SPKI) == a.Key &&
					cert.NotAfter == a.NotAfter
			})
			if was == nil || was.Owner != a.Owner || !slices.Equal(was.Namespaces, a.Namespaces) ||
				was.Coverage != a.Coverage || was.Identifier != a.Identifier {
				return nil, untrusted("entry %d does not register CA certificate %s as reported", a.LogIndex, id)
			}
			if err := p.bulkRevocations(ledger.ScopeCA, a.Key[:], a.Registered.BulkRevocations); err != nil {
				return nil, err
			}
			ofOwner := owners[a.Owner].BulkRevocations
			if err := p.bulkRevocations(ledger.ScopeOrganisation, a.Owner[:], ofOwner); err != nil {
				return nil, err
			}
		}
		return out, nil
	})
}

// RolesOfCA returns the roles of the organisation that has registered the CA certificate with a SHA-256 hash, or
// [ledger.ErrNotFound]. If no configured node answers, the result includes the verified roles with which the
// organisation was registered. An announced node can then hide only a role that a later vote has added.
func (reg Registry) RolesOfCA(ctx context.Context, id ledger.Hash) (uint64, error) {
	endorser, err := reg.EndorsingCA(ctx, id)
	if err == nil {
		return endorser.Organisation.Roles, nil
	}
	if !errors.Is(err, ErrNoNode) {
		return 0, err
	}
	all, err := reg.Authorities(ctx)
	if err != nil {
		return 0, err
	}
	i := slices.IndexFunc(all, func(a Authority) bool { return a.ID == id })
	if i < 0 {
		return 0, ledger.ErrNotFound
	}
	first, err := reg.OrganisationOf(ctx, all[i].Owner)
	if err != nil {
		return 0, err
	}
	var reported record.Org
	if err := reg.record(WithAnnounced(ctx), record.KindOrg, first.ID[:], &reported); err != nil {
		return 0, err
	}
	return first.Roles | reported.Roles, nil
}

// walk calls f for each record of a kind whose keys are ids. The records are unverified.
func walk[K ledger.OrgID | ledger.Hash, T any](
	ctx context.Context, c *Client, kind record.Kind, f func(id K, v T),
) error {
	for rec, err := range c.Records(ctx, kind, nil, nil) {
		if err != nil {
			return err
		}
		var id K
		var v T
		if err := ledger.Decode(rec.Value, &v); err != nil || len(rec.Key) != len(id) {
			return untrusted("a %q record does not decode: %v", kind, err)
		}
		f(K(rec.Key), v)
	}
	return nil
}

// proofs maps log indexes to verified entries. A value is nil until fetch has run.
type proofs map[uint64]*wire.Event

// want adds the log indexes of a registration, of its deciding vote if it has one, and of its bulk revocations.
func (p proofs) want(index, decision uint64, revocations []record.BulkRevocation) {
	p[index] = nil
	if decision != 0 {
		p[decision] = nil
	}
	for _, c := range revocations {
		p[c.LogIndex] = nil
	}
}

func (p proofs) fetch(ctx context.Context, c *Client) error {
	var indexes []uint64
	for index := range p {
		indexes = append(indexes, index)
	}
	slices.Sort(indexes)
	trust := tlog.CachingVerifier(c.Following(ctx)) // most receipts share a checkpoint
	for part := range slices.Chunk(indexes, ledger.MaxOperations) {
		if err := p.fetchPart(ctx, c, trust, part); err != nil {
			return err
		}
	}
	return nil
}

// fetchPart fetches and verifies entries. It splits the request if the response would be too large.
func (p proofs) fetchPart(ctx context.Context, c *Client, trust tlog.NoteVerifier, indexes []uint64) error {
	q, err := json.Marshal(wire.LogIndexes{LogIndexes: indexes})
	if err != nil {
		return err
	}
	raw, err := c.transport.do(ctx, http.MethodPost, c.transport.v1("/receipts"), "application/json", q)
	if code, _ := reason.CodeOf(err); code == reason.TooLarge && len(indexes) > 1 {
		half := len(indexes) / 2
		if err := p.fetchPart(ctx, c, trust, indexes[:half]); err != nil {
			return err
		}
		return p.fetchPart(ctx, c, trust, indexes[half:])
	}
	if err != nil {
		return translate(err)
	}
	var got wire.Receipts
	if err := json.Unmarshal(raw, &got); err != nil || len(got.Receipts) != len(indexes) {
		return untrusted("asked for %d receipts, got %d", len(indexes), len(got.Receipts))
	}
	for i, r := range got.Receipts {
		event, err := eventOf(trust, []byte(r), indexes[i])
		if err != nil {
			return err
		}
		p[indexes[i]] = &event
	}
	return nil
}

// eventOf verifies the receipt of the entry at index, and decodes the entry.
func eventOf(trust tlog.NoteVerifier, receipt []byte, index uint64) (wire.Event, error) {
	proof, _, entry, err := verify.Entry(trust, receipt, nil)
	if err != nil {
		return wire.Event{}, err
	}
	if proof.Index != index {
		return wire.Event{}, untrusted("a receipt of entry %d for entry %d", proof.Index, index)
	}
	return wire.Describe(index, entry)
}

// registration returns the arguments of the operation that matches which, or nil. The operation is the entry at index,
// or a part of the proposal at index that the vote at decision approved.
func registration[T any](p proofs, index, decision uint64, which func(id string, args *T) bool) *T {
	event := p[index]
	if event.Proposal != nil && (decision == 0 || !approves(p[decision], event)) {
		return nil
	}
	for _, o := range event.Operations() {
		if args := wire.ArgsOf[T](o); args != nil && which(o.ID, args) {
			return args
		}
	}
	return nil
}

// approves reports whether a vote decided a proposal in its favour.
func approves(vote, proposal *wire.Event) bool {
	v := vote.Vote
	return v != nil && v.Proposal == proposal.LogIndex && v.Digest == proposal.Proposal.Digest &&
		v.Decision == ledger.Approved.String()
}

// bulkRevocations checks each bulk revocation of a target against its log entry.
func (p proofs) bulkRevocations(scope ledger.Scope, target []byte, revocations []record.BulkRevocation) error {
	for _, revocation := range revocations {
		if !slices.ContainsFunc(p[revocation.LogIndex].BulkRevocations, func(x wire.BulkRevocationEffect) bool {
			return x.Scope == scope.String() && x.Target == hex.EncodeToString(target) && x.From == revocation.From &&
				x.Reason == ledger.ReasonName(revocation.Reason) && x.By == revocation.Authority.String()
		}) {
			return untrusted("entry %d does not bulk-revoke %s %x as reported", revocation.LogIndex, scope, target)
		}
	}
	return nil
}
