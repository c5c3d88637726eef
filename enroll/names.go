package enroll

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/reason"
)

// namespaceLifetime is how long the service uses a list of namespaces. The ledger checks every name again.
const namespaceLifetime = 10 * time.Second

type namespaceCache struct {
	turn   chan struct{} // a lock for the fields below: it contains a value while a caller uses them
	lists  [][]string    // as several nodes report them, because a node can leave a namespace out
	loaded time.Time
}

func (s *Service) checkOwned(ctx context.Context, names ...string) error {
	lists, err := s.zones(ctx)
	if err != nil {
		return unavailable(err)
	}
	for _, name := range names {
		if !slices.ContainsFunc(lists, func(zones []string) bool { return owns(zones, name) }) {
			return reason.New(reason.NameNotAllowed, "%s is outside the namespaces of this operator's CA", name)
		}
	}
	return nil
}

// owns reports whether a name lies in one of the zones.
func owns(zones []string, name string) bool {
	return slices.ContainsFunc(zones, func(zone string) bool { return ledger.WithinDNS(name, zone) })
}

// zones returns the list of zones from each source that has one. It fails if none has.
func (s *Service) zones(ctx context.Context) ([][]string, error) {
	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
	c := &s.names
	select {
	case c.turn <- struct{}{}:
		defer func() { <-c.turn }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	if s.cfg.Now().Sub(c.loaded) < namespaceLifetime {
		return c.lists, nil
	}
	sources := s.cfg.Ledger.Sources()
	lists, errs := make([][]string, len(sources)), make([]error, len(sources))
	var wg sync.WaitGroup
	for i, source := range sources {
		wg.Go(func() { lists[i], errs[i] = s.readZones(ctx, source) })
	}
	wg.Wait()
	if !slices.Contains(errs, nil) {
		return nil, errs[0]
	}
	c.lists, c.loaded = lists, s.cfg.Now()
	return c.lists, nil
}

func (s *Service) readZones(ctx context.Context, source *client.Client) ([]string, error) {
	authorities, err := source.Registry().Authorities(ctx)
	if err != nil {
		return nil, err
	}
	id := ledger.Sum(s.Chain()[0].Raw)
	i := slices.IndexFunc(authorities, func(a client.Authority) bool { return a.ID == id })
	if i < 0 {
		return nil, errors.New("the issuing CA is not registered; run quorate org ca register")
	}
	all, err := source.Registry().Namespaces(ctx)
	if err != nil {
		return nil, err
	}
	return zonesOf(all, s.cfg.Operator, authorities[i].Namespaces), nil
}

// zonesOf returns the DNS domains of the operator's namespaces for which its CA is registered.
func zonesOf(all []client.Namespace, operator ledger.OrgID, registered []ledger.OrgID) []string {
	var ours []string
	for _, n := range all {
		if n.Owner == operator && slices.Contains(registered, n.ID) {
			ours = append(ours, Domains(n)...)
		}
	}
	return ours
}

// Domains returns the DNS domains that a namespace covers. Those of a PLMN are defined by 3GPP TS 23.003 clause 28, and
// the first is its home network domain. A namespace of another type, or one that has ended, covers none.
func Domains(n client.Namespace) []string {
	switch {
	case n.Ended != 0:
		return nil
	case n.Type == ledger.NamespaceDNS:
		return []string{n.Value}
	case n.Type == ledger.NamespacePLMN && len(n.Value) == 6:
		network := "mnc" + n.Value[3:] + ".mcc" + n.Value[:3]
		return []string{network + ".3gppnetwork.org", network + ".pub.3gppnetwork.org"}
	}
	return nil
}
