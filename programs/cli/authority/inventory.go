package authority

import (
	"context"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/quorate-pki/quorate/ca/authority"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/daemon/admin"
	"github.com/quorate-pki/quorate/enroll/catalog"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/programs/cli/admincmd"
	"github.com/quorate-pki/quorate/programs/operator"
	"github.com/quorate-pki/quorate/reason"
)

func newInventory() *cobra.Command {
	var device operator.DeviceName
	named := admincmd.FirstArgument(&device.Device)
	return cli.Noun("inventory", "Manage the names and attributes of devices",
		newInventoryImport(),
		admincmd.List(&cobra.Command{
			Use:     "list",
			Short:   "List the inventory",
			Example: "  quorate authority inventory list --service admin.json",
		},
			"/admin/inventory/list", new(admin.PageRequest), []string{"DEVICE", "TEMPLATE", "ATTRIBUTES"},
			func(r catalog.Row) []any {
				var pairs []string
				for _, field := range attributes(r) {
					pairs = append(pairs, strings.Join(field, "="))
				}
				return []any{r.Device(), r.Template, strings.Join(pairs, ", ")}
			}),
		admincmd.Call(&cobra.Command{
			Use:     "show VENDOR/SERIAL",
			Short:   "Show the row of a device",
			Args:    cobra.ExactArgs(1),
			Example: "  quorate authority inventory show --service admin.json acme-cells/ACME-000001",
		},
			"/admin/inventory/show", &device, named, showRow),
		newInventoryUpdate(),
		admincmd.Call(cli.Irreversible(&cobra.Command{
			Use:     "remove VENDOR/SERIAL",
			Short:   "Remove the row of a device",
			Args:    cobra.ExactArgs(1),
			Example: "  quorate authority inventory remove --service admin.json acme-cells/ACME-000001",
		}, "This removes the row of ARGS."),
			"/admin/inventory/remove", &device, named, cli.Line(func(d operator.DeviceName) string {
				return fmt.Sprintf("removed %s; its certificates stay valid", d.Device)
			})))
}

// attributes returns the names and values of a row's attributes, in the order of the names.
func attributes(r catalog.Row) (fields [][]string) {
	for _, name := range slices.Sorted(maps.Keys(r.Attributes)) {
		fields = append(fields, []string{name, r.Attributes[name]})
	}
	return fields
}

func showRow(w io.Writer, r catalog.Row) error {
	return admincmd.PrintFields(w,
		append([]string{"device", r.Device(), "template", r.Template}, slices.Concat(attributes(r)...)...)...)
}

// A remoteImporter sends the steps of an import to the admin API.
type remoteImporter struct{ api *admin.Client }

func (r remoteImporter) Advance(ctx context.Context, part catalog.Part) (progress catalog.Progress, err error) {
	return admin.Post[catalog.Progress](ctx, r.api, "/admin/inventory/import", part)
}

func newInventoryImport() *cobra.Command {
	var opts catalog.ImportOptions
	cmd := &cobra.Command{Use: "import FILE", Short: "Import rows from a CSV file, all or none",
		Long: `Import rows from a CSV file. Its first line names the columns: vendor, serial, optionally template,
and any attributes. The attributes dns and ip are the device's names. A row replaces the earlier row of its device.

The service applies each row's template, and checks that no two devices get the same name. Either all rows take effect
at once, or none does.`,
		Args: cobra.ExactArgs(1), Example: "  quorate authority inventory import --service admin.json cells.csv"}
	cmd.Flags().BoolVar(&opts.Replace, "replace", false, "also remove the devices that are not in the file")
	cmd.Flags().BoolVar(&opts.DryRun, "dry-run", false, "make all checks, and change nothing")
	type result struct {
		Rows int `json:"rows"`
	}
	return cli.AdminCommand(cmd, func(ctx context.Context, api *admin.Client, args []string) (out result, err error) {
		opts.File = args[0]
		file, err := os.Open(opts.File)
		if err != nil {
			return out, input.Usage(err)
		}
		defer file.Close()
		out.Rows, err = catalog.Import(ctx, remoteImporter{api}, catalog.ReadCSV(file, opts.File), opts)
		return out, err
	}, func(w io.Writer, r result) error {
		format := "imported %s\n"
		if opts.DryRun {
			format = "checked %s; nothing was changed\n"
		}
		_, err := fmt.Fprintf(w, format, cli.Count(r.Rows, "row"))
		return err
	})
}

func newInventoryUpdate() *cobra.Command {
	change := catalog.RowChange{Set: map[string]string{}}
	cmd := &cobra.Command{
		Use:   "update VENDOR/SERIAL [--dns NAME]... [--ip ADDRESS]... [ATTRIBUTE=VALUE...]",
		Short: "Change or add the row of a device",
		Long: `Change or add the row of a device. A device whose row has no DNS name gets one in the device domain.

` + cli.ListHelp,
		Args:    cobra.MinimumNArgs(1),
		Example: "  quorate authority inventory update --service admin.json acme-cells/ACME-000001 --dns cell-1.op-one.example zone=east",
	}
	template := cmd.Flags().String("template", "",
		"the device's template, or an empty string for the default of its profile")
	cmd.Flags().StringSliceVar(&change.Unset, "unset", nil, "attributes to remove")
	cmd.Flags().StringSlice(authority.AttributeDNS, nil, "a DNS name of the device; may be repeated")
	cmd.Flags().StringSlice(authority.AttributeIP, nil, "a private IP address of the device; may be repeated")
	lists := []string{authority.AttributeDNS, authority.AttributeIP}
	cli.RemoveFlags(cmd, lists...)
	return cli.AdminCommand(cmd, func(ctx context.Context, api *admin.Client, args []string) (r catalog.Row, _ error) {
		change.Device = args[0]
		if cmd.Flags().Changed("template") {
			change.Template = template
		}
		for _, arg := range args[1:] {
			name, value, ok := strings.Cut(arg, "=")
			if !ok {
				return r, input.Usage(fmt.Errorf("%q is not ATTRIBUTE=VALUE", arg))
			}
			if slices.Contains(lists, name) {
				return r, input.Usage(fmt.Errorf("%s is a list; use --%[1]s and --remove-%[1]s", name))
			}
			change.Set[name] = value
		}
		old, err := admin.Post[catalog.Row](ctx, api, "/admin/inventory/show", operator.DeviceName{Device: args[0]})
		if code, _ := reason.CodeOf(err); err != nil && code != reason.NotInInventory {
			return r, err
		}
		if err := changeRowLists(cmd.Flags(), old, &change, lists); err != nil {
			return r, err
		}
		return admin.Post[catalog.Row](ctx, api.IfUnchanged(old), "/admin/inventory/update", change)
	}, showRow)
}

// changeRowLists completes a change with the attributes that are lists. Each has a flag of its name.
func changeRowLists(f *pflag.FlagSet, old catalog.Row, change *catalog.RowChange, lists []string) error {
	for _, name := range lists {
		switch items, err := cli.ChangeList(f, name, strings.Fields(old.Attributes[name])); {
		case err != nil:
			return err
		case !cli.ListGiven(f, name):
		case len(items) == 0:
			change.Unset = append(change.Unset, name)
		default:
			change.Set[name] = strings.Join(items, " ")
		}
	}
	return nil
}
