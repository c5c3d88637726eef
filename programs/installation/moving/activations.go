package moving

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
)

// An activation is one that moves, with an identity certificate by which the new ledger finds the device.
type activation struct {
	record.Activation
	certificate []byte
	entry       ledger.Hash // SHA-256 of its entry in the old log, which the admins attest
}

// activate repeats the activations. One that is suspended or revoked gets that status in the same transaction, so it is
// never good. A revoked one has to move because it keeps the service from activating the device again.
func (m *move) activate(ctx context.Context) error {
	produce := func(add func(*activation)) error {
		var previous []byte
		return scan(ctx, m.Old, record.KindLifecycle, nil, func(key []byte, event *record.Lifecycle) error {
			device := key[:len(ledger.Hash{})]
			if event.Op != ledger.OpActivate || bytes.Equal(device, previous) {
				return nil
			}
			previous = device
			a, err := m.activationOf(ctx, device)
			if a != nil {
				add(a)
			}
			return err
		})
	}
	return inParts(ctx, ledger.OperationsFor(len(m.Admins))/2, produce, m.sendActivations)
}

// activationOf returns the activation of a device, or nil if it has none that still has an effect.
func (m *move) activationOf(ctx context.Context, device []byte) (*activation, error) {
	get := record.GetterOf(ctx, m.Old)
	var d record.Device
	_, err := get.Into(record.KindDevice, device, &d)
	p, readErr := record.ReadPublication(get, d.LogIndex)
	if err := cmp.Or(err, readErr); err != nil {
		return nil, err
	}
	k, err := readKey(get, p.Key)
	if err != nil {
		return nil, err
	}
	a := k.Activation
	i := slices.IndexFunc(k.Certificates, func(c record.CertificateInfo) bool {
		return c.Status != ledger.Revoked && c.NotAfter >= ledger.MillisOf(m.Now())
	})
	if a == nil || a.By != m.From || i < 0 || a.Status == ledger.Revoked && a.Authority < ledger.ByHolder {
		return nil, nil
	}
	publication, err := m.Old.Entry(ctx, k.Certificates[i].LogIndex)
	entry, readErr := m.Old.Entry(ctx, a.LogIndex)
	if err := cmp.Or(err, readErr); err != nil {
		return nil, err
	}
	return &activation{*a, ledger.PublishedIn(publication), ledger.Sum(entry)}, nil
}

func (m *move) sendActivations(ctx context.Context, activations []*activation) error {
	certificates := make([][]byte, len(activations))
	for i, a := range activations {
		certificates[i] = a.certificate
	}
	devices, err := m.lookUp(ctx, func() ([]*client.Device, error) { return m.New.DevicesOf(ctx, certificates) })
	if err != nil {
		return err
	}
	var changes []change
	for i, d := range devices {
		if d == nil || d.Owner != m.To || d.Activation != ledger.NoStatus {
			continue // The device itself is listed, or an earlier run has activated it.
		}
		a := activations[i]
		what := fmt.Sprintf("the %s activation of %s", a.Status, d.Serial)
		if d.Status != ledger.Good {
			m.left(what, "the device is "+d.Status.String())
			continue
		}
		changes = append(changes, change{what, ledger.EncodeBody(ledger.OpActivate,
			ledger.Activate{Target: d.Key, Previous: d.LastEvent, Attested: &a.entry})})
		if a.Status != ledger.Good {
			s := statusLike(a.EntryStatus, ledger.ScopeCustody, d.Key)
			if s.Reason == ledger.KeyCompromise { // The activation ended with a key that the device had before.
				s.Reason = ledger.Unspecified
			}
			changes = append(changes, change{what, statusChange(s)})
		}
	}
	return m.apply(ctx, changes, m.Admins...)
}
