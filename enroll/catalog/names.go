package catalog

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/quorate-pki/quorate/ca/authority"
	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/reason"
)

// A name identifies a certificate's holder to a relying party. The migration describes the fields.
type name struct{ scope, label string }

// The scopes that are not the parent of a DNS name.
const (
	scopeAddress    = "IP address"
	scopeURI        = "URI"
	scopeCommonName = "common name"
)

func (n name) String() string {
	if n.scope == scopeAddress || n.scope == scopeURI || n.scope == scopeCommonName {
		return "the " + n.scope + " " + n.label
	}
	return n.label + "." + n.scope
}

// A Claim has the names that one certificate would give to its holder. Two devices never share a name, and neither do a
// device and a system. The operator's own systems may share names with each other.
type Claim struct {
	holder string
	names  []name
}

// holder returns VENDOR/SERIAL for a device, and an empty string for a system.
func holder(req authority.Request) string {
	if req.Vendor == "" {
		return ""
	}
	return req.Vendor + "/" + req.Serial
}

// ClaimOf returns the names in a draft. It leaves out a device's default name, which the CA gives to nobody else.
func (c *Catalog) ClaimOf(req authority.Request, d *authority.Draft) Claim {
	claim := Claim{holder: holder(req)}
	own, _ := c.cfg.CA().DeviceName(req.Vendor, req.Serial) // A system has none.
	for _, host := range d.DNSNames {
		// A name of one label can become the common name, where it would pass for a device that has the same.
		if host != own {
			label, parent, _ := strings.Cut(host, ".")
			claim.names = append(claim.names, name{cmp.Or(parent, scopeCommonName), label})
		}
	}
	for _, ip := range d.IPAddresses {
		claim.names = append(claim.names, name{scopeAddress, ip.String()})
	}
	for _, uri := range d.URIs {
		claim.names = append(claim.names, name{scopeURI, uri.String()})
	}
	if common := d.Subject.CommonName; common != "" && !slices.Contains(d.DNSNames, common) {
		claim.names = append(claim.names, name{scopeCommonName, strings.ToLower(common)})
	}
	return claim
}

// Record stores a claim for a request that the same transaction puts into the journal.
func (claim Claim) Record(t *store.Tx, request string) {
	for _, n := range claim.names {
		t.Change(`INSERT INTO certified_names (request, device, scope, label) VALUES ($1, $2, $3, $4)`,
			request, claim.holder, n.scope, n.label)
	}
}

// certified is the condition that the row c of certified_names is in a certificate that may be valid at the time $1.
// Without the cast, SQLite plans the query again for each value.
const certified = `EXISTS (SELECT 1 FROM enroll_requests r WHERE r.id = c.request AND r.state <> 'refused'
	AND r.revoked = 0
	AND (r.not_after = 0 OR r.not_after > CAST($1 AS BIGINT)))`

// reserved is the condition that the row o of inventory_names belongs to a row that counts.
const reserved = `EXISTS (SELECT 1 FROM inventory v WHERE v.device = o.device AND v.import_id = o.import_id)`

// CheckFree refuses a claim with reason.DeviceNameTaken if another holder has one of its names, in the inventory or in
// a certificate. Call it again once the claim is recorded: of two requests that race, at least one then sees the other.
func (c *Catalog) CheckFree(ctx context.Context, claim Claim) error {
	for _, n := range claim.names {
		label := `label IN ($4, '*')`
		if n.label == "*" {
			label = `$4 = '*'`
		}
		var other, where string
		found, err := store.Found(c.reads.QueryRowContext(ctx, `
			SELECT device, 'the inventory' FROM inventory_names o WHERE scope = $3 AND `+label+
			` AND device <> $2 AND `+reserved+`
			UNION ALL SELECT device, 'a certificate' FROM certified_names c WHERE scope = $3 AND `+label+
			` AND device <> $2 AND `+certified+`
			LIMIT 1`, c.cfg.Now().UnixMilli(), claim.holder, n.scope, n.label), &other, &where)
		if err != nil {
			return fmt.Errorf("looking up a name: %w", err)
		}
		if found {
			return reason.New(reason.DeviceNameTaken, "%s is taken: %s has it in %s", n, describeHolder(other), where)
		}
	}
	return nil
}

func describeHolder(device string) string {
	if device == "" {
		return "one of the operator's systems"
	}
	return "the device " + device
}
