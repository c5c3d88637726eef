package cloud

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/client/sealedvalue"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/scenarios"
)

// maxPrices is the size limit of a price list, in bytes.
const maxPrices = 4096

// prices are what a seller seals to a portal for one product. Money is in cents.
type prices struct {
	Fee           *scenarios.Decimal // for each unit and day
	Peak, OffPeak *scenarios.Decimal // for each million bytes
	Commission    *scenarios.Decimal // the portal's part, in basis points
}

// parsePrices reads a price list. An error has the code reason.BadArguments.
func parsePrices(data []byte) (p prices, _ error) {
	var given map[string]json.RawMessage
	if err := input.StrictJSON(data, &given); err != nil {
		return p, reason.New(reason.BadArguments, "%v", err)
	}
	fields := map[string]**scenarios.Decimal{
		"fee": &p.Fee, "peak": &p.Peak, "off_peak": &p.OffPeak, "commission": &p.Commission,
	}
	for _, name := range slices.Sorted(maps.Keys(given)) {
		if fields[name] == nil {
			return p, reason.New(reason.BadArguments, "the field %.50q is not fee, peak, off_peak or commission", name)
		}
		*fields[name] = new(scenarios.Decimal)
		if err := (*fields[name]).UnmarshalJSON(given[name]); err != nil {
			return p, reason.New(reason.BadArguments, "%s: %v", name, err)
		}
	}
	if p.Commission.Cmp(scenarios.Ratio(10_000, 1)) > 0 {
		return p, reason.New(reason.BadArguments, "commission is %s, but must be at most 10000", p.Commission)
	}
	if whole, _ := p.Commission.Floor(); p.Commission.Cmp(scenarios.Ratio(whole, 1)) != 0 {
		return p, reason.New(reason.BadArguments,
			"commission is %s, but must be whole basis points, such as 500 for 5%%", p.Commission)
	}
	for _, name := range slices.Sorted(maps.Keys(fields)) {
		if *fields[name] == nil {
			return p, reason.New(reason.BadArguments, "the field %s is missing; write 0 if it is not charged", name)
		}
	}
	return p, nil
}

func openPrices(ctx context.Context, keys *sealedvalue.Client, ref sealedvalue.Ref) (prices, error) {
	sealed, err := keys.Open(ctx, ref)
	if err != nil {
		return prices{}, err
	}
	p, err := parsePrices(sealed.Content)
	if err != nil {
		return p, fmt.Errorf("the prices in %s: %w", ref, err)
	}
	return p, nil
}

// An Offer lets a portal order a product from Start until End.
type Offer struct {
	Product, Portal, Arbiter string
	Start, End               time.Time
}

// Send checks a price list, seals it to the portal and makes the offer. A seller must be among the signers.
func (o Offer) Send(ctx context.Context, l scenarios.Ledger, priceList []byte) (ref sealedvalue.Ref, err error) {
	if _, err := parsePrices(priceList); err != nil {
		return ref, err
	}
	sealer := &sealedvalue.Client{Ledger: l.SealedValues()}
	if ref, err = sealer.Seal(ctx, "cloud/prices/"+o.Product, priceList, o.Portal); err != nil {
		return ref, err
	}
	_, err = scenarios.Do(ctx, l, scenarios.Call{Contract: Contract, Command: "authorise", Arguments: scenarios.Args{
		"product": o.Product, "portal": o.Portal, "arbiter": o.Arbiter, "prices": ref.Commitment[:],
		"start": o.Start.Unix(), "end": o.End.Unix(),
	}})
	return ref, err
}

// Agree accepts the offer of a product, if a bill can be computed from its sealed prices. A portal must be among the
// signers.
func Agree(
	ctx context.Context, l scenarios.Ledger, keys *sealedvalue.Client, product string, ref sealedvalue.Ref,
	arbiter string,
) error {
	if _, err := openPrices(ctx, keys, ref); err != nil {
		return err
	}
	_, err := scenarios.Do(ctx, l, scenarios.Call{Contract: Contract, Command: "agree",
		Arguments: scenarios.Args{"product": product, "prices": ref.Commitment[:], "arbiter": arbiter}})
	return err
}

// requireFlags makes it a usage error to leave out one of a command's flags, or to give other than two arguments.
func requireFlags(cmd *cobra.Command, names ...string) {
	for _, name := range names {
		cmd.MarkFlagRequired(name)
	}
	cmd.Args = cobra.MatchAll(cobra.ExactArgs(2), func(cmd *cobra.Command, _ []string) error {
		return cmd.ValidateRequiredFlags()
	})
}

func newOffer(cli scenarios.CLI) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "offer PRODUCT FILE --portal ORG --arbiter ORG --last-day DATE --signer KEY",
		Short: "Check a price list, and offer it to a portal",
		Example: "  quorate-scenarios cloud offer line prices.json --portal op-one --arbiter regulator \\\n" +
			"    --last-day 2030-12-31 --signer seller.key",
	}
	var o Offer
	cmd.Flags().StringVar(&o.Portal, "portal", "", "the organisation that may order the product")
	cmd.Flags().StringVar(&o.Arbiter, "arbiter", "", "the organisation that decides disputes")
	first := cmd.Flags().String("first-day", "", "the first day on which the portal may order (default: at once)")
	last := cmd.Flags().String("last-day", "", "the last day on which the portal may order, such as 2030-12-31")
	requireFlags(cmd, "portal", "arbiter", "last-day")
	return cli.Submitting(cmd, func(s *scenarios.Session, args []string) (err error) {
		o.Product = args[0]
		o.Start = time.Unix(0, 0)
		if *first != "" {
			if o.Start, err = time.Parse(time.DateOnly, *first); err != nil {
				return input.Usage(fmt.Errorf("--first-day %q is not a date such as 2030-01-31", *first))
			}
		}
		if o.End, err = time.Parse(time.DateOnly, *last); err != nil {
			return input.Usage(fmt.Errorf("--last-day %q is not a date such as 2030-01-31", *last))
		}
		if o.End.Before(o.Start) {
			return input.Usage(fmt.Errorf("--last-day %s is before the first day %s",
				*last, o.Start.UTC().Format(time.DateOnly)))
		}
		o.End = o.End.AddDate(0, 0, 1)
		priceList, err := input.ReadSmall(args[1], maxPrices)
		if err != nil {
			return input.Usage(err)
		}
		ref, err := o.Send(s.Cmd.Context(), s.Ledger, priceList)
		if err != nil {
			return err
		}
		return s.Print(map[string]any{"value": ref}, "Offered the prices as the sealed value %s", ref)
	})
}

func newAgree(cli scenarios.CLI) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "agree PRODUCT SELLER/COMMITMENT --arbiter ORG --keys DIR --signer KEY",
		Short: "Check a seller's sealed price list, and accept it",
		Example: "  quorate-scenarios cloud agree line op-two/$COMMITMENT --arbiter regulator \\\n" +
			"    --keys encryption-keys --signer portal.key",
	}
	arbiter := cmd.Flags().String("arbiter", "", "the organisation that decides disputes")
	requireFlags(cmd, "arbiter")
	return cli.Submitting(cmd, scenarios.Sealing(cmd, func(s *scenarios.Session, args []string) error {
		ref, err := sealedvalue.ParseRef(args[1])
		if err != nil {
			return input.Usage(err)
		}
		if err := Agree(s.Cmd.Context(), s.Ledger, s.Sealer, args[0], ref, *arbiter); err != nil {
			return err
		}
		return s.Print(map[string]any{"value": ref}, "Agreed to the prices in %s", ref)
	}))
}
