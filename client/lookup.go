package client

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"slices"
	"sync/atomic"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/internal/failover"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/ledger/wire"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify"
)

// LookupResult is the result of looking up one certificate. Found is its verified publication, or nil.
type LookupResult struct {
	Found  *Found
	Absent []string // names of the members that attest that it is not published
	Needed int      // attestations required: f+1 of the current members, or of the trust policy's if Absent is empty
	Doubt  error    // why the last invalid attestation was rejected
	// why the certificate does not parse or its last receipt failed; ErrNoNode if that node did not answer
	Err error
}

// Unknown reports whether enough members attest that the certificate is not published, so that at least one of them is
// honest.
func (p *LookupResult) Unknown() bool { return p.Found == nil && len(p.Absent) >= p.Needed }

// A nodeResult is what one node showed about a certificate. One of its fields is set.
type nodeResult struct {
	found      *Found
	absent     *absenceStatement
	doubt, err error // see LookupResult
}

// add merges one node's result. If the member set changes during a lookup, the higher threshold applies.
func (p *LookupResult) add(r *nodeResult) {
	switch {
	case r.doubt != nil:
		p.Doubt = r.doubt
	case r.absent == nil:
		p.Found = r.found
		p.Err = r.err
	default:
		needed := r.absent.set.Policy(0).F() + 1
		if len(p.Absent) == 0 {
			p.Needed = needed
		}
		p.Needed = max(p.Needed, needed)
		if member := r.absent.Member.Name; !slices.Contains(p.Absent, member) {
			p.Absent = append(p.Absent, member)
		}
	}
}

// Lookup finds where DER certificates are published, and returns the results in the same order. The list must not
// contain duplicates.
//
// One valid receipt from any node proves a publication. Absence cannot be proved, so Lookup asks nodes until f+1
// members have signed that the certificate is not published, each at an epoch for which fresh returns nil. With fewer
// signatures, the [LookupResult] is neither found nor unknown.
//
// Lookup returns [ErrNoNode] if no node answered.
func (c *Client) Lookup(ctx context.Context, ders [][]byte, fresh func(*verify.Epoch) error) ([]LookupResult, error) {
	out := make([]LookupResult, len(ders))
	names := make([]ledger.CertificateName, len(ders))
	var pending []int
	for i, der := range ders {
		out[i].Needed = c.Trust().Policy().F() + 1
		cert, err := profile.Read(der)
		if err != nil {
			out[i].Err = err
			continue
		}
		names[i] = ledger.CertificateName{Key: ledger.Sum(cert.SPKI), Certificate: ledger.Sum(der)}
		pending = append(pending, i)
	}
	if len(pending) == 0 {
		return out, nil
	}
	answered := false
	var failure error
	for part := range slices.Chunk(pending, ledger.MaxOperations) {
		if err := lookupPart(ctx, c, nodeLookup{ders: ders, names: names, fresh: fresh}, part, out); err != nil {
			failure = err
		} else {
			answered = true
		}
	}
	if !answered {
		return nil, translate(orNoNode(failure))
	}
	return out, nil
}

// lookupPart looks up the certificates with the given indexes, and merges the nodes' answers into out. It fails if no
// node answers.
func lookupPart(ctx context.Context, c *Client, query nodeLookup, which []int, out []LookupResult) (failure error) {
	var pending atomic.Pointer[[]int]
	pending.Store(&which)
	answered := false
	var notAllowed error
	for a := range failover.Ask(ctx, c.transport.nodes,
		0, func(ctx context.Context, node int) (map[int]*nodeResult, error) {
			one := query
			one.c = c.with(c.transport.url(node))
			one.out = map[int]*nodeResult{}
			return one.out, one.lookup(ctx, *pending.Load())
		}) {
		if a.Err != nil {
			failure = moreInformative(failure, a.Err)
			if errors.Is(a.Err, ErrNotAllowed) {
				notAllowed = a.Err
			}
			continue
		}
		answered = true
		var left []int
		for _, i := range *pending.Load() {
			out[i].add(a.Value[i])
			if out[i].Found == nil && !out[i].Unknown() {
				left = append(left, i)
			}
		}
		if len(left) == 0 {
			c.transport.nodes.Prefer(a.Node)
			break
		}
		pending.Store(&left)
	}
	if answered {
		return nil
	}
	return withNotAllowed(failure, notAllowed)
}

// LookupAgain is like [Client.Lookup], but retries for up to Config.Wait while the nodes are busy.
func (c *Client) LookupAgain(
	ctx context.Context, ders [][]byte, fresh func(*verify.Epoch) error,
) (out []LookupResult, err error) {
	err = c.transport.retryBusy(ctx, c.cfg.Wait, func() error {
		if out, err = c.Lookup(ctx, ders, fresh); err != nil {
			return err
		}
		for _, p := range out {
			if busy := translate(p.Err); p.Found == nil && errors.Is(busy, ledger.ErrBusy) {
				return busy
			}
		}
		return nil
	})
	if out != nil {
		return out, nil // Place.Err reports the lookups that were still busy
	}
	return nil, err
}

// nodeLookup is the state of a lookup at one node.
type nodeLookup struct {
	c     *Client // uses only this node, also for member sets, so that a stale or dishonest node affects no other
	ders  [][]byte
	names []ledger.CertificateName
	out   map[int]*nodeResult // by index in ders
	fresh func(*verify.Epoch) error
}

func (a *nodeLookup) post(ctx context.Context, path string, q, answer any) error {
	body, err := json.Marshal(q)
	if err != nil {
		return err
	}
	raw, err := a.c.transport.send(ctx, a.c.cfg.Nodes[0], request{
		method:      http.MethodPost,
		path:        a.c.transport.v1("%s", path),
		contentType: "application/json",
		body:        body,
	})
	if err != nil {
		return err
	}
	if err := json.Unmarshal(raw, answer); err != nil {
		return untrusted("%s: %v", path, err)
	}
	return nil
}

// lookup looks up the certificates with the given indexes. It returns an error if the lookup request fails, and records
// invalid proofs in each certificate's nodeResult.
func (a *nodeLookup) lookup(ctx context.Context, which []int) error {
	q := wire.Certificates{MinTreeSize: a.c.minSize} // a node that is behind waits
	for _, i := range which {
		q.Certificates = append(q.Certificates, wire.Name(a.names[i]))
		a.out[i] = new(nodeResult)
	}
	var got wire.CertificateIndexes
	if err := a.post(ctx, "/certificates", q, &got); err != nil {
		return err
	}
	if len(got.LogIndexes) != len(which) {
		return untrusted("asked for %d certificates, got %d", len(which), len(got.LogIndexes))
	}
	var absent []int
	at := map[uint64]int{}
	for k, i := range which {
		switch index := got.LogIndexes[k]; {
		case index == nil:
			absent = append(absent, i)
		default:
			at[*index] = i // if two certificates get the same index, at most one is verified
			a.out[i].err = untrusted("no proof that it is at log index %d", *index)
		}
	}
	if err := a.prove(ctx, at); err != nil {
		for _, i := range at {
			a.out[i].err = orNoNode(err)
		}
	}
	if len(absent) > 0 {
		a.absent(ctx, absent, got)
	}
	return nil
}

// prove fetches and verifies receipts. The map at gives the certificate for each log index. It splits the request if
// the response would be too large.
func (a *nodeLookup) prove(ctx context.Context, at map[uint64]int) error {
	if len(at) == 0 {
		return nil
	}
	var indexes []uint64
	for index := range at {
		indexes = append(indexes, index)
	}
	slices.Sort(indexes)
	var got wire.Receipts
	err := a.post(ctx, "/receipts", wire.LogIndexes{LogIndexes: indexes}, &got)
	if code, _ := reason.CodeOf(err); code == reason.TooLarge && len(indexes) > 1 {
		for half := range slices.Chunk(indexes, (len(indexes)+1)/2) {
			part := map[uint64]int{}
			for _, index := range half {
				part[index] = at[index]
			}
			if err := a.prove(ctx, part); err != nil {
				return err
			}
		}
		return nil
	}
	if err != nil {
		return err
	}
	if len(got.Receipts) != len(indexes) {
		return untrusted("asked for %d receipts, got %d", len(indexes), len(got.Receipts))
	}
	trust := tlog.CachingVerifier(a.c.Following(ctx))
	for k, index := range indexes {
		i := at[index]
		a.out[i].found, a.out[i].err = check(trust, []byte(got.Receipts[k]), index, a.ders[i])
	}
	return nil
}

// absent verifies and records the member's statement that certificates are not published.
func (a *nodeLookup) absent(ctx context.Context, which []int, got wire.CertificateIndexes) {
	statement, err := a.absence(ctx, got)
	for _, i := range which {
		switch {
		case err != nil:
			a.out[i].doubt = err
		case !statement.Contains(a.names[i]):
			a.out[i].doubt = untrusted("the absence statement of %s does not cover this certificate",
				statement.Member.Name)
		default:
			a.out[i].absent = statement
		}
	}
}

// absenceStatement is a member's verified absence statement.
type absenceStatement struct {
	*verify.Absent
	epoch *verify.Epoch     // the epoch that it refers to
	set   *ledger.MemberSet // the member set at that epoch
}

func (a *nodeLookup) absence(ctx context.Context, got wire.CertificateIndexes) (*absenceStatement, error) {
	if len(got.Absence) == 0 {
		return nil, reason.New(reason.BadAbsence, "the node signed nothing, so it may be a replica; ask members' nodes")
	}
	epoch, err := verify.LastEpoch(a.c.Following(ctx), []byte(got.Epoch))
	if err != nil {
		return nil, err
	}
	if epoch.Size < a.c.minSize {
		return nil, reason.New(reason.Stale, "the epoch covers %d entries, but the log has at least %d",
			epoch.Size, a.c.minSize)
	}
	if err := a.fresh(epoch); err != nil {
		return nil, err
	}
	set, err := a.c.Members().ofEpoch(ctx, epoch)
	if err != nil {
		return nil, err
	}
	statement, err := verify.Absence(epoch, set, got.Absence)
	if err != nil {
		return nil, err
	}
	return &absenceStatement{statement, epoch, set}, nil
}
