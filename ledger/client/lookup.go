package client

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/quorate-pki/quorate/ca/profile"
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
	Err    error    // why the certificate does not parse or its last receipt failed; ErrNoNode if that node did not answer
}

// Unknown reports whether enough members attest that the certificate is not published, so that at least one of them is
// honest.
func (p *LookupResult) Unknown() bool { return p.Found == nil && len(p.Absent) >= p.Needed }

// addAbsence records a member's absence statement. If the member set changes during a lookup, the higher threshold
// applies.
func (p *LookupResult) addAbsence(member string, of *ledger.MemberSet) {
	needed := of.Policy(0).F() + 1
	if len(p.Absent) == 0 {
		p.Needed = needed
	}
	p.Needed = max(p.Needed, needed)
	if !slices.Contains(p.Absent, member) {
		p.Absent = append(p.Absent, member)
	}
}

// Lookup finds where DER certificates are published, and returns the results in the same order. The list must not
// contain duplicates.
//
// One valid receipt from any node proves a publication. Absence cannot be proved, so Lookup asks nodes until f+1
// members have signed that the certificate is not published, each at an epoch for which fresh returns nil. With fewer
// signatures, the [LookupResult] is neither found nor unknown.
//
// Lookup skips a node that exceeds Config.Patience, and returns to it only if the other answers are not enough. It
// returns [ErrNoNode] if no node answered.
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
	answered, last := false, error(nil)
	turns, patience := c.inTurn(), c.cfg.Patience
	if len(turns) == 1 {
		patience = 0
	}
	for len(turns) > 0 {
		var slow []int // nodes that exceeded Config.Patience
		for _, at := range turns {
			one, err := c.only(c.cfg.Nodes[at])
			if err != nil {
				return nil, err
			}
			a := nodeLookup{c: one, ders: ders, names: names, out: out, fresh: fresh, patience: patience}
			for part := range slices.Chunk(pending, ledger.MaxOperations) {
				if err := a.lookup(ctx, part); err == nil {
					answered = true
				} else {
					last = err
				}
				if a.slow {
					break
				}
			}
			pending = slices.DeleteFunc(pending, func(i int) bool { return out[i].Found != nil || out[i].Unknown() })
			if len(pending) == 0 {
				c.last.Store(int64(at))
				return out, nil
			}
			if a.slow {
				slow = append(slow, at)
			}
		}
		turns, patience = slow, 0
	}
	if answered {
		return out, nil
	}
	if _, ok := reason.CodeOf(last); ok {
		return nil, translate(last)
	}
	return nil, fmt.Errorf("%w: %w", ErrNoNode, last)
}

// LookupAgain is like [Client.Lookup], but retries for up to Config.Wait while the nodes are busy.
func (c *Client) LookupAgain(ctx context.Context, ders [][]byte, fresh func(*verify.Epoch) error) (out []LookupResult, err error) {
	err = c.retryBusy(ctx, c.cfg.Wait, func() error {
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

// inTurn returns the indexes of the nodes, starting with the last that answered.
func (c *Client) inTurn() (out []int) {
	first, n := int(c.last.Load()), len(c.cfg.Nodes)
	for i := range n {
		out = append(out, (first+i)%n)
	}
	return out
}

// nodeLookup is the state of a lookup at one node.
type nodeLookup struct {
	c     *Client // uses only this node, also for member sets, so that a stale or dishonest node affects no other
	ders  [][]byte
	names []ledger.CertificateName
	out   []LookupResult
	fresh func(*verify.Epoch) error

	patience time.Duration // timeout per request; 0 leaves only the HTTP timeout
	slow     bool          // a request exceeded that timeout
}

func (a *nodeLookup) post(ctx context.Context, path string, q, answer any) error {
	return a.withTimeout(ctx, func(ctx context.Context) error { return a.send(ctx, path, q, answer) })
}

func (a *nodeLookup) withTimeout(ctx context.Context, ask func(context.Context) error) error {
	if a.patience == 0 {
		return ask(ctx)
	}
	own, cancel := context.WithTimeout(ctx, a.patience)
	defer cancel()
	err := ask(own)
	a.slow = a.slow || err != nil && own.Err() != nil && ctx.Err() == nil
	return err
}

func (a *nodeLookup) send(ctx context.Context, path string, q, answer any) error {
	body, err := json.Marshal(q)
	if err != nil {
		return err
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, a.c.cfg.Nodes[0]+a.c.v1("%s", path), bytes.NewReader(body))
	if err != nil {
		return err
	}
	req.Header.Set("Content-Type", "application/json")
	raw, err := a.c.send(req)
	if err != nil {
		return err
	}
	if err := json.Unmarshal(raw, answer); err != nil {
		return untrusted("%s: %v", path, err)
	}
	return nil
}

// lookup looks up the certificates with the given indexes. It returns an error if the lookup request fails, and records
// invalid proofs in each certificate's LookupResult.
func (a *nodeLookup) lookup(ctx context.Context, which []int) error {
	q := wire.Certificates{Least: a.c.minSize} // a node that is behind waits
	for _, i := range which {
		q.Certificates = append(q.Certificates, wire.Name(a.names[i]))
	}
	var got wire.Places
	if err := a.post(ctx, "/certificates", q, &got); err != nil {
		return err
	}
	if len(got.Leaves) != len(which) {
		return untrusted("asked for %d certificates, got %d", len(which), len(got.Leaves))
	}
	var absent []int
	at := map[uint64]int{}
	for k, i := range which {
		switch leaf := got.Leaves[k]; {
		case leaf == nil:
			absent = append(absent, i)
		default:
			at[*leaf] = i // if two certificates get the same index, at most one is verified
			a.out[i].Err = untrusted("no proof that it is at log index %d", *leaf)
		}
	}
	if err := a.prove(ctx, at); err != nil {
		if _, hasCode := reason.CodeOf(err); !hasCode {
			err = fmt.Errorf("%w: %w", ErrNoNode, err)
		}
		for _, i := range at {
			a.out[i].Err = err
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
	var leaves []uint64
	for leaf := range at {
		leaves = append(leaves, leaf)
	}
	slices.Sort(leaves)
	var got wire.Receipts
	err := a.post(ctx, "/receipts", wire.Leaves{Leaves: leaves}, &got)
	if code, _ := reason.CodeOf(err); code == reason.TooLarge && len(leaves) > 1 {
		for half := range slices.Chunk(leaves, (len(leaves)+1)/2) {
			part := map[uint64]int{}
			for _, leaf := range half {
				part[leaf] = at[leaf]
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
	if len(got.Receipts) != len(leaves) {
		return untrusted("asked for %d receipts, got %d", len(leaves), len(got.Receipts))
	}
	_ = a.withTimeout(ctx, func(ctx context.Context) (last error) { // each LookupResult records its own error
		trust := tlog.CachingVerifier(a.c.Following(ctx))
		for k, leaf := range leaves {
			i := at[leaf]
			if a.out[i].Found, a.out[i].Err = check(trust, []byte(got.Receipts[k]), leaf, a.ders[i]); a.out[i].Err != nil {
				last = a.out[i].Err
			}
		}
		return last
	})
	return nil
}

// absent verifies and records the member's statement that certificates are not published.
func (a *nodeLookup) absent(ctx context.Context, which []int, got wire.Places) {
	var hasCode *absenceStatement
	err := a.withTimeout(ctx, func(ctx context.Context) (err error) {
		hasCode, err = a.absence(ctx, got)
		return err
	})
	for _, i := range which {
		switch {
		case err != nil:
			a.out[i].Doubt = err
		case !hasCode.Contains(a.names[i]):
			a.out[i].Doubt = untrusted("the absence statement of %s does not cover this certificate", hasCode.Member.Name)
		default:
			a.out[i].addAbsence(hasCode.Member.Name, hasCode.set)
		}
	}
}

// absenceStatement is a member's verified absence statement.
type absenceStatement struct {
	*verify.Absent
	epoch *verify.Epoch     // the epoch that it refers to
	set   *ledger.MemberSet // the member set at that epoch
}

func (a *nodeLookup) absence(ctx context.Context, got wire.Places) (*absenceStatement, error) {
	epoch, err := verify.LastEpoch(a.c.Following(ctx), []byte(got.Epoch))
	if err != nil {
		return nil, err
	}
	if epoch.Size < a.c.minSize {
		return nil, reason.New(reason.Stale, "the epoch covers %d entries, but the log has at least %d", epoch.Size, a.c.minSize)
	}
	if err := a.fresh(epoch); err != nil {
		return nil, err
	}
	set, err := a.c.members(ctx, epoch)
	if err != nil {
		return nil, err
	}
	hasCode, err := verify.Absence(epoch, set, got.Absence)
	if err != nil {
		return nil, err
	}
	return &absenceStatement{hasCode, epoch, set}, nil
}
