package state

import (
	"slices"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
)

// A right lists the status changes that one authority may make in one scope.
type right struct {
	revoke  []uint64 // permitted RFC 5280 revocation reasons
	suspend bool
	resume  bool // only if the suspension was by the same or a lower authority
}

// certificateReasons are the reasons for which a device's certificate can be revoked. cACompromise and aACompromise do
// not apply to devices. certificateHold means a suspension, and removeFromCRL a resumption.
var certificateReasons = []uint64{
	ledger.Unspecified, ledger.KeyCompromise, ledger.AffiliationChanged, ledger.Superseded, ledger.Cessation,
	ledger.PrivilegeWithdrawn,
}

// activationReasons are the reasons for which an activation can be revoked. A compromised key is reported in the key
// scope instead.
var activationReasons = []uint64{
	ledger.Unspecified, ledger.AffiliationChanged, ledger.Superseded, ledger.Cessation, ledger.PrivilegeWithdrawn,
}

// rights defines which authority may change a status in which scope. A combination that is not listed is refused. Line
// keys, CAs, batches and organisations are revoked in bulk instead; see bulkrevocation.go.
var rights = map[ledger.Authority]map[ledger.Scope]right{
	ledger.BySelf: {
		ledger.ScopeCertificate: {revoke: certificateReasons, suspend: true, resume: true},
		ledger.ScopeKey:         {revoke: []uint64{ledger.KeyCompromise}},
	},
	ledger.ByLineKey: {
		ledger.ScopeCertificate: {suspend: true},
		ledger.ScopeCustody:     {revoke: activationReasons}, // only for the holder's service key; see adopts
	},
	ledger.ByHolder: {
		ledger.ScopeCertificate: {suspend: true, resume: true},
		ledger.ScopeCustody:     {revoke: activationReasons, suspend: true, resume: true},
	},
	ledger.ByOwner: {
		ledger.ScopeCertificate: {revoke: certificateReasons, suspend: true, resume: true},
		ledger.ScopeKey:         {revoke: certificateReasons, suspend: true, resume: true},
	},
	ledger.ByQuorum: {
		ledger.ScopeCertificate: {revoke: certificateReasons, suspend: true, resume: true},
		ledger.ScopeKey:         {revoke: certificateReasons, suspend: true, resume: true},
		ledger.ScopeCustody:     {revoke: activationReasons, suspend: true, resume: true},
	},
}

// available reports whether a status change may use the scope.
func available(s ledger.Scope) bool {
	return s == ledger.ScopeCertificate || s == ledger.ScopeKey || s == ledger.ScopeCustody
}

// allows reports whether an authority may make this kind of change.
func allows(by ledger.Authority, c *ledger.StatusChange) bool {
	r, ok := rights[by][c.Scope]
	if !ok {
		return false
	}
	switch c.Action {
	case ledger.Revoke:
		return slices.Contains(r.revoke, c.Reason)
	case ledger.Suspend:
		return r.suspend
	case ledger.Resume:
		return r.resume
	}
	return false
}

// authorities returns the authorities that the signers have over a key's certificates, highest first. A line key has
// authority only over certificates that it endorsed, so the result depends on c.LogIndex. The organisation that
// activated a device is the holder of that activation, even if it is also the owner.
func authorities(r *registry, signers []ledger.Hash, k *record.Key, c *ledger.StatusChange) []ledger.Authority {
	var out []ledger.Authority
	holder := holder(k, c)
	if r.quorum(signers) {
		out = append(out, ledger.ByQuorum)
	}
	if r.enoughAdmins(k.Owner, signers) {
		out = append(out, ledger.ByOwner)
	}
	if !holder.IsZero() && r.enoughAdmins(holder, signers) {
		out = append(out, ledger.ByHolder)
	}
	if c.LogIndex != nil && k.Foreign == "" && signedByEndorser(r, signers, k, *c.LogIndex) {
		out = append(out, ledger.ByLineKey)
	}
	if slices.Contains(signers, k.KeyID) {
		out = append(out, ledger.BySelf)
	}
	return out
}

// holder returns the organisation that acts as holder for the target of a change, or zero if there is none.
func holder(k *record.Key, c *ledger.StatusChange) ledger.OrgID {
	if c.Scope == ledger.ScopeCustody && k.Activation != nil {
		return k.Activation.By
	}
	return k.HolderID
}

// quorum reports whether the signers include the governance keys of a quorum of members.
func (r *registry) quorum(signers []ledger.Hash) bool {
	return len(r.sets) > 0 && r.countMembers(signers) >= r.newestSet().Quorum
}

func (r *registry) enoughAdmins(org ledger.OrgID, signers []ledger.Hash) bool {
	o := r.orgs[org]
	return o != nil && r.admins(org, signers) >= o.AdminM
}

// signedByEndorser reports whether the signers include the line key that endorsed a publication, and that key may
// suspend it. A line key that needs a countersignature to publish cannot suspend either, because it may have been
// stolen.
func signedByEndorser(r *registry, signers []ledger.Hash, k *record.Key, index uint64) bool {
	for _, c := range k.Certificates {
		if c.LogIndex != index || !slices.Contains(signers, c.Endorser) {
			continue
		}
		line := r.keys[c.Endorser]
		return line != nil && line.Line != nil && line.Line.Rights&ledger.RightSuspend != 0 &&
			len(line.BulkRevocations) == 0 &&
			!r.needsCountersignature(line)
	}
	return false
}
