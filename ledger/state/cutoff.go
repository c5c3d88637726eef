package state

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/quorate-pki/quorate/internal/reason"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/tlog"
)

// Cutting off a line key, a CA or an organisation is one operation, however many certificates it revokes. What somebody
// vouched for is found by runs of leaves, one for each transaction that published: the last is in the voucher's usage
// record, which every publication writes anyway, and complete ones in records of their own. A cut-off sets the status
// bits of those leaves and writes itself into the record of the line key, CA's key or organisation. No certificate's
// record changes: KeyRecord puts the two together.

// cuttable are the reasons of a cut-off. Compromise is not among them: it is the voucher's key, not the devices', that
// somebody may have, and to bar the devices' keys is to revoke them as keys.
var cuttable = []uint64{ledger.Unspecified, ledger.AffiliationChanged, ledger.Superseded, ledger.Cessation, ledger.PrivilegeWithdrawn}

// vouched notes that a leaf was published on somebody's word: a line key's, a CA's, or its owner's when there is none.
// u is the voucher's usage.
func (f *folder) vouched(voucher []byte, u *ledger.Usage, at uint64) {
	if u.Count > 0 && u.First+u.Count == at {
		u.Count++
		return
	}
	if u.Count > 0 {
		f.st.put(ledger.RecordRun, ledger.RunKey(voucher, u.Runs), ledger.VouchedRun{First: u.First, Count: u.Count})
		u.Runs++
	}
	u.First, u.Count = at, 1
}

// runs are the leaves that somebody vouched for, from one on.
func (s *State) runs(voucher []byte, from uint64) ([]ledger.VouchedRun, error) {
	u, err := s.vouchedBy(voucher)
	if err != nil || u.Count == 0 {
		return nil, err
	}
	var out []ledger.VouchedRun
	for n := u.Runs; ; n-- {
		r, err := s.run(voucher, &u, n)
		if err != nil {
			return nil, err
		}
		if r.First+r.Count <= from {
			return out, nil
		}
		if r.First < from {
			r.First, r.Count = from, r.First+r.Count-from
		}
		out = append(out, r)
		if n == 0 || r.First == from {
			return out, nil
		}
	}
}

// vouchedBy is somebody's usage as of now, which has the last run and the number of those before it.
func (s *State) vouchedBy(voucher []byte) (ledger.Usage, error) {
	if u, ok := s.counting(voucher); ok {
		return u, nil
	}
	return s.counted(voucher)
}

// run is the n-th run of leaves that somebody vouched for.
func (s *State) run(voucher []byte, u *ledger.Usage, n uint64) (ledger.VouchedRun, error) {
	r := ledger.VouchedRun{First: u.First, Count: u.Count}
	if n == u.Runs {
		return r, nil
	}
	found, err := s.get(ledger.RecordRun, ledger.RunKey(voucher, n), &r)
	if err == nil && !found {
		err = fmt.Errorf("the record of run %d of %x is missing", n, voucher)
	}
	return r, err
}

// vouchers are those whose certificates a cut-off is about.
func (s *State) vouchers(c *ledger.CutOff) [][]byte {
	out := [][]byte{c.Target}
	if c.Scope == ledger.ScopeOrganisation {
		for id, k := range s.registry.keys {
			if (k.Role == ledger.KeyRoleLine || k.Role == ledger.KeyRoleCA) && k.Owner == ledger.OrgID(c.Target) {
				out = append(out, slices.Clone(id[:]))
			}
		}
	}
	return out
}

// cutRuns are the leaves that a cut-off is about, in order.
func (s *State) cutRuns(c *ledger.CutOff) ([]ledger.VouchedRun, error) {
	var out []ledger.VouchedRun
	for _, v := range s.vouchers(c) {
		runs, err := s.runs(v, c.From)
		if err != nil {
			return nil, err
		}
		out = append(out, runs...)
	}
	slices.SortFunc(out, func(a, b ledger.VouchedRun) int {
		return cmp.Or(cmp.Compare(a.First, b.First), cmp.Compare(b.Count, a.Count))
	})
	// An operator certificate is in the runs of both its service key and its CA. Each leaf counts once.
	distinct, next := out[:0], uint64(0)
	for _, r := range out {
		if first, end := max(r.First, next), r.First+r.Count; first < end {
			distinct, next = append(distinct, ledger.VouchedRun{First: first, Count: end - first}), end
		}
	}
	return distinct, nil
}

// cuts are the cut-offs of a line key, CA's key or organisation, by its id.
func (r *registry) cuts(target []byte) []ledger.Cut {
	switch len(target) {
	case len(ledger.Hash{}):
		if k := r.keys[ledger.Hash(target)]; k != nil {
			return k.Cuts
		}
	case len(ledger.OrgID{}):
		if o := r.orgs[ledger.OrgID(target)]; o != nil {
			return o.Cuts
		}
	}
	return nil
}

// cuttable finds the owner of what a cut-off is about, and says why it cannot be cut off. It does not ask who demands
// it.
func (s *State) cuttable(c *ledger.CutOff) (ledger.OrgID, *reason.Error, error) {
	var owner ledger.OrgID
	switch c.Scope {
	case ledger.ScopeLineKey:
		k := s.registry.keys[ledger.Hash(c.Target)]
		if k == nil || k.Role != ledger.KeyRoleLine {
			return owner, reason.New(reason.UnknownLineKey, "%x", c.Target), nil
		}
		owner = k.Owner
	case ledger.ScopeCA:
		k := s.registry.keys[ledger.Hash(c.Target)]
		if k == nil || k.Role != ledger.KeyRoleCA {
			return owner, reason.New(reason.UnknownCA, "%x", c.Target), nil
		}
		owner = k.Owner
	case ledger.ScopeBatch:
		b, err := s.batch(c.Target)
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
	if !slices.Contains(cuttable, c.Reason) {
		return owner, reason.New(reason.BadReason, "%d", c.Reason), nil
	}
	return owner, nil, nil
}

// cuttingOff says why a cut-off would change nothing. One that cuts off for the first time always does; a later one
// must revoke something. An owner may ask this a thousand times in a transaction, so no answer reads all that was ever
// vouched for. The limit on cut-offs does not apply to a quorum, so that an owner cannot use it up.
func (s *State) cuttingOff(c *ledger.CutOff, by ledger.Authority) (*reason.Error, error) {
	before, err := s.cuts(c.Target)
	switch {
	case err != nil:
		return nil, err
	case len(before) >= ledger.MaxCuts && by != ledger.ByQuorum:
		return reason.New(reason.TooManyCutOffs, "%d", len(before)), nil
	case len(before) == 0:
		return nil, nil
	}
	for _, v := range s.vouchers(c) {
		if uncut, err := s.uncut(v, before, c.From); uncut || err != nil {
			return nil, err
		}
	}
	return reason.New(reason.AlreadyCutOff, ""), nil
}

// uncut reports whether somebody vouched for a leaf, from one on, that no cut-off covers. No run goes on over the leaf
// of a cut-off, so one that covers a run's first leaf covers all of it, and the next to look at is the first run behind
// that cut-off.
func (s *State) uncut(voucher []byte, before []ledger.Cut, from uint64) (bool, error) {
	u, err := s.vouchedBy(voucher)
	if err != nil {
		return false, err
	}
	for {
		leaf, ok, err := s.vouchedSince(voucher, &u, cutTo(before, from))
		if !ok || err != nil {
			return false, err
		}
		if from = cutTo(before, leaf); from == leaf {
			return true, nil
		}
	}
}

// cutTo is the first leaf, from one on, that no cut-off covers. They are in the order of their own leaves.
func cutTo(before []ledger.Cut, leaf uint64) uint64 {
	for _, c := range before {
		if c.Covers(leaf) {
			leaf = c.Leaf
		}
	}
	return leaf
}

// vouchedSince finds the first leaf, from one on, that somebody vouched for, by halving.
func (s *State) vouchedSince(voucher []byte, u *ledger.Usage, from uint64) (leaf uint64, ok bool, err error) {
	if u.First+u.Count <= from {
		return 0, false, nil
	}
	low, high := uint64(0), u.Runs
	for low < high {
		middle := low + (high-low)/2
		r, err := s.run(voucher, u, middle)
		switch {
		case err != nil:
			return 0, false, err
		case r.First+r.Count > from:
			high = middle
		default:
			low = middle + 1
		}
	}
	r, err := s.run(voucher, u, low)
	return max(r.First, from), err == nil, err
}

// judgeCutOff judges a cut-off that an owner's admins demand, or a quorum of members at once.
func (j *judge) judgeCutOff(tx *ledger.Parsed, c *ledger.CutOff, e *ledger.Effects) (*outcome, error) {
	s := j.fold.st
	owner, no, err := s.cuttable(c)
	if no != nil || err != nil {
		return orRefuse(no, err)
	}
	e.Owner = &owner
	switch {
	case s.quorum(tx.Tx.Signers):
		e.Authority = ledger.ByQuorum
	case s.enoughAdmins(owner, tx.Tx.Signers):
		e.Authority = ledger.ByOwner
	default:
		return refuse(reason.New(reason.NotAuthorised, "")), nil
	}
	if no, err := s.cuttingOff(c, e.Authority); no != nil || err != nil {
		return orRefuse(no, err)
	}
	return nil, nil
}

// foldCutOff folds one that stands in an operation of its own.
func (f *folder) foldCutOff(l *ledger.OpLeaf, c *ledger.CutOff, at uint64) error {
	e := &l.Effects
	owner, no, err := f.st.cuttable(c)
	if err != nil {
		return err
	}
	if no != nil || e.Owner == nil || *e.Owner != owner || e.Authority != ledger.ByOwner && e.Authority != ledger.ByQuorum {
		return fmt.Errorf("%w: a cut-off with effects that are not its own", ErrBadLeaves)
	}
	f.own()
	if no, err := f.cutOff(c, e.Authority, at); no != nil || err != nil {
		return orBadLeaves(no, err)
	}
	return nil
}

func orBadLeaves(no *reason.Error, err error) error {
	if no != nil {
		return fmt.Errorf("%w: %w", ErrBadLeaves, no)
	}
	return err
}

// cutOff carries a cut-off out: status bits, the record of who is cut off, and what its leaf says of it. The caller has
// made the registry this layer's own.
func (f *folder) cutOff(c *ledger.CutOff, by ledger.Authority, at uint64) (*reason.Error, error) {
	if _, no, err := f.st.cuttable(c); no != nil || err != nil {
		return no, err
	}
	if no, err := f.st.cuttingOff(c, by); no != nil || err != nil {
		return no, err
	}
	if f.tried { // nothing that is judged depends on status bits, and to read all runs takes long
		return nil, f.noteCut(c, ledger.Cut{From: c.From, Leaf: at, Time: f.head.Time, Reason: c.Reason, Authority: by})
	}
	runs, err := f.st.cutRuns(c)
	if err != nil {
		return nil, err
	}
	out := ledger.CutEffect{Scope: c.Scope, Target: c.Target, From: c.From, Reason: c.Reason, Runs: uint64(len(runs))}
	hashes := make([]ledger.Hash, len(runs))
	for i, r := range runs {
		hashes[i] = tlog.LeafHash(ledger.Encode(r))
		out.Leaves += r.Count
		if err := f.setRun(r.First, r.Count, ledger.Revoked); err != nil {
			return nil, err
		}
	}
	out.Hash = tlog.Root(hashes)
	f.cuts = append(slices.Clip(f.cuts), out)
	return nil, f.noteCut(c, ledger.Cut{From: c.From, Leaf: at, Time: f.head.Time, Reason: c.Reason, Authority: by})
}

// noteCut writes a cut-off into the record of whom it is of. An organisation that is cut off is suspended.
func (f *folder) noteCut(c *ledger.CutOff, cut ledger.Cut) error {
	if c.Scope == ledger.ScopeBatch {
		return f.noteBatchCut(c.Target, cut)
	}
	if c.Scope == ledger.ScopeOrganisation {
		id := ledger.OrgID(c.Target)
		rec := *f.st.registry.orgs[id]
		rec.Cuts = append(slices.Clip(rec.Cuts), cut)
		if rec.State == ledger.OrgActive {
			rec.State = ledger.OrgSuspended
		}
		f.putOrganisation(id, &rec)
		return nil
	}
	rec := *f.st.registry.keys[ledger.Hash(c.Target)]
	rec.Cuts = append(slices.Clip(rec.Cuts), cut)
	f.addKey(&rec)
	return nil
}

// setRun gives consecutive leaves a status.
func (f *folder) setRun(first, count uint64, st ledger.Status) error {
	for leaf := first; leaf < first+count; {
		n := leaf / ledger.ChunkLeaves
		end := min(first+count, (n+1)*ledger.ChunkLeaves)
		f.dirty[n] = true
		if err := f.st.setStatuses(leaf, end, st); err != nil {
			return err
		}
		leaf = end
	}
	return nil
}

// countersigned reports whether what a line key or a CA vouches for now needs its owner's admins.
func (s *State) countersigned(k *ledger.RegisteredKey) bool {
	return k != nil && k.Countersigned(s.registry.orgs[k.Owner])
}

// voucher finds the line key that vouches for a publication, and counts the admins of its owner that sign with it. A
// line key that is cut off can still publish if enough of those admins countersign. Any other publication has exactly
// one signer.
func (j *judge) voucher(signers []ledger.Hash) (id ledger.Hash, admins uint64, no *outcome) {
	if len(signers) == 1 {
		return signers[0], 0, nil
	}
	r := j.fold.st.registry
	line := slices.IndexFunc(signers, func(id ledger.Hash) bool { return j.fold.st.countersigned(r.keys[id]) })
	if line >= 0 {
		if admins = r.admins(r.keys[signers[line]].Owner, signers); admins+1 == uint64(len(signers)) {
			return signers[line], admins, nil
		}
	}
	return id, 0, refuse(reason.New(reason.WrongSigners, "a publication is signed by one line key"))
}
