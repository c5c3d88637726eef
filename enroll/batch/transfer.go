package batch

import (
	"context"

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
	collect := func(bodies [][]byte) ([]ledger.Verdict, error) {
		all = append(all, bodies...)
		return nil, nil
	}
	err := changer{cfg.transfer, collect}.run(ctx, cfg.Client, f, cfg.Only, sink)
	return all, err
}

func (cfg *TransferConfig) transfer(d *client.Device, _ []byte) (x change) {
	switch {
	case d == nil:
		x.Code = reason.UnknownCertificate
	case d.Status == ledger.Revoked:
		x.Code = reason.RevokedCertificate
	case d.Status != ledger.Good:
		x.Code = reason.SuspendedCert
	case d.Holder != cfg.From:
		x.Code, x.Detail = reason.NotTheHolder, "organisation "+d.Holder.String()+" holds it"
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
