package cli

import (
	"log/slog"
	"net/http"
	"net/http/httptest"
	"path"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/api"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/ledger/state"
)

// announce creates the channel b2b on the main channel, and returns its log.
func announce(main *ledgertest.Chronicle) *ledgertest.Chronicle {
	c, now := main.C, ledgertest.Start
	config, _ := c.GenesisConfig(3, ledgertest.Quotas{Day: 1, Total: 1})
	config.Channel, config.ProtocolVersion, config.Main = "b2b", ledger.NewestProtocolVersion, c.Channel
	draft := testkit.Must(config.Draft())
	members := []string{"ca-a/governance", "ca-b/governance", "ca-c/governance"}
	var signatures []*ledger.DraftSignature
	for _, member := range members {
		admin := c.Signer(path.Dir(member) + "/admin-1")
		signatures = append(signatures, testkit.Must(draft.Sign(c.Signer(member), admin)))
	}
	genesis, channel, err := draft.Complete(signatures, c.Key("ca-b/block"))
	body := ledger.EncodeBody(ledger.OpChannel, testkit.Must(channel, err))
	propose := ledger.EncodeBody(ledger.OpPropose, ledger.Propose{
		Title: "b2b", Bodies: [][]byte{body}, Expires: ledger.MillisOf(now.Add(time.Hour)),
	})
	vote := ledger.EncodeBody(ledger.OpVote, ledger.Vote{
		Proposal: main.State.Size() + 1, Choice: ledger.Approve, Digest: ledger.Sum(propose),
	})
	main.Block(now, state.Direct{}, c.Tx(now, ledgertest.TxOptions{Nonce: 1}, [][]byte{propose}, members[0]),
		c.Tx(now, ledgertest.TxOptions{Nonce: 2}, [][]byte{vote}, members...))
	main.Block(now, state.Direct{}, c.Tx(now, ledgertest.TxOptions{Nonce: 3}, [][]byte{body}, members[0]))
	further := *c
	further.Genesis, further.Channel, further.Set = genesis, channel.ID, draft.Members()
	return ledgertest.NewChronicle(&further)
}

// A program on an additional channel starts again after its trust policy has moved on to members who did not sign the
// proof.
func TestChannelProofOutlivesMembers(t *testing.T) {
	t.Chdir(t.TempDir())
	c := ledgertest.BootstrapGoverned(3, 4, 0)
	main := ledgertest.NewChronicle(c)
	b2b := announce(main)
	main.Cosign(time.Now(), "ca-a", "ca-b", "ca-c")
	b2b.Cosign(time.Now(), "ca-a", "ca-b", "ca-c")
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		name, log := "main", main
		if strings.Contains(r.URL.Path, "/b2b/") {
			name, log = "b2b", b2b
		}
		api.New(api.Config{Channel: name, Reader: log, Epochs: log, Logger: slog.New(slog.DiscardHandler)}).ServeHTTP(w,
			r)
	}))
	defer node.Close()
	remote := func(policy, channel, proof string) *Remote {
		r := &Remote{Cmd: new(cobra.Command), Nodes: []string{node.URL}, Policy: policy, Channel: channel, Proof: proof}
		r.Cmd.SetContext(t.Context())
		return r
	}
	writeFile(t, "policy", c.Set.PolicyUntil(0, time.Now().Add(time.Hour).Unix()).Format())
	proof, _, err := testkit.Must(remote("policy", "", "").Client()).Channels().Proof(t.Context(), "b2b")
	writeFile(t, "proof", testkit.Must(proof, err))

	document := c.After(c.Set, c.Rotates("ca-b", 2, ledger.KeyCosigning))
	main.Block(ledgertest.Start, state.Direct{},
		c.ChangeMembers(c.Set, document, ledgertest.Start, 4, main.State.Size())...)
	main.Elect(testkit.Must(ledger.ParseMemberSet(document)))
	main.Cosign(time.Now(), "ca-a", "ca-b", "ca-c")
	if _, _, err := remote("policy", "", "proof").RenewingClient("copy", nil); err != nil {
		t.Fatalf("the first start: %v", err)
	}
	if c, err := remote("copy", "", "proof").Client(); err != nil || c.Name() != "b2b" {
		t.Errorf("a command with the renewed policy: %v", err)
	}

	node.Close()
	for _, r := range []*Remote{remote("policy", "", "proof"), remote("policy", "b2b", "")} {
		if c, _, err := r.RenewingClient("copy", nil); err != nil || c.Name() != "b2b" {
			t.Errorf("a restart without a node, with the proof %q: %v", r.Proof, err)
		}
	}
	if _, err := remote("copy", "", "proof").Client(); err == nil ||
		!strings.Contains(err.Error(), "quorate channel proof") {
		t.Errorf("a command with the renewed policy and without a node: %v", err)
	}
}
