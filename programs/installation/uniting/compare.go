package uniting

import (
	"cmp"
	"context"
	"fmt"
	"hash/maphash"
	"slices"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
)

// Compare fails if the new ledger admits a certificate that the old one refuses. It reports to cfg.Left each one that
// only the old ledger admits, and each suspended one that is missing. It runs last, so it covers operator certificates
// too.
//
// Compare looks for faults of uniting, and not of the new ledger's nodes: it reads their records unverified. It needs
// eight bytes of memory for each certificate.
func Compare(ctx context.Context, cfg Config) error {
	reg, err := readRegistry(ctx, cfg.New, cfg.To)
	if err != nil {
		return err
	}
	there := statusSet{seed: maphash.MakeSeed()}
	err = publications(ctx, cfg.New, cfg.To, reg.org.LogIndex, func(p *record.Publication, status ledger.Status) error {
		there.add(cmp.Or(p.TBS, p.Key), status)
		return nil
	})
	if err != nil {
		return fmt.Errorf("reading the new ledger: %w", err)
	}
	slices.Sort(there.entries)
	return cfg.publications(ctx, func(p *record.Publication, before ledger.Status) error {
		id, err := cfg.idThere(ctx, p)
		if err != nil {
			return err
		}
		if cfg.expired(p) {
			return nil
		}
		after := there.get(id)
		if after == before || before == ledger.Revoked && after == ledger.NoStatus {
			return nil
		}
		name, err := cfg.describe(ctx, p)
		switch {
		case err != nil:
			return err
		case after == ledger.NoStatus:
			// The owner may have revoked it during uniting, before it arrived.
			a, err := record.ReadAdvance(record.GetterOf(ctx, cfg.New), cfg.To, ledger.ScopeCertificate, id)
			if err != nil {
				return err
			}
			if a.Status != nil && a.Status.Status == ledger.Revoked {
				return nil
			}
			cfg.Left(name, fmt.Sprintf("it was %s, and the new ledger does not have it", before))
		case after < before:
			return fmt.Errorf("%s is %s on the old ledger but %s on the new one; make it %[2]s there, and run the command again", name, before, after)
		case before == ledger.Good:
			cfg.Left(name, fmt.Sprintf("it is %s on the new ledger", after))
		}
		return nil
	})
}

// idThere returns what identifies a publication of the old ledger on the new one. That is the TBS hash of a
// certificate, and the record's id for a foreign device. It is zero if the foreign device was published again later.
func (cfg *Config) idThere(ctx context.Context, p *record.Publication) (ledger.Hash, error) {
	if !isForeign(p) {
		return p.TBS, nil
	}
	k, err := readKey(record.GetterOf(ctx, cfg.Old), p.Key)
	if err != nil {
		return ledger.Hash{}, err
	}
	if k.Certificates[len(k.Certificates)-1].LogIndex != p.LogIndex {
		return ledger.Hash{}, nil
	}
	device, err := cfg.foreignDevice(ctx, p.LogIndex)
	if err != nil {
		return ledger.Hash{}, err
	}
	return device.ID(), nil
}

// describe names a publication of the old ledger for its owner.
func (cfg *Config) describe(ctx context.Context, p *record.Publication) (string, error) {
	entry, args, err := readOperation(ctx, cfg.Old, p.LogIndex)
	if err != nil {
		return "", err
	}
	if device, ok := args.(*ledger.Foreign); ok {
		return "the device " + device.Name(), nil
	}
	publication := ledger.PublicationOf(args)
	if publication == nil {
		return "", record.ErrBadRecord
	}
	cert, err := publication.Parse()
	if err != nil {
		return "", err
	}
	name := cmp.Or(entry.Effects.SerialOf(cert), cmp.Or(cert.DNSNames...), fmt.Sprintf("serial number %x", cert.Serial))
	return fmt.Sprintf("the certificate of %s in log entry %d", name, p.LogIndex), nil
}

// A statusSet maps hashes to statuses. Each entry has a 62-bit hash with a random seed, and the status in its lowest
// two bits. The entries must be sorted before a call of get.
type statusSet struct {
	seed    maphash.Seed
	entries []uint64
}

func (s *statusSet) add(id ledger.Hash, status ledger.Status) {
	s.entries = append(s.entries, maphash.Bytes(s.seed, id[:])<<2|uint64(status))
}

// get returns the most permissive status that was added for an id, or NoStatus.
func (s *statusSet) get(id ledger.Hash) ledger.Status {
	want := maphash.Bytes(s.seed, id[:]) << 2
	if i, _ := slices.BinarySearch(s.entries, want); i < len(s.entries) && s.entries[i]&^3 == want {
		return ledger.Status(s.entries[i] & 3)
	}
	return ledger.NoStatus
}
