// Package trustpolicy renews the trust policy of a daemon or a saved context.
//
// A [Keeper] starts from the policy file that an admin configured, and never changes that file. It renews the policy
// from the log, stores the result in a copy of its own, and gives it to the running client. If the admin installs a
// newer policy in the configured file, the Keeper switches to it.
//
// The Keeper also saves the URLs that the members announce, so that the client can go on when its configured nodes
// fail; see [client.Nodes].
//
// A renewal needs a recent checkpoint that a quorum of the newest known members has cosigned; see
// [client.Members.Membership]. No node's answer renews a policy that has expired, because former members could have
// signed it. A person confirms the members instead; see [Keeper.CheckExpiry]. The exception is the folder of a sole
// member; see [NodeData]. A policy stays expired if the clock goes back; see [SyncCopy].
package trustpolicy

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path"
	"slices"
	"sync"
	"time"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/daemon"
	"github.com/quorate-pki/quorate/internal/durable"
	"github.com/quorate-pki/quorate/internal/outbound"
	"github.com/quorate-pki/quorate/internal/wallclock"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/reason"
)

// CommandWait is how long a command waits for the other nodes once one has shown the current members.
const CommandWait = 750 * time.Millisecond

const (
	day = 24 * time.Hour

	stepInterval = 10 * time.Second // between two checks of the nodes and the file, and between failed renewals
	checkTimeout = 5 * time.Second  // for CheckNodes, which a command waits for
	askInterval  = 10 * time.Minute // between two successful checks of the members
	daemonWait   = 5 * time.Second  // for the other nodes, once one has answered
	askTimeout   = 30 * time.Second
	maxEvidence  = time.Hour // the maximum age of the checkpoint that renews a policy
	warnInterval = time.Hour // between two warnings with the same text
)

// Config configures a [Keeper].
type Config struct {
	File string // the configured trust policy; required
	// Copy is the file for the renewed policy, which other programs may read. The Keeper also writes Copy + ".source"
	// and Copy + ".nodes". If Copy is empty, renewals last only until the program ends.
	Copy string
	// Client configures the client. The Keeper sets its Policy, Channel and Announced, and uses its clock.
	Client client.Config
	// Outbound says where the URLs that members announce may lead. By default, that is only to public addresses.
	Outbound outbound.Policy
	Log      *slog.Logger // nil discards the log
	// Classical makes the Keeper refuse a post-quantum policy, with the code reason.ClassicalOnly.
	Classical bool
	// Own is the node in the same folder, or nil.
	Own *OwnNode
	// ReaderName is the value of --reader in the command that replaces an expired policy. It may be empty.
	ReaderName string
}

// A Keeper keeps one channel's trust policy valid. It is safe for concurrent use.
type Keeper struct {
	cfg    Config
	client *client.Client

	mu        sync.Mutex // held during a renewal
	current   sourced
	announced []ledger.Announcement // sorted by member
	unsaved   bool
	asked     time.Time // of the last successful check of the members
	warning   string    // the last warning
	warnedAt  time.Time
}

// Open returns a Keeper with the newer of the configured policy and the copy. It neither writes a file nor contacts a
// node. The policy may have expired, so that a daemon can start and wait for a new one.
func Open(cfg Config) (*Keeper, error) {
	cfg.Log = cmp.Or(cfg.Log, slog.New(slog.DiscardHandler))
	if cfg.Client.Now == nil {
		cfg.Client.Now = time.Now
	}
	k := &Keeper{cfg: cfg}
	if err := k.load(); err != nil {
		return nil, err
	}
	settings := cfg.Client
	settings.Nodes = slices.Clone(settings.Nodes)
	settings.Policy = usable(k.current.policy, cfg.File, k.now())
	settings.Channel = channelOf(k.current.policy)
	settings.Announced = guardedTransport(cfg.Outbound)
	settings.AllowExpired = true
	var err error
	if k.client, err = client.New(settings); err != nil {
		return nil, input.Usage(err)
	}
	k.loadNodes()
	return k, nil
}

// Check reports whether [Open] would succeed with the given files, nodes, [Config.Classical] and clock. It also
// fails if the policy has expired; see [Keeper.CheckExpiry]. It writes no file.
func Check(file, copy string, nodes []string, classical bool, now func() time.Time) error {
	k, err := Open(Config{File: file, Copy: copy, Classical: classical, Client: client.Config{Nodes: nodes, Now: now}})
	if err != nil {
		return err
	}
	return k.repair(context.Background())
}

// InEffect returns the path of the policy that [Open] would use at the given time: file or copy. It may have expired.
func InEffect(file, copy string, now time.Time) (string, error) {
	current, err := loadFiles(file, copy, now)
	if err != nil {
		return "", err
	}
	if kept, _ := readCopy(copy); kept.policy != nil && same(kept.policy, current.policy) {
		return copy, nil
	}
	return file, nil
}

// loadFiles returns the policy that Open would use at the given time.
func loadFiles(file, copy string, now time.Time) (sourced, error) {
	k := &Keeper{cfg: Config{File: file, Copy: copy}}
	k.cfg.Client.Now = func() time.Time { return now }
	err := k.load()
	return k.current, err
}

// installed reads the policy that the admin configured.
func (k *Keeper) installed() (sourced, error) {
	s, err := readInstalled(k.cfg.File)
	if err != nil {
		return sourced{}, err
	}
	if k.cfg.Classical && s.policy.PostQuantum() {
		return sourced{}, reason.New(reason.ClassicalOnly, "%s is a post-quantum trust policy", k.cfg.File)
	}
	return s, nil
}

// load chooses between the configured policy and the copy.
func (k *Keeper) load() error {
	kept, err := readCopy(k.cfg.Copy)
	if err != nil {
		return err
	}
	k.current = kept
	installed, err := k.installed()
	if err != nil {
		if code, _ := reason.CodeOf(err); code == reason.ClassicalOnly || kept.policy == nil {
			return err
		}
		k.unsaved = false
		return nil // The copy is enough, and Renew reports the file.
	}
	k.current = choose(kept, installed, k.now())
	k.unsaved = k.current != kept
	return nil
}

// Client returns the client that always has the current policy.
func (k *Keeper) Client() *client.Client { return k.client }

// Policy returns the current policy without its issue date, which the Keeper has checked.
func (k *Keeper) Policy() *tlog.Policy { return k.client.Trust().File() }

func (k *Keeper) now() time.Time { return k.cfg.Client.Now() }

// Monitor adds the policy's expiry to a daemon's metrics. It also adds the readiness check "policy", which fails once
// the policy has expired.
func (k *Keeper) Monitor(d *daemon.Daemon) {
	d.Expires(func(context.Context) []daemon.Expiry {
		at := k.Policy().Expires
		if at == 0 {
			return nil
		}
		return []daemon.Expiry{{Kind: "trust_policy", Name: k.client.Name(), At: time.Unix(at, 0), Automatic: true}}
	})
	d.Check("policy", func(context.Context) error {
		if k.Expired() {
			return ErrExpired
		}
		return nil
	})
}

// Run checks the nodes and renews the policy until ctx ends.
func (k *Keeper) Run(ctx context.Context) {
	daemon.Every(ctx, k.cfg.Log, "renew the trust policy", stepInterval, func(ctx context.Context) error {
		k.CheckNodes(ctx)
		_ = k.Renew(ctx) // Renew logs what matters. A renewal has months, so it needs no quick retries.
		return nil
	})
}

// RenewDaily is like Renew, but asks no node if the policy was renewed within the last day. It suits short commands.
func (k *Keeper) RenewDaily(ctx context.Context) error {
	if p := k.Policy(); p.Set != nil && differsByADay(p.Expires, k.now().Add(ledger.PolicyLifetime).Unix()) {
		k.client.Nodes().Check(ctx)
		return k.renew(ctx, CommandWait)
	}
	return SyncCopy(k.cfg.File, k.cfg.Copy, k.now())
}

// Renew reads the configured file again, and asks the nodes for the current members unless it did so a few minutes ago.
// It logs a failure as a warning if the policy expires within 30 days, or if a file is at fault.
func (k *Keeper) Renew(ctx context.Context) error { return k.renew(ctx, daemonWait) }

func (k *Keeper) renew(ctx context.Context, wait time.Duration) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	// An unreadable file must not stop the renewal, and an outage of the nodes must not keep a new policy unsaved.
	fileErr := k.readFile()
	if err := k.applyClock(); err != nil {
		return err
	}
	askErr := k.ask(ctx, wait)
	fileErr = errors.Join(fileErr, k.save())
	if !errors.Is(ctx.Err(), context.Canceled) {
		k.report(fileErr, askErr)
	}
	return errors.Join(fileErr, askErr)
}

// readFile switches to the configured policy if the admin has installed a newer one.
func (k *Keeper) readFile() error {
	installed, err := k.installed()
	if err != nil {
		return err
	}
	if installed.source == k.current.source {
		return nil
	}
	next := choose(k.current, installed, k.now())
	if next.policy == k.current.policy {
		k.cfg.Log.Warn("ignoring the changed trust policy file, because the policy in use is newer", "file", k.cfg.File,
			"in_use", k.cfg.Copy)
		k.current = next
		k.unsaved = true
		return nil
	}
	if err := k.use(next, "using the new trust policy file"); err != nil {
		return fmt.Errorf("switching to %s: %w", k.cfg.File, err)
	}
	k.asked = time.Time{}
	return nil
}

// ask renews the policy from the nodes, if that is due.
func (k *Keeper) ask(ctx context.Context, wait time.Duration) error {
	old := k.current.policy
	now := k.now()
	if k.Expired() {
		return k.renewExpired(ctx)
	}
	// The client has followed a change by itself.
	changed := k.client.Trust().Policy().Fingerprint() != old.Fingerprint()
	if !changed && wallclock.Age(k.asked, now) < askInterval {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	m, err := k.client.Members().Membership(ctx, maxEvidence, wait)
	if err != nil {
		return err
	}
	k.asked = now
	k.learnNodes(ctx, m.Set)
	next := m.Policy(renewalDate(now, m.Epoch.AsOf), ledger.PolicyLifetime)
	if !worthStoring(old, next) {
		return nil
	}
	return k.use(sourced{policy: next, source: k.current.source}, "renewed the trust policy")
}

// renewalDate returns when the year of a renewed policy starts. That is no later than the time that the members
// attested to, so repeating one answer gains nothing.
func renewalDate(now, attested time.Time) time.Time {
	if attested.Before(now) {
		return attested
	}
	return now
}

// worthStoring reports whether a renewal changes enough. An earlier expiry counts too, because the old one may be from
// a time when the clocks were ahead.
func worthStoring(old, next *tlog.Policy) bool {
	return next.Fingerprint() != old.Fingerprint() || logOf(next) > logOf(old) ||
		differsByADay(old.Expires, next.Expires)
}

// use gives a policy to the client.
func (k *Keeper) use(next sourced, message string) error {
	p := next.policy
	if err := k.client.SetPolicy(usable(p, k.cfg.File, k.now())); err != nil {
		return err
	}
	k.current = next
	k.unsaved = true
	k.cfg.Log.Info(message, "origin", p.Origin, "fingerprint", fmt.Sprintf("%x", p.Fingerprint()),
		"expires", expiryOf(p))
	return nil
}

func (k *Keeper) save() error {
	if !k.unsaved || k.cfg.Copy == "" {
		return nil
	}
	if err := writeCopy(k.cfg.Copy, k.current); err != nil {
		return fmt.Errorf("storing the renewed trust policy: %w", err)
	}
	err := durable.WriteFile(k.cfg.Copy+nodesSuffix, ledger.EncodeAnnouncements(k.announced), 0o600)
	if err != nil {
		return fmt.Errorf("storing the renewed trust policy: %w", err)
	}
	k.unsaved = false
	return nil
}

// report logs the failures that need an admin. It repeats a warning once an hour.
func (k *Keeper) report(fileErr, askErr error) {
	p := k.current.policy
	now := k.now()
	level := slog.LevelWarn
	message := ""
	switch {
	case k.Expired():
		level = slog.LevelError
		message = "the trust policy has expired"
	case askErr != nil && p.ExpiredAt(now.Add(daemon.Notice).Unix()):
		message = "the trust policy expires soon and cannot be renewed"
	case fileErr != nil:
		message = "cannot read or write a trust policy file"
		askErr = nil
	default:
		return
	}
	warning := message
	if repair, ok := errors.AsType[RepairError](askErr); ok {
		warning = repair.Error() // The command changes when a node starts to answer.
	}
	if warning != k.warning || now.Sub(k.warnedAt).Abs() >= warnInterval {
		k.warning = warning
		k.warnedAt = now
		k.cfg.Log.Log(context.Background(), level, message, "expires", k.current.expiry(), "error",
			errors.Join(askErr, fileErr))
	}
}

func differsByADay(a, b int64) bool { return max(a-b, b-a) >= int64(day/time.Second) }

func expiryOf(p *tlog.Policy) string {
	if p.Expires == 0 {
		return "never"
	}
	return time.Unix(p.Expires, 0).UTC().Format(time.RFC3339)
}

// channelOf returns the channel in a policy's origin, which is CONSORTIUM/CHANNEL/NUMBER.
func channelOf(p *tlog.Policy) string { return path.Base(path.Dir(p.Origin)) }

func logOf(p *tlog.Policy) uint64 {
	_, number, _ := tlog.LogNumber(p.Origin)
	return number
}

// CheckLedger is a readiness check. It fails unless a node has a checkpoint that the client's trust policy accepts and
// that is at most maxAge old. The error names the members that a node reports as unreachable.
func CheckLedger(ctx context.Context, c *client.Client, now time.Time, maxAge time.Duration) error {
	_, checkpoint, err := c.Checkpoint(ctx)
	switch { // Anybody may read the result, so it has none of the error's details.
	case errors.Is(err, client.ErrNotAllowed):
		return errors.New("no node answers, and a member announces an address that is not allowed; see docs/guides/member/members.md#when-a-node-is-down")
	case errors.Is(err, client.ErrNoNode):
		return errors.New("no node answers")
	case err != nil:
		return errors.New("no node has a checkpoint that the trust policy accepts")
	}
	age := now.Sub(time.Unix(int64(checkpoint.Time), 0))
	if age <= maxAge {
		return nil
	}
	if r, err := c.Reachability(ctx); err == nil && len(r.Unreachable) > 0 {
		return fmt.Errorf("the newest checkpoint is %s old (%s)", age.Round(time.Second), r)
	}
	return fmt.Errorf("the newest checkpoint is %s old", age.Round(time.Second))
}
