// Package client talks to nodes over HTTP and trusts none of them: whatever it returns as verified was checked
// against the policy by package verify, which relying parties use too. It implements ledger.Reader and
// ledger.Submitter, so that whatever works with a node works with a remote one; what those methods return is told,
// not proved, unless a method says otherwise.
package client

import (
	"bytes"
	"context"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"iter"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quorate-pki/quorate/internal/problem"
	"github.com/quorate-pki/quorate/internal/reason"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/api"
	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/verify"
)

// ErrNoNode: none of the nodes answered; nothing is known.
var ErrNoNode = errors.New("no node answered")

// Config of a Client.
type Config struct {
	Nodes   []string         // base URLs; the one that answered last is asked first, then those behind it; required
	Channel string           // channel name; default "main"
	Policy  *tlog.Policy     // required for the verifying methods; one past its expiry is refused
	Now     func() time.Time // default time.Now; for the policy's expiry
	HTTP    *http.Client     // default: a client with a timeout of 60 s
	// Patience is how long one of several nodes is waited for, by what only asks, before the next is asked; when none
	// of them answered within it each is waited for as long as HTTP does. Default 5 s.
	Patience time.Duration
	Wait     time.Duration // how long a busy or slow ledger is asked again for one transaction; default 5 min
	// MaxAge is how old the state may be that a node proves a status of, or the end of the log, while another one may
	// have a newer. What is older is returned when none has: its age is the caller's to judge. Default 0: the first
	// proof will do.
	MaxAge time.Duration
}

// Client is safe for concurrent use.
type Client struct {
	cfg Config
	*learned

	names    sync.Map     // verified short names, by ledger.OrgID
	last     atomic.Int64 // index of the node that answered last
	mostTold int          // see mostTold
	least    uint64       // how certificates stand is believed in trees of so many leaves and more: see Newest
}

// mostTold is how many bytes of records a walk over them takes, and Config.Wait how long it waits for them in all. What
// is walked over members and admins registered, so it is far less; without a bound a node could tell records for ever.
const mostTold = 256 << 20

var (
	_ ledger.Reader    = (*Client)(nil)
	_ ledger.Submitter = (*Client)(nil)
)

// New checks the configuration.
func New(cfg Config) (*Client, error) {
	if len(cfg.Nodes) == 0 {
		return nil, errors.New("no node URL")
	}
	for i, n := range cfg.Nodes {
		u, err := url.Parse(n)
		if err != nil || (u.Scheme != "http" && u.Scheme != "https") || u.Host == "" {
			return nil, fmt.Errorf("%q is not the URL of a node: want http://HOST:PORT, or https://HOST", n)
		}
		cfg.Nodes[i] = strings.TrimSuffix(n, "/")
	}
	if cfg.Channel == "" {
		cfg.Channel = "main"
	}
	if cfg.HTTP == nil {
		cfg.HTTP = &http.Client{Timeout: 60 * time.Second}
	}
	if cfg.Wait == 0 {
		cfg.Wait = 5 * time.Minute
	}
	if cfg.Patience == 0 {
		cfg.Patience = 5 * time.Second
	}
	if cfg.Now == nil {
		cfg.Now = time.Now
	}
	c := &Client{cfg: cfg, learned: &learned{}, mostTold: mostTold}
	if cfg.Policy != nil {
		trust, err := verify.NewTrust(cfg.Policy, cfg.Now())
		if err != nil {
			return nil, err
		}
		c.known.Store(trust)
	}
	return c, nil
}

// maxAnswer bounds what is read of an answer: 1,024 receipts with room.
const maxAnswer = 32 << 20

// do asks the nodes in turn. A refusal by a node is an answer; no answer, 5xx and 429 try the next node. So does what
// one node has not: it may be a block behind. The node that answered is asked first the next time, so that what it has
// just made final is read where it is.
func (c *Client) do(ctx context.Context, method, path, contentType string, body []byte) ([]byte, error) {
	return c.ask(ctx, method, path, contentType, body, func([]byte) error { return nil })
}

// ask is do, where an answer that does not pass the check is none: the next node is asked.
func (c *Client) ask(ctx context.Context, method, path, contentType string, body []byte, check func([]byte) error) (data []byte, err error) {
	slow := false // a node was not waited for any longer
	round := func(patience time.Duration) error {
		return c.each(func(node string) (refused bool, err error) {
			own := ctx
			if patience > 0 {
				var cancel context.CancelFunc
				own, cancel = context.WithTimeout(ctx, patience)
				defer cancel()
			}
			req, err := http.NewRequestWithContext(own, method, node+path, bytes.NewReader(body))
			if err != nil {
				return true, err
			}
			if contentType != "" {
				req.Header.Set("Content-Type", contentType)
			}
			if data, err = c.send(req); err != nil {
				slow = slow || own.Err() != nil && ctx.Err() == nil
				return true, err
			}
			return false, check(data)
		})
	}
	submits := path == c.v1("/transactions") || path == c.v1("/evidence") // which waits until the ledger has decided
	if !submits && len(c.cfg.Nodes) > 1 {
		err := round(c.cfg.Patience)
		if _, halted := errors.AsType[Halt](err); err == nil || !slow || halted || decides(err) {
			return data, err
		}
	}
	err = round(0)
	return data, err
}

// each asks the nodes in turn, the one that answered last first. refused says that an error is the node's own word, and
// not what was thought of its answer.
func (c *Client) each(ask func(node string) (refused bool, err error)) error {
	var last error
	first, n := int(c.last.Load()), len(c.cfg.Nodes)
	for i := range n {
		at := (first + i) % n
		refused, err := ask(c.cfg.Nodes[at])
		if err == nil {
			c.last.Store(int64(at))
			return nil
		}
		if halt, ok := errors.AsType[Halt](err); ok {
			return halt
		}
		// Another node may serve the channel, or have what this one has not yet.
		if refused && decides(err) {
			return err
		}
		if last == nil || tells(err) >= tells(last) {
			last = err
		}
	}
	if _, ok := reason.CodeOf(last); ok {
		return last
	}
	return fmt.Errorf("%w: %w", ErrNoNode, last)
}

// tells ranks what nodes say that do not decide. "Not found" is told by whoever answers, and "held" by who has taken
// it; who is busy may answer later; others have no time for this at all; who is silent may be so for ever; and who
// serves no such channel has nothing to say of it.
func tells(err error) int {
	switch code, ok := reason.CodeOf(err); {
	case !ok:
		return 1
	case code == reason.UnknownChannel:
		return 0
	case code == reason.NotFound, code == reason.Held:
		return 4
	case code == reason.Busy, code == reason.RateLimited, code == reason.Timeout:
		return 3
	}
	return 2
}

// decides reports whether a node's word is an answer: another node would say the same.
func decides(err error) bool {
	code, ok := reason.CodeOf(err)
	if !ok || code == reason.NotFound || code == reason.UnknownChannel || code == reason.Held {
		return false
	}
	status := problem.Status(code)
	return status < 500 && status != http.StatusTooManyRequests
}

func (c *Client) send(req *http.Request) ([]byte, error) {
	resp, err := c.cfg.HTTP.Do(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return nil, problem.Read(resp)
	}
	data, err := io.ReadAll(io.LimitReader(resp.Body, maxAnswer+1))
	if err == nil && len(data) > maxAnswer {
		err = errors.New("the answer is too large")
	}
	return data, err
}

// translate turns problems that have a ledger error back into it.
func translate(err error) error {
	switch code, _ := reason.CodeOf(err); code {
	case reason.NotFound:
		return fmt.Errorf("%w: %w", ledger.ErrNotFound, err)
	case reason.Busy, reason.RateLimited:
		return fmt.Errorf("%w: %w", ledger.ErrBusy, err)
	case reason.Held:
		return fmt.Errorf("%w: %w", ledger.ErrHeld, err)
	case reason.Stopping:
		return fmt.Errorf("%w: %w", ledger.ErrStopping, err)
	case reason.Starting: // it knows nothing yet
		return fmt.Errorf("%w: %w", ErrNoNode, err)
	}
	return err
}

func (c *Client) get(ctx context.Context, path string) ([]byte, error) {
	data, err := c.do(ctx, http.MethodGet, path, "", nil)
	return data, translate(err)
}

func (c *Client) v1(format string, args ...any) string {
	return "/v1/" + url.PathEscape(c.cfg.Channel) + fmt.Sprintf(format, args...)
}

// Head implements ledger.Reader; told, not proved.
func (c *Client) Head(ctx context.Context) (ledger.Head, error) {
	raw, err := c.get(ctx, c.v1("/"))
	if err != nil {
		return ledger.Head{}, err
	}
	var h api.Head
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
	out.Note, err = c.get(ctx, c.v1("/checkpoint"))
	return out, err
}

// Entry implements ledger.Reader; told, not proved.
func (c *Client) Entry(ctx context.Context, index uint64) ([]byte, error) {
	return c.get(ctx, c.v1("/entries/%d", index))
}

// Receipt implements ledger.Reader; not verified here.
func (c *Client) Receipt(ctx context.Context, index uint64) ([]byte, error) {
	return c.get(ctx, c.v1("/receipts/%d", index))
}

// Status implements ledger.Reader. The proof is not verified here and Status is left empty: it is the proof's.
func (c *Client) Status(ctx context.Context, leaf uint64) (ledger.StatusAnswer, error) {
	proof, err := c.get(ctx, c.v1("/status/%d", leaf))
	return ledger.StatusAnswer{Leaf: leaf, Proof: proof}, err
}

// Result implements ledger.Reader; told, not proved.
func (c *Client) Result(ctx context.Context, id ledger.Hash) (ledger.Result, error) {
	raw, err := c.get(ctx, c.v1("/transactions/%x", id))
	if err != nil {
		return ledger.Result{}, err
	}
	return parseResult(raw)
}

// Records implements ledger.Reader; told, not proved.
func (c *Client) Records(ctx context.Context, kind ledger.RecordKind, prefix, after []byte) iter.Seq2[ledger.Record, error] {
	return func(yield func(ledger.Record, error) bool) {
		after, size, waited := after, 0, time.Duration(0)
		for {
			asked := time.Now()
			raw, err := c.get(ctx, c.v1("/records/%c?prefix=%x&after=%x", kind, prefix, after))
			size, waited = size+len(raw), waited+time.Since(asked)
			var page api.Records
			if err != nil {
				yield(ledger.Record{}, err)
				return
			}
			if err := json.Unmarshal(raw, &page); err != nil || page.Records == nil {
				yield(ledger.Record{}, untrusted("the records are none: %v", err))
				return
			}
			if page.More && (size > c.mostTold || waited > c.cfg.Wait) {
				yield(ledger.Record{}, untrusted("%d bytes of records in %v, and no end", size, waited.Round(time.Second)))
				return
			}
			for _, r := range page.Records {
				k, err1 := hex.DecodeString(r.Key)
				v, err2 := hex.DecodeString(r.Value)
				if err1 != nil || err2 != nil || !bytes.HasPrefix(k, prefix) || (after != nil && bytes.Compare(k, after) <= 0) {
					yield(ledger.Record{}, untrusted("the records are not those asked for, in order of key"))
					return
				}
				if !yield(ledger.Record{Key: k, Value: v}, nil) {
					return
				}
				after = k
			}
			if !page.More || len(page.Records) == 0 {
				return
			}
		}
	}
}

// Tile implements ledger.Reader and tlog.TileReader's contract; not verified here. The tiles are the same for every log
// of the channel up to the newest.
func (c *Client) Tile(ctx context.Context, t tlog.Tile) (data []byte, err error) {
	number := uint64(0)
	if c.cfg.Policy != nil {
		_, number, _ = tlog.LogNumber(c.cfg.Policy.Origin)
	}
	err = c.patiently(ctx, tileWait, func() error {
		data, err = c.get(ctx, fmt.Sprintf("/log/%s/%d/%s", url.PathEscape(c.cfg.Channel), number, t.Path()))
		return err
	})
	return data, err
}

// tileWait is how long a node may be too busy for a tile. Others at this address may read the log as well, and a member
// gives one address few bundles at a time.
const tileWait = 20 * time.Second

// Submit implements ledger.Submitter. The result is told; the receipts prove it.
func (c *Client) Submit(ctx context.Context, submission []byte) (ledger.Result, error) {
	raw, err := c.do(ctx, http.MethodPost, c.v1("/transactions"), "application/cbor", submission)
	if err != nil {
		return ledger.Result{}, translate(err)
	}
	return parseResult(raw)
}

// Judge implements ledger.Submitter.
func (c *Client) Judge(ctx context.Context, submission []byte) ([]ledger.Verdict, error) {
	raw, err := c.do(ctx, http.MethodPost, c.v1("/judge"), "application/cbor", submission)
	if err != nil {
		return nil, translate(err)
	}
	var r api.Result
	if err := json.Unmarshal(raw, &r); err != nil {
		return nil, untrusted("the verdicts: %v", err)
	}
	return parseVerdicts(r.Verdicts), nil
}

func parseResult(raw []byte) (ledger.Result, error) {
	var r api.Result
	if err := json.Unmarshal(raw, &r); err != nil {
		return ledger.Result{}, untrusted("the result: %v", err)
	}
	id, err := ledger.ParseHash(r.ID)
	if err != nil {
		return ledger.Result{}, untrusted("the result: %v", err)
	}
	return ledger.Result{ID: id, Leaf: r.Leaf, Height: r.Height, Verdicts: parseVerdicts(r.Verdicts)}, nil
}

func parseVerdicts(in []api.Verdict) (out []ledger.Verdict) {
	for _, v := range in {
		x := ledger.Verdict{Code: v.Code}
		if v.Leaf != nil {
			x.Leaf = *v.Leaf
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
