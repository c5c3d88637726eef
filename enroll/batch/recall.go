package batch

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/describe"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/wire"
	"github.com/quorate-pki/quorate/reason"
)

// maxRounds is how often a recall sends revocations. A device that gets another key or certificate while the recall
// runs needs another round.
const maxRounds = 4

// A Recall stops boards, or checks that they are stopped. A result is accepted only if [client.KeyState.Stopped] holds
// for the board, or will hold after the planned operations.
type Recall struct {
	Keys  *client.KeyReader
	Final int // the number of revocations that the ledger has accepted so far

	from   *Boards
	reason uint64
	boards []recalled
}

// recalled is what a recall knows about a board.
type recalled struct {
	*board
	state    client.KeyState
	logIndex uint64      // of its last accepted revocation
	refusal  reason.Code // of its last refused one
	// confirmed says that this recall has revoked the board or kept it stopped, so that no earlier approval counts.
	confirmed bool
}

// NewRecall returns the recall of some boards, for a reason of RFC 5280 section 5.3.1.
func NewRecall(boards *Boards, why uint64) *Recall {
	r := &Recall{Keys: boards.client.KeyReader(), from: boards, reason: why, boards: make([]recalled, len(boards.list))}
	for i := range r.boards {
		r.boards[i].board = &boards.list[i]
	}
	return r
}

// Run stops the boards, reads their state afterwards, and reports each to sink. It passes the operations to approve
// before the admins' keys sign them. A board that is stopped already is kept stopped, see [ledger.KeepStopped], so a
// recall can be repeated after an interruption.
func (r *Recall) Run(ctx context.Context, admins []ledger.Signer, approve func([][]byte) error, sink Sink) error {
	if err := r.read(ctx, 0); err != nil {
		return err
	}
	verdicts := map[string]ledger.Verdict{} // by operation
	for range maxRounds {
		bodies := slices.DeleteFunc(r.operations(), func(body []byte) bool {
			_, sent := verdicts[string(body)]
			return sent
		})
		if len(bodies) == 0 {
			break
		}
		if err := approve(bodies); err != nil {
			return err
		}
		at, err := r.send(ctx, bodies, admins, verdicts)
		if err != nil {
			return err
		}
		for i := range r.boards {
			r.noteVerdicts(&r.boards[i], verdicts)
		}
		if err := r.read(ctx, at); err != nil {
			return err
		}
	}
	return r.report(ctx, sink, r.result)
}

// Plan returns the operations with which Run would begin, and reports to sink what they would do to each board.
func (r *Recall) Plan(ctx context.Context, sink Sink) ([][]byte, error) {
	if err := r.read(ctx, 0); err != nil {
		return nil, err
	}
	left, err := readOwnerQuotas(ctx, r.from.client, r.from.owner, time.Now())
	if err != nil {
		return nil, err
	}
	// The keys come first in the operations, so they get the quota first.
	short := map[*recalled]Result{}
	take := func(b *recalled) {
		if code, detail := left.take(true); code != reason.Accepted {
			short[b] = Result{Code: code, Detail: detail}
		}
	}
	for i := range r.boards {
		if b := &r.boards[i]; !b.state.Known && !b.state.RevokedInAdvance {
			take(b)
		}
	}
	for i := range r.boards {
		for range r.listings(&r.boards[i]) {
			take(&r.boards[i])
		}
	}
	err = r.report(ctx, sink, func(b *recalled) Result {
		if res, refused := short[b]; refused {
			return res
		}
		switch {
		case len(r.revocations(b)) == 0 && len(r.listings(b)) == 0:
			return r.result(b)
		case b.state.SuspendedByQuorum && r.reason != ledger.KeyCompromise:
			return Result{Code: reason.HigherAuthority, Detail: "a quorum has suspended it"}
		}
		return Result{Detail: remark(&b.state)}
	})
	if err != nil {
		return nil, err
	}
	return r.operations(), nil
}

// Check reports to sink whether each board is stopped in the logs that include the index at. It counts the certificates
// of the planned batches as revoked.
//
// It revokes nothing, because the holder of the line key can copy the certificates of good devices into a file.
func (r *Recall) Check(ctx context.Context, at uint64, planned []ledger.BatchID, sink Sink) error {
	if err := r.read(ctx, at); err != nil {
		return err
	}
	ending := map[string]bool{}
	for _, id := range planned {
		ending[id.String()] = true
	}
	return r.report(ctx, sink, func(b *recalled) Result {
		b.confirmed = !b.state.Stopped() // The planned revocation stops it, or nothing does.
		b.state.Unrevoked = slices.DeleteFunc(b.state.Unrevoked, func(c wire.UnrevokedCertificate) bool {
			return ending[c.Batch]
		})
		return r.result(b)
	})
}

// AssumeRevoked says that the caller has verified the revocation of every board's certificate, so that the nodes need
// not prove each of them. They must still prove whatever they disagree about.
func (r *Recall) AssumeRevoked() {
	for i := range r.boards {
		r.boards[i].query.Revoked = true
	}
}

// StoppedBefore returns a [ledger.KeepStopped] for each board that [Recall.Check] has found stopped, and that no entry
// has revoked since a log index.
func (r *Recall) StoppedBefore(index uint64) [][]byte {
	return r.collect(func(b *recalled) [][]byte {
		if b.state.LastRevocation >= index {
			return nil
		}
		return r.keeping(b)
	})
}

// KeepStopped submits the operations of [Recall.StoppedBefore], and fails unless the ledger accepts them all.
func (r *Recall) KeepStopped(ctx context.Context, index uint64, admins []ledger.Signer) error {
	bodies := r.StoppedBefore(index)
	verdicts := map[string]ledger.Verdict{}
	if _, err := r.send(ctx, bodies, admins, verdicts); err != nil {
		return err
	}
	for i := range r.boards {
		b := &r.boards[i]
		if v, sent := verdicts[string(b.state.KeepStopped())]; sent && v.Code != reason.Accepted {
			return reason.New(v.Code, "keeping the device with key %x stopped", b.state.Current)
		}
	}
	return nil
}

// read reads the state of all boards.
func (r *Recall) read(ctx context.Context, at uint64) error {
	work := func(ctx context.Context, part []recalled) (struct{}, error) {
		queries := make([]client.KeyQuery, len(part))
		for i := range part {
			queries[i] = part[i].query
		}
		answeredBy := map[*issuedCertificate]int{} // the index of its query
		for i, b := range part {
			for j := range b.issued {
				c := &b.issued[j]
				answeredBy[c] = i
				if c.tbs != b.query.TBS {
					answeredBy[c] = len(queries)
					further := b.query
					further.TBS = c.tbs
					queries = append(queries, further)
				}
			}
		}
		states, err := r.Keys.Read(ctx, queries, at)
		if err != nil {
			return struct{}{}, fmt.Errorf("reading the state of the devices: %w", err)
		}
		for i := range part {
			part[i].state = states[i]
		}
		for c, i := range answeredBy {
			c.note(&states[i])
		}
		return struct{}{}, nil
	}
	return pipeline(ctx, inFlight, slices.Chunk(r.boards, wire.MaxKeys), work, func(struct{}) error { return nil })
}

// sharesKey reports whether the board's key has claimed another device, which the admins have not named.
func (b *recalled) sharesKey() bool {
	s := &b.state
	return s.Known && !s.Unclaimed && !s.Published && b.device != (ledger.Hash{}) && s.Device != b.device
}

// revocations returns the operations that stop a board.
func (r *Recall) revocations(b *recalled) (bodies [][]byte) {
	s := &b.state
	compromise := r.reason == ledger.KeyCompromise
	change := ledger.StatusChange{Action: ledger.Revoke, Scope: ledger.ScopeKey, Target: s.Current, Reason: r.reason}
	switch {
	case s.Reworked, b.sharesKey():
		return nil
	case s.Stopped() && (!compromise || s.Compromised):
		return nil
	case !s.Known: // To revoke only the certificate would leave the board free to get another.
		return [][]byte{ledger.EncodeBody(ledger.OpAdvanceStatus, ledger.AdvanceStatus{
			Owner: b.query.Owner, Action: ledger.Revoke, Scope: ledger.ScopeKey, Target: b.query.Key, Reason: r.reason,
		})}
	case compromise, s.Unclaimed:
		return [][]byte{ledger.EncodeBody(ledger.OpStatus, change)}
	}
	change.Scope = ledger.ScopeCertificate
	for _, c := range s.Unrevoked {
		change.LogIndex = &c.LogIndex
		bodies = append(bodies, ledger.EncodeBody(ledger.OpStatus, change))
	}
	return bodies
}

// listings returns the operations that put a board's unpublished certificates on the CRLs of their CAs.
func (r *Recall) listings(b *recalled) (bodies [][]byte) {
	if (b.state.Reworked || b.sharesKey()) && !b.state.Stopped() {
		return nil
	}
	for _, c := range b.issued {
		if c.listing == nil {
			continue
		}
		bodies = append(bodies, ledger.EncodeBody(ledger.OpAdvanceStatus, ledger.AdvanceStatus{
			Owner:   b.query.Owner,
			Action:  ledger.Revoke,
			Scope:   ledger.ScopeCertificate,
			Target:  c.tbs,
			Reason:  r.reason,
			Listing: c.listing,
		}))
	}
	return bodies
}

// keeping returns the operation for a board that something else has stopped, if it needs one.
func (r *Recall) keeping(b *recalled) [][]byte {
	if b.confirmed {
		return nil
	}
	body := b.state.KeepStopped()
	if body == nil || len(r.revocations(b)) > 0 {
		return nil
	}
	return [][]byte{body}
}

// operations returns the operations that the boards still need, the most urgent first.
func (r *Recall) operations() [][]byte {
	var published, inAdvance [][]byte
	for _, body := range r.collect(r.revocations) {
		if ledger.Announces(body, ledger.OpStatus) {
			published = append(published, body)
		} else {
			inAdvance = append(inAdvance, body)
		}
	}
	return slices.Concat(published, inAdvance, r.collect(r.listings), r.collect(r.keeping))
}

// collect returns the operations that a function has for the boards, each once.
func (r *Recall) collect(operationsOf func(*recalled) [][]byte) (bodies [][]byte) {
	seen := map[string]bool{}
	for i := range r.boards {
		for _, body := range operationsOf(&r.boards[i]) {
			if !seen[string(body)] {
				seen[string(body)] = true
				bodies = append(bodies, body)
			}
		}
	}
	return bodies
}

// send submits operations, and adds their verified verdicts to a map. It returns the last transaction's log index.
func (r *Recall) send(
	ctx context.Context, bodies [][]byte, admins []ledger.Signer, verdicts map[string]ledger.Verdict,
) (at uint64, err error) {
	work := func(ctx context.Context, part [][]byte) (ledger.Result, error) {
		return r.from.client.Operate(ctx, part, ledger.EachAlone, time.Now(), admins...)
	}
	next := 0
	note := func(result ledger.Result) error {
		at = max(at, result.LogIndex)
		for _, v := range result.Verdicts {
			verdicts[string(bodies[next])] = v
			next++
			if v.Code == reason.Accepted {
				r.Final++
			}
		}
		return nil
	}
	// Each kind of operation has its own transactions, because only those with nothing but revocations of published
	// certificates get through when the admins' allowance is used up.
	for next < len(bodies) {
		kind, _, err := ledger.ParseBody(bodies[next])
		if err != nil {
			return at, err
		}
		end := next + 1
		for end < len(bodies) && ledger.Announces(bodies[end], kind) {
			end++
		}
		transactions := slices.Chunk(bodies[next:end], ledger.OperationsFor(len(admins)))
		if err := pipeline(ctx, inFlight, transactions, work, note); err != nil {
			return at, err
		}
	}
	return at, nil
}

// noteVerdicts notes what the ledger has said about the operations for a board.
func (r *Recall) noteVerdicts(b *recalled, verdicts map[string]ledger.Verdict) {
	for _, body := range r.keeping(b) {
		b.refusal = verdicts[string(body)].Code
		b.confirmed = b.refusal == reason.Accepted
	}
	for _, body := range r.listings(b) {
		b.note(verdicts[string(body)])
	}
	bodies := r.revocations(b)
	b.query.Revoked = b.state.Stopped() || len(bodies) > 0
	for _, body := range bodies {
		v := verdicts[string(body)]
		b.note(v)
		if v.Code == reason.Accepted {
			b.confirmed = true
		} else {
			b.query.Revoked = false
		}
	}
}

func (b *recalled) note(v ledger.Verdict) {
	switch v.Code {
	case reason.Accepted:
		b.logIndex = v.LogIndex
	case reason.AlreadyRevoked:
	default:
		b.refusal = v.Code
	}
}

// result returns the result for a board in its present state.
func (r *Recall) result(b *recalled) Result {
	s := &b.state
	done := s.Stopped() && (r.reason != ledger.KeyCompromise || s.Compromised)
	switch {
	case done && len(r.listings(b)) > 0:
		return Result{
			Code:   cmp.Or(b.refusal, reason.DeviceNotStopped),
			Detail: "its key is revoked, but no CRL lists its unpublished certificate",
		}
	case done && b.refusal != reason.Accepted && len(r.keeping(b)) > 0:
		return Result{Code: b.refusal, Detail: "it is stopped, but an earlier approval can still bring it back"}
	case done && b.logIndex == 0:
		return Result{Detail: "already revoked"}
	case done:
		return Result{LogIndex: b.logIndex, Detail: remark(s)}
	case b.sharesKey():
		return Result{Code: reason.KeyOfAnotherDevice}
	case s.Reworked:
		return Result{Code: reason.DeviceReworked, Detail: fmt.Sprintf("it now has key %x", s.Current)}
	case b.refusal != reason.Accepted:
		return Result{Code: b.refusal}
	case s.Stopped():
		return Result{Code: reason.DeviceNotStopped, Detail: "its key is not blocklisted as compromised"}
	}
	return Result{Code: reason.DeviceNotStopped, Detail: "it " + describe.NotStopped(s)}
}

// remark says what is unusual about the revocation of a board, or returns "".
func remark(s *client.KeyState) string {
	switch {
	case !s.Known, s.Unclaimed:
		return "it has claimed no serial, so its key is revoked for ever, and its serial stays free"
	case s.Rekeyed:
		return fmt.Sprintf("it has changed to key %x", s.Current)
	}
	return ""
}

// report passes the result of each board to sink, and then the selected serials that no batch has.
func (r *Recall) report(ctx context.Context, sink Sink, resultOf func(*recalled) Result) error {
	for part := range slices.Chunk(r.boards, wire.MaxKeys) {
		results := make([]Result, len(part))
		for i := range part {
			results[i] = resultOf(&part[i])
			results[i].Serial = part[i].serial
			if results[i].Code == reason.Accepted && part[i].state.Independent {
				results[i].Warning = "it " + describe.Independent
			}
		}
		if err := r.nameDevices(ctx, part, results); err != nil {
			return err
		}
		if err := sink.all(results); err != nil {
			return err
		}
	}
	if err := sink.all(r.from.unreadable); err != nil {
		return err
	}
	return r.from.only.reportMissing(sink)
}

// nameDevices completes the results that must name a published device.
func (r *Recall) nameDevices(ctx context.Context, boards []recalled, results []Result) error {
	var ids []ledger.Hash
	var about []*Result
	for i, b := range boards {
		res := &results[i]
		switch {
		case b.serial == "" && res.Code == reason.Accepted && res.Warning == "":
		case b.serial == "", res.Code == reason.KeyOfAnotherDevice:
			ids = append(ids, b.state.Current)
			about = append(about, res)
		case res.Code == reason.Accepted && (!b.state.Known || b.state.Unclaimed || b.sharesKey()):
			// Another key may have the board's serial, and another organisation may have its key.
			ids = append(ids, b.device, b.query.Key)
			about = append(about, res, res)
		}
	}
	devices, err := lookUp(ctx, r.from.client, ids)
	if err != nil {
		return err
	}
	for i, d := range devices {
		res := about[i]
		switch {
		case d == nil:
		case res.Serial == "":
			res.Serial = certifiedName(d)
		case res.Code == reason.KeyOfAnotherDevice:
			res.Detail = fmt.Sprintf("the board can pass as %s; recall that device too", certifiedName(d))
		case d.Status != ledger.Revoked:
			res.Warning = fmt.Sprintf("the board is not the published device %s/%s, which stays %s with key %x",
				d.Vendor, certifiedName(d), d.Status, d.KeyID)
		}
	}
	return nil
}

// certifiedName returns a device's serial on the ledger, or else its instance id.
func certifiedName(d *client.Device) string {
	if d.Serial != "" {
		return d.Serial
	}
	return certifiedSerial(d.Certificates[0].DER, "")
}
