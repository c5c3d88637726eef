package trustpolicy

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/internal/durable"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/tlog"
)

// CopyName is the name of the renewed policy in a state directory.
const CopyName = "renewed-policy"

const sourceSuffix = ".source"

// sourced is a policy, with a digest of the configured policy that the Keeper saw last. The digest tells a file that
// the admin has replaced from one that renewals have left behind.
type sourced struct {
	policy *tlog.Policy
	source string
	// expiredOn is the real expiry of a policy that is [void], in RFC 3339. It is only for messages.
	expiredOn string
}

// choose returns the policy to use, given the one that is held and the one that is configured.
func choose(current, installed sourced, now time.Time) sourced {
	switch {
	case current.policy == nil:
		return installed
	case installed.source == current.source || isOlder(installed.policy, current.policy, now):
		current.source = installed.source
		return current
	}
	return installed
}

// isOlder reports whether installing p would be a step back from held. A policy with a lower member set is no step back
// if it was issued later: the admin may be leaving a forged chain of member sets, or a consortium that was bootstrapped
// again.
func isOlder(p, current *tlog.Policy, now time.Time) bool {
	switch {
	case p.ExpiredAt(now.Unix()):
		return true
	case p.PostQuantum() != current.PostQuantum(): // The admin has chosen the other kind.
		return false
	case current.ExpiredAt(now.Unix()) || !current.Covers(p.Origin) || p.Set == nil || current.Set == nil:
		return false
	case p.Set.Number < current.Set.Number: // An unusually late expiry does not show when p was issued.
		return p.Expires < current.Expires || p.Expires > now.Add(ledger.PolicyLifetime+day).Unix()
	case *p.Set == *current.Set: // A policy from a clock that was ahead only seems to be the newer one.
		return p.Expires != 0 && p.Expires < current.Expires && CheckLifetime(current, now) == nil
	}
	return false
}

func same(a, b *tlog.Policy) bool { return bytes.Equal(a.Format(), b.Format()) }

// readInstalled reads the configured policy, which may have expired.
func readInstalled(file string) (sourced, error) {
	p, err := input.ParsePolicyFile(file)
	if err != nil {
		return sourced{}, err
	}
	return sourced{policy: p, source: fmt.Sprintf("%x", ledger.Sum(p.Format()))}, nil
}

// readCopy reads the renewed policy. The result is zero if there is none.
func readCopy(file string) (sourced, error) {
	// A service that runs under sudo or runuser may inherit a home directory that it cannot enter.
	if _, err := os.Stat(file); errors.Is(err, os.ErrNotExist) || errors.Is(err, os.ErrPermission) {
		return sourced{}, nil
	}
	p, err := input.ParsePolicyFile(file)
	if durable.Unreadable(err) {
		return sourced{}, err
	}
	if err != nil {
		return sourced{}, fmt.Errorf("%w; delete that file to start again from the configured policy", err)
	}
	source, _ := input.ReadSmall(file+sourceSuffix, 1<<10) // Without it, the configured policy counts as replaced.
	digest, expiredOn, _ := strings.Cut(strings.TrimSpace(string(source)), " ")
	return sourced{policy: p, source: digest, expiredOn: expiredOn}, nil
}

// writeCopy stores the policy before its source. After a crash in between, choose only repeats its decision.
func writeCopy(file string, s sourced) error {
	if err := durable.MkdirAll(filepath.Dir(file), 0o700); err != nil {
		return err
	}
	if err := durable.WriteFile(file, s.policy.Format(), 0o644); err != nil {
		return err
	}
	line := strings.TrimSpace(s.source + " " + s.expiredOn)
	return durable.WriteFile(file+sourceSuffix, []byte(line+"\n"), 0o644)
}

// RemoveCopy deletes the files of a [Config.Copy], and any other whose name begins with its name.
func RemoveCopy(file string) error {
	if err := durable.RefuseRoot(filepath.Dir(file)); err != nil {
		return err
	}
	entries, err := os.ReadDir(filepath.Dir(file))
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	for _, e := range entries {
		if strings.HasPrefix(e.Name(), filepath.Base(file)) {
			err = errors.Join(err, os.Remove(filepath.Join(filepath.Dir(file), e.Name())))
		}
	}
	return err
}
