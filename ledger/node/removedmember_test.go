package node_test

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/internal/problem"
	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/ledger/node"
	"github.com/quorate-pki/quorate/ledger/nodetest"
	"github.com/quorate-pki/quorate/reason"
)

// TestRemovedMemberCannotRead removes a member while it is down. Its key must no longer fetch entries or checkpoints.
// Its node must learn of the removal and refuse to start, even with an empty directory.
func TestRemovedMemberCannotRead(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	c := newGovernedCluster(t, 15)
	ctx := c.ctx
	c.Start(c.Names()...)
	c.publish("ca-b", 1)
	c.WaitForSameHeight(ctx)
	c.Stop("ca-a")
	as := c.As("ca-a")
	get := func(path string) (int, string) {
		t.Helper()
		r, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://ca-b/peer/1/"+path, nil)
		if err != nil {
			t.Fatal(err)
		}
		resp, err := as.Do(r)
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		body, err := io.ReadAll(resp.Body)
		if err != nil {
			t.Fatal(err)
		}
		return resp.StatusCode, string(body)
	}
	log := []string{"checkpoint", "tile/entries/000.p/1"}
	for _, path := range log {
		if status, body := get(path); status != http.StatusOK {
			t.Errorf("a member requests %s: %d %s", path, status, body)
		}
	}
	c.changeMembers("ca-b", ledgertest.Leaves("ca-a"))
	c.publish("ca-b", 1)
	for _, path := range log {
		if status, body := get(path); status == http.StatusOK || !strings.Contains(body, "not-a-member") {
			t.Errorf("a removed member requests %s: %d %s", path, status, body)
		}
	}
	if err := c.Refused(ctx, "ca-a"); !errors.Is(err, node.ErrRemoved) {
		t.Errorf("starting the removed member: %v", err)
	}
	c.Wipe("ca-a")
	soon, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	if err := c.Refused(soon, "ca-a"); !errors.Is(err, node.ErrRemoved) {
		t.Errorf("starting it with an empty directory: %v", err)
	}
	c.publish("ca-c", 1)
}

// TestWithdrawnRemovalIsIgnored checks that one peer cannot stop a member by showing it a fully signed removal that was
// later withdrawn.
func TestWithdrawnRemovalIsIgnored(t *testing.T) {
	t.Parallel()
	c := startWithWithdrawnChange(t, ledgertest.Leaves("ca-d"), func(*cluster) {})
	c.publish("ca-d", 1)
}

// TestWithdrawnAdditionIsIgnored checks that a wiped member does not wait for four of five members after one peer shows
// it an addition that was later withdrawn.
func TestWithdrawnAdditionIsIgnored(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	startWithWithdrawnChange(t, ledgertest.BootstrapGoverned(15, 4, 1).Joins("ca-e"),
		func(c *cluster) { c.Wipe("ca-d") })
}

// startWithWithdrawnChange checks that ca-d starts although ca-a shows it a change that never took effect. It calls
// away while ca-d is stopped.
func startWithWithdrawnChange(t *testing.T, edit func(*ledger.MemberSet), away func(*cluster)) *cluster {
	t.Helper()
	c := newGovernedCluster(t, 15, "ca-e")
	ctx := c.ctx
	c.Start("ca-b", "ca-c", "ca-d")
	c.publish("ca-b", 1)
	genesis := c.C.Set
	chain := ledger.MemberChain{
		Version: 1,
		Links: []ledger.MemberSetLink{
			{Document: ledger.Encode(genesis)},
			c.C.SignedByAll(genesis, c.C.After(genesis, edit)),
		},
	}
	if _, refusal := ledger.Walk(ledger.Sum(ledger.Encode(genesis)), chain.Links, profile.VerifySPKI); refusal != nil {
		t.Fatal(refusal) // the chain must be valid for the test to mean anything
	}
	shown := make(chan struct{}, 1000)
	c.Impersonate("ca-a", http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch r.URL.Path {
		case "/peer/1/trace": // reports no earlier cosignature
			_, _ = w.Write(node.MakeBundle(nil, nil, nil, nil, nil))
		case "/peer/1/members":
			_, _ = w.Write(chain.Encode())
			shown <- struct{}{}
		default:
			problem.Write(w, reason.New(reason.NotAMember, ""))
		}
	}))
	c.Stop("ca-d")
	away(c)
	soon, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	c.Begin(soon, "ca-d")
	select {
	case <-shown:
	case <-ctx.Done():
		t.Fatal("ca-d never fetched the member sets")
	}
	if err := c.Node("ca-d").Ready(soon); err != nil {
		t.Fatal(err)
	}
	return c
}

// TestRejoinWithRotatedKeys checks that a wiped member that has only the keys of a later member set waits until more
// than one peer confirms that set.
func TestRejoinWithRotatedKeys(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	c := newGovernedCluster(t, 16)
	ctx := c.ctx
	c.Start(c.Names()...)
	c.changeMembers("ca-b", c.C.Rotates("ca-d", 2, ledger.KeyLog, ledger.KeyCosigning, ledger.KeyBlock))
	c.publish("ca-b", 1) // signed with the new keys
	c.WaitForSameHeight(ctx)
	c.Stop("ca-d")
	c.Wipe("ca-d")
	c.Stop("ca-b")
	c.Stop("ca-c")
	single := make(chan struct{})
	var tried atomic.Int64
	c.Configure = func(name string, cfg *node.Config) {
		if name != "ca-d" {
			return
		}
		second := cfg.MoreKeys()
		cfg.LogKey, cfg.CosigningKey, cfg.BlockKey, cfg.MoreKeys = second[0], second[1], second[2], nil
		cfg.WrapExchange = func(way http.RoundTripper) http.RoundTripper {
			return roundTrip(func(r *http.Request) (*http.Response, error) {
				resp, err := way.RoundTrip(r)
				// it has asked ca-c twice, so it is waiting for confirmation
				if r.URL.Host == "ca-c" && tried.Add(1) == 2 {
					close(single)
				}
				return resp, err
			})
		}
	}
	began := make(chan struct{})
	go func() {
		defer close(began)
		c.Begin(ctx, "ca-d")
	}()
	<-single
	c.Begin(ctx, "ca-b", "ca-c")
	<-began
}

type roundTrip func(*http.Request) (*http.Response, error)

func (f roundTrip) RoundTrip(r *http.Request) (*http.Response, error) { return f(r) }

// TestRemovedMembersDoNotCountAtStartup checks that answers from removed members do not count towards the quorum that a
// starting member must hear from.
func TestRemovedMembersDoNotCountAtStartup(t *testing.T) {
	set := ledgertest.Bootstrap(15, 4).Set
	if node.Enough(set, "ca-b", "ca-x", "ca-y") {
		t.Error("two removed members count towards the quorum")
	}
	if !node.Enough(set, "ca-b", "ca-c") {
		t.Error("a quorum is not enough")
	}
}

// TestRejoinAfterAllTLSKeysRotated checks that a wiped member and a new member can start after every genesis member has
// rotated its TLS key. They know only the genesis keys, so they must verify the signed chain of member sets from an
// unauthenticated peer.
func TestRejoinAfterAllTLSKeysRotated(t *testing.T) {
	testtier.Soak(t)
	t.Parallel()
	c := newGovernedCluster(t, 17, "ca-e")
	ctx := c.ctx
	genesisMembers := []string{"ca-a", "ca-b", "ca-c", "ca-d"}
	c.Start(genesisMembers...)
	for _, name := range genesisMembers {
		c.changeMembers("ca-b", c.C.Rotates(name, 2, ledger.KeyTLS))
	}
	c.WaitForSameHeight(ctx)
	c.Stop("ca-d")
	c.Wipe("ca-d")
	c.Start("ca-d")
	c.changeMembers("ca-b", c.C.Joins("ca-e"))
	c.Start("ca-e")
	c.publish("ca-e", 1)
	c.WaitForSameHeight(ctx)
}

// TestRejoinWarnsOncePerPeer checks that a recovering member logs each unreachable peer once, and not at every retry.
func TestRejoinWarnsOncePerPeer(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithCancel(testContext(t))
	defer cancel()
	c := nodetest.NewCluster(t, 18, 4)
	c.Wipe("ca-d")
	var logged, asked atomic.Int64
	c.Configure = func(_ string, cfg *node.Config) {
		cfg.Log = slog.New(slog.NewTextHandler(lineCounter{&logged}, &slog.HandlerOptions{Level: slog.LevelWarn}))
		cfg.WrapExchange = func(http.RoundTripper) http.RoundTripper {
			return roundTrip(func(r *http.Request) (*http.Response, error) {
				if r.URL.Path == "/peer/1/trace" && asked.Add(1) > 9 { // three rounds
					cancel()
				}
				return nil, errors.New("connection refused")
			})
		}
	}
	if err := c.Refused(ctx, "ca-d"); !errors.Is(err, context.Canceled) {
		t.Error(err)
	}
	if logged.Load() != 3 {
		t.Errorf("got %d warnings, want 3", logged.Load())
	}
}

type lineCounter struct{ lines *atomic.Int64 }

func (c lineCounter) Write(b []byte) (int, error) {
	c.lines.Add(1)
	return len(b), nil
}

// TestMissingTLSKey checks that a member keeps running if a new member set gives it a TLS key that it does not have. It
// reports the missing key, follows the log with its old key, and refuses to restart.
func TestMissingTLSKey(t *testing.T) {
	t.Parallel()
	c := newGovernedCluster(t, 15)
	c.Start(c.Names()...)
	c.changeMembers("ca-b", c.C.Rotates("ca-d", 3, ledger.KeyTLS))
	c.publish("ca-b", 1)
	c.WaitForSameHeight(c.ctx)
	h, err := c.Node("ca-d").Health(c.ctx)
	if err != nil || h.OK || !strings.Contains(h.Error, "the TLS key of ca-d in member set 2") {
		t.Errorf("the health is %v %q, %v", h.OK, h.Error, err)
	}
	c.Stop("ca-d")
	if err := c.Refused(c.ctx, "ca-d"); !errors.Is(err, node.ErrKeys) {
		t.Errorf("got %v, want ErrKeys after a restart", err)
	}
}
