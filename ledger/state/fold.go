package state

import (
	"errors"
	"fmt"
	"maps"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/reason"
)

// ErrBadEntries means that an honest execution cannot have produced the log entries, so they are not the real log.
var ErrBadEntries = errors.New("the log entries are inconsistent")

// Fold applies the log entries of one block without validating its operations, and returns the new state.
//
// It checks what the entries alone can show: the header follows parent, the payload hash covers the block's
// transactions, the operations are those that the transactions accepted, their effects are consistent, and the status
// root matches the epoch. It returns ErrBadEntries if a check fails. For everything else, the caller relies on the
// quorum's cosignatures.
func Fold(parent *State, entries [][]byte) (*State, error) { return fold(parent, entries, nil) }

// fold is Fold with an optional revalidator, which sees each entry before it is applied.
func fold(parent *State, entries [][]byte, again *revalidator) (*State, error) {
	if len(entries) == 0 {
		return nil, fmt.Errorf("%w: the block has no entries", ErrBadEntries)
	}
	last, err := ledger.ParseEntry(entries[len(entries)-1])
	if err != nil || last.Epoch == nil {
		return nil, fmt.Errorf("%w: the block does not end in an epoch entry (%v)", ErrBadEntries, err)
	}
	h, err := last.Epoch.Header.Decode()
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrBadEntries, err)
	}
	opening, err := openingIn(entries[:len(entries)-1])
	if err != nil {
		return nil, err
	}
	if err := parent.CheckHeader(h, opening); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrBadEntries, err)
	}
	r := &reader{applier: newApplier(parent.next(len(entries)))}
	r.head, r.headHash = h, last.Epoch.Header.Hash()
	inside := entries[:len(entries)-1]
	if opening != nil {
		r.applier.opening(opening, inside[0])
		r.opened, inside = opening.Raw, inside[1:]
	}
	if err := r.enactDue(); err != nil {
		return nil, err
	}
	for i, raw := range inside {
		if err := again.before(r, inside[i:]); err != nil {
			return nil, err
		}
		if err := r.entry(raw); err != nil {
			return nil, err
		}
	}
	if err := again.end(r, last.Epoch); err != nil {
		return nil, err
	}
	if err := r.end(last.Epoch); err != nil {
		return nil, err
	}
	return r.st, r.epoch(last.Epoch, entries[len(entries)-1])
}

// An applier applies the log entries of one block to one layer of the state.
type applier struct {
	st       *State
	first    uint64
	head     *ledger.Header
	headHash ledger.Hash
	tx       *ledger.Envelope // the transaction whose operations are being applied
	dirty    map[uint64]bool  // status chunks written in this block
	bill     bill             // of the current transaction
	hashes   []ledger.Hash    // Merkle leaf hashes of the block's entries, in order

	bulkRevocations []ledger.BulkRevocationEffect // the bulk revocations of the last operation

	dryRun bool // only the results matter, and the writes are discarded
}

func newApplier(st *State) *applier {
	return &applier{st: st, first: st.Size(), dirty: map[uint64]bool{}}
}

func (f *applier) header(b *ledger.Block) { f.head, f.headHash = b.Header, b.Hash }

// fork returns a applier on a child layer, sized for the given number of operations. The caller keeps its writes by
// calling adopt, or discards them by dropping it.
func (f *applier) fork(operations int) *applier {
	c := *f
	c.st = f.st.next(operations)
	c.dirty = map[uint64]bool{}
	return &c
}

func (f *applier) adopt(c *applier) {
	if len(f.st.writes) == 0 {
		f.st.writes = c.st.writes // avoids a copy, because a full block is usually one transaction
	} else {
		maps.Copy(f.st.writes, c.st.writes)
	}
	for k, u := range c.st.counts {
		f.st.counts[k] = u
	}
	for n := range c.dirty {
		f.dirty[n] = true
	}
	f.st.registry, f.st.channel, f.bulkRevocations, f.bill = c.st.registry, c.st.channel, c.bulkRevocations, c.bill
}

// append adds an entry to the Merkle tree.
func (f *applier) append(raw []byte) {
	h := tlog.LeafHash(raw)
	f.hashes = append(f.hashes, h)
	f.st.frontier.Append(h)
	f.bill.bytes += len(raw)
}

// transaction records a transaction and its refused operations, and appends its log entry.
func (f *applier) transaction(env *ledger.Envelope, codes []reason.Code, raw []byte) {
	if f.st.Size() == 0 {
		f.st.channel.Channel = env.ID
	}
	f.st.put(record.KindTx, env.ID[:], record.Tx{LogIndex: f.st.Size(), Height: f.head.Height})
	for i, c := range codes {
		if !c.OK() {
			f.st.put(record.KindRefusal, record.RefusalKey(env.Tx.Bodies[i], f.st.Size(), uint16(i)), record.Refusal{Code: c})
		}
	}
	if crashed(codes) {
		f.quarantine(env)
	}
	f.append(raw)
}

// operation applies an accepted operation whose log index is, or will be, at.
func (f *applier) operation(l *ledger.OpEntry, x *Examined, at uint64) error {
	// The entry may come from an untrusted peer, so its effects must be checked against its operation.
	if len(l.Effects.Runs) > 0 && !givesStatus(x.Args) {
		return fmt.Errorf("%w: entry %d changes a status, but its operation cannot", ErrBadEntries, at)
	}
	var err error
	f.bulkRevocations = nil
	switch a := x.Args.(type) {
	case *ledger.Call:
		err = f.call(l, a, at)
	case *ledger.Appoint:
		err = f.appoint(l, a)
	case *ledger.CallRightChange:
		err = f.changeCallRight(a)
	case *ledger.Import, *ledger.Relay:
		err = f.crossing(a)
	case *ledger.Source:
		err = f.source(a, &l.Effects)
	case *ledger.Deploy:
		err = f.deployInGenesis(a, at)
	case *ledger.Manifest:
		err = f.manifest(l, a, at)
	case *ledger.Rework:
		err = f.approveRework(l, a, at)
	case *ledger.Publish:
		err = f.publish(l, a, x, at)
	case *ledger.Foreign:
		err = f.foreign(&l.Effects, a, at)
	case *ledger.StatusChange:
		err = f.statusChange(l, a, at)
	case *ledger.Propose, *ledger.Vote, *ledger.Withdraw:
		err = f.governed(l, x.Args, at)
	case *ledger.CrashStatement:
		err = f.crashStatement(l, a, at)
	case *ledger.OrganisationChange:
		err = f.foldAdmins(l, a, at)
	case *ledger.BulkRevocation:
		err = f.foldBulkRevocation(l, a, at)
	case *ledger.Channel:
		err = f.channelRestated(a, at)
	case ledger.LifecycleStep:
		err = f.lifecycleStep(l, a, x, at)
	default:
		err = f.register(l, x.Args, at)
	}
	if err != nil {
		return fmt.Errorf("applying log entry %d: %w", at, err)
	}
	// The methods above have checked that the runs name only entries that have a status.
	for _, r := range l.Effects.Runs {
		f.dirty[r.First/ledger.ChunkEntries] = true
		if err := f.st.setStatus(r.First, r.Status); err != nil {
			return fmt.Errorf("applying log entry %d: %w", at, err)
		}
	}
	return nil
}

// givesStatus reports whether an operation may list status runs in its effects. A bulk revocation uses
// Effects.BulkRevocations instead.
func givesStatus(args any) bool {
	switch args.(type) {
	case *ledger.Publish, *ledger.Foreign, *ledger.StatusChange, ledger.LifecycleStep:
		return true
	}
	return false
}

func (f *applier) publish(l *ledger.OpEntry, p *ledger.Publish, x *Examined, at uint64) error {
	e, cert := &l.Effects, x.Certificate
	if cert == nil {
		return fmt.Errorf("%w: %w", ErrBadEntries, x.NoParse)
	}
	if e.Owner == nil || e.Endorser == nil || e.Device == nil {
		return fmt.Errorf("%w: the publication has no owner, endorser or device", ErrBadEntries)
	}
	if len(e.Runs) != 1 || e.Runs[0] != (ledger.Run{First: at, Count: 1, Status: ledger.Good}) {
		return fmt.Errorf("%w: a publication must set only its own status, to good", ErrBadEntries)
	}
	if err := f.checkEvidence(p, e, ledger.PossessionRequest, unprovenPossession(p.Attested)); err != nil {
		return err
	}
	if err := f.bind(l, p, cert, at); err != nil {
		return err
	}
	issuer := f.st.registry.issuerBits(p, cert)
	k, err := f.st.keyRecordFor(*e.Owner, x.SPKI)
	if err != nil {
		return err
	}
	if e.Unproven != startsUnproven(k, e) {
		return fmt.Errorf("%w: the publication names the wrong kind of key record", ErrBadEntries)
	}
	if k != nil || p.CA != nil {
		taken, err := f.st.certIDTaken(cert, issuer)
		if err != nil {
			return err
		}
		if taken {
			return fmt.Errorf("%w: a CertID is published twice", ErrBadEntries)
		}
	}
	if k == nil {
		if k, err = f.newKeyRecord(x.SPKI, e); err != nil {
			return err
		}
		f.st.write(record.KindDevice, e.Device[:], record.Device{LogIndex: at}.Encode())
	}
	switch {
	case k.Owner != *e.Owner || k.Device != *e.Device || len(k.Certificates) >= record.MaxCertificatesPerKey:
		return fmt.Errorf("%w: the key has another owner or device, or too many certificates", ErrBadEntries)
	case k.Retired || k.Successor != nil:
		return fmt.Errorf("%w: the publication's key is retired or superseded", ErrBadEntries)
	case !sameOrg(e.HolderID, k.HolderID):
		return fmt.Errorf("%w: the publication names the wrong holder", ErrBadEntries)
	}
	return f.certify(k, e, x, issuer, at)
}

// certify adds the certificate published at a log index to its key's record, indexes it, and counts it against the
// quotas. issuer is the issuer's public key.
func (f *applier) certify(k *record.Key, e *ledger.Effects, x *Examined, issuer []byte, at uint64) error {
	cert := x.Certificate
	info := record.CertificateInfo{LogIndex: at, TBS: cert.TBSHash, DER: ledger.Sum(cert.Raw), Published: e.Time, NotAfter: notAfter(cert),
		EntryStatus: record.EntryStatus{Status: ledger.Good, Cause: at, Since: e.Time}}
	counted := [][]byte{e.Owner[:]}
	if e.Endorser != nil {
		info.Endorser, counted = *e.Endorser, [][]byte{e.Endorser[:], e.Owner[:]}
	}
	k.Certificates = append(k.Certificates, info)
	f.st.write(record.KindKey, k.ID[:], k.Encode())
	if k.Unproven() {
		f.st.put(record.KindUnprovenDER, info.DER[:], k.ID)
	}
	rec := record.Publication{LogIndex: at, Key: k.ID, Owner: *e.Owner, Device: *e.Device, TBS: info.TBS, DER: info.DER,
		Endorser: info.Endorser, Published: e.Time, NotAfter: info.NotAfter}
	if e.Batch != nil {
		rec.Batch = e.Batch[:]
		if err := f.addToBatch(e, at); err != nil {
			return err
		}
	}
	f.st.write(record.KindPublication, record.PublicationKey(at), rec.Encode())
	if err := f.certIDs(cert, issuer, at); err != nil {
		return err
	}
	return f.count(counted, e.Time, at)
}

// count counts the publication at a log index against the quotas of keys or organisations. The first is its endorser.
func (f *applier) count(counted [][]byte, now ledger.Millis, at uint64) error {
	for i, key := range counted {
		u, err := f.st.usage(key, now.Day())
		if err != nil {
			return err
		}
		u.Published, u.Total = u.Published+1, u.Total+1
		if i == 0 {
			f.recordEndorsement(key, &u, at)
		}
		f.st.setUsage(key, u)
	}
	return nil
}

// sameOrg reports whether an organisation in effects equals one in a record. A nil e and a zero r both mean none.
func sameOrg(e *ledger.OrgID, r ledger.OrgID) bool {
	if e == nil {
		return r.IsZero()
	}
	return *e == r && !r.IsZero()
}

// certIDs indexes a certificate under its OCSP CertIDs (RFC 6960 section 4.1.1). A self-issued certificate is its own
// issuer.
func (f *applier) certIDs(cert *profile.Certificate, issuer []byte, at uint64) error {
	if cert.SharesSerialNumber() {
		return nil // OCSP must not answer for one device with the status of another.
	}
	records, err := record.NewCertIDs(f.st.raw, cert.Issuer, issuer, cert.Serial, at)
	for _, r := range records {
		f.st.write(record.KindCertID, r.Key, r.Value)
	}
	return err
}

// certIDTaken reports whether a certificate's CertID is in use. It checks one hash algorithm, because the others would
// give the same answer.
func (s *State) certIDTaken(cert *profile.Certificate, issuer []byte) (bool, error) {
	const sha256ID = 2
	name, key := ledger.Sum(cert.Issuer), ledger.Sum(issuer)
	_, taken, err := record.FindCertID(s.raw, sha256ID, name[:], key[:], cert.Serial)
	return taken, err
}

func (f *applier) statusChange(l *ledger.OpEntry, c *ledger.StatusChange, at uint64) error {
	k, err := f.st.Key(c.Target)
	if err != nil {
		return err
	}
	if k == nil {
		return fmt.Errorf("%w: a status change of an unknown key", ErrBadEntries)
	}
	if err := checkRuns(l.Effects.Runs, k, c); err != nil {
		return err
	}
	f.applyChange(k, c, &l.Effects, at)
	f.changed(l.Effects.Runs, at)
	if l.Effects.Authority == ledger.ByLineKey && l.Effects.Endorser != nil {
		u, err := f.st.usage(l.Effects.Endorser[:], l.Effects.Time.Day())
		if err != nil {
			return err
		}
		u.Suspended++
		f.st.setUsage(l.Effects.Endorser[:], u)
	}
	return nil
}

// applyChange writes the statuses that e.Runs lists into a key's record.
func (f *applier) applyChange(k *record.Key, c *ledger.StatusChange, e *ledger.Effects, at uint64) {
	if blocklists(c) {
		k.Blocklisted = true
	}
	for _, t := range targets(k, c) {
		for _, r := range e.Runs {
			if t.logIndex < r.First || t.logIndex-r.First >= r.Count {
				continue
			}
			// Blocklisting a key also lists certificates that are already revoked. They keep their original reason.
			if t.Status == ledger.Revoked && c.Reason != ledger.KeyCompromise {
				continue
			}
			if t.Status == ledger.Revoked {
				// The reason becomes keyCompromise, but the time and authority stay. Otherwise a thief of the key could
				// move the revocation to a later date.
				t.Cause, t.Reason = at, c.Reason
				continue
			}
			by := e.Authority
			switch {
			case keepsQuorum(k, t, r.Status):
				by = ledger.ByQuorum
			case endsWithKey(k, t, c):
				by = ledger.BySelf
			}
			*t.EntryStatus = record.EntryStatus{Status: r.Status, Cause: at, Since: e.Time, Reason: c.Reason, Authority: by}
			if r.Status == ledger.Good {
				t.Reason, t.Authority = 0, 0
			}
		}
	}
	f.st.write(record.KindKey, k.ID[:], k.Encode())
}

// keepsQuorum reports whether the end of an activation is attributed to the quorum, because the quorum had suspended
// it. This stops an owner from evading the suspension by blocklisting the key and rekeying the device.
func keepsQuorum(k *record.Key, t target, to ledger.Status) bool {
	return k.Activation != nil && t.EntryStatus == &k.Activation.EntryStatus && to == ledger.Revoked &&
		t.Status == ledger.Suspended && t.Authority == ledger.ByQuorum
}

// endsWithKey reports whether an activation ends only because its key is blocklisted, or its identity revoked. That is
// no decision against the operator, so the operator may activate the device again once it has a new key.
func endsWithKey(k *record.Key, t target, c *ledger.StatusChange) bool {
	return k.Activation != nil && t.EntryStatus == &k.Activation.EntryStatus && c.Action == ledger.Revoke && c.Scope != ledger.ScopeCustody
}

// changed records that the entry at log index at changed the status of other entries.
func (f *applier) changed(runs []ledger.Run, at uint64) {
	for _, r := range runs { // each run has one entry
		if r.First != at {
			f.st.put(record.KindChange, record.ChangeKey(r.First, at), record.Change{Status: r.Status})
		}
	}
}

// checkRuns checks that each run names one target of the status change, in order, with the status that the action sets.
func checkRuns(runs []ledger.Run, k *record.Key, c *ledger.StatusChange) error {
	to := c.Action.Status()
	changed := targets(k, c)
	i := 0
	for _, r := range runs {
		for i < len(changed) && changed[i].logIndex != r.First {
			i++
		}
		if i == len(changed) || r.Count != 1 || r.Status != to {
			return fmt.Errorf("%w: the effects do not match the status change", ErrBadEntries)
		}
		i++
	}
	if len(runs) == 0 {
		return fmt.Errorf("%w: a status change without effect", ErrBadEntries)
	}
	return nil
}

// activateNextProtocol runs after a block's last transaction. It switches to the protocol version for the next height,
// which the epoch names.
func (f *applier) activateNextProtocol() {
	if c := &f.st.channel; c.NextProtocolVersion != 0 {
		c.ProtocolVersion, c.NextProtocolVersion = c.NextProtocolVersion, 0
	}
}

// statusRoot computes the Merkle root over the status of all entries before the block's epoch entry.
func (f *applier) statusRoot() (ledger.Hash, error) {
	n := ledger.Chunks(f.st.Size())
	changes := make(map[uint64]ledger.Hash, len(f.dirty)+1)
	for i := f.st.chunks.Len(); i < n; i++ {
		f.dirty[i] = true
	}
	for i := range f.dirty {
		c, err := f.st.Chunk(i)
		if err != nil {
			return ledger.Hash{}, err
		}
		changes[i] = tlog.LeafHash(c[:])
	}
	f.st.chunks = f.st.chunks.Overlay(changes, n)
	return f.st.chunks.Root(), nil
}

// epoch appends the epoch entry and completes the block's records.
func (f *applier) epoch(e *ledger.Epoch, raw []byte) error {
	if err := f.settleBill(); err != nil {
		return err
	}
	if len(e.Unlogged) > 0 {
		f.chargeProposer(raw)
	}
	at := f.st.Size()
	f.append(raw)
	f.st.writeCounts()
	f.beginMembers()
	c := &f.st.channel
	c.Log, c.Height, c.Header, c.View, c.Time, c.Size = f.head.Log, f.head.Height, f.headHash, f.head.View, f.head.Time, f.st.Size()
	f.st.put(record.KindHeight, Uint64Key(f.head.Height),
		record.Block{First: f.first, Epoch: at, Header: f.headHash, Time: f.head.Time})
	f.st.put(record.KindChannel, nil, *c)
	return nil
}
