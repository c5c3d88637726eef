package authority

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/ca/authority"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/daemon/admin"
	"github.com/quorate-pki/quorate/enroll/catalog"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/programs/cli/admincmd"
	"github.com/quorate-pki/quorate/programs/operator"
)

func newTemplate() *cobra.Command {
	var name operator.TemplateName
	var choice operator.TemplateDefault
	named := admincmd.FirstArgument(&name.Name)
	return cli.Noun("template", "Manage the templates of certificates",
		admincmd.List(&cobra.Command{
			Use:     "list",
			Short:   "List the templates",
			Example: "  quorate authority template list --service admin.json",
		},
			"/admin/templates/list", new(admin.PageRequest),
			[]string{"NAME", "KIND", "VALIDITY", "KEYS", "DEFAULT FOR"},
			func(t catalog.Template) []any {
				return []any{
					t.Name, string(t.Kind), validity(t), strings.Join(t.Keys, " "), strings.Join(t.DefaultFor, " "),
				}
			}),
		admincmd.Call(&cobra.Command{Use: "show NAME", Short: "Print the text of a template", Args: cobra.ExactArgs(1),
			Example: "  quorate authority template show --service admin.json small-cell > ran.tpl"},
			"/admin/templates/show", &name, named, func(w io.Writer, t catalog.Template) error {
				_, err := io.WriteString(w, t.Text)
				return err
			}),
		newTemplateChange("add", &cobra.Command{
			Use:   "add NAME FILE --kind KIND",
			Short: "Check and add a template",
			Long: `Check and add a template in the format of step-ca. docs/guides/operator/templates.md describes
what it can read and set. Devices get it through "quorate authority template default" or the inventory, and other
systems through their credential.`,
			Args:    cobra.ExactArgs(2),
			Example: "  quorate authority template add --service admin.json ran ran.tpl --kind small-cell",
		}),
		newTemplateChange("update", &cobra.Command{
			Use:     "update NAME [FILE]",
			Short:   "Change the text, validity or key types of a template",
			Long:    "Change the text, validity or key types of a template.\n\n" + cli.ListHelp,
			Args:    cobra.RangeArgs(1, 2),
			Example: "  quorate authority template update --service admin.json ran --valid 720h",
		}),
		admincmd.Call(&cobra.Command{
			Use:     "default PROFILE NAME",
			Short:   "Choose the template for the devices of a profile",
			Args:    cobra.ExactArgs(2),
			Example: "  quorate authority template default --service admin.json small-cell ran",
		},
			"/admin/templates/default", &choice,
			func(args []string) error {
				choice.Profile = args[0]
				choice.Name = args[1]
				return nil
			},
			showTemplate),
		newTemplateRender(),
		admincmd.Call(cli.Irreversible(&cobra.Command{
			Use:     "remove NAME",
			Short:   "Remove a template that nothing uses",
			Args:    cobra.ExactArgs(1),
			Example: "  quorate authority template remove --service admin.json ran",
		}, "This removes the template ARGS."),
			"/admin/templates/remove", &name, named, cli.Line(func(t operator.TemplateName) string {
				return fmt.Sprintf("removed the template %s", t.Name)
			})))
}

func validity(t catalog.Template) string {
	if day := int64(24 * time.Hour / time.Second); t.Validity%day == 0 {
		return cli.Count(int(t.Validity/day), "day")
	}
	return (time.Duration(t.Validity) * time.Second).String()
}

func showTemplate(w io.Writer, t catalog.Template) error {
	return admincmd.PrintFields(w, "template", t.Name, "kind", string(t.Kind), "validity", validity(t),
		"keys", strings.Join(t.Keys, " "), "default for", strings.Join(t.DefaultFor, " "), "warning", t.Warning)
}

// sourceFlags adds the flags that describe a template. The function that it returns reads the template's file, if there
// is one, and completes the source.
func sourceFlags(cmd *cobra.Command, source *operator.TemplateSource, kind authority.Template) func() error {
	f := cmd.Flags()
	f.StringVar((*string)(&source.Kind), "kind", string(kind),
		"small-cell or iot for devices; server, gateway, nf or sepp for other systems")
	f.StringSliceVar(&source.Keys, "key-type", nil,
		"accepted key types: p256, p384, ed25519, rsa2048, rsa3072, rsa4096; default: those of the kind")
	lifetime := f.Duration("valid", 0, "lifetime of the certificates, such as 720h; default: that of the kind")
	return func() error {
		source.Validity = int64(*lifetime / time.Second)
		if f.Changed("valid") && source.Validity <= 0 {
			return input.Usage(errors.New("--valid must be at least a second"))
		}
		if source.File == "" {
			return nil
		}
		text, err := input.ReadSmall(source.File, authority.MaxText)
		if err != nil {
			return err
		}
		if len(text) == 0 {
			return input.Usage(fmt.Errorf("%s is empty", source.File))
		}
		source.Text = string(text)
		return nil
	}
}

func newTemplateChange(verb string, cmd *cobra.Command) *cobra.Command {
	var source operator.TemplateSource
	complete := sourceFlags(cmd, &source, "")
	if verb == "update" {
		cmd.Flag("key-type").Usage = "a key type to accept too, such as p384 or rsa3072; may be repeated"
		cli.RemoveFlags(cmd, "key-type")
	}
	run := func(ctx context.Context, api *admin.Client, args []string) (t catalog.Template, err error) {
		source.Name = args[0]
		if len(args) > 1 {
			source.File = args[1]
		}
		if verb == "update" && cli.ListGiven(cmd.Flags(), "key-type") {
			name := operator.TemplateName{Name: source.Name}
			t, err = admin.Post[catalog.Template](ctx, api, "/admin/templates/show", name)
			if err != nil {
				return t, err
			}
			api = api.IfUnchanged(t.Keys)
			source.Keys, err = cli.ChangeList(cmd.Flags(), "key-type", nil, t.Keys...)
			if err != nil {
				return t, err
			}
		}
		if err := complete(); err != nil {
			return t, err
		}
		return admin.Post[catalog.Template](ctx, api, "/admin/templates/"+verb, source)
	}
	return cli.AdminCommand(cmd, run, showTemplate)
}

func newTemplateRender() *cobra.Command {
	var in operator.RenderRequest
	cmd := &cobra.Command{
		Use:   "render [NAME] --device VENDOR/SERIAL",
		Short: "Show the certificate that a template gives, without signing it",
		Long: `Show the certificate that a device would get now, without signing it. NAME or --file selects another
template than the device's own. For a template that is not for devices, give the requested names instead of --device.

The service checks the device's status, the names and the ledger's profile of operator certificates. It does not run the
consortium's admission rules or check quotas.`,
		Args:    cobra.MaximumNArgs(1),
		Example: "  quorate authority template render --service admin.json --device acme-cells/ACME-000001",
	}
	f := cmd.Flags()
	f.StringVar(&in.Device, "device", "", "a published device that the operator holds, as VENDOR/SERIAL")
	f.StringVar(&in.File, "file", "",
		"file with a template that is not added yet; --kind, --key-type and --valid apply to it")
	f.StringSliceVar(&in.Names.DNS, "dns", nil, "DNS names that a system requests")
	addresses := f.IPSlice("ip", nil, "private IP addresses that a system requests")
	f.StringVar(&in.Names.NFInstanceID, "nf-instance-id", "", "instance id of a network function")
	f.StringSliceVar(&in.Names.NFTypes, "nf-type", nil, "types of a network function, such as AMF")
	complete := sourceFlags(cmd, &in.TemplateSource, authority.SmallCell)
	return admincmd.Call(cmd, "/admin/templates/render", &in, func(args []string) error {
		in.Name = strings.Join(args, "")
		for _, ip := range *addresses {
			addr, _ := netip.AddrFromSlice(ip)
			in.Names.IP = append(in.Names.IP, addr.Unmap())
		}
		return complete()
	}, func(w io.Writer, r operator.Rendering) error {
		list := func(values []string) string { return strings.Join(values, " ") }
		return admincmd.PrintFields(w, "subject", r.Subject, "DNS names", list(r.DNSNames), "IP addresses",
			list(r.IPAddresses),
			"URIs", list(r.URIs), "zone", r.Zone, "policies", list(r.Policies), "purposes", list(r.Purposes),
			"not after", r.NotAfter.Format(time.RFC3339))
	})
}
