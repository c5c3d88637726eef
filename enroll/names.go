package enroll

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/daemon"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/reason"
)

// namespaceLifetime is how long the service uses a list of namespaces. The ledger checks every name again.
const namespaceLifetime = 10 * time.Second

// namespacePause is the least time between two reads of the namespaces.
const namespacePause = 250 * time.Millisecond

type namespaceCache struct {
	turn chan struct{} // a lock: it contains a value while a caller reads the namespaces from the nodes
	last atomic.Pointer[zoneLists]
}

// zoneLists is the result of one read of the namespaces.
type zoneLists struct {
	lists  [][]string // as several nodes report them, because a node can leave a namespace out
	loaded time.Time  // by the service's clock
	began  time.Time  // by the monotonic clock
}

// checkOwned checks that the CA covers the names. Before it refuses one, it reads the namespaces again, so that a new
// namespace can be used at once.
func (s *Service) checkOwned(ctx context.Context, names ...string) error {
	asked := time.Now()
	lists, err := s.zones(ctx, time.Time{})
	if err == nil && firstOutside(lists, names) >= 0 {
		lists, err = s.zones(ctx, asked)
	}
	if err != nil {
		return unavailable(err)
	}
	if i := firstOutside(lists, names); i >= 0 {
		return reason.New(reason.NameNotAllowed, "%s is outside the namespaces of this operator's CA", names[i])
	}
	return nil
}

// firstOutside returns the position of the first name that lies in no list of zones, or -1.
func firstOutside(lists [][]string, names []string) int {
	return slices.IndexFunc(names, func(name string) bool {
		return !slices.ContainsFunc(lists, func(zones []string) bool { return owns(zones, name) })
	})
}

// owns reports whether a name lies in one of the zones.
func owns(zones []string, name string) bool {
	return slices.ContainsFunc(zones, func(zone string) bool { return ledger.WithinDNS(name, zone) })
}

// zones returns the list of zones from each source that has one, as read after a moment. It fails if none has. Callers
// that wait together share one read, and reads are namespacePause apart, so refused names cannot flood the nodes.
func (s *Service) zones(ctx context.Context, moment time.Time) ([][]string, error) {
	c := &s.names
	usable := func(z *zoneLists) bool {
		return z != nil && s.cfg.Now().Sub(z.loaded) < namespaceLifetime && !z.began.Before(moment)
	}
	if last := c.last.Load(); usable(last) {
		return last.lists, nil
	}
	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
	select {
	case c.turn <- struct{}{}:
		defer func() { <-c.turn }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	if last := c.last.Load(); usable(last) {
		return last.lists, nil
	} else if last != nil && !daemon.Sleep(ctx, namespacePause-time.Since(last.began)) {
		return nil, ctx.Err()
	}
	began := time.Now()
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
	c.last.Store(&zoneLists{lists, s.cfg.Now(), began})
	return lists, nil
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
	return zonesOf(all, s.cfg.Operator, authorities[i].Line()), nil
}

// zonesOf returns the DNS domains of the operator's namespaces that its CA covers.
func zonesOf(all []client.Namespace, operator ledger.OrgID, ca *ledger.LineKey) []string {
	var ours []string
	for _, n := range all {
		if n.Owner == operator && ca.Covers(n.Type, n.ID) {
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
