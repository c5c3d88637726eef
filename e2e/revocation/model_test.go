//go:build e2e

package revocation

import (
	"crypto"
	"crypto/x509"
	"slices"
	"time"
)

// This file is the model. It restates docs/guides/factory/lifecycle.md, and independent.md and compromise.md in
// docs/guides/operator. It imports none of the code that it checks.

type status int

const (
	none status = iota
	good
	suspended
	revoked
)

func (s status) String() string { return [...]string{"none", "good", "suspended", "revoked"}[s] }

// A party signs a step. A later party has the higher authority.
type party int

const (
	self party = iota
	line
	holder
	owner
	quorum
)

func (p party) String() string {
	return [...]string{"the device", "the line key", "the holder", "the owner", "a quorum"}[p]
}

func (p party) isVendor() bool { return p == line || p == owner }

// A certificate is an identity certificate, an operator certificate, or the publication of a foreign device.
type certificate struct {
	*x509.Certificate
	issuer   *x509.Certificate
	key      crypto.Signer
	device   *device
	index    uint64
	operator string   // empty for an identity
	sources  []source // the keys, CAs, batches and organisations whose bulk revocation covers it
	imported bool     // the private channel has it

	predecessor *certificate // the operator certificate that it renews, or nil

	own         status // apart from its device
	suspendedBy party
}

// A source is the target of a bulk revocation.
type source struct{ kind, id string }

type device struct {
	serial, holder string
	key            crypto.Signer
	foreign        *x509.Certificate // from a vendor outside the consortium, or nil
	identities     []*certificate    // of the current key
	issued         []*certificate

	claimed     uint64 // the log index at which a key first claimed the serial, or 0
	blocklisted bool   // the current key is blocklisted, or revoked in advance
	retired     bool
	reworked    bool // the admins have replaced the key of its lot
	restorable  bool // it is foreign, and only its service key was revoked
	activation  status
	activated   uint64 // the log index of the activation
	independent bool

	story []string
}

// status is suspended if any identity is, good if any is, and otherwise revoked.
func (d *device) status() status {
	out := revoked
	for _, c := range d.identities {
		if c.own == suspended {
			return suspended
		}
		if c.own == good {
			out = good
		}
	}
	return out
}

// stopped reports whether the promise applies, so that only the owner's admins may make the device good again.
func (d *device) stopped() bool {
	return d.blocklisted || d.claimed != 0 && d.status() == revoked && !d.restorable
}

// valid reports whether the device is good, and has a good identity that has not expired.
func (d *device) valid() bool {
	return d.status() == good && slices.ContainsFunc(d.identities, (*certificate).valid)
}

// enrols reports whether the holder's service recognises the device.
func (d *device) enrols() bool {
	return d.holder != vendor && d.activation != suspended && (d.independent || d.valid())
}

// didStatus is the status in the device's DID document.
func (d *device) didStatus() string {
	switch {
	case d.retired:
		return "retired"
	case d.valid():
		return "active"
	case d.status() == good:
		return "expired"
	}
	return d.status().String()
}

// status is what every reader must say about the certificate.
func (c *certificate) status() status {
	switch {
	case c.operator == "":
		return c.own
	case c.device.independent:
		return max(c.own, c.device.activation)
	}
	return max(c.own, c.device.activation, c.device.status())
}

func (c *certificate) expired() bool { return time.Now().After(c.NotAfter) }

func (c *certificate) valid() bool { return c.status() == good && !c.expired() }

// set revokes, suspends or resumes one certificate. A revocation is permanent.
func (c *certificate) set(to status, by party) {
	if c.own == revoked {
		return
	}
	if c.own == suspended {
		by = max(by, c.suspendedBy)
	}
	c.own = to
	c.suspendedBy = by
}

// enrolment returns the first certificate in the chain of renewals that leads to c.
func (c *certificate) enrolment() *certificate {
	for c.predecessor != nil {
		c = c.predecessor
	}
	return c
}

// fullFamily is the number of certificates of one enrolment from which a renewal must make room.
const fullFamily = 8

// family counts the operator certificates that go back to the same enrolment as c. An identity has none.
func (d *device) family(c *certificate) (all, unrevoked int) {
	for _, other := range d.issued {
		if other.enrolment() != c.enrolment() {
			continue
		}
		all++
		if other.own != revoked {
			unrevoked++
		}
	}
	return all, unrevoked
}

// makesRoom returns the certificate that a renewal of c supersedes, if any. In a full family, that is the oldest
// predecessor of c. If there is none, the service must refuse, and ok is false.
func (d *device) makesRoom(c *certificate) (oldest *certificate, ok bool) {
	if _, unrevoked := d.family(c); unrevoked < fullFamily {
		return nil, true
	}
	for p := c.predecessor; p != nil; p = p.predecessor {
		if p.own != revoked {
			oldest = p
		}
	}
	return oldest, oldest != nil
}

// issue adds an operator certificate that was requested with another certificate. It returns false if the service
// should have refused, because there is no room.
func (d *device) issue(c, with *certificate) bool {
	oldest, ok := d.makesRoom(with)
	if !ok {
		return false
	}
	if oldest != nil {
		oldest.own = revoked
	}
	if with.operator != "" {
		c.predecessor = with
	}
	d.issued = append(d.issued, c)
	return true
}

// follow makes it permanent that operator certificates are revoked with their device. It runs after every step.
func (d *device) follow() {
	for _, c := range d.issued {
		if c.status() == revoked {
			c.own = revoked
		}
	}
}

// publish adds an identity. first is good, or the status that the admins gave it in advance.
func (d *device) publish(c *certificate, first status) {
	if d.blocklisted {
		first = revoked
	}
	c.set(first, owner)
	d.identities = append(d.identities, c)
	d.restorable = false
	if d.claimed == 0 && first != revoked {
		d.claimed = c.index
	}
}

// change revokes, suspends or resumes some of the identities. An independent activation ignores the vendor, but
// follows everybody else.
func (d *device) change(some []*certificate, to status, by party) {
	for _, c := range some {
		c.set(to, by)
	}
	if !d.independent || by.isVendor() {
		return
	}
	stillSuspended := func(c *certificate) bool { return c.own == suspended && !c.suspendedBy.isVendor() }
	if to == revoked && d.status() != revoked || to == good && slices.ContainsFunc(d.identities, stillSuspended) {
		return
	}
	d.setActivation(to)
}

// blocklist revokes the key for ever.
func (d *device) blocklist(by party) {
	d.change(d.identities, revoked, by)
	d.blocklisted = true
	if !d.independent {
		d.setActivation(revoked)
	}
}

// recall is a recall by serial. The admins cannot end a quorum's suspension, unless they blocklist the key.
func (d *device) recall(compromised bool) {
	if d.reworked {
		return
	}
	if compromised || d.claimed == 0 {
		d.blocklist(owner)
	}
	for _, c := range d.identities {
		if c.own != suspended || c.suspendedBy != quorum {
			c.own = revoked
		}
	}
}

// bulkRevoke revokes what a source has published from a log index on, and reports whether that concerns the device.
// A quorum thereby overrules an independent activation that has relied on such a certificate.
func (d *device) bulkRevoke(s source, from uint64, by party) (covered bool) {
	for i, c := range slices.Concat(d.identities, d.issued) {
		if c.index < from || !slices.Contains(c.sources, s) {
			continue
		}
		if c.operator == "" && by == quorum && (i == 0 || c.index < d.activated) {
			d.independent = false
		}
		if c.operator == "" && d.foreign != nil && c.own != revoked {
			d.restorable = true
		}
		c.own = revoked
		covered = true
	}
	return covered
}

func (d *device) activate(index uint64, independent bool) {
	d.activation = good
	d.activated = index
	d.independent = independent
}

func (d *device) setActivation(to status) {
	if d.activation == none || d.activation == revoked {
		return
	}
	d.activation = to
	if to == revoked {
		d.independent = false
		d.follow()
	}
}

// move is a transfer or a return.
func (d *device) move(to string) {
	d.setActivation(revoked)
	d.activation = none
	d.holder = to
}

func (d *device) retire() {
	d.change(d.identities, revoked, owner)
	d.setActivation(revoked)
	d.retired = true
}

// rekey replaces the key by that of c. The activation survives only if the old key signs, and is not blocklisted.
func (d *device) rekey(c *certificate, oldKeySigns bool) {
	if !oldKeySigns || d.blocklisted {
		d.setActivation(revoked)
	}
	for _, old := range slices.Concat(d.identities, d.issued) {
		if old.key == d.key {
			old.own = revoked
		}
	}
	d.key = c.key
	d.identities = nil
	d.blocklisted = false
	d.publish(c, good)
}
