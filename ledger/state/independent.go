package state

import (
	"slices"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/reason"
)

// The operator certificates of an independent activation follow that activation alone. A decision about the device's
// identity by its holder, a quorum or its own key therefore changes the activation too, even if the vendor has already
// revoked the identity. The vendor's decisions leave the activation alone.
//
// A bulk revocation visits no device, so it cannot change an activation. One by a quorum takes the independence away
// instead; see [record.Key.ApplyBulkRevocations].

// byVendor reports whether an authority over a device's identity is its vendor's.
func byVendor(by ledger.Authority) bool { return by == ledger.ByOwner || by == ledger.ByLineKey }

// affected returns the targets that a status change by an authority applies to.
func affected(k *record.Key, c *ledger.StatusChange, by ledger.Authority, signers []ledger.Hash) []target {
	all := targets(k, c)
	if !k.Independent() || c.Scope == ledger.ScopeCustody || reportsCompromise(c, k.KeyID, signers) {
		return all
	}
	// The activation outlives one of several certificates, and stays suspended while another one is.
	outweighs := func(t record.CertificateInfo) bool {
		return t.LogIndex != *c.LogIndex && (c.Action == ledger.Revoke && t.Status != ledger.Revoked ||
			c.Action == ledger.Resume && t.Status == ledger.Suspended && !byVendor(t.Authority))
	}
	if byVendor(by) ||
		c.Scope == ledger.ScopeCertificate && !blocklists(c) && slices.ContainsFunc(k.Certificates, outweighs) {
		return all[:len(all)-1] // the activation is the last target
	}
	return all
}

// adopts reports whether the holder's service key ends an independent activation whose identity is revoked. The key has
// no other say over an activation's status.
func adopts(r *registry, signers []ledger.Hash, k *record.Key, c *ledger.StatusChange, now ledger.Millis) bool {
	if c.Scope != ledger.ScopeCustody || !k.Independent() {
		return false
	}
	_, refused := r.serviceKey(signers, k.Activation.By, ledger.RightActivate, now, reason.NotAuthorised)
	identity := checkIdentityValid(k)
	return refused == nil && identity != nil && identity.Code == reason.NoValidCertificate
}

// checkIdentityFollowed is checkIdentityValid for a device whose operator certificates follow its identity, and nil for
// any other.
func checkIdentityFollowed(k *record.Key) *reason.Error {
	if k.Independent() {
		return nil
	}
	return checkIdentityValid(k)
}
