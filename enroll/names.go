package enroll

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quorate-pki/quorate/ca/profile"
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
	lists  []zones   // as several nodes report them, because a node can leave a namespace out
	loaded time.Time // by the service's clock
	began  time.Time // by the monotonic clock
}

// zones are the DNS domains of all active namespaces, as one node reports them.
type zones struct {
	ours   []string // those that the CA covers
	others []string
}

// checkHost checks that the CA covers a name. If listed is set, it also accepts a private name that has no owner.
// Before it refuses a name, it reads the namespaces again, so that a new namespace can be used at once.
func (s *Service) checkHost(ctx context.Context, name string, listed bool) error {
	asked := time.Now()
	allows := func(z zones) bool { return z.check(name, listed) == nil }
	lists, err := s.zones(ctx, time.Time{})
	if err != nil {
		return unavailable(err)
	}
	if slices.ContainsFunc(lists, allows) {
		return nil
	}
	lists, err = s.zones(ctx, asked)
	if err != nil {
		return unavailable(err)
	}
	if slices.ContainsFunc(lists, allows) {
		return nil
	}
	return lists[0].check(name, listed)
}

// check is checkHost for one node's report. The ledger applies the same rules.
func (z zones) check(name string, listed bool) error {
	switch {
	case owns(z.ours, name):
		return nil
	case !profile.PrivateName(name):
		return reason.New(reason.NameNotAllowed, "%s is outside the namespaces of this operator's CA", name)
	case !listed:
		return reason.New(reason.NameNotAllowed,
			"%s is outside the namespaces of this operator's CA; only a credential can grant a private name", name)
	}
	parent, isWildcard := strings.CutPrefix(name, "*.")
	for _, zone := range z.others {
		if ledger.WithinDNS(name, zone) || isWildcard && ledger.WithinDNS(zone, parent) {
			return reason.New(reason.NameNotAllowed,
				"%s overlaps the namespace %s, which this operator's CA does not have", name, zone)
		}
	}
	return nil
}

// owns reports whether a name lies in one of the zones.
func owns(zones []string, name string) bool {
	return slices.ContainsFunc(zones, func(zone string) bool { return ledger.WithinDNS(name, zone) })
}

// zones returns the list of zones from each source that has one, as read after a moment. It fails if none has. Callers
// that wait together share one read, and reads are namespacePause apart, so refused names cannot flood the nodes.
func (s *Service) zones(ctx context.Context, moment time.Time) ([]zones, error) {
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
	lists := make([]zones, len(sources))
	errs := make([]error, len(sources))
	var wg sync.WaitGroup
	for i, source := range sources {
		wg.Go(func() { lists[i], errs[i] = s.readZones(ctx, source) })
	}
	wg.Wait()
	var answers []zones
	for i, z := range lists {
		if errs[i] == nil {
			answers = append(answers, z)
		}
	}
	if len(answers) == 0 {
		return nil, errs[0]
	}
	c.last.Store(&zoneLists{answers, s.cfg.Now(), began})
	return answers, nil
}

func (s *Service) readZones(ctx context.Context, source *client.Client) (zones, error) {
	ctx = client.WithAnnounced(ctx) // The ledger checks the names again before a certificate is handed out.
	authorities, err := source.Registry().Authorities(ctx)
	if err != nil {
		return zones{}, err
	}
	id := ledger.Sum(s.Chain()[0].Raw)
	i := slices.IndexFunc(authorities, func(a client.Authority) bool { return a.ID == id })
	if i < 0 {
		return zones{}, errors.New("the issuing CA is not registered; run quorate org ca register")
	}
	all, err := source.Registry().Namespaces(ctx)
	if err != nil {
		return zones{}, err
	}
	return zonesOf(all, s.cfg.Operator, authorities[i].Line()), nil
}

// zonesOf sorts the DNS domains of all namespaces by whether the operator's CA covers them.
func zonesOf(all []client.Namespace, operator ledger.OrgID, ca *ledger.LineKey) (z zones) {
	for _, n := range all {
		if n.Owner == operator && ca.Covers(n.Type, n.ID) {
			z.ours = append(z.ours, Domains(n)...)
		} else {
			z.others = append(z.others, Domains(n)...)
		}
	}
	return z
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
