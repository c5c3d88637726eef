package org

import (
	"fmt"
	"time"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/wire"
)

// keyJSON describes a registered line key and its permissions.
type keyJSON struct {
	ID         string        `json:"id"` // key id
	Owner      string        `json:"owner"`
	Namespaces []string      `json:"namespaces"`       // ids; empty for a line key that has all of its owner's
	Profiles   []uint64      `json:"profiles"`         // empty for a line key that has all of its owner's
	Ranges     []serialRange `json:"ranges,omitempty"` // absent: all serials of its namespaces
	Rights     []string      `json:"rights"`           // such as publish, or suspend (its own recent publications)
	QuotaDay   *uint64       `json:"quota_day"`        // publications per UTC day; null for the owner's
	QuotaTotal *uint64       `json:"quota_total"`      // publications in total; null for the owner's

	NotBefore *time.Time `json:"not_before,omitempty"` // start of validity, in block time
	Expires   *time.Time `json:"expires,omitempty"`    // end of validity, exclusive; nil if there is none

	Calls []callRight   `json:"calls,omitempty"` // what a service key may call at first
	Roles []initialRole `json:"roles,omitempty"` // the roles that its owner gives it at first
}

// serialRange is a range of device serials. Each is Prefix followed by a decimal number from Low to High.
type serialRange struct {
	Prefix string `json:"prefix"`
	Low    uint64 `json:"low"`
	High   uint64 `json:"high"`
}

// callRight describes a service key's right to call one contract.
type callRight struct {
	Contract string   `json:"contract"`
	Commands []string `json:"commands,omitempty"` // absent: all commands
}

// initialRole describes a role that a service key gets with its registration.
type initialRole struct {
	Contract string `json:"contract"`
	Role     string `json:"role"`
}

// ownQuota returns nil for a quota that follows the owner's.
func ownQuota(n uint64) *uint64 {
	if n == ledger.OwnerQuota {
		return nil
	}
	return &n
}

// newKeyJSON converts a line key's registration to its JSON form.
func newKeyJSON(l *ledger.LineKey) *keyJSON {
	out := &keyJSON{ID: fmt.Sprintf("%x", ledger.Sum(l.SPKI)), Owner: l.Owner.String(), Namespaces: []string{},
		Profiles: append([]uint64{}, l.Profiles...), Rights: ledger.RightNames(l.Rights),
		QuotaDay: ownQuota(l.QuotaDay), QuotaTotal: ownQuota(l.QuotaTotal)}
	for _, n := range l.Namespaces {
		out.Namespaces = append(out.Namespaces, n.String())
	}
	for _, g := range l.Ranges {
		out.Ranges = append(out.Ranges, serialRange{g.Prefix, g.Low, g.High})
	}
	for _, c := range l.Calls {
		out.Calls = append(out.Calls, callRight(c))
	}
	for _, r := range l.Roles {
		out.Roles = append(out.Roles, initialRole{r.Contract, r.Role})
	}
	if l.NotBefore != 0 {
		out.NotBefore = new(wire.JSONTime(l.NotBefore))
	}
	if l.Expires != 0 {
		out.Expires = new(wire.JSONTime(l.Expires))
	}
	return out
}
