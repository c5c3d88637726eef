// Package crl produces certificate revocation lists (RFC 5280 section 5) for a CA that is registered on the ledger.
//
// A [Source] reads the CA's revoked and suspended certificates from a verified mirror of the ledger, as a [State]. A
// [Signer] turns a State into CRLs, one for each shard of a [Layout]. [NewHandler] serves them over HTTP.
//
// A CRL is dated by the ledger's cosignatures and never by the local clock. While the nodes are unreachable the last
// CRL stays as it is and eventually expires, so old knowledge never looks new.
//
// The package also reads the CRLs of other CA software; see read.go.
package crl

import (
	"crypto"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"errors"
	"fmt"
	"math/big"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/reason"
)

// Backdate is how long a CRL's thisUpdate lies before the time of its [State]. OpenSSL allows no tolerance, so a
// verifier with a slow clock would otherwise refuse every new CRL.
const Backdate = 5 * time.Minute

// DefaultLifetime is the default time from a CRL's State to its nextUpdate.
const DefaultLifetime = 24 * time.Hour

// MaxLifetime is the longest time from a CRL's State to its nextUpdate.
const MaxLifetime = 30 * 24 * time.Hour

// MaxShards is the largest number of shards in a Layout.
const MaxShards = 4096

// A Layout divides a CA's certificates among CRLs. Certificates name their CRL, so a layout must not change while any
// of them is valid. The zero Layout is one complete CRL without an issuing distribution point.
type Layout struct {
	// BaseURL is the plain HTTP URL of the directory that holds the CRLs. Shard n is at BaseURL/n.crl.
	BaseURL string
	// Shards is the number of CRLs, at most MaxShards. Zero means one.
	Shards int
}

// Check reports whether the layout is valid.
func (l Layout) Check() error {
	if l.Shards < 0 || l.Shards > MaxShards {
		return fmt.Errorf("the number of CRL shards is %d; it must be from 1 to %d", l.Shards, MaxShards)
	}
	if l.BaseURL == "" {
		if l.Shards > 1 {
			return errors.New("sharded CRLs need a base URL")
		}
		return nil
	}
	u, err := url.Parse(l.BaseURL)
	if err != nil || u.Scheme != "http" || u.Host == "" || u.RawQuery != "" || u.String() != l.BaseURL {
		return fmt.Errorf("the CRL base URL %q must have the form http://host/path", l.BaseURL)
	}
	return nil
}

// Count returns the number of shards.
func (l Layout) Count() int { return max(l.Shards, 1) }

// Shard returns the shard of a certificate: its serial number modulo the number of shards.
func (l Layout) Shard(serial *big.Int) int {
	return int(new(big.Int).Mod(serial, big.NewInt(int64(l.Count()))).Int64())
}

// URL returns the distribution point of a shard.
func (l Layout) URL(shard int) string {
	return strings.TrimRight(l.BaseURL, "/") + "/" + FileName(shard)
}

// FileName returns the last path element of a shard's URL.
func FileName(shard int) string { return strconv.Itoa(shard) + ".crl" }

// An Entry is a revoked or suspended certificate.
type Entry struct {
	Index    uint64 // log index of its publication, or of its status in advance if it is unpublished
	Serial   *big.Int
	NotAfter time.Time
	Since    time.Time // block time of the revocation or suspension
	Reason   int       // CRLReason of RFC 5280 section 5.3.1; certificateHold (6) if it is suspended
	// InvalidSince is the invalidity date of RFC 5280 section 5.3.2. Only an imported entry can have one.
	InvalidSince time.Time
}

// Imported is what a CA's CRLs have beyond the ledger: the revocations of certificates from before the CA moved to
// Quorate. It must not be modified.
type Imported struct {
	Entries []Entry // An entry without NotAfter stays listed for ever.
	// Number is added to the CRL number. It is at least the last number before the move, and grows with each change.
	Number *big.Int
}

// MaxImportedNumber returns the largest number of a CRL from before the move. The rest of the 20 octets that RFC 5280
// section 5.2.3 allows is the room for the numbers that follow it.
func MaxImportedNumber() *big.Int {
	return new(big.Int).Lsh(big.NewInt(1<<19-1), 140)
}

// LedgerNumbers returns a bound on what a ledger's time and size contribute to a CRL number, for some centuries.
func LedgerNumbers() *big.Int { return new(big.Int).Lsh(big.NewInt(1), 132) }

// A State is what the ledger proved about a CA's certificates at one time. It must not be modified.
type State struct {
	Size      uint64    // number of log entries that were read
	BlockTime uint64    // of the last block that was read, in Unix milliseconds, plus what clock resets took back
	AsOf      time.Time // when a quorum attested that the log had this size
	Entries   []Entry   // in order of Index
	Imported  *Imported // may be nil
}

// number returns the CRL number. It grows with the log and with time, so it needs no counter: a restarted process,
// a second instance and the offline command all continue the same sequence. The block's time comes first, because a
// restore makes the log shorter. The number has at most 20 octets (RFC 5280, section 5.2.3).
func (s *State) number() *big.Int {
	n := new(big.Int).SetUint64(s.BlockTime)
	n.Lsh(n, 48).Add(n, new(big.Int).SetUint64(s.Size))
	return n.Lsh(n, 40).Add(n, big.NewInt(s.AsOf.Unix()))
}

// SignerConfig configures a Signer.
type SignerConfig struct {
	CA     *x509.Certificate // must have the key usage cRLSign and a subject key identifier
	Key    crypto.Signer     // the CA's key
	Layout Layout
	// Lifetime is the time from State.AsOf to nextUpdate, at most MaxLifetime. Zero means DefaultLifetime.
	Lifetime time.Duration
}

// A Signer signs the CRLs of one CA. It is safe for concurrent use.
type Signer struct{ cfg SignerConfig }

// NewSigner returns a Signer. If the CA cannot sign CRLs with the key, the error has the code reason.CANotUsable.
func NewSigner(cfg SignerConfig) (*Signer, error) {
	if err := cfg.Layout.Check(); err != nil {
		return nil, err
	}
	if cfg.Lifetime == 0 {
		cfg.Lifetime = DefaultLifetime
	}
	if cfg.Lifetime < time.Second || cfg.Lifetime > MaxLifetime {
		return nil, fmt.Errorf("the CRL lifetime is %v; it must be from 1s to %v", cfg.Lifetime, MaxLifetime)
	}
	public, ok := cfg.Key.Public().(interface{ Equal(crypto.PublicKey) bool })
	switch {
	case !ok || !public.Equal(cfg.CA.PublicKey):
		return nil, reason.New(reason.CANotUsable, "the key does not belong to %q", cfg.CA.Subject)
	case cfg.CA.KeyUsage&x509.KeyUsageCRLSign == 0:
		return nil, reason.New(reason.CANotUsable, "%q lacks the key usage cRLSign", cfg.CA.Subject)
	case len(cfg.CA.SubjectKeyId) == 0:
		return nil, reason.New(reason.CANotUsable, "%q lacks a subject key identifier", cfg.CA.Subject)
	}
	return &Signer{cfg}, nil
}

// Sign returns the DER of one shard's CRL. Its thisUpdate is Backdate before state.AsOf. An expired certificate stays
// listed for one more lifetime, because RFC 5280 section 3.3 wants it on one CRL that is issued after its expiry.
//
// No revocation date is later than thisUpdate, because Java accepts a certificate until that date. A new entry's date
// therefore grows from one CRL to the next, until it has reached the true one.
func (s *Signer) Sign(state *State, shard int) ([]byte, error) {
	layout := s.cfg.Layout
	if shard < 0 || shard >= layout.Count() {
		return nil, fmt.Errorf("there is no CRL shard %d among %d", shard, layout.Count())
	}
	list := &x509.RevocationList{
		Number:     state.number(),
		ThisUpdate: state.AsOf.Add(-Backdate),
		NextUpdate: state.AsOf.Add(s.cfg.Lifetime),
	}
	place := map[string]int{} // of each serial number in the list
	add := func(e Entry) {
		expired := !e.NotAfter.IsZero() && e.NotAfter.Add(s.cfg.Lifetime).Before(list.ThisUpdate)
		if layout.Shard(e.Serial) != shard || expired {
			return
		}
		if e.Since.After(list.ThisUpdate) {
			e.Since = list.ThisUpdate
		}
		// A revocation during uniting is imported too. The ledger may have only a suspension.
		if i, listed := place[e.Serial.String()]; listed {
			list.RevokedCertificateEntries[i] = e.encode()
			return
		}
		place[e.Serial.String()] = len(list.RevokedCertificateEntries)
		list.RevokedCertificateEntries = append(list.RevokedCertificateEntries, e.encode())
	}
	for _, e := range state.Entries {
		add(e)
	}
	if imported := state.Imported; imported != nil {
		list.Number.Add(list.Number, imported.Number)
		for _, e := range imported.Entries {
			add(e)
		}
	}
	if layout.BaseURL != "" {
		point, err := issuingDistributionPoint(layout.URL(shard))
		if err != nil {
			return nil, fmt.Errorf("encoding the distribution point of CRL %d: %w", shard, err)
		}
		list.ExtraExtensions = []pkix.Extension{point}
	}
	der, err := ca.CreateRevocationList(rand.Reader, list, s.cfg.CA, s.cfg.Key)
	if err != nil {
		return nil, fmt.Errorf("signing CRL %d: %w", shard, err)
	}
	return der, nil
}

func (e Entry) encode() x509.RevocationListEntry {
	out := x509.RevocationListEntry{SerialNumber: e.Serial, RevocationTime: e.Since, ReasonCode: e.Reason}
	if e.InvalidSince.IsZero() {
		return out
	}
	if date, err := asn1.MarshalWithParams(e.InvalidSince.UTC(), "generalized"); err == nil {
		out.ExtraExtensions = []pkix.Extension{{Id: asn1.ObjectIdentifier{2, 5, 29, 24}, Value: date}}
	}
	return out
}

// issuingDistributionPoint returns the extension of RFC 5280 section 5.2.5. It limits a CRL to the end-entity
// certificates that name the URL, so that nobody can pass one shard off as another.
func issuingDistributionPoint(url string) (pkix.Extension, error) {
	type name struct {
		FullName []asn1.RawValue `asn1:"tag:0"`
	}
	const tagURI = 6
	value, err := asn1.Marshal(struct {
		Name          name `asn1:"tag:0"`
		OnlyUserCerts bool `asn1:"tag:1"`
	}{name{[]asn1.RawValue{{Class: asn1.ClassContextSpecific, Tag: tagURI, Bytes: []byte(url)}}}, true})
	return pkix.Extension{Id: asn1.ObjectIdentifier{2, 5, 29, 28}, Critical: true, Value: value}, err
}
