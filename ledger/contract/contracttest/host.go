package contracttest

import (
	"errors"
	"fmt"
	"iter"
	"slices"
	"strings"

	"github.com/quorate-pki/quorate/ledger/contract"
)

// host is the ledger as one call or query sees it. It holds a call's writes and events until commit.
type host struct {
	ledger         *Ledger
	deployment     *deployment
	name, business string
	signers        []contract.Signer
	work, limit    uint64
	exhausted      bool
	writes         map[string][]byte
	events         []Event
}

// newHost returns the host for a call or query of a contract, and the encoded arguments.
func (l *Ledger) newHost(name string, arguments map[string]any, limit uint64) (*host, []byte, error) {
	d := l.contracts[name]
	if d == nil || d.code == nil {
		return nil, nil, fmt.Errorf("no contract is named %q", name)
	}
	args, err := contract.EncodeValue(arguments)
	if err != nil {
		return nil, nil, fmt.Errorf("%w: %w", contract.ErrBadArguments, err)
	}
	if len(args) > contract.MaxArguments {
		return nil, nil, fmt.Errorf("%w: they are larger than %d bytes",
			contract.ErrBadArguments, contract.MaxArguments)
	}
	return &host{ledger: l, deployment: d, name: name, limit: limit, writes: map[string][]byte{}}, args, nil
}

func (h *host) outcome(result []byte, err error) (Outcome, error) {
	out := Outcome{Work: h.work}
	if h.exhausted && !errors.Is(err, contract.ErrOutOfWork) {
		err = contract.ErrOutOfWork
	}
	if err == nil && len(result) > 0 {
		out.Result, err = contract.DecodeValue(result)
	}
	return out, err
}

func (h *host) commit() {
	for key, value := range h.writes {
		if value == nil {
			delete(h.deployment.state, key)
		} else {
			h.deployment.state[key] = value
		}
	}
	h.ledger.Events = append(h.ledger.Events, h.events...)
}

func (h *host) Context() contract.Context {
	return contract.Context{
		Contract:   h.name,
		Parameters: h.deployment.parameters,
		Business:   h.business,
		Time:       h.ledger.Time,
	}
}

func (h *host) Charge(units uint64) bool {
	if h.exhausted || units > h.limit-h.work {
		h.work, h.exhausted = h.limit, true
		return false
	}
	h.work += units
	return true
}

func (h *host) Get(name, key string) []byte {
	h.Charge(contract.ReadWork)
	if value, ok := h.writes[key]; ok && name == h.name {
		return value
	}
	if d := h.ledger.contracts[name]; d != nil {
		return d.state[key]
	}
	return nil
}

func (h *host) Organisation(name string) *contract.Organisation {
	h.Charge(contract.ReadWork)
	return h.ledger.organisations[name]
}

func (h *host) Device(key Key) *contract.Device {
	h.Charge(contract.ReadWork)
	return h.ledger.device(key)
}

func (h *host) Certificate(der []byte) *contract.Device {
	return h.Device(h.ledger.certificates[string(der)])
}

func (h *host) Roles(key Key, name, by string) (roles []contract.Role) {
	h.Charge(contract.ReadWork)
	for _, r := range h.ledger.roles[appointee{h.name, key}] {
		if r.Name == name && r.Organisation == by && h.ledger.organisations[by].Active {
			roles = append(roles, r)
		}
	}
	return roles
}

func (h *host) Owns(organisation, kind, name string) bool {
	h.Charge(contract.ReadWork)
	return h.ledger.names[ownedName{organisation, kind, name}]
}

func (h *host) CanHalt(organisation string, start, end int64) bool {
	h.Charge(contract.ReadWork)
	for _, set := range slices.Backward(h.ledger.memberSets) {
		// A quorum is more than two thirds, so up to three members all belong to it.
		if start < end && set.since < end && len(set.names) <= 3 && slices.Contains(set.names, organisation) {
			return true
		}
		if set.since < start {
			break
		}
	}
	return false
}

func (h *host) Signers() []contract.Signer { return h.signers }

func (h *host) Put(key string, value []byte) error {
	_, again := h.writes[key]
	switch {
	case key == "" || len(key) > contract.MaxKey:
		return fmt.Errorf("%w: a key has 1 to %d bytes", contract.ErrFailed, contract.MaxKey)
	case len(value) > contract.MaxValue:
		return fmt.Errorf("%w: a value has at most %d bytes", contract.ErrFailed, contract.MaxValue)
	case !again && len(h.writes) == contract.MaxWrites:
		return fmt.Errorf("%w: a call writes at most %d keys", contract.ErrFailed, contract.MaxWrites)
	}
	h.Charge(contract.WriteWork + contract.WriteByteWork*uint64(len(key)+len(value)))
	h.writes[key] = slices.Clone(value)
	return nil
}

func (h *host) Emit(name string, value []byte) error {
	switch {
	case name == "" || len(name) > contract.MaxName:
		return fmt.Errorf("%w: an event's name has 1 to %d bytes", contract.ErrFailed, contract.MaxName)
	case len(value) > contract.MaxEvent:
		return fmt.Errorf("%w: an event has at most %d bytes", contract.ErrFailed, contract.MaxEvent)
	case len(h.events) == contract.MaxEvents:
		return fmt.Errorf("%w: a call emits at most %d events", contract.ErrFailed, contract.MaxEvents)
	}
	h.Charge(contract.WriteWork + contract.WriteByteWork*uint64(len(name)+len(value)))
	v, err := contract.DecodeValue(value)
	if err != nil {
		return fmt.Errorf("%w: %w", contract.ErrFailed, err)
	}
	h.events = append(h.events, Event{Contract: h.name, Business: h.business, Name: name, Value: v})
	return nil
}

func (h *host) Scan(prefix, after string) iter.Seq2[string, []byte] {
	return func(yield func(string, []byte) bool) {
		var keys []string
		for key := range h.deployment.state {
			if strings.HasPrefix(key, prefix) && key > after {
				keys = append(keys, key)
			}
		}
		slices.Sort(keys)
		for _, key := range keys {
			if !h.Charge(contract.ReadWork) || !yield(key, h.deployment.state[key]) {
				return
			}
		}
	}
}
