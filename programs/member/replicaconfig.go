package member

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/follow"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/internal/outbound"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/api"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ledger/wire"
	"github.com/quorate-pki/quorate/programs/installation/bootstrap"
	"github.com/quorate-pki/quorate/reason"
)

// ReplicaConfig is the "replica" object of a node's configuration. It makes the node a replica of one channel.
type ReplicaConfig struct {
	// Nodes are the URLs of the members' nodes or other replicas that this replica follows and forwards to.
	Nodes []string `json:"nodes"`

	// Forwards limits the transactions that the replica forwards at a time. One client may have a quarter. It must not
	// exceed what the nodes allow one client: 64 at a member, which is the default, and a quarter of its own at a
	// replica.
	Forwards int `json:"forwards,omitempty"`

	// Outbound says where the URLs that members announce may lead.
	Outbound outbound.Policy `json:"outbound,omitzero"`
}

// minForwards gives each client one slot.
const minForwards = 4

var errPrivateReplica = errors.New("a private channel cannot have replicas, because only its members may serve it")

// checkReplica checks the settings that differ from a member's, and reads the responder key.
func (c *Config) checkReplica() (err error) {
	r := c.Replica
	r.Forwards = cmp.Or(r.Forwards, api.ClientSubmissions)
	switch {
	case c.genesis.Private:
		return errPrivateReplica
	case c.Member != "" || c.ListenPeers != "" || c.Peers != nil || c.FixedPeers != nil:
		return errors.New("a replica has no settings member, listen_peers, peers and fixed_peers")
	case c.OCSP.NonIssued != "":
		return errors.New("a replica has no setting ocsp.non_issued, because it never reports that a certificate is absent")
	case r.Forwards < minForwards || r.Forwards > api.ClientSubmissions:
		return fmt.Errorf("forwards: %d is out of range: use %d to %d", r.Forwards, minForwards, api.ClientSubmissions)
	}
	policy, err := c.openPolicy(nil)
	if err != nil {
		return err
	}
	if _, ok := c.Set.LogOf(policy.Policy().Origin); !ok {
		return fmt.Errorf("policy: it is for %s, but the genesis block is for %s",
			policy.Policy().Origin, c.Set.Origin(0))
	}
	file, _ := bootstrap.KeyFiles(c.Keys, ledger.KeyResponder)
	if err := checkKeyMode(file); err != nil {
		return err
	}
	if c.mustNotOpenKeys() {
		return nil
	}
	c.keys = new(nodeKeys)
	return c.keys.read(file, ledger.KeyResponder)
}

// checkNotMembers returns an error if the responder key is a member's. That key also signs the member's statements that
// a certificate is absent, so it must not be on a replica's machine.
func (k *nodeKeys) checkNotMembers(ctx context.Context, reader record.Reader) error {
	spki, err := ca.SPKI(k.Responder.Public())
	if err != nil {
		return err
	}
	return eachRecord(ctx, reader, record.KindChannel, func(_ []byte, ch *record.Channel) error {
		set, err := ledger.ParseMemberSet(ch.MemberSet)
		if err != nil {
			return err
		}
		for _, m := range set.Members {
			if bytes.Equal(m.Keys[ledger.KeyResponder], spki) {
				return input.Usage(errors.New("keys: responder.key belongs to a member; generate a key for this replica"))
			}
		}
		return nil
	})
}

// FetchGenesis rebuilds a channel's genesis block from the verified entries of block 0, and returns the channel.
func FetchGenesis(ctx context.Context, c *client.Client) (*Channel, error) {
	tx := &ledger.Parsed{Envelope: &ledger.Envelope{}}
	var genesis []byte
	err := follow.Read(ctx, c, 0, func(b *follow.Batch) error {
		for _, event := range b.Events {
			switch e, err := ledger.ParseEntry(event.Entry); {
			case err != nil:
				return err
			case e.Tx != nil:
				tx.Raw = e.Tx.Envelope
			case e.Op != nil:
				tx.Bodies = append(tx.Bodies, e.Op.Body)
			case e.Epoch != nil:
				genesis = ledger.EncodeBlock(e.Epoch.Header, nil, []*ledger.Parsed{tx})
				return follow.ErrStop
			}
		}
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("fetching the genesis block: %w", err)
	}
	return NewChannelOf(genesis)
}

// ExplainPrivate turns a private channel's refusal of a would-be replica into a usage error. It returns other errors
// unchanged.
func ExplainPrivate(err error) error {
	if code, _ := reason.CodeOf(err); code == reason.NotAReader || code == reason.ReaderCredential {
		return input.Usage(errPrivateReplica)
	}
	return err
}

// NewReplicaConfig returns the settings of a replica that follows nodes. It forwards as many submissions at a time as
// each of the reachable nodes allows one client.
func NewReplicaConfig(ctx context.Context, nodes []string) *ReplicaConfig {
	allowed := api.ClientSubmissions
	quick := outbound.Named()
	quick.Timeout = 5 * time.Second
	for _, url := range nodes {
		// The client has parsed it.
		req, _ := http.NewRequestWithContext(ctx, http.MethodGet, strings.TrimSuffix(url, "/")+HealthPrefix, nil)
		resp, err := quick.Do(req)
		if err != nil {
			continue
		}
		var h wire.Health
		if json.NewDecoder(io.LimitReader(resp.Body, 1<<20)).Decode(&h) == nil && h.Replica != nil {
			allowed = min(allowed, max(h.Replica.Forwards/4, minForwards))
		}
		resp.Body.Close()
	}
	return &ReplicaConfig{Nodes: nodes, Forwards: allowed}
}
