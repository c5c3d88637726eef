package batch

import (
	"context"
	"slices"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/reason"
)

// TransferConfig describes the transfer of a batch from one organisation to another.
type TransferConfig struct {
	Client   *client.Client
	From, To ledger.OrgID
	Evidence *ledger.Hash // optional: the SHA-256 of a delivery note
	Only     Selection    // optional: the serials to transfer
}

// Transfers returns the encoded operations that transfer the devices of a batch, and reports each serial to sink. A
// device that is not published, not good, or not held by From is left out.
func Transfers(ctx context.Context, f *File, cfg TransferConfig, sink Sink) (all [][]byte, _ error) {
	picked, err := cfg.Only.pick(ctx, f, cfg.Client)
	if err != nil {
		return nil, err
	}
	work := func(ctx context.Context, p extent) ([]change, error) {
		s, err := f.slice(p)
		if err != nil {
			return nil, err
		}
		return cfg.prepare(ctx, s.Items, picked[p.first:])
	}
	seen := newIndex()
	err = pipeline(ctx, inFlight, slices.Values(f.extents), work, func(changes []change) error {
		for _, x := range changes {
			if x.body != nil {
				if seen.add(x.body, 1) != 0 {
					continue // Two certificates of one device need only one operation.
				}
				all = append(all, x.body)
			}
			if err := sink(x.Result); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	return all, cfg.Only.reportMissing(sink)
}

// A change is the transfer of one device, or only the reason why there is none.
type change struct {
	Result
	body []byte
}

// prepare returns the changes for the picked items.
func (cfg *TransferConfig) prepare(ctx context.Context, items []Item, picked []bool) ([]change, error) {
	var serials []string
	var ders [][]byte
	for i, it := range items {
		if picked[i] {
			serials = append(serials, it.Serial)
			ders = append(ders, it.DER)
		}
	}
	var devices []*client.Device
	err := cfg.Client.Retry(ctx, func() (err error) {
		devices, err = cfg.Client.DevicesOf(ctx, ders)
		return err
	})
	if err != nil {
		return nil, err
	}
	changes := make([]change, len(devices))
	for i, d := range devices {
		changes[i] = cfg.transfer(d)
		changes[i].Serial = serials[i]
	}
	return changes, nil
}

// transfer returns the change for a device, which is nil if the nodes report that it is not published.
func (cfg *TransferConfig) transfer(d *client.Device) (x change) {
	switch {
	case d == nil:
		x.Code = reason.UnknownCertificate
	case d.Status == ledger.Revoked:
		x.Code = reason.RevokedCertificate
	case d.Status != ledger.Good:
		x.Code = reason.SuspendedCert
	case d.Holder != cfg.From:
		x.Code = reason.NotTheHolder
		x.Detail = "organisation " + d.Holder.String() + " holds it"
	default:
		x.body = ledger.EncodeBody(ledger.OpTransfer, ledger.Transfer{
			Target:   d.Key,
			Previous: d.LastEvent,
			To:       cfg.To,
			Evidence: cfg.Evidence,
		})
	}
	return x
}

func lookUp(ctx context.Context, c *client.Client, keys []ledger.Hash) (devices []*client.Device, err error) {
	err = c.Retry(ctx, func() error {
		devices, err = c.Devices(ctx, keys)
		return err
	})
	return devices, err
}
