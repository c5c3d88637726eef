package trustpolicy

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify"
)

// reportTimeout is how long [Keeper.Reports] waits for the nodes.
const reportTimeout = 3 * time.Second

// ErrExpired is what /readyz says about an expired policy. Anybody may read it, so it has neither URLs nor paths.
var ErrExpired = errors.New("the trust policy has expired; the log has the \"policy fetch\" command that replaces it")

// A RepairError has the code reason.PolicyExpired, and its text ends with the command that replaces the policy.
type RepairError struct{ error }

// Unwrap returns the error that has the reason code.
func (e RepairError) Unwrap() error { return e.error }

// Expired reports whether the current policy has expired. The client then verifies nothing.
func (k *Keeper) Expired() bool { return k.Policy().ExpiredAt(k.now().Unix()) }

// A Report is what one node says about the members. It is unverified.
type Report struct {
	URL string
	// Configured is false for a node that a member has announced, which may have left since. Nobody must confirm its
	// fingerprint to others.
	Configured bool
	*client.ReportedMembers
}

// Reports asks each node in use for the members, which needs no valid policy. It returns the answers in the order of
// the nodes, or the first node's error if there are none.
func (k *Keeper) Reports(ctx context.Context) ([]Report, error) {
	k.client.Nodes().Check(ctx)
	ctx, cancel := context.WithTimeout(ctx, reportTimeout)
	defer cancel()
	nodes := k.client.Each()
	reports := make([]Report, len(nodes))
	errs := make([]error, len(nodes))
	var asking sync.WaitGroup
	for i, node := range nodes {
		reports[i].URL = node.Nodes().URLs()[0]
		reports[i].Configured = len(node.Nodes().Configured()) > 0
		asking.Go(func() { reports[i].ReportedMembers, errs[i] = node.Members().Reported(ctx) })
	}
	asking.Wait()
	reports = slices.DeleteFunc(reports, func(r Report) bool { return r.ReportedMembers == nil })
	if len(reports) == 0 {
		return nil, errs[0]
	}
	return reports, nil
}

// CheckExpiry returns a [RepairError] if the policy has expired. In that case it asks the nodes, because the command
// needs a node that still runs, and the number of members may have changed. It takes no name or fingerprint from them.
// It also records the expiry, like [SyncCopy].
func (k *Keeper) CheckExpiry(ctx context.Context) error {
	if !k.Expired() {
		return nil
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	if err := k.applyClock(); err != nil {
		return err
	}
	if err := k.save(); err != nil {
		k.cfg.Log.Warn("cannot record that the trust policy has expired", "error", err)
	}
	return k.repair(ctx)
}

// repair is like [Keeper.CheckExpiry], but records nothing. The caller holds k.mu if k is shared.
func (k *Keeper) repair(ctx context.Context) error {
	if !k.Expired() {
		return nil
	}
	p := k.Policy()
	reports, _ := k.Reports(ctx) // Without an answer, the command follows the policy and the configuration.
	const confirmation = " --confirmed MEMBER=FINGERPRINT"
	var whom, confirmations string
	switch {
	case countMembers(p, reports) > 1:
		whom = "ask two members"
		confirmations = confirmation + confirmation
	case len(p.Witnesses) > 1:
		whom = "check with the former members that only one is left, ask it"
		confirmations = confirmation
	default:
		whom = "ask the only member"
		confirmations = confirmation
	}
	if len(reports) == 0 {
		whom = "no node answers yet; if the members are unchanged, " + whom
	}
	file, err := filepath.Abs(k.cfg.File)
	if err != nil {
		return err
	}
	flags := fmt.Sprintf("--node %s --channel %s", input.Quote(k.repairNodes(reports)), input.Quote(channelOf(p)))
	if k.cfg.ReaderName != "" {
		flags += " --reader " + input.Quote(k.cfg.ReaderName)
	}
	cause := "the trust policy expired on " + k.current.expiry()
	if k.current.policy.MisdatedAt(k.now().Unix()) {
		cause = verify.DescribeMisdated(k.current.policy, k.now())
	} else if k.current.expiry() > k.now().UTC().Format(time.RFC3339) {
		cause += ", by an earlier reading of this machine's clock"
	}
	return RepairError{reason.New(reason.PolicyExpired,
		"%s; %s for the fingerprint that quorate gov member list prints at their own node, and run: quorate policy fetch %s%s --out %s",
		cause, whom, flags, confirmations, input.Quote(file))}
}

// countMembers returns the size of the largest reported successor of the set of p. It checks the signatures, so
// that one dishonest node cannot lower the number of confirmations that the repair requires.
func countMembers(p *tlog.Policy, reports []Report) int {
	count := 0
	for _, r := range reports {
		if p.Set == nil || r.Set.Number <= p.Set.Number {
			continue
		}
		if _, refusal := ledger.Walk(p.Set.Hash, r.Links, profile.VerifySPKI); refusal == nil {
			count = max(count, len(r.Set.Members))
		}
	}
	if count == 0 {
		return len(p.Witnesses)
	}
	return count
}

// repairNodes returns the value of --node for a repair. After a year the configured nodes may be gone, so it adds the
// announced ones that have answered. Those have passed Config.Outbound.
func (k *Keeper) repairNodes(reports []Report) string {
	configured := k.client.Nodes().URLs()[:len(k.cfg.Client.Nodes)]
	urls := slices.Clone(configured)
	if k.cfg.Own != nil {
		urls[0] = k.cfg.Own.URL
	}
	for _, r := range reports {
		known := slices.Contains(configured, r.URL) || slices.Contains(urls, r.URL)
		if !known && !strings.ContainsAny(r.URL, `,"`) { // The flag would read such a URL as several.
			urls = append(urls, r.URL)
		}
	}
	for i, url := range urls {
		urls[i] = client.RedactURL(url)
	}
	return strings.Join(urls, ",")
}
