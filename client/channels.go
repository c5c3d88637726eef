package client

import (
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/quorate-pki/quorate/internal/failover"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify"
)

// Channels finds and verifies the further channels that the main channel records.
type Channels struct{ c *Client }

// Channels returns the calls for further channels.
func (c *Client) Channels() Channels { return Channels{c} }

// additional returns the additional channels that the main channel has created. The result is unverified.
func (chs Channels) additional(ctx context.Context) ([]ledger.FurtherChannel, error) {
	var out []ledger.FurtherChannel
	for rec, err := range chs.c.Records(ctx, record.KindFurther, nil, nil) {
		if err != nil {
			return nil, err
		}
		var f ledger.FurtherChannel
		if err := ledger.Decode(rec.Value, &f); err != nil {
			return nil, untrusted("the record of a channel: %v", err)
		}
		if out = append(out, f); len(out) > ledger.MaxChannels {
			return nil, untrusted("more than %d channels", ledger.MaxChannels)
		}
	}
	return out, nil
}

// ChannelInfo describes an additional channel. Proved reports whether the client verified the log entry that announces
// it. It is false until a member has announced the channel.
type ChannelInfo struct {
	ledger.FurtherChannel
	Proved bool
}

// List returns the additional channels, sorted by name. The client must be for the main channel. It merges the
// answers of all nodes, because a single node could omit a channel, but it cannot verify that the list is complete.
// It leaves out a node that is much slower than the others.
func (chs Channels) List(ctx context.Context) ([]ChannelInfo, error) {
	nodes, err := chs.c.PerNode()
	if err != nil {
		return nil, err
	}
	var known map[string]ChannelInfo // nil until a node has answered
	var failure error
	for a := range failover.Ask(ctx, chs.c.transport.nodes,
		0, func(ctx context.Context, node int) ([]ChannelInfo, error) {
			return nodes[node].Channels().list(ctx)
		}) {
		if a.Err != nil {
			failure = moreInformative(failure, a.Err)
			continue
		}
		if known == nil {
			known = map[string]ChannelInfo{}
		}
		for _, s := range a.Value {
			if !known[s.Name].Proved {
				known[s.Name] = s
			}
		}
	}
	if known == nil {
		return nil, failure
	}
	return slices.SortedFunc(maps.Values(known), func(a, b ChannelInfo) int {
		return strings.Compare(a.Name, b.Name)
	}), nil
}

// list returns the reported channels and verifies their announcements. One invalid announcement fails the whole
// list.
func (chs Channels) list(ctx context.Context) (out []ChannelInfo, err error) {
	all, err := chs.additional(ctx)
	if err != nil {
		return nil, err
	}
	for _, f := range all {
		_, err := chs.Statement(ctx, &f)
		if code, _ := reason.CodeOf(err); err != nil && code != reason.ChannelNotCreated {
			return nil, err
		}
		out = append(out, ChannelInfo{f, err == nil})
	}
	return out, nil
}

// Statement returns the verified receipt of the log entry that announces the channel f. It does not check the channel's
// genesis. The error has the code reason.ChannelNotCreated if there is no announcement yet.
func (chs Channels) Statement(ctx context.Context, f *ledger.FurtherChannel) ([]byte, error) {
	if f.Restated == 0 {
		return nil, reason.New(reason.ChannelNotCreated,
			"channel %q is not announced on the log yet; a member must run quorate channel announce", f.Name)
	}
	receipt, err := chs.c.Receipt(ctx, f.Restated)
	if err != nil {
		return nil, err
	}
	proof, _, raw, err := verify.Entry(chs.c.Following(ctx), receipt, nil)
	if err != nil {
		return nil, err
	}
	e, err := ledger.ParseEntry(raw)
	if err != nil || e.Op == nil || proof.Index != f.Restated ||
		string(e.Op.Body) != string(ledger.EncodeBody(ledger.OpChannel, f.Channel)) {
		return nil, untrusted("entry %d does not announce channel %q as the node reported it", f.Restated, f.Name)
	}
	return receipt, nil
}

// Proof fetches the proof of an additional channel and verifies it against the main channel's trust policy. It
// returns the encoded [ledger.ChannelProof] and the verified channel. Config.Nodes must include a node that serves that
// channel.
func (chs Channels) Proof(ctx context.Context, name string) ([]byte, *verify.Further, error) {
	type proved struct {
		raw []byte
		*verify.Further
	}
	p, err := withFailover(chs.c, func() (proved, error) {
		raw, f, err := chs.proof(ctx, name)
		return proved{raw, f}, err
	})
	return p.raw, p.Further, err
}

func (chs Channels) proof(ctx context.Context, name string) ([]byte, *verify.Further, error) {
	all, err := chs.additional(ctx)
	if err != nil {
		return nil, nil, err
	}
	i := slices.IndexFunc(all, func(f ledger.FurtherChannel) bool { return f.Name == name })
	if i < 0 {
		return nil, nil, reason.New(reason.ChannelNotCreated, "%q", name)
	}
	statement, err := chs.Statement(ctx, &all[i])
	if err != nil {
		return nil, nil, err
	}
	of, err := chs.of(name, nil)
	if err != nil {
		return nil, nil, err
	}
	payload, genesisOp, err := fetchGenesis(ctx, of)
	if err != nil {
		return nil, nil, err
	}
	raw := (&ledger.ChannelProof{Statement: statement, Payload: payload, FirstOperation: genesisOp}).Encode()
	f, err := verify.Channel(chs.c.Trust(), raw)
	return raw, f, err
}

// Name returns the channel's name.
func (c *Client) Name() string { return c.cfg.Channel }

// Client returns a client for a channel that [Channels.Proof] has verified. It uses the same nodes.
func (chs Channels) Client(f *verify.Further) (*Client, error) { return chs.of(f.Name, f) }

func (chs Channels) of(name string, f *verify.Further) (*Client, error) {
	cfg := chs.c.cfg
	cfg.Nodes, cfg.Channel, cfg.Policy = slices.Clone(cfg.Nodes), name, nil
	if f != nil {
		cfg.Policy = f.Policy
	}
	out, err := New(cfg)
	if err == nil {
		// start with the same node, to avoid those that failed
		out.transport.nodes.Prefer(chs.c.transport.nodes.First())
	}
	return out, err
}

// fetchGenesis returns the payload of the channel's genesis transaction and the body of its first operation,
// unverified.
func fetchGenesis(ctx context.Context, c *Client) (payload, genesisOp []byte, err error) {
	var entries [2]*ledger.Entry
	for i := range entries {
		raw, err := c.Entry(ctx, uint64(i))
		if err != nil {
			return nil, nil, err
		}
		if entries[i], err = ledger.ParseEntry(raw); err != nil {
			return nil, nil, untrusted("entry %d: %v", i, err)
		}
	}
	if entries[0].Tx == nil || entries[1].Op == nil {
		return nil, nil, untrusted("the log does not begin with a genesis transaction")
	}
	env, err := ledger.ParseEnvelope(entries[0].Tx.Envelope, ledger.ForLedger)
	if err != nil {
		return nil, nil, untrusted("entry 0: %v", err)
	}
	return env.Payload, entries[1].Op.Body, nil
}
