// Package client reads from and submits to a ledger over HTTP, without trusting any node.
//
// Create a [Client] with [New], from the nodes' URLs and the consortium's trust policy. Then use [Client.Find] and
// [Client.VerifiedStatus] to check a certificate, [Client.Devices] to look devices up, and package follow to follow the
// log. A [Publisher] publishes device certificates, an [Operator] publishes operator certificates, and a [Caller] calls
// contracts. Package ledger defines the terms.
//
// The other calls are grouped by subject, as in c.Registry().Organisations(ctx):
//
//   - [Client.Registry]: organisations, namespaces, keys and CAs
//   - [Client.Contracts]: queries, deployments, roles and call rights
//   - [Client.Governance]: proposals and admission rules
//   - [Client.Nodes]: the nodes in use, and those that the members announce
//   - [Client.Members]: member sets, and the evidence for renewing a trust policy
//
// # Verified and unverified results
//
// A result is verified if package verify has checked its proof against the trust policy. An unverified result is only
// reported by a node. Client implements [record.Reader] and [ledger.Submitter], and the methods of those interfaces
// return unverified results. A [ledger.ErrNotFound] is unverified too, unless a method says otherwise.
//
// State records, contract queries, roles and dry runs come only from the configured nodes; see [WithAnnounced].
//
// # Failover and errors
//
// The client tries the next node if one is unreachable, silent, busy or behind. Verifying methods also do so if a proof
// is invalid or old. [ErrNoNode] means that no node answered. Rejections and failed verifications carry a reason code,
// such as reason.AnswerNotTrusted for a response that is malformed or contradicts its proof.
package client

import (
	"bytes"
	"context"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quorate-pki/quorate/internal/failover"
	"github.com/quorate-pki/quorate/internal/outbound"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/ledger/wire"
	"github.com/quorate-pki/quorate/reason"
)

// ErrNoNode reports that no node answered, so the result is unknown.
var ErrNoNode = errors.New("no node answered")

// Config configures a [Client].
type Config struct {
	Nodes   []string         // base URLs, required; tried in order, starting with the last that answered
	Channel string           // channel name; default "main"
	Policy  *tlog.Policy     // trust policy, required for verifying methods; must not be expired
	Now     func() time.Time // default time.Now; used for expiry and the age of proofs
	HTTP    *http.Client     // default: a timeout of 60 s; redirects are followed only if it has a CheckRedirect
	// AllowExpired lets New and [Client.SetPolicy] accept an expired policy, with which the client verifies nothing.
	AllowExpired bool
	// Announced is the transport for the URLs that members announce; see [Nodes]. Another party chooses those URLs, so
	// it must refuse every address that the user has not allowed, at the moment when it connects. If it is nil, the
	// client uses only Nodes.
	Announced http.RoundTripper
	// Patience is how long a read waits for one node before it also asks the next. The default is 400 ms.
	Patience time.Duration
	Wait     time.Duration // how long to retry while the ledger is busy or slow; default 5 min
	// MaxAge is the age from which a status proof or checkpoint makes the client ask the next node for a newer one. The
	// client always does so from an age of one minute, or if it has followed the log to a clearly later time. If all
	// are too old, it returns the newest, so the caller must still check its age.
	MaxAge time.Duration
	// Reader is a key that may read a private channel. Nodes must then list only that channel's nodes, because the
	// client may send a transaction to any of them.
	Reader ledger.Signer
	// Waiting, if it is set, is called every few seconds while a transaction waits for its result and a node reports
	// unreachable members. Concurrent submissions call it concurrently.
	Waiting func(wire.Reachability)
}

// A Client accesses one channel through one or more nodes. It is safe for concurrent use.
type Client struct {
	cfg Config
	*memberState

	names      sync.Map // verified short names, by ledger.OrgID
	transport  *transport
	maxListing int    // limit on the bytes of a paged listing
	minSize    uint64 // minimum tree size for status and absence proofs; see Newest
	guarded    bool   // Config.Announced was set
}

// maxListing limits the total bytes of a paged listing, and Config.Wait limits its total time. Real listings are far
// smaller. Without limits, a dishonest node could send pages forever.
const maxListing = 256 << 20

var (
	_ record.Reader    = (*Client)(nil)
	_ ledger.Submitter = (*Client)(nil)
)

// New returns a client. It fails if a node URL is invalid or the trust policy is expired or unusable. It does not
// contact any node.
func New(cfg Config) (*Client, error) {
	if len(cfg.Nodes) == 0 {
		return nil, errors.New("no node URL")
	}
	cfg.Nodes = slices.Clone(cfg.Nodes) // The loop would otherwise change the caller's slice.
	for i, n := range cfg.Nodes {
		u, err := url.Parse(n)
		if err != nil || (u.Scheme != "http" && u.Scheme != "https") || u.Host == "" {
			return nil, fmt.Errorf("%q is not the URL of a node: want http://HOST:PORT, or https://HOST", RedactURL(n))
		}
		cfg.Nodes[i] = strings.TrimSuffix(n, "/")
	}
	if cfg.Channel == "" {
		cfg.Channel = "main"
	}
	if cfg.HTTP == nil {
		cfg.HTTP = &http.Client{Transport: outbound.NamedTransport(), Timeout: 60 * time.Second}
	}
	cfg.HTTP = outbound.WithoutRedirects(cfg.HTTP)
	if cfg.Wait == 0 {
		cfg.Wait = 5 * time.Minute
	}
	if cfg.Now == nil {
		cfg.Now = time.Now
	}
	guarded := cfg.Announced != nil
	if guarded {
		cfg.HTTP = withRouter(cfg)
		cfg.Announced = nil // Derived clients inherit the router.
	}
	if cfg.Reader != nil {
		cfg.HTTP = withReader(cfg)
	}
	policy := cfg.Policy
	cfg.Policy = nil // The policy lives in memberState, where SetPolicy replaces it for derived clients too.
	c := newClient(cfg, &memberState{})
	c.guarded = guarded
	c.transport.configured = cfg.Nodes
	if policy == nil {
		return c, nil
	}
	trust, err := cfg.newTrust(policy)
	if err != nil {
		return nil, err
	}
	c.known.Store(trust)
	return c, nil
}

// newClient returns a client for a complete configuration. It may share its knowledge of member sets with others.
func newClient(cfg Config, m *memberState) *Client {
	t := &transport{cfg: cfg, members: m, nodes: failover.New(len(cfg.Nodes), cfg.Patience),
		urls: new(atomic.Pointer[[]string])}
	t.urls.Store(&cfg.Nodes)
	return &Client{cfg: cfg, memberState: m, transport: t, maxListing: maxListing}
}

// with returns a client like c that uses only the given nodes.
func (c *Client) with(nodes ...string) *Client {
	cfg := c.cfg
	cfg.Nodes = nodes
	out := newClient(cfg, c.memberState)
	out.minSize = c.minSize
	out.transport.configured = c.transport.configured
	return out
}

// Head returns the node's newest final checkpoint and its details. The result is unverified; see [Client.Checkpoint].
func (c *Client) Head(ctx context.Context) (ledger.Head, error) {
	raw, err := c.transport.get(ctx, c.transport.v1("/"))
	if err != nil {
		return ledger.Head{}, err
	}
	var h wire.Head
	if err := json.Unmarshal(raw, &h); err != nil {
		return ledger.Head{}, untrusted("the head: %v", err)
	}
	out := ledger.Head{Origin: h.Origin, Height: h.Height, Size: h.Size, Time: h.Time}
	if out.Channel, err = ledger.ParseHash(h.Channel); err != nil {
		return out, untrusted("the head: %v", err)
	}
	if out.Root, err = ledger.ParseHash(h.Root); err != nil {
		return out, untrusted("the head: %v", err)
	}
	out.Note, err = c.transport.get(ctx, c.transport.v1("/checkpoint"))
	return out, err
}

// Entry returns the encoded log entry at an index. The result is unverified; see [Client.Event].
func (c *Client) Entry(ctx context.Context, index uint64) ([]byte, error) {
	return c.transport.get(ctx, c.transport.v1("/entries/%d", index))
}

// Receipt returns the receipt of a log entry, a C2SP tlog-proof. It does not verify it.
func (c *Client) Receipt(ctx context.Context, index uint64) ([]byte, error) {
	return c.transport.get(ctx, c.transport.v1("/receipts/%d", index))
}

// Status returns the status proof of a log entry without verifying it, and leaves the Status field empty. Use
// [Client.VerifiedStatus] for a verified status.
func (c *Client) Status(ctx context.Context, index uint64) (ledger.StatusAnswer, error) {
	proof, err := c.transport.get(ctx, c.transport.v1("/status/%d", index))
	return ledger.StatusAnswer{LogIndex: index, Proof: proof}, err
}

// Result returns the outcome of the final transaction with the given id. The result is unverified.
func (c *Client) Result(ctx context.Context, id ledger.Hash) (ledger.Result, error) {
	raw, err := c.transport.get(ctx, c.transport.v1("/transactions/%x", id))
	if err != nil {
		return ledger.Result{}, err
	}
	return parseResult(raw)
}

// listingTurn is how long a listing waits for the pages of one node before it continues at the next. A node could
// otherwise hold a reader for minutes, with pages that each arrive just in time.
const listingTurn = time.Second

// Records yields the state records of one kind whose keys start with prefix, in key order. If after is not nil, it
// starts after that key. The records are unverified. It yields an error if the listing goes on beyond 256 MiB or
// Config.Wait.
func (c *Client) Records(ctx context.Context, kind record.Kind, prefix, after []byte) iter.Seq2[record.Record, error] {
	return func(yield func(record.Record, error) bool) {
		after := after
		size := 0
		waited := time.Duration(0)
		turnEnds := listingTurn
		for {
			var records []record.Record
			var more bool
			asked := time.Now()
			raw, err := c.transport.ask(ctx, request{
				method: http.MethodGet,
				path:   c.transport.v1("/records/%c?prefix=%x&after=%x", kind, prefix, after),
				check: func(raw []byte) (err error) {
					records, more, err = parseRecords(raw, prefix, after)
					return err
				},
			})
			if err != nil {
				yield(record.Record{}, translate(err))
				return
			}
			size += len(raw)
			waited += time.Since(asked)
			if more && (size > c.maxListing || waited > c.cfg.Wait) {
				err := untrusted("the list of records did not end after %d bytes and %v",
					size, waited.Round(time.Second))
				yield(record.Record{}, translate(err))
				return
			}
			for _, r := range records {
				if !yield(r, nil) {
					return
				}
				after = r.Key
			}
			if !more || len(records) == 0 {
				return
			}
			if waited > turnEnds {
				c.transport.nextNode()
				turnEnds = waited + listingTurn
			}
		}
	}
}

// parseRecords decodes one page of a listing, and checks that it matches the request.
func parseRecords(raw, prefix, after []byte) (records []record.Record, more bool, err error) {
	var page wire.Records
	if err := json.Unmarshal(raw, &page); err != nil || page.Records == nil {
		return nil, false, untrusted("malformed list of records: %v", err)
	}
	for _, r := range page.Records {
		k, keyErr := hex.DecodeString(r.Key)
		v, valueErr := hex.DecodeString(r.Value)
		inOrder := after == nil || bytes.Compare(k, after) > 0
		if keyErr != nil || valueErr != nil || !bytes.HasPrefix(k, prefix) || !inOrder {
			return nil, false, untrusted("the records do not match the request or are out of order")
		}
		records = append(records, record.Record{Key: k, Value: v})
		after = k
	}
	return records, page.More, nil
}

// Tile returns a tile of the channel's Merkle tree, unverified. All logs of a channel share the same tiles.
func (c *Client) Tile(ctx context.Context, t tlog.Tile) (data []byte, err error) {
	err = c.transport.retryBusy(ctx, tileWait, func() error {
		data, err = c.transport.get(WithAnnounced(ctx), c.tilePath(t))
		return err
	})
	return data, err
}

// tilePath names log 0, which every node has. After a restore, the log in the trust policy may not exist.
func (c *Client) tilePath(t tlog.Tile) string {
	return fmt.Sprintf("/log/%s/0/%s", url.PathEscape(c.cfg.Channel), t.Path())
}

// tileWait is how long Tile retries a busy node. A node serves few entry bundles at a time to one address, which other
// readers may share.
const tileWait = 20 * time.Second

// Submit sends an encoded [ledger.Submission] and waits until it is final. The result is unverified; see
// [Client.Transact].
func (c *Client) Submit(ctx context.Context, submission []byte) (ledger.Result, error) {
	raw, err := c.transport.post(ctx, c.transport.v1("/transactions"), submission)
	if err != nil {
		return ledger.Result{}, translate(err)
	}
	return parseResult(raw)
}

// Forward is like [Client.Submit], but passes the result to check, which may correct it. It tries the next node if a
// node refuses the submission or check fails.
func (c *Client) Forward(
	ctx context.Context, submission []byte, check func(*ledger.Result) error,
) (ledger.Result, error) {
	return withFailover(c, func() (ledger.Result, error) {
		res, err := c.Submit(ctx, submission)
		if err != nil {
			return res, err
		}
		err = check(&res)
		return res, err
	})
}

// DryRun returns the verdicts that a submission would get now, without recording it. The submission must be signed with
// [ledger.ForDryRun]. The verdicts are unverified.
func (c *Client) DryRun(ctx context.Context, submission []byte) ([]ledger.Verdict, error) {
	raw, err := c.transport.do(ctx, http.MethodPost, c.transport.v1("/dry-run"), "application/cbor", submission)
	if err != nil {
		return nil, translate(err)
	}
	var r wire.Result
	if err := json.Unmarshal(raw, &r); err != nil {
		return nil, untrusted("the verdicts: %v", err)
	}
	return parseVerdicts(r.Verdicts), nil
}

func parseResult(raw []byte) (ledger.Result, error) {
	var r wire.Result
	if err := json.Unmarshal(raw, &r); err != nil {
		return ledger.Result{}, untrusted("the result: %v", err)
	}
	id, err := ledger.ParseHash(r.ID)
	if err != nil {
		return ledger.Result{}, untrusted("the result: %v", err)
	}
	return ledger.Result{ID: id, LogIndex: r.LogIndex, Height: r.Height, Verdicts: parseVerdicts(r.Verdicts)}, nil
}

func parseVerdicts(in []wire.Verdict) (out []ledger.Verdict) {
	for _, v := range in {
		x := ledger.Verdict{Code: v.Code}
		if v.LogIndex != nil {
			x.LogIndex = *v.LogIndex
		}
		if c := v.Call; c != nil {
			x.Call = &ledger.CallOutcome{Work: c.Work, Writes: c.Writes, Result: c.Encoded, Message: c.Message}
		}
		out = append(out, x)
	}
	return out
}

func untrusted(format string, args ...any) error {
	return reason.New(reason.AnswerNotTrusted, format, args...)
}

// Name returns the channel's name.
func (c *Client) Name() string { return c.cfg.Channel }
