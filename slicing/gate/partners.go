package gate

import (
	"cmp"
	"context"
	"crypto/x509"
	"slices"

	"github.com/quorate-pki/quorate/daemon"
	"github.com/quorate-pki/quorate/slicing"
)

// DefaultMaxRecords is how many sessions, subscriptions and registrations the gate records for one partner.
const DefaultMaxRecords = 1_000_000

// A Partner holds the settings for one other operator. The zero value enforces its links, and sends it no requests.
type Partner struct {
	// Address is the host and port of the partner's SEPP. AddressN32F, if not empty, gets all but N32-c.
	Address     string `json:"address,omitempty"`
	AddressN32F string `json:"address_n32f,omitempty"`
	// Observe makes the gate log and pass what it would refuse. It still refuses a peer that is not authenticated, a
	// malformed request, and a request for another partner's session.
	Observe bool `json:"observe,omitempty"`
	// CAs also authenticate an observed partner, which then need not be on the ledger. ObserveCA names their file.
	CAs       []*x509.Certificate `json:"-"`
	ObserveCA string              `json:"observe_ca,omitempty"`
	// MaxRecords replaces DefaultMaxRecords if it is not 0.
	MaxRecords uint64 `json:"max_records,omitempty"`
}

type partner struct {
	Partner
	n32c, n32f *route // nil without an address
}

func (p partner) route(kind slicing.Kind) *route {
	if kind.N32c() {
		return p.n32c
	}
	return cmp.Or(p.n32f, p.n32c)
}

func (p partner) maxRecords() uint64 { return cmp.Or(p.MaxRecords, DefaultMaxRecords) }

// partner returns the zero value for a network without settings.
func (g *Gate) partner(n slicing.Network) partner { return (*g.partners.Load())[n] }

// SetPartners replaces the settings of all partners. Connections to an unchanged address stay open, and the others
// close when their requests have ended. Calls must not overlap.
func (g *Gate) SetPartners(settings map[slicing.PLMN]Partner) {
	next := map[slicing.Network]partner{}
	for plmn, p := range settings {
		keep := func(old *route, address string) *route {
			if address == "" {
				return nil
			} else if old != nil && old.address == address {
				return old
			}
			return &route{gate: g, plmn: plmn, address: address, dialing: make(chan struct{}, 1)}
		}
		old := g.partner(plmn.Network())
		next[plmn.Network()] = partner{p, keep(old.n32c, p.Address), keep(old.n32f, p.AddressN32F)}
	}
	for n, old := range *g.partners.Swap(&next) {
		if old.n32c != next[n].n32c {
			old.n32c.retire()
		}
		if old.n32f != next[n].n32f {
			old.n32f.retire()
		}
	}
}

// tolerates reports whether a refusal is only logged. That needs every network in the peer's certificate to be
// observed. If the ledger does not authenticate the peer, the CAs of each of these networks must.
func (g *Gate) tolerates(c *connection, d slicing.Decision) bool {
	partners := g.partners.Load()
	if len(c.peer.Networks) == 0 ||
		slices.ContainsFunc(c.peer.Networks, func(n slicing.Network) bool { return !(*partners)[n].Observe }) {
		return false
	}
	if d.Verdict != slicing.Abort || c.legacy.Load() == partners {
		return true
	}
	for _, n := range c.peer.Networks {
		options := x509.VerifyOptions{Roots: poolOf((*partners)[n].CAs), Intermediates: poolOf(c.chain[1:]),
			CurrentTime: g.daemon.Now(), KeyUsages: []x509.ExtKeyUsage{c.usage}}
		if options.Roots == nil { // Verify would use the system's roots
			return false
		}
		if _, err := c.chain[0].Verify(options); err != nil {
			return false
		}
	}
	c.legacy.Store(partners)
	return true
}

func (g *Gate) quotas(context.Context) (quotas []daemon.Quota) {
	for n, used := range g.records.usage() {
		quotas = append(quotas, daemon.Quota{
			Kind:  "slice_records",
			Name:  string(n),
			Used:  used,
			Limit: g.partner(n).maxRecords(),
		})
	}
	return quotas
}

func (g *Gate) expiries(context.Context) (items []daemon.Expiry) {
	for _, p := range *g.partners.Load() {
		for _, c := range p.CAs {
			items = append(items, daemon.Expiry{Kind: "trust_store_ca", Name: c.Subject.String(), At: c.NotAfter})
		}
	}
	return items
}
