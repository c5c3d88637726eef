package gateway

import (
	"maps"
	"slices"
	"time"

	"github.com/strongswan/govici/vici"

	"github.com/quorate-pki/quorate/client/mirror"
)

// revocationLag is how long after a revocation charon may still fetch an OCSP response or a CRL that lacks it.
const revocationLag = 15 * time.Second

// A flush is a moment at which the gateway emptied charon's cache of OCSP responses and CRLs. A peer that authenticates
// afterwards is checked against newer ones. The zero value comes before every revocation.
type flush struct {
	size uint64 // of the gateway's view
	time time.Time
	// answers has what charon has fetched since. An SA drops it after its first check.
	answers *relayed
}

// An awareness says whether charon refuses a certificate that is suspended or revoked.
type awareness int

const (
	unaware    awareness = iota // Its cache may be older than the revocation.
	maybeAware                  // It has had to ask again, but the answer may have lagged behind the ledger.
	aware
)

// awareness returns what charon knows after the flush about a certificate that is suspended or revoked.
func (f flush) awareness(c *mirror.Certificate) awareness {
	switch {
	case f.size <= c.Cause:
		return unaware
	case f.time.Before(c.Since.Add(revocationLag)):
		return maybeAware
	}
	return aware
}

// An ikeSA is an authenticated IKE SA.
type ikeSA struct {
	key        saKey
	connection string
	identity   string // the peer's IKE identity
	queued     int    // how many requests charon has yet to send to the peer
	addresses  int    // how many virtual IP addresses the peer has
	// after is the last flush before the peer authenticated. It is zero if the gateway has not seen that happen.
	after flush
	// did is that of a certificate with this identity, once the gateway has checked the SA.
	did string
}

// An saKey identifies an SA. The id alone does not, because charon counts from 1 again when it restarts.
type saKey struct{ id, initiatorSPI, responderSPI string }

// An saHistory follows the SAs of all of charon's connections through its events.
//
// A peer can rekey its SA at any time without showing a certificate, and charon then reports a new SA with a new age.
// So only the events tell when a peer has authenticated.
type saHistory struct {
	flushed flush // the last one

	sas       map[saKey]ikeSA
	unchecked map[saKey]bool // the SAs that charon has reported since the gateway last checked them
	// pending has the SAs that were unchecked at the last call of markDue, or their successors, until the gateway
	// checks them.
	pending map[saKey]bool
	listed  int // the number of items in the last list, of all connections and in all states
	// target is the SA that the gateway has last tried to terminate, or its successor.
	target saKey
}

func newSAHistory() *saHistory {
	return &saHistory{sas: map[saKey]ikeSA{}, unchecked: map[saKey]bool{}, pending: map[saKey]bool{}}
}

// apply records an ike-updown, ike-rekey or list-sa event.
func (h *saHistory) apply(event vici.Event) {
	if event.Name == "list-sa" {
		h.listed++
	}
	for _, connection := range event.Message.Keys() {
		section, ok := event.Message.Get(connection).(*vici.Message)
		if !ok {
			continue
		}
		switch {
		case event.Name == "list-sa":
			if slices.Contains([]string{"ESTABLISHED", "REKEYING", "DELETING"}, field(section, "state")) {
				h.add(connection, section, h.sas[keyOf(section)].after)
			}
		case event.Name == "ike-rekey":
			old, hasOld := section.Get("old").(*vici.Message)
			successor, hasNew := section.Get("new").(*vici.Message)
			if hasOld && hasNew {
				h.add(connection, successor, h.sas[keyOf(old)].after)
				if h.pending[keyOf(old)] {
					h.pending[keyOf(successor)] = true
				}
				if h.target == keyOf(old) {
					h.target = keyOf(successor)
				}
				h.remove(keyOf(old))
			}
		case field(event.Message, "up") == "yes":
			h.add(connection, section, h.flushed)
		default:
			h.remove(keyOf(section))
		}
	}
}

func (h *saHistory) add(connection string, section *vici.Message, after flush) {
	key := keyOf(section)
	tasks, _ := section.Get("tasks-queued").([]string)
	addresses, _ := section.Get("remote-vips").([]string)
	h.sas[key] = ikeSA{key: key, connection: connection, identity: field(section, "remote-id"), after: after,
		queued: len(tasks), addresses: len(addresses)}
	h.unchecked[key] = true
}

func (h *saHistory) remove(key saKey) {
	delete(h.sas, key)
	delete(h.unchecked, key)
	delete(h.pending, key)
}

// relist calls list, which must apply an event for each SA that exists. It then forgets all other SAs.
func (h *saHistory) relist(list func() error) error {
	clear(h.unchecked)
	h.listed = 0
	if err := list(); err != nil {
		return err
	}
	for key := range h.sas {
		if !h.unchecked[key] {
			h.remove(key)
		}
	}
	return nil
}

// uncheckAll makes the gateway check every SA again.
func (h *saHistory) uncheckAll() {
	for key := range h.sas {
		h.unchecked[key] = true
	}
}

// markDue makes the unchecked SAs pending.
func (h *saHistory) markDue() {
	maps.Copy(h.pending, h.unchecked)
}

// allExcept returns the keys of all SAs but one.
func (h *saHistory) allExcept(key saKey) []saKey {
	return slices.DeleteFunc(slices.Collect(maps.Keys(h.sas)), func(other saKey) bool { return other == key })
}

// addresses returns how many virtual IP addresses all SAs have together.
func (h *saHistory) addresses() int {
	var total int
	for _, sa := range h.sas {
		total += sa.addresses
	}
	return total
}

// urgent returns the unchecked SAs whose DID has changed or is not known yet.
func (h *saHistory) urgent(changed map[string]bool) []saKey {
	var keys []saKey
	for key := range h.unchecked {
		if did := h.sas[key].did; did == "" || changed[did] {
			keys = append(keys, key)
		}
	}
	return keys
}

func keyOf(section *vici.Message) saKey {
	return saKey{field(section, "uniqueid"), field(section, "initiator-spi"), field(section, "responder-spi")}
}

func field(m *vici.Message, key string) string {
	s, _ := m.Get(key).(string)
	return s
}
