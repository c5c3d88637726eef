// Package audit is an independent auditor for one channel. It keeps its own copy of the log and validates every entry
// again with state.Revalidate, under the rules that applied at that height. It compares every node's checkpoint with
// the copy, and checks a sample of OCSP responses and status proofs. It reports problems as alarms with evidence, and
// can write a report for any period. See DESIGN.md in this directory.
//
// The auditor trusts only what package verify proves against the trust policy. It must write only to its own directory,
// and must not import ledger/node.
package audit

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/internal/outbound"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/tlog"
)

// Config configures an Auditor.
type Config struct {
	FS      vfs.FS           // the file system that stores the copy
	Dir     string           // the copy's directory; created if it does not exist
	Policy  *tlog.Policy     // the trust policy; an expired one is rejected
	Channel string           // channel name; default "main"
	Nodes   []string         // base URLs of the members' nodes; only these are compared, so list them all
	HTTP    *http.Client     // default: one with a timeout of 20 seconds
	Reader  ledger.Signer    // a key that may read the channel, if it is private
	Now     func() time.Time // the clock; required
	Random  io.Reader        // an unpredictable source for sampling, such as crypto/rand.Reader; required
	Log     *slog.Logger     // receives a line for each alarm that is raised or cleared; required

	// StandIns, if it is set, returns the announced nodes that the next round compares too, by member. They keep the
	// audit going while Nodes are down or stale.
	StandIns func(context.Context) map[string]*client.Client

	// Samples is the number of random certificates to check at each responder in a round, in addition to recently
	// changed ones. The default is 16. A negative value disables sampling.
	Samples int
	// MaxAge is the maximum age of cosignatures and responses. The default is 10 minutes. Members renew their
	// cosignatures every 30 seconds.
	MaxAge time.Duration
	// MaxLag is how long a node's checkpoint may lack a block, counted from the block's time. The default is 1 minute.
	MaxLag time.Duration
	// Notice is how long before the trust policy expires the auditor raises an alarm. The default is 30 days.
	Notice time.Duration
}

func (cfg *Config) complete() error {
	if cfg.FS == nil || cfg.Policy == nil || cfg.Now == nil || cfg.Random == nil || cfg.Log == nil ||
		len(cfg.Nodes) == 0 {
		return errors.New("auditing: a file system, a policy, nodes, a clock, randomness and a logger are required")
	}
	if cfg.Channel == "" {
		cfg.Channel = "main"
	}
	if cfg.HTTP == nil {
		cfg.HTTP = &http.Client{Transport: outbound.NamedTransport(), Timeout: 20 * time.Second}
	}
	for d, n := range map[*time.Duration]time.Duration{
		&cfg.MaxAge: 10 * time.Minute,
		&cfg.MaxLag: time.Minute,
		&cfg.Notice: 30 * 24 * time.Hour,
	} {
		if *d == 0 {
			*d = n
		}
	}
	if cfg.Samples == 0 {
		cfg.Samples = 16
	}
	return nil
}

// Auditor audits one channel. It is not safe for concurrent use.
type Auditor struct {
	cfg    Config
	copy   *ledgerCopy
	alarms *alarmStore
	nodes  []*node
}

// node is a client for one member's node.
type node struct {
	url       string // without credentials, because alarms and reports name it
	secretURL string // as configured
	client    *client.Client
}

// Open opens the copy in cfg.Dir, or creates an empty one.
func Open(cfg Config) (*Auditor, error) {
	if err := cfg.complete(); err != nil {
		return nil, err
	}
	a := &Auditor{cfg: cfg}
	err := a.Renew(cfg.Policy)
	if err != nil {
		return nil, err
	}
	if a.copy, err = openCopy(cfg.FS, cfg.Dir); err != nil {
		return nil, err
	}
	if err := a.copy.checkChannel(cfg.Policy.Origin, cfg.Channel); err != nil {
		return nil, errors.Join(err, a.copy.close())
	}
	if a.alarms, err = openAlarmStore(a.copy, cfg.Now, cfg.Log); err != nil {
		return nil, errors.Join(err, a.copy.close())
	}
	return a, nil
}

// Renew replaces the trust policy with another one for the same channel, so that an audit can outlast its policy. It
// must not be called during a round.
func (a *Auditor) Renew(p *tlog.Policy) error {
	if a.copy != nil {
		if err := a.copy.checkChannel(p.Origin, a.cfg.Channel); err != nil {
			return err
		}
	}
	var nodes []*node
	for _, url := range a.cfg.Nodes {
		c, err := client.New(client.Config{
			Nodes:   []string{url},
			Channel: a.cfg.Channel,
			Policy:  p,
			HTTP:    a.cfg.HTTP,
			Now:     a.cfg.Now,
			Reader:  a.cfg.Reader,
		})
		if err != nil {
			return fmt.Errorf("auditing %s: %w", client.RedactURL(url), err)
		}
		nodes = append(nodes, &node{url: client.RedactURL(url), secretURL: url, client: c})
	}
	a.cfg.Policy = p
	a.nodes = nodes
	return nil
}

// Close closes the copy and the alarms file.
func (a *Auditor) Close() error { return errors.Join(a.alarms.close(), a.copy.close()) }
