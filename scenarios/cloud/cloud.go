// Package cloud is the scenario in which a customer buys any member's cloud or network product at one portal. Its
// adapter takes orders in the TM Forum Product Ordering API (TMF622 v5), and reports a meter's samples. See
// docs/guides/app/scenarios/cloud.md.
package cloud

import (
	_ "embed"
	"encoding/hex"
	"errors"
	"fmt"
	"net"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/scenarios"
)

// Contract is the name under which the contract is deployed.
const Contract = "cloud"

// alreadyReported is the contract's refusal code for a meter's second report of a day.
const alreadyReported = 9

//go:embed cloud.star
var source string

// Scenario describes the scenario.
func Scenario() scenarios.Scenario {
	return scenarios.Scenario{
		Name:      "cloud",
		Summary:   "Order any member's product at one portal, and agree on the bill",
		Contracts: map[string]string{Contract: source},
		Commands: func(cli scenarios.CLI) []*cobra.Command {
			return []*cobra.Command{newOffer(cli), newAgree(cli), newServe(cli), newMeter(cli), newInvoice(cli)}
		},
		Story: story,
		Load:  load,
	}
}

func newServe(cli scenarios.CLI) *cobra.Command {
	var endpoint scenarios.Endpoint
	cmd := &cobra.Command{
		Use:   "serve --signer KEY --meter KEY_ID --orders DIR",
		Short: "Take TMF622 product orders",
		Long: `Serve POST /productOrder and GET /productOrder/{id} for a portal. The ledger gets the product and the
quantity, and delivers the sealed configuration to the seller. The customer's details stay in the directory --orders.
Any address but the loopback needs --token-file and TLS.`,
		Example: "  quorate-scenarios cloud serve --signer portal.key --meter $METER --orders orders",
	}
	endpoint.Flags(cmd, "127.0.0.1:8622")
	meter := cmd.Flags().String("meter", "", "the key id of the portal's meter device, in hexadecimal")
	dir := cmd.Flags().String("orders", "", "the directory that keeps the orders")
	tokenFile := cmd.Flags().String("token-file", "", "a file with the bearer token that clients must send")
	return cli.Submitting(cmd, func(s *scenarios.Session, _ []string) (err error) {
		cfg := Config{Ledger: s.Ledger, Dir: *dir, Log: s.Log(endpoint)}
		if *dir == "" {
			return input.Usage(errors.New("--orders is missing"))
		}
		if cfg.Meter, err = hex.DecodeString(*meter); err != nil || len(cfg.Meter) != len(ledger.Hash{}) {
			return input.Usage(fmt.Errorf("--meter %q is not a key id of 64 hexadecimal digits", *meter))
		}
		if *tokenFile != "" {
			token, err := input.ReadSmall(*tokenFile, 4096)
			if err != nil {
				return err
			}
			cfg.Token = strings.TrimSpace(string(token))
			if len(cfg.Token) < 16 {
				return input.Usage(fmt.Errorf("%s: the token has %d characters, but needs at least 16",
					*tokenFile, len(cfg.Token)))
			}
		}
		host, _, _ := net.SplitHostPort(endpoint.Listen)
		switch public := host != "localhost" && !net.ParseIP(host).IsLoopback(); {
		case public && cfg.Token == "":
			return input.Usage(fmt.Errorf("--listen %s is not on the loopback; add --token-file", endpoint.Listen))
		case public && endpoint.TLS == nil:
			return input.Usage(fmt.Errorf("--listen %s is not on the loopback; add --tls-cert", endpoint.Listen))
		}
		portal, err := NewPortal(cfg)
		if err != nil {
			return err
		}
		endpoint.StateDir = *dir
		return s.Serve(endpoint, portal)
	})
}

func newMeter(cli scenarios.CLI) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "meter ORDER FILE --signer KEY --cosigner METER_KEY",
		Short: "Report a meter's samples, day by day",
		Long: `Add up a CSV file with the columns timestamp and value (bytes), and report each day's peak and
off-peak bytes. A day can be reported only once, so the file must have all of its samples. Days that are already
reported are skipped.`,
		Example: "  quorate-scenarios cloud meter $ORDER traffic.csv --last-day 2030-01-31 --signer service.key --cosigner meter.key",
		Args:    cobra.ExactArgs(2),
	}
	first := cmd.Flags().String("first-day", "", "leave out the file's days before this one, such as 2030-01-01")
	last := cmd.Flags().String("last-day", "", "leave out the file's days after this one")
	shift := cmd.Flags().Int("shift", 0, "add this many days to every date, to replay old data")
	return cli.Submitting(cmd, func(s *scenarios.Session, args []string) error {
		file, err := os.Open(args[1])
		if err != nil {
			return input.Usage(err)
		}
		defer file.Close()
		days, err := ReadTraffic(file)
		if err != nil {
			return input.Usage(fmt.Errorf("%s: %w", args[1], err))
		}
		if days, err = Select(days, *first, *last, *shift); err != nil {
			return input.Usage(fmt.Errorf("%s: %w", args[1], err))
		}
		outcome, err := Report(s.Cmd.Context(), s.Ledger, args[0], days)
		// A refused day does not stop the others, so the counts are printed after an error too.
		return errors.Join(err, s.Print(outcome, "Reported %d days, and skipped %d that were already reported.",
			outcome.Reported, outcome.Skipped))
	})
}

func newInvoice(cli scenarios.CLI) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "invoice ORDER MONTH --keys DIR",
		Short:   "Price an order's agreed usage in a month by its sealed prices",
		Example: "  quorate-scenarios cloud invoice $ORDER 2030-01 --keys encryption-keys",
		Args:    cobra.ExactArgs(2),
	}
	return cli.Reading(cmd, scenarios.Sealing(cmd, func(s *scenarios.Session, args []string) error {
		start, err := time.Parse("2006-01", args[1])
		if err != nil {
			return input.Usage(fmt.Errorf("%q is not a month such as 2030-01", args[1]))
		}
		v, err := Bill(s.Cmd.Context(), s.Ledger, s.Sealer, args[0], start, start.AddDate(0, 1, 0))
		if err != nil {
			return err
		}
		return s.Print(v, "Fees %d and traffic %d make %d cents: %d for the seller and %d for the portal.\n"+
			"Disputed days: %q\nUnreported days: %q",
			v.Fees, v.Traffic, v.Total, v.Seller, v.Portal, v.Disputed, v.Unreported)
	}))
}
