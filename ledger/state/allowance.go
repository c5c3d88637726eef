package state

import (
	"bytes"
	"fmt"
	"slices"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/reason"
)

// This file limits what each key adds to the log. Quotas limit only certificates, and so their revocations. The
// allowance limits everything else: refused operations, calls, lifecycle steps, registrations and signatures. Signature
// weight counts as bytes too, so the allowance also limits the processor time that refused operations take.
//
// Each key has an allowance, and all keys of an account together have twice as much. One stolen key or device thus
// leaves a whole allowance to the others. The account's record counts half of each charge, so that every record has the
// same limit.
//
// A transaction beyond its allowance gets no log entry, and its block stays valid. The check reads the counts from
// before the block, so the leader knows the result when it assembles the block. An account can thus overdraw by one
// block, which it must then pay back. The charges depend only on the log entries, so Execute and Fold agree on them.

// These constants are in bytes.
const (
	epochBytes     = 256     // charged for a transaction's share of its block's epoch
	operationBytes = 96      // charged for the index records of each operation, even a refused one
	weightBytes    = 64      // charged for each unit of signature weight
	freeEnvelope   = 8 << 10 // not charged for each published certificate; it covers an ML-DSA signature and a block
)

// ProposerAllowance is the daily limit of each count in [record.Channel.Wasted], in bytes.
const ProposerAllowance = 1 << 30

// maxPadding is how many refused operations may accompany each essential one beyond the allowance.
const maxPadding = 100

// AllowancePrefix begins the key of each usage record that counts the bytes of a key or an account. The organisation's
// id follows.
const AllowancePrefix = "bytes of "

// MemberAllowance is the allowance of a member's governance key, and that of its node, in bytes a day. No vote changes
// it, so a member can always propose and vote. It has room for the most texts that a member may store in a day.
const MemberAllowance = 64 << 20

// Allowance returns how many bytes each key of this kind may add to the log in a day. org is nil for a device that no
// organisation has published yet.
func (k KeyKind) Allowance(org *record.Org) uint64 {
	switch {
	case k.OfMember():
		return MemberAllowance
	case org == nil:
		return new(ledger.Organisation).Allowance()
	}
	return org.Allowance()
}

// OfMember reports whether keys of this kind act for a member, rather than for its organisation.
func (k KeyKind) OfMember() bool { return k == GovernanceKeys || k == BlockKeys }

// usageKey returns the key of the account's usage record. The records of its signers have their ids appended.
func (a Account) usageKey() []byte {
	return slices.Concat([]byte(AllowancePrefix), a.Org[:], a.Vendor[:], []byte(a.Keys))
}

// AccountOf returns the account that a usage record belongs to, given the record's key. It reports false for a record
// that counts no allowance.
func AccountOf(key []byte) (Account, bool) {
	const id = len(ledger.OrgID{})
	ids, ok := bytes.CutPrefix(key, []byte(AllowancePrefix))
	if !ok || len(ids) < 2*id {
		return Account{}, false
	}
	for _, kind := range []KeyKind{LineKeys, AdminKeys, GovernanceKeys, BlockKeys, DeviceKeys, WeakKeys} {
		if bytes.HasPrefix(ids[2*id:], []byte(kind)) {
			return Account{Org: ledger.OrgID(ids), Vendor: ledger.OrgID(ids[id:]), Keys: kind}, true
		}
	}
	return Account{}, false
}

// A bill collects what one transaction costs, and names the usage records that pay for it.
type bill struct {
	account     Account
	own, shared []byte // the keys of the signer's and the account's usage records; nil for one that does not pay
	limit       uint64 // the records' allowance
	used        uint64 // by the fuller record, before the block
	bytes       int    // may be negative
	revoked     bool   // the signer is a revoked device, or the key of an operator certificate that has ended
}

// billFor returns an empty bill for a transaction at a block time.
func (s *State) billFor(env *ledger.Envelope, now ledger.Millis) (bill, error) {
	who, err := s.Sender(&ledger.Parsed{Envelope: env}, now, nil) // The log lacks refused bodies, so no body may count.
	if err != nil {
		return bill{}, err
	}
	b := bill{account: who, limit: who.Keys.Allowance(s.registry.orgs[who.Org])}
	account := who.usageKey()
	signer := env.Tx.Signers[0]
	if who.Keys == DeviceKeys {
		device, revoked, err := s.billedDevice(who.Vendor, signer, now)
		if err != nil {
			return bill{}, err
		}
		signer = device
		b.revoked = revoked
	}

	b.own = slices.Concat(account, signer[:])
	own, err := s.records.storedUsage(b.own)
	if err != nil {
		return bill{}, err
	}
	b.used = own.Bytes.At(now, b.limit)
	if b.used >= b.limit || b.revoked {
		return b, nil // The essential operations that this key may still add must not cost the others anything.
	}

	b.shared = account
	shared, err := s.records.storedUsage(account)
	if err != nil {
		return bill{}, err
	}
	b.used = max(b.used, shared.Bytes.At(now, b.limit))
	if b.used >= b.limit && who.Keys == LineKeys {
		// Each key keeps a reserve, so that even several stolen keys cannot lock out the others. All reserves of an
		// organisation together are one more allowance.
		reserve := b.limit / ledger.MaxOrganisationKeys
		u, err := s.records.storedUsage(signer[:])
		if err != nil {
			return bill{}, err
		}
		if spent := u.Bytes.At(now, reserve); spent < reserve {
			b = bill{account: who, own: signer[:], limit: reserve, used: spent}
		}
	}
	return b, nil
}

// billedDevice returns the id under which an unregistered key is billed, and whether the key has lost its allowance.
// owner is the organisation that is responsible for the key.
func (s *State) billedDevice(owner ledger.OrgID, key ledger.Hash, now ledger.Millis) (ledger.Hash, bool, error) {
	k, err := s.keyRecordFor(owner, key)
	if err != nil {
		return key, false, err
	}
	if k != nil {
		return k.Device, allRevoked(k), nil // A new key must not give a device a new allowance.
	}
	uses, err := s.records.unprovenKey(key)
	if err != nil {
		return key, false, err
	}
	for _, user := range uses.Users {
		current, err := s.stillUses(user, key, now)
		if err != nil {
			return key, false, err
		}
		if current {
			return key, false, nil
		}
	}
	return key, len(uses.Users) > 0, nil // A key without users belongs to a new device.
}

// stillUses reports whether an organisation has an unproven key in a device that is not revoked, or in an operator
// certificate that is neither revoked nor expired. It reads only the newest operator certificate, because a key can
// have any number of them. A key needs no allowance to revoke the older ones.
func (s *State) stillUses(user record.KeyUser, key ledger.Hash, now ledger.Millis) (bool, error) {
	devices := []ledger.Hash{ledger.UnprovenID(user.Owner, key)}
	if user.Foreign != nil {
		devices = append(devices, *user.Foreign)
	}
	for _, id := range devices {
		k, err := s.Key(id)
		if err != nil {
			return false, err
		}
		if k != nil && !allRevoked(k) {
			return true, nil
		}
	}
	if user.Newest == 0 {
		return false, nil
	}
	cert, err := s.listed(user.Newest)
	if err != nil {
		return false, err
	}
	return cert.Status != ledger.Revoked && cert.NotAfter >= int64(now/1000), nil
}

func allRevoked(k *record.Key) bool {
	return !slices.ContainsFunc(k.Certificates, func(c record.CertificateInfo) bool {
		return c.Status != ledger.Revoked
	})
}

// openBill settles the previous transaction's bill, and starts that of the next before any of its operations is
// applied.
func (f *applier) openBill(env *ledger.Envelope) error {
	if err := f.settleBill(); err != nil {
		return err
	}
	if f.head.Height == 0 {
		return nil // Genesis is free.
	}
	b, err := f.st.billFor(env, f.head.Time)
	if err != nil {
		return err
	}
	b.bytes = epochBytes + operationBytes*len(env.Tx.Bodies) + weightBytes*int(env.Weight())
	f.bill = b
	return nil
}

// waive takes an accepted operation and its log entry off the bill, if a quota limits operations of its kind.
func (b *bill) waive(op *operation, entry []byte) {
	own := len(entry) + operationBytes + len(ledger.Hash{})
	if op.handler.publishes {
		b.bytes -= own + weightBytes*int(ledger.WeightOf(op.parsed.Args)) + freeEnvelope
		return
	}
	if c, ok := op.parsed.Args.(*ledger.StatusChange); ok && c.Action == ledger.Revoke {
		b.bytes -= own
	}
}

// settleBill charges the open transaction, if there is one, after all its entries have been appended.
func (f *applier) settleBill() error {
	b := f.bill
	f.bill = bill{}
	if b.own == nil || b.bytes <= 0 {
		return nil
	}
	charge := func(key []byte, size int) error {
		u, err := f.st.records.usage(key, f.head.Time.Day())
		if err != nil {
			return err
		}
		u.Bytes = u.Bytes.Add(uint64(size), f.head.Time, b.limit)
		f.st.records.setUsage(key, u)
		return nil
	}
	if err := charge(b.own, b.bytes); err != nil {
		return err
	}
	if b.shared == nil {
		return nil
	}
	return charge(b.shared, b.bytes/2)
}

// CheckAllowance refuses an authenticated transaction whose signer or account has used up its allowance, unless the
// transaction consists of essential operations that take effect. A revoked device has no allowance. A node calls it for
// its clients. Blocks have more room, so that a revocation that a node has accepted together with other operations is
// not refused later. An error means that the store failed.
func CheckAllowance(s *State, tx *ledger.Parsed, now ledger.Millis, facts Facts) (*reason.Error, error) {
	return s.checkAllowance(tx, now, false, s.dryRunner(tx, now, facts))
}

// checkAllowance is like CheckAllowance. If inBlock is set, one essential operation that takes effect is enough, up to
// twice the allowance. results returns the transaction's result codes. Only the bodies of accepted operations must be
// present.
func (s *State) checkAllowance(
	tx *ledger.Parsed, now ledger.Millis, inBlock bool, results func() ([]reason.Code, error),
) (*reason.Error, error) {
	b, err := s.billFor(tx.Envelope, now)
	if err != nil {
		return nil, err
	}
	if b.used < b.limit && !b.revoked {
		return nil, nil
	}
	refusal := b.refusal()
	isEssential := func(body []byte) bool { return essential(s.registry, tx, body) }
	if costly(tx) || !slices.ContainsFunc(tx.Bodies, isEssential) {
		return refusal, nil
	}
	codes, err := results()
	if err != nil {
		return nil, err
	}
	var essentials, others, refused int
	for i, c := range codes {
		switch {
		case c != reason.Accepted:
			refused++
		case isEssential(tx.Bodies[i]):
			essentials++
		case !activatesForIssue(tx, codes, tx.Bodies[i]):
			others++
		}
	}
	tolerated := inBlock && b.used < 2*b.limit || others == 0 && refused <= maxPadding*essentials
	if essentials > 0 && (others+refused == 0 || tolerated && !b.revoked) {
		return nil, nil
	}
	if i := slices.IndexFunc(codes, func(c reason.Code) bool { return !c.OK() }); i >= 0 {
		refusal.Detail += fmt.Sprintf("; operation %d would be refused with %s", i, codes[i])
		if b.revoked { // Waiting would not help, so the operation's reason says more.
			refusal.Code = codes[i]
		}
	}
	return refusal, nil
}

// refusal returns the error for a transaction that the bill's records cannot pay for.
func (b *bill) refusal() *reason.Error {
	who := "the signer, which is one of the"
	mebibytes := b.limit >> 20
	switch {
	case b.revoked:
		return reason.New(reason.AllowanceUsed, "the signer's certificate is no longer valid, so its key has no allowance")
	case b.shared != nil:
		who = "the"
		mebibytes = 2 * mebibytes
	}
	return reason.New(reason.AllowanceUsed, "the allowance of %d MiB of the log per day is used up for %s %s of organisation %s", mebibytes, who, b.account.Keys, b.account.Org)
}

// activatesForIssue reports whether body activates a device for which tx has an accepted operator certificate. No
// quota limits activations, so they are not essential by themselves.
func activatesForIssue(tx *ledger.Parsed, codes []reason.Code, body []byte) bool {
	_, args, _ := ledger.ParseBody(body)
	activation, ok := args.(*ledger.Activate)
	for i := 0; ok && i < len(codes); i++ {
		_, args, _ := ledger.ParseBody(tx.Bodies[i])
		if a, ok := args.(*ledger.Issue); ok && codes[i] == reason.Accepted && a.Device != nil &&
			*a.Device == activation.Target {
			return true
		}
	}
	return false
}

// essential reports whether an operation of tx must get through beyond the allowance. Each of these takes effect only
// once, or counts towards a quota. A new device cannot be told from others before it has published its certificate, so
// nobody must be able to use up the allowance for that. Nor may stolen devices keep the others from replacing their
// keys, or an import of subscribers stop a CA. Anybody has a new proof to relay after each block of the main channel,
// so only those of members count.
func essential(r *registry, tx *ledger.Parsed, body []byte) bool {
	switch op, _, _ := ledger.ParseBody(body); op {
	case ledger.OpRelay:
		m, _ := r.newestSet().ByBlockKey(tx.Tx.Signers[0])
		return m != nil
	case ledger.OpPublish, ledger.OpRekey, ledger.OpIssue, ledger.OpForeign:
		return len(tx.Bodies) <= maxSelfSigned
	case ledger.OpCrashStatement, ledger.OpReady:
		return true
	}
	return ledger.IsRevocation(body)
}

// costly reports whether a transaction runs contracts, or may have many signatures to verify. Nobody would pay for its
// dry run beyond the allowance. Missing bodies do not count.
func costly(tx *ledger.Parsed) bool {
	return tx.Tx.Work > 0 || len(tx.Bodies) > maxSelfSigned && slices.ContainsFunc(tx.Bodies, func(body []byte) bool {
		op, _, _ := ledger.ParseBody(body)
		return body != nil && op != ledger.OpStatus && op != ledger.OpBulkRevocation
	})
}

// dryRunner returns a function that returns the result codes of a transaction in the next block.
func (s *State) dryRunner(tx *ledger.Parsed, now ledger.Millis, facts Facts) func() ([]reason.Code, error) {
	return func() ([]reason.Code, error) {
		verdicts, err := s.dryRun(tx, now, facts)
		if err != nil {
			return nil, err
		}
		return codesOf(verdicts), nil
	}
}

// checkAllowance checks a transaction of the block. It tries the operations on a fork, so that an auditor, which sees
// their real results, reaches the same conclusion.
func (val *validator) checkAllowance(tx *ledger.Parsed) (*reason.Error, error) {
	return val.fold.st.checkAllowance(tx, val.header.Time, true, func() ([]reason.Code, error) {
		attempt := &validator{facts: val.facts, header: val.header, fold: val.fold.fork(len(tx.Bodies))}
		attempt.fold.dryRun = true
		verdicts, _, err := attempt.operations(tx)
		if err != nil {
			return nil, err
		}
		return codesOf(verdicts), nil
	})
}

func codesOf(verdicts []ledger.Verdict) []reason.Code {
	codes := make([]reason.Code, len(verdicts))
	for i, v := range verdicts {
		codes[i] = v.Code
	}
	return codes
}

// chargeProposer charges an epoch that lists transactions without a log entry to its block's proposer. No account pays
// for those, so a dishonest leader could otherwise fill the log with them.
func (f *applier) chargeProposer(epoch []byte) {
	wasted := map[ledger.Hash]record.ByteCount{} // Earlier states share the old map.
	for key, count := range f.st.channel.Wasted {
		if m, _ := f.st.registry.newestSet().ByBlockKey(key); m != nil {
			wasted[key] = count
		}
	}
	wasted[f.head.Proposer] = wasted[f.head.Proposer].Add(uint64(len(epoch)), f.head.Time, ProposerAllowance)
	f.st.channel.Wasted = wasted
}

// checkProposer refuses the header of a proposer that has used up its allowance.
func (s *State) checkProposer(h *ledger.Header) error {
	if s.channel.Wasted[h.Proposer].At(h.Time, ProposerAllowance) >= ProposerAllowance {
		return fmt.Errorf("%w: its proposer has ordered too many transactions without a log entry", ErrInvalidBlock)
	}
	return nil
}

// WouldWaste returns the transactions that a proposer must leave out of its next block, because they would get no log
// entry there. Each has passed [CheckTransaction], but an earlier one in the block can change that. Finding them costs
// an execution, so it returns none until the proposer has used half of its allowance. An honest leader thus never uses
// up its allowance, whatever clients send. An error means that the store failed.
func WouldWaste(
	s *State, proposer ledger.Hash, txs []*ledger.Parsed, now ledger.Millis, facts Facts,
) ([]Refused, error) {
	if s.channel.Wasted[proposer].At(now, ProposerAllowance) < ProposerAllowance/2 {
		return nil, nil
	}
	val, err := s.dryValidator(now, facts)
	if err != nil {
		return nil, err
	}
	for i, tx := range txs {
		if err := val.transaction(i, tx, false); err != nil {
			return nil, err
		}
	}
	return val.refused, nil
}
