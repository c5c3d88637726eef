package uniting

import (
	"bytes"
	"context"
	"fmt"
	"slices"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/reason"
)

// An activation is one to copy, with an identity certificate by which the new ledger finds the device.
type activation struct {
	record.Activation
	what        string // its name for Config.Left
	certificate []byte
	entry       ledger.Hash // SHA-256 of its entry in the old log, which the admins attest
}

// activate repeats the activations. One that is suspended or revoked gets that status in the same transaction, so it is
// never good. A revoked one is copied because it keeps the service from activating the device again.
func (m *copier) activate(ctx context.Context) error {
	produce := func(add func(*activation)) error {
		var previous []byte
		return scan(ctx, m.Old, record.KindLifecycle, nil, func(key []byte, event *record.Lifecycle) error {
			device := key[:len(ledger.Hash{})]
			if event.Op != ledger.OpActivate || bytes.Equal(device, previous) {
				return nil
			}
			previous = device
			a, ok, err := m.activationOf(ctx, device)
			if err != nil {
				return err
			}
			if ok {
				add(a)
			}
			return nil
		})
	}
	return inParts(ctx, ledger.OperationsFor(len(m.Admins))/2, produce, m.sendActivations)
}

// activationOf returns the activation of a device. ok is false if it has none that can be copied and still has an
// effect.
func (m *copier) activationOf(ctx context.Context, device []byte) (_ *activation, ok bool, _ error) {
	get := record.GetterOf(ctx, m.Old)
	var d record.Device
	if _, err := get.Into(record.KindDevice, device, &d); err != nil {
		return nil, false, err
	}
	p, err := record.ReadPublication(get, d.LogIndex)
	if err != nil {
		return nil, false, err
	}
	k, err := readKey(get, p.Key)
	if err != nil {
		return nil, false, err
	}
	a := k.Activation
	if a == nil || a.By != m.From || a.Status == ledger.Revoked && a.Authority < ledger.ByHolder {
		return nil, false, nil
	}

	name, err := m.describe(ctx, p)
	if err != nil {
		return nil, false, err
	}
	what := fmt.Sprintf("the %s activation that goes with %s", a.Status, name)
	i := slices.IndexFunc(k.Certificates, func(c record.CertificateInfo) bool {
		arrived := c.NotAfter >= ledger.MillisOf(m.Now()) && !m.endedCAs[c.Endorser] && !m.refused[c.DER]
		return arrived && c.Status != ledger.Revoked
	})
	if i < 0 {
		if a.Status != ledger.Good { // The loss of a good one follows from the loss of the device.
			m.left(what, "the new ledger has no valid certificate of the device; repeat the status if it gets one")
		}
		return nil, false, nil
	}

	publication, err := m.Old.Entry(ctx, k.Certificates[i].LogIndex)
	if err != nil {
		return nil, false, err
	}
	entry, err := m.Old.Entry(ctx, a.LogIndex)
	if err != nil {
		return nil, false, err
	}
	return &activation{*a, what, ledger.PublishedIn(publication), ledger.Sum(entry)}, true, nil
}

func (m *copier) sendActivations(ctx context.Context, activations []*activation) error {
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
		if d == nil { // Uniting has a receipt for the certificate, and a node's denial has no proof.
			return reason.New(reason.UnknownCertificate, "%s: the node denies that the device is published; run the command again, and tell the members if this repeats", activations[i].what)
		}
		some, err := m.changesFor(ctx, activations[i], d)
		if err != nil {
			return err
		}
		changes = append(changes, some...)
	}
	return m.apply(ctx, changes, m.Admins...)
}

// changesFor returns the changes that give a device its activation. A status that restricts is sent in every run,
// whatever the node reports. The activation is only ever the device's first lifecycle step, so a node that hides a
// later one cannot make uniting undo a revocation.
func (m *copier) changesFor(ctx context.Context, a *activation, d *client.Device) ([]change, error) {
	first := d.Certificates[0].LogIndex
	activate := change{a.what, ledger.EncodeBody(ledger.OpActivate,
		ledger.Activate{Target: d.Key, Previous: first, Attested: &a.entry})}
	var restrict []change
	if a.Status != ledger.Good {
		s := statusLike(a.EntryStatus, ledger.ScopeCustody, d.Key)
		if s.Reason == ledger.KeyCompromise { // The activation ended with a key that the device had before.
			s.Reason = ledger.Unspecified
		}
		restrict = []change{{a.what, statusChange(s)}}
	}
	switch {
	case d.Holder != m.To:
		m.left(a.what, "another organisation holds the device")
		return nil, nil
	case d.LastEvent != first: // An earlier run has activated it.
		return restrict, nil
	case d.Status == ledger.Good:
		return append([]change{activate}, restrict...), nil
	case d.Status == ledger.Suspended && restrict != nil:
		return restrict, m.whileResumed(ctx, d, activate.body, restrict[0].body)
	}
	m.left(a.what, "the device is "+d.Status.String())
	return nil, nil
}

// whileResumed sends operations that the ledger refuses for a suspended device. One transaction resumes the device,
// runs them and suspends it again, or does nothing at all. So the device is good in no final state. The caller learns
// the outcome by repeating the last operation.
func (m *copier) whileResumed(ctx context.Context, d *client.Device, bodies ...[]byte) error {
	for _, c := range d.Certificates {
		if c.Status != ledger.Suspended {
			continue
		}
		status := func(action ledger.Action, why uint64) [][]byte {
			return [][]byte{ledger.EncodeBody(ledger.OpStatus, ledger.StatusChange{
				Action: action, Scope: ledger.ScopeCertificate, Target: d.Key, LogIndex: &c.LogIndex, Reason: why,
			})}
		}
		bodies = slices.Concat(
			status(ledger.Resume, ledger.RemoveFromCRL), bodies, status(ledger.Suspend, ledger.CertificateHold))
	}
	_, err := m.operate(ctx, bodies, ledger.AllOrNothing, m.Admins...)
	return err
}
