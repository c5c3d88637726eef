// Package keystore opens and creates private keys by name. A name is a file path or a go.step.sm/crypto KMS URI:
//
//	ca.key
//	softkms:path=ca.key
//	pkcs11:module-path=/usr/lib/softhsm/libsofthsm2.so;token=quorate;id=01;object=ca?pin-source=/run/secrets/pin
//	ssh-agent:SHA256:Hk3Xo0yqhLJkXQnOpbZWyHtaXBfUo4yqRZkfm6Ff8Ps?socket=/run/quorate/agent
//	at:/dev/ttyUSB2?key=01, or pcsc:Omnikey, for a SIM (see package esim)
//
// A key file may hold one of the last three forms in place of a key. Every command and setting that names a key file
// can therefore use a key outside the process. Such a key fails with [ErrUnavailable] while its module is away, and
// works again when the module returns.
//
// A key file may be encrypted. Its passphrase comes from the first of these that is available: the file named by
// pin-source in a softkms URI, the file named by $QUORATE_KEY_PASSPHRASE_FILE, $QUORATE_KEY_PASSPHRASE, the terminal.
//
// PKCS#11 (RFC 7512) needs a build with cgo and the build tag pkcs11.
package keystore

import (
	"cmp"
	"crypto"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"strings"

	"go.step.sm/crypto/kms/uri"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/ca/profile"
)

// scheme returns the KMS that a name refers to, or "" if the name is a file path.
func scheme(name string) string {
	s, _, ok := strings.Cut(name, ":")
	s = strings.ToLower(s)
	known := []string{
		"softkms", "pkcs11", agentScheme, "awskms", "azurekms", "cloudkms", "capi", "mackms", "sshagentkms", "tpmkms",
		"yubikey", "at", "pcsc",
	}
	if !ok || !slices.Contains(known, s) {
		return ""
	}
	return s
}

// IsURI reports whether a name is a KMS URI. Any other name is a file path.
func IsURI(name string) bool { return scheme(name) != "" }

// Redact returns a name without its PIN, for messages and logs.
func Redact(name string) string {
	if before, _, found := strings.Cut(name, "pin-value="); found && IsURI(name) {
		return before + "pin-value=..."
	}
	return name
}

// Permitted reports whether a name that came over the network may be opened. A PKCS#11 URI loads a library and tries a
// PIN, so it may differ from one of the trusted URIs only in id and object. Likewise, only the fingerprint of a key in
// an SSH agent may differ, and nothing in the name of a card. A trusted name may be a file that holds a URI.
// Any other name is permitted.
func Permitted(name string, trusted ...string) bool {
	return !IsExternal(name) || tokenOf(name) != "" && slices.ContainsFunc(trusted, func(t string) bool {
		return tokenOf(cmp.Or(Reference(t), t)) == tokenOf(name)
	})
}

// tokenOf returns the parts of a URI that name a token and its PIN, or an agent. It returns "" for any other name.
// A card's name counts as a whole, because the card's other keys may belong to others.
func tokenOf(name string) string {
	if isCard(name) {
		return name
	}
	if scheme(name) == agentScheme {
		_, socket, _ := strings.Cut(name, "?")
		return agentScheme + ":?" + socket
	}
	u, err := uri.Parse(name)
	if err != nil || scheme(name) != "pkcs11" {
		return ""
	}
	u.Values.Del("id")
	u.Values.Del("object")
	return u.Values.Encode() + "?" + u.RawQuery
}

// Open returns an existing key. It refuses a file that other users can read.
func Open(name string) (crypto.Signer, error) {
	if isCard(name) {
		return openCard(name)
	}
	switch scheme(name) {
	case "pkcs11":
		key, err := openPKCS11(name)
		if err != nil {
			return nil, tokenError(name, err)
		}
		return newExternalKey(name, key), nil
	case agentScheme:
		key, err := openAgent(name)
		if err != nil {
			return nil, tokenError(name, err)
		}
		return newExternalKey(name, key), nil
	}
	path, err := filePath(name)
	if err != nil {
		return nil, err
	}
	if uri := Reference(path); uri != "" {
		return openReference(path, uri)
	}
	return ca.ReadEncryptedSigner(path, func() ([]byte, error) { return passphrase(name, path) })
}

// OpenFile is like [Open] for the path of a file that holds the key itself. It never loads a module.
func OpenFile(path string) (crypto.Signer, error) {
	return ca.ReadEncryptedSigner(path, func() ([]byte, error) { return passphrase(path, path) })
}

// Create generates a key and stores it, in a file with mode 0600 or inside a token. RSA keys have 3072 bits. A PKCS#11
// URI needs both id and object. If the key exists, the error wraps fs.ErrExist and the key is left alone.
func Create(name string, kind profile.KeyKind) (crypto.Signer, error) {
	return CreateEncrypted(name, kind, nil)
}

// CreateEncrypted is like [Create], but encrypts a key file unless the passphrase is empty.
func CreateEncrypted(name string, kind profile.KeyKind, passphrase []byte) (crypto.Signer, error) {
	if isCard(name) {
		return createOnCard(name, kind)
	}
	if scheme(name) == "pkcs11" {
		if err := createPKCS11(name, kind); err != nil {
			return nil, tokenError(name, err)
		}
		return Open(name)
	}
	path, err := filePath(name)
	if err != nil {
		return nil, err
	}
	key, err := ca.GenerateKey(kind, rand.Reader)
	if err != nil {
		return nil, err
	}
	if err := Write(path, key, passphrase); err != nil {
		return nil, err
	}
	return key, nil
}

func filePath(name string) (string, error) {
	switch s := scheme(name); s {
	case "":
		return name, nil
	case "softkms":
		if u, err := uri.Parse(name); err == nil && u.Get("path") != "" {
			return u.Get("path"), nil
		}
		return name[len("softkms:"):], nil
	case agentScheme:
		return "", errors.New("an SSH agent cannot generate a key; give it one with ssh-add")
	case "awskms":
		return "", cloudError(s, "the PKCS#11 library of AWS CloudHSM, or aws-kms-pkcs11 for a key in AWS KMS")
	case "azurekms":
		return "", cloudError(s, "the PKCS#11 library of Azure Cloud HSM, or the TLS Offload Library of Managed HSM")
	case "cloudkms":
		return "", cloudError(s, "Google's PKCS#11 library for Cloud KMS, libkmsp11.so")
	default:
		return "", fmt.Errorf("the KMS %q is not supported; use a key file, or a pkcs11:, ssh-agent:, at: or pcsc: URI", s)
	}
}

// cloudError refuses the URI of a cloud's KMS, because its SDK is not linked.
func cloudError(scheme, library string) error {
	return fmt.Errorf("%s: URIs are not supported; use %s, and name the key by a pkcs11: URI; see \"Use a cloud KMS\" in docs/guides/member/modules.md", scheme, library)
}

// tokenError names the key in an error. The KMS quotes whole URIs in its messages, so the PIN is removed from them.
func tokenError(name string, err error) error {
	if err == nil {
		return nil
	}
	if text := err.Error(); strings.Contains(text, "pin-value=") {
		text, _, _ = strings.Cut(strings.ReplaceAll(text, name, "<URI>"), "pin-value=")
		err = redactedError{text, err}
	}
	return fmt.Errorf("key %s: %w", Redact(name), err)
}

// A redactedError matches the same errors as its cause, but does not reveal the cause's text.
type redactedError struct {
	text  string
	cause error
}

func (e redactedError) Error() string        { return e.text }
func (e redactedError) Is(target error) bool { return errors.Is(e.cause, target) }
