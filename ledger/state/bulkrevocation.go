package state

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/reason"
)

// A bulk revocation targets a line key, CA, batch or organisation. It is one operation, however many
// certificates it revokes.
//
// The state tracks each endorser's publications as runs of consecutive log indexes. The latest run is in the endorser's
// usage record, which every publication writes anyway. Each completed run has a record of its own. It sets the
// status bits of those entries and is noted in the record of its target. It changes no certificate's record;
// [State.Key] combines the two when it reads a key.

// bulkRevocationReasons are the permitted reasons for a bulk revocation. keyCompromise is not among them, because the
// stolen key is the endorser's and not the devices'. Devices' keys are blocklisted one by one.
var bulkRevocationReasons = []uint64{
	ledger.Unspecified, ledger.AffiliationChanged, ledger.Superseded, ledger.Cessation, ledger.PrivilegeWithdrawn,
}

// affectedEndorsers returns the ids of the endorsers whose certificates a bulk revocation covers.
func affectedEndorsers(r *registry, c *ledger.BulkRevocation) [][]byte {
	out := [][]byte{c.Target}
	if c.Scope == ledger.ScopeOrganisation {
		for id, k := range r.keys {
			if (k.Role == record.KeyRoleLine || k.Role == record.KeyRoleCA) && k.Owner == ledger.OrgID(c.Target) {
				out = append(out, slices.Clone(id[:]))
			}
		}
	}
	return out
}

// bulkRevokedRuns returns the log entries that a bulk revocation covers, as ascending runs.
func bulkRevokedRuns(s *State, c *ledger.BulkRevocation) ([]record.EndorsedRun, error) {
	var out []record.EndorsedRun
	for _, v := range affectedEndorsers(s.registry, c) {
		runs, err := s.records.runs(v, c.From)
		if err != nil {
			return nil, err
		}
		out = append(out, runs...)
	}
	slices.SortFunc(out, func(a, b record.EndorsedRun) int {
		return cmp.Or(cmp.Compare(a.First, b.First), cmp.Compare(b.Count, a.Count))
	})
	// An operator certificate is in the runs of both its service key and its CA. Count each entry once.
	distinct := out[:0]
	next := uint64(0)
	for _, r := range out {
		first := max(r.First, next)
		end := r.First + r.Count
		if first < end {
			distinct = append(distinct, record.EndorsedRun{First: first, Count: end - first})
			next = end
		}
	}
	return distinct, nil
}

// bulkRevocations returns the bulk revocations of the line key, CA key or organisation with the given id.
func (r *registry) bulkRevocations(target []byte) []record.BulkRevocation {
	switch len(target) {
	case len(ledger.Hash{}):
		if k := r.keys[ledger.Hash(target)]; k != nil {
			return k.BulkRevocations
		}
	case len(ledger.OrgID{}):
		if o := r.orgs[ledger.OrgID(target)]; o != nil {
			return o.BulkRevocations
		}
	}
	return nil
}

// bulkRevocationOwner checks the target and reason of a bulk revocation, and returns the target's owner. It does not
// check the signers.
func bulkRevocationOwner(s *State, c *ledger.BulkRevocation) (ledger.OrgID, *reason.Error, error) {
	var owner ledger.OrgID
	switch c.Scope {
	case ledger.ScopeLineKey:
		k := s.registry.keys[ledger.Hash(c.Target)]
		if k == nil || k.Role != record.KeyRoleLine {
			return owner, reason.New(reason.UnknownLineKey, "%x", c.Target), nil
		}
		owner = k.Owner
	case ledger.ScopeCA:
		k := s.registry.keys[ledger.Hash(c.Target)]
		if k == nil || k.Role != record.KeyRoleCA {
			return owner, reason.New(reason.UnknownCA, "%x", c.Target), nil
		}
		owner = k.Owner
	case ledger.ScopeBatch:
		b, err := s.records.batch(c.Target)
		if err != nil {
			return owner, nil, err
		}
		if b == nil {
			return owner, reason.New(reason.UnknownBatch, "%x", c.Target), nil
		}
		owner = b.Owner
	case ledger.ScopeOrganisation:
		owner = ledger.OrgID(c.Target)
		if s.registry.orgs[owner] == nil {
			return owner, reason.New(reason.UnknownOrganisation, "%x", c.Target), nil
		}
	default:
		return owner, reason.New(reason.ScopeUnavailable, "%s", c.Scope), nil
	}
	if !slices.Contains(bulkRevocationReasons, c.Reason) {
		return owner, reason.New(reason.BadReason, "%d", c.Reason), nil
	}
	return owner, nil, nil
}

// checkBulkRevocationEffect refuses a bulk revocation that would change nothing or exceeds the limit. A target's first
// bulk revocation always has an effect. A later one must reach further back, disable something or revoke an entry. The
// check does not read all runs, because an owner can trigger it many times. The limit does not apply to a quorum, so
// that an owner cannot use it up.
func checkBulkRevocationEffect(s *State, c *ledger.BulkRevocation, by ledger.Authority) (*reason.Error, error) {
	before, err := s.bulkRevocations(c.Target)
	if err != nil {
		return nil, err
	}
	if by == ledger.ByQuorum { // Only a quorum's reaches independent activations, so it may repeat the owner's.
		before = slices.DeleteFunc(slices.Clone(before), func(c record.BulkRevocation) bool {
			return c.Authority != by
		})
	}
	switch {
	case len(before) >= ledger.MaxBulkRevocationsPerTarget && by != ledger.ByQuorum:
		return reason.New(reason.TooManyBulkRevocations, "%d", len(before)), nil
	case len(before) == 0:
		return nil, nil
	case firstUncovered(before, c.From) < before[len(before)-1].From:
		return nil, nil // The index also decides which slice links end, and the state does not track those.
	case c.Scope == ledger.ScopeOrganisation && by == ledger.ByQuorum:
		return nil, nil // A thief could otherwise fail the vote, by revoking first with an index that keeps its links.
	case c.Scope == ledger.ScopeOrganisation && s.registry.hasRecovered(ledger.OrgID(c.Target)):
		return nil, nil
	}
	for _, v := range affectedEndorsers(s.registry, c) {
		uncovered, err := s.records.hasUnrevoked(v, before, c.From)
		if err != nil {
			return nil, err
		}
		if uncovered {
			return nil, nil
		}
	}
	return reason.New(reason.AlreadyBulkRevoked, ""), nil
}

// hasRecovered reports whether an organisation is active, or has a line key, a service key or a CA that no bulk
// revocation has disabled.
func (r *registry) hasRecovered(org ledger.OrgID) bool {
	if r.active(org) {
		return true
	}
	for _, k := range r.keys {
		endorses := k.Role == record.KeyRoleLine || k.Role == record.KeyRoleCA
		if endorses && k.Owner == org && !r.needsCountersignature(k) {
			return true
		}
	}
	return false
}

// hasUnrevoked reports whether an endorser has an entry at or after from that no earlier bulk revocation covers. A run
// never spans the entry of a bulk revocation. So a revocation that covers the start of a run covers the whole run, and
// the search continues after that revocation's entry.
func (l *layer) hasUnrevoked(endorser []byte, before []record.BulkRevocation, from uint64) (bool, error) {
	u, err := l.currentUsage(endorser)
	if err != nil {
		return false, err
	}
	for {
		index, ok, err := l.firstEndorsedFrom(endorser, &u, firstUncovered(before, from))
		if err != nil {
			return false, err
		}
		if !ok {
			return false, nil
		}
		from = firstUncovered(before, index)
		if from == index {
			return true, nil
		}
	}
}

// firstUncovered returns the first log index at or after index that none of the bulk revocations covers. They must be
// in log order.
func firstUncovered(before []record.BulkRevocation, index uint64) uint64 {
	for _, c := range before {
		if c.Covers(index) {
			index = c.LogIndex
		}
	}
	return index
}

// validateBulkRevocation validates a bulk revocation that is signed directly by the owner's admins or by a quorum of
// members.
func validateBulkRevocation(val *validator, op *operation, c *ledger.BulkRevocation) (*outcome, error) {
	s := val.fold.st
	e := &op.Effects
	owner, refusal, err := bulkRevocationOwner(s, c)
	if refusal != nil || err != nil {
		return orRefuse(refusal, err)
	}
	e.Owner = &owner
	switch {
	case s.registry.quorum(op.tx.Tx.Signers):
		e.Authority = ledger.ByQuorum
	case s.registry.enoughAdmins(owner, op.tx.Tx.Signers):
		e.Authority = ledger.ByOwner
	default:
		return refuse(reason.New(reason.NotAuthorised, "")), nil
	}
	if refusal, err := checkBulkRevocationEffect(s, c, e.Authority); refusal != nil || err != nil {
		return orRefuse(refusal, err)
	}
	return nil, nil
}

// applyBulkRevocation applies a bulk revocation that is not part of a proposal.
func applyBulkRevocation(f *applier, op *operation, c *ledger.BulkRevocation) error {
	e := &op.Effects
	owner, refusal, err := bulkRevocationOwner(f.st, c)
	if err != nil {
		return err
	}
	if refusal != nil || e.Owner == nil || *e.Owner != owner ||
		e.Authority != ledger.ByOwner && e.Authority != ledger.ByQuorum {
		return fmt.Errorf("%w: the effects do not match the bulk revocation", ErrBadEntries)
	}
	f.cloneRegistry()
	if refusal, err := f.bulkRevoke(c, e.Authority, op.at); refusal != nil || err != nil {
		return orBadEntries(refusal, err)
	}
	return nil
}

func bulkRevocationKind(*State, *ledger.BulkRevocation) kind { return kind{quorum, removesPrivileges} }

func enactBulkRevocation(e *enactment, c *ledger.BulkRevocation) (*reason.Error, error) {
	return e.bulkRevoke(c, ledger.ByQuorum, e.by.decision)
}

func orBadEntries(refusal *reason.Error, err error) error {
	if refusal != nil {
		return fmt.Errorf("%w: %w", ErrBadEntries, refusal)
	}
	return err
}

// bulkRevoke performs a bulk revocation. It sets the status bits, updates the target's record, and adds the effect to
// f.bulkRevocations. The caller must have called cloneRegistry.
func (f *applier) bulkRevoke(c *ledger.BulkRevocation, by ledger.Authority, at uint64) (*reason.Error, error) {
	if _, refusal, err := bulkRevocationOwner(f.st, c); refusal != nil || err != nil {
		return refusal, err
	}
	if refusal, err := checkBulkRevocationEffect(f.st, c, by); refusal != nil || err != nil {
		return refusal, err
	}
	if f.dryRun { // no result depends on the status bits, and reading all runs is slow
		return nil, f.recordBulkRevocation(c, record.BulkRevocation{
			From:      c.From,
			LogIndex:  at,
			Time:      f.head.Time,
			Reason:    c.Reason,
			Authority: by,
		})
	}
	runs, err := bulkRevokedRuns(f.st, c)
	if err != nil {
		return nil, err
	}
	out := ledger.BulkRevocationEffect{
		Scope:  c.Scope,
		Target: c.Target,
		From:   c.From,
		Reason: c.Reason,
		Runs:   uint64(len(runs)),
	}
	hashes := make([]ledger.Hash, len(runs))
	for i, r := range runs {
		hashes[i] = tlog.LeafHash(ledger.Encode(r))
		out.Entries += r.Count
		if err := f.setRun(r.First, r.Count, ledger.Revoked); err != nil {
			return nil, err
		}
	}
	out.Hash = tlog.Root(hashes)
	f.bulkRevocations = append(slices.Clip(f.bulkRevocations), out)
	// A vote may enact several.
	if list := &f.st.channel.QuorumRevocations; by == ledger.ByQuorum && !bytes.HasSuffix(*list, Uint64Key(at)) {
		*list = slices.Concat(*list, Uint64Key(at))
	}
	return nil, f.recordBulkRevocation(c, record.BulkRevocation{
		From:      c.From,
		LogIndex:  at,
		Time:      f.head.Time,
		Reason:    c.Reason,
		Authority: by,
	})
}

// recordBulkRevocation adds a bulk revocation to the record of its target. It also suspends a target that is an active
// organisation.
func (f *applier) recordBulkRevocation(c *ledger.BulkRevocation, revocation record.BulkRevocation) error {
	if c.Scope == ledger.ScopeBatch {
		return f.st.records.recordBatchRevocation(c.Target, revocation)
	}
	if c.Scope == ledger.ScopeOrganisation {
		id := ledger.OrgID(c.Target)
		rec := *f.st.registry.orgs[id]
		rec.BulkRevocations = append(slices.Clip(rec.BulkRevocations), revocation)
		if rec.State == ledger.OrgActive {
			rec.State = ledger.OrgSuspended
		}
		if revocation.Authority == ledger.ByQuorum {
			rec.Repairing = false // The new admin keys may have been stolen too.
		}
		f.putOrganisation(id, &rec)
		return nil
	}
	rec := *f.st.registry.keys[ledger.Hash(c.Target)]
	rec.BulkRevocations = append(slices.Clip(rec.BulkRevocations), revocation)
	f.addKey(&rec)
	return nil
}

// setRun sets the status of consecutive log entries.
func (f *applier) setRun(first, count uint64, st ledger.Status) error {
	for index := first; index < first+count; {
		n := index / ledger.ChunkEntries
		end := min(first+count, (n+1)*ledger.ChunkEntries)
		f.dirty[n] = true
		if err := f.st.records.setStatuses(index, end, st); err != nil {
			return err
		}
		index = end
	}
	return nil
}

// needsCountersignature reports whether a line key or CA can endorse only together with its owner's admins.
func (r *registry) needsCountersignature(k *record.RegisteredKey) bool {
	return k != nil && k.Countersigned(r.orgs[k.Owner])
}

// signingLineKey returns the line key that endorses a publication, and the number of its owner's admins that also
// signed. Nobody else may sign. The admins countersign to let a bulk-revoked line key publish, or to bring a stopped
// key back.
func (val *validator) signingLineKey(signers []ledger.Hash) (id ledger.Hash, admins uint64, refused *outcome) {
	if len(signers) == 1 {
		return signers[0], 0, nil
	}
	r := val.fold.st.registry
	line := slices.IndexFunc(signers, func(id ledger.Hash) bool {
		return r.keys[id] != nil && r.keys[id].Role == record.KeyRoleLine
	})
	if line >= 0 {
		admins = r.admins(r.keys[signers[line]].Owner, signers)
		if admins+1 == uint64(len(signers)) {
			return signers[line], admins, nil
		}
	}
	return id, 0, refuse(reason.New(reason.WrongSigners,
		"one line key must sign a publication, and besides it only its owner's admins"))
}
