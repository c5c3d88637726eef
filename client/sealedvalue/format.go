package sealedvalue

import (
	"bytes"
	"crypto/aes"
	"crypto/cipher"
	"crypto/hkdf"
	"crypto/hpke"
	"crypto/sha256"
	"crypto/subtle"
	"fmt"
	"slices"

	circl "github.com/cloudflare/circl/hpke"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/reason"
)

// Sizes in the ciphertext, in bytes. docs/reference/formats/sealed-values.md defines the format.
const (
	secretSize = 32
	checkSize  = 32
	wrapSize   = 1120 + secretSize + 16 // HPKE's encapsulated key, the secret and the tag
	// the content is padded to a multiple of this, which hides the length of a number
	blockSize = 256
)

const label = "quorate/sealed-value/1"

// An envelope is a value as the ledger has it. The ciphertext is a function of the other fields, the content and one
// random secret. Anybody who has the secret can therefore repeat the sender's work, and sees what each recipient gets.
type envelope struct {
	Header
	channel    ledger.Hash
	publicKeys [][]byte // of the recipients
	ciphertext []byte
}

// derive returns n bytes that depend on a value's secret.
func derive(secret []byte, purpose string, info []byte, n int) []byte {
	key, err := hkdf.Expand(sha256.New, secret, label+" "+purpose+"\n"+string(info), n)
	if err != nil {
		panic(err) // n is a small constant.
	}
	return key
}

// commit returns the commitment to a content in the envelope's context.
func (e *envelope) commit(secret, content []byte) Digest {
	return sha256.Sum256(slices.Concat(derive(secret, "salt", nil, 32), e.channel[:],
		fmt.Appendf(nil, "%s\n%d\n%s", e.Sender, len(e.Context), e.Context), content))
}

// binding returns the hash of all public fields. A ciphertext that is copied into another envelope does not decrypt,
// so nobody can make a recipient reveal the secret of another sender's value.
func (e *envelope) binding() []byte {
	text := fmt.Appendf(nil, "%s\n%x\n%s\n%x\n", label, e.channel[:], e.Sender, e.Commitment[:])
	for _, r := range e.Recipients {
		text = fmt.Appendf(text, "%s %x\n", r.Organisation, r.Key[:])
	}
	sum := sha256.Sum256(append(text, "\n"+e.Context...))
	return sum[:]
}

// aead returns the cipher of the content. Its key encrypts only one message, so the nonce is zero.
func (e *envelope) aead(secret []byte) (_ cipher.AEAD, nonce []byte, _ error) {
	block, err := aes.NewCipher(derive(secret, "content", e.binding(), 32))
	if err != nil {
		return nil, nil, err
	}
	gcm, err := cipher.NewGCM(block)
	return gcm, make([]byte, 12), err
}

// wrap encrypts the secret to one recipient. It uses CIRCL, because crypto/hpke does not accept a seed.
func (e *envelope) wrap(secret, public []byte) ([]byte, error) {
	key, err := circl.KEM_XWING.Scheme().UnmarshalBinaryPublicKey(public)
	if err != nil {
		return nil, err
	}
	sender, err := circl.NewSuite(circl.KEM_XWING, circl.KDF_HKDF_SHA256, circl.AEAD_AES256GCM).NewSender(key,
		e.binding())
	if err != nil {
		return nil, err
	}
	enc, sealer, err := sender.Setup(bytes.NewReader(derive(secret, "seed", slices.Concat(e.binding(), public), 64)))
	if err != nil {
		return nil, err
	}
	wrapped, err := sealer.Seal(secret, nil)
	if err != nil {
		return nil, err
	}
	return append(enc, wrapped...), nil
}

// encrypt returns the ciphertext: the secret's check value, a copy of the secret for each recipient, and the content.
func (e *envelope) encrypt(secret, content []byte) ([]byte, error) {
	ciphertext := derive(secret, "check", e.binding(), checkSize)
	for i, public := range e.publicKeys {
		wrapped, err := e.wrap(secret, public)
		if err != nil {
			return nil, reason.New(reason.NoEncryptionKey, "the key of %s: %v", e.Recipients[i].Organisation, err)
		}
		ciphertext = append(ciphertext, wrapped...)
	}
	gcm, nonce, err := e.aead(secret)
	if err != nil {
		return nil, err
	}
	padded := slices.Concat(content, []byte{0x80}, make([]byte, blockSize-1-len(content)%blockSize))
	return gcm.Seal(ciphertext, nonce, padded, nil), nil
}

// isSecret reports whether the sender chose this secret. A recipient cannot invent one to accuse an honest sender.
func (e *envelope) isSecret(secret []byte) bool {
	return len(secret) == secretSize && len(e.ciphertext) >= checkSize &&
		subtle.ConstantTimeCompare(derive(secret, "check", e.binding(), checkSize), e.ciphertext[:checkSize]) == 1
}

// unwrap returns the secret that recipient i finds with its private key.
func (e *envelope) unwrap(i int, key hpke.PrivateKey) ([]byte, error) {
	if start := checkSize + i*wrapSize; start+wrapSize <= len(e.ciphertext) {
		secret, err := hpke.Open(key, hpke.HKDFSHA256(), hpke.AES256GCM(), e.binding(),
			e.ciphertext[start:start+wrapSize])
		if err == nil && e.isSecret(secret) {
			return secret, nil
		}
	}
	return nil, reason.New(reason.BadSealedValue,
		"%s did not encrypt %s to the key that it names for %s; ask it for a proof of the value",
		e.Sender, e.Ref, e.Recipients[i].Organisation)
}

// decrypt returns the content, after it has checked that an honest sender would have made exactly this envelope.
func (e *envelope) decrypt(secret []byte) ([]byte, error) {
	if !e.isSecret(secret) {
		return nil, reason.New(reason.BadSealedProof, "that is not the secret of %s", e.Ref)
	}
	gcm, nonce, err := e.aead(secret)
	if err != nil {
		return nil, err
	}
	padded, err := gcm.Open(nil, nonce, e.ciphertext[min(checkSize+len(e.Recipients)*wrapSize, len(e.ciphertext)):],
		nil)
	content, ok := bytes.CutSuffix(bytes.TrimRight(padded, "\x00"), []byte{0x80})
	if err != nil || !ok || e.commit(secret, content) != e.Commitment {
		return nil, reason.New(reason.CommitmentMismatch, "the content of %s does not match its commitment", e.Ref)
	}
	honest, err := e.encrypt(secret, content)
	if err != nil {
		return nil, err
	}
	if !bytes.Equal(honest, e.ciphertext) {
		return nil, reason.New(reason.CommitmentMismatch, "%s is not correctly encrypted to all its recipients", e.Ref)
	}
	return content, nil
}
