package wire

import (
	"bytes"
	"encoding/hex"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/reason"
)

// Refused describes a rejected operation on a certificate. The embedded entry is the transaction that contained it.
type Refused struct {
	Proved
	Position uint64        `json:"position"`         // index of the operation in the transaction
	Profile  uint64        `json:"profile"`          // the requested profile
	Issuer   string        `json:"issuer,omitempty"` // SHA-256 of the CA certificate named as endorser, hex
	Rekey    *RefusedRekey `json:"rekey,omitempty"`  // set if the operation was a rekey to or from the certificate

	Code     reason.Code `json:"code"`
	Reason   string      `json:"reason"`
	Sentence string      `json:"sentence"` // what happened and what to do
}

// RefusedRekey describes a rejected rekey. The transaction contains the digest of Body, and the other fields derive
// from Body.
type RefusedRekey struct {
	Old  string `json:"old"`  // id of the device's key, hex
	New  string `json:"new"`  // SHA-256 of the certificate over the new key, hex
	Body []byte `json:"body"` // the encoded operation
}

// RekeyOf decodes the body of a rejected rekey. It returns nil unless the rekey's new certificate is der or its old key
// is the key of cert. The cert is the parsed der, or nil if der does not parse.
func RekeyOf(body, der []byte, cert *profile.Certificate) (*RefusedRekey, *ledger.Rekey) {
	_, args, err := ledger.ParseBody(body)
	if err != nil {
		return nil, nil
	}
	step, ok := args.(*ledger.Rekey)
	if !ok || !bytes.Equal(step.Certificate, der) &&
		(cert == nil || ledger.Sum(cert.SPKI) != step.Target && !bytes.Equal(cert.SPKI, step.SPKI)) {
		return nil, nil
	}
	next := ledger.Sum(step.Certificate)
	return &RefusedRekey{Old: hex.EncodeToString(step.Target[:]), New: hex.EncodeToString(next[:]), Body: body}, step
}
