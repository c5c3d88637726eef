package batch

import (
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
// before the admins' keys sign them. A board that is stopped already counts as done, so a recall can be repeated after
// an interruption.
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
	err = r.report(ctx, sink, func(b *recalled) (res Result) {
		switch {
		case len(r.revocations(b)) == 0:
			return r.result(b)
		case b.state.SuspendedByQuorum && r.reason != ledger.KeyCompromise:
			return Result{Code: reason.HigherAuthority, Detail: "a quorum has suspended it"}
		case !b.state.Known && !b.state.RevokedInAdvance:
			res.Code, res.Detail = left.take(true)
		}
		if res.Code == reason.Accepted {
			res.Detail = remark(&b.state)
		}
		return res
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
		b.state.Unrevoked = slices.DeleteFunc(b.state.Unrevoked, func(c wire.UnrevokedCertificate) bool {
			return ending[c.Batch]
		})
		return r.result(b)
	})
}

// StoppedEarlier reports whether the recall has found a published device stopped already.
// See [client.Registry.OpenReworks].
func (r *Recall) StoppedEarlier() bool {
	return slices.ContainsFunc(r.boards, func(b recalled) bool {
		return b.state.Known && !b.state.Unclaimed && b.state.Stopped() && b.logIndex == 0
	})
}

// UnpublishedOfCA returns the number of boards whose certificate is from a CA, and is not published. The ledger does
// not know their serial numbers, so no CRL can list them.
func (r *Recall) UnpublishedOfCA() (n int) {
	for _, b := range r.boards {
		if b.query.TBS != (ledger.Hash{}) && !b.state.Published {
			n++
		}
	}
	return n
}

// read reads the state of all boards.
func (r *Recall) read(ctx context.Context, at uint64) error {
	work := func(ctx context.Context, part []recalled) (struct{}, error) {
		queries := make([]client.KeyQuery, len(part))
		for i := range part {
			queries[i] = part[i].query
		}
		states, err := r.Keys.Read(ctx, queries, at)
		if err != nil {
			return struct{}{}, fmt.Errorf("reading the state of the devices: %w", err)
		}
		for i, state := range states {
			part[i].state = state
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

// revocations returns the operations that a board still needs.
func (r *Recall) revocations(b *recalled) (bodies [][]byte) {
	s, compromise := &b.state, r.reason == ledger.KeyCompromise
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

// operations returns the operations that the boards still need, each once.
func (r *Recall) operations() (bodies [][]byte) {
	seen := map[string]bool{}
	for i := range r.boards {
		for _, body := range r.revocations(&r.boards[i]) {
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
	transactions := slices.Chunk(bodies, ledger.OperationsFor(len(admins)))
	err = pipeline(ctx, inFlight, transactions, work, func(result ledger.Result) error {
		at = max(at, result.LogIndex)
		for _, v := range result.Verdicts {
			verdicts[string(bodies[next])] = v
			next++
			if v.Code == reason.Accepted {
				r.Final++
			}
		}
		return nil
	})
	return at, err
}

// noteVerdicts notes what the ledger has said about the operations for a board.
func (r *Recall) noteVerdicts(b *recalled, verdicts map[string]ledger.Verdict) {
	bodies := r.revocations(b)
	b.query.Revoked = b.state.Stopped() || len(bodies) > 0
	for _, body := range bodies {
		v := verdicts[string(body)]
		if v.Code == reason.Accepted {
			b.logIndex = v.LogIndex
			continue
		}
		b.query.Revoked = false
		if v.Code != reason.AlreadyRevoked {
			b.refusal = v.Code
		}
	}
}

// result returns the result for a board in its present state.
func (r *Recall) result(b *recalled) Result {
	s := &b.state
	done := s.Stopped() && (r.reason != ledger.KeyCompromise || s.Compromised)
	switch {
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
