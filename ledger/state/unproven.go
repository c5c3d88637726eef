package state

import (
	"slices"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/reason"
)

// This file keeps unproven keys from reserving anything outside the organisation that published them, and lets a key's
// own report of its compromise reach every organisation's certificates for it. See ledger.UnprovenID.

// maxBlocklisted bounds the entries that one report of a compromise visits, apart from those of the record that it
// names and of the key's proven record. Repeating the report visits the next ones.
const maxBlocklisted = 512

// unprovenKey returns the unproven uses of a key. If there are none, Users is empty.
func (l *layer) unprovenKey(key ledger.Hash) (record.UnprovenKey, error) {
	if !l.filter.MayHave(key[:]) {
		return record.UnprovenKey{}, nil // fast path that avoids allocations
	}
	return record.ReadUnprovenKey(l.raw, key)
}

// userOf returns an organisation's element of u.Users. It adds one if there is none.
func userOf(u *record.UnprovenKey, owner ledger.OrgID) *record.KeyUser {
	i := slices.IndexFunc(u.Users, func(user record.KeyUser) bool { return user.Owner == owner })
	if i < 0 {
		i = len(u.Users)
		u.Users = append(u.Users, record.KeyUser{Owner: owner})
	}
	return &u.Users[i]
}

// keyRecordFor returns the record of a key that concerns an organisation: its own unproven record, or else the key's
// proven record, whoever owns that. It returns nil if there is neither.
func (s *State) keyRecordFor(owner ledger.OrgID, key ledger.Hash) (*record.Key, error) {
	if !s.records.filter.MayHave(key[:]) {
		return nil, nil // both KindKey and KindUnprovenKey add the key id to the filter
	}
	own, err := s.Key(ledger.UnprovenID(owner, key))
	if err != nil {
		return nil, err
	}
	if own != nil {
		return own, nil
	}
	return s.Key(key)
}

// startsUnproven reports whether a publication with these effects goes into an unproven record. known is the result of
// keyRecordFor. A record keeps its id, so the first publication decides.
func startsUnproven(known *record.Key, e *ledger.Effects) bool {
	if known != nil {
		return known.Unproven()
	}
	return e.Possession == ledger.PossessionNone || e.Possession == ledger.PossessionAttested
}

// newKeyRecord returns the empty record for the first publication of a key, and lists it if it is unproven.
func (l *layer) newKeyRecord(key ledger.Hash, e *ledger.Effects) (*record.Key, error) {
	k := &record.Key{ID: key, KeyID: key, Owner: *e.Owner, Device: *e.Device}
	if !e.Unproven {
		return k, nil
	}
	u, err := l.unprovenKey(key)
	if err != nil {
		return nil, err
	}
	userOf(&u, k.Owner).Device = true
	l.put(record.KindUnprovenKey, key[:], u)
	k.ID = ledger.UnprovenID(k.Owner, key)
	return k, nil
}

// signsAs returns the id under which a key signs a call. An unproven key signs as a device only if the organisation
// that submits the call holds that device. The key chose the submitter, so no third party can change what it signs as.
// The search costs no work, because other organisations decide how long it takes.
func (h *host) signsAs(key ledger.Hash, submitter string) ledger.Hash {
	if h.st.registry.provenKey(key) != nil {
		return key
	}
	holder, _ := h.st.registry.organisationNamed(submitter)
	id, found, err := record.HeldID(h.st.records.raw, key, holder)
	if h.failed(err) || !found {
		return key
	}
	return id
}

// keyIDOf returns the id of the key that an operation's target stands for.
func (s *State) keyIDOf(target ledger.Hash) (ledger.Hash, error) {
	k, err := s.Key(target)
	if err != nil {
		return target, err
	}
	if k == nil {
		return target, nil
	}
	return k.KeyID, nil
}

// reportsCompromise reports whether a status change is a key's own report that it is compromised.
func reportsCompromise(c *ledger.StatusChange, key ledger.Hash, signers []ledger.Hash) bool {
	return blocklists(c) && c.Reason == ledger.KeyCompromise && slices.Contains(signers, key)
}

// unfinished reports whether a key's report of its compromise would still change something in u.
func unfinished(u record.UnprovenKey) bool {
	return u.Visited < uint64(len(u.Users)) ||
		slices.ContainsFunc(u.Users, func(user record.KeyUser) bool { return user.Newest != 0 })
}

// compromiseElsewhere validates a key's report of its compromise that changes no record that it names. It is accepted
// if the key still has unproven uses to revoke.
func (val *validator) compromiseElsewhere(key ledger.Hash, e *ledger.Effects) (*outcome, error) {
	u, err := val.fold.st.records.unprovenKey(key)
	if err != nil {
		return nil, err
	}
	if !unfinished(u) {
		return refuse(reason.New(reason.AlreadyRevoked, "")), nil
	}
	e.Profile = ledger.OperatorProfile
	e.Authority = ledger.BySelf
	return nil, nil
}

// blocklistEverywhere applies a key's report of its compromise to all records and operator certificates of the key, and
// returns their status runs.
//
// One organisation cannot use up the limit maxBlocklisted to shield another's certificates. It has at most two
// key records, which are far smaller than the limit, and the organisations' operator certificates are visited in turns.
func (f *applier) blocklistEverywhere(key ledger.Hash, e ledger.Effects, at uint64) ([]ledger.Run, error) {
	u, err := f.st.records.unprovenKey(key)
	if err != nil {
		return nil, err
	}
	if len(u.Users) == 0 {
		return nil, nil
	}
	e.Authority = ledger.BySelf
	runs, _, err := f.blocklistRecord(key, e, at)
	if err != nil {
		return nil, err
	}
	left := maxBlocklisted
	for ; u.Visited < uint64(len(u.Users)) && left > 0; u.Visited++ {
		user := u.Users[u.Visited]
		for _, id := range []*ledger.Hash{new(ledger.UnprovenID(user.Owner, key)), user.Foreign} {
			if id == nil {
				continue
			}
			more, size, err := f.blocklistRecord(*id, e, at)
			if err != nil {
				return nil, err
			}
			runs = append(runs, more...)
			left -= size
		}
	}
	more, err := f.revokeInTurns(u.Users, left, statusBy(ledger.Revoked, compromiseOf(key), &e, at))
	if err != nil {
		return nil, err
	}
	f.unfinishedReport = unfinished(u)
	u.Blocklisted = true
	f.st.records.put(record.KindUnprovenKey, key[:], u)
	return append(runs, more...), nil
}

func compromiseOf(target ledger.Hash) *ledger.StatusChange {
	return &ledger.StatusChange{
		Action: ledger.Revoke,
		Scope:  ledger.ScopeKey,
		Target: target,
		Reason: ledger.KeyCompromise,
	}
}

// blocklistRecord revokes the certificates of one record.Key, if it exists, with its activation and its device's
// operator certificates. It returns their status runs, and the number of entries that it visited.
func (f *applier) blocklistRecord(
	id ledger.Hash, e ledger.Effects, at uint64,
) (runs []ledger.Run, size int, err error) {
	k, err := f.st.Key(id)
	if err != nil {
		return nil, 0, err
	}
	if k == nil {
		return nil, 0, nil
	}
	c := compromiseOf(id)
	affected := targets(k, c)
	size = len(affected) + len(k.Issued)
	var refused *outcome
	e.Runs, refused = transition(k, affected, c, e.Authority)
	if refused != nil {
		return nil, size, nil // it is already blocklisted as compromised
	}
	f.st.records.applyChange(k, c, &e, at)
	followers, err := f.followDevice(c, &e, at)
	if err != nil {
		return nil, 0, err
	}
	return append(e.Runs, followers...), size, nil
}

// revokeInTurns revokes operator certificates, newest first, taking one from each user in turn. It visits at most limit
// certificates, and advances each user's Newest.
func (f *applier) revokeInTurns(
	users []record.KeyUser, limit int, revoked record.EntryStatus,
) (runs []ledger.Run, err error) {
	for more := true; more; {
		more = false
		for i := range users {
			if users[i].Newest == 0 || limit <= 0 {
				continue
			}
			cert, err := f.st.listed(users[i].Newest)
			if err != nil {
				return nil, err
			}
			if cert.Status != ledger.Revoked {
				runs = append(runs, f.st.records.setOperator(cert, revoked))
			}
			users[i].Newest = cert.Previous
			limit--
			more = true
		}
	}
	return runs, nil
}

// provenKey returns the registered key with an id, or nil if there is none or its possession was never proved.
func (r *registry) provenKey(id ledger.Hash) *record.RegisteredKey {
	if k := r.keys[id]; k != nil && !k.Unproven {
		return k
	}
	return nil
}

// proveAdmins notes that the admin keys which have signed a registration really belong to their organisation. The thief
// of one could otherwise register it elsewhere, and leave too few admins to revoke what they have just registered. The
// caller must have called cloneRegistry.
func (f *applier) proveAdmins(org ledger.OrgID) {
	if f.head.Height == 0 {
		return
	}
	for _, id := range f.tx.Tx.Signers {
		k := f.st.registry.keys[id]
		if k != nil && k.Unproven && k.Owner == org {
			proven := *k
			proven.Unproven = false
			f.addKey(&proven)
		}
	}
}

// reserves reports whether a key's purpose in the consortium keeps an organisation from using it for anything else.
//
// Two kinds of keys are registered without proof of possession, and the voters cannot tell whose they are: the first
// admin keys of a newly admitted organisation, and a member's keys in a later member set. They bind only the
// organisation that named them. Every founder has signed the genesis block, so its keys bind everybody.
func (r *registry) reserves(id ledger.Hash, org ledger.OrgID) bool {
	if k := r.keys[id]; k != nil {
		return !k.Unproven || k.Owner == org
	}
	if !r.memberKey(id) {
		return false
	}
	sets := r.sets
	if r.next != nil {
		sets = append(slices.Clip(sets), r.next)
	}
	for i, set := range sets {
		for _, m := range set.Members {
			for _, spki := range m.Keys {
				if (i == 0 || m.Org == org) && ledger.Sum(spki) == id {
					return true
				}
			}
		}
	}
	return false
}
