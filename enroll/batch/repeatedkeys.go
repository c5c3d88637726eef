package batch

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/maphash"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/reason"
)

// keysPerPass is the number of keys that the search for repeated keys holds at once, in 16 bytes each.
const keysPerPass = 1 << 21

// repeatedKeys reports for each item whether an item with another serial has the same key. It divides the keys by their
// hash into groups of about perPass, and reads the file once for each group. Unless c is nil, it compares the serials
// that the CAs' registrations derive, because devices may share a subject.
//
// An announced node could show an older registration, under which two devices look like one. So without a configured
// node, repeatedKeys fails if a CA-issued certificate shares its key with any other certificate.
func (f *File) repeatedKeys(ctx context.Context, c *client.Client, perPass int) ([]bool, error) {
	type use struct {
		key          uint64
		serial, item uint32
	}
	repeated := make([]bool, f.count)
	seed := maphash.MakeSeed()
	passes := uint64(f.count/perPass + 1)
	uses := make([]use, 0, min(f.count, perPass))
	passOf := make([]uint32, f.count)
	var cas sync.Map // from a CA's certificate to its *record.CA, which is nil if no configured node has answered
	var unanswered atomic.Pointer[error]
	var mislabelled atomic.Bool
	// Equal keys have equal hashes, so they meet in the same pass. passOf starts as zero for every item, and has the
	// item's real pass once the first pass has parsed it. Workers write it for different items.
	for pass := range uint32(passes) {
		read := func(ctx context.Context, p extent) (found []use, err error) {
			s, err := f.rawSlice(p)
			if err != nil {
				return nil, err
			}
			known, ok := cas.Load(string(s.CA))
			ca, _ := known.(*record.CA)
			if !ok {
				ca = new(record.CA)
				if c != nil {
					*ca, err = s.registration(ctx, c)
				}
				if errors.Is(err, client.ErrNoNode) {
					unanswered.Store(new(err))
					ca = nil
				} else if err != nil {
					return nil, err
				}
				cas.Store(string(s.CA), ca)
			}
			for i, it := range s.Items {
				if passOf[p.first+i] != pass {
					continue
				}
				cert, err := profile.Read(it.DER)
				if err != nil {
					continue
				}
				key := maphash.Bytes(seed, cert.SPKI)
				label := cmp.Or(serialOf(cert), it.Serial)
				if label != it.Serial {
					mislabelled.Store(true)
				}
				passOf[p.first+i] = uint32(key % passes)
				if passOf[p.first+i] == pass {
					var serial string
					if ca == nil {
						serial = string(cert.TBSHash[:])
					} else {
						serial, _ = ca.Identifier.Serial(cert, ca.Key)
					}
					found = append(found,
						use{key, uint32(maphash.String(seed, label+"\x00"+serial)), uint32(p.first + i)})
				}
			}
			return found, nil
		}
		uses = uses[:0]
		if err := pipeline(ctx, runtime.GOMAXPROCS(0), slices.Values(f.extents), read, func(found []use) error {
			uses = append(uses, found...)
			return nil
		}); err != nil {
			return nil, err
		}
		// After sorting, a key belongs to several devices exactly if its first and its last serial differ.
		slices.SortFunc(uses, func(a, b use) int {
			return cmp.Or(cmp.Compare(a.key, b.key), cmp.Compare(a.serial, b.serial))
		})
		for first, end := 0, 0; first < len(uses); first = end {
			for end < len(uses) && uses[end].key == uses[first].key {
				end++
			}
			for _, u := range uses[first:end] {
				repeated[u.item] = uses[first].serial != uses[end-1].serial
			}
		}
	}
	if err := unanswered.Load(); err != nil && slices.Contains(repeated, true) {
		return nil, fmt.Errorf("checking whether certificates with the same key belong to one device: %w", *err)
	}
	f.labelled.Store(!mislabelled.Load())
	return repeated, nil
}

// keyOf returns the id of a DER certificate's key, or zero if the certificate does not parse.
func keyOf(der []byte) ledger.Hash {
	cert, err := profile.Read(der)
	if err != nil {
		return ledger.Hash{}
	}
	return ledger.Sum(cert.SPKI)
}

// repeatedKey returns the result of an item whose key another device of the batch has. The detail names the key, so
// that a reader of the report can find the other devices.
func repeatedKey(it Item) Result {
	return Result{Serial: it.Serial, Code: reason.DuplicateKey, Detail: fmt.Sprintf("key %x", keyOf(it.DER))}
}

// adviseRevocation looks up the keys of the items that were refused because another device has their key. If such a
// device is published and not revoked, it names the device in the result, with the command that revokes it.
func adviseRevocation(ctx context.Context, c *client.Client, owner ledger.OrgID, items []Item, results []Result) error {
	var ids []ledger.Hash
	var refused []*Result
	for i, r := range results {
		switch r.Code {
		case reason.DuplicateKey, reason.KeyOfAnotherDevice, reason.KeyOfAnotherOwner, reason.KeyPublishedBefore:
			key := keyOf(items[i].DER)
			ids = append(ids, key, ledger.UnprovenID(owner, key))
			refused = append(refused, &results[i], &results[i])
		}
	}
	devices, err := lookUp(ctx, c, ids)
	if err != nil {
		return err
	}
	for i, d := range devices {
		if d == nil || d.Status == ledger.Revoked {
			continue
		}
		name := d.Vendor + "/" + certifiedSerial(d.Certificates[0].DER, d.Serial)
		advice := "revoke it with: quorate cert revoke --reason keyCompromise --offer revoke.offer " + name
		if d.Owner != owner {
			advice = "tell " + d.Vendor +
				", or revoke the key with this board's key file: quorate cert revoke --signer key.pem"
		}
		refused[i].Detail = fmt.Sprintf("key %x is published for %s; %s", d.KeyID, name, advice)
	}
	return nil
}
