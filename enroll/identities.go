package enroll

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/quorate-pki/quorate/client/mirror"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/reason"
)

// This file keeps the service from issuing the names in the identities that the operator has published as a vendor,
// unless a closed credential lists them. Another vendor's identities need no check, because their names lie in that
// vendor's namespaces.

const identitiesHook = "names-keys-and-holders"

// Hook returns the hook that Config.Mirror must have. It records the host names of the operator's published devices,
// the keys and holders that the operator has certified, and its statuses in advance.
func Hook(operator ledger.OrgID) mirror.Hook {
	return mirror.Hook{Name: identitiesHook, Apply: func(tx *mirror.Tx, e *mirror.Entry) error {
		if a, ok := e.Args.(*ledger.AdvanceStatus); ok && a.Owner == operator {
			return tx.Set(advanceKey(a.Scope, a.Target), []byte{byte(a.Reason)})
		}
		p := ledger.PublicationOf(e.Args)
		if p == nil || e.Op.Effects.Owner == nil || *e.Op.Effects.Owner != operator {
			return nil
		}
		if e.Op.Effects.Profile == ledger.OperatorProfile {
			return recordCertifiedKey(tx, e)
		}
		cert, err := p.Parse()
		if err != nil {
			return fmt.Errorf("reading the certificate of log entry %d: %w", e.Index, err)
		}
		for _, name := range slices.Concat(cert.DNSNames, cert.OtherHosts()) {
			if err := tx.SetUntil(fmt.Append(identityKey(name), e.Index), []byte(name), cert.NotAfter); err != nil {
				return err
			}
		}
		return nil
	}}
}

// identityKey returns the prefix of the records of a host name. That of a wildcard covers all names that it matches.
func identityKey(name string) []byte {
	label, parent, _ := strings.Cut(name, ".")
	if label == "*" {
		return []byte(parent + " ")
	}
	return []byte(parent + " " + label + " ")
}

// checkNoIdentity refuses a name or a wildcard that would be valid for a published device. The device keeps its name
// after a revocation, because relying parties may still have rules for that name.
func checkNoIdentity(m *mirror.Mirror, name string) error {
	if m.AsOf().IsZero() {
		return unavailable(errors.New("the service has not read the whole log yet"))
	}
	return refusedOrUnavailable(m.Read(func(state *mirror.State) error {
		for r, err := range state.Scan(identitiesHook, identityKey(name)) {
			if err != nil {
				return err
			}
			return reason.New(reason.DeviceNameTaken, "a published device has the name %s, so the service cannot issue %s; choose another name", r.Value, name)
		}
		return nil
	}))
}
