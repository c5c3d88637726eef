package gateway

import (
	"crypto/x509/pkix"
	"encoding/asn1"
	"encoding/binary"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/client/mirror"
	"github.com/quorate-pki/quorate/ledger"
)

// hookName names the gateway's records in the mirror.
const hookName = "gateway"

// The gateway's own records in the view.
const (
	keyCA     = 'c' // SHA-256 of a registered CA certificate -> short name of its owner
	keyIssuer = 'i' // SHA-256 of a registered CA certificate -> its issuerID
	keyName   = 'n' // hash of an IKE identity, then SHA-256 of a certificate that has it -> notAfter in Unix seconds
)

// index keeps the registered CAs, and the IKE identities of the certificates that CAs issued.
func index(tx *mirror.Tx, e *mirror.Entry) error {
	if ca, ok := e.Args.(*ledger.CA); ok {
		owner, err := tx.Organisation(ca.Owner)
		if err != nil {
			return err
		}
		authority, err := profile.ParseAuthority(ca.Certificate)
		if err != nil {
			return err
		}
		err = tx.Set(issuerKey(ledger.Sum(ca.Certificate)), issuerID(authority.Subject, authority.KeyID()))
		if err != nil {
			return err
		}
		return tx.Set(caKey(ca.Certificate), []byte(owner))
	}
	c := e.Certificate
	if c == nil || !c.Issued() {
		return nil
	}
	hash := ledger.Sum(c.Raw)
	notAfter := binary.BigEndian.AppendUint64(nil, uint64(c.NotAfter))
	for _, identity := range slices.Concat([]string{subjectIdentity(c.Subject)}, c.DNSNames, c.Addresses()) {
		if err := tx.SetUntil(append(nameKey(identity), hash[:]...), notAfter, c.NotAfter); err != nil {
			return err
		}
	}
	return nil
}

func caKey(der []byte) []byte {
	hash := ledger.Sum(der)
	return append([]byte{keyCA}, hash[:]...)
}

func issuerKey(ca ledger.Hash) []byte { return append([]byte{keyIssuer}, ca[:]...) }

// attributeType matches the type of an attribute in a distinguished name as strongSwan prints it.
var attributeType = regexp.MustCompile(`(^|, )[^,=]+=`)

// nameKey returns the prefix of the records of an IKE identity: a DNS name, an IP address, or a distinguished name as
// strongSwan prints it. It drops the attributes' types, because their spelling differs between versions of strongSwan.
// It ignores case as strongSwan does, or a peer could pass for another whose subject differs from its own only in case.
func nameKey(identity string) []byte {
	hash := ledger.Sum([]byte(strings.ToLower(attributeType.ReplaceAllString(identity, "$1="))))
	return append([]byte{keyName}, hash[:16]...)
}

// subjectIdentity prints a DER name as strongSwan does, except for the attributes' types. It returns "" for a name that
// it cannot read.
func subjectIdentity(der []byte) string {
	var name pkix.RDNSequence
	if _, err := asn1.Unmarshal(der, &name); err != nil {
		return ""
	}
	var parts []string
	for _, set := range name {
		for _, attribute := range set {
			value := fmt.Append(nil, attribute.Value)
			for i, b := range value {
				if b < ' ' || b > '~' {
					value[i] = '?'
				}
			}
			parts = append(parts, "T="+string(value))
		}
	}
	return strings.Join(parts, ", ")
}

// certificatesNamed returns the CA-issued certificates that have an IKE identity and that expire after a time.
func certificatesNamed(s *mirror.State, identity string, after time.Time) (out []*mirror.Certificate, err error) {
	prefix := nameKey(identity)
	for r, err := range s.Scan(hookName, prefix) {
		if err != nil {
			return nil, err
		}
		if int64(binary.BigEndian.Uint64(r.Value)) < after.Unix() {
			continue
		}
		c, err := s.Lookup(ledger.Hash(r.Key[len(prefix):]))
		if err != nil {
			return nil, err
		}
		if c != nil { // The view may have dropped it before its names.
			out = append(out, c)
		}
	}
	return out, nil
}
