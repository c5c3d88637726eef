package uniting

import (
	"context"
	"crypto/x509/pkix"
	"encoding/asn1"
	"encoding/binary"
	"fmt"
	"slices"
	"time"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/reason"
)

// perListing is the number of records after which list starts a new listing. A client refuses a listing that does not
// end, and a node keeps a snapshot for as long as one lasts.
const perListing = 100_000

// list calls visit for each record of a kind whose key is greater than after, in key order.
func list(ctx context.Context, r record.Reader, kind record.Kind, after []byte, visit func(record.Record) error) error {
	for seen := perListing; seen == perListing; {
		seen = 0
		for rec, err := range r.Records(ctx, kind, nil, after) {
			if err != nil {
				return err
			}
			if err := ctx.Err(); err != nil {
				return err
			}
			if err := visit(rec); err != nil {
				return err
			}
			after = rec.Key
			seen++
			if seen == perListing {
				break
			}
		}
	}
	return nil
}

// scan is like list, but decodes the records.
func scan[T any](
	ctx context.Context, r record.Reader, kind record.Kind, after []byte, visit func(key []byte, value *T) error,
) error {
	return list(ctx, r, kind, after, func(rec record.Record) error {
		value := new(T)
		if err := ledger.Decode(rec.Value, value); err != nil {
			return fmt.Errorf("reading a %q record: %w: %w", kind, record.ErrBadRecord, err)
		}
		return visit(rec.Key, value)
	})
}

// publications calls visit for each publication of an organisation after a log index, in log order. The status
// includes bulk revocations. The statuses take one byte of memory for every four log entries.
func publications(
	ctx context.Context, r record.Reader, org ledger.OrgID, after uint64,
	visit func(*record.Publication, ledger.Status) error,
) error {
	chunks := map[uint64]*ledger.Chunk{}
	err := list(ctx, r, record.KindChunk, nil, func(rec record.Record) error {
		if len(rec.Key) != 8 || len(rec.Value) != ledger.ChunkSize {
			return fmt.Errorf("%w: status chunk %x", record.ErrBadRecord, rec.Key)
		}
		chunks[binary.BigEndian.Uint64(rec.Key)] = (*ledger.Chunk)(rec.Value)
		return nil
	})
	if err != nil {
		return err
	}
	start := record.PublicationKey(after)
	return scan(ctx, r, record.KindPublication, start, func(_ []byte, p *record.Publication) error {
		// A running ledger may have published a certificate after the chunks were read.
		chunk := chunks[p.LogIndex/ledger.ChunkEntries]
		if p.Owner != org || chunk == nil || chunk.Get(p.LogIndex) == ledger.NoStatus {
			return nil
		}
		return visit(p, chunk.Get(p.LogIndex))
	})
}

// isForeign reports whether a publication is that of a foreign device, which has no certificate.
func isForeign(p *record.Publication) bool { return p.TBS == ledger.Hash{} }

// readKey returns the record of a key that another record refers to, with bulk revocations applied.
func readKey(get record.Getter, id ledger.Hash) (*record.Key, error) {
	k, err := record.ReadKey(get, id)
	if err != nil {
		return nil, err
	}
	if k == nil {
		return nil, fmt.Errorf("%w: key %x has no record", record.ErrBadRecord, id)
	}
	return k, k.ApplyBulkRevocations(get.BulkRevocations)
}

// readOperation returns the log entry of an operation, and its arguments.
func readOperation(ctx context.Context, r record.Reader, index uint64) (*ledger.OpEntry, any, error) {
	raw, err := r.Entry(ctx, index)
	if err != nil {
		return nil, nil, fmt.Errorf("reading log entry %d: %w", index, err)
	}
	return parseOperation(raw, index)
}

func parseOperation(raw []byte, index uint64) (*ledger.OpEntry, any, error) {
	e, err := ledger.ParseEntry(raw)
	if err != nil || e.Op == nil {
		return nil, nil, fmt.Errorf("%w: log entry %d is not an operation", record.ErrBadRecord, index)
	}
	_, args, err := ledger.ParseBody(e.Op.Body)
	return e.Op, args, err
}

// A cursor reads neighbouring log entries, and fetches each bundle of 256 only once.
type cursor struct {
	log     record.Reader
	size    uint64 // of the log
	number  uint64 // of the bundle in entries
	entries [][]byte
}

// operation is like readOperation.
func (c *cursor) operation(ctx context.Context, index uint64) (*ledger.OpEntry, any, error) {
	if number := index / tlog.TileWidth; c.entries == nil || number != c.number {
		tile, _ := tlog.TileAt(tlog.EntriesLevel, number, c.size)
		raw, err := c.log.Tile(ctx, tile)
		if err != nil {
			return nil, nil, fmt.Errorf("reading log entry %d: %w", index, err)
		}
		if c.entries, err = tlog.SplitBundle(raw); err != nil {
			return nil, nil, fmt.Errorf("reading log entry %d: %w", index, err)
		}
		c.number = number
	}
	return parseOperation(c.entries[index%tlog.TileWidth], index)
}

// A registry has what an organisation has registered on a ledger.
type registry struct {
	org        record.Org
	keys       map[ledger.Hash]*record.RegisteredKey // its line keys, service keys and CAs' keys, by key id
	cas        map[ledger.Hash]*record.CA            // by the SHA-256 of the CA's certificate
	namespaces map[ledger.OrgID]*record.GrantedNamespace
}

func readRegistry(ctx context.Context, r record.Reader, org ledger.OrgID) (*registry, error) {
	reg := &registry{
		keys:       map[ledger.Hash]*record.RegisteredKey{},
		cas:        map[ledger.Hash]*record.CA{},
		namespaces: map[ledger.OrgID]*record.GrantedNamespace{},
	}
	found, err := record.GetterOf(ctx, r).Into(record.KindOrg, org[:], &reg.org)
	if err != nil {
		return nil, err
	}
	if !found {
		return nil, reason.New(reason.UnknownOrganisation, "%s", org)
	}

	err = scan(ctx, r, record.KindRegistry, nil, func(_ []byte, k *record.RegisteredKey) error {
		if k.Owner == org && (k.Line != nil || k.Role == record.KeyRoleCA) {
			reg.keys[ledger.Sum(k.SPKI)] = k
		}
		return nil
	})
	if err != nil {
		return nil, err
	}

	err = scan(ctx, r, record.KindCA, nil, func(id []byte, ca *record.CA) error {
		if ca.Owner == org && len(id) == len(ledger.Hash{}) {
			reg.cas[ledger.Hash(id)] = ca
		}
		return nil
	})
	if err != nil {
		return nil, err
	}

	err = scan(ctx, r, record.KindNamespace, nil, func(id []byte, n *record.GrantedNamespace) error {
		if n.Owner == org && n.Ended == 0 && len(id) == len(ledger.OrgID{}) {
			reg.namespaces[ledger.OrgID(id)] = n
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	return reg, nil
}

// hasSuccessor reports whether a key is a line key that has neither expired nor been revoked. The key may be nil.
func (reg *registry) hasSuccessor(k *record.RegisteredKey, now time.Time) bool {
	return k != nil && k.Line != nil && !k.Line.IsService() && !k.Countersigned(&reg.org) &&
		(k.Line.Expires == 0 || ledger.MillisOf(now) < k.Line.Expires)
}

// serviceKey returns the index of the first signer that is a service key with the right to activate, or -1.
func (reg *registry) serviceKey(signers []ledger.Signer) int {
	return slices.IndexFunc(signers, func(s ledger.Signer) bool {
		k := reg.keys[s.KeyID()]
		return k != nil && k.Line != nil && k.Line.Rights&ledger.RightActivate != 0
	})
}

// caIsCopied reports whether a CA can be registered again, and could then endorse a certificate. The CA may be nil.
func (reg *registry) caIsCopied(ca *record.CA, now time.Time) bool {
	return ca != nil && ca.NotAfter >= now.Unix() && !ca.Retired() &&
		reg.keys[ca.Key] != nil && !reg.keys[ca.Key].Countersigned(&reg.org)
}

// endedCAs returns the ids of the CA keys of which no certificate is copied. Their certificates stay behind.
func (reg *registry) endedCAs(now time.Time) map[ledger.Hash]bool {
	ended := map[ledger.Hash]bool{}
	for id, k := range reg.keys {
		ended[id] = k.Role == record.KeyRoleCA
	}
	for _, ca := range reg.cas {
		if reg.caIsCopied(ca, now) {
			ended[ca.Key] = false
		}
	}
	return ended
}

// caName returns a CA's subject for messages.
func caName(ca *record.CA) string {
	var name pkix.RDNSequence
	if _, err := asn1.Unmarshal(ca.Name, &name); err != nil {
		return fmt.Sprintf("the CA with the key %x", ca.Key)
	}
	return fmt.Sprintf("the CA %q", name.String())
}
