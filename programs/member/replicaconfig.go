package member

import (
	"bytes"
	"cmp"
	"context"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/ca/keystore"
	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/follow"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/daemon"
	"github.com/quorate-pki/quorate/internal/durable"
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

	// Policy is the channel's trust policy. The replica keeps a renewed copy next to its data directory.
	Policy string `json:"policy"`

	// Forwards limits the transactions that the replica forwards at a time. One client may have a quarter. It must not
	// exceed what the nodes allow one client: 64 at a member, which is the default, and a quarter of its own at a
	// replica.
	Forwards int `json:"forwards,omitempty"`
}

// minForwards gives each client one slot.
const minForwards = 4

var errPrivateReplica = errors.New("a private channel cannot have replicas, because only its members may serve it")

// checkReplica checks the settings that differ from a member's, and reads the responder key.
func (c *Config) checkReplica() (err error) {
	r := c.Replica
	r.Policy, r.Forwards = c.Path(r.Policy), cmp.Or(r.Forwards, api.ClientSubmissions)
	switch {
	case c.genesis.Private:
		return errPrivateReplica
	case c.Member != "" || c.ListenPeers != "" || c.Peers != nil || c.FixedPeers != nil:
		return errors.New("a replica has no settings member, listen_peers, peers and fixed_peers")
	case c.OCSP.NonIssued != "":
		return errors.New("a replica has no setting ocsp.non_issued, because it never reports that a " +
			"certificate is absent")
	case r.Forwards < minForwards || r.Forwards > api.ClientSubmissions:
		return fmt.Errorf("forwards: %d is out of range: use %d to %d", r.Forwards, minForwards, api.ClientSubmissions)
	}
	policy, err := r.openPolicy(c.Data, nil)
	if err != nil {
		return err
	}
	if _, ok := c.Set.LogOf(policy.Policy().Origin); !ok {
		return fmt.Errorf("policy: it is for %s, but the genesis block is for %s",
			policy.Policy().Origin, c.Set.Origin(0))
	}
	file, _ := bootstrap.KeyFiles(c.Keys, ledger.KeyResponder)
	if err := checkKeyMode(file); err != nil || c.mustNotOpenKeys() {
		return err
	}
	c.keys = &nodeKeys{more: &nodeKeys{}}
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
		if err == nil && slices.ContainsFunc(set.Members, func(m ledger.Member) bool {
			return bytes.Equal(m.Keys[ledger.KeyResponder], spki)
		}) {
			err = input.Usage(errors.New("keys: responder.key belongs to a member; generate a key for this replica"))
		}
		return err
	})
}

// InitReplica creates the directory of a replica that follows nodes under the trust policy in the file policy, and
// serves clients at the address listen. It fetches and verifies the genesis block, generates a responder key, and
// returns the path of the configuration file. That file has absolute paths, so it can be moved. The directory must be
// empty or absent.
func InitReplica(ctx context.Context, dir string, nodes []string, policy, listen string) (config string, err error) {
	if dir, err = filepath.Abs(dir); err != nil {
		return "", err
	}
	if entries, _ := os.ReadDir(dir); len(entries) > 0 {
		return "", input.Usage(fmt.Errorf("%s is not empty", dir))
	}
	in := func(name string) string { return filepath.Join(dir, name) }
	c := &Config{
		Genesis:   in(bootstrap.GenesisName),
		Data:      in("data"),
		Keys:      in("keys"),
		Responder: in(bootstrap.ResponderName),
		Listen:    listen,
		Replica:   &ReplicaConfig{Nodes: nodes, Policy: policy},
	}
	keeper, err := c.Replica.openPolicy(c.Data, nil)
	if err = cmp.Or(err, daemon.CheckAddress(listen)); err != nil {
		return "", input.Usage(err)
	}
	first, err := FetchGenesis(ctx, keeper.Client())
	if err != nil {
		return "", err
	}
	c.Channel, c.Replica.Policy, c.Replica.Forwards = hex.EncodeToString(first.ID[:]), in(bootstrap.PolicyName),
		allowedForwards(ctx, nodes)
	if !isLoopback(listen) {
		c.Monitor = "127.0.0.1:8449"
	}
	text, err := json.MarshalIndent(c, "", "  ")
	if err = cmp.Or(err, os.MkdirAll(c.Keys, 0o700)); err != nil {
		return "", err
	}
	key, _ := bootstrap.KeyFiles(c.Keys, ledger.KeyResponder)
	_, err = keystore.Create(key, bootstrap.MemberKeyKind(ledger.KeyResponder))
	return in("node.json"), errors.Join(err, durable.WriteFile(c.Genesis, first.GenesisBlock, 0o644),
		durable.WriteFile(c.Replica.Policy, keeper.Policy().Format(), 0o644),
		durable.WriteFile(in("node.json"), append(text, '\n'), 0o644))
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
	if code, _ := reason.CodeOf(err); code == reason.NotAReader || code == reason.ReaderCredential {
		return nil, input.Usage(errPrivateReplica)
	}
	if err != nil {
		return nil, fmt.Errorf("fetching the genesis block: %w", err)
	}
	return NewChannelOf(genesis)
}

// allowedForwards returns the number of submissions that each of the reachable nodes allows one client at a time.
func allowedForwards(ctx context.Context, nodes []string) int {
	allowed, quick := api.ClientSubmissions, outbound.Named()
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
	return allowed
}
