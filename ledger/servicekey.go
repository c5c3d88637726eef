package ledger

import "slices"

// Rights of a service key, as bits of LineKey.Rights. A service key is a line key that an online service holds, so that
// the organisation's admin keys can stay offline. Its dates, quotas and bulk revocation are those of a line key.
const (
	RightUpload   uint64 = 1 << 2 // upload a batch that a line key signed
	RightAccept   uint64 = 1 << 3 // accept the transfer of a device to the organisation, or import one
	RightActivate uint64 = 1 << 4 // activate a device that the organisation holds
	RightIssue    uint64 = 1 << 5 // publish operator certificates, and revoke those that it published
	RightCall     uint64 = 1 << 6 // call the contracts that its CallRights name
	// appoint bare keys to roles in those contracts, and withdraw them even after a right ends
	RightAppoint uint64 = 1 << 7
	RightRead    uint64 = 1 << 8 // read a private channel

	// AllRights has every right of a line key or service key.
	AllRights = RightRead<<1 - 1
)

// rightNames are the names of the rights, by bit.
var rightNames = []string{"publish", "suspend", "upload", "accept", "activate", "issue", "call", "appoint", "read"}

// RightNames returns the names of the rights that are set.
func RightNames(rights uint64) []string { return bitNames(rights, rightNames) }

// RightByName returns the bit of a right, and false if there is no such right.
func RightByName(name string) (uint64, bool) {
	i := slices.Index(rightNames, name)
	return 1 << max(i, 0), i >= 0
}

// ServiceRights returns the rights that suit the service key of an organisation with the given roles.
func ServiceRights(roles uint64) uint64 {
	rights := RightAccept | RightCall | RightAppoint
	if roles&(RoleVendor|RoleOperator) != 0 {
		rights |= RightUpload
	}
	if roles&RoleOperator != 0 {
		rights |= RightActivate | RightIssue
	}
	return rights
}

// IsService reports whether the key has any right of a service key.
func (l *LineKey) IsService() bool { return l.Rights&^(RightPublish|RightSuspend) != 0 }
