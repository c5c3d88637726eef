// Package registrytest provides a registry.Ledger in memory that runs the real identity contracts.
package registrytest

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"

	"github.com/quorate-pki/quorate/identity/access"
	"github.com/quorate-pki/quorate/identity/apps"
	"github.com/quorate-pki/quorate/identity/numbers"
	"github.com/quorate-pki/quorate/identity/registry"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/contract"
	"github.com/quorate-pki/quorate/ledger/contract/contracttest"
	starlark "github.com/quorate-pki/quorate/policies/contract"
	"github.com/quorate-pki/quorate/policies/standard"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify/login"
)

// ErrDown is the error of every request while the nodes are down.
var ErrDown = errors.New("no node answered")

// A Consortium is a ledger that several operators share. It is safe for concurrent use.
type Consortium struct {
	mu       sync.Mutex
	ledger   *contracttest.Ledger
	roles    map[[32]byte][]string // the contracts in which each key has a role
	down     bool
	requests int
}

// New returns a consortium with the contracts persons, apps, consent and numbers deployed.
func New(t testing.TB) *Consortium {
	c := &Consortium{ledger: contracttest.New(), roles: map[[32]byte][]string{}}
	for name, source := range map[string]string{
		login.PersonsContract: standard.Persons, apps.Contract: standard.Apps, login.ConsentContract: standard.Consent,
		numbers.Contract: standard.Numbers,
	} {
		c.Deploy(t, name, source)
	}
	return c
}

// sharedRuntime compiles the contracts of all consortia, so that a test binary loads the contract library only once.
var sharedRuntime = sync.OnceValue(starlark.New)

// Deploy deploys a contract without parameters.
func (c *Consortium) Deploy(t testing.TB, name, source string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	code, err := sharedRuntime().Load([]byte(source))
	if err == nil {
		err = c.ledger.Deploy(name, code, nil)
	}
	if err != nil {
		t.Fatalf("deploying %s: %v", name, err)
	}
}

// Operator registers an operator and returns its view of the ledger. The view cannot Prove, since there is no log.
// As in the development consortium, op-one holds the range +86138 and op-two the range +86139. op-three and
// op-four hold +86133 and +86134, and any other operator holds none.
func (c *Consortium) Operator(name string) registry.Ledger {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.ledger.Organisation(name, "operator")
	key := c.ledger.NewServiceKey(name)
	_, roles := access.Standard(ledger.RoleOperator)
	for _, r := range roles {
		c.ledger.Appoint(r.Contract, key, contract.Role{Name: r.Role, Organisation: name})
	}
	ranges := map[string]string{"op-one": "+86138", "op-two": "+86139", "op-three": "+86133", "op-four": "+86134"}
	if prefix := ranges[name]; prefix != "" {
		c.ledger.Own(name, "e164", prefix)
		_, _ = c.ledger.Call(contracttest.Call{
			Contract:  numbers.Contract,
			Command:   "record",
			Signers:   []contracttest.Key{key},
			Arguments: map[string]any{"prefix": prefix, "holder": name},
		}) // The tests of package numbers notice a failure.
	}
	return &view{c, name, key}
}

// SetDown makes all requests fail, or work again. Get keeps working.
func (c *Consortium) SetDown(down bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.down = down
}

// Requests returns the number of requests that operators have sent.
func (c *Consortium) Requests() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.requests
}

// HasRole reports whether a key is appointed in a contract.
func (c *Consortium) HasRole(contract string, key [32]byte) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Contains(c.roles[key], contract)
}

// request runs f under the lock, unless the nodes are down.
func (c *Consortium) request(f func()) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.requests++
	if c.down {
		return ErrDown
	}
	f()
	return nil
}

type view struct {
	*Consortium
	name string
	key  contracttest.Key
}

func (v *view) Operator() string { return v.name }

func (v *view) Get(name, key string) ([]byte, error) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if value := v.ledger.Get(name, key); value != nil {
		return contract.EncodeValue(value)
	}
	return nil, nil
}

func (v *view) Refresh(context.Context) error { return v.request(func() {}) }

func (v *view) Prove(context.Context, string, string) (*login.Evidence, error) {
	return nil, errors.New("a ledger in memory has no proofs")
}

// Overwritten finds nothing, because a ledger in memory has no bulk revocations.
func (v *view) Overwritten(context.Context, string, string) ([]json.RawMessage, error) {
	return nil, nil
}

func (v *view) Call(_ context.Context, calls ...registry.Call) (results []error, err error) {
	err = v.request(func() {
		for _, c := range calls {
			out, err := v.ledger.Call(contracttest.Call{
				Contract:  c.Contract,
				Command:   c.Command,
				Arguments: c.Arguments,
				Signers:   []contracttest.Key{v.key},
			})
			if refusal, ok := errors.AsType[*contract.Refusal](err); ok {
				err = reason.New(reason.ContractRefused+reason.Code(refusal.Code), "%s", refusal.Message)
			}
			if limit := cmp.Or(c.Work, registry.DefaultWork); out.Work > limit {
				err = fmt.Errorf("%s used %d units of work, but its limit is %d", c.Command, out.Work, limit)
			}
			results = append(results, err)
		}
	})
	return results, err
}

func (v *view) Appoint(_ context.Context, appointments ...registry.Appointment) ([]error, error) {
	results := make([]error, len(appointments))
	return results, v.request(func() {
		for i, a := range appointments {
			switch at := slices.Index(v.roles[a.Key], a.Contract); {
			case a.Withdraw && at < 0:
				results[i] = reason.New(reason.NotAppointed, "")
			case a.Withdraw:
				v.roles[a.Key] = slices.Delete(v.roles[a.Key], at, at+1)
			case at < 0:
				v.roles[a.Key] = append(v.roles[a.Key], a.Contract)
			}
		}
	})
}
