package node

import (
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/programs/installation/recovery"
)

// replacePolicies is the advice after clocks that were ahead. An idle holder cannot notice the wrong date by itself.
const replacePolicies = "Trust policies that were fetched or renewed with a wrong clock last too long. Once the ledger runs again, tell everybody who has one, also in a saved context, to replace it with quorate policy fetch. Each member must also run quorate gov member rotate, so that verifiers refuse the status proofs from that time."

func newResetClock(service ServiceCheck) *cobra.Command {
	var config, signer string
	cmd := &cobra.Command{
		Use:   "reset-clock --config FILE --signer KEY",
		Short: "Repair a sole member that has run with a clock that was ahead",
		Long: `Take the ledger's time back to that of this machine. The ledger's time never goes back by itself, so
a sole member that has once run with a clock that was ahead would otherwise stop until that time has come.

Correct the clock and stop the daemon first. The command validates the log, and keeps every certificate and revocation.
At its next start the node opens a new log, and the service replaces its OCSP responder certificates. See
docs/guides/start.md. Several members use quorate node continue plan instead.`,
		Example: "  quorate node reset-clock --config corp/quorate.json --signer corp/offline/governance.key",
	}
	cmd.Flags().StringVar(&config, "config", "", configHelp)
	cmd.Flags().StringVar(&signer, "signer", "", "the member's governance key")
	cli.YesFlag(cmd)
	return cli.Command(cli.Require(cmd, "config", "signer"),
		func(cmd *cobra.Command, _ []string) (*recovery.ClockReset, error) {
			key, _, err := input.ReadSigner(signer)
			if err != nil {
				return nil, err
			}
			c, err := channelOf(cmd.Context(), config, service)
			if err != nil {
				return nil, err
			}
			err = cli.Confirm(cmd, "The ledger's time will go back to %s. Go on only if that is the right time.",
				time.Now().UTC().Format(time.RFC3339))
			if err != nil {
				return nil, err
			}
			return recovery.ResetClock(cmd.Context(), c, key, time.Now())
		}, showClockReset)
}

func showClockReset(w io.Writer, r *recovery.ClockReset) error {
	cli.PrintLine(w, "Kept all %d log entries. Start the daemon, which continues in log %d, and take a new backup.",
		r.Entries, r.Log)
	cli.PrintLine(w, "The misdated checkpoints have dates up to %s. Each will look fresh from 5 minutes before its date until a verifier's maximum age after it. Whoever has kept one can then hide later revocations.",
		r.Misdated.Format(time.RFC3339))
	cli.PrintLine(w, "Certificates that were issued with the wrong clock are not valid yet, so issue them again.")
	cli.PrintLine(w, replacePolicies)
	cli.PrintLine(w, "Kept the old data in %s. Never start it again, and delete it once all works.", r.Previous)
	return nil
}
