package record

import (
	"bytes"
	"crypto"
	"crypto/sha1"
	"crypto/sha256"
	"crypto/sha512"

	"github.com/quorate-pki/quorate/ledger"
)

// A CertID maps an OCSP CertID to a publication, so that a responder finds a certificate with one read.
//
// A certificate has one CertID for each hash algorithm. Most serial numbers are random, so one record under [SerialKey]
// serves all three. A certificate whose serial number is short or already in use has three records under [CertIDKey].
type CertID struct {
	LogIndex uint64 `cbor:"1,keyasint"` // log index of the publication
	// Digests is set only under SerialKey. For each algorithm in order, it has the first 20 bytes of the hash in
	// CertIDKey.
	Digests []byte `cbor:"2,keyasint,omitempty"`
}

const (
	// certIDDigestSize must resist collisions and not only second preimages, because one party can choose both
	// certificates.
	certIDDigestSize = 20
	// minRandomSerial is the length in bytes below which a serial number is probably a counter or a constant, which
	// many issuers share.
	minRandomSerial = 8
)

// SerialKey returns the key of the CertID for the first certificate with a long serial number. The key is the
// SHA-256 of the serial number's content octets.
func SerialKey(serial []byte) []byte {
	h := sha256.Sum256(serial)
	return h[:]
}

// CertIDKey returns the key of the CertID for a certificate whose serial number is short or already in use. The
// key is alg || SHA-256(nameHash || keyHash || serial), where alg is a number from [CertIDAlgorithms] and serial is the
// content octets.
func CertIDKey(alg uint8, nameHash, keyHash, serial []byte) []byte {
	h := hashCertID(nameHash, keyHash, serial)
	return append([]byte{alg}, h[:]...)
}

func hashCertID(nameHash, keyHash, serial []byte) ledger.Hash {
	var space [128]byte // avoids an allocation
	return sha256.Sum256(append(append(append(space[:0], nameHash...), keyHash...), serial...))
}

// CertIDAlgorithms returns the hash functions that an OCSP CertID may use (RFC 6960 section 4.1.1), by their numbers in
// [CertIDKey].
func CertIDAlgorithms() map[uint8]crypto.Hash {
	return map[uint8]crypto.Hash{1: crypto.SHA1, 2: crypto.SHA256, 3: crypto.SHA384}
}

// hashCertIDs returns the hashes of a certificate's CertIDs, in the order of CertIDAlgorithms.
func hashCertIDs(name, keyBits, serial []byte) [3]ledger.Hash {
	name1 := sha1.Sum(name)
	key1 := sha1.Sum(keyBits)
	name256 := sha256.Sum256(name)
	key256 := sha256.Sum256(keyBits)
	name384 := sha512.Sum384(name)
	key384 := sha512.Sum384(keyBits)
	return [3]ledger.Hash{
		hashCertID(name1[:], key1[:], serial),
		hashCertID(name256[:], key256[:], serial),
		hashCertID(name384[:], key384[:], serial),
	}
}

// NewCertIDs returns the records of the kind KindCertID that index the certificate at a log index. name is its
// issuer's Name in DER, keyBits is the content of the issuer key's BIT STRING, and serial is the content octets.
func NewCertIDs(get Getter, name, keyBits, serial []byte, index uint64) ([]Record, error) {
	hashes := hashCertIDs(name, keyBits, serial)
	r := CertID{LogIndex: index}
	if len(serial) >= minRandomSerial {
		key := SerialKey(serial)
		taken, err := get(KindCertID, key)
		if err != nil {
			return nil, err
		}
		if taken == nil {
			r.Digests = make([]byte, 0, len(hashes)*certIDDigestSize)
			for _, h := range hashes {
				r.Digests = append(r.Digests, h[:certIDDigestSize]...)
			}
			return []Record{{Key: key, Value: r.Encode()}}, nil
		}
	}
	var records []Record
	for i, h := range hashes {
		records = append(records, Record{Key: append([]byte{uint8(i + 1)}, h[:]...), Value: r.Encode()})
	}
	return records, nil
}

// FindCertID returns the log index of the publication that matches an OCSP CertID, and false if there is none. alg is a
// number from [CertIDAlgorithms]. It reads one record, or two if an earlier certificate has the same long serial
// number.
func FindCertID(get Getter, alg uint8, nameHash, keyHash, serial []byte) (index uint64, found bool, err error) {
	var r CertID
	if len(serial) >= minRandomSerial {
		found, err := get.Into(KindCertID, SerialKey(serial), &r)
		if err != nil {
			return 0, false, err
		}
		if !found {
			return 0, false, nil // a CertIDKey record exists only if the SerialKey record does
		}
		if r.matches(alg, hashCertID(nameHash, keyHash, serial)) {
			return r.LogIndex, true, nil
		}
	}
	found, err = get.Into(KindCertID, CertIDKey(alg, nameHash, keyHash, serial), &r)
	if err != nil {
		return 0, false, err
	}
	if !found {
		return 0, false, nil
	}
	return r.LogIndex, true, nil
}

// matches reports whether the record's digest for an algorithm is that of the CertID with the hash h.
func (c *CertID) matches(alg uint8, h ledger.Hash) bool {
	end := int(alg) * certIDDigestSize
	return alg > 0 && end <= len(c.Digests) && bytes.Equal(c.Digests[end-certIDDigestSize:end], h[:certIDDigestSize])
}
