package scenariotest

import (
	"context"
	"crypto"
	"crypto/rand"
	"crypto/x509"
	"errors"
	"sync"
	"time"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/sealedvalue"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/contract"
	"github.com/quorate-pki/quorate/ledger/contract/contracttest"
	starlark "github.com/quorate-pki/quorate/policies/contract"
	"github.com/quorate-pki/quorate/policies/standard"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/scenarios"
)

// Memory is a scenarios.World on a ledger in memory. Its clock starts at the system's time and stands still. It
// verifies no signatures. Its methods are safe for concurrent use.
type Memory struct {
	Host *contracttest.Ledger // for a test that needs the state or the events

	mu       sync.Mutex
	services map[string]crypto.Signer
}

// NewMemory returns a world whose only contract is the one for sealed values.
func NewMemory() *Memory {
	m := &Memory{Host: contracttest.New(), services: map[string]crypto.Signer{}}
	m.Host.Time = time.Now().Truncate(time.Second)
	for org, kind := range map[string]string{"op-one": "operator", "op-two": "operator", "acme-cells": "vendor",
		"bolt-sensors": "vendor", "regulator": "regulator"} {
		m.Host.Organisation(org, kind)
	}
	if err := m.Deploy(context.Background(), sealedvalue.Contract, standard.SealedValues, nil); err != nil {
		panic(err) // The source is a constant.
	}
	return m
}

func newKey() (crypto.Signer, ledger.Hash, error) {
	key, err := ca.GenerateKey(profile.P256, rand.Reader)
	if err != nil {
		return nil, ledger.Hash{}, err
	}
	id, err := scenarios.KeyID(key)
	return key, id, err
}

// Ledger implements scenarios.World.
func (m *Memory) Ledger(org string) (scenarios.Ledger, crypto.Signer, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.services[org] == nil {
		key, id, err := newKey()
		if err != nil {
			return nil, nil, err
		}
		m.services[org] = key
		m.Host.AddKey(id, contract.ServiceKey, org)
		m.Host.Appoint(sealedvalue.Contract, id, contract.Role{Name: "identity", Organisation: org})
	}
	return access{m, org, m.services[org]}, m.services[org], nil
}

// Deploy implements scenarios.World.
func (m *Memory) Deploy(_ context.Context, name, source string, parameters scenarios.Args) error {
	code, err := starlark.New().Load([]byte(source))
	if err != nil {
		return err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.Host.Deploy(name, code, parameters)
}

// Appoint implements scenarios.World.
func (m *Memory) Appoint(_ context.Context, org string, appointments []ledger.Appoint) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, a := range appointments {
		if err := a.Check(); err != nil {
			return err
		}
		if a.Withdraw {
			m.Host.Dismiss(a.Contract, a.Key, a.Role)
			continue
		}
		m.Host.AddKey(a.Key, contract.BareKey, "")
		m.Host.Appoint(a.Contract, a.Key, contract.Role{Name: a.Role, Scope: a.Scope, Organisation: org})
	}
	return nil
}

// NewDevices implements scenarios.World. The certificates are good for TLS, but follow no profile.
func (m *Memory) NewDevices(_ context.Context, operator string, n int) (devices []*scenarios.Device, _ error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for range n {
		key, id, err := newKey()
		if err != nil {
			return nil, err
		}
		template := &x509.Certificate{NotAfter: m.Host.Time.AddDate(10, 0, 0)}
		der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
		if err != nil {
			return nil, err
		}
		d := m.Host.AddDevice(id, "acme-cells", operator)
		d.User = operator
		m.Host.Publish(d, der)
		devices = append(devices, &scenarios.Device{Signer: key, Certificate: der})
	}
	return devices, nil
}

// Revoke implements scenarios.World.
func (m *Memory) Revoke(_ context.Context, d *scenarios.Device) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	id, err := scenarios.KeyID(d)
	m.Host.Revoke(id)
	return err
}

// Now implements scenarios.World.
func (m *Memory) Now() time.Time {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.Host.Time
}

// SetTime implements scenarios.World.
func (m *Memory) SetTime(t time.Time) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.Host.Time = t
}

// access is one organisation's scenarios.Ledger.
type access struct {
	*Memory
	org     string
	service crypto.Signer
}

func (a access) Submit(_ context.Context, calls ...scenarios.Call) ([]client.CallResult, error) {
	prepared := make([]contracttest.Call, len(calls))
	for i, c := range calls {
		if _, err := client.NewCall(c.Contract, c.Command, c.Business, c.Arguments); err != nil {
			return nil, err
		}
		prepared[i] = contracttest.Call{
			Contract:  c.Contract,
			Command:   c.Command,
			Business:  c.Business,
			Arguments: c.Arguments,
		}
		for _, key := range append([]crypto.Signer{a.service}, c.Cosigners...) {
			id, err := scenarios.KeyID(key)
			if err != nil {
				return nil, err
			}
			prepared[i].Signers = append(prepared[i].Signers, id)
		}
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	results := make([]client.CallResult, len(calls))
	for i, c := range prepared {
		out, err := a.Host.Call(c)
		results[i] = client.CallResult{Code: reason.Accepted, Result: out.Result, Work: out.Work}
		if err != nil {
			results[i].Code, results[i].Message = verdict(err)
		}
	}
	return results, nil
}

func (a access) Query(_ context.Context, name, query string, arguments scenarios.Args, result any) error {
	a.mu.Lock()
	defer a.mu.Unlock()
	return scenarios.JoinPages(result, func(page contract.Page) (any, string, error) {
		out, err := a.Host.Query(name, query, arguments, page)
		if err != nil {
			code, message := verdict(err)
			return nil, "", &reason.Error{Code: code, Detail: message}
		}
		return out.Result, out.Next, nil
	})
}

func (a access) Get(_ context.Context, name, key string, result any) error {
	value, err := a.value(name, key)
	if err != nil {
		return err
	}
	return scenarios.Decode(value, result)
}

func (m *Memory) value(name, key string) (any, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if value := m.Host.Get(name, key); value != nil {
		return value, nil
	}
	return nil, ledger.ErrNotFound
}

// verdict returns the code and the message that the real ledger would give for an error.
func verdict(err error) (reason.Code, string) {
	if refusal, ok := errors.AsType[*contract.Refusal](err); ok {
		return scenarios.Refusal(refusal.Code), refusal.Message
	}
	switch {
	case errors.Is(err, contracttest.ErrBadSigner):
		return reason.NotASigner, err.Error()
	case errors.Is(err, contract.ErrBadArguments):
		return reason.BadArguments, err.Error()
	case errors.Is(err, contract.ErrOutOfWork):
		return reason.OutOfWork, err.Error()
	}
	return reason.ContractFailed, err.Error()
}
