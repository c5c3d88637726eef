package app

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/identity/credential"
	"github.com/quorate-pki/quorate/identity/registry"
	"github.com/quorate-pki/quorate/internal/outbound"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/reason"
)

func newCredential() *cobra.Command {
	cmd := cli.Noun("credential", "Verify claims such as age_over_18, also offline",
		newFetch(), newChallenge(), newVerify())
	cmd.Long = `Verify the claims that a subscriber presents from a credential (SD-JWT, RFC 9901). See
docs/guides/operator/identity-services.md.`
	return cmd
}

// issuers is the content of the file that fetch writes.
type issuers = map[string]*credential.IssuerProof

func readIssuers(path string) (proofs issuers, err error) {
	data, err := input.ReadSmall(path, 256<<20)
	if err != nil {
		return nil, err
	}
	if err := input.StrictJSON(data, &proofs); err != nil {
		return nil, input.Usage(fmt.Errorf("%s is not a file from quorate app credential fetch: %w", path, err))
	}
	return proofs, nil
}

func newFetch() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "fetch --issuers FILE [--operator NAME]...",
		Short: "Download the issuers' keys and status lists for offline use",
		Long: `Write the key and the status list of every active operator that issues credentials to a file, with the
ledger's proofs. Run it regularly: the verifier learns of revocations only from this file. If an operator does not
answer, the command keeps that operator's earlier proof and exits with 3.`,
		Example: "  quorate app credential fetch --issuers issuers.json",
	}
	outboundPolicy := cli.OutboundFlags(cmd)
	file := cmd.Flags().String("issuers", "", "the file to create or update")
	only := cmd.Flags().StringSlice("operator", nil, "fetch only this operator; may be repeated")
	cli.Require(cmd, "issuers")
	return cli.Query(cmd,
		new(cli.Remote), func(cmd *cobra.Command, nodes *client.Client, _ []string) ([]fetched, error) {
			policy, err := outboundPolicy()
			if err != nil {
				return nil, err
			}
			names, err := operators(cmd.Context(), nodes, *only)
			if err != nil {
				return nil, err
			}
			results, err := updateIssuers(cmd.Context(), nodes, policy, names, *file)
			if err != nil {
				return nil, err
			}
			if slices.ContainsFunc(results, func(r fetched) bool { return r.Status == "failed" }) {
				return results, cli.AfterResult(cli.Exit(cli.ExitUnknown))
			}
			return results, nil
		}, cli.Rows([]string{"OPERATOR", "STATUS", "DETAIL"}, func(r fetched) []any {
			return []any{r.Operator, r.Status, r.Detail}
		}))
}

// operators returns the names of the active operators, or checks that the given ones are among them.
func operators(ctx context.Context, nodes *client.Client, only []string) ([]string, error) {
	active, err := registry.ActiveOperators(ctx, nodes)
	if err != nil {
		return nil, err
	}
	if len(only) == 0 {
		return active, nil
	}
	for _, name := range only {
		if !slices.Contains(active, name) {
			return nil, input.Usage(fmt.Errorf("%s is not an active operator; those are %s",
				name, strings.Join(active, ", ")))
		}
	}
	return only, nil
}

// fetched is the result of fetch for one operator.
type fetched struct {
	Operator string `json:"operator"`
	Status   string `json:"status"` // "ok", "none" or "failed"
	Detail   string `json:"detail,omitempty"`
}

// updateIssuers replaces a file with the named operators' proofs. It keeps an old proof if it cannot fetch a new one.
func updateIssuers(
	ctx context.Context, nodes *client.Client, policy outbound.Policy, names []string, file string,
) (results []fetched, err error) {
	var old issuers
	if _, err := os.Stat(file); err == nil {
		if old, err = readIssuers(file); err != nil {
			return nil, err
		}
	}
	proofs := issuers{}
	for _, name := range names {
		proof, err := credential.Fetch(ctx, nodes, policy, name)
		switch {
		case err == nil:
			results = append(results, fetched{name, "ok", ""})
		case errors.Is(err, ledger.ErrNotFound) && old[name] == nil:
			results = append(results, fetched{name, "none", "it has issued no credentials"})
		default:
			results = append(results, fetched{name, "failed", err.Error()})
			proof = old[name]
		}
		if proof != nil {
			proofs[name] = proof
		}
	}
	data, err := json.Marshal(proofs)
	if err != nil {
		return nil, err
	}
	return results, input.WriteNamed(file, data)
}

func newChallenge() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "challenge --nonces DIR",
		Short:   "Print a nonce for the next presentation",
		Long:    "Print a new nonce and remember it in a directory. It can be answered once, within five minutes.",
		Example: "  nonce=$(quorate app credential challenge --nonces gate-7.nonces)",
	}
	dir := cmd.Flags().String("nonces", "", "directory for the open challenges")
	cli.Require(cmd, "nonces")
	return cli.Command(cmd, func(cmd *cobra.Command, _ []string) (*cli.Summary, error) {
		nonce, expiry, err := credential.NonceDir(*dir).New(time.Now())
		if err != nil {
			return nil, err
		}
		return cli.Summarise(map[string]any{"nonce": nonce, "expires": expiry},
			"%s", nonce), nil
	}, cli.ShowSummary)
}

func newVerify() *cobra.Command {
	var offline cli.Offline
	var v credential.Verifier
	cmd := &cobra.Command{
		Use:   "verify FILE --issuers FILE --nonces DIR --audience NAME [--require NAME=VALUE]... [--max-age 24h]",
		Short: "Check a presentation offline",
		Long: `Check a presentation against the trust policy, without a network, and print its claims. FILE has the
text of the QR code. With - as FILE, the command reads one line from standard input, as a scanner types it.

The exit code is 0 if the presentation is valid, 1 if it is refused, and 3 if the issuer's proof is older than
--max-age. A valid presentation can disclose age_over_18=false or nothing at all, so name the claims that you need
with --require.`,
		Example: "  quorate app credential verify shown.txt --issuers issuers.json --nonces gate-7.nonces --audience gate-7 --require age_over_18=true",
		Args:    cobra.ExactArgs(1),
	}
	offline.Flags(cmd)
	file := cmd.Flags().String("issuers", "", "the issuers' keys and status lists, from quorate app credential fetch")
	nonces := cmd.Flags().String("nonces", "",
		"directory with the open challenges, from quorate app credential challenge")
	required := cmd.Flags().StringArray("require", nil,
		"a claim that must be disclosed with this value; may be repeated")
	cmd.Flags().StringVar(&v.Audience, "audience", "", "this verifier's name")
	cmd.Flags().DurationVar(&v.MaxAge, "max-age", credential.DefaultMaxAge, "how old the issuer's proof may be")
	cli.Require(cmd, "issuers", "nonces", "audience")
	return cli.Command(cmd, func(cmd *cobra.Command, args []string) (_ *verdict, err error) {
		if v.Require, err = parseRequirements(*required); err != nil {
			return nil, err
		}
		if v.Trust, err = offline.Trust(); err != nil {
			return nil, err
		}
		if v.Issuers, err = readIssuers(*file); err != nil {
			return nil, err
		}
		presentation, err := readPresentation(cmd.InOrStdin(), args[0])
		if err != nil {
			return nil, err
		}
		v.Nonces = credential.NonceDir(*nonces)
		result, err := v.Verify(strings.TrimSpace(presentation), time.Now())
		if refusal, ok := errors.AsType[*reason.Error](err); ok && cli.WantsJSON(cmd) {
			code, _ := cli.ExitCode(err)
			return &verdict{
				Code:   refusal.Code,
				Reason: refusal.Code.String(),
				Detail: refusal.Detail,
			}, cli.AfterResult(cli.Exit(code))
		}
		return &verdict{Valid: true, Result: result}, err
	}, printClaims)
}

func parseRequirements(flags []string) (map[string]string, error) {
	required := map[string]string{}
	for _, flag := range flags {
		name, value, ok := strings.Cut(flag, "=")
		if _, repeated := required[name]; !ok || repeated {
			return nil, input.Usage(fmt.Errorf("--require is %q; want NAME=VALUE, once for each name", flag))
		}
		required[name] = value
	}
	return required, nil
}

func readPresentation(stdin io.Reader, path string) (string, error) {
	const limit = credential.MaxPresentation + int64(len("\r\n"))
	if path != "-" {
		data, err := input.ReadSmall(path, limit)
		return string(data), err
	}
	line, err := bufio.NewReader(io.LimitReader(stdin, limit)).ReadString('\n')
	if errors.Is(err, io.EOF) {
		err = nil
	}
	return line, err
}

// A verdict is what verify prints as JSON.
type verdict struct {
	Valid bool `json:"valid"`
	*credential.Result
	Code   reason.Code `json:"code,omitempty"`
	Reason string      `json:"reason,omitempty"`
	Detail string      `json:"detail,omitempty"`
}

// printClaims prints a valid presentation.
func printClaims(w io.Writer, result *verdict) error {
	cli.PrintLine(w, "The presentation is valid. %s issued the credential, and had not revoked it at %s.",
		result.Issuer, result.StatusAsOf.Format(time.RFC3339))
	table := cli.NewTable("CLAIM", "VALUE")
	for _, name := range slices.Sorted(maps.Keys(result.Claims)) {
		table.Add(name, credential.FormatClaim(result.Claims[name]))
	}
	return table.Print(w)
}
