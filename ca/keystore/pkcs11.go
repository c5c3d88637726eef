//go:build cgo && pkcs11

package keystore

import (
	"context"
	"crypto"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"sync"
	"time"

	"github.com/eclipse-keypont/pkcs11-go/cryptoki"
	"go.step.sm/crypto/kms/apiv1"
	"go.step.sm/crypto/kms/pkcs11"
	"go.step.sm/crypto/kms/uri"

	"github.com/quorate-pki/quorate/ca/profile"
)

// tokens maps the result of tokenOf to a *token. It is global because a module's state belongs to the whole process: a
// module that has lost its device starts afresh only after all its sessions have closed.
var tokens sync.Map

// A token is the connection that all keys in one PKCS#11 token share.
type token struct {
	mu         sync.Mutex
	connection *pkcs11.PKCS11           // nil until it is needed, and after a failure
	signers    map[string]crypto.Signer // of this connection, by the key's name
	refusedPIN *string                  // the last PIN that the token refused
}

func tokenFor(name string) *token {
	t, _ := tokens.LoadOrStore(tokenOf(name), new(token))
	return t.(*token)
}

// connect opens the connection if necessary. It never repeats a refused PIN, because a token locks after a few
// attempts. The caller must hold t.mu.
func (t *token) connect(name string) error {
	if t.connection != nil {
		return nil
	}
	u, err := uri.Parse(name)
	if err != nil {
		return err
	}
	pin := u.Pin()
	if t.refusedPIN != nil && *t.refusedPIN == pin {
		return fmt.Errorf("%w, which is not tried again", ErrPINRefused)
	}
	if pin == "" && u.Has("pin-source") {
		return errors.New("the file in pin-source is empty or cannot be read")
	}
	if u.Get("serial") != "" {
		u.Values.Del("token") // GnuTLS and p11-kit print both, but the library accepts only one.
	}
	t.connection, err = pkcs11.New(context.Background(), apiv1.Options{URI: u.String()})
	switch code, _ := errors.AsType[cryptoki.Error](err); {
	case err == nil:
		t.signers = map[string]crypto.Signer{}
		return nil
	case code == cryptoki.CKR_PIN_INCORRECT || code == cryptoki.CKR_PIN_LEN_RANGE || code == cryptoki.CKR_PIN_INVALID:
		t.refusedPIN = &pin
		return fmt.Errorf("%w: %w", ErrPINRefused, err)
	}
	return unavailable(err)
}

// signer returns the named key on the current connection.
func (t *token) signer(name string) (crypto.Signer, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if err := t.connect(name); err != nil {
		return nil, err
	}
	if key := t.signers[name]; key != nil {
		return key, nil
	}
	key, err := t.connection.CreateSigner(&apiv1.CreateSignerRequest{SigningKey: name})
	if _, fromToken := errors.AsType[cryptoki.Error](err); fromToken || err != nil && len(t.signers) == 0 {
		t.disconnect()
	}
	if err != nil {
		return nil, unavailable(err)
	}
	t.signers[name] = key
	return key, nil
}

// failed closes the connection that a key came from, unless another caller has already replaced it.
func (t *token) failed(name string, key crypto.Signer) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.signers[name] == key {
		t.disconnect()
	}
}

func (t *token) disconnect() {
	_ = t.connection.Close() // The token may be gone.
	t.connection = nil
	t.signers = nil
}

// A tokenKey is a key in a token. After a failure it connects again.
type tokenKey struct {
	token  *token
	name   string
	public crypto.PublicKey
}

// Public implements crypto.Signer.
func (k *tokenKey) Public() crypto.PublicKey { return k.public }

// Sign implements crypto.Signer. It makes a second attempt on a new connection, because modules drop idle sessions.
func (k *tokenKey) Sign(random io.Reader, digest []byte, opts crypto.SignerOpts) (signature []byte, err error) {
	for range 2 {
		var key crypto.Signer
		if key, err = k.token.signer(k.name); err != nil {
			return nil, err
		}
		if !k.public.(interface{ Equal(crypto.PublicKey) bool }).Equal(key.Public()) {
			k.token.failed(k.name, key)
			return nil, fmt.Errorf("%w: the token now has another key under this name", ErrUnavailable)
		}
		if signature, err = key.Sign(random, digest, opts); err == nil {
			return signature, nil
		}
		k.token.failed(k.name, key)
	}
	return nil, unavailable(err)
}

// openTimeout limits the time to load a module, log in and find a key.
const openTimeout = 20 * time.Second

func openPKCS11(name string) (crypto.Signer, error) {
	t := tokenFor(name)
	var key crypto.Signer
	var err error
	done := make(chan struct{})
	go func() { // A call into a module cannot be cancelled.
		defer close(done)
		key, err = t.signer(name)
	}()
	select {
	case <-done:
	case <-time.After(openTimeout):
		return nil, fmt.Errorf("%w: the module has not answered within %s", ErrUnavailable, openTimeout)
	}
	if err != nil {
		return nil, err
	}
	return &tokenKey{token: t, name: name, public: key.Public()}, nil
}

func createPKCS11(name string, kind profile.KeyKind) error {
	req, ok := map[profile.KeyKind]apiv1.CreateKeyRequest{
		profile.P256:    {SignatureAlgorithm: apiv1.ECDSAWithSHA256},
		profile.P384:    {SignatureAlgorithm: apiv1.ECDSAWithSHA384},
		profile.P521:    {SignatureAlgorithm: apiv1.ECDSAWithSHA512},
		profile.Ed25519: {SignatureAlgorithm: apiv1.PureEd25519},
		profile.RSA:     {SignatureAlgorithm: apiv1.SHA256WithRSA, Bits: 3072},
	}[kind]
	if !ok {
		return fmt.Errorf("%w: Quorate cannot create a %s key in a PKCS#11 module", errors.ErrUnsupported, kind)
	}
	t := tokenFor(name)
	t.mu.Lock()
	defer t.mu.Unlock()
	if err := t.connect(name); err != nil {
		return err
	}
	req.Name = name
	_, err := t.connection.CreateKey(&req)
	if _, exists := errors.AsType[apiv1.AlreadyExistsError](err); exists {
		return fs.ErrExist
	}
	return err
}
