package enroll

import (
	"context"
	"errors"
	"fmt"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
)

// A foreignQuery names a foreign device by the ids of its key, its certificate, its CA's key and its own record.
type foreignQuery struct{ key, certificate, issuer, device ledger.Hash }

// foreignRecords is what the ledger has about a foreign device, whose vendor may have joined since. Each record may be
// nil. Only the key itself and the owner of the certificate's CA can create the first two, or the revocation in
// advance, so no stranger can lock a device out.
type foreignRecords struct {
	proven, unproven *client.Device
	foreign          *client.Device // the operator's own record
	revokedInAdvance bool
}

// status returns the worst status that the ledger has for the key and for the certificate with a SHA-256.
func (r *foreignRecords) status(certificate ledger.Hash) ledger.Status {
	if r.revokedInAdvance {
		return ledger.Revoked
	}
	status := ledger.Good
	for _, d := range []*client.Device{r.proven, r.unproven} {
		if d == nil || d.Foreign {
			continue
		}
		status = max(status, d.Status)
		for _, c := range d.Certificates {
			if ledger.Sum(c.DER) == certificate {
				status = max(status, c.Status)
			}
		}
	}
	return status
}

// readForeign looks foreign devices up. If an organisation has registered a device's CA, it finds that organisation's
// record by the key. The certificate's hash would not do, because anybody can alter an ECDSA signature.
func (s *Service) readForeign(ctx context.Context, queries []foreignQuery) ([]foreignRecords, error) {
	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
	sources := s.cfg.Ledger.Sources()
	vendors := map[ledger.Hash]ledger.OrgID{}
	var ids []ledger.Hash
	for _, q := range queries {
		if _, known := vendors[q.issuer]; !known {
			vendor, err := ownerOfCA(ctx, sources, q.issuer)
			if err != nil {
				return nil, fmt.Errorf("finding the owner of CA key %x: %w", q.issuer, err)
			}
			vendors[q.issuer] = vendor
		}
		unproven := q.certificate
		if vendor := vendors[q.issuer]; !vendor.IsZero() {
			unproven = ledger.UnprovenID(vendor, q.key)
		}
		ids = append(ids, q.key, unproven, q.device)
	}
	devices, err := s.cfg.Ledger.Devices(ctx, ids)
	if err != nil {
		return nil, err
	}
	out := make([]foreignRecords, len(queries))
	var unpublished []client.KeyQuery
	var about []*foreignRecords
	for i, q := range queries {
		out[i] = foreignRecords{proven: devices[3*i], unproven: devices[3*i+1], foreign: devices[3*i+2]}
		if vendor := vendors[q.issuer]; !vendor.IsZero() && out[i].unproven == nil {
			unpublished = append(unpublished, client.KeyQuery{Key: q.key, Owner: vendor})
			about = append(about, &out[i])
		}
	}
	keys := sources[0].KeyReader()
	keys.Patience = readTimeout / 5 // A member that is down must not stop enrolment.
	states, err := keys.Read(ctx, unpublished, 0)
	if err != nil {
		return nil, err
	}
	for i, state := range states {
		about[i].revokedInAdvance = state.RevokedInAdvance
	}
	return out, nil
}

// ownerOfCA returns the organisation that has registered a CA's key, or zero if no source proves that one has.
func ownerOfCA(ctx context.Context, sources []*client.Client, id ledger.Hash) (ledger.OrgID, error) {
	for i, source := range sources {
		key, err := source.Registry().Key(ctx, id)
		if err == nil && key.Role == record.KeyRoleCA {
			return key.Owner, nil
		}
		if i == 0 && err != nil && !errors.Is(err, ledger.ErrNotFound) { // Later failures leave the first answer.
			return ledger.OrgID{}, err
		}
	}
	return ledger.OrgID{}, nil
}
