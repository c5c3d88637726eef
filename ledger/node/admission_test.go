package node_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"net/http"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/internal/problem"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/layout"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/ledger/node"
	"github.com/quorate-pki/quorate/ledger/nodetest"
	"github.com/quorate-pki/quorate/ledger/peer"
	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify"
)

// newGrowingCluster returns a cluster of ca-a alone, which ca-b and ca-c may join. Each node knows only its own address
// and ca-a's.
func newGrowingCluster(t *testing.T) *cluster {
	t.Helper()
	t.Parallel()
	c := &cluster{Cluster: nodetest.NewGovernedCluster(t, 41, 1, "ca-b", "ca-c"), t: t, ctx: testContext(t)}
	c.oracle = &nodetest.Oracle{C: c.C}
	c.ConfigureNetwork = func(name string, cfg *peer.Config) {
		maps.DeleteFunc(cfg.Addresses, func(other, _ string) bool { return other != name && other != "ca-a" })
	}
	return c
}

// An application is the proposal to add a member.
type application struct {
	*cluster
	before         *ledger.MemberSet
	document, body []byte
	index          uint64
}

// proposeMember has ca-a propose a new member, with an activation delay.
func (c *cluster) proposeMember(name string, delay time.Duration) *application {
	c.t.Helper()
	c.serial++
	a := &application{cluster: c, before: c.memberSet("ca-a")}
	a.document = c.C.After(a.before, c.C.Joins(name))
	_, body := c.C.ProposeChange(a.before, a.document, c.Now(), uint64(c.serial))
	_, args, err := ledger.ParseBody(body)
	testkit.Check(c.t, err)
	args.(*ledger.Propose).Delay = ledger.Millis(delay.Milliseconds())
	a.body = ledger.EncodeBody(ledger.OpPropose, args)
	a.index = c.submitOne("ca-a", c.C.Tx(c.Now(), ledgertest.TxOptions{}, [][]byte{a.body}, "ca-a/governance"))
	return a
}

// approve has all members approve the application, and returns the log index of their vote.
func (a *application) approve() uint64 {
	a.t.Helper()
	return a.submitOne("ca-a", a.C.VoteChange(a.before, a.document, a.Now(), 0, a.index, a.body))
}

func (a *application) withdraw() {
	a.t.Helper()
	body := ledger.EncodeBody(ledger.OpWithdraw, ledger.Withdraw{Proposal: a.index})
	a.submitOne("ca-a", a.C.Tx(a.Now(), ledgertest.TxOptions{}, [][]byte{body}, "ca-a/governance"))
}

// awaitStatus waits until a candidate's health report has the given text. The founder must then still be alone, and
// able to publish.
func (c *cluster) awaitStatus(name, want string) {
	c.t.Helper()
	c.eventually("the candidate's status", func() error {
		if set := c.memberSet("ca-a"); set.Number != 1 {
			c.t.Fatalf("the members are %v, but the candidate should wait with %q", set.Names(), want)
		}
		if h, _ := c.Node(name).Health(c.ctx); !strings.Contains(h.Error, want) { // It may have no checkpoint yet.
			return fmt.Errorf("got %q, want %q", h.Error, want)
		}
		return nil
	})
	c.publish("ca-a", 1)
}

// checkGrown checks everything that was acknowledged, with a trust policy that starts at the founder alone.
func (c *cluster) checkGrown() {
	c.t.Helper()
	first := testkit.Must(verify.NewTrust(c.C.Set.PolicyUntil(0, 0), ledgertest.Start))
	c.oracle.Trust = testkit.Must(first.FollowValidated(c.links("ca-a")))
	c.Check(c.ctx, c.oracle)
}

// TestCandidateWaitsUntilItCanCount takes a candidate past every obstacle in turn, without a restart.
func TestCandidateWaitsUntilItCanCount(t *testing.T) {
	testtier.Slow(t)
	c := newGrowingCluster(t)
	var accepted atomic.Uint64
	var behind atomic.Bool
	c.Configure = func(_ string, cfg *node.Config) {
		cfg.AcceptedDecision = accepted.Load
		cfg.WrapExchange = func(next http.RoundTripper) http.RoundTripper {
			return roundTrip(func(r *http.Request) (*http.Response, error) {
				if behind.Load() && strings.Contains(r.URL.Path, "/tile/") {
					return nil, errInjected
				}
				resp, err := next.RoundTrip(r)
				if err == nil {
					resp.Header.Del("Date") // The general warning about the clock would hide the candidate's status.
				}
				return resp, err
			})
		}
	}
	c.Begin(c.ctx, "ca-b")
	c.Start("ca-a")
	c.awaitStatus("ca-b", "waiting for a member to propose")
	a := c.proposeMember("ca-b", 0)
	c.awaitStatus("ca-b", fmt.Sprintf("proposal %d waits for the members' vote", a.index))
	decision := a.approve()
	c.awaitStatus("ca-b", fmt.Sprintf("to accept the members' decision at log index %d", decision))

	c.BlockExchangeWith("ca-b", true)
	accepted.Store(decision)
	c.awaitStatus("ca-b", "ca-a cannot dial its peer address")

	behind.Store(true)
	c.publish("ca-a", 1)
	c.SetClock("ca-b", time.Minute)
	c.BlockExchangeWith("ca-b", false)
	c.awaitStatus("ca-b", "still catching up with ca-a")

	behind.Store(false)
	c.awaitStatus("ca-b", "its clock differs from that of ca-a")

	c.SetClock("ca-b", 0)
	c.awaitHealthy("ca-b")
	c.publish("ca-b", 1)
	c.checkGrown()
}

// TestCandidateJoinsAnIdleLedger lets an activation delay pass without any block.
func TestCandidateJoinsAnIdleLedger(t *testing.T) {
	c := newGrowingCluster(t)
	c.Start("ca-a")
	c.proposeMember("ca-b", 10*time.Minute).approve()
	c.Begin(c.ctx, "ca-b")
	c.awaitStatus("ca-b", "waits for its activation delay until")
	c.SetClock("ca-a", 10*time.Minute)
	c.SetClock("ca-b", 10*time.Minute)
	c.awaitHealthy("ca-b")
	c.publish("ca-b", 1)
}

// TestCandidateLearnsThatItsAdmissionEnded also checks that a candidate without its keys does not join.
func TestCandidateLearnsThatItsAdmissionEnded(t *testing.T) {
	testtier.Slow(t)
	c := newGrowingCluster(t)
	c.Configure = func(name string, cfg *node.Config) {
		if name == "ca-b" {
			cfg.CosigningKey = c.C.Key("a wrong key")
		}
	}
	c.Start("ca-a")
	c.Begin(c.ctx, "ca-b")
	a := c.proposeMember("ca-b", 0)
	a.approve()
	c.awaitStatus("ca-b", "lacks a key")
	a.withdraw()
	c.awaitStatus("ca-b", "has ended (withdrawn); apply again")
	a = c.proposeMember("ca-b", 0)
	a.approve()
	c.awaitStatus("ca-b", "lacks a key")
	a.withdraw()
	c.proposeMember("ca-c", 0).approve()
	c.awaitStatus("ca-b", "its admission has ended; apply again")
}

// TestCandidateMayOnlyReadAndJoin sends a candidate's requests by hand. Its node never starts.
func TestCandidateMayOnlyReadAndJoin(t *testing.T) {
	c := newGrowingCluster(t)
	c.Start("ca-a")
	as := c.As("ca-b")
	want := func(code reason.Code, method, path string, body []byte) {
		t.Helper()
		c.eventually(method+" "+path, func() error {
			resp, err := as.Do(testkit.Must(
				http.NewRequestWithContext(c.ctx, method, "http://ca-a/peer/1/"+path, bytes.NewReader(body))))
			if err != nil {
				return err // The member lets a new candidate connect at its next tick.
			}
			defer resp.Body.Close()
			got := reason.Accepted
			if resp.StatusCode != http.StatusOK {
				err = problem.Read(resp)
				got, _ = reason.CodeOf(err)
			}
			if got != reason.Busy && got != code {
				t.Fatalf("%s %s: got %s (%v), want %s", method, path, got, err, code)
			}
			if got == reason.Busy {
				return err
			}
			return nil
		})
	}
	const tile = "tile/entries/000.p/1"
	a := c.proposeMember("ca-b", 0)
	want(reason.NoAdmission, "GET", tile, nil)
	a.approve()
	want(reason.Accepted, "GET", tile, nil)
	want(reason.Accepted, "GET", "members?from=1", nil)
	for _, path := range []string{"cosignatures", "transaction", "revocation", "evidence"} {
		want(reason.NoAdmission, "POST", path, c.tx(1).Raw)
	}
	for _, path := range []string{"trace", "voted", "position/0/1", "block/" + strings.Repeat("0", 64)} {
		want(reason.NoAdmission, "GET", path, nil)
	}
	want(reason.Unconfirmed, "POST", "confirmation", nil)
	want(reason.NotAuthorised, "POST", "ready", c.tx(1).Raw)
	alone := c.C.Ready(a.before, a.document, c.Now(), a.index).Body()
	want(reason.Unconfirmed, "POST", "ready", c.C.Tx(c.Now(), ledgertest.TxOptions{}, [][]byte{alone}, "ca-b/block"))
	c.publish("ca-a", 1)

	a.withdraw()
	want(reason.NoAdmission, "GET", tile, nil)
	c.proposeMember("ca-b", 0).approve()
	want(reason.Accepted, "GET", tile, nil)
	c.SetClock("ca-a", time.Duration(ledger.AdmissionLifetime)*time.Millisecond)
	want(reason.NoAdmission, "GET", tile, nil)
}

// TestCandidateCannotStallTheFounder has a candidate show the signed member set, which never became active, and the
// founder's checkpoint with its own cosignature. Its clock is wrong too.
func TestCandidateCannotStallTheFounder(t *testing.T) {
	c := newGrowingCluster(t)
	c.ConfigureNetwork = nil
	c.Start("ca-a")
	a := c.proposeMember("ca-b", 0)
	a.approve()
	chain := ledger.MemberChain{Version: 1, Links: []ledger.MemberSetLink{
		{Document: ledger.Encode(a.before)}, c.C.SignedByAll(a.before, a.document),
	}}
	cp, sigs, err := tlog.ParseNote(testkit.Must(c.Node("ca-a").Head(c.ctx)).Note)
	testkit.Check(t, err)
	own := tlog.Cosign(cp, a.before.CosignerName("ca-b"), uint64(c.Now().Unix()), c.C.Key("ca-b/cosigning"))
	answers := map[string][]byte{"members": chain.Encode(), "checkpoint": tlog.FormatNote(cp, append(sigs, own))}
	for _, level := range []int{tlog.EntriesLevel, 0} {
		tile, _ := tlog.TileAt(level, 0, cp.Size)
		answers[tile.Path()] = testkit.Must(c.Node("ca-a").Tile(c.ctx, tile))
	}
	var shown atomic.Bool
	c.Impersonate("ca-b", http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		answer := answers[strings.TrimPrefix(r.URL.Path, "/peer/1/")]
		if answer == nil {
			problem.Write(w, reason.New(reason.Busy, ""))
			return
		}
		shown.Store(true)
		_, _ = w.Write(answer) // The Date header has the real time, not the cluster's.
	}))
	c.Stop("ca-a")
	c.Start("ca-a")
	if h := testkit.Must(c.Node("ca-a").Health(c.ctx)); !h.OK || !shown.Load() {
		t.Fatalf("the founder reports %q, and has asked the candidate: %t", h.Error, shown.Load())
	}
	c.publish("ca-a", 1)
}

// A tripwire fails one write of one node, as a crash at that point would.
type tripwire struct {
	victim atomic.Pointer[string]
	left   atomic.Int64 // steps that still succeed
}

// watch returns a hook for the steps that write a node's signatures, its log and its recovery marker.
func (w *tripwire) watch(name, dir string) func(ledgertest.Op) error {
	return func(op ledgertest.Op) error {
		file, err := filepath.Rel(dir, op.Path)
		watched := err == nil && (strings.HasPrefix(file, layout.Signer) || strings.HasPrefix(file, layout.Rejoin) ||
			strings.HasPrefix(file, layout.Log(0)))
		if victim := w.victim.Load(); victim == nil || *victim != name || !watched || w.left.Add(-1) != -1 {
			return nil
		}
		return errInjected
	}
}

// TestGrowthSurvivesCrashes grows a ledger to two members and to three. At each handover, the founder or the newcomer
// fails at one of its writes and restarts.
func TestGrowthSurvivesCrashes(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	steps := []int64{3}
	if testtier.Long() {
		steps = []int64{0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13}
	}
	for _, step := range steps {
		for _, victim := range []string{"founder", "newcomer"} {
			t.Run(fmt.Sprint(victim, " at step ", step), func(t *testing.T) { growWithCrashes(t, victim, step) })
		}
	}
}

func growWithCrashes(t *testing.T, who string, step int64) {
	c := newGrowingCluster(t)
	var wire tripwire
	var accepted atomic.Uint64
	c.Configure = func(name string, cfg *node.Config) {
		cfg.AcceptedDecision = accepted.Load
		cfg.FS = &ledgertest.HookFS{FS: cfg.FS, After: wire.watch(name, cfg.Dir)}
	}
	c.Start("ca-a")
	c.publish("ca-a", 1)
	for _, newcomer := range []string{"ca-b", "ca-c"} {
		victim := map[string]string{"founder": "ca-a", "newcomer": newcomer}[who]
		accepted.Store(0)
		c.proposeMember(newcomer, 0).approve()
		c.Start(newcomer)
		c.WaitForSameHeight(c.ctx)
		wire.left.Store(step)
		wire.victim.Store(&victim)
		accepted.Store(math.MaxInt64)

		// Nothing else is written until the handover. If that does not reach the step, the next blocks do.
		load, stop := context.WithCancel(c.ctx)
		running := c.Node(victim)
		go func() {
			_ = running.Failure(c.ctx)
			stop()
		}()
		c.eventually("the crash", func() error {
			if load.Err() != nil {
				return nil
			}
			if c.memberSet(newcomer).ByName(newcomer) != nil {
				s := c.tx(1)
				if res, err := c.Submit(load, "ca-a", s.Raw); err == nil {
					c.recordAck("ca-a", s, res)
				}
			}
			return errors.New("the victim still runs")
		})
		if err := c.Node(victim).Failure(c.ctx); !errors.Is(err, errInjected) {
			t.Fatalf("%s: %v", victim, err)
		}
		c.Stop(victim)
		c.Start(victim)
		c.awaitHealthy(newcomer)
		c.publish(newcomer, 1)
		c.publish("ca-a", 1)
	}
	if got := c.memberSet("ca-a").Names(); len(got) != 3 {
		t.Errorf("the members are %v", got)
	}
	c.checkGrown()
}

// TestRestoredApplicantJoins loses the data of a second member before the vote, and that of a third after its admission
// and again after it has signed. The third must then wait for both peers, although it knows only of the founder.
func TestRestoredApplicantJoins(t *testing.T) {
	testtier.Soak(t)
	c := newGrowingCluster(t)
	c.Start("ca-a")
	a := c.proposeMember("ca-b", 0)
	c.Wipe("ca-b")
	started := make(chan error, 1)
	go func() { started <- c.TryStart(c.ctx, "ca-b") }()
	a.approve()
	testkit.Check(t, <-started)
	c.awaitHealthy("ca-b")
	c.publish("ca-b", 1)

	c.proposeMember("ca-c", 0).approve()
	c.WaitForSameHeight(c.ctx)
	for _, stage := range []string{"candidate", "member"} {
		c.Wipe("ca-c")
		c.BlockExchangeWith("ca-b", true)
		soon, cancel := context.WithTimeout(c.ctx, 3*time.Second)
		err := c.TryStart(soon, "ca-c")
		cancel()
		if !errors.Is(err, context.DeadlineExceeded) {
			t.Fatalf("the %s did not wait for ca-b: %v", stage, err)
		}
		c.BlockExchangeWith("ca-b", false)
		c.Start("ca-c")
		c.awaitHealthy("ca-c")
		c.publish("ca-c", 1)
		c.Stop("ca-c")
	}
	c.Start("ca-c")
	c.checkGrown()
}
