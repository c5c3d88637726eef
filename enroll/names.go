package enroll

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/reason"
)

// namespaceLifetime is how long the service uses a list of namespaces. The ledger checks every name again.
const namespaceLifetime = 10 * time.Second

// A zone is a DNS domain that a namespace covers.
type zone struct {
	domain string
	ours   bool // the operator owns the namespace, and the CA is registered for it
}

type namespaceCache struct {
	turn   chan struct{} // a lock for the fields below: it contains a value while a caller uses them
	lists  [][]zone      // as several nodes report them, because a node can leave a namespace out
	loaded time.Time
}

func (s *Service) checkOwned(ctx context.Context, names ...string) error {
	lists, err := s.zones(ctx)
	if err != nil {
		return unavailable(err)
	}
	for _, name := range names {
		if !slices.ContainsFunc(lists, func(zones []zone) bool { return owns(zones, name) }) {
			return reason.New(reason.NameNotAllowed, "%s is outside the namespaces of this operator's CA", name)
		}
	}
	return nil
}

// owns reports whether the most specific zone of a name is the operator's. A wildcard must not match the name of
// another organisation's zone.
func owns(zones []zone, name string) bool {
	var best zone
	for _, z := range zones {
		if _, parent, _ := strings.Cut(z.domain, "."); !z.ours && name == "*."+parent {
			return false
		}
		if len(z.domain) > len(best.domain) && strings.HasSuffix("."+name, "."+z.domain) {
			best = z
		}
	}
	return best.ours
}

// zones returns the list of zones from each source that has one. It fails if none has.
func (s *Service) zones(ctx context.Context) ([][]zone, error) {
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
	lists, errs := make([][]zone, len(sources)), make([]error, len(sources))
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

func (s *Service) readZones(ctx context.Context, source *client.Client) ([]zone, error) {
	authorities, err := source.Authorities(ctx)
	if err != nil {
		return nil, err
	}
	id := ledger.Sum(s.Chain()[0].Raw)
	i := slices.IndexFunc(authorities, func(a client.Authority) bool { return a.ID == id })
	if i < 0 {
		return nil, errors.New("the issuing CA is not registered; run quorate ca register")
	}
	all, err := source.Namespaces(ctx)
	if err != nil {
		return nil, err
	}
	return zonesOf(all, s.cfg.Operator, authorities[i].Namespaces), nil
}

// zonesOf returns the operator's zones, and the zones of others that lie inside them.
func zonesOf(all []client.Namespace, operator ledger.OrgID, registered []ledger.OrgID) []zone {
	var ours, others []zone
	for _, n := range all {
		for _, domain := range Domains(n) {
			if n.Owner == operator && slices.Contains(registered, n.ID) {
				ours = append(ours, zone{domain, true})
			} else {
				others = append(others, zone{domain, false})
			}
		}
	}
	return append(ours, slices.DeleteFunc(others, func(z zone) bool { return !owns(ours, z.domain) })...)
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
