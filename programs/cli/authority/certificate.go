package authority

import (
	"context"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/daemon/admin"
	"github.com/quorate-pki/quorate/enroll"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/programs/cli/admincmd"
	"github.com/quorate-pki/quorate/programs/operator"
)

func newCertificate() *cobra.Command {
	return cli.Noun("certificate", "Search, sign, revoke and import the certificates of the service's CAs",
		newCertificateList(), newCertificateShow(), newCertificateSign(), newCertificateRevoke(),
		newCertificateImport(), newCertificateExport())
}

func newCertificateList() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "list [--name NAME] [--device DEVICE] [--status STATUS] [--expires-before TIME]",
		Short: "List and search issued and imported certificates",
		Long: `List the certificates that match all given flags, in the order of their expiry. The status is what the
service has recorded, and does not show whether a device is suspended. See docs/guides/operator/credentials.md.`,
		Example: "  quorate authority certificate list --unrenewed --expires-before 30d",
	}
	var in operator.CertificateQuery
	f := cmd.Flags()
	f.StringVar(&in.Name, "name", "", "DNS name, IP address, URI or NF instance id in the certificate")
	f.StringVar(&in.Serial, "serial-number", "", "serial number of the certificate, in hex")
	f.StringVar(&in.Device, "device", "", "a device, as VENDOR/SERIAL, a serial number or an id")
	f.StringVar(&in.Issuer, "issuer-id", "", "id of the issuing CA")
	f.StringVar(&in.Credential, "credential", "", "id of the credential that the certificate goes back to")
	f.StringVar(&in.Account, "account", "", "id of the ACME account that ordered the certificate")
	f.StringVar(&in.Template, "template", "", "template of the certificate")
	f.StringVar(&in.Status, "status", "", "valid, expired or revoked")
	f.BoolVar(&in.Unrenewed, "unrenewed", false, "list only valid certificates without a later one for the same names")
	cli.TimeFlag(cmd, &in.ExpiresBefore, "expires-before",
		"latest expiry, as a date, an RFC 3339 time, or a time from now such as 30d")
	cli.TimeFlag(cmd, &in.ExpiresAfter, "expires-after",
		"earliest expiry, as a date, an RFC 3339 time, or a time from now such as 30d")
	admincmd.PageFlags(cmd, &in.PageRequest)
	return admincmd.List(cmd, "/admin/certificates/list", &in, []string{
		"SERIAL", "STATUS", "EXPIRES", "TEMPLATE", "NAMES", "DEVICE", "CREDENTIAL",
	},
		func(r enroll.Record) []any {
			return []any{
				r.Serial, r.Status, timeText(r.NotAfter), origin(r), abridge(r.Names), r.DeviceSerial, r.Credential,
			}
		})
}

// origin returns a certificate's template, or says that it is imported.
func origin(r enroll.Record) string {
	if r.Imported {
		return "(imported)"
	}
	return r.Template
}

func issuerIDFlag(cmd *cobra.Command, in *operator.SerialRequest) {
	cmd.Flags().StringVar(&in.Issuer, "issuer-id", "",
		"id of the issuing CA, if several have an imported certificate with this serial number")
}

func newCertificateShow() *cobra.Command {
	cmd := &cobra.Command{Use: "show SERIAL", Short: "Show a certificate, also in PEM",
		Example: `  quorate authority certificate show "$SERIAL"`, Args: cobra.ExactArgs(1)}
	var in operator.SerialRequest
	issuerIDFlag(cmd, &in)
	return admincmd.Call(cmd, "/admin/certificates/show", &in, admincmd.FirstArgument(&in.Serial),
		func(w io.Writer, r enroll.Record) error {
			logIndex := fmt.Sprint(r.LogIndex)
			if r.LogIndex == 0 {
				logIndex = ""
			}
			var revoked string
			if !r.Revoked.IsZero() {
				revoked = timeText(r.Revoked) + ", " + r.Reason
			}
			admincmd.PrintFields(w, "serial", r.Serial, "status", r.Status, "revoked", revoked,
				"names", strings.Join(r.Names, " "),
				"template", origin(r), "issuer", r.Issuer,
				"valid from", timeText(r.NotBefore), "expires", timeText(r.NotAfter), "device", r.DeviceSerial,
				"device id", r.Device,
				"credential", r.Credential, "account", r.Account, "log index", logIndex)
			_, err := io.WriteString(w, r.PEM)
			return err
		})
}

func newCertificateSign() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "sign REQUEST --out FILE [--template TEMPLATE]",
		Short: "Sign the request of a switch, a printer or another host that cannot enrol",
		Long: `Issue a certificate for a PKCS #10 request in PEM or DER, and write it with its issuing CAs. The
certificate gets only the request's key, DNS names and IP addresses. Without a DNS name, the common name counts as one.
Everything else comes from the template. At a terminal, the command shows the names and asks.

The certificate is published like any other. It cannot have a name of the service or of a device, or one that a
credential lists exactly. To renew it, sign a request again. See docs/guides/operator/credentials.md.`,
		Example: "  quorate authority certificate sign printer.csr --out printer.pem",
		Args:    cobra.ExactArgs(1),
	}
	out := cmd.Flags().String("out", "", "file for the certificate and its issuing CAs")
	template := cmd.Flags().String("template", "", "template of the certificate; default: server")
	cli.Require(cli.YesFlag(cmd), "out")
	sign := func(ctx context.Context, api *admin.Client, args []string) (r enroll.Record, _ error) {
		request, err := reviewRequest(cmd, args[0])
		if err != nil {
			return r, err
		}
		in := operator.SigningRequest{Request: request, Template: *template}
		if r, err = admin.Post[enroll.Record](ctx, api, "/admin/certificates/sign", in); err != nil {
			return r, err
		}
		return r, input.WriteNamed(*out, []byte(r.PEM))
	}
	return cli.AdminCommand(cmd, sign, cli.Line(func(r enroll.Record) string {
		return fmt.Sprintf("signed  %s for %s, until %s", r.Serial, strings.Join(r.Names, " "), timeText(r.NotAfter))
	}))
}

// reviewRequest reads a request, has the admin confirm its names, and returns it in DER.
func reviewRequest(cmd *cobra.Command, file string) ([]byte, error) {
	data, err := input.ReadSmall(file, 64<<10)
	if err != nil {
		return nil, err
	}
	csr, err := enroll.ParseCSR(data)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", file, err)
	}
	names, err := enroll.NamesToSign(csr)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", file, err)
	}
	return csr.Raw, cli.Confirm(cmd, "This gives the request's key a certificate for %s.", strings.Join(names, ", "))
}

func newCertificateRevoke() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "revoke SERIAL [--reason REASON]",
		Short: "Revoke an issued or imported certificate",
		Long: `Revoke a certificate, and wait until the ledger has made that final. Its device or ACME account can
still get a new one.`,
		Example: `  quorate authority certificate revoke "$SERIAL" --reason keyCompromise`,
		Args:    cobra.ExactArgs(1),
	}
	why := cmd.Flags().String("reason", "unspecified",
		"RFC 5280 reason: unspecified, keyCompromise, affiliationChanged, superseded, cessationOfOperation, privilegeWithdrawn")
	var in operator.CertificateRevocation
	issuerIDFlag(cmd, &in.SerialRequest)
	cli.Irreversible(cmd, "This revokes the certificate ARGS permanently.")
	return admincmd.Call(cmd, "/admin/certificates/revoke", &in, func(args []string) error {
		code, err := input.Named("reason", *why, input.RevocationReasons)
		if err != nil {
			return err
		}
		in.Serial = args[0]
		in.Reason = int(code)
		return nil
	}, cli.Line(func(r enroll.Record) string { return fmt.Sprintf("revoked  %s", r.Serial) }))
}
