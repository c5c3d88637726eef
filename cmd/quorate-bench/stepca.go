package main

import (
	"context"
	"crypto"
	"crypto/rand"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"errors"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"
	"go.step.sm/crypto/minica"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/internal/freeport"
)

const (
	stepProvisioner = "bench"     // the name and the key id of the JWK provisioner
	stepName        = "localhost" // the name in every certificate; step-ca must resolve it for http-01
)

// A stepCA is a running step-ca with a JWK provisioner and an ACME provisioner.
type stepCA struct {
	*process
	url        string
	web        *http.Client
	tokens     jose.Signer // signs the one-time tokens of /1.0/sign
	solver     http01Solver
	challenges *http.Server
}

// A stepSetup prepares a new directory for a step-ca that listens at an address. It returns the root, and the arguments
// of step-ca that name the configuration.
type stepSetup func(dir, address string) (roots *x509.CertPool, args []string, _ error)

// start sets step-ca up, and runs it for a number of concurrent clients.
func (s *stepCA) start(b *bench, program, dir string, clients int, setup stepSetup) error {
	b.logf("starting %s", program)
	addresses, err := freeport.Find(1)
	if err != nil {
		return err
	}
	roots, args, err := setup(dir, addresses[0])
	if err != nil {
		return err
	}
	s.url, s.web = "https://"+addresses[0], newWebClient(roots, clients)

	s.challenges = &http.Server{Handler: &s.solver, ReadHeaderTimeout: time.Minute}
	address, err := serve(s.challenges)
	if err != nil {
		return err
	}
	flags := []string{"--insecure", "--acme-http-port", strconv.Itoa(address.Port)} // --insecure allows the port.
	cmd := exec.Command(program, append(flags, args...)...)
	cmd.Dir, cmd.Env = dir, append(os.Environ(), "STEPPATH="+dir)
	// Badger commits by writing to its value log, which it opens with O_DSYNC. It begins a second file only after a
	// gigabyte or a million entries.
	valueLog := filepath.Join(dir, "db", "000000.vlog")
	if s.process, err = b.startOnDisk(cmd, valueLog, s.web, s.url+"/health"); err != nil {
		return errors.Join(err, s.challenges.Close())
	}
	return nil
}

func (s *stepCA) stop() {
	s.process.stop()
	_ = s.challenges.Close() // Its only client is gone.
}

// configure writes what "step ca init --acme" would: P-256 keys, a root, an intermediate and a Badger database. It
// leaves out the request log, which Quorate's service does not write either. It is a [stepSetup].
func (s *stepCA) configure(dir, address string) (*x509.CertPool, []string, error) {
	mini, err := minica.New(minica.WithGetSignerFunc(func() (crypto.Signer, error) { return newP256() }))
	if err != nil {
		return nil, nil, err
	}
	tokenKey, err := newP256()
	if err != nil {
		return nil, nil, err
	}
	jwk := jose.JSONWebKey{Key: tokenKey, KeyID: stepProvisioner, Algorithm: string(jose.ES256)}
	if s.tokens, err = jose.NewSigner(jose.SigningKey{Algorithm: jose.ES256, Key: jwk}, nil); err != nil {
		return nil, nil, err
	}
	type object = map[string]any
	config, err := json.Marshal(object{
		"root": "root.pem", "crt": "ca.pem", "key": "ca.key", "address": address, "dnsNames": []string{"127.0.0.1"},
		"db": object{"type": "badgerv2", "dataSource": "db"},
		"authority": object{"provisioners": []object{
			{"type": "JWK", "name": stepProvisioner, "key": jwk.Public()},
			{"type": "ACME", "name": "acme"},
		}},
	})
	err = errors.Join(err, os.Mkdir(dir, 0o700), os.WriteFile(filepath.Join(dir, "ca.json"), config, 0o600),
		ca.WriteCertificate(filepath.Join(dir, "root.pem"), mini.Root.Raw),
		ca.WriteCertificate(filepath.Join(dir, "ca.pem"), mini.Intermediate.Raw),
		ca.WriteKey(filepath.Join(dir, "ca.key"), mini.Signer))
	roots := x509.NewCertPool()
	roots.AddCert(mini.Root)
	return roots, []string{"ca.json"}, err
}

// orders creates an ACME account for each client.
func (s *stepCA) orders(ctx context.Context, clients int) (_ requestFunc, err error) {
	accounts := make([]*acmeAccount, clients)
	for i := range accounts {
		if accounts[i], err = newACMEAccount(ctx, s.web, s.url+"/acme/acme/directory", nil); err != nil {
			return nil, err
		}
		accounts[i].name, accounts[i].solver = stepName, &s.solver
	}
	return func(ctx context.Context, client int) error { return accounts[client].order(ctx) }, nil
}

// sign obtains a certificate for a new key from /1.0/sign, with a new one-time token.
func (s *stepCA) sign(ctx context.Context, _ int) error {
	csr, key, err := newCSR(stepName)
	if err != nil {
		return err
	}
	url, now := s.url+"/1.0/sign", time.Now()
	claims := jwt.Claims{ID: rand.Text(), Issuer: stepProvisioner, Subject: stepName, Audience: jwt.Audience{url},
		IssuedAt: jwt.NewNumericDate(now), Expiry: jwt.NewNumericDate(now.Add(5 * time.Minute))}
	token, err := jwt.Signed(s.tokens).Claims(claims).Serialize()
	if err != nil {
		return err
	}
	body, err := json.Marshal(map[string]string{"ott": token,
		"csr": string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE REQUEST", Bytes: csr}))})
	if err != nil {
		return err
	}
	var signed struct{ Crt string }
	if err := post(ctx, s.web, url, http.Header{}, body, &signed); err != nil {
		return err
	}
	return checkIssued([]byte(signed.Crt), key)
}
