package bootstrap

import (
	"bytes"
	"crypto"
	"crypto/rand"
	"crypto/x509"
	_ "embed"
	"encoding/pem"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/ca/keystore"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ocsp"
)

// ResponderKeys returns the OCSP responder key of each member, from the consortium's directory. It picks a member's
// next key if the member set names that one, and its current key otherwise.
func ResponderKeys(dir string, members []ledger.Member) (keys []crypto.Signer, err error) {
	for _, m := range members {
		now, next := KeyFiles(filepath.Join(dir, "orgs", m.Name), ledger.KeyResponder)
		key, err := keystore.Open(next)
		if err != nil && !errors.Is(err, os.ErrNotExist) {
			return nil, err
		}
		if err == nil {
			spki, err := ca.SPKI(key.Public())
			if err != nil {
				return nil, err
			}
			if bytes.Equal(spki, m.Keys[ledger.KeyResponder]) {
				keys = append(keys, key)
				continue
			}
		}
		if key, err = keystore.Open(now); err != nil {
			return nil, err
		}
		keys = append(keys, key)
	}
	return keys, nil
}

// RenewResponders replaces the file of responder certificates if a certificate is missing, has the wrong key or expires
// soon. The file has one certificate for each member, in the given order. Clients that pinned the old certificates must
// fetch the new ones.
func RenewResponders(dir string, members []string, keys []crypto.Signer, now time.Time) error {
	path := filepath.Join(dir, ResponderName)
	// An unreadable file is replaced too, because it can be rebuilt from the keys.
	ders, err := ReadResponders(path)
	if err == nil && len(ders) == len(keys) &&
		!slices.ContainsFunc(ders, func(der []byte) bool { return endsSoon(der, now) }) {
		same := true
		for i, der := range ders {
			same = same && isOver(der, keys[i])
		}
		if same {
			return nil
		}
	}
	var out []byte
	for i, m := range members {
		der, err := ResponderCertificate(keys[i], m, now)
		if err != nil {
			return err
		}
		out = append(out, ca.EncodeCertificate(der)...)
	}
	return ReplaceFile(path, out)
}

func endsSoon(der []byte, now time.Time) bool {
	c, err := x509.ParseCertificate(der)
	return err != nil || !c.NotAfter.After(now.Add(ResponderRenew))
}

func isOver(der []byte, key crypto.Signer) bool {
	c, err := x509.ParseCertificate(der)
	if err != nil {
		return false
	}
	spki, err := ca.SPKI(key.Public())
	return err == nil && bytes.Equal(c.RawSubjectPublicKeyInfo, spki)
}

// ResponderCertificate returns a self-signed OCSP responder certificate in DER that is valid for 7 days.
func ResponderCertificate(key crypto.Signer, member string, now time.Time) ([]byte, error) {
	return ocsp.SelfSignedResponder(key, member+" OCSP responder", now.Add(-time.Hour),
		now.Add(responderLifetime), rand.Reader)
}

// ReadResponders returns the DER certificates of a PEM file. It fails if the file contains anything else.
func ReadResponders(path string) (ders [][]byte, err error) {
	data, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	var again []byte
	for rest := data; ; {
		block, more := pem.Decode(rest)
		if block == nil {
			break
		}
		ders, rest = append(ders, block.Bytes), more
		again = append(again, ca.EncodeCertificate(block.Bytes)...)
	}
	if len(ders) == 0 || !bytes.Equal(again, data) {
		return nil, errors.New("the file must contain only PEM certificates")
	}
	return ders, nil
}
