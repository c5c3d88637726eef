package device

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/wire"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/programs/cli/signing"
	"github.com/quorate-pki/quorate/reason"
)

// lifecycle is one run of a lifecycle command: transfer, activate, return, retire or rekey.
type lifecycle struct {
	signing.Flags
	evidence string
	effect   string // what the user confirms after the review, or "" for a general question
	c        *client.Client
	s        *signing.Session
	channel  ledger.Hash
	emit     func(*cli.Summary) error
}

// command completes a lifecycle command. It connects to the nodes before it calls run.
func (v *lifecycle) command(cmd *cobra.Command, run func(ctx context.Context, args []string) error) *cobra.Command {
	v.Add(cli.YesFlag(cmd))
	return cli.Stream(cmd, func(cmd *cobra.Command, args []string, emit func(*cli.Summary) error) (err error) {
		// A command that only writes a challenge needs no keys.
		if challenge, _ := cmd.Flags().GetString("challenge"); challenge == "" {
			if err := v.Check(); err != nil {
				return err
			}
		}
		if v.c, err = v.Client(); err != nil {
			return err
		}
		if v.s, err = v.OpenWith(cmd, v.c); err != nil {
			return err
		}
		if v.channel, err = v.c.Channel(cmd.Context()); err != nil {
			return err
		}
		v.emit = emit
		return run(cmd.Context(), args)
	}, cli.ShowSummary)
}

func (v *lifecycle) evidenceFlag(cmd *cobra.Command, what string) {
	cmd.Flags().StringVar(&v.evidence, "evidence", "", "file whose SHA-256 is recorded on the log, such as "+what)
}

// A device is the subject of a lifecycle step, with its verified history.
type device struct {
	name    string
	history *client.VerifiedHistory
	key     ledger.Hash  // the id by which operations name the device's current key
	spki    []byte       // that key, or nil if the given certificate is for an older one
	next    *client.Item // the certificate that a rekey publishes
}

// lookUpDevice returns the history of the device that a certificate file or a device name refers to. It also returns
// that certificate, or for a name the newest one. A foreign device has none.
func lookUpDevice(
	ctx context.Context, names *cli.Resolver, arg string,
) (history *client.VerifiedHistory, der []byte, err error) {
	if cli.IsDeviceName(ctx, arg) {
		history, err = names.Device(ctx, arg)
		if err != nil {
			return nil, nil, err
		}
		if history.Foreign() {
			return history, nil, nil
		}
		return history, cli.CertificateAt(history, len(history.Certificates)-1), nil
	}
	if der, err = input.ReadCertificate(arg); err != nil {
		return nil, nil, err
	}
	if history, err = cli.HistoryOfCertificate(ctx, names.Client, der); err != nil {
		return nil, nil, fmt.Errorf("%s: %w", arg, err)
	}
	return history, der, nil
}

// device looks up the subject of a step.
func (v *lifecycle) device(ctx context.Context, arg string) (*device, error) {
	history, der, err := lookUpDevice(ctx, &cli.Resolver{Client: v.c}, arg)
	if err != nil {
		return nil, err
	}
	d := &device{name: arg, history: history}
	d.key, err = ledger.ParseHash(history.Keys[len(history.Keys)-1])
	if err != nil {
		return nil, err
	}
	if der == nil {
		return d, nil
	}
	cert, err := profile.Read(der)
	if err != nil {
		return nil, err
	}
	owner, err := input.OrgID(history.Owner)
	if err != nil {
		return nil, err
	}
	if id := ledger.Sum(cert.SPKI); d.key == id || d.key == ledger.UnprovenID(owner, id) {
		d.spki = cert.SPKI
	}
	return d, nil
}

// submit submits the steps, which succeed or fail together, and emits a result for each. With --offer it writes them to
// that file. parties are the ids of the organisations whose admins must sign.
func (v *lifecycle) submit(
	ctx context.Context, steps []ledger.LifecycleStep, devices []*device, parties ...string,
) error {
	var bodies [][]byte
	for _, s := range steps {
		bodies = append(bodies, ledger.EncodeBody(s.Op(), s))
	}
	var orgs []ledger.OrgID
	for _, party := range parties {
		id, err := input.OrgID(party)
		if err != nil {
			return err
		}
		orgs = append(orgs, id)
	}
	v.s.Ask(v.effect)
	verdicts, err := v.s.Transact(bodies, ledger.AllOrNothing, orgs...)
	if err != nil {
		return err
	}
	explained := map[reason.Code]string{}
	for i, x := range verdicts {
		r := &stepResult{
			Name:    devices[i].name,
			Step:    steps[i].Op().String(),
			Verdict: wire.Verdict{Code: x.Code, Reason: x.Code.String()},
		}
		if x.Code == reason.Accepted {
			// All steps are on the ledger, so the others are reported even if this report fails.
			err = errors.Join(err, v.accepted(ctx, r, devices[i], x.LogIndex))
			continue
		}
		if explained[x.Code] == "" {
			explained[x.Code] = v.s.Explain(x.Code, orgs...)
		}
		r.Detail = explained[x.Code]
		if err := v.emit(cli.Summarise(r, "refused  %s  %s (%d): %s", r.Name, x.Code, x.Code, r.Detail)); err != nil {
			return err
		}
		err = cli.Exit(cli.ExitNo)
	}
	return err
}

// accepted completes and emits the result of an accepted step, even if it cannot verify the device's new state.
func (v *lifecycle) accepted(ctx context.Context, r *stepResult, d *device, index uint64) error {
	r.LogIndex = index
	s := cli.Summarise(r, "%s  log index %d  %s", r.Step, index, r.Name)
	err := v.addNewState(ctx, r, s, d)
	return errors.Join(v.emit(s), err)
}

// addNewState adds the device's verified state after a step to the result and its summary. If the step has published
// a certificate, it also saves the receipt.
func (v *lifecycle) addNewState(ctx context.Context, r *stepResult, s *cli.Summary, d *device) error {
	history, err := d.historyAfter(ctx, v.c, r.LogIndex)
	if err != nil {
		return err
	}
	r.Holder = history.Names[history.Holder]
	r.Retired = history.Retired
	s.Add("now  %s  %s", d.name, cli.DescribeCustody(history))
	if d.next == nil {
		return nil
	}
	r.Receipt, err = v.saveReceipt(ctx, *d.next)
	if err != nil {
		return err
	}
	s.Add("published  log index %d  %s  %s", r.LogIndex, d.next.Name, r.Receipt)
	return nil
}

// stepResult is the JSON form of the result of one lifecycle step.
type stepResult struct {
	Name     string       `json:"name"` // the argument that identified the device
	Step     string       `json:"step"`
	Verdict  wire.Verdict `json:"verdict"`
	Detail   string       `json:"detail,omitempty"`
	LogIndex uint64       `json:"log_index,omitempty"` // of an accepted step
	Holder   string       `json:"holder,omitempty"`    // the short name of the holder after the step
	Retired  bool         `json:"retired,omitempty"`
	Receipt  string       `json:"receipt,omitempty"` // the file that rekey wrote
}

// historyAfter returns the device's verified history, including the step that was accepted at a log index.
func (d *device) historyAfter(ctx context.Context, c *client.Client, index uint64) (*client.VerifiedHistory, error) {
	history, err := cli.HistoryOfKey(ctx, c, d.key, index)
	if err != nil {
		return nil, fmt.Errorf("%s: accepted at log index %d, but its new state could not be verified: %w",
			d.name, index, err)
	}
	return history, nil
}

func newTransfer() *cobra.Command {
	v := lifecycle{effect: "This transfers these devices, and ends their activations."}
	var to string
	var service bool
	cmd := &cobra.Command{
		Use:   "transfer --node URL --policy FILE --to ORG --signer KEY... [--offer FILE] CERT...",
		Short: "Transfer devices to another organisation",
		Long: `Transfer up to 1,024 devices from the organisation that holds them to another. The admins of both must
sign. Either all devices are transferred or none, and their activations end. See docs/guides/factory/lifecycle.md.

If you have the keys of both sides, the command submits the transfer. Otherwise --offer writes it to a file, which the
other side signs with quorate device accept or quorate sign.

The recipient may sign with a service key that has the right to accept. An offer fixes its signers, so pass
--to-service-key, or name that key with --cosigner.

` + cli.DeviceNameHelp,
		Example: `  quorate device transfer --node http://127.0.0.1:8440 --policy q/policy --to op-one \
    --offer delivery.offer \
    --signer q/orgs/acme-cells/admin-1.key --signer q/orgs/acme-cells/admin-2.key dev1/cert.pem`,
		Args: cobra.RangeArgs(1, ledger.MaxOperations),
	}
	v.evidenceFlag(cmd, "a contract or delivery note")
	cmd.Flags().StringVar(&to, "to", "", "short name of the organisation that receives the devices")
	cmd.Flags().BoolVar(&service, "to-service-key", false,
		"with --offer: the newest service key of --to accepts, instead of its admins")
	cli.Require(cmd, "to")
	return v.command(cmd, func(ctx context.Context, files []string) error {
		recipient, err := v.s.Recipient(to, service)
		if err != nil {
			return err
		}
		if service && v.Offer == "" {
			return input.Usage(errors.New("--to-service-key requires --offer"))
		}
		return v.each(ctx, files, func(d *device, doc *ledger.Hash) (ledger.LifecycleStep, []string) {
			return &ledger.Transfer{Target: d.key, Previous: d.history.Next, To: recipient, Evidence: doc}, []string{
				d.history.Holder, recipient.String(),
			}
		})
	})
}

// each builds one step for every argument, and submits them in one transaction. step also returns the ids of the
// organisations that must sign.
func (v *lifecycle) each(
	ctx context.Context, files []string, step func(*device, *ledger.Hash) (ledger.LifecycleStep, []string),
) error {
	doc, err := input.HashOf(v.evidence)
	if err != nil {
		return err
	}
	var steps []ledger.LifecycleStep
	var devices []*device
	var parties []string
	for _, path := range files {
		d, err := v.device(ctx, path)
		if err != nil {
			return err
		}
		if slices.ContainsFunc(devices, func(o *device) bool { return o.history.Device == d.history.Device }) {
			return input.Usage(fmt.Errorf("%s: this device is listed twice", path))
		}
		s, who := step(d, doc)
		steps = append(steps, s)
		devices = append(devices, d)
		for _, id := range who {
			if !slices.Contains(parties, id) {
				parties = append(parties, id)
			}
		}
	}
	return v.submit(ctx, steps, devices, parties...)
}

func newReturn() *cobra.Command {
	v := lifecycle{effect: "This returns these devices to their owner, and ends their activations."}
	cmd := &cobra.Command{
		Use:   "return --node URL --policy FILE --signer KEY... [--offer FILE] CERT...",
		Short: "Return devices to their owner",
		Long: `Return devices to the organisation that is responsible for them, and end their activations. The
holder's admins must sign, or a quorum of members' governance keys.

` + cli.DeviceNameHelp,
		Example: "  quorate device return --node http://127.0.0.1:8440 --policy q/policy --signer q/orgs/op-one/admin-1.key --signer q/orgs/op-one/admin-2.key dev1/cert.pem",
		Args:    cobra.RangeArgs(1, ledger.MaxOperations),
	}
	v.evidenceFlag(cmd, "a delivery note")
	return v.command(cmd, func(ctx context.Context, files []string) error {
		return v.each(ctx, files, func(d *device, doc *ledger.Hash) (ledger.LifecycleStep, []string) {
			return &ledger.Return{Target: d.key, Previous: d.history.Next, Evidence: doc}, []string{d.history.Holder}
		})
	})
}

func newRetire() *cobra.Command {
	v := lifecycle{effect: "This retires these devices permanently, and revokes their certificates."}
	cmd := &cobra.Command{
		Use:   "retire --node URL --policy FILE --signer KEY... [--offer FILE] CERT...",
		Short: "Retire devices permanently",
		Long: `Retire devices permanently. Their certificates are revoked with the reason cessationOfOperation, their
activations end, and no further lifecycle step is possible. The admins of both the owner and the holder must sign, or
a quorum of members' governance keys.

` + cli.DeviceNameHelp,
		Example: "  quorate device retire --node http://127.0.0.1:8440 --policy q/policy --signer q/orgs/acme-cells/admin-1.key --signer q/orgs/acme-cells/admin-2.key dev1/cert.pem",
		Args:    cobra.RangeArgs(1, ledger.MaxOperations),
	}
	v.evidenceFlag(cmd, "a record of the destruction")
	return v.command(cmd, func(ctx context.Context, files []string) error {
		return v.each(ctx, files, func(d *device, doc *ledger.Hash) (ledger.LifecycleStep, []string) {
			return &ledger.Retire{Target: d.key, Previous: d.history.Next, Evidence: doc}, []string{
				d.history.Owner, d.history.Holder,
			}
		})
	})
}
