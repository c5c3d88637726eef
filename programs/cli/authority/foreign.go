package authority

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/daemon/admin"
	"github.com/quorate-pki/quorate/enroll/foreign"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/programs/cli/admincmd"
	"github.com/quorate-pki/quorate/programs/operator"
)

const revokeHelp = "revoke the enrolled devices that are then no longer admitted"

// foreignName adds the prefix of a foreign CA's name if it is missing.
func foreignName(arg string) string {
	return ledger.ForeignPrefix + strings.TrimPrefix(arg, ledger.ForeignPrefix)
}

func newForeignCA() *cobra.Command {
	var name operator.ForeignName
	return cli.Noun("foreign-ca", "Enrol devices of vendors outside the consortium", newForeignCAChange(true),
		newForeignCAChange(false),
		admincmd.List(&cobra.Command{
			Use:     "list",
			Short:   "List the foreign CAs",
			Example: "  quorate authority foreign-ca list --service admin.json",
		},
			"/admin/foreign-cas/list", new(admin.PageRequest), []string{"NAME", "ADMITS", "EXPIRES", "SUBJECT"},
			func(s foreign.Status) []any {
				return []any{s.Name, admits(s.CA), s.Expires.Format(time.DateOnly), s.Subjects[0]}
			}),
		admincmd.Call(&cobra.Command{
			Use:     "show NAME",
			Short:   "Show a foreign CA and the state of its CRLs",
			Args:    cobra.ExactArgs(1),
			Example: "  quorate authority foreign-ca show --service admin.json outside",
		},
			"/admin/foreign-cas/show", &name, func(args []string) error {
				name.CA = foreignName(args[0])
				return nil
			}, showForeignCA),
		newForeignRemove(&cobra.Command{
			Use:     "remove NAME",
			Short:   "Remove a foreign CA with its delivery notes",
			Args:    cobra.ExactArgs(1),
			Example: "  quorate authority foreign-ca remove --service admin.json outside",
		}, "/admin/foreign-cas/remove"))
}

func admits(ca foreign.CA) string {
	if ca.AdmitAll {
		return "every device"
	}
	return "listed devices"
}

func showForeignCA(w io.Writer, s foreign.Status) error {
	fields := []string{"name", s.Name, "admits", admits(s.CA), "device id", s.Identifier, "profile", s.Profile,
		"devices", fmt.Sprint(s.Devices), "expires", s.Expires.Format(time.RFC3339)}
	for i, subject := range s.Subjects {
		fields = append(fields, "certificate", fmt.Sprintf("%x %s", ledger.Sum(s.Certificates[i]), subject))
	}
	for _, crl := range s.Followed {
		fields = append(fields, "CRL", crl.URL+": "+cmp.Or(crl.Problem, "issued "+crl.ThisUpdate.Format(time.RFC3339)))
	}
	return admincmd.PrintFields(w, fields...)
}

// newForeignCAChange returns the command add, or else update.
func newForeignCAChange(add bool) *cobra.Command {
	var in operator.ForeignUpdate
	cmd := &cobra.Command{
		Use:   "update NAME [FILE...]",
		Short: "Change a foreign CA, and fetch its CRLs now",
		Args:  cobra.MinimumNArgs(1),
		Long: `Change a foreign CA, and fetch its CRLs now. The certificates in the files are added to the registered
ones. The list of CRLs has URLs, or else only the word "chains" for those that the devices' chains name.

` + cli.ListHelp,
		Example: "  quorate authority foreign-ca update --service admin.json outside new-root.pem",
	}
	f := cmd.Flags()
	f.BoolVar(&in.AdmitAll, "admit-all", false, "admit every device of the CA, also those on no delivery note")
	f.StringSliceVar(&in.CRLs, "crl", nil,
		`URLs of the vendor's CRLs, or "none" (default: those in the devices' chains)`)
	if add {
		cmd.Use = "add NAME FILE..."
		cmd.Short = "Register a vendor's CA certificates"
		cmd.Args = cobra.MinimumNArgs(2)
		cmd.Long = `Register a vendor's CA certificates. The vendor signs nothing. The files have its root, and the
intermediates that its devices do not send. NAME gets the prefix "foreign-", and stands for the vendor in the
inventory and in DNS names.

A device enrols once a delivery note lists it; see quorate authority delivery-note.`
		cmd.Example = "  quorate authority foreign-ca add --service admin.json outside root.pem"
		f.StringVar(&in.Identifier, "device-id", "names",
			"what identifies a device: names, subject:ATTRIBUTE, serial-number or key")
		f.StringVar(&in.Profile, "profile", "iot",
			"the devices' profile, which selects their default template: iot or small-cell")
	} else {
		f.BoolVar(&in.Revoke, "revoke", false, revokeHelp)
		f.StringSlice("remove-certificate", nil, "SHA-256 of a certificate to remove; may be repeated")
		f.Lookup("crl").Usage = `URL of a CRL, or "chains"; may be repeated`
		cli.RemoveFlags(cmd, "crl")
	}
	return cli.AdminCommand(cmd,
		func(ctx context.Context, api *admin.Client, args []string) (out foreign.Status, err error) {
			in.Name = foreignName(args[0])
			files, err := cli.Readable(input.ImportCertificate, args[1:], cmd.InOrStdin(), cmd.ErrOrStderr())
			if err != nil {
				return out, err
			}
			for it, err := range files {
				if err != nil {
					return out, err
				}
				in.Certificates = append(in.Certificates, it.DER)
			}
			if add {
				return admin.Post[foreign.Status](ctx, api, "/admin/foreign-cas/add", in.CA)
			}
			var old foreign.Status
			if err := api.Call(ctx, http.MethodPost, "/admin/foreign-cas/show", operator.ForeignName{CA: in.Name},
				&old); err != nil {
				return out, err
			}
			api = api.IfUnchanged(old.CA)
			in.Identifier = old.Identifier
			in.Profile = old.Profile
			if !f.Changed("admit-all") {
				in.AdmitAll = old.AdmitAll
			}
			if in.Certificates, err = changeCertificates(f, old.Certificates, in.Certificates); err != nil {
				return out, err
			}
			if in.CRLs, err = changeCRLs(f, old.CRLs); err != nil {
				return out, err
			}
			return admin.Post[foreign.Status](ctx, api, "/admin/foreign-cas/update", in)
		}, showForeignCA)
}

// changeCertificates returns a CA's certificates without those of --remove-certificate, and with the added ones.
func changeCertificates(f *pflag.FlagSet, old, added [][]byte) (next [][]byte, err error) {
	byHash := map[string][]byte{}
	var hashes []string
	for _, der := range slices.Concat(old, added) {
		if hash := fmt.Sprintf("%x", ledger.Sum(der)); byHash[hash] == nil {
			byHash[hash] = der
			hashes = append(hashes, hash)
		}
	}
	hashes, err = cli.ChangeList(f, "certificate", hashes)
	if err != nil {
		return nil, err
	}
	for _, hash := range hashes {
		next = append(next, byHash[hash])
	}
	return next, nil
}

// chainCRLs stands for the CRLs that the devices' chains name. The service follows those if a CA lists no CRL.
const chainCRLs = "chains"

// changeCRLs applies --crl and --remove-crl to the value of foreign.CA.CRLs.
func changeCRLs(f *pflag.FlagSet, old []string) ([]string, error) {
	if len(old) == 0 {
		old = []string{chainCRLs}
	}
	urls, err := cli.ChangeList(f, "crl", slices.DeleteFunc(old, func(url string) bool { return url == foreign.NoCRL }))
	if err != nil {
		return nil, err
	}
	switch {
	case slices.Equal(urls, []string{chainCRLs}):
		return nil, nil // An empty list stands for the CRLs in the chains.
	case slices.Contains(urls, chainCRLs):
		return nil, input.Usage(errors.New("the service follows either the CRLs in the devices' chains or a list of URLs; remove one of them, such as with --remove-crl " + chainCRLs))
	case len(urls) == 0:
		return []string{foreign.NoCRL}, nil
	}
	return urls, nil
}

// newForeignRemove completes the command that removes a CA, or the delivery note in its second argument.
func newForeignRemove(cmd *cobra.Command, path string) *cobra.Command {
	var in operator.ForeignName
	cmd.Flags().BoolVar(&in.Revoke, "revoke", false, revokeHelp)
	cli.Irreversible(cmd, "This removes ARGS, and with --revoke also revokes the enrolled devices that it admitted.")
	return admincmd.Call(cmd, path, &in, func(args []string) error {
		in.CA = foreignName(args[0])
		in.Note = strings.Join(args[1:], "")
		return nil
	}, cli.Line(func(removed operator.ForeignName) string { return "removed " + cmp.Or(removed.Note, removed.CA) }))
}

func newDeliveryNote() *cobra.Command {
	return cli.Noun("delivery-note", "List the devices that a foreign CA admits", newDeliveryNoteImport(),
		admincmd.List(&cobra.Command{
			Use:     "list",
			Short:   "List the delivery notes",
			Example: "  quorate authority delivery-note list --service admin.json",
		},
			"/admin/delivery-notes/list", new(admin.PageRequest), []string{"CA", "NOTE", "DEVICES", "IMPORTED"},
			func(n foreign.Note) []any { return []any{n.CA, n.Name, n.Entries, n.Imported.Format(time.RFC3339)} }),
		newForeignRemove(&cobra.Command{
			Use:     "remove CA NOTE",
			Short:   "Remove a delivery note",
			Args:    cobra.ExactArgs(2),
			Example: "  quorate authority delivery-note remove --service admin.json outside lot-17.csv",
		}, "/admin/delivery-notes/remove"))
}

func newDeliveryNoteImport() *cobra.Command {
	var part foreign.Part
	cmd := &cobra.Command{
		Use:   "import CA FILE",
		Short: "Import a delivery note, all or nothing",
		Args:  cobra.ExactArgs(2),
		Long: `Import a delivery note. The first field of each line is a device's serial, or the SHA-256 of its
public key (SubjectPublicKeyInfo) in hex. The note has the name of its file, and replaces an earlier note of that
name.`,
		Example: "  quorate authority delivery-note import --service admin.json outside lot-17.csv",
	}
	cmd.Flags().BoolVar(&part.Revoke, "revoke", false, revokeHelp)
	return cli.AdminCommand(cmd, func(ctx context.Context, api *admin.Client, args []string) (foreign.Note, error) {
		file, err := os.Open(args[1])
		if err != nil {
			return foreign.Note{}, input.Usage(err)
		}
		defer file.Close()
		entries, err := foreign.ReadNote(file, args[1])
		if err != nil {
			return foreign.Note{}, err
		}
		part.CA = foreignName(args[0])
		part.Name = filepath.Base(args[1])
		for rest := entries; len(rest) > 0; rest = rest[len(part.Entries):] {
			var out operator.NoteImport
			part.Entries = rest[:min(len(rest), foreign.PartSize)]
			part.Last = len(rest) <= foreign.PartSize
			if err := api.Call(ctx, http.MethodPost, "/admin/delivery-notes/import", part, &out); err != nil {
				return foreign.Note{}, err
			}
			part.Import = out.Import
		}
		return foreign.Note{CA: part.CA, Name: part.Name, Entries: len(entries)}, nil
	}, cli.Line(func(n foreign.Note) string {
		return fmt.Sprintf("imported %s with %s", n.Name, cli.Count(n.Entries, "device"))
	}))
}
