package verify_test

import (
	"testing"
	"time"

	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify"
)

// TestWithdrawnMemberSetIsNotFollowed checks that a member change that was approved and then withdrawn during its delay
// is not followed, although both quorums signed it. The same change is followed once it takes effect.
func TestWithdrawnMemberSetIsNotFollowed(t *testing.T) {
	const suspendedStatus = 24 * time.Hour
	for name, withdrawn := range map[string]bool{"withdrawn": true, "left alone": false} {
		t.Run(name, func(t *testing.T) {
			c := ledgertest.Bootstrap(21, 4)
			w := worldOf(t, c, 4)
			trust, err := verify.NewTrust(c.Set.PolicyUntil(0, 0), ledgertest.Start)
			testkit.Check(t, err)

			document := c.After(c.Set, c.Rotates("ca-d", 2, ledger.KeyCosigning))
			consent := c.SignSet(document, "ca-d/governance")
			proposal := ledger.EncodeBody(ledger.OpPropose, ledger.Propose{
				Title:   "ca-d has a new key",
				Expires: ledger.MillisOf(w.now.Add(time.Hour)),
				Delay:   ledger.Millis(suspendedStatus.Milliseconds()),
				Bodies: [][]byte{
					ledger.EncodeBody(ledger.OpMemberSet, ledger.MemberSetChange{
						Document: document, Signatures: consent,
					}),
				},
			})
			index := w.block("ca-a/governance", proposal)
			votes := c.SignSet(document, "ca-a/governance", "ca-b/governance", "ca-c/governance", "ca-d/governance")
			w.block("ca-a/governance ca-b/governance ca-c/governance ca-d/governance",
				ledger.EncodeBody(ledger.OpVote, ledger.Vote{
					Proposal: index, Choice: ledger.Approve, Digest: ledger.Sum(proposal), Signatures: votes,
				}))
			decided := w.epochOf(w.size()).file()
			if withdrawn {
				w.block("ca-a/governance", ledger.EncodeBody(ledger.OpWithdraw, ledger.Withdraw{Proposal: index}))
			}
			w.now = w.now.Add(suspendedStatus)
			w.block("ca-b/governance", ledger.EncodeBody(ledger.OpPropose, ledger.Propose{
				Title:   "rules",
				Expires: ledger.MillisOf(w.now.Add(time.Hour)),
				Bodies: [][]byte{
					ledger.EncodeBody(ledger.OpParameters, ledger.Parameters{Version: ledger.NewestProtocolVersion}),
				},
			}))

			links := []ledger.MemberSetLink{{Document: ledger.Encode(c.Set), Signatures: []ledger.MemberSignature{}},
				{Document: document, Signatures: votes}}
			if _, err := trust.FollowValidated(links); err != nil {
				t.Fatalf("want the signatures of both quorums: %v", err)
			}
			offer := func(epoch []byte) error {
				way, err := ledger.ParseMemberChain((&ledger.MemberChain{
					Version: 1, Links: links, Epoch: epoch,
				}).Encode())
				testkit.Check(t, err)
				_, err = trust.Follow(way)
				return err
			}
			if err := offer(w.epochOf(w.size()).file()); withdrawn != (codeOf(err) == reason.MemberSetNotCurrent) ||
				!withdrawn && err != nil {
				t.Errorf("with the newest epoch: %v", err)
			}
			for what, epoch := range map[string][]byte{"no epoch": {}, "the epoch of the decision": decided} {
				if err := offer(epoch); codeOf(err) != reason.MemberSetNotCurrent {
					t.Errorf("with %s: %v", what, err)
				}
			}
		})
	}
}
