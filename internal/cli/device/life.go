package device

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/internal/cli"
	"github.com/quorate-pki/quorate/internal/cli/signing"
	"github.com/quorate-pki/quorate/internal/input"
	"github.com/quorate-pki/quorate/internal/reason"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/client"
)

// lifeStep is one run of a verb that takes a device a step on in its life: who holds it, who uses it, by which key it
// is known.
type lifeStep struct {
	signing.Flags
	evidence string

	out     io.Writer
	c       *client.Client
	s       *signing.Session
	channel ledger.Hash
}

func (v *lifeStep) evidenceFlag(cmd *cobra.Command, what string) {
	cmd.Flags().StringVar(&v.evidence, "evidence", "", "file whose SHA-256 goes on the log: "+what)
}

// device is one that a step is about: a certificate of it as a file, and its life until now, proved.
type device struct {
	name string
	life *client.Lived
	key  ledger.Hash // the device's, by now
	spki []byte      // of the certificate in the file, when it is over that key
}

// open reads the keys and finds the channel.
func (v *lifeStep) open(cmd *cobra.Command) (err error) {
	if v.s, err = v.Open(cmd); err != nil {
		return err
	}
	v.out, v.c = cmd.OutOrStdout(), v.s.Client
	v.channel, err = v.c.Channel(cmd.Context())
	return err
}

// device finds the device of a certificate.
func (v *lifeStep) device(ctx context.Context, path string) (*device, error) {
	der, err := input.ReadCertificate(path)
	if err != nil {
		return nil, err
	}
	cert, err := profile.Read(der)
	if err != nil {
		return nil, err
	}
	life, err := cli.LifeOf(ctx, v.c, ledger.Sum(cert.SPKI), 0)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	d := &device{name: path, life: life}
	if d.key, err = ledger.ParseHash(life.Keys[len(life.Keys)-1]); err != nil {
		return nil, err
	}
	if ledger.Sum(cert.SPKI) == d.key {
		d.spki = cert.SPKI
	}
	return d, nil
}

// document is the digest of the evidence, nil without.
func (v *lifeStep) document() (*ledger.Hash, error) {
	if v.evidence == "" {
		return nil, nil
	}
	data, err := input.ReadSmall(v.evidence, 64<<20)
	if err != nil {
		return nil, err
	}
	sum := ledger.Sum(data)
	return &sum, nil
}

// do submits the steps, which succeed or fail together, or writes them to an offer file. parties are the ids of the
// organisations whose admins must sign.
func (v *lifeStep) do(ctx context.Context, steps []ledger.LifeStep, devices []*device, parties ...string) error {
	var bodies [][]byte
	for _, s := range steps {
		bodies = append(bodies, ledger.EncodeBody(s.Op(), s))
	}
	var orgs []ledger.OrgID
	for _, party := range parties {
		id, err := cli.OrgID(party)
		if err != nil {
			return err
		}
		orgs = append(orgs, id)
	}
	verdicts, err := v.s.Transact(bodies, ledger.AllOrNothing, orgs...)
	if err != nil {
		return err
	}
	explained := map[reason.Code]string{}
	for i, x := range verdicts {
		if x.Code == reason.Accepted {
			fmt.Fprintf(v.out, "%s  leaf %d  %s\n", steps[i].Op(), x.Leaf, devices[i].name)
			continue
		}
		if explained[x.Code] == "" {
			explained[x.Code] = v.s.Explain(x.Code, orgs...)
		}
		cli.PrintLine(v.out, "refused  %s  %s (%d): %s", devices[i].name, x.Code, x.Code, explained[x.Code])
	}
	if len(explained) > 0 {
		return cli.Exit(cli.ExitNo)
	}
	return printHolders(ctx, v.out, v.c, devices, verdicts)
}

// printHolders prints the verified holder and activation of each device after its step was accepted.
func printHolders(ctx context.Context, w io.Writer, c *client.Client, devices []*device, verdicts []ledger.Verdict) error {
	for i, d := range devices {
		life, err := cli.LifeOf(ctx, c, d.key, verdicts[i].Leaf)
		if err != nil {
			return fmt.Errorf("%s: accepted at log index %d, but its new state could not be verified: %w", d.name, verdicts[i].Leaf, err)
		}
		cli.PrintLine(w, "now  %s  %s", d.name, cli.Whereabouts(life))
	}
	return nil
}

func newTransfer() *cobra.Command {
	var v lifeStep
	var to string
	var service bool
	cmd := &cobra.Command{
		Use:   "transfer --node URL --policy FILE --to ORG --signer KEY... [--offer FILE] CERT...",
		Short: "Hand devices on to another organisation",
		Long: `Hand devices on: from the organisation that holds them to another, the admins of both of which sign. With the
keys of both sides the transaction is submitted; else --offer writes it to a file for the other side to sign
with quorate device accept. Of several certificates, at most 1,024, all or none change hands. The former
holder's use of a device ends. docs/guides/factory/lifecycle.md

The receiving side may sign with a service key that has the right to accept. An offer fixes its signers, so
pass --service-key, or name the key with --cosigner, if a service key is to accept it.`,
		Example: `  quorate device transfer --node http://127.0.0.1:8440 --policy q/policy --to op-one --offer delivery.offer \
    --signer q/orgs/acme-cells/admin-1.key --signer q/orgs/acme-cells/admin-2.key dev1/cert.pem`,
		Args: cli.Args(cobra.RangeArgs(1, ledger.MaxOperations)),
		RunE: func(cmd *cobra.Command, files []string) error {
			if err := cli.Needs(map[string]string{"to": to}); err != nil {
				return err
			}
			if err := v.open(cmd); err != nil {
				return err
			}
			taker, err := v.c.Organisation(cmd.Context(), to)
			if errors.Is(err, ledger.ErrNotFound) {
				return reason.New(reason.UnknownOrganisation, "%s", to)
			}
			if err != nil {
				return err
			}
			id, err := cli.OrgID(taker.ID)
			if err != nil {
				return err
			}
			if service && v.Offer == "" {
				return input.Usage(errors.New("--service-key goes with --offer"))
			}
			if service {
				if err := v.s.AddServiceKey(id, to); err != nil {
					return err
				}
			}
			return v.each(cmd.Context(), files, func(d *device, doc *ledger.Hash) (ledger.LifeStep, []string) {
				return &ledger.Transfer{Target: d.key, Previous: d.life.Next, To: id, Evidence: doc}, []string{d.life.Holder, taker.ID}
			})
		},
	}
	v.Add(cmd)
	v.evidenceFlag(cmd, "a contract or delivery note")
	cmd.Flags().StringVar(&to, "to", "", "short name of the organisation that the devices are handed to")
	cmd.Flags().BoolVar(&service, "service-key", false, "with --offer: the newest service key of --to accepts, instead of its admins")
	return cmd
}

// each makes a step of each certificate and does them together.
func (v *lifeStep) each(ctx context.Context, files []string, step func(*device, *ledger.Hash) (ledger.LifeStep, []string)) error {
	doc, err := v.document()
	if err != nil {
		return err
	}
	var steps []ledger.LifeStep
	var devices []*device
	var parties []string
	for _, path := range files {
		d, err := v.device(ctx, path)
		if err != nil {
			return err
		}
		if slices.ContainsFunc(devices, func(o *device) bool { return o.life.Device == d.life.Device }) {
			return input.Usage(fmt.Errorf("%s: this device is there twice", path))
		}
		s, who := step(d, doc)
		steps, devices = append(steps, s), append(devices, d)
		for _, id := range who {
			if !slices.Contains(parties, id) {
				parties = append(parties, id)
			}
		}
	}
	return v.do(ctx, steps, devices, parties...)
}

func newReturn() *cobra.Command {
	var v lifeStep
	cmd := &cobra.Command{
		Use:   "return --node URL --policy FILE --signer KEY... [--offer FILE] CERT...",
		Short: "Give devices back to their owner",
		Long: `Give devices back to the organisation that answers for them. Signed by the admins of who holds them, or by a
quorum of members' governance keys. The use of a device ends.`,
		Example: "  quorate device return --node http://127.0.0.1:8440 --policy q/policy --signer q/orgs/op-one/admin-1.key --signer q/orgs/op-one/admin-2.key dev1/cert.pem",
		Args:    cli.Args(cobra.RangeArgs(1, ledger.MaxOperations)),
		RunE: func(cmd *cobra.Command, files []string) error {
			if err := v.open(cmd); err != nil {
				return err
			}
			return v.each(cmd.Context(), files, func(d *device, doc *ledger.Hash) (ledger.LifeStep, []string) {
				return &ledger.Return{Target: d.key, Previous: d.life.Next, Evidence: doc}, []string{d.life.Holder}
			})
		},
	}
	v.Add(cmd)
	v.evidenceFlag(cmd, "a delivery note")
	return cmd
}

func newRetire() *cobra.Command {
	var v lifeStep
	cmd := &cobra.Command{
		Use:   "retire --node URL --policy FILE --signer KEY... [--offer FILE] CERT...",
		Short: "End devices for ever",
		Long: `End devices for ever: their certificates are revoked for cessationOfOperation, their use ends, and nothing
follows. Signed by the owner's admins and those of who holds them, or by a quorum of members' governance keys.`,
		Example: "  quorate device retire --node http://127.0.0.1:8440 --policy q/policy --signer q/orgs/acme-cells/admin-1.key --signer q/orgs/acme-cells/admin-2.key dev1/cert.pem",
		Args:    cli.Args(cobra.RangeArgs(1, ledger.MaxOperations)),
		RunE: func(cmd *cobra.Command, files []string) error {
			if err := v.open(cmd); err != nil {
				return err
			}
			return v.each(cmd.Context(), files, func(d *device, doc *ledger.Hash) (ledger.LifeStep, []string) {
				return &ledger.Retire{Target: d.key, Previous: d.life.Next, Evidence: doc}, []string{d.life.Owner, d.life.Holder}
			})
		},
	}
	v.Add(cmd)
	v.evidenceFlag(cmd, "a record of the destruction")
	return cmd
}
