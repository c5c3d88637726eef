package trustpolicy

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/reason"
)

// ExpectedFingerprint parses either the --fingerprint flag or the --confirmed flags.
func ExpectedFingerprint(own string, confirmed []string) (fingerprint ledger.Hash, by []string, err error) {
	if own == "" {
		return confirmations(confirmed)
	}
	if len(confirmed) > 0 {
		return fingerprint, nil, errors.New("--fingerprint cannot be combined with --confirmed")
	}
	fingerprint, ok := parseFingerprint(own)
	if !ok {
		return fingerprint, nil, fmt.Errorf("--fingerprint %q: want 64 hex digits", own)
	}
	return fingerprint, nil, nil
}

// confirmations parses the --confirmed flags, which must all have the same fingerprint.
func confirmations(given []string) (fingerprint ledger.Hash, by []string, err error) {
	for _, text := range given {
		member, digits, _ := strings.Cut(text, "=")
		stated, ok := parseFingerprint(digits)
		if !ok || !ledger.ValidName(member) {
			return fingerprint, nil, fmt.Errorf("--confirmed %q: want MEMBER=FINGERPRINT, 64 hex digits", text)
		}
		if slices.Contains(by, member) {
			return fingerprint, nil, fmt.Errorf("%s confirms twice; ask another member", member)
		}
		if len(by) > 0 && fingerprint != stated {
			return fingerprint, nil, fmt.Errorf("%s and %s gave different fingerprints; find out why before you continue", by[0], member)
		}
		fingerprint = stated
		by = append(by, member)
	}
	if len(by) == 0 {
		return fingerprint, nil, errTooFewConfirm
	}
	return fingerprint, by, nil
}

var errTooFewConfirm = errors.New("at least two members must confirm the fingerprint, unless there is only one; pass --confirmed MEMBER=FINGERPRINT for each")

// parseFingerprint reads 64 hex digits, which spaces or colons may separate.
func parseFingerprint(text string) (ledger.Hash, bool) {
	raw, err := hex.DecodeString(strings.NewReplacer(" ", "", ":", "").Replace(text))
	if err != nil || len(raw) != len(ledger.Hash{}) {
		return ledger.Hash{}, false
	}
	return ledger.Hash(raw), true
}

// Confirm checks that p has the fingerprint want, and that those who stated it are members that p trusts. One
// member's statement suffices only if it is the only member. by is empty if the fingerprint is the caller's own.
func Confirm(p *tlog.Policy, want ledger.Hash, by []string) error {
	if len(by) == 1 && len(p.Witnesses) > 1 {
		return input.Usage(errTooFewConfirm)
	}
	if got := p.Fingerprint(); got != want {
		return reason.New(reason.PolicyNotConfirmed, "its fingerprint is %x, not %x; do not use it", got, want)
	}
	for _, name := range by {
		if !slices.ContainsFunc(p.Witnesses, func(w tlog.PolicyWitness) bool { return w.Name == name }) {
			return input.Usage(fmt.Errorf("%s is not a member that this policy trusts, so its confirmation does not count", name))
		}
	}
	return nil
}

// CheckLifetime reports a policy that is valid for longer than the default, with a day of tolerance for clocks. The
// fingerprint does not cover the expiry, so the sender of a file could otherwise make its keys trusted for ever.
func CheckLifetime(p *tlog.Policy, now time.Time) error {
	switch {
	case p.Expires == 0:
		return errors.New("the policy never expires, and its fingerprint does not cover the expiry")
	case p.Expires > now.Add(ledger.PolicyLifetime+24*time.Hour).Unix():
		return errors.New("the policy is valid for more than 366 days, and its fingerprint does not cover the expiry")
	}
	return nil
}

// Fetch downloads the member set with a confirmed fingerprint, and checks that the set has cosigned the log. It returns
// the current members and the policy from which it verified them. cfg needs no policy.
func Fetch(
	ctx context.Context, cfg client.Config, fingerprint ledger.Hash, by []string, postQuantum bool,
) (*client.Membership, *tlog.Policy, error) {
	unverified, err := client.New(cfg)
	if err != nil {
		return nil, nil, input.Usage(err)
	}
	cfg.Policy, err = unverified.Members().PolicyWithFingerprint(ctx, fingerprint)
	if err != nil {
		return nil, nil, err
	}
	if err := Confirm(cfg.Policy, fingerprint, by); err != nil {
		return nil, nil, err
	}
	c, err := client.New(cfg)
	if err != nil {
		return nil, nil, err
	}
	if postQuantum {
		if err := c.UsePostQuantum(ctx); err != nil {
			return nil, nil, err
		}
	}
	now, err := c.Members().Membership(ctx, time.Hour, CommandWait)
	if err != nil {
		return nil, nil, fmt.Errorf("the confirmed member set has not cosigned this log: %w", err)
	}
	if len(by) == 1 && len(now.Set.Members) > 1 {
		return nil, nil, input.Usage(fmt.Errorf("the fingerprint is from when %s was the only member; ask for the current one: %w", by[0], errTooFewConfirm))
	}
	return now, c.Trust().File(), nil
}
