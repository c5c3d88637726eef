package org

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/programs/bootstrap"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/programs/governance"
)

// An application is an organisation's request to be registered.
type application struct {
	form       bootstrap.OrgForm
	admins     []string // files of public keys
	namespaces []string // each TYPE:VALUE
}

func newOrgApply() *cobra.Command {
	var a application
	var dir string
	cmd := &cobra.Command{
		Use:   "apply --org NAME --legal-name TEXT [--admin FILE.pub]... [--namespace TYPE:VALUE]... [--dir DIR]",
		Short: "Write a new organisation's application to the members",
		Long: `Write an application to DIR/application. It holds a proposal file and the public admin keys. Send it
to a member, which submits it with quorate gov propose. The command needs no network, and never overwrites a key.

Each admin generates their own key, and --admin names its public half. Without --admin, you are the only admin, and the
command generates your admin key and a first line key (a factory's signing key) in DIR/keys.`,
		Example: `  quorate org apply --org new-cells --legal-name "New Cells Ltd" --namespace serial:NEW- \
    --namespace dns:new-cells.example
  quorate org apply --org new-cells --legal-name "New Cells Ltd" --admin ann.pub --admin bo.pub --admins-needed 2`,
	}
	f := cmd.Flags()
	f.StringVar(&a.form.Name, "org", "", "short name of the organisation: lower-case letters, digits and hyphens")
	f.StringVar(&a.form.LegalName, "legal-name", "", "legal name of the organisation")
	f.StringSliceVar(&a.form.Roles, "role", []string{"vendor"},
		"role to apply for: vendor, operator, regulator, relying-party or member")
	f.StringSliceVar(&a.form.Profiles, "profile", []string{"small-cell"}, input.ProfileHelp())
	f.StringArrayVar(&a.namespaces, "namespace", nil,
		"names to apply for, as serial:PREFIX, dns:SUFFIX, plmn:MCC-MNC or hardware:OID; may be repeated")
	f.StringArrayVar(&a.admins, "admin", nil,
		"public key of an admin, from quorate key new or quorate key public; may be repeated")
	f.Uint64Var(&a.form.AdminsNeeded, "admins-needed", 1, "number of admins that must sign for the organisation")
	day, total := bootstrap.DefaultQuotas(&ledger.Organisation{Roles: ledger.RoleVendor})
	a.form.QuotaDay = f.Uint64("quota-day", day, "certificates per UTC day")
	a.form.QuotaTotal = f.Uint64("quota-total", total, "certificates in total")
	f.StringVar(&dir, "dir", ".", "directory to write to")
	cli.Require(cmd, "org", "legal-name")
	return cli.Command(cmd, func(*cobra.Command, []string) (r written, err error) {
		r.Keys, r.Admins, r.Proposal, err = a.write(dir)
		return r, err
	}, printWritten)
}

// written describes the files of an application.
type written struct {
	Keys     []cli.GeneratedKey `json:"keys"`
	Admins   []string           `json:"admin_key_ids"`
	Proposal string             `json:"proposal"`
}

func printWritten(w io.Writer, r written) (err error) {
	if len(r.Keys) > 0 {
		err = cli.PrintKeys(w, r.Keys)
	}
	for i, id := range r.Admins {
		cli.PrintLine(w, "admin %d has the key id %s", i+1, id)
	}
	cli.PrintLine(w, "Send the directory %s to a member. It contains no private keys.", filepath.Dir(r.Proposal))
	cli.PrintLine(w, "Give the members each admin's key id by telephone or in person, before they vote.")
	return err
}

// write writes the application below dir. It returns the keys that it generated, the key ids of all admins in hex,
// and the path of the proposal file.
func (a *application) write(dir string) (keys []cli.GeneratedKey, ids []string, path string, _ error) {
	proposal, err := a.proposal(max(len(a.admins), 1))
	if err != nil {
		return nil, nil, "", input.Usage(err)
	}
	files, keys := a.admins, []cli.GeneratedKey{}
	if len(files) == 0 {
		keys, err = cli.GenerateKeys("", cli.NewKeyFile{
			Name: filepath.Join(dir, "keys", "admin-1"),
			Kind: profile.P256,
		},
			cli.NewKeyFile{Name: filepath.Join(dir, "keys", "line"), Kind: profile.P256})
		if err != nil {
			return nil, nil, "", err
		}
		files = []string{keys[0].Public}
	}
	admins, err := readAdmins(files)
	if err != nil {
		return nil, nil, "", err
	}
	out := filepath.Join(dir, "application")
	if err := os.MkdirAll(out, 0o755); err != nil {
		return nil, nil, "", input.Usage(err)
	}
	for i, spki := range admins {
		if err := input.WriteNamed(filepath.Join(out, adminFile(i)), input.EncodePublic(spki)); err != nil {
			return nil, nil, "", err
		}
		ids = append(ids, fmt.Sprintf("%x", ledger.Sum(spki)))
	}
	path = filepath.Join(out, "proposal.json")
	return keys, ids, path, input.WriteNamed(path, proposal)
}

// readAdmins reads the public keys of an organisation's admins, which must all differ.
func readAdmins(files []string) (admins [][]byte, _ error) {
	for _, file := range files {
		spki, err := input.ReadPublic(file)
		if err != nil {
			return nil, err
		}
		if i := slices.IndexFunc(admins, func(other []byte) bool { return bytes.Equal(other, spki) }); i >= 0 {
			return nil, input.Usage(fmt.Errorf("%s and %s are the same key; each admin needs their own",
				files[i], file))
		}
		admins = append(admins, spki)
	}
	return admins, nil
}

// adminFile returns the name of an admin's public key in the application. i counts from 0.
func adminFile(i int) string { return fmt.Sprintf("admin-%d.pub", i+1) }

// proposal checks the application and returns its proposal file, which docs/guides/member/governance.md describes.
func (a *application) proposal(admins int) ([]byte, error) {
	if _, err := a.form.Record(); err != nil {
		return nil, err
	}
	if n := a.form.AdminsNeeded; n < 1 || n > uint64(admins) {
		return nil, fmt.Errorf("--admins-needed %d is out of range: use 1 to %d, or add an --admin", n, admins)
	}
	org := struct {
		bootstrap.OrgForm
		Admins []string `json:"admins"`
	}{OrgForm: a.form}
	for i := range admins {
		org.Admins = append(org.Admins, adminFile(i))
	}
	operations := []map[string]any{{"organisation": org}}
	for _, namespace := range a.namespaces {
		kind, value, _ := strings.Cut(namespace, ":")
		if _, err := governance.ParseNamespace(namespace); err != nil {
			return nil, fmt.Errorf("invalid --namespace: %w", err)
		}
		operations = append(operations, map[string]any{
			"namespace": map[string]string{"owner": a.form.Name, "type": kind, "value": value},
		})
	}
	if len(operations) > ledger.MaxProposalBodies {
		return nil, fmt.Errorf("%d namespaces are too many for one proposal: apply for at most %d",
			len(a.namespaces), ledger.MaxProposalBodies-1)
	}
	data, err := json.MarshalIndent(map[string]any{"operations": operations}, "", "  ")
	return append(data, '\n'), err
}
