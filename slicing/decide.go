package slicing

import (
	"crypto/x509"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/client/mirror"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify"
)

// A Peer is the certificate chain of another SEPP, parsed once for all requests on a connection.
type Peer struct {
	Hash     ledger.Hash // SHA-256 of its certificate
	Networks []Network   // that its DNS names belong to
	SEPP     bool        // its NF types include SEPP (RFC 9310)

	found atomic.Pointer[lookup] // saves reading the database for each request
}

// A lookup is a peer's published certificate as of one view.
type lookup struct {
	view        *View
	certificate *mirror.Certificate
}

func (p *Peer) certificate(v *View) (*mirror.Certificate, error) {
	if l := p.found.Load(); l != nil && l.view == v {
		return l.certificate, nil
	}
	c, err := v.Certificates.Lookup(p.Hash)
	if err != nil {
		return nil, err
	}
	if c != nil {
		p.found.Store(&lookup{v, c})
	}
	return c, nil
}

// NewPeer parses a chain. Only the first certificate counts: the members verified its signature when they published it,
// and the ledger names its issuer.
func NewPeer(chain []*x509.Certificate) *Peer {
	p := new(Peer)
	if len(chain) == 0 {
		return p
	}
	p.Hash = ledger.Sum(chain[0].Raw)
	for _, name := range chain[0].DNSNames {
		if n := NetworkOf(name); n != "" && !slices.Contains(p.Networks, n) {
			p.Networks = append(p.Networks, n)
		}
	}
	if c, err := profile.Read(chain[0].Raw); err == nil {
		p.SEPP = slices.Contains(c.NFTypes(), "SEPP")
	}
	return p
}

// A Verdict says what to do with a request and its connection.
type Verdict string

const (
	Allow      Verdict = "allow"
	Refuse     Verdict = "refuse"     // refuse the request or the handshake, but keep an open connection
	Disconnect Verdict = "disconnect" // refuse, and close the connection in an orderly way
	Abort      Verdict = "abort"      // refuse, and close the connection at once: the peer is not authenticated
)

// A Decision is a verdict with its reason.
type Decision struct {
	Verdict Verdict
	Code    reason.Code // reason.Accepted if the verdict is Allow
	Detail  string      // may be shown to the peer
	Link    *Link       // that allows the request
	Partner PLMN        // the peer's side of Link
}

// Err returns nil if the verdict is Allow, and otherwise a *reason.Error.
func (d Decision) Err() error {
	if d.Verdict == Allow {
		return nil
	}
	return &reason.Error{Code: d.Code, Detail: d.Detail}
}

func refusal(verdict Verdict, code reason.Code, format string, args ...any) Decision {
	return Decision{Verdict: verdict, Code: code, Detail: fmt.Sprintf(format, args...)}
}

// Decide says whether a request may pass between the operator and a peer. If the request is nil, it says whether a
// connection with the peer may be opened or kept. Decide depends only on its arguments.
func Decide(v *View, peer *Peer, r *Request, now time.Time) Decision {
	partners, d := v.authenticate(peer, now)
	if d.Verdict != Allow {
		return d
	}
	if err := v.Fresh(now); err != nil {
		return refusal(Refuse, reason.SliceViewStale, "%v", err)
	}
	d = v.connection(partners, now)
	if d.Verdict != Allow || r == nil {
		return d
	}
	theirs := r.From
	ours := r.To
	if r.Outbound {
		theirs, ours = ours, theirs
	}
	var peerPLMNs []PLMN
	for _, p := range partners {
		peerPLMNs = append(peerPLMNs, p.PLMN)
	}
	senders := peerPLMNs
	if r.Outbound {
		senders = v.Local
	}
	if err := theirs.within(peerPLMNs); err != nil {
		return refusal(Refuse, reason.WrongPLMN, "%v", err)
	}
	if err := ours.within(v.Local); err != nil {
		return refusal(Refuse, reason.WrongPLMN, "%v", err)
	}
	offered := Claims{PLMNs: r.Offered}
	if err := offered.within(senders); err != nil {
		return refusal(Refuse, reason.WrongPLMN, "%v", err)
	}
	d = r.attribute(peer)
	if d.Verdict != Allow {
		return d
	}
	// A SEPP may serve several PLMNs. Each pair of them that the request names needs a link of its own.
	named := theirs.named(peerPLMNs, r.Kind)
	locals := ours.named(v.Local, r.Kind)
	for _, p := range peerPLMNs {
		if r.Resource != nil && r.Resource.Partner == p.Network() {
			named = append(named, p)
		}
	}
	if len(named) == 0 {
		return v.authoriseEach(partners, locals, r, now)
	}
	for i, p := range partners {
		if slices.Contains(named, p.PLMN) {
			d = v.authoriseEach(partners[i:i+1], locals, r, now)
			if d.Verdict != Allow {
				break
			}
		}
	}
	return d
}

// attribute refuses a request if it does not show which slices it is for.
func (r *Request) attribute(peer *Peer) Decision {
	lacks := func(places string) bool {
		return places != "" && !slices.ContainsFunc(strings.Fields(places), func(p string) bool {
			return slices.Contains(r.attributed, p)
		})
	}
	switch {
	case r.Kind == Unknown:
		return refusal(Refuse, reason.OperationUnknown,
			"the method and the path are neither a roaming operation nor a recorded callback")
	case r.unsupported != "":
		return refusal(Refuse, reason.OperationUnknown, "%s is not supported", r.unsupported)
	case r.unlisted != "" && !r.Callback:
		return refusal(Refuse, reason.OperationUnknown, "%s is not supported in this operation", r.unlisted)
	case r.operation.required != "" && !r.hasRequired:
		return refusal(Refuse, reason.OperationUnknown, "this operation needs %s", r.operation.required)
	case namesAPI(r.Prefix):
		return refusal(Refuse, reason.OperationUnknown, "the path in %s names an API", HeaderTarget)
	case (r.Kind == Use || r.Kind == Release) &&
		(r.Resource == nil || !slices.Contains(peer.Networks, r.Resource.Partner)):
		return refusal(Refuse, reason.ResourceUnknown,
			"nothing was created at this host and path under a link with the peer")
	case lacks(r.operation.slice):
		return refusal(Refuse, reason.SliceMissing, "no slice and no shared function is named in: %s",
			r.operation.slice)
	case r.delegated && r.Resource == nil && lacks(delegatedSlice):
		return refusal(Refuse, reason.SliceMissing, "the headers %s* name no slice and no shared function",
			headerDiscovery)
	}
	return Decision{Verdict: Allow}
}

// Linked returns a function that reports whether a slice has an active link from the same visited network to the same
// home network as the given link.
func (v *View) Linked(link *Link, now time.Time) func(Slice) bool {
	_, partner := v.sides(link)
	return func(slice Slice) bool {
		return slices.ContainsFunc(v.links[route{partner, slice}], func(l *Link) bool {
			return l.Home == link.Home && l.Visited == link.Visited && l.State(now) == Active
		})
	}
}

// authoriseEach requires a link for each of the operator's own PLMNs in locals, or for any if locals is empty.
func (v *View) authoriseEach(partners []Party, locals []PLMN, r *Request, now time.Time) (d Decision) {
	if len(locals) == 0 {
		return v.authorise(partners, "", r, now)
	}
	for _, own := range locals {
		d = v.authorise(partners, own, r, now)
		if d.Verdict != Allow {
			break
		}
	}
	return d
}

// Fresh returns an error if the view is too old to be relied on.
func (v *View) Fresh(now time.Time) error {
	return (&verify.Epoch{AsOf: v.AsOf}).Fresh(now, v.MaxAge)
}

// authenticate returns the parties that a peer represents. The names in its certificate select the trust anchors, and
// no other CA counts (3GPP TS 33.501 clause 13.1.2).
func (v *View) authenticate(peer *Peer, now time.Time) (partners []Party, _ Decision) {
	if !peer.SEPP || len(peer.Networks) == 0 {
		return nil, refusal(Abort, reason.NotSEPP,
			"the certificate needs the NF type SEPP and a name below 3gppnetwork.org")
	}
	c, err := peer.certificate(v)
	switch {
	case err != nil:
		return nil, refusal(Refuse, reason.SliceViewStale, "the view cannot be read")
	case c == nil:
		return nil, refusal(Abort, reason.SEPPNotGood, "the certificate is not published")
	case c.Status != ledger.Good:
		return nil, refusal(Abort, reason.SEPPNotGood, "the certificate is %s", c.Status)
	case now.Before(c.NotBefore) || now.After(c.NotAfter):
		return nil, refusal(Abort, reason.SEPPNotGood, "the certificate is outside its validity period")
	}
	for _, n := range peer.Networks {
		anchors := v.anchors[n]
		i := slices.IndexFunc(anchors, func(a *Anchor) bool { return a.Hash == c.CA && a.valid(now) })
		if i < 0 {
			return nil, refusal(Abort, reason.NoAnchor, "the certificate's issuer is not an anchor of %s", n.Domain())
		}
		partners = append(partners, anchors[i].party())
	}
	return partners, Decision{Verdict: Allow}
}

// connection allows a connection while a link is active or draining.
func (v *View) connection(partners []Party, now time.Time) Decision {
	code := reason.NoLink
	for _, p := range partners {
		for _, l := range v.links[route{partner: p}] {
			if l.usable(now) {
				return Decision{Verdict: Allow, Link: l, Partner: p.PLMN}
			}
			if l.State(now) != Pending {
				code = reason.LinkStopped
			}
		}
	}
	return refusal(Disconnect, code, "there is no active link with %s", partners[0].PLMN)
}

// authorise looks for one link that permits everything in a request. If own is not empty, it must be the operator's
// own side of the link.
func (v *View) authorise(partners []Party, own PLMN, r *Request, now time.Time) Decision {
	// A release must pass after its slice has ended, and its token still names that slice.
	closing := r.closing()
	wanted := slices.Clone(r.Slices)
	var held []Slice
	if r.Resource != nil {
		held = r.Resource.Slices
	}
	if closing {
		wanted = slices.DeleteFunc(wanted, func(s Slice) bool { return slices.Contains(held, s) })
	} else {
		wanted = slices.Concat(wanted, held, r.TokenSlices)
	}
	live := func(l *Link) bool { return l.State(now) == Active || closing && l.usable(now) }
	hasPath := func(l *Link) bool {
		local, _ := v.sides(l)
		// Only the visited network calls operations, and only the home network calls callbacks.
		paths := l.Terms.ToHome
		if r.Callback {
			paths = l.Terms.ToVisited
		}
		if toHome := (local == l.Home) != r.Outbound; toHome == r.Callback {
			paths = nil
		}
		// The SEPP may or may not put the prefix in front, so the link must have both paths.
		return live(l) && (own == "" || own == local.PLMN) &&
			(r.Kind.N32c() || covers(paths, r.Path)) && (r.Prefix == "" || covers(paths, r.Prefix+r.Path))
	}
	permits := func(l *Link) bool {
		return hasPath(l) &&
			!slices.ContainsFunc(wanted, func(s Slice) bool { return !slices.Contains(l.Terms.Slices, s) })
	}
	find := func(slice Slice, fits func(*Link) bool) (*Link, PLMN) {
		for _, p := range partners {
			links := v.links[route{p, slice}]
			if i := slices.IndexFunc(links, fits); i >= 0 {
				return links[i], p.PLMN
			}
		}
		return nil, ""
	}
	// A link that permits the request has all wanted slices, so the index of the first one is enough to find it.
	var first Slice
	if len(wanted) > 0 {
		first = wanted[0]
	}
	if l, partner := find(first, permits); l != nil {
		return Decision{Verdict: Allow, Link: l, Partner: partner}
	}
	// The request is refused. The remaining searches only choose the most specific reason.
	if l, _ := find("", hasPath); l != nil {
		return refusal(Refuse, reason.SliceNotLinked, "no active link has the S-NSSAIs %v",
			wanted[:min(len(wanted), 8)])
	}
	if l, _ := find("", live); l != nil {
		return refusal(Refuse, reason.PathNotLinked, "no active link with %s has this path", partners[0].PLMN)
	}
	return refusal(Refuse, reason.LinkStopped, "there is no active link with %s", partners[0].PLMN)
}

// named returns those of the PLMNs that a request is from or for. The host name of a SEPP does not count, because one
// SEPP may serve all of them. All host names in N32-c are those of SEPPs, and so is the authority of a request that
// also has 3gpp-Sbi-Target-apiRoot.
func (c Claims) named(plmns []PLMN, kind Kind) (named []PLMN) {
	for _, p := range plmns {
		n := len(c.Networks)
		if slices.Contains(c.PLMNs, p) || n > 0 && !kind.N32c() && c.Networks[n-1] == p.Network() {
			named = append(named, p)
		}
	}
	return named
}

// within returns an error if a claim names another network than those of the PLMNs.
func (c Claims) within(plmns []PLMN) error {
	for _, p := range c.PLMNs {
		if !slices.Contains(plmns, p) {
			return fmt.Errorf("the request names %s in the place of %v", p, plmns)
		}
	}
	for _, n := range slices.Concat(c.Networks, c.URIs) {
		if !slices.ContainsFunc(plmns, func(p PLMN) bool { return p.Network() == n }) {
			return fmt.Errorf("the request names a host outside the domain of %v", plmns)
		}
	}
	return nil
}
