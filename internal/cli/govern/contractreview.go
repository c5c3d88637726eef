package govern

import (
	"fmt"
	"io"

	"github.com/quorate-pki/quorate/internal/cli"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/wire"
)

// describeDeployment returns a one-line description of a contract deployment.
func describeDeployment(d *wire.Deployment) string {
	switch {
	case len(d.Parts) == 0 && d.Paused:
		return "pause contract " + d.Name
	case len(d.Parts) == 0:
		return "resume contract " + d.Name
	}
	line := fmt.Sprintf("deploy version %d of contract %s", d.Version, d.Name)
	if len(d.Parameters) > 0 {
		line += " with parameters " + cli.Printable(string(d.Parameters))
	}
	if d.Paused {
		line += ", paused"
	}
	return line
}

// showSource prints the source that a deployment names, after checking it against the proposal's hashes.
func (s *session) showSource(w io.Writer, d *wire.Deployment) error {
	if d == nil || len(d.Parts) == 0 {
		return nil
	}
	source, err := s.client.ContractSource(s.cmd.Context(), d.Parts)
	if err != nil {
		return fmt.Errorf("reading the source of contract %s: %w", d.Name, err)
	}
	fmt.Fprintf(w, "source    %d bytes, SHA-256 %x\n", len(source), ledger.Sum(source))
	cli.PrintSource(w, "  | ", string(source))
	return nil
}
