package gateway

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/strongswan/govici/vici"

	"github.com/quorate-pki/quorate/gateway/view"
	"github.com/quorate-pki/quorate/internal/reason"
	"github.com/quorate-pki/quorate/ledger"
)

const (
	sweepInterval = 5 * time.Second  // between checks of all SAs while nothing changes on the ledger
	viciTimeout   = 30 * time.Second // for one check of all SAs
	// viewLag is how long the view may take to learn of a certificate that was just issued.
	viewLag = 3 * time.Second
	// revocationLag is how long strongSwan may still accept a revoked certificate, for example because of a CRL.
	revocationLag = 15 * time.Second
	// catchUpTime is how long a gateway that starts with a stale view has to update it before that ends all SAs.
	catchUpTime = 5 * time.Minute
)

// An ikeSA is an authenticated IKE SA.
type ikeSA struct {
	id, connection string
	identity       string    // the peer's IKE identity
	established    time.Time // up to a second before the true time
}

// decideSA returns why an SA must end, or nil. certs are the unexpired certificates that have the peer's identity.
//
// VICI does not say which of them the peer used. So the SA ends if none is admitted. It also ends if it may have been
// established with one that has since been suspended or revoked. A peer that has a good certificate then reconnects.
func (rules Rules) decideSA(sa ikeSA, certs []*view.Certificate, now time.Time) *reason.Error {
	if len(certs) == 0 && now.Sub(sa.established) < viewLag {
		return nil
	}
	refusal := rules.Decide(nil, now)
	for _, c := range certs {
		own := rules.Decide(c, now)
		if lag := c.Since.Add(revocationLag); c.Status != ledger.Good &&
			(sa.established.Before(c.Since) || sa.established.Before(lag) && now.After(lag)) {
			return own
		}
		if refusal != nil {
			refusal = own
		}
	}
	return refusal
}

// readSAs returns the authenticated SAs of the named connections in a list-sa or ike-updown message.
func readSAs(m *vici.Message, connections []string, now time.Time) (out []ikeSA) {
	for _, connection := range connections {
		section, ok := m.Get(connection).(*vici.Message)
		if !ok {
			continue
		}
		text := func(key string) string { s, _ := section.Get(key).(string); return s }
		if state := text("state"); m.Get("up") != "yes" && state != "ESTABLISHED" && state != "REKEYING" {
			continue
		}
		age, _ := strconv.Atoi(text("established")) // An event may not have it.
		out = append(out, ikeSA{id: text("uniqueid"), connection: connection, identity: text("remote-id"),
			established: now.Add(-time.Duration(age+1) * time.Second)})
	}
	return out
}

// watchStrongSwan terminates refused SAs until the connection to charon fails. It checks each new SA, and checks all SAs
// whenever a status changes on the ledger.
func (g *Gateway) watchStrongSwan(ctx context.Context, working func()) error {
	session, err := vici.NewSession(vici.WithSocketPath(g.cfg.path(g.cfg.StrongSwan.Socket)))
	if err != nil {
		return fmt.Errorf("connecting to charon: %w", err)
	}
	defer session.Close()
	defer context.AfterFunc(ctx, func() { _ = session.Close() })() // Subscribe takes no context.
	events := make(chan vici.Event, 1024)                          // The next sweep makes up for events that do not fit.
	session.NotifyEvents(events)
	if err := session.Subscribe("ike-updown"); err != nil {
		return fmt.Errorf("subscribing to charon's events: %w", err)
	}
	ticker := time.NewTicker(sweepInterval)
	defer ticker.Stop()
	for due, swept := true, uint64(0); ; {
		changed := g.view.Changed()
		var last uint64
		_ = g.view.Read(func(s *view.State) error { last = s.LastChange; return nil })
		if due || last != swept {
			if err := g.sweep(ctx, session, last != swept); err != nil {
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
			if event.Message.Get("up") == "yes" {
				if err := g.enforce(ctx, session, readSAs(event.Message, g.cfg.StrongSwan.Connections, g.now())); err != nil {
					return err
				}
			}
		}
	}
}

// sweep checks all SAs. With flush, it first drops charon's cached OCSP responses and CRLs, which would let a peer back in.
func (g *Gateway) sweep(ctx context.Context, session *vici.Session, flush bool) error {
	ctx, cancel := context.WithTimeout(ctx, viciTimeout)
	defer cancel()
	if flush {
		if _, err := session.Call(ctx, "flush-certs", nil); err != nil {
			return fmt.Errorf("flushing charon's cache: %w", err)
		}
	}
	// Without noblock, one SA that waits for an OCSP response would delay all the others. The next sweep sees a busy SA.
	request, err := vici.MarshalMessage(map[string]string{"noblock": "yes"})
	if err != nil {
		return err
	}
	var sas []ikeSA
	for m, err := range session.CallStreaming(ctx, "list-sas", "list-sa", request) {
		if err != nil {
			return fmt.Errorf("listing the IKE SAs: %w", err)
		}
		sas = append(sas, readSAs(m, g.cfg.StrongSwan.Connections, g.now())...)
	}
	return g.enforce(ctx, session, sas)
}

// enforce terminates those of the SAs that are refused.
func (g *Gateway) enforce(ctx context.Context, session *vici.Session, sas []ikeSA) error {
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
		if answer, err := session.Call(ctx, "terminate", request); answer == nil {
			return fmt.Errorf("terminating IKE SA %s: %w", sa.id, err)
		}
		g.logRefusal("terminated an IKE SA", "strongswan", refusal, "connection", sa.connection, "identity", sa.identity)
	}
	return nil
}

func (g *Gateway) checkSA(sa ikeSA) (refusal *reason.Error, err error) {
	now := g.now()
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
	err = g.view.Read(func(s *view.State) error {
		certs, err := certificatesNamed(s, sa.identity, sa.established)
		// Any organisation can publish a certificate with the same subject, so only the trusted issuers count.
		certs = slices.DeleteFunc(certs, func(c *view.Certificate) bool { return !slices.Contains(issuers, cmp.Or(c.Operator, c.Vendor)) })
		refusal = g.cfg.Rules.decideSA(sa, certs, now)
		return err
	})
	return refusal, err
}
