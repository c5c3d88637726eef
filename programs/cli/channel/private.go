package channel

import (
	"fmt"
	"io"
	"net/url"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/client/relay"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/programs/member"
	"github.com/quorate-pki/quorate/reason"
)

func newReaders() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "readers --node URL --policy FILE --reader KEY [--json]",
		Short: "List the keys that can read a private channel",
		Long: `List the keys that can read a private channel, as the node reports them. They are the admin keys of
its active organisations, its members' governance keys, and the service keys with the right read.

An organisation's admins add a reader with quorate org key register --kind service --right read, and remove it with
quorate org key revoke. To rotate a key, add the new one first.`,
		Example: "  quorate channel readers --node https://b2b.op-one.example --policy b2b/policy --reader reader.key",
	}
	return cli.Query(cmd, new(cli.Remote), func(cmd *cobra.Command, c *client.Client, _ []string) ([]object, error) {
		get := record.GetterOf(cmd.Context(), c)
		rows := []object{}
		for rec, err := range c.Records(cmd.Context(), record.KindRegistry, nil, nil) {
			if err != nil {
				return nil, err
			}
			id, err := ledger.ParseHash(fmt.Sprintf("%x", rec.Key))
			if err != nil {
				return nil, err
			}
			key, err := member.ReadReader(get, id, ledger.MillisOf(time.Now()))
			if err != nil {
				return nil, err
			}
			if key != nil {
				kind := map[uint64]string{
					record.KeyRoleLine:       "service",
					record.KeyRoleAdmin:      "admin",
					record.KeyRoleGovernance: "governance",
				}[key.Role]
				rows = append(rows, object{
					"key":          fmt.Sprintf("%x", id),
					"organisation": key.Organisation,
					"kind":         kind,
				})
			}
		}
		return rows, nil
	}, cli.Rows([]string{"KEY", "ORGANISATION", "KIND"}, func(o object) []any {
		return []any{o["key"], o["organisation"], o["kind"]}
	}))
}

func newConsole() *cobra.Command {
	var r cli.Remote
	cmd := &cobra.Command{
		Use:   "console --node URL --policy FILE --reader KEY [--json]",
		Short: "Print a link that opens a private channel's console in a browser",
		Long: `Print a link that signs a browser in to a node's console for an hour. Open it within five minutes, and
show it to nobody. It works once, and not after the node restarts. --json also prints a token, which works for five
minutes in the header "Authorization: Bearer" on every route of that node.`,
		Example: "  quorate channel console --node https://b2b.op-one.example --policy b2b/policy --reader reader.key",
	}
	return cli.Query(cli.Require(cmd, "reader"),
		&r, func(cmd *cobra.Command, c *client.Client, _ []string) (*cli.Summary, error) {
			key, err := r.ReaderKey()
			if err != nil {
				return nil, err
			}
			node, _ := url.Parse(r.Nodes[0]) // The client has parsed it.
			token, err := ledger.NewReaderToken(key, c.Name(), node, time.Now())
			if err != nil {
				return nil, err
			}
			link, err := member.SignInLink(cmd.Context(), c.HTTP(), r.Nodes[0])
			if err != nil {
				return nil, err
			}
			return cli.Summarise(object{"url": link, "token": token}, "%s", link), nil
		}, cli.ShowSummary)
}

func newImport() *cobra.Command {
	var main client.Config
	var signers []string
	var remove bool
	cmd := &cobra.Command{
		Use:   "import --node URL --policy FILE (--main-node URL... | --withdraw) --signer KEY... [--json] CERT...",
		Short: "Let devices of the main channel sign calls in a further channel",
		Long: `Import devices from the main channel, with proofs that the further channel verifies. The signers
are enough admins of an organisation of that channel, or its service key with the right accept. An imported device
can be appointed to roles.

The channel's members relay the device's suspension or revocation within seconds. If none of them reaches the main
channel for 12 hours, the device lapses until one does. --withdraw takes back the organisation's own imports.`,
		Example: "  quorate channel import --policy b2b/policy --reader service.key --main-node http://127.0.0.1:8440 --signer service.key cert.pem",
		Args:    cobra.MinimumNArgs(1),
	}
	cmd.Flags().StringSliceVar(&main.Nodes, "main-node", nil, "URL of a node of the main channel; may be repeated")
	cmd.Flags().StringVar(&main.Channel, "main-channel", "main", "name of the main channel")
	cmd.Flags().StringArrayVar(&signers, "signer", nil, "an admin key or a service key; may be repeated")
	cmd.Flags().BoolVar(&remove, "withdraw", false, "withdraw the organisation's imports of these certificates")
	return cli.Query(cli.Require(cli.YesFlag(cmd), "signer"),
		new(cli.Remote), func(cmd *cobra.Command, c *client.Client, files []string) (object, error) {
			keys, err := input.ReadSigners(signers)
			if err != nil {
				return nil, err
			}
			ders := make([][]byte, len(files))
			for i, file := range files {
				if ders[i], err = input.ReadCertificate(file); err != nil {
					return nil, err
				}
			}
			var from *client.Client
			verb := "imported"
			if remove {
				verb = "removed"
				err = cli.Confirm(cmd, "These devices will lose your organisation's import: %s",
					strings.Join(files, ", "))
				if err != nil {
					return nil, err
				}
			} else {
				from, err = client.New(main)
				if err != nil {
					return nil, input.Usage(fmt.Errorf("--main-node: %w", err))
				}
			}
			done, err := relay.Import(cmd.Context(), from, c, ders, time.Now(), keys...)
			if code, _ := reason.CodeOf(err); code == reason.RightMissing {
				err = fmt.Errorf("the service key needs the right accept: %w", err)
			}
			if err != nil {
				err = fmt.Errorf("%s: %w", files[done], err)
			}
			return object{verb: files[:done]}, cli.AfterResult(err)
		}, func(w io.Writer, result object) error {
			for verb, files := range result {
				for _, file := range files.([]string) {
					cli.PrintLine(w, "%s  %s", verb, file)
				}
			}
			return nil
		})
}

func newDevices() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "devices --node URL --policy FILE [--json]",
		Short: "List the devices that a channel has imported",
		Long: `List the imported certificates, as the node reports them. A certificate is "lapsed" if it has expired,
or if the channel has no recent status for it.`,
		Example: "  quorate channel devices --node https://b2b.op-one.example --policy b2b/policy --reader reader.key",
	}
	return cli.Query(cmd, new(cli.Remote), func(cmd *cobra.Command, c *client.Client, _ []string) ([]object, error) {
		get := record.GetterOf(cmd.Context(), c)
		rows := []object{}
		for rec, err := range c.Records(cmd.Context(), record.KindImported, nil, nil) {
			if err != nil {
				return nil, err
			}
			var d record.ImportedDevice
			if err := ledger.Decode(rec.Value, &d); err != nil {
				return nil, err
			}
			for _, cert := range d.Certificates {
				var org record.Org
				if _, err := get.Into(record.KindOrg, cert.By[:], &org); err != nil {
					return nil, err
				}
				status, err := cert.Status(get, ledger.MillisOf(time.Now()))
				if err != nil {
					return nil, err
				}
				key := fmt.Sprintf("%x", rec.Key)
				text := status.String()
				if status == ledger.NoStatus {
					text = "lapsed"
				}
				rows = append(rows, object{
					"key":          key,
					"status":       text,
					"organisation": org.Name,
					"log_index":    cert.LogIndex,
				})
			}
		}
		return rows, nil
	}, cli.Rows([]string{"KEY", "STATUS", "IMPORTED BY", "MAIN LOG INDEX"}, func(o object) []any {
		return []any{o["key"], o["status"], o["organisation"], o["log_index"]}
	}))
}
