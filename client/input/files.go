package input

import (
	"crypto"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/ca/keystore"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/verify"
)

// ReadPolicy reads a trust policy file and checks that it can be used now.
func ReadPolicy(path string) (*tlog.Policy, error) {
	p, err := ParsePolicyFile(path)
	if err != nil {
		return nil, err
	}
	if _, err := verify.NewTrust(p, time.Now()); err != nil {
		return nil, fmt.Errorf("policy %s: %w", path, err)
	}
	return p, nil
}

// ParsePolicyFile reads a trust policy file, which may have expired.
func ParsePolicyFile(path string) (*tlog.Policy, error) {
	data, err := ReadSmall(path, tlog.MaxPolicy)
	if err != nil {
		return nil, fmt.Errorf("policy: %w", err)
	}
	p, err := tlog.ParsePolicy(data)
	if err != nil {
		return nil, Usage(fmt.Errorf("policy %s: %w", path, err))
	}
	return p, nil
}

// ReadSmall reads a file that the user named. It fails if the file is larger than limit bytes.
func ReadSmall(path string, limit int64) ([]byte, error) {
	info, err := os.Stat(path)
	if err != nil {
		return nil, Usage(err)
	}
	if info.Size() > limit {
		return nil, Usage(fmt.Errorf("%s is too large: %d bytes, and the limit is %d", path, info.Size(), limit))
	}
	data, err := os.ReadFile(path)
	if err != nil {
		return nil, Usage(err)
	}
	return data, nil
}

// ReadCertificate reads one DER certificate or one PEM chain from a file, and returns the first certificate in DER.
func ReadCertificate(path string) ([]byte, error) {
	der, err := ca.ReadCertificate(path)
	if err != nil {
		return nil, Usage(err)
	}
	return der, nil
}

// ImportCertificate is like ReadCertificate, but also reads the formats of [ca.DecodeCertificate]. It is only for
// commands that take in an organisation's own certificates.
func ImportCertificate(path string) ([]byte, error) {
	der, err := ca.ImportCertificate(path)
	if err != nil {
		return nil, Usage(err)
	}
	return der, nil
}

// ReadSigners opens several keys with [ReadSigner]. It rejects a key that is given twice.
func ReadSigners(paths []string) (out []ledger.Signer, err error) {
	if len(paths) > ledger.MaxSigners {
		return nil, Usage(fmt.Errorf("%d signing keys were given, and the limit is %d", len(paths), ledger.MaxSigners))
	}
	for _, p := range paths {
		s, _, err := ReadSigner(p)
		if err != nil {
			return nil, err
		}
		if slices.ContainsFunc(out, func(o ledger.Signer) bool { return o.KeyID() == s.KeyID() }) {
			return nil, Usage(fmt.Errorf("%s: the same key was given twice", keystore.Redact(p)))
		}
		out = append(out, s)
	}
	return out, nil
}

// ReadSigner opens the key that a file path or a KMS URI names, and returns it with its SubjectPublicKeyInfo.
func ReadSigner(name string) (ledger.Signer, []byte, error) {
	key, err := keystore.Open(name)
	if err != nil {
		return nil, nil, Usage(err)
	}
	return SignerOf(key)
}

// SignerOf returns a key as a ledger signer, with its SubjectPublicKeyInfo. An unsupported key is a usage error.
func SignerOf(key crypto.Signer) (ledger.Signer, []byte, error) {
	spki, err := ca.SPKI(key.Public())
	if err != nil {
		return nil, nil, Usage(err)
	}
	s, err := ledger.NewSigner(key, spki)
	if err != nil {
		return nil, nil, Usage(err)
	}
	return s, spki, nil
}

// MaxProofFile is the size limit of a tlog-proof file, in bytes.
const MaxProofFile = 256 << 10
