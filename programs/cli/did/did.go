// Package did holds the command "did", which resolves decentralised identifiers.
package did

import (
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/identity/did"
	"github.com/quorate-pki/quorate/programs/cli"
)

// New returns the command "did".
func New() *cobra.Command {
	return cli.Noun("did", "Resolve decentralised identifiers", newResolve())
}

func newResolve() *cobra.Command {
	var r cli.Remote
	var content any // the document or its fragment, if the subject is active
	var maxAge time.Duration
	cmd := &cobra.Command{
		Use:   "resolve --node URL --policy FILE [--json] DID",
		Short: "Print the verified DID document of a device or organisation",
		Long: `Resolves a did:quorate identifier. The command verifies the node's receipts and status proofs against the
policy, and checks that the document follows from them. It asks the next node if they do not.

Append ?versionId=N or ?versionTime=2026-01-31T12:00:00Z to the DID for an earlier version, and #FRAGMENT for one
key or service. ?service=ID keeps only that service, and &relativeRef=PATH extends its endpoint.
The document goes to standard output, and the subject's status to standard error.

Exit code 0: the subject is active; 1: it is suspended, expired or deactivated, or a proof is wrong; 3: no node
knows the DID, or the answer is too old.`,
		Example: `  quorate did resolve did:quorate:quorate.example:device:acme-cells:ACME-000001
  quorate did resolve --json did:quorate:quorate.example:org:op-one`,
		Args: cobra.ExactArgs(1),
	}
	cmd.Flags().DurationVar(&maxAge, "max-age", did.DefaultMaxAge, "maximum age of the status proofs")
	return cli.Query(cmd, &r, func(cmd *cobra.Command, c *client.Client, args []string) (*did.Result, error) {
		u, err := did.ParseURL(args[0])
		if err != nil {
			return nil, input.Usage(err)
		}
		resolver := did.Client{Nodes: c.Nodes().URLs(), HTTP: c.HTTP(), Trust: c.Following(cmd.Context()),
			Now: time.Now, MaxAge: maxAge}
		result, err := resolver.Resolve(cmd.Context(), u)
		if err != nil {
			return nil, err
		}
		if result.Metadata.Status != did.Active {
			return result, cli.NoIf(true)
		}
		content, err = result.Document.Dereference(u)
		return result, err
	}, func(w io.Writer, result *did.Result) error {
		m := result.Metadata
		fmt.Fprintf(cmd.ErrOrStderr(), "%s: version %s, verified as of %s\n",
			m.Status, m.VersionID, m.AsOf.Format(time.RFC3339))
		if content == nil {
			return nil
		}
		return cli.PrintJSON(w, content)
	})
}
