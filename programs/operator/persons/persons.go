// Package persons is the part of an operator's service that manages subscribers, and its admin API.
package persons

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/client/mirror"
	"github.com/quorate-pki/quorate/identity/apps"
	"github.com/quorate-pki/quorate/identity/callout"
	"github.com/quorate-pki/quorate/identity/credential"
	"github.com/quorate-pki/quorate/identity/disclosure"
	"github.com/quorate-pki/quorate/identity/endpoints"
	"github.com/quorate-pki/quorate/identity/match"
	"github.com/quorate-pki/quorate/identity/numbers"
	"github.com/quorate-pki/quorate/identity/person"
	"github.com/quorate-pki/quorate/identity/registry"
	"github.com/quorate-pki/quorate/programs/operator/component"
	"github.com/quorate-pki/quorate/verify/login"
)

// A Component holds what later components can use once Mount has run. Its fields stay nil if it is disabled.
type Component struct {
	Service *person.Service
	Numbers *numbers.Service
	// Ledger has a verified copy of the identity contracts.
	Ledger *registry.Connection
	// Callouts signs the requests to the operator's own systems.
	Callouts *callout.Client
	// Webhook is nil unless the settings have its URL.
	Webhook *callout.Webhook
}

// settings is the component's section in the configuration. The first two values are durations such as "72h".
type settings struct {
	CoolingOff string `json:"cooling_off"`
	MaxAge     string `json:"max_age"`
	WebhookURL string `json:"webhook_url"`
}

// contracts names the contracts that the identity services read.
func contracts() []string {
	return []string{login.PersonsContract, login.ConsentContract, apps.Contract, endpoints.Name, credential.Contract,
		disclosure.Contract, match.Contract, numbers.Contract}
}

// Hook returns the hook that Mount needs in the service's mirror.
func Hook() mirror.Hook { return registry.Hook(contracts()) }

// Consortium returns the name that a ledger has in DIDs.
func Consortium(c *client.Client) string {
	name, _, _ := strings.Cut(c.Trust().Policy().Origin, "/") // An origin is CONSORTIUM/CHANNEL/NUMBER.
	return name
}

// Mount is a component.Mount.
func (c *Component) Mount(ctx context.Context, env *component.Env) error {
	var s settings
	if err := env.Decode(&s); err != nil {
		return err
	}
	coolingOff, coolingOffErr := duration("cooling_off", s.CoolingOff)
	maxAge, maxAgeErr := duration("max_age", s.MaxAge)
	if err := errors.Join(coolingOffErr, maxAgeErr); err != nil {
		return input.Usage(err)
	}
	ledger := registry.New(registry.Config{Client: env.Ledger, Signer: env.ServiceKey,
		Operator: env.Organisation.Name, OperatorID: env.Organisation.ID,
		Contracts: contracts(), Mirror: env.Mirror, MaxAge: maxAge, Now: env.Now})
	if err := c.mountWebhook(ctx, env, s.WebhookURL); err != nil {
		return err
	}
	service, err := person.New(person.Config{DB: env.DB, Ledger: ledger, Consortium: Consortium(env.Ledger),
		CoolingOff: coolingOff, Trail: env.Trail, Webhook: c.Webhook, Logger: env.Logger, Now: env.Now})
	if err != nil {
		return err
	}
	env.Go(service.Run)
	c.Service = service
	c.Ledger = ledger
	c.mountNumbers(env)
	api{service, c.Numbers}.mount(env)
	return nil
}

// duration parses a setting, which is 0 if it is absent.
func duration(name, text string) (time.Duration, error) {
	if text == "" {
		return 0, nil
	}
	d, err := time.ParseDuration(text)
	if err != nil || d <= 0 {
		return 0, fmt.Errorf("%s is %q; want a positive duration such as \"15m\" or \"72h\"", name, text)
	}
	return d, nil
}
