// Package circulation is the scenario in which a data holder releases data only against payment, consent or internal
// approval. Its adapter is a gateway with a Dataspace Protocol 2025-1 catalogue. See
// docs/guides/app/scenarios/circulation.md.
package circulation

import (
	_ "embed"
	"encoding/hex"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/scenarios"
	"github.com/quorate-pki/quorate/scenarios/circulation/watermark"
)

// Contract is the name under which the contract is deployed.
const Contract = "circulation"

// The contract's refusal codes that the adapter or the story handles.
const (
	badArgument    = 1
	unknown        = 3
	consentNotLive = 6
	altered        = 11
)

//go:embed circulation.star
var source string

// Scenario describes the scenario.
func Scenario() scenarios.Scenario {
	return scenarios.Scenario{
		Name:      "circulation",
		Summary:   "Release data only against payment, consent or approval",
		Contracts: map[string]string{Contract: source},
		Commands:  commands,
		Story:     story,
		Load:      load,
		Sample:    sample,
	}
}

func commands(cli scenarios.CLI) []*cobra.Command {
	return []*cobra.Command{newPublish(cli), newServe(cli), newQuery(cli), newTrace(cli)}
}

var errNoStore = input.Usage(errors.New("--store is missing"))

func newPublish(cli scenarios.CLI) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "publish ID FILE --title TEXT --grade GRADE --store DIR --signer KEY --cosigner GATEWAY_KEY",
		Short: "Publish a CSV file as a dataset",
		Long: `Count and hash the rows of a CSV file with a header, and publish it. The file stays where it is. The
directory --store records its path for the gateway, and any salt, subject and watermark key.`,
		Example: `  quorate-scenarios circulation publish air air.csv --title "Air quality" --grade open \
    --payee bolt-sensors=2000 \
    --store store --signer service.key --cosigner gateway.key`,
		Args: cobra.ExactArgs(2),
	}
	var p Publication
	flags := cmd.Flags()
	flags.StringVar(&p.Title, "title", "", "the dataset's public title")
	flags.StringVar(&p.Grade, "grade", "", "the id of the dataset's grade")
	flags.StringVar(&p.Scope, "consent-scope", "", "for personal data: the scope that a consent must name")
	flags.StringVar(&p.Parent, "previous", "", "the id of the previous version")
	flags.StringVar(&p.Source, "derived-from", "", "the id of the dataset from which this one was derived")
	flags.StringVar(&p.SubjectColumn, "subject-column", "",
		"for personal data about many people: the column with their ids")
	marks := flags.StringArray("mark", nil,
		"COLUMN=TOLERANCE: let a watermark change the column's values by this much (repeatable)")
	subject := flags.String("subject", "", "for personal data: the key id of the person's pseudonym, in hexadecimal")
	payees := flags.StringArray("payee", nil, "ORGANISATION=SHARE: a share of each sale in basis points (repeatable)")
	store := flags.String("store", "", "the gateway's directory")
	return cli.Submitting(cmd, func(s *scenarios.Session, args []string) (err error) {
		if *store == "" {
			return errNoStore
		}
		p.ID = args[0]
		p.File = args[1]
		if p.Subject, err = hex.DecodeString(*subject); err != nil {
			return input.Usage(fmt.Errorf("--subject: %w", err))
		}
		for _, payee := range *payees {
			organisation, share, _ := strings.Cut(payee, "=")
			bp, err := strconv.Atoi(share)
			if err != nil {
				return input.Usage(fmt.Errorf("--payee %q: want ORGANISATION=SHARE, such as op-two=2000", payee))
			}
			p.Payees = append(p.Payees, Payee{organisation, bp})
		}
		for _, mark := range *marks {
			column, tolerance, _ := strings.Cut(mark, "=")
			p.Marks = append(p.Marks, watermark.Column{Title: column, Tolerance: tolerance})
		}
		d, err := Publish(s.Cmd.Context(), s.Ledger, *store, p)
		if err != nil {
			return err
		}
		return s.Print(d, "Published %q: %d rows at %d points, digest %x", d.ID, d.Rows, d.Price, []byte(d.Digest))
	})
}

func newServe(cli scenarios.CLI) *cobra.Command {
	endpoint := scenarios.Endpoint{DeviceTLS: true}
	cmd := &cobra.Command{
		Use:   "serve --owner ORG --store DIR --signer KEY --cosigner GATEWAY_KEY --tls-cert FILE --tls-key FILE",
		Short: "Serve the catalogue, the downloads and the queries by subject",
		Long: `Serve POST /catalog/request of the Dataspace Protocol, and a download URL for each dataset. A download
needs the certificate of a recipient's device. The gateway hashes the file again, and sends it once the release is on
the ledger. POST /records answers the command "query".`,
		Example: `  quorate-scenarios circulation serve --owner op-one --store store --signer service.key \
    --cosigner gateway.key \
    --tls-cert gateway.pem --tls-key gateway.key`,
	}
	endpoint.Flags(cmd, "127.0.0.1:9444")
	owner := cmd.Flags().String("owner", "", "the organisation whose datasets the gateway serves")
	store := cmd.Flags().String("store", "", `the directory that "publish" writes`)
	return cli.Submitting(cmd, func(s *scenarios.Session, _ []string) error {
		if *store == "" {
			return errNoStore
		}
		if *owner == "" {
			return input.Usage(errors.New("--owner is missing"))
		}
		endpoint.StateDir = *store
		return s.Serve(endpoint, NewGateway(Config{
			Ledger: s.Ledger,
			Owner:  *owner,
			Store:  *store,
			Log:    s.Log(endpoint),
		}))
	})
}
