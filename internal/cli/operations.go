package cli

import (
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/internal/input"
	"github.com/quorate-pki/quorate/internal/reason"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/client"
)

// CANamed is the id of a CA's key: as it stands, or of a certificate file.
func CANamed(s string) (ledger.Hash, error) {
	if id, err := ledger.ParseHash(s); err == nil {
		return id, nil
	}
	der, err := input.ReadCertificate(s)
	if err != nil {
		return ledger.Hash{}, err
	}
	a, err := profile.ParseAuthority(der)
	if err != nil {
		return ledger.Hash{}, fmt.Errorf("%s: %w", s, err)
	}
	return a.Key.ID(), nil
}

// Operate submits one operation and tells a refusal.
func Operate(cmd *cobra.Command, c *client.Client, body []byte, keys ...ledger.Signer) (ledger.Verdict, error) {
	res, err := c.Operate(cmd.Context(), [][]byte{body}, ledger.EachAlone, time.Now(), keys...)
	if err != nil {
		return ledger.Verdict{}, err
	}
	v := res.Verdicts[0]
	if !v.Code.OK() {
		return v, RefusedOperation(cmd, c, body, v.Code)
	}
	return v, nil
}

// RefusedOperation tells a refusal, and whose names are in the way, or how long it must be held, when it is for that.
// This is asked after the verdict, which stands without it.
func RefusedOperation(cmd *cobra.Command, c *client.Client, body []byte, code reason.Code) error {
	switch code {
	case reason.HoldTooShort:
		_, now, err := c.Members(cmd.Context())
		if err != nil {
			fmt.Fprintf(cmd.ErrOrStderr(), "how long it must be held cannot be said: %s\n", Message(err))
			break
		}
		fmt.Fprintf(cmd.OutOrStdout(), "! the rules in force demand --hold %s\n", Milliseconds(uint64(now.Hold)))
	case reason.NamespaceOverlap:
		h := &Holdings{Ctx: cmd.Context(), Client: c}
		if err := h.overlaps(cmd.OutOrStdout(), body); err != nil {
			fmt.Fprintf(cmd.ErrOrStderr(), "whose names it overlaps cannot be said: %s\n", Message(err))
		}
	}
	return Refused(cmd, code)
}

func Refused(cmd *cobra.Command, code reason.Code) error {
	row := reason.Of(code)
	fmt.Fprintf(cmd.OutOrStdout(), "refused  %s (%d): %s\n", row.Slug, code, row.Sentence)
	return Exit(ExitNo)
}

// KeyNamed is a key's id: as it stands, or of a public key file.
func KeyNamed(s string) (ledger.Hash, error) {
	if id, err := ledger.ParseHash(s); err == nil {
		return id, nil
	}
	spki, err := input.ReadPublic(s)
	return ledger.Sum(spki), err
}

func Milliseconds(n uint64) time.Duration { return time.Duration(n) * time.Millisecond }
