package demo

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/enroll/batch"
	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify"
)

// sign signs a batch of certificates with the line key. It needs no network.
func (d *demo) sign(items []client.Item) (*batch.File, error) {
	line, spki, err := input.ReadSigner(filepath.Join(d.dir, "orgs", "acme-cells", "line.key"))
	if err != nil {
		return nil, err
	}
	var file bytes.Buffer
	w, err := batch.NewWriter(&file, batch.WriterConfig{Organisation: "acme-cells", LineKey: line, SPKI: spki})
	if err != nil {
		return nil, err
	}
	for _, it := range items {
		if err := w.Add(batch.Item{Serial: it.Name, DER: it.DER}, 1, nil); err != nil {
			return nil, err
		}
	}
	if err := w.Close(); err != nil {
		return nil, err
	}
	return batch.Open(bytes.NewReader(file.Bytes()))
}

// publish signs some of the devices as a batch, submits it with the vendor's service key, and keeps the receipts.
func (d *demo) publish(from, to int) (string, error) {
	lot, err := d.sign(d.items[from:to])
	if err != nil {
		return "", err
	}
	uploader, _, err := input.ReadSigner(filepath.Join(d.dir, "orgs", "acme-cells", "service.key"))
	if err != nil {
		return "", err
	}
	receipts, err := os.CreateTemp("", "quorate-demo-*.receipts")
	if err != nil {
		return "", err
	}
	defer os.Remove(receipts.Name())
	defer receipts.Close()
	var serials []string
	s := &batch.Submitter{Client: d.client, Uploader: uploader, Now: time.Now}
	_, err = s.Submit(d.ctx, lot, receipts.Name(), func(r batch.Result) error {
		serials = append(serials, r.Serial)
		if r.Code != reason.Accepted {
			return fmt.Errorf("%s: %s", r.Serial, r.Code)
		}
		return nil
	})
	if err != nil {
		return "", err
	}
	trust := tlog.CachingVerifier(d.client.Trust())
	err = batch.FindReceipts(receipts, serials, func(_ string, r batch.Receipt) error {
		published, err := verify.Receipt(trust, r.Proof, r.Certificate)
		if err != nil {
			return err
		}
		d.found = append(d.found, &client.Found{Published: published, Receipt: r.Proof})
		return nil
	})
	if err != nil {
		return "", err
	}
	cosigners, err := d.cosigners(d.found[len(d.found)-1].Receipt)
	if err != nil {
		return "", err
	}
	return fmt.Sprintf("%d published in one batch, cosigned by %d of %d", to-from, cosigners, d.size), nil
}
