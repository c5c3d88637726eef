package scenarios

import (
	"context"
	"crypto"
	"crypto/rand"
	"fmt"
	"io"
	"os"
	"reflect"
	"time"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/client/sealedvalue"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/reason"
)

// A World is a consortium whose keys and clock a story controls. It has the organisations of "quorate up": the
// operators op-one and op-two, the vendors acme-cells and bolt-sensors, and regulator.
type World interface {
	// Ledger returns an organisation's access to the contracts, and the service key under which it submits.
	Ledger(org string) (Ledger, crypto.Signer, error)
	// Deploy installs a contract by the vote of all members, and lets these organisations' service keys call it.
	Deploy(ctx context.Context, name, source string, parameters Args) error
	// Appoint has an organisation's admins give or withdraw roles.
	Appoint(ctx context.Context, org string, appointments []ledger.Appoint) error
	// NewDevices publishes n devices of acme-cells, and transfers them to an operator that activates them.
	NewDevices(ctx context.Context, operator string, n int) ([]*Device, error)
	// Revoke revokes a device's certificate.
	Revoke(ctx context.Context, d *Device) error
	// Now returns the time of the next call.
	Now() time.Time
	// SetTime moves the clock forward to t, and stops it there.
	SetTime(t time.Time)
}

// A Device is a published device. It signs with its key.
type Device struct {
	crypto.Signer
	Certificate []byte // DER
	LogIndex    uint64 // the index of its certificate's entry; 0 in memory
}

// A Stage is a World with shorthands for writing a story. Like testing.T, it ends the story at the first failure, so
// its methods must be called from the story's own goroutine.
type Stage struct {
	World World // a *Consortium, unless the story runs in memory
	Ctx   context.Context
	out   io.Writer

	keyrings string // the temporary directory of the encryption keys, once there is one
}

// failure carries the error that ends a story up to Play.
type failure struct{ err error }

// Play runs a story, writes its output to out, and returns its first failure.
func Play(ctx context.Context, w World, out io.Writer, story func(*Stage)) (err error) {
	defer func() {
		switch r := recover().(type) {
		case nil:
		case failure:
			err = r.err
		default:
			panic(r)
		}
	}()
	s := &Stage{World: w, Ctx: ctx, out: out}
	defer func() { os.RemoveAll(s.keyrings) }()
	story(s)
	return nil
}

// Narrate prints one line of the story.
func (s *Stage) Narrate(format string, args ...any) { fmt.Fprintf(s.out, format+"\n", args...) }

// Check ends the story if err is not nil.
func (s *Stage) Check(err error) {
	if err != nil {
		panic(failure{err})
	}
}

// Equal ends the story unless got and want are deeply equal.
func (s *Stage) Equal(what string, got, want any) {
	if !reflect.DeepEqual(got, want) {
		s.Check(fmt.Errorf("%s: got %+v, want %+v", what, got, want))
	}
}

// Ledger returns an organisation's access to the contracts, for an adapter.
func (s *Stage) Ledger(org string) Ledger {
	l, _, err := s.World.Ledger(org)
	s.Check(err)
	return l
}

// ServiceKey returns the key under which an organisation submits, to appoint it or to cosign another's call.
func (s *Stage) ServiceKey(org string) crypto.Signer {
	_, key, err := s.World.Ledger(org)
	s.Check(err)
	return key
}

// Deploy installs a contract.
func (s *Stage) Deploy(name, source string, parameters Args) {
	s.Check(s.World.Deploy(s.Ctx, name, source, parameters))
}

// NewKey returns a new bare key, such as a person's pseudonym.
func (s *Stage) NewKey() crypto.Signer {
	key, err := ca.GenerateKey(profile.P256, rand.Reader)
	s.Check(err)
	return key
}

// KeyID returns the id by which a contract knows a key.
func (s *Stage) KeyID(key crypto.Signer) []byte {
	id, err := KeyID(key)
	s.Check(err)
	return id[:]
}

// KeyID returns the id by which the ledger knows a key.
func KeyID(key crypto.Signer) (ledger.Hash, error) {
	spki, err := ca.SPKI(key.Public())
	if err != nil {
		return ledger.Hash{}, err
	}
	return ledger.Sum(spki), nil
}

// Devices returns n new devices that an operator holds and has activated.
func (s *Stage) Devices(operator string, n int) []*Device {
	devices, err := s.World.NewDevices(s.Ctx, operator, n)
	s.Check(err)
	return devices
}

// DevicesFor is like Devices, for a contract that asks whose device it is. An imported device has no user, so on a
// private channel the operator also gives the devices a role.
func (s *Stage) DevicesFor(operator, contract, role string, n int) []*Device {
	devices := s.Devices(operator, n)
	if c, ok := s.World.(*Consortium); ok && c.Main != nil {
		for _, d := range devices {
			s.Appoint(operator, contract, role, "", d)
		}
	}
	return devices
}

// Revoke revokes a device's certificate.
func (s *Stage) Revoke(d *Device) { s.Check(s.World.Revoke(s.Ctx, d)) }

// Appoint has an organisation give keys a role in a contract. The scope may be empty.
func (s *Stage) Appoint(org, contract, role, scope string, keys ...crypto.Signer) {
	s.appoint(org, ledger.Appoint{Contract: contract, Role: role, Scope: scope}, keys)
}

// Withdraw has an organisation take a role away from keys.
func (s *Stage) Withdraw(org, contract, role string, keys ...crypto.Signer) {
	s.appoint(org, ledger.Appoint{Contract: contract, Role: role, Withdraw: true}, keys)
}

func (s *Stage) appoint(org string, a ledger.Appoint, keys []crypto.Signer) {
	var appointments []ledger.Appoint
	for _, key := range keys {
		a.Key = ledger.Hash(s.KeyID(key))
		appointments = append(appointments, a)
	}
	s.Check(s.World.Appoint(s.Ctx, org, appointments))
}

// NextDay returns the next midnight in UTC.
func (s *Stage) NextDay() time.Time {
	return s.World.Now().UTC().Truncate(24*time.Hour).AddDate(0, 0, 1)
}

// NextMonth returns the start of the next month in UTC.
func (s *Stage) NextMonth() time.Time {
	year, month, _ := s.World.Now().UTC().Date()
	return time.Date(year, month+1, 1, 0, 0, 0, 0, time.UTC)
}

// SetTime moves the clock forward to t, and stops it there. A story must stay within a year of its start.
func (s *Stage) SetTime(t time.Time) {
	if now := s.World.Now(); t.Before(now) {
		s.Check(fmt.Errorf("the clock cannot go back from %v to %v", now, t))
	}
	s.World.SetTime(t)
	if c, ok := s.World.(*Consortium); ok && c.Main != nil {
		s.Check(c.refreshImports(s.Ctx))
	} else if s.keyrings != "" {
		// Verified reads need a block of the new time. A refused call makes one sooner than the node's heartbeat.
		s.Refused(reason.BadArguments, "op-one", Call{Contract: sealedvalue.Contract, Command: "store"})
	}
}

// Submit has an organisation submit calls, which must all be accepted. It returns the last one's result.
func (s *Stage) Submit(org string, calls ...Call) (result any) {
	results, err := s.Ledger(org).Submit(s.Ctx, calls...)
	s.Check(err)
	for i, r := range results {
		if err := r.Err(); err != nil {
			s.Check(fmt.Errorf("%s (call %d of %d): %w", calls[i].Command, i+1, len(calls), err))
		}
		result = r.Result
	}
	return result
}

// Call has an organisation submit one call, which must be accepted, and returns its result.
func (s *Stage) Call(org, contract, command string, arguments Args, cosigners ...crypto.Signer) any {
	return s.Submit(org, Call{Contract: contract, Command: command, Arguments: arguments, Cosigners: cosigners})
}

// Refusal returns the reason code of a call that a contract refuses with its own code.
func Refusal(code uint8) reason.Code { return reason.ContractRefused + reason.Code(code) }

// Refused has an organisation submit one call, which must be refused with the code want. It returns the refusal.
func (s *Stage) Refused(want reason.Code, org string, call Call) error {
	results, err := s.Ledger(org).Submit(s.Ctx, call)
	s.Check(err)
	if r := results[0]; r.Code != want {
		s.Check(fmt.Errorf("%s: got the result %s (%s), want %s", call.Command, r.Code, r.Message, want))
	}
	return results[0].Err()
}

// Query runs a query and stores its result, like Ledger.Query.
func (s *Stage) Query(contract, query string, arguments Args, result any) {
	s.Check(s.Ledger("op-one").Query(s.Ctx, contract, query, arguments, result))
}
