package authority

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"iter"
	"net"
	"net/url"
	"slices"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/daemon/admin"
	"github.com/quorate-pki/quorate/enroll"
	"github.com/quorate-pki/quorate/enroll/imported"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/programs/cli/progress"
	"github.com/quorate-pki/quorate/programs/operator"
	"github.com/quorate-pki/quorate/reason"
)

// An importResult is the result of "quorate authority certificate import".
type importResult struct {
	DryRun bool `json:"dry_run,omitempty"`
	Read   struct {
		Certificates int `json:"certificates"`
		Revocations  int `json:"revocations"`
	} `json:"read"`
	// The next three count as imported.Progress does.
	Certificates int `json:"certificates"`
	Attached     int `json:"attached"`
	Revocations  int `json:"revocations"`
	imported.Findings
	// CRLs are the URLs of the issuers' complete CRLs.
	CRLs []string               `json:"crls"`
	URLs []operator.ImportedURL `json:"urls"`
}

func newCertificateImport() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "import {[--credential ID] FILE... | --from-step-ca STEPPATH --config FILE}",
		Short: "Import the certificates and CRLs of the CA software that you had before",
		Long: `Import what one of the service's issuing CAs signed before it moved to Quorate. Each FILE has
certificates or CRLs in PEM, or one of them in DER, or is a folder of such files. The service can then revoke the
certificates, and serves CRLs and OCSP for them, also at the URLs that they carry. They do not go onto the ledger.

If one file is bad, nothing changes. Run the command again at any time: it adds what is new, and never takes a
revocation back. An imported certificate can renew only once --credential has attached it to a credential. The command
lists the certificates that this credential cannot renew, and leaves them as they were.

With --from-step-ca, repeat the import of "quorate init --from-step-ca" after step-ca has stopped. That uses the
service's files, so run it before you start the service. See docs/guides/operator/moving.md.`,
		Example: `  quorate authority certificate import old-ca/newcerts old-ca.crl
  quorate authority certificate import --from-step-ca /etc/step-ca --config corp/quorate.json`,
		Args: cobra.MinimumNArgs(1),
	}
	var files imported.Files
	cmd.Flags().StringVar(&files.Credential, "credential", "",
		"id of the credential under which the certificates may renew")
	dryRun := cmd.Flags().Bool("dry-run", false, "make all checks, and change nothing")
	cli.AdminCommand(cmd, func(ctx context.Context, api *admin.Client, args []string) (*importResult, error) {
		if err := checkUnrevoked(ctx, api, files.Credential); err != nil {
			return nil, err
		}
		service := operator.ImportClient{API: api}
		status, err := service.Status(ctx)
		if err != nil {
			return nil, err
		}
		files.Paths = args
		if files.Issuers, err = status.Certificates(); err != nil {
			return nil, err
		}
		return runImport(ctx, service, imported.ReadFiles(files), *dryRun, cmd.ErrOrStderr())
	}, showImport)
	return orFromStepCA(cmd)
}

// checkUnrevoked refuses a credential that is unknown or revoked, unless its id is empty.
func checkUnrevoked(ctx context.Context, api *admin.Client, id string) error {
	if id == "" {
		return nil
	}
	c, err := admin.Post[enroll.Credential](ctx, api, "/admin/enrolment/credentials/show", operator.IDRequest{ID: id})
	if err != nil {
		return err
	}
	if c.Status == enroll.CredentialRevoked {
		return reason.New(reason.CredentialRefused, "credential %s is revoked; add another one", id)
	}
	return nil
}

// runImport imports items. It shows the progress of checking them on stderr, and then that of storing them.
func runImport(
	ctx context.Context, service operator.ImportClient, items iter.Seq2[imported.Item, error], dryRun bool,
	stderr io.Writer,
) (*importResult, error) {
	result := &importResult{DryRun: dryRun}
	bar := progress.New(stderr, 0)
	storing := false
	defer func() { bar.Stop() }()
	counted := func(yield func(imported.Item, error) bool) {
		for item, err := range items {
			bar.Add(1)
			if item.Certificate != nil {
				result.Read.Certificates++
			} else if item.Revocation != nil {
				result.Read.Revocations++
			}
			if !yield(item, err) {
				return
			}
		}
	}
	p, err := imported.Import(ctx, service, counted, imported.Options{
		DryRun: dryRun,
		Storing: func(p imported.Progress) {
			if !storing {
				bar.Stop()
				bar = progress.New(stderr, p.Staged)
				storing = true
			}
			bar.Add(p.Stored - bar.Done())
		},
	})
	if err != nil {
		return nil, err
	}
	result.Certificates = p.Certificates
	result.Attached = p.Attached
	result.Revocations = p.Revocations
	result.Findings = p.Findings
	status, err := service.Status(ctx)
	if err != nil {
		return result, err
	}
	for _, i := range status.Issuers {
		result.CRLs = append(result.CRLs, i.CRL)
	}
	result.URLs = status.URLs
	return result, nil
}

func showImport(w io.Writer, r *importResult) error {
	certificates := cli.Count(r.Read.Certificates, "certificate")
	revocations := cli.Count(r.Read.Revocations, "revocation")
	if r.DryRun {
		cli.PrintLine(w, "checked %s and %s; nothing was changed", certificates, revocations)
		showFindings(w, r.Findings)
		return nil
	}
	cli.PrintLine(w, "imported %s (%d new) and %s (%d new)", certificates, r.Certificates, revocations, r.Revocations)
	if r.Attached > 0 {
		cli.PrintLine(w, "attached %s from earlier imports", cli.Count(r.Attached, "certificate"))
	}
	for _, crl := range r.CRLs {
		cli.PrintLine(w, "complete CRL: %s", crl)
	}
	showURLs(w, r.URLs)
	showFindings(w, r.Findings)
	return nil
}

// showFindings prints the first findings of each kind.
func showFindings(w io.Writer, f imported.Findings) {
	const maxListed = 20
	list := func(heading string, lines []string) {
		if len(lines) > 0 {
			fmt.Fprintf(w, "\n%s\n", heading)
		}
		for _, line := range lines[:min(len(lines), maxListed)] {
			cli.PrintLine(w, "  %s", line)
		}
		if len(lines) > maxListed {
			cli.PrintLine(w, "  and %d more, which --json lists", len(lines)-maxListed)
		}
	}
	list("The credential cannot renew these certificates, so the import does not attach them:", f.Unattached)
	list("Warnings:", f.Warnings)
}

// showURLs says where each host and port in the imported certificates must lead.
func showURLs(w io.Writer, urls []operator.ImportedURL) {
	heading := func(u operator.ImportedURL) string {
		parsed, err := url.Parse(u.URL)
		if err != nil || u.Listen == "" {
			return "The service cannot take over:"
		}
		port := cmp.Or(parsed.Port(), map[string]string{"http": "80", "https": "443"}[parsed.Scheme])
		return fmt.Sprintf("Make %s lead to the service's listener at %s, for:",
			net.JoinHostPort(parsed.Hostname(), port), u.Listen)
	}
	slices.SortStableFunc(urls, func(a, b operator.ImportedURL) int { return cmp.Compare(heading(a), heading(b)) })
	for i, u := range urls {
		if i == 0 || heading(u) != heading(urls[i-1]) {
			fmt.Fprintln(w)
			cli.PrintLine(w, "%s", heading(u))
		}
		cli.PrintLine(w, "  %-6s  %s", u.Kind, u.URL)
		if u.Problem != "" {
			cli.PrintLine(w, "          NOT SERVED: %s", u.Problem)
		}
	}
}
