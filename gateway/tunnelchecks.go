package gateway

import (
	"context"
	"errors"
	"fmt"
	"time"
)

// This file has the readiness checks that fail while a refused peer may keep its tunnel although charon answers.

const (
	// maxRound is how long the gateway may take to check the SAs that are due, and to end the refused ones.
	maxRound = 10 * time.Second
	// maxShortLists is how many lists in a row may lack an SA. One can seem short if SAs come and go meanwhile.
	maxShortLists = 2
	// maxStrayCounts is how many counts in a row may find a leased address without an SA. Each tunnel has such a moment
	// when it opens and when it ends.
	maxStrayCounts = 2
)

// checkRound fails while a refused peer escapes its termination, or charon holds the gateway up.
func (w *tunnelWatcher) checkRound(context.Context) error {
	began := w.roundBegan.Load()
	if began == nil || time.Since(*began) < maxRound {
		return nil
	}
	return fmt.Errorf("for %s, the gateway has failed to check or end some of charon's tunnels; check charon's load, and that it has the recipe's files and uses the ports 500 and 4500",
		time.Since(*began).Round(time.Second))
}

// checkProxy fails once charon has accepted a certificate without asking the statusProxy. A thief could then keep its
// tunnel during the next outage of OCSP, so the operator must learn of it beforehand.
func (w *tunnelWatcher) checkProxy(context.Context) error {
	if w.sawHandshake.Load() && !w.proxy.used.Load() {
		return errors.New("charon has accepted a certificate without fetching its status through the gateway; set strongswan.status_proxy, install the recipe's status-proxy.conf, and restart charon")
	}
	return nil
}

// checkLists fails while charon counts more SAs than it lists. It silently drops an item that exceeds viciMaxLength.
func (w *tunnelWatcher) checkLists(context.Context) error {
	if w.shortLists.Load() > maxShortLists {
		return errors.New("charon has a tunnel that it does not list, so the gateway cannot check it; restart charon")
	}
	return nil
}

// checkLeases fails while charon is removing the CHILD SAs of an IKE SA that it no longer lists.
func (w *tunnelWatcher) checkLeases(context.Context) error {
	if w.strayCounts.Load() > maxStrayCounts {
		return errors.New("charon is still removing a tunnel, which may pass traffic until then; check charon's load")
	}
	return nil
}

// checkConnections fails for a misspelt name, with which the gateway would end no tunnel of that connection.
func (w *tunnelWatcher) checkConnections(context.Context) error {
	missing := w.missing.Load()
	if missing == nil || len(*missing) == 0 {
		return nil
	}
	return fmt.Errorf("charon lacks the connections %q; correct strongswan.connections, or run swanctl --load-conns",
		*missing)
}
