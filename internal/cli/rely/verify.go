package rely

import (
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/internal/cli"
	"github.com/quorate-pki/quorate/internal/input"
	"github.com/quorate-pki/quorate/internal/reason"
	"github.com/quorate-pki/quorate/ledger/client"
	"github.com/quorate-pki/quorate/verify"
)

func newVerify() *cobra.Command {
	var trusted cli.Offline
	var receipt, status string
	var publishedOnly, asJSON bool
	var maxAge time.Duration
	cmd := &cobra.Command{
		Use:   "verify --policy FILE [--channel-proof FILE [--channel-members FILE]] --receipt FILE [--status FILE | --published-only] [--members FILE] [--max-age 24h] [--json] CERT",
		Short: "Check a receipt, and a status, offline",
		Long: `Check offline that a certificate was published, and with --status that it still stood. Without a status the
verdict is "published, status not checked", exit 3; --published-only makes that 0.

A policy past its expiry is refused, exit 3. What a newer member set signed than the policy's own is good when
the receipt, or --members, brings the member sets in between: each is signed by a quorum of the one before,
and the last is proved to have come into force. A receipt that only earlier members signed is renewed by
quorate status --save-receipt.

With --json it is an object of docs/guides/gateway/status.md, on one line.`,
		Example: "  quorate verify --policy q/policy --receipt dev1/cert.pem.tlog-proof --status dev1.status dev1/cert.pem",
		Args:    cli.Args(cobra.ExactArgs(1)),
		RunE: func(cmd *cobra.Command, a []string) error {
			if err := cli.Needs(map[string]string{"policy": trusted.Policy, "receipt": receipt}); err != nil {
				return err
			}
			if status != "" && publishedOnly {
				return input.Usage(errors.New("--status and --published-only exclude each other"))
			}
			out := cli.TextOut(cmd.OutOrStdout(), asJSON)
			p, err := trusted.Trust(out)
			if err != nil {
				return err
			}
			der, err := input.ReadCertificate(a[0])
			if err != nil {
				return err
			}
			raw, err := input.ReadSmall(receipt, input.MaxProofFile)
			if err != nil {
				return err
			}
			proof := raw
			pub, err := verify.Receipt(p, proof, der)
			if err != nil {
				return otherMembers(err)
			}
			j := cli.JudgementOf(client.Item{Name: a[0], DER: der}, p)
			j.Published = cli.ShowPublished(pub)
			j.Published.Tell(out)
			var standing *verify.Standing
			if status != "" {
				if raw, err = input.ReadSmall(status, input.MaxProofFile); err != nil {
					return err
				}
				if standing, err = verify.Status(p.Carried(proof), raw, pub.Leaf); err != nil {
					return otherMembers(err)
				}
			}
			no := verify.Verdict(pub, standing, der, time.Now(), maxAge)
			if standing != nil {
				j.Standing = cli.ShowStanding(pub, standing)
				j.Standing.Tell(out)
			}
			return j.Conclude(cmd.OutOrStdout(), asJSON, no, publishedOnly)
		},
	}
	trusted.Flags(cmd)
	f := cmd.Flags()
	f.StringVar(&receipt, "receipt", "", "receipt of the certificate (.tlog-proof)")
	f.StringVar(&status, "status", "", "status proof, as quorate status --save writes it")
	f.BoolVar(&publishedOnly, "published-only", false, "do not ask whether it still stands")
	f.DurationVar(&maxAge, "max-age", 24*time.Hour, "how old a status may be")
	f.BoolVar(&asJSON, "json", false, "print it as JSON")
	return cmd
}

// otherMembers adds what to do where it may be that the policy and a proof are of different members: offline nobody can
// tell.
func otherMembers(err error) error {
	if c, _ := reason.CodeOf(err); c != reason.QuorumNotReached && c != reason.NoLogSignature {
		return err
	}
	return fmt.Errorf("%w. If the proof is newer than the policy: quorate policy update, or --members; if it is older: quorate status --save-receipt", err)
}
