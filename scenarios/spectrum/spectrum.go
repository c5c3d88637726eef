// Package spectrum is the scenario in which operators rent licensed spectrum to each other. Its adapter answers radios
// in the WInnForum SAS-CBSD protocol (WINNF-TS-0016). See docs/guides/app/scenarios/spectrum.md.
package spectrum

import (
	_ "embed"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/scenarios"
)

// Contract is the name under which the contract is deployed.
const Contract = "spectrum"

//go:embed spectrum.star
var source string

// Scenario describes the scenario.
func Scenario() scenarios.Scenario {
	return scenarios.Scenario{
		Name:      "spectrum",
		Summary:   "Lease idle spectrum, and tell radios whether they may transmit",
		Contracts: map[string]string{Contract: source},
		Commands:  commands,
		Story:     story,
		Load:      load,
	}
}

func commands(cli scenarios.CLI) []*cobra.Command {
	endpoint := scenarios.Endpoint{DeviceTLS: true}
	cmd := &cobra.Command{
		Use:   "serve --tls-cert FILE --tls-key FILE",
		Short: "Answer radios in the SAS-CBSD protocol",
		Long: `Serve registration, spectrumInquiry, grant, heartbeat, relinquishment and deregistration under /v1.2/.
A radio authenticates with its published certificate. The answers follow the leases on the ledger, and nothing is
written to it.`,
		Example: "  quorate-scenarios spectrum serve --tls-cert sas.pem --tls-key sas.key",
	}
	endpoint.Flags(cmd, "127.0.0.1:9443")
	return []*cobra.Command{cli.Reading(cmd, func(s *scenarios.Session, _ []string) error {
		return s.Serve(endpoint, NewSAS(Config{Ledger: s.Ledger, Now: time.Now, Log: s.Log(endpoint)}))
	})}
}
