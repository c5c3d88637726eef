package client

import (
	"context"
	"encoding/hex"
	"encoding/json"
	"maps"
	"net/http"
	"reflect"
	"slices"
	"sync"
	"time"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/internal/failover"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ledger/wire"
	"github.com/quorate-pki/quorate/reason"
)

// A KeyQuery names a device by a key that it has or had.
type KeyQuery struct {
	// Key is the SHA-256 of a SubjectPublicKeyInfo if Owner is set, and otherwise the id of a key record.
	Key   ledger.Hash
	Owner ledger.OrgID
	TBS   ledger.Hash // optional, with Owner: the TBS hash of a certificate for the key
	// Revoked says that the caller has verified the revocations that should have stopped the device. The nodes then
	// need not prove them again.
	Revoked bool
}

// QueryOf returns the query for a certificate that an organisation has published or might publish.
func QueryOf(owner ledger.OrgID, cert *profile.Certificate) KeyQuery {
	return KeyQuery{Key: ledger.Sum(cert.SPKI), Owner: owner, TBS: cert.TBSHash}
}

// A KeyState says what has become of a key and its device.
type KeyState struct {
	Known            bool // the key has a record, so a certificate for it is published
	RevokedInAdvance bool // the key has no record, and its owner has revoked it
	Device           ledger.Hash
	Current          ledger.Hash // the id of the record of the device's current key
	Rekeyed          bool        // the current key is not the one in the query
	Reworked         bool        // the owner's admins have authorised one of those rekeys

	// The remaining fields describe the current key.
	Unrevoked []wire.UnrevokedCertificate
	Unclaimed bool // all its certificates started revoked, so it can still claim a serial
	wire.KeyFacts
}

// Stopped reports whether nobody but the owner's admins can make the device good again. That is so if its current key
// is stopped or blocklisted, if it is retired, or if its key is revoked in advance.
func (s *KeyState) Stopped() bool {
	if !s.Known {
		return s.RevokedInAdvance
	}
	return len(s.Unrevoked) == 0 && (!s.Unclaimed || s.Blocklisted)
}

// KeepStopped returns the operation that withdraws the earlier approvals to bring the device back. It returns nil if
// the device is not stopped, or if no approval could bring it back.
func (s *KeyState) KeepStopped() []byte {
	if !s.Known || !s.Stopped() || s.Unclaimed || s.Retired {
		return nil
	}
	return ledger.EncodeBody(ledger.OpKeepStopped, ledger.KeepStopped{Target: s.Current})
}

// Revives reports whether the certificate in the query brings a stopped device back if the admins countersign it.
func (s *KeyState) Revives() bool {
	return s.Known && s.Stopped() && !s.Rekeyed && !s.Blocklisted && !s.Retired && !s.Published && !s.StartsRevoked
}

// FirstStatus returns the status with which the unpublished certificate in the query would start.
func (s *KeyState) FirstStatus() ledger.Status {
	switch {
	case s.StartsRevoked:
		return ledger.Revoked
	case s.StartsSuspended:
		return ledger.Suspended
	}
	return ledger.Good
}

// A KeyReader reads the state of devices from every node in use, because one node can hide a certificate or a rekey.
// It is safe for concurrent use.
//
// Proofs for a whole lot from every node would be slow. So the nodes first send reports without proofs. The reader
// demands proofs if they disagree, or if they say that a device is stopped or has another key.
type KeyReader struct {
	// Patience is how long the reader waits for the other nodes once one has answered.
	Patience time.Duration

	c      *Client
	mu     sync.Mutex
	failed map[string]error // by URL; the reader does not ask these nodes again
}

// KeyReader returns a reader for one task, such as a recall.
func (c *Client) KeyReader() *KeyReader {
	return &KeyReader{Patience: 2 * failover.Long, c: c, failed: map[string]error{}}
}

// Skipped returns the URLs of the nodes that gave no valid answer, without their passwords. Such a node does not fail
// a read, because a revocation must work while a member is down.
func (r *KeyReader) Skipped() (urls []string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, node := range slices.Sorted(maps.Keys(r.failed)) {
		urls = append(urls, RedactURL(node))
	}
	return urls
}

func (r *KeyReader) skip(node *Client, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.failed[node.cfg.Nodes[0]] = err
}

// remaining returns a client for each node that has not failed, or the most informative error if all have.
func (r *KeyReader) remaining() (nodes []*Client, failure error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, node := range r.c.Each() {
		if err := r.failed[node.cfg.Nodes[0]]; err != nil {
			failure = moreInformative(failure, err)
		} else {
			nodes = append(nodes, node)
		}
	}
	if len(nodes) == 0 {
		return nil, orNoNode(failure)
	}
	return nodes, nil
}

// Read returns the state for each query, from logs that include the index at. It fails if no node gives a valid answer.
func (r *KeyReader) Read(ctx context.Context, queries []KeyQuery, at uint64) ([]KeyState, error) {
	states := make([]KeyState, 0, len(queries))
	for len(states) < len(queries) {
		nodes, err := r.remaining()
		if err != nil {
			return nil, err
		}
		part := queries[len(states):min(len(states)+wire.MaxKeys, len(queries))]
		answers := r.ask(ctx, nodes, part, at)
		// If no node's answer holds, this adds nothing, and remaining then returns the reason.
		states = append(states, r.combine(ctx, part, answers)...)
		if err := ctx.Err(); err != nil {
			return nil, err
		}
	}
	return states, nil
}

// A keyAnswer holds one node's reports.
type keyAnswer struct {
	node    *Client
	reports []wire.KeyReport
	states  []KeyState // the reports, parsed
	err     error
}

// ask asks the nodes at once, and returns the well-formed answers.
func (r *KeyReader) ask(ctx context.Context, nodes []*Client, queries []KeyQuery, at uint64) (answers []keyAnswer) {
	request := wire.KeyQueries{Keys: make([]wire.KeyQuery, len(queries)), MinTreeSize: max(at+1, r.c.minSize)}
	for i, q := range queries {
		request.Keys[i].Key = hex.EncodeToString(q.Key[:])
		if !q.Owner.IsZero() {
			request.Keys[i].Owner = hex.EncodeToString(q.Owner[:])
		}
		if q.TBS != (ledger.Hash{}) {
			request.Keys[i].TBS = hex.EncodeToString(q.TBS[:])
		}
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	arrived := make(chan keyAnswer, len(nodes))
	for _, node := range nodes {
		go func() {
			a := keyAnswer{node: node}
			a.err = node.Retry(ctx, func() (err error) {
				a.reports, err = fetchKeyReports(ctx, node, request)
				if err != nil {
					return err
				}
				a.states, err = parseKeyReports(queries, a.reports)
				return err
			})
			arrived <- a
		}()
	}
	for range nodes {
		a := <-arrived
		if a.err != nil {
			r.skip(a.node, a.err)
			continue
		}
		if len(answers) == 0 {
			timer := time.AfterFunc(r.Patience, cancel)
			defer timer.Stop()
		}
		answers = append(answers, a)
	}
	return answers
}

// fetchKeyReports sends a request, and splits it if it is too much work for the node.
func fetchKeyReports(ctx context.Context, c *Client, q wire.KeyQueries) ([]wire.KeyReport, error) {
	body, err := json.Marshal(q)
	if err != nil {
		return nil, err
	}
	raw, err := c.transport.do(ctx, http.MethodPost, c.transport.v1("/keys"), "application/json", body)
	if code, _ := reason.CodeOf(err); code == reason.TooLarge && len(q.Keys) > 1 {
		var all []wire.KeyReport
		for half := range slices.Chunk(q.Keys, (len(q.Keys)+1)/2) {
			some, err := fetchKeyReports(ctx, c, wire.KeyQueries{Keys: half, MinTreeSize: q.MinTreeSize})
			if err != nil {
				return nil, err
			}
			all = append(all, some...)
		}
		return all, nil
	}
	if err != nil {
		return nil, translate(err)
	}
	var got wire.KeyReports
	if err := json.Unmarshal(raw, &got); err != nil {
		return nil, untrusted("the reports on keys: %v", err)
	}
	return got.Keys, nil
}

// parseKeyReports checks that each report is about the key in its query.
func parseKeyReports(queries []KeyQuery, reports []wire.KeyReport) ([]KeyState, error) {
	if len(reports) != len(queries) {
		return nil, untrusted("asked for %d keys, got %d", len(queries), len(reports))
	}
	states := make([]KeyState, len(queries))
	for i, q := range queries {
		report := &reports[i]
		if report.Record == "" {
			states[i] = KeyState{RevokedInAdvance: report.Advance != 0, KeyFacts: report.KeyFacts}
			continue
		}
		id, err := ledger.ParseHash(report.Record)
		if err != nil || id != q.Key && id != ledger.UnprovenID(q.Owner, q.Key) {
			return nil, untrusted("asked for key %x, got another", q.Key)
		}
		device, err := ledger.ParseHash(report.Device)
		if err != nil || len(report.Unrevoked) > record.MaxCertificatesPerKey {
			return nil, untrusted("the report on key %x is malformed", q.Key)
		}
		// Only a proof can make another key the current one.
		states[i] = KeyState{
			Known:     true,
			Device:    device,
			Current:   id,
			Unrevoked: report.Unrevoked,
			Unclaimed: report.Unclaimed,
			KeyFacts:  report.KeyFacts,
		}
	}
	return states, nil
}

// needsProof reports whether the answers to query i cannot be taken as they are.
func needsProof(q KeyQuery, answers []keyAnswer, i int) bool {
	report := &answers[0].reports[i]
	for _, other := range answers[1:] {
		if !reflect.DeepEqual(report, &other.reports[i]) {
			return true
		}
	}
	return report.Current != "" || report.Unclaimed || answers[0].states[i].Stopped() && !q.Revoked
}

// combine returns the states that follow from the nodes' answers, or nil if no node can prove its answer.
func (r *KeyReader) combine(ctx context.Context, queries []KeyQuery, answers []keyAnswer) []KeyState {
	if len(answers) == 0 {
		return nil
	}
	var doubtful []int
	for i, q := range queries {
		if needsProof(q, answers, i) {
			doubtful = append(doubtful, i)
		}
	}
	proofs := map[int][]keyProof{}
	for _, a := range answers {
		var unproved []int
		for _, i := range doubtful {
			if !slices.ContainsFunc(proofs[i], func(p keyProof) bool { return p.confirms(&a.reports[i]) }) {
				unproved = append(unproved, i)
			}
		}
		some, err := proveKeys(ctx, a, queries, unproved)
		if err != nil {
			r.skip(a.node, err)
			continue
		}
		for n, i := range unproved {
			proofs[i] = append(proofs[i], some[n])
		}
	}
	states := answers[0].states
	for _, i := range doubtful {
		if len(proofs[i]) == 0 {
			return nil
		}
		states[i] = mergeKeyProofs(proofs[i])
	}
	return states
}
