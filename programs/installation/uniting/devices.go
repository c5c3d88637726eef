package uniting

import (
	"context"
	"fmt"
	"slices"
	"sync"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/reason"
)

// A copier is one run of Devices.
type copier struct {
	Config
	old, there *registry          // there is the new ledger's, as the run found it
	granted    []client.Namespace // the new ledger's
	size       uint64             // of the old log

	caCertificates map[ledger.Hash][]byte // the DER of the old ledger's CAs, by SHA-256
	endedCAs       map[ledger.Hash]bool   // see registry.endedCAs

	mu              sync.Mutex // guards the rest, and the calls of Left and Progress
	finished, total int
	refused         map[ledger.Hash]bool // the SHA-256 of each certificate of a lot that has not arrived
}

// Devices registers the CAs and the line keys' successors, and publishes the devices with their activations. The
// service key is registered already, if there is one. It can be repeated.
//
// Devices also publishes the certificates that are revoked or suspended, so that the new ledger answers for them.
// [Statuses] has made sure that they start with that status.
func Devices(ctx context.Context, cfg Config) error {
	m := &copier{Config: cfg, caCertificates: map[ledger.Hash][]byte{}, refused: map[ledger.Hash]bool{}}
	head, err := cfg.Old.Head(ctx)
	if err != nil {
		return err
	}
	m.size = head.Size
	if m.old, err = readRegistry(ctx, cfg.Old, cfg.From); err != nil {
		return err
	}
	if m.there, err = readRegistry(ctx, cfg.New, cfg.To); err != nil {
		return err
	}
	// A node must not choose the namespaces that a key or a CA gets, so their ids need proofs.
	if m.granted, err = cfg.New.Registry().Namespaces(ctx); err != nil {
		return err
	}
	m.endedCAs = m.old.endedCAs(m.Now())

	if err := m.registerCAs(ctx); err != nil {
		return fmt.Errorf("registering the CAs: %w", err)
	}
	if err := m.publishLots(ctx); err != nil {
		return fmt.Errorf("publishing the lots: %w", err)
	}
	if err := m.publishForeign(ctx); err != nil {
		return fmt.Errorf("publishing the foreign devices: %w", err)
	}
	if err := m.activate(ctx); err != nil {
		return fmt.Errorf("activating the devices: %w", err)
	}
	return nil
}

func (m *copier) left(what, why string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.Left(what, why)
}

// register sends a registration, and reports whether the new ledger has accepted it. what names it for Config.Left.
func (m *copier) register(ctx context.Context, what string, op ledger.Op, arguments any) (bool, error) {
	codes, err := m.operate(ctx, [][]byte{ledger.EncodeBody(op, arguments)}, ledger.EachAlone, m.Admins...)
	if err != nil {
		return false, fmt.Errorf("%s: %w", what, err)
	}
	// A successor is a new key, so only an earlier run can have taken it.
	ok := done(codes[0]) || op == ledger.OpLineKey && codes[0] == reason.KeyTaken
	if !ok {
		m.left(what, refusedWith(codes[0]))
	}
	return ok, nil
}

// namespaces returns the new ledger's ids for namespaces of the old one. It leaves out those that were not granted.
func (m *copier) namespaces(ids []ledger.OrgID) (translated []ledger.OrgID) {
	for _, id := range ids {
		for _, n := range m.granted {
			old := m.old.namespaces[id]
			if old != nil && n.Owner == m.To && n.Ended == 0 && old.Type == n.Type && old.Value == n.Value {
				translated = append(translated, n.ID)
			}
		}
	}
	return translated
}

func (m *copier) registerCAs(ctx context.Context) error {
	for id, ca := range m.old.cas {
		_, args, err := readOperation(ctx, m.Old, ca.LogIndex)
		if err != nil {
			return fmt.Errorf("reading the registration of %s: %w", caName(ca), err)
		}
		op, ok := args.(*ledger.CA)
		if !ok {
			return fmt.Errorf("reading the registration of %s: %w", caName(ca), record.ErrBadRecord)
		}
		m.caCertificates[id] = op.Certificate
		// The service has registered its own CAs. Every other one is sent in each run, whatever the node reports.
		key := m.key(ca.Key)
		if !m.old.caIsCopied(ca, m.Now()) || key == nil && m.there.cas[id] != nil {
			continue
		}
		if key == nil {
			return reason.New(reason.NotAuthorised, "%s must sign again; give its key with --signer", caName(ca))
		}
		op.Owner = m.To
		op.Alg = key.Alg()
		op.Namespaces = m.namespaces(op.Namespaces)
		if op.Possession, err = key.SignCOSE(ledger.CAMessage(m.To, op.Certificate)); err != nil {
			return fmt.Errorf("signing with the key of %s: %w", caName(ca), err)
		}
		if _, err := m.register(ctx, caName(ca), ledger.OpCA, op); err != nil {
			return err
		}
	}
	return nil
}

// A lineKey is a key that is registered on the new ledger, and that signs batches there.
type lineKey struct {
	ledger.Signer
	spki []byte
}

// registerSuccessor registers the successor of a line key with the given terms. It returns nil if the new ledger
// refuses them.
func (m *copier) registerSuccessor(ctx context.Context, old ledger.Hash, terms ledger.LineKey) (*lineKey, error) {
	key, spki, err := m.Successor(old)
	if err != nil {
		return nil, err
	}
	if m.there.keys[key.KeyID()] == nil {
		terms.Owner = m.To
		terms.SPKI = spki
		terms.Alg = key.Alg()
		terms.Namespaces = m.namespaces(terms.Namespaces)
		if terms.Possession, err = key.SignCOSE(ledger.PossessionMessage(m.To, spki)); err != nil {
			return nil, err
		}
		accepted, err := m.register(ctx, fmt.Sprintf("the line key %x", old), ledger.OpLineKey, terms)
		if err != nil {
			return nil, err
		}
		if !accepted {
			return nil, nil
		}
	}
	return &lineKey{key, spki}, nil
}

// foreignPerTransaction is how many foreign devices fit into a transaction even if they have the largest keys.
const foreignPerTransaction = 128

// foreignDevice returns the operation that publishes a foreign device of the old ledger on the new one.
func (cfg *Config) foreignDevice(ctx context.Context, index uint64) (*ledger.Foreign, error) {
	_, args, err := readOperation(ctx, cfg.Old, index)
	if err != nil {
		return nil, err
	}
	device, ok := args.(*ledger.Foreign)
	if !ok {
		return nil, record.ErrBadRecord
	}
	device.Operator = cfg.To
	return device, nil
}

// A foreign is a foreign device to copy.
type foreign struct {
	*ledger.Foreign
	status ledger.Status
}

// publishForeign has the service key publish the foreign devices that are not revoked. Without a service key, it leaves
// them to Compare. It skips those that the new ledger has, so that a repeated run does not undo a revocation there.
//
// The admins suspend a device in the transaction that publishes it. A suspension in advance would keep it from being
// published, and so from being resumed.
func (m *copier) publishForeign(ctx context.Context) error {
	// The old registry counts too, so that a node cannot make uniting skip the suspended devices by hiding the key.
	service := max(m.old.serviceKey(m.Keys), m.there.serviceKey(m.Keys))
	if service < 0 {
		return nil
	}
	produce := func(add func(foreign)) error {
		return m.publications(ctx, func(p *record.Publication, status ledger.Status) error {
			if !isForeign(p) || status == ledger.Revoked {
				return nil
			}
			device, err := m.foreignDevice(ctx, p.LogIndex)
			if err != nil {
				return err
			}
			add(foreign{device, status})
			return nil
		})
	}
	return inParts(ctx, foreignPerTransaction, produce, func(ctx context.Context, devices []foreign) error {
		ids := make([]ledger.Hash, len(devices))
		for i, d := range devices {
			ids[i] = d.ID()
		}
		known, err := m.lookUp(ctx, func() ([]*client.Device, error) { return m.New.Devices(ctx, ids) })
		if err != nil {
			return err
		}
		var changes []change
		for i, d := range devices {
			if known[i] == nil {
				body := ledger.EncodeBody(ledger.OpForeign, d.Foreign)
				changes = append(changes, change{"the device " + d.Name(), body})
			}
			if d.status == ledger.Suspended {
				changes = append(changes, change{"the suspension of " + d.Name(), statusChange(
					statusLike(record.EntryStatus{Status: d.status}, ledger.ScopeKey, ids[i]))})
			}
		}
		return m.apply(ctx, changes, append(slices.Clip(m.Admins), m.Keys[service])...)
	})
}

// lookUp repeats a lookup while the nodes are busy.
func (m *copier) lookUp(ctx context.Context, ask func() ([]*client.Device, error)) (found []*client.Device, err error) {
	err = m.New.Retry(ctx, func() error {
		found, err = ask()
		return err
	})
	return found, err
}

// A change is an encoded operation, with the name of what stays behind if the new ledger refuses it.
type change struct {
	what string
	body []byte
}

// statusChange encodes a status for a target that is published.
func statusChange(s ledger.AdvanceStatus) []byte {
	return ledger.EncodeBody(ledger.OpStatus, s.Change())
}

// apply sends changes in one transaction.
func (m *copier) apply(ctx context.Context, changes []change, signers ...ledger.Signer) error {
	bodies := make([][]byte, len(changes))
	for i, c := range changes {
		bodies[i] = c.body
	}
	codes, err := m.operate(ctx, bodies, ledger.EachAlone, signers...)
	if err != nil {
		return err
	}
	for i, code := range codes {
		// The activation was refused because of what the node had reported, so its status has found no target.
		if code == reason.NotActivated && i > 0 && codes[i-1] == reason.LifecycleChanged {
			return reason.New(reason.LifecycleChanged, "%s; run the command again", changes[i].what)
		}
		if !done(code) {
			m.left(changes[i].what, refusedWith(code))
		}
	}
	return nil
}
