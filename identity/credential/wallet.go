package credential

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/skip2/go-qrcode"

	"github.com/quorate-pki/quorate/internal/durable"
	"github.com/quorate-pki/quorate/reason"
)

// A Wallet is a directory with a file of mode 0600 for each unused credential and its private key. It stands in for the
// app on a person's phone.
type Wallet string

const heldSuffix = ".credential"

// held is the content of a wallet's file.
type held struct {
	Credential string          `json:"credential"`
	Key        jose.JSONWebKey `json:"key"`
}

// Fill generates n keys, passes their public halves to issue, and stores the credentials that it returns.
func (w Wallet) Fill(n int, issue func(keys []jose.JSONWebKey) (*Batch, error)) (*Batch, error) {
	if err := os.MkdirAll(string(w), 0o700); err != nil {
		return nil, err
	}
	var private, public []jose.JSONWebKey
	for range n {
		key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
		if err != nil {
			return nil, err
		}
		private = append(private, jose.JSONWebKey{Key: key})
		public = append(public, jose.JSONWebKey{Key: key.Public()})
	}
	batch, err := issue(public)
	if err != nil {
		return nil, err
	}
	if len(batch.Credentials) != n {
		return nil, fmt.Errorf("the issuer returned %d credentials for %d keys", len(batch.Credentials), n)
	}
	for i, credential := range batch.Credentials {
		data, err := json.Marshal(held{credential, private[i]})
		if err != nil {
			return nil, err
		}
		// The newest credentials sort last.
		path := filepath.Join(string(w), fmt.Sprintf("%d-%s", time.Now().UnixMicro(), rand.Text()))
		if err := durable.WriteFile(path+heldSuffix, data, 0o600); err != nil {
			return nil, err
		}
	}
	return batch, nil
}

// A Challenge is what a verifier asks the holder to sign.
type Challenge struct {
	Audience string `json:"audience"`
	Nonce    string `json:"nonce"`
}

// Present answers a challenge with the newest credential that has all the named claims, and discloses only those. It
// deletes that credential, so that no two presentations can be linked. If there is none, it returns
// reason.NoCredential.
//
// It passes the presentation to prepare first, and keeps the credential if prepare fails.
func (w Wallet) Present(
	c Challenge, claims []string, now time.Time, prepare func(presentation string) error,
) (string, error) {
	files, err := os.ReadDir(string(w))
	if err != nil {
		return "", err
	}
	for _, f := range slices.Backward(files) {
		if !strings.HasSuffix(f.Name(), heldSuffix) {
			continue
		}
		path := filepath.Join(string(w), f.Name())
		presentation, err := presentFile(path, c, claims, now)
		if code, _ := reason.CodeOf(err); code == reason.NoCredential || errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return "", fmt.Errorf("reading %s: %w", path, err)
		}
		if err := prepare(presentation); err != nil {
			return "", err
		}
		if err := removeDurably(path); !errors.Is(err, fs.ErrNotExist) { // Otherwise another process has used it.
			return presentation, err
		}
	}
	return "", reason.New(reason.NoCredential, "%s has none with the claims %q", w, claims)
}

func presentFile(path string, c Challenge, claims []string, now time.Time) (string, error) {
	data, err := os.ReadFile(path)
	if err != nil {
		return "", err
	}
	var h held
	if err := json.Unmarshal(data, &h); err != nil {
		return "", err
	}
	key, ok := h.Key.Key.(*ecdsa.PrivateKey)
	if !ok {
		return "", errors.New("the file has no private key")
	}
	return Present(h.Credential, key, c, claims, now)
}

// Present returns a presentation that discloses the named top-level claims of a credential, signed with the holder's
// key. It returns reason.NoCredential if the credential has expired or lacks one of the claims.
func Present(credential string, key *ecdsa.PrivateKey, c Challenge, claims []string, now time.Time) (string, error) {
	s, err := parseSDJWT(credential)
	if err != nil {
		return "", err
	}
	if now.Unix() >= s.Expires {
		return "", reason.New(reason.NoCredential, "the credential has expired")
	}
	text := s.token + separator
	for _, name := range slices.Compact(slices.Sorted(slices.Values(claims))) {
		i := slices.IndexFunc(s.disclosures, func(d disclosure) bool {
			return d.name == name && slices.Contains(s.Digests, digest(d.encoded))
		})
		if i < 0 {
			return "", reason.New(reason.NoCredential, "the credential has no claim %s", name)
		}
		text += s.disclosures[i].encoded + separator
	}
	binding, err := signJWT(key, keyBindingJWT, keyBinding{
		IssuedAt: now.Unix(),
		Audience: c.Audience,
		Nonce:    c.Nonce,
		Hash:     digest(text),
	})
	return text + binding, err
}

// QRCode returns a presentation as a QR code in a PNG image.
func QRCode(presentation string) ([]byte, error) {
	const capacity, pixelsPerModule = 2953, 5 // the bytes in the largest code, at the lowest level of error correction
	if len(presentation) > capacity {
		return nil, fmt.Errorf("the presentation has %d bytes and a QR code holds %d; disclose fewer claims",
			len(presentation), capacity)
	}
	return qrcode.Encode(presentation, qrcode.Low, -pixelsPerModule)
}
