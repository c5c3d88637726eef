package keystore

import (
	"cmp"
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/tls"
	"encoding/asn1"
	"errors"
	"fmt"
	"io"
	"math/big"
	"net"
	"os"
	"strings"
	"time"

	"golang.org/x/crypto/ssh"
	"golang.org/x/crypto/ssh/agent"
)

const agentScheme = "ssh-agent"

// An agentKey is an Ed25519 or ECDSA key in an SSH agent. It connects for each signature, so it survives a restart of
// the agent. An agent hashes the message itself, so an ECDSA key works only through crypto.SignMessage.
type agentKey struct {
	socket string
	key    ssh.PublicKey
}

// openAgent finds the key that a name of the form ssh-agent:FINGERPRINT[?socket=PATH] refers to.
func openAgent(name string) (crypto.Signer, error) {
	fingerprint, socket, _ := strings.Cut(name[len(agentScheme+":"):], "?socket=")
	k := &agentKey{socket: cmp.Or(socket, os.Getenv("SSH_AUTH_SOCK"))}
	if !strings.HasPrefix(fingerprint, "SHA256:") || k.socket == "" {
		return nil, errors.New(`write ssh-agent:SHA256:...?socket=PATH, with a fingerprint from "ssh-add -l"; the socket defaults to $SSH_AUTH_SOCK`)
	}
	keys, err := askAgent(k.socket, agent.ExtendedAgent.List)
	if err != nil {
		return nil, err
	}
	for _, key := range keys {
		if ssh.FingerprintSHA256(key) != fingerprint {
			continue
		}
		switch key.Type() {
		case ssh.KeyAlgoED25519, ssh.KeyAlgoECDSA256, ssh.KeyAlgoECDSA384, ssh.KeyAlgoECDSA521:
			k.key, err = ssh.ParsePublicKey(key.Blob)
			return k, err
		}
		return nil, fmt.Errorf("an SSH agent cannot make the signatures that Quorate needs with an %s key; use Ed25519 or ECDSA", key.Type())
	}
	return nil, fmt.Errorf("%w: the agent does not have it", ErrUnavailable)
}

// askAgent makes one request on a new connection.
func askAgent[T any](socket string, ask func(agent.ExtendedAgent) (T, error)) (answer T, err error) {
	conn, err := net.DialTimeout("unix", socket, signTimeout)
	if err != nil {
		return answer, unavailable(err)
	}
	defer conn.Close()
	if err := conn.SetDeadline(time.Now().Add(signTimeout)); err != nil {
		return answer, unavailable(err)
	}
	answer, err = ask(agent.NewClient(conn))
	if err != nil {
		return answer, unavailable(err)
	}
	return answer, nil
}

// Public implements crypto.Signer.
func (k *agentKey) Public() crypto.PublicKey { return k.key.(ssh.CryptoPublicKey).CryptoPublicKey() }

// Sign implements crypto.Signer.
func (k *agentKey) Sign(random io.Reader, message []byte, opts crypto.SignerOpts) ([]byte, error) {
	if opts.HashFunc() != 0 {
		return nil, errors.New("an SSH agent cannot sign a digest; keep this key in a file or in a PKCS#11 module")
	}
	return k.SignMessage(random, message, opts)
}

// SignMessage implements crypto.MessageSigner.
func (k *agentKey) SignMessage(_ io.Reader, message []byte, opts crypto.SignerOpts) ([]byte, error) {
	if opts.HashFunc() != usualHash(k.Public()) {
		return nil, fmt.Errorf("an SSH agent cannot use %v with an %s key", opts.HashFunc(), k.key.Type())
	}
	signature, err := askAgent(k.socket, func(a agent.ExtendedAgent) (*ssh.Signature, error) {
		return a.Sign(k.key, message)
	})
	if err != nil {
		return nil, err
	}
	if k.key.Type() == ssh.KeyAlgoED25519 {
		return signature.Blob, nil
	}
	var pair struct{ R, S *big.Int } // RFC 5656, section 3.1.2
	if err := ssh.Unmarshal(signature.Blob, &pair); err != nil {
		return nil, fmt.Errorf("reading the agent's signature: %w", err)
	}
	return asn1.Marshal(pair)
}

// usualHash returns the hash that goes with a key (RFC 5656, section 6.2.1), or 0 if the key signs whole messages.
func usualHash(public crypto.PublicKey) crypto.Hash {
	switch k := public.(type) {
	case ed25519.PublicKey:
		return 0
	case *ecdsa.PublicKey:
		return map[int]crypto.Hash{256: crypto.SHA256, 384: crypto.SHA384, 521: crypto.SHA512}[k.Params().BitSize]
	}
	return crypto.SHA256
}

// TLSSchemes returns the value of tls.Certificate.SupportedSignatureAlgorithms for a key, or nil if it has no limits.
// In TLS 1.2 the client's preferred hash would otherwise win, but an agent or a card has one hash for each curve.
func TLSSchemes(key crypto.Signer) []tls.SignatureScheme {
	if k, ok := key.(*externalKey); !ok || scheme(k.name) == "pkcs11" {
		return nil
	}
	return map[crypto.Hash][]tls.SignatureScheme{
		crypto.SHA256: {tls.ECDSAWithP256AndSHA256},
		crypto.SHA384: {tls.ECDSAWithP384AndSHA384},
		crypto.SHA512: {tls.ECDSAWithP521AndSHA512},
	}[usualHash(key.Public())]
}
