// Package esim uses a P-256 key on a SIM or eSIM through the GSMA IoT SAFE applet (GSMA IoT.05). The card generates the
// key and signs with it. Nothing here exports, imports or replaces a private key.
//
// The card may be behind a modem, in a PC/SC reader, or a software card in a file. See [Open]. The package has met no
// real SIM. Its tests use models of the cards and modems that other projects have reported.
//
// A card has as few as three logical channels, and frees a forgotten one only when it restarts. So each operation opens
// its own channel and closes it before it returns. A key holds nothing in between, and needs no Close.
//
// IoT SAFE has no PIN and no prompt: any program that can send commands to the card can sign.
package esim

import (
	"bytes"
	"crypto"
	"crypto/ecdsa"
	"crypto/sha256"
	"encoding/asn1"
	"errors"
	"fmt"
	"io"
	"math/big"
	"sync"

	"github.com/quorate-pki/quorate/reason"
)

// options select an applet and a key on a card.
type options struct {
	aid         []byte // the applet's id, or a prefix of it
	keyID       []byte // the private key's id
	publicKeyID []byte // the public key's id, or nil if it is unknown
}

const defaultAID = "\xa0\x00\x00\x05\x59\x00\x10"

func defaultOptions() options { return options{aid: []byte(defaultAID), keyID: []byte{1}} }

// A key is a private key on a card. It is safe for concurrent use.
type key struct {
	options
	connect func() (transport, error)
	public  *ecdsa.PublicKey

	mu sync.Mutex // held during a session
}

// withSession connects to the card, calls use, and closes the channel and the connection.
func (k *key) withSession(use func(*session) error) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	t, err := k.connect()
	if err != nil {
		return unreachable(err)
	}
	defer t.Close()
	s, err := openSession(t, k.aid)
	if err != nil {
		return unreachable(err)
	}
	// A channel that stays open does not undo what the card has done, so the result counts either way.
	defer s.close()
	return use(s)
}

func unreachable(cause error) error { return reason.New(reason.CardUnreachable, "%v", cause) }

// failure gives a reason code to an error from a command that uses the key.
func (k *key) failure(cause error) error {
	_, byCard := errors.AsType[status](cause)
	if byCard || errors.Is(cause, errMalformed) {
		return reason.New(reason.CardKeyUnusable, "key %X: %v", k.keyID, cause)
	}
	return unreachable(cause)
}

// load sets the public key. If the slot is empty and mayGenerate is set, it first generates the key, and reports that.
func (k *key) load(mayGenerate bool) (generated bool, err error) {
	err = k.withSession(func(s *session) error {
		public, err := k.findPublic(s)
		if err == nil {
			k.public = public
			return nil
		}
		// A card refuses an empty slot with the same status as a key that is locked or busy. Generating would destroy
		// such a key, so the card must also say that the slot is empty.
		if !refused(err) || !k.isEmpty(s) {
			return k.failure(err)
		}
		if err := k.checkNoPublicKey(s); err != nil {
			return err
		}
		if !mayGenerate {
			return reason.New(reason.CardHasNoKey, "the slot of key %X is empty", k.keyID)
		}
		// Not every card returns the public key here, so the response is not used.
		if _, err := s.applet(insGenerateKeyPair, 0, 0, tlv(tagPrivateKeyID, k.keyID...)); err != nil {
			return k.failure(fmt.Errorf("generating the key: %w", err))
		}
		generated = true
		k.public, err = k.findPublic(s)
		if err != nil {
			return k.failure(err)
		}
		return nil
	})
	return generated, err
}

// isEmpty reports whether the card states that the private key's slot is empty. Any other answer, or none, means no.
func (k *key) isEmpty(s *session) bool {
	response, err := s.repeatable(func() ([]byte, error) {
		return s.applet(insGetData, tagPrivateKeyInfo, 0, tlv(tagPrivateKeyID, k.keyID...))
	})
	if err != nil {
		return false
	}
	info := find(response, tagPrivateKeyInfo)
	if !bytes.Equal(find(info, tagPrivateKeyID), k.keyID) {
		return false
	}
	return bytes.Equal(find(info, tagObjectState), []byte{stateEmpty})
}

// checkNoPublicKey fails if the slot's public key can be read. IoT SAFE reports an empty slot and a deactivated key
// alike, so that is the only sign of such a key.
func (k *key) checkNoPublicKey(s *session) error {
	id := k.publicKeyID
	if id == nil {
		id = k.keyID
	}
	_, err := readPublic(s, id)
	if err == nil {
		return reason.New(reason.CardKeyUnusable, "key %X may be deactivated, because the card has the public key %X; if that belongs to another slot, name this slot's with ?public-key=HEX", k.keyID, id)
	}
	_, byCard := errors.AsType[status](err)
	if byCard || errors.Is(err, errNoPoint) {
		return nil
	}
	return k.failure(err)
}

// Public implements crypto.Signer.
func (k *key) Public() crypto.PublicKey { return k.public }

// Sign signs a SHA-256 digest. It returns an ASN.1 DER signature, as ecdsa.PrivateKey does.
func (k *key) Sign(_ io.Reader, digest []byte, opts crypto.SignerOpts) ([]byte, error) {
	if opts == nil || opts.HashFunc() != crypto.SHA256 || len(digest) != sha256.Size {
		return nil, errors.New("the card signs only SHA-256 digests")
	}
	var sig signature
	err := k.withSession(func(s *session) (err error) {
		sig, err = k.sign(s, digest)
		if err != nil {
			return k.failure(err)
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	if !ecdsa.Verify(k.public, digest, sig.R, sig.S) {
		return nil, reason.New(reason.CardKeyUnusable, "the signature by key %X does not match the public key", k.keyID)
	}
	return asn1.Marshal(sig)
}

// A signature is an ECDSA signature, in the form that package asn1 encodes.
type signature struct{ R, S *big.Int }

func (k *key) sign(s *session, digest []byte) (signature, error) {
	response, err := s.repeatable(func() ([]byte, error) {
		// Some applets end the signing session with its last block, and then refuse this command. Others need it.
		defer s.applet(insSignInit, sessionClose, signingSession)
		_, err := s.applet(insSignInit, sessionOpen, signingSession,
			tlv(tagPrivateKeyID, k.keyID...),
			tlv(tagMode, modePadAndSign),
			tlv(tagHashAlgorithm, 0, hashSHA256),
			tlv(tagSignatureAlgorithm, algorithmECDSA))
		if err != nil {
			return nil, err
		}
		return s.applet(insSignUpdate, lastBlock, signingSession, tlv(tagDigest, digest...))
	})
	if err != nil {
		return signature{}, fmt.Errorf("signing: %w", err)
	}
	return parseSignature(response)
}

// parseSignature reads the response to a signing command. The specification asks for r and s with 32 bytes each, but
// some applets send DER. Applets also differ in whether the length takes one byte or two.
func parseSignature(response []byte) (signature, error) {
	if len(response) > 2 && (response[1] == 0 || response[1] == 0x81) {
		response = append([]byte{response[0]}, response[2:]...)
	}
	value := find(response, tagSignature)
	if len(value) == 64 {
		return signature{new(big.Int).SetBytes(value[:32]), new(big.Int).SetBytes(value[32:])}, nil
	}
	var sig signature
	rest, err := asn1.Unmarshal(value, &sig)
	if err != nil || len(rest) > 0 {
		return signature{}, fmt.Errorf("%w: it holds no ECDSA signature", errMalformed)
	}
	return sig, nil
}
