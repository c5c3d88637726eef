package state

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/contract"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/reason"
)

// checkPayer checks that a transaction with a work limit is signed by one service key that may call contracts, by one
// governance key or by an organisation's admins, and that its account has that much work left today. An error means
// that the store failed.
func (s *State) checkPayer(tx *ledger.Tx, bodies [][]byte, now ledger.Millis) (*reason.Error, error) {
	if tx.Work == 0 {
		return nil, nil
	}
	k := s.registry.signer(tx.Signers[0])
	switch {
	case k != nil && k.Role == record.KeyRoleAdmin:
		if by, refusal := s.registry.authorOf(tx.Signers); refusal != nil || by.checkActive(s.registry) != nil {
			return reason.New(reason.NotAuthorised, "only a service key can call contracts, and only enough admins of an active organisation can propose one"), nil
		}
	case k == nil || len(tx.Signers) > 1:
		return reason.New(reason.NotAuthorised, "only a service key can call contracts, and it signs alone"), nil
	case k.Role != record.KeyRoleGovernance:
		refusal := s.registry.usableService(tx.Signers[0], k.Owner, now)
		onlySuspended := refusal != nil && refusal.Code == reason.OrganisationState &&
			s.registry.orgs[k.Owner].State == ledger.OrgSuspended
		if refusal != nil && !(onlySuspended && callsWhileSuspended(s.registry.orgs[k.Owner], bodies)) {
			return refusal, nil
		}
	}
	u, err := s.records.usage(workAccount(tx, k), now.Day())
	if err != nil {
		return nil, err
	}
	if u.Work+tx.TotalWork() > ledger.DailyWork {
		return reason.New(reason.WorkQuota, "%d of %d units are used", u.Work, uint64(ledger.DailyWork)), nil
	}
	return nil, nil
}

// callsWhileSuspended reports whether a suspended organisation may submit a transaction's calls. It may suspend a slice
// link, because its links go on carrying traffic. While it is repairing, it may also call the standard contracts in
// which a thief can have left keys, apps and persons. An auditor lacks the body of a refused operation, so a missing
// body counts too.
func callsWhileSuspended(o *record.Org, bodies [][]byte) bool {
	if len(bodies) != 1 && !o.Repairing {
		return false
	}
	for _, body := range bodies {
		if body == nil {
			continue
		}
		_, args, _ := ledger.ParseBody(body) // A body that does not parse is no call.
		c, ok := args.(*ledger.Call)
		if !ok {
			return false
		}
		var allowed bool
		switch c.Contract {
		case "slicing":
			allowed = c.Command == "suspend"
		case "apps", "audit", "consent", "credentials", "endpoints", "match", "numbers", "persons", "sealed-values":
			allowed = o.Repairing
		}
		if !allowed {
			return false
		}
	}
	return true
}

// workAccount returns the key of the usage record that pays for a transaction whose signer is k. A governance key has
// its own record, so that the calls of a member's organisation cannot keep the member from proposing.
func workAccount(tx *ledger.Tx, k *record.RegisteredKey) []byte {
	if k.Role == record.KeyRoleGovernance {
		return tx.Signers[0][:]
	}
	return k.Owner[:]
}

// usableService checks that a key is a service key of an active organisation that may call contracts now.
func (r *registry) usableService(id ledger.Hash, owner ledger.OrgID, now ledger.Millis) *reason.Error {
	_, refusal := r.serviceKey([]ledger.Hash{id}, owner, ledger.RightCall, now, reason.NotAuthorised)
	if refusal != nil {
		return reason.New(refusal.Code, "contracts are called by a valid service key with the right call")
	}
	if !r.active(owner) {
		return reason.New(reason.OrganisationState, "")
	}
	return nil
}

func (r *registry) active(org ledger.OrgID) bool {
	o := r.orgs[org]
	return o != nil && o.State == ledger.OrgActive
}

// mayGrant reports whether an organisation may register line and service keys, and give roles and call rights.
func (r *registry) mayGrant(org ledger.OrgID) bool {
	o := r.orgs[org]
	return o != nil && (o.State == ledger.OrgActive || o.Repairing)
}

// chargeWork adds the work that a transaction declares to its account's daily count.
func (f *applier) chargeWork(tx *ledger.Tx) error {
	if tx.Work == 0 {
		return nil
	}
	k := f.st.registry.signer(tx.Signers[0])
	if k == nil {
		return fmt.Errorf("%w: no organisation pays for the transaction", ErrBadEntries)
	}
	return f.addWork(workAccount(tx, k), tx.TotalWork())
}

// addWork adds work to the daily count of an organisation or a governance key.
func (f *applier) addWork(account []byte, work uint64) error {
	u, err := f.st.records.usage(account, f.head.Time.Day())
	if err != nil {
		return err
	}
	u.Work += work
	f.st.records.setUsage(account, u)
	return nil
}

// validateCall executes a contract call. It leaves the call's writes in op.writes, and its result in val.called.
func validateCall(val *validator, op *operation, c *ledger.Call) (*outcome, error) {
	h := &host{st: val.fold.st, limit: op.tx.Tx.CallWork(),
		context: contract.Context{Contract: c.Contract, Business: c.Business, Time: val.header.Time.Time()}}
	effect, refusal := val.run(h, &op.tx.Tx, c)
	if h.failure != nil {
		return nil, h.failure
	}
	if refusal != nil {
		val.called = &ledger.CallOutcome{Work: h.work, Message: refusal.Detail}
		return refuse(refusal), nil
	}
	op.Effects.Call = effect
	op.writes = make([]ledger.WriteEntry, len(h.writes))
	for i, key := range slices.Sorted(maps.Keys(h.writes)) {
		old, err := val.fold.st.records.value(c.Contract, key)
		if err != nil {
			return nil, err
		}
		op.writes[i] = ledger.WriteEntry{Call: op.at, Contract: c.Contract, Key: []byte(key), Value: h.writes[key],
			Previous: old.LogIndex, Time: val.header.Time}
	}
	val.called = &ledger.CallOutcome{Work: effect.Work, Writes: effect.Writes, Result: effect.Result}
	return nil, nil
}

// run checks a call's signers and runs its command. Its results mean nothing if h.failure is set.
func (val *validator) run(h *host, tx *ledger.Tx, c *ledger.Call) (*ledger.CallEffect, *reason.Error) {
	payer := h.st.registry.signer(tx.Signers[0])
	if tx.Work == 0 || payer == nil {
		return nil, reason.New(reason.OutOfWork, "the transaction declares no work limit")
	}
	if payer.Role == record.KeyRoleGovernance || payer.Role == record.KeyRoleAdmin {
		return nil, reason.New(reason.NotAuthorised, "only a service key can call contracts")
	}
	if h.imported(tx.Signers[0], nil) != nil { // A thief could otherwise use a revoked device's roles as a service key.
		return nil, reason.New(reason.NotASigner, "key %x belongs to an imported device", tx.Signers[0])
	}
	rec, refusal := h.open()
	if refusal != nil {
		return nil, refusal
	}
	if rec.Paused {
		return nil, reason.New(reason.ContractPaused, "%s", c.Contract)
	}
	if refusal := h.checkCallRight(tx.Signers[0], c); refusal != nil {
		return nil, refusal
	}
	submitter := h.st.registry.organisationName(payer.Owner)
	h.signers = []contract.Signer{{Kind: contract.ServiceKey, KeyID: tx.Signers[0], Organisation: submitter}}
	if c.Signed != nil {
		if refusal := val.detached(h, c, submitter); refusal != nil {
			return nil, refusal
		}
	}
	code, refusal := h.load(rec, val.facts)
	if refusal != nil {
		return nil, refusal
	}
	result, err := code.Call(h, c.Command, c.Arguments)
	if refusal := h.refusal(err); refusal != nil {
		return nil, refusal
	}
	if len(result) > contract.MaxResult {
		err := fmt.Errorf("%w: the result is larger than %d bytes", contract.ErrFailed, contract.MaxResult)
		return nil, h.refusal(err)
	}
	return &ledger.CallEffect{Version: rec.Version, Submitter: submitter, Work: h.work, Writes: uint16(len(h.writes)),
		Result: result, Events: h.events}, nil
}

// detached checks the terms and the detached signatures of a signed call, and adds the signers to the host.
func (val *validator) detached(h *host, c *ledger.Call, submitter string) *reason.Error {
	switch {
	case c.Signed.Submitter != submitter:
		return reason.New(reason.WrongSubmitter, "it was signed for %s", c.Signed.Submitter)
	case c.Signed.Expires <= val.header.Time:
		return reason.New(reason.CallExpired, "")
	}
	message := c.Message(h.st.channel.Channel)
	id := ledger.Sum(message)
	var earlier uint64
	if found, err := h.st.records.get(record.KindSignedCall, id[:], &earlier); h.failed(err) || found {
		return reason.New(reason.CallRepeated, "in entry %d", earlier)
	}
	if !h.Charge(c.SignatureWork()) {
		return h.refusal(nil)
	}
	for _, s := range c.Signed.Signatures {
		signature := s.Over(message)
		key := h.signsAs(signature.KeyID, submitter)
		if slices.ContainsFunc(h.signers, func(s contract.Signer) bool { return s.KeyID == key }) {
			return reason.New(reason.NotASigner, "key %x has signed twice", signature.KeyID)
		}
		signer, refusal := h.signer(key, c)
		if refusal != nil {
			return refusal
		}
		if !val.facts.Transaction(s.SPKI, signature) {
			return reason.New(reason.BadCallSignature, "by key %x", signature.KeyID)
		}
		h.signers = append(h.signers, signer)
	}
	return nil
}

// refusal maps the outcome of a command or query to a reason, or to nil if it succeeded.
func (h *host) refusal(err error) *reason.Error {
	if h.exhausted || errors.Is(err, contract.ErrOutOfWork) {
		return reason.New(reason.OutOfWork, "the limit is %d units", h.limit)
	}
	if err == nil {
		return nil
	}
	code := reason.ContractFailed
	message := err.Error()
	switch refusal, refused := errors.AsType[*contract.Refusal](err); {
	case refused:
		code = reason.ContractRefused + reason.Code(refusal.Code)
		message = refusal.Message
	case errors.Is(err, contract.ErrUnknownFunction):
		code = reason.UnknownCommand
	case errors.Is(err, contract.ErrBadArguments):
		code = reason.BadArguments
	}
	return &reason.Error{
		Code:   code,
		Detail: strings.ToValidUTF8(message[:min(len(message), 2*contract.MaxMessage)], ""),
	}
}

// applyCall applies the log entry of a call. It runs no contract code.
func applyCall(f *applier, op *operation, c *ledger.Call) error {
	at := op.at
	e := op.Effects.Call
	if e == nil || e.Work > f.tx.Tx.CallWork() || f.tx.Tx.Work == 0 {
		return fmt.Errorf("%w: a call without effects, or beyond its work limit", ErrBadEntries)
	}
	if c.Signed != nil {
		id := ledger.Sum(c.Message(f.st.channel.Channel))
		f.st.records.put(record.KindSignedCall, id[:], at)
	}
	if c.Business != "" {
		f.st.records.put(record.KindBusiness, record.CallKey(record.BusinessPrefix(c.Contract, c.Business), at),
			c.Command)
	}
	if len(e.Events) > 0 {
		f.st.records.put(record.KindBusiness, record.CallKey(record.EventsPrefix(c.Contract), at), c.Command)
	}
	return nil
}

// value returns the record of a contract's key. It is the zero record if the key was never written.
func (l *layer) value(name, key string) (v record.Value, err error) {
	_, err = l.get(record.KindValue, record.ContractKey(name, []byte(key)), &v)
	return v, err
}

// write applies a write entry. That entry gets the status good, and the key's previous entry is revoked.
func (f *applier) write(w *ledger.WriteEntry, at uint64) error {
	f.st.records.put(record.KindValue, record.ContractKey(w.Contract, w.Key),
		record.Value{LogIndex: at, Value: w.Value})
	runs := []ledger.Run{{First: at, Count: 1, Status: ledger.Good}}
	if w.Previous != 0 {
		runs = append(runs, ledger.Run{First: w.Previous, Count: 1, Status: ledger.Revoked})
	}
	f.st.records.changed(runs, at)
	for _, r := range runs {
		f.dirty[r.First/ledger.ChunkEntries] = true
		if err := f.st.records.setStatus(r.First, r.Status); err != nil {
			return err
		}
	}
	return nil
}

// awaitedWrites describes the write entries of the last call that have not been read yet.
type awaitedWrites struct {
	count    uint16
	call     uint64
	contract string
	after    []byte // the key of the previous write
}

// awaitWrites checks that an operation's entry and its transaction's entry announce the same number of writes.
func (r *reader) awaitWrites(l *ledger.OpEntry, x *Examined, at uint64) error {
	r.writes = awaitedWrites{call: at}
	if c, ok := x.Args.(*ledger.Call); ok {
		r.writes.count = l.Effects.Call.Writes
		r.writes.contract = c.Contract
	} else if l.Effects.Call != nil {
		return errors.New("only a call has the effects of a call")
	}
	if r.writes.count != r.txEntry.WritesOf(int(l.Position)) {
		return errors.New("the transaction announces another number of writes")
	}
	return nil
}

// written checks and applies a write entry from an untrusted source.
func (r *reader) written(w *ledger.WriteEntry, raw []byte) error {
	at := r.st.Size()
	want := &r.writes
	old, err := r.st.records.value(w.Contract, string(w.Key))
	if err != nil {
		return err
	}
	if want.count == 0 || w.Call != want.call || w.Contract != want.contract || w.Time != r.head.Time ||
		bytes.Compare(w.Key, want.after) <= 0 || w.Previous != old.LogIndex {
		return fmt.Errorf("%w: entry %d: the write is out of place", ErrBadEntries, at)
	}
	want.count--
	want.after = w.Key
	if err := r.write(w, at); err != nil {
		return err
	}
	r.append(raw)
	return nil
}

// writeCounts returns the value of TxEntry.Writes for a transaction's results.
func writeCounts(verdicts []ledger.Verdict) (counts []uint16) {
	for i, v := range verdicts {
		if v.Call != nil && v.Call.Writes > 0 {
			if counts == nil {
				counts = make([]uint16, len(verdicts))
			}
			counts[i] = v.Call.Writes
		}
	}
	return counts
}
