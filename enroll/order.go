package enroll

import (
	"cmp"
	"context"
	"time"

	"github.com/quorate-pki/quorate/ca/authority"
	"github.com/quorate-pki/quorate/enroll/catalog"
	"github.com/quorate-pki/quorate/enroll/imported"
	"github.com/quorate-pki/quorate/ledger"
)

// An order is an authorised request. It does not change once Service.authorize has returned it.
type order struct {
	request Request // as the protocol has passed it
	from    applicant
	permit  permit
	change  string // the admin request that the issuance is a step of, for the audit trail

	key          ledger.Hash // the id of the key to certify
	draft        *authority.Draft
	claim        catalog.Claim // on the names in draft
	templateLife time.Duration // the validity that the template gives
}

// A permit says which certificate an applicant may have, and which credential allows that.
type permit struct {
	signing    authority.Request
	names      Names  // empty for a device, which cannot choose its names
	credential string // empty for a device, and if the protocol itself has authorised the request
	uses       int64  // 1 if the request counts as a use of the credential
	open       bool   // Limits.Open applies
}

// An applicant is the sender of a request, as the limits and the checks of keys see it.
type applicant struct {
	key    ledger.Hash // Client.KeyID, or zero without a client
	actor  string      // its name in the audit trail
	party  string      // the device, account or credential whose limit it counts towards
	device *Device     // nil for the operator's own systems

	// These are set if it has authenticated with the certificate that it renews.
	parent   string           // the origin.id of that certificate
	family   string           // the first request in the chain of parents
	imported *imported.Record // that certificate, if it is an imported one
}

// These start the party of a device's requests, and of those that go back to an ACME account.
const (
	devicePrefix  = "device:"
	accountPrefix = "account:"
)

// applicantOf returns the sender of an authorised request. The client may be nil, and the ACME account may be empty.
func applicantOf(ctx context.Context, c *Client, account string) applicant {
	a := applicant{actor: actorOf(ctx, c)}
	if c != nil {
		a.key = c.KeyID
		a.device = c.Device
	}
	switch {
	case c != nil && c.own != nil:
		a.party = c.own.party
		a.parent = c.own.id
		a.family = cmp.Or(c.own.family, c.own.id)
		a.imported = c.own.imported
	case a.isDevice():
		a.party = devicePrefix + hashText(a.deviceID())
	case account != "":
		a.party = accountPrefix + account
	case c != nil:
		a.party = "credential:" + c.Credential
	}
	return a
}

func (a *applicant) isDevice() bool { return a.device != nil }

func (a *applicant) isRenewal() bool { return a.parent != "" }

// deviceID returns the device's id on the ledger, or zero for a system.
func (a *applicant) deviceID() ledger.Hash {
	if a.device == nil {
		return ledger.Hash{}
	}
	return a.device.record.ID
}

// identity returns the id of the device's identity key, or zero for a system.
func (a *applicant) identity() ledger.Hash {
	if a.device == nil {
		return ledger.Hash{}
	}
	return a.device.record.KeyID
}
