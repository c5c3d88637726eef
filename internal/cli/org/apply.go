package org

import (
	"encoding/json"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/internal/bootstrap"
	"github.com/quorate-pki/quorate/internal/cli"
	"github.com/quorate-pki/quorate/internal/input"
	"github.com/quorate-pki/quorate/ledger"
)

// An application is an organisation's request to be registered.
type application struct {
	form       bootstrap.OrgForm
	admins     int
	namespaces []string // each TYPE:VALUE
}

func newOrgApply() *cobra.Command {
	var a application
	var dir string
	cmd := &cobra.Command{
		Use:   "apply --org NAME --legal-name TEXT [--namespace TYPE:VALUE]... [--dir DIR]",
		Short: "Generate a new organisation's keys and its application to the members",
		Long: `Generate the admin keys and a first line key (a factory's signing key) in DIR/keys, and write an application to
DIR/application. The application holds a proposal file and the public admin keys. Send it to a member, which submits it
with quorate gov propose. The command needs no network, and never overwrites a key.`,
		Example: `  quorate org apply --org new-cells --legal-name "New Cells Ltd" --namespace serial:NEW- --namespace dns:new-cells.example`,
		Args:    cli.Args(cobra.NoArgs),
	}
	asJSON := cli.JSONFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if err := cli.Needs(map[string]string{"org": a.form.Name, "legal-name": a.form.LegalName}); err != nil {
			return err
		}
		keys, proposal, err := a.write(dir)
		if err != nil {
			return err
		}
		if *asJSON {
			return cli.PrintJSON(cmd.OutOrStdout(), map[string]any{"keys": keys, "proposal": proposal})
		}
		if err := cli.PrintKeys(cmd.OutOrStdout(), keys); err != nil {
			return err
		}
		cli.PrintLine(cmd.OutOrStdout(), "Send the directory %s to a member. It contains no private keys.", filepath.Dir(proposal))
		return nil
	}
	f := cmd.Flags()
	f.StringVar(&a.form.Name, "org", "", "short name of the organisation: lower-case letters, digits and hyphens")
	f.StringVar(&a.form.LegalName, "legal-name", "", "legal name of the organisation")
	f.StringSliceVar(&a.form.Roles, "role", []string{"vendor"}, "role to apply for: vendor, operator, regulator, relying-party or member")
	f.StringSliceVar(&a.form.Profiles, "profile", []string{"small-cell"}, input.ProfileHelp())
	f.StringArrayVar(&a.namespaces, "namespace", nil, "names to apply for, as serial:PREFIX, dns:SUFFIX, plmn:MCC-MNC or hardware:OID; may be repeated")
	f.IntVar(&a.admins, "admins", 1, "number of admin keys to generate")
	f.Uint64Var(&a.form.AdminsNeeded, "admins-needed", 1, "number of admins that must sign for the organisation")
	f.Uint64Var(&a.form.QuotaDay, "quota-day", 100_000, "certificates per UTC day")
	f.Uint64Var(&a.form.QuotaTotal, "quota-total", 10_000_000, "certificates in total")
	f.StringVar(&dir, "dir", ".", "directory to write to")
	return cmd
}

// write generates the keys and writes the application below dir. It returns the keys and the path of the proposal file.
func (a *application) write(dir string) (keys []cli.GeneratedKey, path string, _ error) {
	files, err := cli.AdminKeyFiles(filepath.Join(dir, "keys"), a.admins)
	if err != nil {
		return nil, "", err
	}
	proposal, err := a.proposal(files)
	if err != nil {
		return nil, "", input.Usage(err)
	}
	keys, err = cli.GenerateKeys(append(files, cli.NewKeyFile{Name: filepath.Join(dir, "keys", "line"), Kind: profile.P256})...)
	if err != nil {
		return nil, "", err
	}
	path = filepath.Join(dir, "application", "proposal.json")
	if err := cli.CopyPublicKeys(filepath.Dir(path), keys[:a.admins]); err != nil {
		return nil, "", err
	}
	return keys, path, input.WriteNamed(path, proposal)
}

// proposal checks the application and returns its proposal file, which docs/guides/member/governance.md describes.
func (a *application) proposal(admins []cli.NewKeyFile) ([]byte, error) {
	if _, err := a.form.Record(); err != nil {
		return nil, err
	}
	if n := a.form.AdminsNeeded; n < 1 || n > uint64(len(admins)) {
		return nil, fmt.Errorf("--admins-needed %d is out of range: use 1 to %d, or raise --admins", n, len(admins))
	}
	org := struct {
		bootstrap.OrgForm
		Admins []string `json:"admins"`
	}{OrgForm: a.form}
	for _, f := range admins {
		org.Admins = append(org.Admins, filepath.Base(f.Name)+".pub")
	}
	operations := []map[string]any{{"organisation": org}}
	for _, namespace := range a.namespaces {
		kind, value, _ := strings.Cut(namespace, ":")
		if value == "" || !slices.Contains([]string{"serial", "dns", "plmn", "hardware"}, kind) {
			return nil, fmt.Errorf("invalid --namespace %q: use serial:PREFIX, dns:SUFFIX, plmn:MCC-MNC or hardware:OID", namespace)
		}
		operations = append(operations, map[string]any{"namespace": map[string]string{"owner": a.form.Name, "type": kind, "value": value}})
	}
	if len(operations) > ledger.MaxProposalBodies {
		return nil, fmt.Errorf("%d namespaces are too many for one proposal: apply for at most %d", len(a.namespaces), ledger.MaxProposalBodies-1)
	}
	data, err := json.MarshalIndent(map[string]any{"operations": operations}, "", "  ")
	return append(data, '\n'), err
}
