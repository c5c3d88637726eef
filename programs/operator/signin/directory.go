package signin

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/identity/endpoints"
	"github.com/quorate-pki/quorate/identity/oidc"
	"github.com/quorate-pki/quorate/identity/registry"
	"github.com/quorate-pki/quorate/reason"
)

// The provider's entry among an organisation's services in the endpoints contract.
const (
	serviceID   = "login"
	serviceType = "OpenIDProvider"
)

// A directory implements oidc.Directory with the endpoints contract.
type directory struct {
	ledger registry.Ledger
	caller *client.Caller
	log    *slog.Logger

	names atomic.Pointer[[]string] // of the active operators, sorted; nil before the first Sync
	ready atomic.Bool              // whether a Sync has succeeded

	legalNames atomic.Pointer[map[string]string] // by short name; nil before the first Sync
	confirmed  atomic.Pointer[map[string]string] // the last such map from a configured node, or nil

	decoded sync.Map // from an operator's name to its latest *decoded
}

func (d *directory) check(context.Context) error {
	if !d.ready.Load() {
		return errors.New("the issuer and its token keys are not on the ledger yet")
	}
	return nil
}

func (d *directory) record(name string) (*endpoints.Record, error) {
	value, err := d.ledger.Get(endpoints.Name, name)
	if err != nil {
		return new(endpoints.Record), err
	}
	if value == nil {
		return new(endpoints.Record), nil
	}
	return endpoints.Decode(value)
}

// Operators implements oidc.Directory.
func (d *directory) Operators() (list []oidc.Operator, err error) {
	names := d.names.Load()
	if names == nil {
		return nil, reason.New(reason.RegistryStale, "the list of operators has not been read yet")
	}
	for _, name := range *names {
		o, err := d.operator(name)
		if err != nil {
			return nil, err
		}
		if o.Issuer != "" {
			list = append(list, o)
		}
	}
	return list, nil
}

// LegalName implements oidc.Directory.
func (d *directory) LegalName(operator string) string {
	if names := d.legalNames.Load(); names != nil {
		return (*names)[operator]
	}
	return ""
}

// A decoded is an operator with the ledger value that describes it.
type decoded struct {
	value    []byte
	operator oidc.Operator
}

// operator returns what an operator has published. Every sign-in page lists the operators, so it decodes a value only
// once.
func (d *directory) operator(name string) (oidc.Operator, error) {
	value, err := d.ledger.Get(endpoints.Name, name)
	if err != nil {
		return oidc.Operator{}, err
	}
	if value == nil {
		return oidc.Operator{}, nil
	}
	if last, ok := d.decoded.Load(name); ok && bytes.Equal(last.(*decoded).value, value) {
		return last.(*decoded).operator, nil
	}
	r, err := endpoints.Decode(value)
	if err != nil {
		return oidc.Operator{}, err
	}
	o := oidc.Operator{Name: name, Issuer: r.Service(serviceID), Keys: tokenKeys(r).KeySet().Keys}
	d.decoded.Store(name, &decoded{bytes.Clone(value), o})
	return o, nil
}

// tokenKeys returns a record with only the provider's keys.
func tokenKeys(r *endpoints.Record) *endpoints.Record {
	return &endpoints.Record{Keys: slices.DeleteFunc(slices.Clone(r.Keys), func(k endpoints.Key) bool {
		return !strings.HasPrefix(k["kid"], oidc.KeyIDPrefix)
	})}
}

// Sync implements oidc.Directory.
func (d *directory) Sync(ctx context.Context, self oidc.Operator) error {
	if err := d.ledger.Refresh(ctx); err != nil {
		return err
	}
	legalNames, err := d.activeOperators(ctx, self.Name)
	if err != nil {
		return err
	}
	d.legalNames.Store(&legalNames)
	d.names.Store(new(slices.Sorted(maps.Keys(legalNames))))

	err = d.publish(ctx, self)
	if code, _ := reason.CodeOf(err); code == reason.UnknownContract {
		d.log.Warn("login across operators is unavailable, because the contract endpoints is not deployed")
	} else if err != nil {
		return err
	}
	d.ready.Store(true)
	return nil
}

// activeOperators returns the legal names of the active operators, by short name. An organisation's roles and state
// have no proof. So while no configured node answers, an announced one can remove other operators, but add none.
func (d *directory) activeOperators(ctx context.Context, self string) (map[string]string, error) {
	names, err := registry.LegalNames(ctx, d.caller.Client)
	if err == nil {
		d.confirmed.Store(&names)
		return names, nil
	}
	if !errors.Is(err, client.ErrNoNode) {
		return nil, err
	}
	reported, err := registry.LegalNames(client.WithAnnounced(ctx), d.caller.Client)
	if err != nil {
		return nil, err
	}
	d.log.Warn("no configured node answers, so logins at other operators may fail; add a running node to ledger.nodes")
	names = map[string]string{self: self}
	if confirmed := d.confirmed.Load(); confirmed != nil {
		names = maps.Clone(*confirmed)
	}
	maps.DeleteFunc(names, func(name, _ string) bool {
		_, active := reported[name]
		return !active
	})
	return names, nil
}

func (d *directory) publish(ctx context.Context, self oidc.Operator) error {
	old, err := d.record(self.Name)
	if err != nil {
		return err
	}
	stale := map[string]bool{}
	for _, key := range tokenKeys(old).Keys {
		stale[key["kid"]] = true
	}
	update := endpoints.Record{Services: []endpoints.Service{{ID: serviceID, Type: serviceType, URL: self.Issuer}}}
	for _, jwk := range self.Keys {
		key, err := endpoints.NewKey(jwk)
		if err != nil {
			return err
		}
		delete(stale, jwk.KeyID)
		// The id proves nothing, because a thief of the service key can publish another key under it.
		if !slices.ContainsFunc(old.Keys, func(k endpoints.Key) bool { return maps.Equal(k, key) }) {
			update.Keys = append(update.Keys, key)
		}
	}
	if old.Service(serviceID) == self.Issuer && len(update.Keys)+len(stale) == 0 {
		return nil
	}
	return endpoints.Update(ctx, d.caller, update, slices.Sorted(maps.Keys(stale))...)
}
