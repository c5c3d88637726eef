package cli

import (
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/programs/offer"
	"github.com/quorate-pki/quorate/reason"
)

// RefusedOperation is like [Refused], but first prints the required delay or the overlapping namespaces if these caused
// the refusal. If it cannot fetch such details, it still prints the refusal.
func RefusedOperation(cmd *cobra.Command, c *client.Client, body []byte, code reason.Code) error {
	switch code {
	case reason.DelayTooShort:
		_, now, err := c.Members().Latest(cmd.Context())
		if err != nil {
			fmt.Fprintf(cmd.ErrOrStderr(), "cannot fetch the minimum delay: %s\n", Message(err))
			break
		}
		fmt.Fprintf(Notes(cmd), "! the consortium requires at least --delay %s\n", Milliseconds(uint64(now.Delay)))
	case reason.NamespaceOverlap:
		lines, err := (&offer.Registry{Ctx: cmd.Context(), Client: c}).Overlaps(body)
		if err != nil {
			fmt.Fprintf(cmd.ErrOrStderr(), "cannot fetch the overlapping namespaces: %s\n", Message(err))
		}
		PrintLines(Notes(cmd), lines)
	}
	return Refused(cmd, code)
}

// Refused prints that the ledger refused an operation, and returns the exit code as an error.
func Refused(cmd *cobra.Command, code reason.Code) error {
	return Refuse(cmd, code, reason.Of(code).Sentence)
}

// Refuse is like [Refused], with an explanation in place of the code's general sentence.
func Refuse(cmd *cobra.Command, code reason.Code, detail string) error {
	if WantsJSON(cmd) {
		result := map[string]any{"code": code, "reason": code.String(), "detail": detail}
		if err := PrintJSON(cmd.OutOrStdout(), result); err != nil {
			return err
		}
		return Exit(ExitNo)
	}
	PrintLine(cmd.OutOrStdout(), "refused  %s (%d): %s", code, code, detail)
	return Exit(ExitNo)
}

// Milliseconds converts a number of milliseconds to a duration.
func Milliseconds(n uint64) time.Duration { return time.Duration(n) * time.Millisecond }
