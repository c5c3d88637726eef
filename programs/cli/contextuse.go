package cli

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/reason"
)

// reachabilityInterval is how long a call of the admin API takes before the command asks which members are unreachable,
// and the pause between such questions.
const reachabilityInterval = 2 * time.Second

// A contextUse records what one run of a command has taken from a saved context. Its zero value has taken nothing.
type contextUse struct {
	name    string
	saved   savedContext
	policy  bool // the context has supplied --policy
	service bool // the context has supplied --service
	// policyFile is the value that the context has given to --policy: its own file, or the renewed copy.
	policyFile string

	mu      sync.Mutex
	clients []*client.Client // those that started from the context's trust policy
}

type contextUseKey struct{}

// contextUseOf returns the record of the command that ctx belongs to. If there is none, the result is thrown away.
func contextUseOf(ctx context.Context) *contextUse {
	if ctx != nil {
		if u, ok := ctx.Value(contextUseKey{}).(*contextUse); ok {
			return u
		}
	}
	return new(contextUse)
}

// noteClient tells the command's record about a client that was made from the flags.
func (r *Remote) noteClient(c *client.Client) {
	if r.Cmd == nil {
		return
	}
	if u := contextUseOf(r.Cmd.Context()); u.policy {
		u.mu.Lock()
		defer u.mu.Unlock()
		u.clients = append(u.clients, c)
	}
}

// explain adds the context's name to an error which suggests that the context belongs to another installation.
func (u *contextUse) explain(err error) error {
	_, unknownService := errors.AsType[*tls.CertificateVerificationError](err)
	code, _ := reason.CodeOf(err)
	unknownLedger := code == reason.NoLogSignature || code == reason.MemberSetUnknown || code == reason.AnswerNotTrusted
	if u.service && unknownService || u.policy && unknownLedger {
		return fmt.Errorf("%w; the command used the context %s, and quorate context list shows all contexts",
			err, u.name)
	}
	return err
}

// ReportUnreachable prints the unreachable members while the ledger has no quorum, until stop returns. It asks the
// nodes of the context that has supplied --service, and does nothing without one.
func ReportUnreachable(cmd *cobra.Command) (stop func()) {
	u := contextUseOf(cmd.Context())
	if !u.service || len(u.saved.Nodes) == 0 {
		return func() {}
	}
	ctx, cancel := context.WithCancel(cmd.Context())
	var asking sync.WaitGroup
	asking.Go(func() {
		nodes, err := client.New(client.Config{Nodes: u.saved.Nodes})
		if err != nil {
			return
		}
		report := printWaiting(cmd.ErrOrStderr())
		for {
			select {
			case <-ctx.Done():
				return
			case <-time.After(reachabilityInterval):
			}
			if r, err := nodes.Reachability(ctx); err == nil && r.MayFail < 0 {
				report(r)
			}
		}
	})
	return func() {
		cancel()
		asking.Wait()
	}
}
