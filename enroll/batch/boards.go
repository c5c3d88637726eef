package batch

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/url"
	"path/filepath"
	"slices"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/internal/durable"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/reason"
)

// A board is a device as its factory knows it: a serial, and the key with which it left the line.
type board struct {
	serial string      // a name that a Selection accepts; empty if only the ledger has named the board
	device ledger.Hash // zero if only the ledger has named the board
	query  client.KeyQuery
	issued []issuedCertificate // its certificates from a CA; query names the first
}

// An issuedCertificate is a board's certificate from a CA. A relying party that checks only CRLs accepts it even if it
// is not published, until a CRL lists it.
type issuedCertificate struct {
	der    []byte
	issuer []byte // the CA's certificate
	tbs    ledger.Hash
	// listing is set while the certificate is neither published nor listed.
	listing *ledger.CRLListing
}

// note updates c.listing from the state of the certificate.
func (c *issuedCertificate) note(state *client.KeyState) {
	c.listing = nil
	if state.Published || state.Listed {
		return
	}
	cert, err := profile.Read(c.der)
	if err != nil {
		return
	}
	authority, err := profile.ParseAuthority(c.issuer)
	if err != nil {
		return // Nobody can register that CA, so it gets no CRL from the ledger.
	}
	c.listing = ledger.CRLListingOf(cert, authority.SPKI)
}

// Boards collects the devices that a recall names, from any number of batches. It counts a device once, even if it has
// several certificates for its key.
type Boards struct {
	client *client.Client
	owner  ledger.OrgID
	only   Selection

	list       []board
	unreadable []Result
	seen       map[[2]ledger.Hash]int // from a key and a device to the index in list
	named      map[string]string      // from a selected subject to its serial on the ledger
	cas        map[string]record.CA   // by certificate
}

// NewBoards returns an empty collection of an organisation's boards, which takes only the selected ones.
func NewBoards(c *client.Client, owner ledger.OrgID, only Selection) *Boards {
	return &Boards{
		client: c,
		owner:  owner,
		only:   only,
		seen:   map[[2]ledger.Hash]int{},
		named:  map[string]string{},
		cas:    map[string]record.CA{},
	}
}

// AddFile adds the boards of a batch file.
func (b *Boards) AddFile(ctx context.Context, f *File) error {
	for _, p := range f.extents {
		s, err := f.rawSlice(p)
		if err != nil {
			return err
		}
		for _, it := range s.Items {
			if err := b.Add(ctx, it, s.Profile, s.CA); err != nil {
				return err
			}
		}
	}
	return nil
}

// AddPublished adds the boards that a batch has published, for a recall that lacks the batch's file.
func (b *Boards) AddPublished(ctx context.Context, id ledger.BatchID) error {
	keys, err := b.client.BatchKeys(ctx, id)
	if err != nil {
		return fmt.Errorf("listing the devices of batch %s: %w", id, err)
	}
	for _, key := range keys {
		b.add(board{query: client.KeyQuery{Key: key}})
	}
	return nil
}

// Add adds the board that has a certificate. issuer is the DER of its CA's certificate, or nil if it is self-issued.
// Add fails with reason.DuplicateSerial if the selection has a subject that several devices share.
func (b *Boards) Add(ctx context.Context, it Item, profileID uint64, issuer []byte) error {
	cert, err := profile.Read(it.DER)
	if err != nil {
		if b.only.take(it.Serial) { // Nobody can publish the item, so it matters only if the admins have named it.
			b.unreadable = append(b.unreadable, Result{Serial: it.Serial, Code: reason.UnreadableItem})
		}
		return nil
	}
	registration, err := b.registration(ctx, issuer)
	if err != nil {
		return err
	}
	label := cmp.Or(serialOf(cert), it.Serial)
	serial, _ := registration.Identifier.Serial(cert, registration.Key) // Without one, the label names the board.
	next := board{
		serial: cmp.Or(serial, label),
		device: ledger.Device(b.owner, ledger.DeviceSerial, serial),
		query:  client.KeyQuery{Key: ledger.Sum(cert.SPKI), Owner: b.owner},
	}
	if instance, ok := cert.Instance(); ok && profileID == uint64(profile.NF) {
		next.device = ledger.Device(b.owner, ledger.DeviceInstance, instance.String())
	}
	selected := b.only.take(label)
	if issuer != nil {
		if selected {
			if other := cmp.Or(b.named[label], next.serial); other != next.serial {
				return sharedSubject(label, other, next.serial)
			}
			b.named[label] = next.serial
		}
		byKey := b.only.take(fmt.Sprintf("%x", next.query.Key))
		bySerial := b.only.take(next.serial)
		selected = selected || byKey || bySerial
		// The serial depends on the CA's registration, which is unverified. A published certificate settles that the
		// key is this board's.
		next.query.TBS = cert.TBSHash
		next.issued = []issuedCertificate{{der: slices.Clone(it.DER), issuer: issuer, tbs: cert.TBSHash}}
	}
	if selected || b.only == nil {
		b.add(next)
	}
	return nil
}

func (b *Boards) add(next board) {
	id := [2]ledger.Hash{next.query.Key, next.device}
	i, seen := b.seen[id]
	if !seen {
		b.seen[id] = len(b.list)
		b.list = append(b.list, next)
		return
	}
	known := &b.list[i]
	for _, c := range next.issued {
		same := func(other issuedCertificate) bool { return bytes.Equal(other.der, c.der) }
		if !slices.ContainsFunc(known.issued, same) {
			known.issued = append(known.issued, c)
		}
		known.query.TBS = known.issued[0].tbs
	}
}

func (b *Boards) registration(ctx context.Context, issuer []byte) (record.CA, error) {
	registration, known := b.cas[string(issuer)]
	if known {
		return registration, nil
	}
	err := b.client.Retry(ctx, func() (err error) {
		registration, err = (&slice{CA: issuer}).registration(ctx, b.client)
		if errors.Is(err, client.ErrNoNode) {
			registration, err = verifiedRegistration(ctx, b.client, issuer)
		}
		return err
	})
	if err != nil {
		return registration, err
	}
	b.cas[string(issuer)] = registration
	return registration, nil
}

// verifiedRegistration returns a registration of a CA that its admins have signed, or the zero record if the nodes show
// none. It may ask an announced node, which must not be able to invent the serials by which a recall selects boards.
func verifiedRegistration(ctx context.Context, c *client.Client, issuer []byte) (record.CA, error) {
	all, err := c.Registry().Authorities(ctx)
	if err != nil {
		return record.CA{}, err
	}
	for _, a := range all {
		if a.ID == ledger.Sum(issuer) {
			return a.CA, nil
		}
	}
	return record.CA{}, nil
}

// RemovedPath returns the file in dir in which [KeepRemoved] keeps the certificate of a board.
func RemovedPath(dir string, it Item) string {
	key := keyOf(it.DER)
	return filepath.Join(dir, fmt.Sprintf("%.100s-%x.pem", url.QueryEscape(it.Serial), key[:8]))
}

// KeepRemoved saves the certificate of a board that leaves a batch or a station. The board can still publish a
// CA-issued certificate itself, so the admins need the file to revoke its key.
func KeepRemoved(dir string, it Item) error {
	if err := durable.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	return durable.WriteFile(RemovedPath(dir, it), ca.EncodeCertificate(it.DER), 0o644)
}
