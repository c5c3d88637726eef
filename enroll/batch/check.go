package batch

import (
	"context"
	"fmt"
	"hash/maphash"
	"runtime"
	"slices"
	"time"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/reason"
)

// Check validates every item without a network: its encoding, its profile as of now, the strength of its key and its
// signature. It also finds items that repeat the serial of an earlier one, and all devices that share a key. It cannot
// know the organisation's namespaces, quotas and grants, nor what is published: see Submitter.DryRun.
func (f *File) Check(ctx context.Context, now time.Time, sink Sink) error {
	repeated, err := f.repeatedKeys(ctx, nil, keysPerPass)
	if err != nil {
		return err
	}
	seen := newDuplicates()
	work := func(_ context.Context, p extent) ([]checked, error) {
		s, err := f.slice(p)
		if err != nil {
			return nil, err
		}
		out, err := s.check(now)
		if err != nil {
			return nil, err
		}
		for i, result := range f.heldBack(s, repeated[p.first:]) {
			out[i].Result = result
		}
		return out, nil
	}
	return pipeline(ctx, runtime.GOMAXPROCS(0), slices.Values(f.extents), work, func(items []checked) error {
		for _, it := range items {
			if bySerial, _ := seen.add(it.cert); it.Code == reason.Accepted && bySerial != 0 {
				it.markDuplicate(bySerial)
			}
			if err := sink(it.Result); err != nil {
				return err
			}
		}
		return nil
	})
}

// checked is the result of one item before the search for duplicates.
type checked struct {
	Result
	cert *profile.Certificate // nil if the item takes no part in that search
}

func (s *slice) check(now time.Time) ([]checked, error) {
	prof, ok := profile.ByID(uint16(s.Profile))
	if !ok {
		return nil, reason.New(reason.BadBatchFile, "unknown profile %d", s.Profile)
	}
	parse := profile.Parse
	signed := (*profile.Certificate).CheckSelfSignature
	if s.CA != nil {
		issuer, err := profile.ParseAuthority(s.CA)
		if err != nil {
			return nil, fmt.Errorf("the CA's certificate: %w", err)
		}
		parse = profile.ParseIssued
		signed = func(c *profile.Certificate) error {
			if !c.IssuedBy(issuer.Key) {
				return reason.New(reason.IssuerSignature, "")
			}
			return nil
		}
	}
	grant := profile.Grant{LegacyRSA2048: true, SM2: true}
	out := make([]checked, len(s.Items))
	for i, it := range s.Items {
		cert, err := parse(it.DER)
		if err != nil {
			out[i].Result = failure(it.Serial, err)
			continue
		}
		out[i].cert = cert
		out[i].Serial = it.Serial
		if err := prof.Check(cert, uint64(ledger.MillisOf(now)), grant); err != nil {
			out[i].Result = failure(it.Serial, err)
			continue
		}
		if err := signed(cert); err != nil {
			out[i].Result = failure(it.Serial, err)
		}
	}
	return out, nil
}

// markDuplicate refuses an item because the earlier item with the given number has its serial.
func (r *Result) markDuplicate(earlier uint32) {
	r.Code = reason.DuplicateSerial
	r.Detail = fmt.Sprintf("item %d has the same serial", earlier)
}

// duplicates finds serials and keys that occur again.
type duplicates struct {
	serials, keys index
	items         uint32
}

func newDuplicates() *duplicates { return &duplicates{serials: newIndex(), keys: newIndex()} }

// add counts the next item, whose certificate may be nil. It returns the numbers of the first items with the same
// serial and the same key. Items are numbered from 1, and 0 means none.
func (d *duplicates) add(cert *profile.Certificate) (bySerial, byKey uint32) {
	d.items++
	if cert == nil {
		return 0, 0
	}
	if serial := serialOf(cert); serial != "" {
		bySerial = d.serials.add([]byte(serial), d.items)
	}
	return bySerial, d.keys.add(cert.SPKI, d.items)
}

// index remembers values by a 96-bit hash with random seeds, in 16 bytes for each.
type index struct {
	seeds [2]maphash.Seed
	first map[[3]uint32]uint32
}

func newIndex() index {
	return index{[2]maphash.Seed{maphash.MakeSeed(), maphash.MakeSeed()}, map[[3]uint32]uint32{}}
}

// add returns the number under which a value was first added. If the value is new, it stores n and returns 0.
func (x index) add(value []byte, n uint32) uint32 {
	a := maphash.Bytes(x.seeds[0], value)
	b := maphash.Bytes(x.seeds[1], value)
	key := [3]uint32{uint32(a), uint32(a >> 32), uint32(b)}
	first := x.first[key]
	if first == 0 {
		x.first[key] = n
	}
	return first
}
