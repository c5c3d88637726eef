package cert

import (
	"context"
	"fmt"
	"io"
	"iter"
	"slices"
	"time"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/programs/cli"
)

// resolveDevices looks up every argument that names a device, and prints on notes what will be changed. It runs before
// anything is submitted, so a mistyped name changes nothing.
func (x *changing) resolveDevices(ctx context.Context, args []string, notes io.Writer) error {
	names := &cli.Resolver{Client: x.c}
	x.devices = map[string][]client.Item{}
	for _, arg := range args {
		if x.devices[arg] != nil || !cli.IsDeviceName(ctx, arg) {
			continue
		}
		history, err := names.Device(ctx, arg)
		if err != nil {
			return err
		}
		if history.Foreign() {
			x.foreign = append(x.foreign, history)
			continue
		}
		for _, i := range chooseCertificates(history, x.deviceScope, time.Now()) {
			x.devices[arg] = append(x.devices[arg], client.Item{Name: arg, DER: cli.CertificateAt(history, i)})
			if x.deviceScope == ledger.ScopeCertificate {
				cli.PrintLine(notes, "%s: using the certificate at log index %d", arg, history.Certificates[i].LogIndex)
			}
		}
		if x.deviceScope == ledger.ScopeKey {
			cli.PrintLine(notes, "%s: using the device's key %s, with all its certificates",
				arg, history.Keys[len(history.Keys)-1])
			if x.change.Action == ledger.Revoke {
				cli.PrintLine(notes, "%s: the revocation also covers its activation and operator certificates, and blocklists the key permanently", arg)
			}
		}
	}
	return nil
}

// chooseCertificates returns the indexes of the certificates that a status change of a whole device must name. In the
// scope of single certificates, these are all that are not revoked. Otherwise one certificate identifies the key or the
// activation, and the ledger finds the rest.
func chooseCertificates(history *client.VerifiedHistory, scope ledger.Scope, now time.Time) (indexes []int) {
	for i, s := range history.Certificates {
		if scope == ledger.ScopeCertificate && s.Status != ledger.Revoked {
			indexes = append(indexes, i)
		}
	}
	if len(indexes) == 0 {
		return []int{cli.CurrentCertificate(history, now)}
	}
	return indexes
}

// certificates returns the certificates of the arguments in order. Like cli.Readable, it checks all files first.
func (x *changing) certificates(args []string, in io.Reader, skipped io.Writer) (iter.Seq2[client.Item, error], error) {
	files := slices.DeleteFunc(slices.Clone(args), func(arg string) bool { return x.devices[arg] != nil })
	if _, err := cli.Readable(input.ReadCertificate, files, in, skipped); err != nil {
		return nil, err
	}
	if !slices.Contains(files, "-") {
		skipped = io.Discard // Readable has reported them.
	}
	return func(yield func(client.Item, error) bool) {
		for _, arg := range args {
			for _, it := range x.devices[arg] {
				if !yield(it, nil) {
					return
				}
			}
			if x.devices[arg] != nil {
				continue
			}
			for it, err := range cli.Certificates([]string{arg}, in, skipped) {
				if !yield(it, err) || err != nil {
					return
				}
			}
		}
	}, nil
}

// changeFor returns the status change for an item, without its target.
func (x *changing) changeFor(name string) ledger.StatusChange {
	change := x.change
	if x.devices[name] != nil {
		change.Scope = x.deviceScope
	}
	return change
}

// changeForeign changes foreign devices, or writes the changes to the offer file.
func (x *changing) changeForeign(ctx context.Context, names []string) error {
	if len(x.foreign) != len(names) || len(names) > ledger.MaxOperations {
		return input.Usage(fmt.Errorf("change foreign devices in a command of their own, at most %d at a time",
			ledger.MaxOperations))
	}
	var changes []client.StatusChange
	var bodies [][]byte
	for _, history := range x.foreign {
		c := client.StatusChange{StatusChange: x.change, Of: history.Certificates[len(history.Certificates)-1].LogIndex}
		c.Target, _ = ledger.ParseHash(history.Keys[0]) // The client has computed it.
		c.Scope = x.deviceScope
		if c.Scope == ledger.ScopeCertificate {
			c.LogIndex = &c.Of
		}
		changes = append(changes, c)
		bodies = append(bodies, ledger.EncodeBody(ledger.OpStatus, c.StatusChange))
	}
	if x.s.Offering() {
		operator, err := input.OrgID(x.foreign[0].Owner)
		if err != nil {
			return err
		}
		return x.s.WriteOffer(bodies, ledger.EachAlone, operator)
	}
	done, err := x.submit(ctx, changes...)
	if err != nil {
		return err
	}
	t := cli.NewTally(x.out, x.json)
	for i, changed := range done {
		if err := x.report(t, cli.ResultOf(client.Item{Name: names[i]}, x.c.Trust()), "", changed); err != nil {
			return err
		}
	}
	return t.End()
}
