package slicing

import (
	"cmp"
	"crypto/x509"
	"slices"
	"time"

	"github.com/quorate-pki/quorate/client/mirror"
	"github.com/quorate-pki/quorate/daemon"
	"github.com/quorate-pki/quorate/ledger"
)

// An Anchor is a CA that is trusted to issue the SEPP certificates of a PLMN.
type Anchor struct {
	PLMN         PLMN
	Organisation string
	Hash         ledger.Hash         // SHA-256 of the CA certificate
	Chain        []*x509.Certificate // the CA certificate, then any above it
}

// A Party is one side of a link.
type Party struct {
	PLMN         PLMN   `json:"plmn"`
	Organisation string `json:"organisation"`
}

// A Link is the ledger's record of a link, together with what only its parties know.
type Link struct {
	ID          ID        `json:"id"`
	Visited     Party     `json:"visited"`
	Home        Party     `json:"home"`
	Created     time.Time `json:"created"`
	SuspendedBy []string  `json:"suspended_by,omitempty"`
	Ended       bool      `json:"-"`                // also if a bulk revocation covers it, or a party has ended
	Blocked     bool      `json:"-"`                // locally
	Stopped     time.Time `json:"stopped,omitzero"` // since when it has been suspended, ended or blocked
	Terms       *Terms    `json:"terms,omitempty"`  // nil if the store lacks them
}

func (l *Link) stop(at time.Time) {
	if l.Stopped.IsZero() || at.Before(l.Stopped) {
		l.Stopped = at.UTC()
	}
}

// A State says whether a link carries traffic, or why it does not.
type State string

const (
	Active    State = "active"
	Pending   State = "pending" // its start is in the future
	Suspended State = "suspended"
	Blocked   State = "blocked"
	Ended     State = "ended"    // by a party, a replacement, its end date, a bulk revocation or a party's end
	NoTerms   State = "no-terms" // the ledger has it as active, but its terms are not here
)

// State returns the link's state at a time.
func (l *Link) State(now time.Time) State {
	switch t := l.Terms; {
	case l.Ended || t != nil && !t.End.IsZero() && !now.Before(t.End):
		return Ended
	case len(l.SuspendedBy) > 0:
		return Suspended
	case l.Blocked:
		return Blocked
	case t == nil:
		return NoTerms
	case now.Before(t.Start):
		return Pending
	}
	return Active
}

// usable reports whether the link is active, or has stopped less than its drain time ago.
func (l *Link) usable(now time.Time) bool {
	t := l.Terms
	if t == nil || now.Before(t.Start) {
		return false
	}
	drain := time.Duration(t.DrainSeconds) * time.Second
	drained := func(stop time.Time) bool { return !stop.IsZero() && now.Sub(stop) >= drain }
	return l.State(now) == Active || drain > 0 && !drained(l.Stopped) && !drained(t.End)
}

// Certificates looks published certificates up by the SHA-256 of their DER. *mirror.State implements it.
type Certificates interface {
	Lookup(hash ledger.Hash) (*mirror.Certificate, error)
}

// A View is what one operator knows at one moment. It is made by NewView and must not be changed afterwards.
type View struct {
	Local        []PLMN // the operator's own PLMNs
	AsOf         time.Time
	MaxAge       time.Duration
	Certificates Certificates
	Anchors      []*Anchor
	Links        []*Link

	anchors map[Network][]*Anchor
	links   map[route][]*Link
}

// A route selects the links with a partner. If it has a slice, it selects only those that have this slice.
type route struct {
	partner Party
	slice   Slice
}

// NewView indexes the anchors and links of v.
func NewView(v View) *View {
	v.anchors = map[Network][]*Anchor{}
	v.links = map[route][]*Link{}
	for _, a := range v.Anchors {
		v.anchors[a.PLMN.Network()] = append(v.anchors[a.PLMN.Network()], a)
	}
	// Links that have not stopped come first, because a search ends at the first link that fits.
	v.Links = slices.SortedStableFunc(slices.Values(v.Links), func(a, b *Link) int {
		return cmp.Or(a.Stopped.Compare(b.Stopped), a.Created.Compare(b.Created))
	})
	for _, l := range v.Links {
		local, partner := v.sides(l)
		if l.Terms == nil || !slices.Contains(v.Local, local.PLMN) {
			continue
		}
		for _, slice := range append([]Slice{""}, l.Terms.Slices...) {
			v.links[route{partner, slice}] = append(v.links[route{partner, slice}], l)
		}
	}
	return &v
}

// sides returns the operator's own side of a link, and the other one.
func (v *View) sides(l *Link) (local, partner Party) {
	if slices.Contains(v.Local, l.Home.PLMN) {
		return l.Home, l.Visited
	}
	return l.Visited, l.Home
}

// Expiries returns the end of each of the operator's links that has one, and of the anchors that its links depend on.
// Of several anchors for one PLMN only the last counts, because it replaces the others.
func (v *View) Expiries(now time.Time) (items []daemon.Expiry) {
	anchors := map[PLMN]time.Time{}
	for _, l := range v.Links {
		if l.Terms == nil || l.State(now) == Ended {
			continue
		}
		items = append(items, daemon.Expiry{Kind: "slice_link", Name: l.ID.String(), At: l.Terms.End})
		for _, a := range v.Anchors {
			end := a.Chain[0].NotAfter
			if (a.party() == l.Home || a.party() == l.Visited) && end.After(anchors[a.PLMN]) {
				anchors[a.PLMN] = end
			}
		}
	}
	for plmn, end := range anchors {
		items = append(items, daemon.Expiry{Kind: "slice_anchor", Name: string(plmn), At: end})
	}
	return items
}

// party returns the side that the anchor speaks for. A link with an earlier owner of the PLMN has another Party.
func (a *Anchor) party() Party { return Party{a.PLMN, a.Organisation} }

func (a *Anchor) valid(now time.Time) bool {
	return !now.Before(a.Chain[0].NotBefore) && !now.After(a.Chain[0].NotAfter)
}
