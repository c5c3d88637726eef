//go:build e2e

package proxy

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/daemon"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/wire"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/programs/member"
)

// govCases returns the cases for the governance commands.
func govCases() []commandCase {
	vote := []string{"channel", "proposals", "records", "entries", "receipts", "transactions"}
	return []commandCase{
		{"gov propose", "gov propose", (*world).newProposalFile, (*world).proposeArgs,
			[]string{"channel", "records", "entries", "receipts", "transactions"}, true,
			entryContains((*world).proposalFields)},
		{"gov approve", "gov approve", (*world).newProposal, (*world).voteArgs, vote, false,
			proposalShows("ca-a: approve")},
		{"gov reject", "gov reject", (*world).newProposal, (*world).voteArgs, vote, true,
			proposalShows("ca-a: reject")},
		{"gov abstain", "gov abstain", (*world).approvedProposal, (*world).voteArgs, vote, true,
			proposalShows("ca-a: abstain")},
		{"gov withdraw", "gov withdraw", (*world).newProposal, (*world).voteArgs,
			[]string{"channel", "receipts", "transactions"}, true, proposalShows("withdrawn")},
		{"gov show", "gov show", (*world).approvedProposal, plain,
			[]string{"proposals", "records", "entries", "receipts"}, false, (*world).sameProposalOutput},
		{"gov list", "gov list", (*world).approvedProposal, noArgs,
			[]string{"proposals", "records", "entries", "epoch"}, true, nil},
		{"gov member rotate", "gov member rotate", (*world).newNodeConfig, (*world).rotateArgs,
			[]string{"channel", "records", "entries", "epoch"}, true, (*world).followsTrueSet},
	}
}

// proposalShows returns a check that "gov show" prints the given text for the proposal at the honest node.
func proposalShows(vote string) func(w *world, logIndex, out string) bool {
	return func(w *world, logIndex, _ string) bool {
		code, out := w.run(w.node, "gov show", logIndex)
		return code == cli.ExitYes && strings.Contains(out, vote)
	}
}

// sameProposalOutput reports whether "gov show" printed the same as with an honest node. The organisation may appear as
// its id, because a node can withhold the proof of its name.
func (w *world) sameProposalOutput(logIndex, out string) bool {
	code, honest := w.run(w.node, "gov show", logIndex)
	return code == cli.ExitYes &&
		withoutTimes(strings.ReplaceAll(out, w.org("op-one"), "op-one")) == withoutTimes(honest)
}

func (w *world) governance(member string) string {
	return filepath.Join(w.dir, "orgs", member, "governance.key")
}

// quorum returns the names of enough members to decide a proposal.
func (w *world) quorum() []string { return []string{"ca-a", "ca-b", "ca-c", "ca-d"}[:2*w.members/3+1] }

// enact proposes and approves operations, and returns the log index of the proposal.
func (w *world) enact(operations string) string {
	w.t.Helper()
	file := w.write("granted.json", `{"operations": [`+operations+`]}`)
	logIndex := strings.Fields(w.must("gov propose", "--signer", w.governance("ca-a"), "--title", "granted", file))[3]
	for _, m := range w.quorum() {
		w.must("gov approve", "--signer", w.governance(m), logIndex)
	}
	return logIndex
}

// newProposalFile writes a proposal file. It first withdraws ca-a's open proposals, because their number is limited.
func (w *world) newProposalFile() string {
	w.t.Helper()
	w.withdrawAll()
	w.serial++
	return w.write(fmt.Sprintf("motion-%d", w.serial),
		fmt.Sprintf(`{"operations": [{"namespace": {"owner": "op-one", "type": "dns", "value": `+
			`"m%d.op-one.example"}}]}`, w.serial))
}

func (w *world) withdrawAll() {
	w.t.Helper()
	var all wire.Proposals
	if err := json.Unmarshal(w.get("/v1/main/proposals"), &all); err != nil {
		w.t.Fatal(err)
	}
	for _, p := range all.Proposals {
		if p.Status.State == "open" && p.Member == 1 {
			w.must("gov withdraw", w.voteArgs(fmt.Sprint(p.LogIndex))...)
		}
	}
}

func (w *world) proposeArgs(file string) []string {
	return []string{"--signer", w.governance("ca-a"), "--title", filepath.Base(file), file}
}

func (w *world) proposalFields(file string) []string {
	_, n, _ := strings.Cut(filepath.Base(file), "-")
	return []string{`"title":"` + filepath.Base(file) + `"`,
		"grant namespace dns:m" + n + ".op-one.example; owner: organisation " + w.org("op-one")}
}

// approvedProposal returns the log index of an open proposal that ca-a has approved.
func (w *world) approvedProposal() string {
	w.t.Helper()
	logIndex := w.newProposal()
	w.must("gov approve", w.voteArgs(logIndex)...)
	return logIndex
}

func (w *world) rotateArgs(config string) []string {
	return []string{"--config", config, "--signer", w.governance("ca-a"), "--out", config + ".next"}
}

// followsTrueSet reports whether a rotation follows the same member set as one that is made at the honest node. The
// outputs differ, because each run generates its own keys.
func (w *world) followsTrueSet(config, _ string) bool {
	previous := func(config string) ledger.Hash {
		chain := testkit.Must(ledger.ParseMemberChain(testkit.Must(os.ReadFile(config + ".next"))))
		return testkit.Must(ledger.ParseMemberSet(chain.Links[0].Document)).Previous
	}
	honest := w.newNodeConfig()
	code, _ := w.run(w.node, "gov member rotate", w.rotateArgs(honest)...)
	return code == cli.ExitYes && previous(config) == previous(honest)
}

// newNodeConfig returns a configuration of ca-a in a folder without a node, so that its real node gets no new keys.
// The test confirms them in that node's place, which is also faster.
func (w *world) newNodeConfig() string {
	w.t.Helper()
	dir := filepath.Join(w.dir, "rotations")
	keys := filepath.Join(dir, "state/node/keys")
	if _, err := os.Stat(keys); errors.Is(err, os.ErrNotExist) {
		testkit.Check(w.t, os.MkdirAll(keys, 0o700))
		go confirmKeys(w.t.Context(), keys)
	}
	w.serial++
	config := filepath.Join(dir, fmt.Sprint(w.serial, ".json"))
	testkit.Check(w.t, os.WriteFile(config, []byte(`{"node": {"member": "ca-a"}}`), 0o600))
	return config
}

func confirmKeys(ctx context.Context, dir string) {
	for daemon.Sleep(ctx, 30*time.Millisecond) {
		waiting, _ := filepath.Glob(filepath.Join(dir, "*", member.UnopenedName))
		for _, file := range waiting {
			_ = os.RemoveAll(filepath.Dir(file))
		}
	}
}

// rewriteProposal returns an alteration that changes a proposal page.
func rewriteProposal(change func(p *wire.ProposalPage)) func(*answer) {
	return func(a *answer) {
		var p wire.ProposalPage
		if json.Unmarshal(a.body, &p) != nil {
			return
		}
		change(&p)
		a.body, _ = json.Marshal(p)
	}
}

// TestProxyLiesAboutProposals checks that a member votes only on the proposal that is in the log, and that the commands
// accept no vote or decision without its log entry.
func TestProxyLiesAboutProposals(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 4)
	decided := w.newProposal()
	for _, m := range []string{"ca-a", "ca-b", "ca-c"} {
		w.must("gov approve", "--signer", w.governance(m), decided)
	}
	withdrawn := w.newProposal()
	alike := w.newProposal() // Each call withdraws the previous proposal.
	open := w.newProposal()
	w.lastProposal = ""
	later := w.newProposal()
	for _, logIndex := range []string{open, later} {
		w.must("gov approve", "--signer", w.governance("ca-b"), logIndex)
	}
	file := w.write("stop", fmt.Sprintf(`{"operations": [{"withdrawal": {"proposal": %s}}]}`, open))
	stop := strings.Fields(w.must("gov propose", "--signer", w.governance("ca-b"), "--title", "stop", file))[3]
	page := func(logIndex string) (p wire.ProposalPage) {
		if err := json.Unmarshal(w.get("/v1/main/proposals/%s", logIndex), &p); err != nil {
			t.Fatal(err)
		}
		return p
	}
	other := page(decided)
	for _, c := range []struct {
		name string
		of   string
		lie  func(p *wire.ProposalPage)
	}{
		{"another proposal", open, func(p *wire.ProposalPage) { *p = other }},
		{"altered title", open, func(p *wire.ProposalPage) { p.Proposal.Proposal.Title = "Free beer" }},
		{"operations of another proposal", open, func(p *wire.ProposalPage) {
			p.Proposal.Proposal.Operations = other.Proposal.Proposal.Operations
		}},
		{"receipt of another proposal", open, func(p *wire.ProposalPage) {
			p.Proposal.Receipt = other.Proposal.Receipt
		}},
		{"inverted vote", open, func(p *wire.ProposalPage) { p.Votes[0].Vote.Choice = "reject" }},
		{"vote attributed to another member", open, func(p *wire.ProposalPage) {
			p.Votes[0].Vote.Members = []uint64{4}
		}},
		{"votes on another proposal", open, func(p *wire.ProposalPage) { p.Votes = page(later).Votes }},
		{"duplicate vote", open, func(p *wire.ProposalPage) { p.Votes = append(p.Votes, p.Votes[0]) }},
		{"open, reported as in effect", open, func(p *wire.ProposalPage) { p.Status.State = "in-force" }},
		{"open, reported as rejected", open, func(p *wire.ProposalPage) { p.Status.State = "rejected" }},
		{"withdrawn without an entry", open, func(p *wire.ProposalPage) { p.Status.State = "withdrawn" }},
		{"vote presented as a withdrawal", open, func(p *wire.ProposalPage) {
			p.Status.State, p.Withdrawal = "withdrawn", &p.Votes[0]
		}},
		{"withdrawn by an undecided proposal", open, func(p *wire.ProposalPage) {
			if fmt.Sprint(p.Proposal.LogIndex) == open {
				by := page(stop).Proposal
				p.Status.State, p.Withdrawal = "withdrawn", &by
			}
		}},
		{"decided, reported as open", decided, func(p *wire.ProposalPage) { p.Status.State = "open" }},
		{"approved, reported as rejected", decided, func(p *wire.ProposalPage) { p.Status.State = "rejected" }},
		{"decided by too few votes", decided, func(p *wire.ProposalPage) { p.Votes = p.Votes[2:] }},
		{"votes out of order", decided, func(p *wire.ProposalPage) { slices.Reverse(p.Votes) }},
		{"withdrawal of another proposal", withdrawn, func(p *wire.ProposalPage) {
			p.Withdrawal = page(alike).Withdrawal
		}},
	} {
		w.traffic.withHook(func(kind string, body []byte, a *answer) []byte {
			if kind == "proposals" && a != nil {
				rewriteProposal(c.lie)(a)
			}
			return body
		}, func() {
			if code, out := w.run(w.proxy, "gov show", c.of); code != cli.ExitNo {
				t.Errorf("%s: exit %d\n%s", c.name, code, out)
			}
			if code, out := w.run(w.proxy, "gov approve", w.voteArgs(c.of)...); code != cli.ExitNo {
				t.Errorf("%s: approve: exit %d\n%s", c.name, code, out)
			}
		})
	}
	// The command must ignore a withdrawal on the page of an open proposal.
	w.traffic.withHook(func(kind string, body []byte, a *answer) []byte {
		if kind == "proposals" && a != nil {
			rewriteProposal(func(p *wire.ProposalPage) { p.Withdrawal = &p.Proposal })(a)
		}
		return body
	}, func() {
		if code, out := w.run(w.proxy, "gov show", open); code != cli.ExitYes {
			t.Errorf("open proposal with a withdrawal: exit %d\n%s", code, out)
		}
	})
	if _, out := w.run(w.node, "gov show", open); proposalShows("ca-a: approve")(w, open, "") {
		t.Errorf("a vote was cast\n%s", out)
	}
}
