package catalog

import (
	"bytes"
	"context"
	"testing"

	"github.com/quorate-pki/quorate/client/sealedvalue"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/scenarios"
	"github.com/quorate-pki/quorate/scenarios/scenariotest"
)

// corrupting changes the last byte of each ciphertext that it stores.
type corrupting struct{ sealedvalue.Ledger }

func (c corrupting) Call(ctx context.Context, command string, arguments ...map[string]any) error {
	data := arguments[len(arguments)-1]["data"].([]byte)
	data[len(data)-1]++
	return c.Ledger.Call(ctx, command, arguments...)
}

// TestSealedValues runs in memory and on a real node.
func TestSealedValues(t *testing.T) {
	t.Parallel()
	const source = `
load("lib.star", "require_sealed")

def offer(value, context, to):
    require_sealed(value, signers()[0].organisation, context, [to])

command(offer, value = bytes, context = str, to = str)
`
	story := func(s *scenarios.Stage) {
		fails := func(what string, err error, want reason.Code) {
			code, _ := reason.CodeOf(err)
			s.Equal(what, code, want)
		}
		s.Deploy("probe", source, nil)
		_, err := s.Sealer("op-one").Seal(s.Ctx, "deal/1", nil, "op-two")
		fails("sealing to an organisation without a key", err, reason.NoEncryptionKey)

		s.SetTime(s.NextMonth())
		content := bytes.Repeat([]byte("a price "), 4000)
		first := s.Seal("op-one", "deal/1", content, "op-two")
		_, err = s.Sealer("op-two").RotateKey(s.Ctx)
		s.Check(err)
		second := s.Seal("op-one", "deal/2", []byte("5"), "op-two")
		s.Equal("the value from before the rotation", s.Open("op-two", "op-one", first), content)
		s.Equal("the value from after it", s.Open("op-two", "op-one", second), []byte("5"))
		s.Equal("the sender's own copy", s.Open("op-one", "op-one", second), []byte("5"))

		ref := sealedvalue.Ref{Sender: "op-one", Commitment: sealedvalue.Digest(first)}
		outsider := s.Sealer("regulator")
		_, err = outsider.Open(s.Ctx, ref)
		fails("an outsider", err, reason.NotARecipient)
		proof, err := s.Sealer("op-two").Prove(s.Ctx, ref)
		s.Check(err)
		value, err := sealedvalue.Verify(s.Ctx, outsider.Ledger, proof)
		s.Check(err)
		s.Equal("the proved content", value.Content, content)
		proof.Commitment = sealedvalue.Digest(second)
		_, err = sealedvalue.Verify(s.Ctx, outsider.Ledger, proof)
		fails("the proof of another value", err, reason.BadSealedProof)

		cheat := s.Sealer("op-one")
		cheat.Ledger = corrupting{cheat.Ledger}
		ref, err = cheat.Seal(s.Ctx, "deal/3", []byte("5"), "op-two")
		s.Check(err)
		_, err = s.Sealer("op-two").Open(s.Ctx, ref)
		fails("opening a corrupt value", err, reason.CommitmentMismatch)
		proof, err = s.Sealer("op-two").Prove(s.Ctx, ref)
		s.Check(err)
		_, err = sealedvalue.Verify(s.Ctx, outsider.Ledger, proof)
		fails("the proof of a mismatch", err, reason.CommitmentMismatch)

		offer := func(context, to string) scenarios.Call {
			return scenarios.Call{
				Contract:  "probe",
				Command:   "offer",
				Arguments: scenarios.Args{"value": first, "context": context, "to": to},
			}
		}
		s.Submit("op-one", offer("deal/1", "op-two"))
		s.Refused(scenarios.Refusal(249), "op-one", offer("deal/2", "op-two"))
		s.Refused(scenarios.Refusal(249), "op-one", offer("deal/1", "regulator"))
		s.Refused(scenarios.Refusal(249), "op-two", offer("deal/1", "op-one"))
	}
	scenariotest.Play(t, story)
	if err := Play(t.Context(), t.Output(), story); err != nil {
		t.Fatal(err)
	}
}
