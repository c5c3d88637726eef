// Package sealedvalue sends confidential content through the ledger. A sealed value is a commitment to the content,
// plus the content encrypted to named organisations with HPKE (RFC 9180) and the KEM MLKEM768-X25519. Contracts see
// only the commitment. See docs/guides/app/sealed-values.md.
//
// All ciphertexts of a value derive from one secret. Each recipient can therefore repeat the encryption and see what
// the others get, and can prove the content to a third party by revealing that secret. The ciphertext stays on the log
// for ever, so the content must hold no personal data.
//
// Sealed values have nothing to do with the seal that ends a log.
package sealedvalue

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/reason"
)

// Contract is the name of the standard contract that has the encryption keys and the values.
const Contract = "sealed-values"

// MaxContent is the size limit of a value's content, in bytes.
const MaxContent = 4 << 20

// A Digest is a commitment or the id of a key. Its text form is hexadecimal.
type Digest [32]byte

// MarshalText implements encoding.TextMarshaler.
func (d Digest) MarshalText() ([]byte, error) { return hex.AppendEncode(nil, d[:]), nil }

// UnmarshalText implements encoding.TextUnmarshaler.
func (d *Digest) UnmarshalText(text []byte) error {
	raw, err := hex.AppendDecode(nil, text)
	if err != nil || len(raw) != len(d) {
		return fmt.Errorf("%q is not 64 hexadecimal digits", text)
	}
	*d = Digest(raw)
	return nil
}

// A Ref names a value.
type Ref struct {
	Sender     string `json:"sender"` // the short name of an organisation
	Commitment Digest `json:"commitment"`
}

// String returns SENDER/COMMITMENT, with the commitment in hexadecimal.
func (r Ref) String() string { return fmt.Sprintf("%s/%x", r.Sender, r.Commitment[:]) }

// ParseRef is the inverse of Ref.String.
func ParseRef(text string) (r Ref, _ error) {
	sender, commitment, _ := strings.Cut(text, "/")
	r.Sender = sender
	if !ledger.ValidName(sender) || r.Commitment.UnmarshalText([]byte(commitment)) != nil {
		return Ref{}, fmt.Errorf("%q does not have the form SENDER/COMMITMENT", text)
	}
	return r, nil
}

// A Header has the public fields of a value.
type Header struct {
	Ref
	Context    string      `json:"context"` // what the value is for, such as "cloud/order/17"; at most 256 bytes
	Recipients []Recipient `json:"recipients"`
	Parts      int         `json:"parts"`     // the number of calls that stored the ciphertext
	Delivered  int64       `json:"delivered"` // the time of the last, in seconds since 1970
}

// A Recipient is an organisation that can open a value.
type Recipient struct {
	Organisation string `json:"organisation"`
	Key          Digest `json:"key"` // the SHA-256 of its public encryption key
}

// A Client seals and opens one organisation's values. It is safe for concurrent use.
type Client struct {
	Ledger Ledger
	Keys   Keyring // Seal does not need it
}

// RotateKey generates an encryption key, stores it in the keyring, and then publishes it as the organisation's current
// key. It returns the key's id. The key stays in the keyring after an error, because it may have been published.
func (c *Client) RotateKey(ctx context.Context) (Digest, error) {
	public, err := c.Keys.generate()
	if err != nil {
		return Digest{}, fmt.Errorf("generating an encryption key: %w", err)
	}
	if err := c.Ledger.Call(ctx, "rotate", map[string]any{"public": public}); err != nil {
		return Digest{}, fmt.Errorf("publishing the encryption key: %w", err)
	}
	return sha256.Sum256(public), nil
}

// Seal encrypts content to the sender's own organisation and to at most seven others, and waits until the ledger has
// delivered it. purpose becomes the value's context. After an error, call Seal again, which makes a new value.
func (c *Client) Seal(ctx context.Context, purpose string, content []byte, recipients ...string) (_ Ref, err error) {
	if len(content) > MaxContent {
		return Ref{}, reason.New(reason.BadSealedValue, "the content has %d bytes, and the limit is %d",
			len(content), MaxContent)
	}
	h := Header{Context: purpose}
	if h.Sender, err = c.Ledger.Organisation(ctx); err != nil {
		return Ref{}, err
	}
	for _, name := range slices.Compact(slices.Sorted(slices.Values(slices.Concat(recipients, []string{h.Sender})))) {
		r := Recipient{Organisation: name}
		err := get(ctx, c.Ledger, "current/"+name, &r.Key)
		if errors.Is(err, ledger.ErrNotFound) {
			return Ref{}, reason.New(reason.NoEncryptionKey, "%s has not published an encryption key", name)
		}
		if err != nil {
			return Ref{}, fmt.Errorf("reading the encryption key of %s: %w", name, err)
		}
		h.Recipients = append(h.Recipients, r)
	}
	e, err := newEnvelope(ctx, c.Ledger, h)
	if err != nil {
		return Ref{}, err
	}
	secret := make([]byte, secretSize)
	rand.Read(secret)
	e.Commitment = e.commit(secret, content)
	if e.ciphertext, err = e.encrypt(secret, content); err != nil {
		return Ref{}, err
	}
	if err := e.store(ctx, c.Ledger); err != nil {
		return Ref{}, fmt.Errorf("storing a sealed value: %w", err)
	}
	return e.Ref, nil
}

// A Value is an opened value.
type Value struct {
	Header
	Content []byte `json:"content"`
}

// Open reads and decrypts a value. It succeeds only if every other recipient gets the same content. The caller must
// check the context, unless a contract has checked it.
//
// The error has the code reason.NotARecipient if the keyring has no key for the value. It has
// reason.CommitmentMismatch if the sender cheated in a way that Prove can show, and reason.BadSealedValue if the
// sender gave this recipient no usable secret.
func (c *Client) Open(ctx context.Context, ref Ref) (*Value, error) {
	e, secret, err := c.unwrap(ctx, ref)
	if err != nil {
		return nil, err
	}
	return e.open(secret)
}

func (e *envelope) open(secret []byte) (*Value, error) {
	content, err := e.decrypt(secret)
	if err != nil {
		return nil, err
	}
	return &Value{e.Header, content}, nil
}

func (c *Client) unwrap(ctx context.Context, ref Ref) (_ *envelope, secret []byte, _ error) {
	e, err := fetch(ctx, c.Ledger, ref)
	if err != nil {
		return nil, nil, err
	}
	failure := error(reason.New(reason.NotARecipient, "%s has no key that opens %s", c.Keys, ref))
	for i, r := range e.Recipients {
		key, err := c.Keys.Key(r.Key)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			failure = err
			continue
		}
		secret, err = e.unwrap(i, key)
		if err != nil {
			failure = err
			continue
		}
		return e, secret, nil
	}
	return nil, nil, failure
}

// A Proof lets a third party open one value. It reveals nothing about any private key or any other value.
type Proof struct {
	Ref
	Secret []byte `json:"secret"`
}

// Prove returns the proof of a value's content, or of its mismatch. The sender and every recipient can make it.
func (c *Client) Prove(ctx context.Context, ref Ref) (Proof, error) {
	_, secret, err := c.unwrap(ctx, ref)
	return Proof{ref, secret}, err
}

// Verify checks a proof against the ledger, and needs no key. If it returns a value, every recipient can open that
// content. An error with the code reason.CommitmentMismatch proves that the sender cheated. One with
// reason.BadSealedProof says nothing about the sender.
func Verify(ctx context.Context, l Ledger, p Proof) (*Value, error) {
	e, err := fetch(ctx, l, p.Ref)
	if err != nil {
		return nil, err
	}
	return e.open(p.Secret)
}
