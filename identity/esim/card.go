// Package esim uses a key on a SIM or eSIM through the GSMA IoT SAFE applet (GSMA IoT.05). The card generates the key
// and signs with it. No command exports or imports a private key.
//
// The card may be behind a modem, in a PC/SC reader, or a software card in a file. See [Open].
//
// IoT SAFE has no PIN and no prompt: any program that can send commands to the card can sign.
package esim

import (
	"bytes"
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/sha256"
	"encoding/asn1"
	"errors"
	"fmt"
	"io"
	"math/big"
	"slices"
	"sync"
)

// ErrNoKey reports that the card has no key with the configured id.
var ErrNoKey = errors.New("the card has no key yet")

// A Transport carries commands to a card.
type Transport interface {
	// Transmit sends a command APDU (ISO/IEC 7816-4) and returns the response, which ends with the status word.
	Transmit(command []byte) ([]byte, error)
	io.Closer
}

// Options select an applet and a key pair on a card. The zero value suits a software card.
type Options struct {
	AID         []byte // the applet's id, or a prefix of it; the default is the GSMA's A0000005590010
	KeyID       []byte // the private key's id, 1 to 20 bytes; the default is 01
	PublicKeyID []byte // the public key's id; the default is KeyID
}

const defaultAID = "\xa0\x00\x00\x05\x59\x00\x10"

// A Card is a session with the IoT SAFE applet. It is safe for concurrent use.
type Card struct {
	options Options

	mu        sync.Mutex
	transport Transport
	channel   byte
}

// Connect opens a logical channel and selects the applet. The card owns the transport, which is closed on failure too.
func Connect(t Transport, o Options) (*Card, error) {
	if len(o.AID) == 0 {
		o.AID = []byte(defaultAID)
	}
	if len(o.KeyID) == 0 {
		o.KeyID = []byte{1}
	}
	if len(o.PublicKeyID) == 0 {
		o.PublicKeyID = o.KeyID
	}
	c := &Card{options: o, transport: t}
	if err := c.open(); err != nil {
		return nil, errors.Join(err, c.Close())
	}
	return c, nil
}

func (c *Card) open() error {
	if o := c.options; len(o.AID) > 16 || len(o.KeyID) > 20 || len(o.PublicKeyID) > 20 {
		return errors.New("an applet's id has at most 16 bytes, and a key's id at most 20")
	}
	// The basic channel belongs to the modem's own session with the USIM.
	channel, err := c.exchange([]byte{0, insManageChannel, channelOpen, 0, 1})
	if err == nil && (len(channel) != 1 || channel[0] < 1 || channel[0] > maxChannel) {
		err = errMalformed
	}
	if err != nil {
		return fmt.Errorf("opening a logical channel: %w", err)
	}
	c.channel = channel[0]
	if _, err := c.exchange(command(class(c.channel), insSelect, selectByName, 0, c.options.AID)); err != nil {
		return fmt.Errorf("selecting the IoT SAFE applet %X: %w", c.options.AID, err)
	}
	return nil
}

// Close closes the logical channel and the transport. A card has few channels, so always call it.
func (c *Card) Close() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	var err error
	if c.channel != 0 {
		_, err = c.exchange([]byte{0, insManageChannel, channelClose, c.channel, 0})
		c.channel = 0
	}
	return errors.Join(err, c.transport.Close())
}

// exchange sends a command, collects a response that comes in parts, and checks its status.
func (c *Card) exchange(apdu []byte) (data []byte, err error) {
	const maxParts = 8
	for range maxParts {
		response, err := c.transport.Transmit(apdu)
		if err != nil {
			return nil, err
		}
		if len(response) < 2 {
			return nil, errMalformed
		}
		end := len(response) - 2
		data = append(data, response[:end]...)
		switch sw1, sw2 := response[end], response[end+1]; {
		case sw1 == 0x90 && sw2 == 0, sw1 == 0x91: // 91 is a success with a toolkit command pending (ETSI TS 102 221).
			return data, nil
		case sw1 == 0x61: // More data is waiting.
			apdu = []byte{class(c.channel), insGetResponse, 0, 0, sw2}
		case sw1 == 0x6c && len(apdu) == 5: // The card names the length to ask for.
			apdu = append(apdu[:4:4], sw2)
		default:
			return nil, Status(sw1)<<8 | Status(sw2)
		}
	}
	return nil, errMalformed
}

// applet sends a command to the applet.
func (c *Card) applet(ins, p1, p2 byte, data ...[]byte) ([]byte, error) {
	return c.exchange(command(classProprietary|class(c.channel), ins, p1, p2, slices.Concat(data...)))
}

// Key returns the card's key, or ErrNoKey. It signs SHA-256 digests for as long as the card is open.
func (c *Card) Key() (crypto.Signer, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	response, err := c.applet(insReadPublicKey, 0, 0, tlv(tagPublicKeyID, c.options.PublicKeyID...))
	if err == statusConditions || err == statusNoFile || err == statusNoData {
		return nil, fmt.Errorf("%w: %w", ErrNoKey, err)
	}
	if err != nil {
		return nil, fmt.Errorf("reading the public key: %w", err)
	}
	return c.parseKey(response)
}

// GenerateKey generates a P-256 key on the card. It destroys any key with the same id.
func (c *Card) GenerateKey() (crypto.Signer, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	response, err := c.applet(insGenerateKeyPair, 0, 0, tlv(tagPrivateKeyID, c.options.KeyID...))
	if err != nil {
		return nil, fmt.Errorf("generating a key: %w", err)
	}
	return c.parseKey(response)
}

// EnsureKey returns the card's key, which it generates if there is none.
func (c *Card) EnsureKey() (crypto.Signer, error) {
	k, err := c.Key()
	if errors.Is(err, ErrNoKey) {
		return c.GenerateKey()
	}
	return k, err
}

func (c *Card) parseKey(response []byte) (crypto.Signer, error) {
	public, err := ecdsa.ParseUncompressedPublicKey(elliptic.P256(),
		find(find(find(response, tagPublicKey), tagECCKey), tagPoint))
	if err != nil {
		return nil, fmt.Errorf("%w: it holds no P-256 key", errMalformed)
	}
	return &key{c, public}, nil
}

type key struct {
	card   *Card
	public *ecdsa.PublicKey
}

func (k *key) Public() crypto.PublicKey { return k.public }

// Sign returns an ASN.1 DER signature, as ecdsa.PrivateKey does.
func (k *key) Sign(_ io.Reader, digest []byte, opts crypto.SignerOpts) ([]byte, error) {
	if opts == nil || opts.HashFunc() != crypto.SHA256 || len(digest) != sha256.Size {
		return nil, errors.New("the card signs only SHA-256 digests")
	}
	response, err := k.card.sign(digest)
	if err != nil {
		return nil, fmt.Errorf("signing on the card: %w", err)
	}
	// Cards differ in whether the length takes one byte or two.
	raw, ok := bytes.CutPrefix(response, []byte{tagSignature, 64})
	if !ok {
		raw, ok = bytes.CutPrefix(response, []byte{tagSignature, 0, 64})
	}
	if !ok || len(raw) != 64 {
		return nil, errMalformed
	}
	r, s := new(big.Int).SetBytes(raw[:32]), new(big.Int).SetBytes(raw[32:])
	if !ecdsa.Verify(k.public, digest, r, s) {
		return nil, errors.New("the card's signature does not match its public key")
	}
	return asn1.Marshal(struct{ R, S *big.Int }{r, s})
}

func (c *Card) sign(digest []byte) ([]byte, error) {
	const session = 1
	c.mu.Lock()
	defer c.mu.Unlock()
	_, err := c.applet(insSignInit, sessionOpen, session, tlv(tagPrivateKeyID, c.options.KeyID...),
		tlv(tagMode, modePadAndSign), tlv(tagHashAlgorithm, 0, hashSHA256), tlv(tagSignatureAlgorithm, algorithmECDSA))
	if err != nil {
		return nil, err
	}
	response, err := c.applet(insSignUpdate, lastBlock, session, tlv(tagDigest, digest...))
	if err != nil { // The last block ends a session, but a failure may leave it open.
		c.applet(insSignInit, sessionClose, session)
	}
	return response, err
}
