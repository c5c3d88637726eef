package gateway

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/strongswan/govici/vici"

	"github.com/quorate-pki/quorate/client/mirror"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/reason"
)

const (
	sweepInterval = 5 * time.Second  // between checks of all SAs while nothing changes on the ledger
	viciTimeout   = 30 * time.Second // for one check of all SAs
	// revocationLag is how long strongSwan may still accept a revoked certificate, for example because of a CRL.
	revocationLag = 15 * time.Second
	// catchUpTime is how long a gateway that starts with a stale view has to update it. After that, a stale view ends
	// all SAs.
	catchUpTime = 5 * time.Minute
	// forgetTime is how long the gateway remembers an SA that charon no longer lists. charon does not list a busy SA.
	forgetTime = 10 * time.Minute
)

// An ikeSA is an authenticated IKE SA.
type ikeSA struct {
	id, connection string
	identity       string    // the peer's IKE identity
	established    time.Time // when the peer authenticated; up to a second early if the gateway missed the event
}

// An saHistory remembers the SAs and when their peers authenticated, by the SA's id.
//
// A peer can rekey its SA at any time without showing a certificate, and charon then reports a new SA with a new age.
// Without the history, a peer that keeps rekeying would always seem to have just authenticated.
type saHistory map[string]seenSA

type seenSA struct {
	ikeSA
	seen time.Time
}

// note records an SA, and returns it with the time that was first recorded for it.
func (h saHistory) note(sa ikeSA, now time.Time) ikeSA {
	if known, ok := h[sa.id]; ok {
		sa.established = known.established
	}
	h[sa.id] = seenSA{sa, now}
	return sa
}

// forget drops the SAs that have not been seen for forgetTime.
func (h saHistory) forget(now time.Time) {
	maps.DeleteFunc(h, func(_ string, t seenSA) bool { return now.Sub(t.seen) > forgetTime })
}

// decideSA returns why an SA must end, or nil. certs are the unexpired certificates that have the peer's identity.
//
// VICI does not say which of them the peer used. So the SA ends if none is admitted. It also ends if it may have been
// established with one that has since been suspended or revoked. A peer that has a good certificate then reconnects.
// So does a peer whose certificate is so new that the view lacks it. Any time allowed for that would also go to a
// refused peer that spells its identity in a way that the gateway cannot match.
//
// Subjects, private names and private addresses have no owner, so several parties can have one identity. The SA then
// also ends if one of them has a good certificate and is not admitted, because it must not pass for another.
func (rules Rules) decideSA(sa ikeSA, certs []*mirror.Certificate, now time.Time) *reason.Error {
	refusal := rules.Decide(nil, now)
	for _, c := range certs {
		own := rules.Decide(c, now)
		if lag := c.Since.Add(revocationLag); c.Status != ledger.Good &&
			(sa.established.Before(c.Since) || sa.established.Before(lag) && now.After(lag)) {
			return own
		}
		if own != nil && (own.Code == reason.PeerNotAllowed || own.Code == reason.PeerDeactivated) &&
			!slices.ContainsFunc(certs, func(o *mirror.Certificate) bool {
				return sameParty(c, o) && rules.Decide(o, now) == nil
			}) {
			return own
		}
		if refusal != nil {
			refusal = own
		}
	}
	return refusal
}

// sameParty reports whether two certificates are for one device, or for the own systems of one operator. A holder that
// has only passed challenges is not one of those systems.
func sameParty(a, b *mirror.Certificate) bool {
	return a.Vendor == b.Vendor && a.Serial == b.Serial && a.ChallengeOnly == b.ChallengeOnly &&
		(a.Vendor != "" || a.Operator == b.Operator)
}

// read returns the authenticated SAs of the named connections in a list-sa, ike-updown or ike-rekey message.
func (h saHistory) read(m *vici.Message, connections []string, now time.Time) (out []ikeSA) {
	for _, connection := range connections {
		section, ok := m.Get(connection).(*vici.Message)
		if !ok {
			continue
		}
		old, hasOld := section.Get("old").(*vici.Message)
		successor, hasNew := section.Get("new").(*vici.Message)
		switch state := field(section, "state"); {
		case hasOld && hasNew:
			sa := h.note(parseSA(old, connection, now), now)
			delete(h, sa.id)
			sa.id = field(successor, "uniqueid")
			out = append(out, h.note(sa, now))
		case m.Get("up") == "yes":
			// The age in whole seconds could put a cell that reconnects at once before the revocation that ended its
			// last SA.
			sa := parseSA(section, connection, now)
			sa.established = now
			out = append(out, h.note(sa, now))
		case state == "ESTABLISHED" || state == "REKEYING" || state == "DELETING":
			out = append(out, h.note(parseSA(section, connection, now), now))
		}
	}
	return out
}

func parseSA(section *vici.Message, connection string, now time.Time) ikeSA {
	age, _ := strconv.Atoi(field(section, "established")) // An event may not have it.
	return ikeSA{id: field(section, "uniqueid"), connection: connection, identity: field(section, "remote-id"),
		established: now.Add(-time.Duration(age+1) * time.Second)}
}

func field(m *vici.Message, key string) string {
	s, _ := m.Get(key).(string)
	return s
}

// watchStrongSwan terminates refused SAs until the connection to charon fails. It checks each new or rekeyed SA, and
// checks all SAs whenever a status changes on the ledger.
func (g *Gateway) watchStrongSwan(ctx context.Context, working func()) error {
	session, err := vici.NewSession(vici.WithSocketPath(g.cfg.Path(g.cfg.StrongSwan.Socket)))
	if err != nil {
		return fmt.Errorf("connecting to charon: %w", err)
	}
	defer session.Close()
	defer context.AfterFunc(ctx, func() { _ = session.Close() })() // Subscribe takes no context.
	// The next sweep makes up for events that do not fit.
	events := make(chan vici.Event, 1024)
	session.NotifyEvents(events)
	if err := session.Subscribe("ike-updown", "ike-rekey"); err != nil {
		return fmt.Errorf("subscribing to charon's events: %w", err)
	}
	history := saHistory{}
	ticker := time.NewTicker(sweepInterval)
	defer ticker.Stop()
	for due, swept := true, uint64(0); ; {
		changed := g.view.Changed()
		if last := g.lastChange(); due || last != swept {
			if err := g.sweep(ctx, session, history, last != swept); err != nil {
				return err
			}
			due, swept = false, last
			working()
		}
		select {
		case <-ctx.Done():
			return nil
		case <-changed:
		case <-ticker.C:
			due = true
		case event, ok := <-events:
			if !ok {
				return errors.New("charon closed the connection")
			}
			received := g.Now().Add(-time.Since(event.Timestamp)) // The event may have waited for a sweep.
			sas := history.read(event.Message, g.cfg.StrongSwan.Connections, received)
			if event.Name == "ike-updown" && event.Message.Get("up") != "yes" {
				for _, sa := range sas {
					delete(history, sa.id)
				}
			} else if err := g.enforce(ctx, session, history, sas); err != nil {
				return err
			}
		}
	}
}

// sweep checks all SAs. With flush, it first drops charon's cached OCSP responses and CRLs, which would let a peer back
// in.
func (g *Gateway) sweep(ctx context.Context, session *vici.Session, history saHistory, flush bool) error {
	ctx, cancel := context.WithTimeout(ctx, viciTimeout)
	defer cancel()
	if flush {
		if _, err := session.Call(ctx, "flush-certs", nil); err != nil {
			return fmt.Errorf("flushing charon's cache: %w", err)
		}
	}
	// Without noblock, one SA that waits for an OCSP response would delay all the others.
	request, err := vici.MarshalMessage(map[string]string{"noblock": "yes"})
	if err != nil {
		return err
	}
	for m, err := range session.CallStreaming(ctx, "list-sas", "list-sa", request) {
		if err != nil {
			return fmt.Errorf("listing the IKE SAs: %w", err)
		}
		history.read(m, g.cfg.StrongSwan.Connections, g.Now())
	}
	history.forget(g.Now())
	var sas []ikeSA
	for _, sa := range history { // It also has the SAs that are busy, which the list leaves out.
		sas = append(sas, sa.ikeSA)
	}
	return g.enforce(ctx, session, history, sas)
}

// enforce terminates those of the SAs that are refused.
func (g *Gateway) enforce(ctx context.Context, session *vici.Session, history saHistory, sas []ikeSA) error {
	ctx, cancel := context.WithTimeout(ctx, viciTimeout)
	defer cancel()
	for _, sa := range sas {
		refusal, err := g.checkSA(sa)
		if err != nil {
			return err
		}
		if refusal == nil {
			continue
		}
		// With force and a negative timeout, charon drops the SA at once and does not wait for the peer to agree.
		request, err := vici.MarshalMessage(map[string]string{"ike-id": sa.id, "force": "yes", "timeout": "-1"})
		if err != nil {
			return err
		}
		// An error with an answer means that the SA has ended by itself.
		answer, err := session.Call(ctx, "terminate", request)
		if answer == nil {
			return fmt.Errorf("terminating IKE SA %s: %w", sa.id, err)
		}
		if delete(history, sa.id); err == nil {
			g.logRefusal("terminated an IKE SA", "strongswan", refusal, "connection", sa.connection,
				"identity", sa.identity)
		}
	}
	return nil
}

func (g *Gateway) checkSA(sa ikeSA) (refusal *reason.Error, err error) {
	now := g.Now()
	if err := g.view.Fresh(now); err != nil {
		if g.view.AsOf().IsZero() || now.Sub(g.started) < catchUpTime {
			return nil, nil
		}
		return asRefusal(err), nil
	}
	issuers := g.cfg.StrongSwan.Issuers
	if len(issuers) == 0 {
		issuers = []string{g.cfg.Operator}
	}
	err = g.view.Read(func(s *mirror.State) error {
		certs, err := certificatesNamed(s, sa.identity, sa.established)
		// Any organisation can publish a certificate with the same subject, so only the trusted issuers count.
		certs = slices.DeleteFunc(certs, func(c *mirror.Certificate) bool {
			return !slices.Contains(issuers, cmp.Or(c.Operator, c.Vendor))
		})
		refusal = g.rules.Load().decideSA(sa, certs, now)
		return err
	})
	return refusal, err
}

// lastChange returns the log index of the newest entry that changed a certificate or its device.
func (g *Gateway) lastChange() (index uint64) {
	_ = g.view.Read(func(s *mirror.State) error { index = s.LastChange; return nil }) // It fails only after Stop.
	return index
}
