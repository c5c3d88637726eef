package main

import (
	"bytes"
	"context"
	"crypto"
	"crypto/rand"
	"crypto/x509"
	"debug/buildinfo"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"
	"go.step.sm/crypto/minica"

	"github.com/quorate-pki/quorate/internal/freeport"
)

const (
	stepProvisioner = "bench"     // the name and the key id of the JWK provisioner
	stepName        = "localhost" // the name in every certificate; step-ca must resolve it for http-01
)

// A stepCA is a running step-ca with a JWK provisioner and an ACME provisioner.
type stepCA struct {
	*process
	version    string
	url        string
	web        *http.Client
	tokens     jose.Signer // signs the one-time tokens of /1.0/sign
	solver     http01Solver
	challenges *http.Server
}

func (b *enrollBench) startStepCA(program string) (*stepCA, error) {
	b.logf("starting %s", program)
	addresses, err := freeport.Find(1)
	if err != nil {
		return nil, err
	}
	s := &stepCA{version: "unknown version", url: "https://" + addresses[0]}
	if info, err := buildinfo.ReadFile(program); err == nil {
		s.version = info.Main.Version
	}
	dir := filepath.Join(b.dir, "step-ca")
	roots, err := s.configure(dir, addresses[0])
	if err != nil {
		return nil, err
	}
	s.web = newWebClient(roots, b.concurrency)

	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, err
	}
	port := strconv.Itoa(listener.Addr().(*net.TCPAddr).Port)
	cmd := exec.Command(program, "--insecure", "--acme-http-port", port, "ca.json") // --insecure allows the port.
	cmd.Dir, cmd.Env = dir, append(os.Environ(), "STEPPATH="+dir)
	if s.process, err = startProcess(b.ctx, cmd, s.web, s.url+"/health"); err != nil {
		return nil, errors.Join(err, listener.Close())
	}
	s.challenges = &http.Server{Handler: &s.solver, ReadHeaderTimeout: time.Minute}
	go func() { _ = s.challenges.Serve(listener) }() // If it fails, so do the orders.
	return s, nil
}

func (s *stepCA) stop() {
	s.process.stop()
	_ = s.challenges.Close() // Its only client is gone.
}

// configure writes what "step ca init --acme" would: P-256 keys, a root, an intermediate and a Badger database. It
// leaves out the request log, which Quorate's service does not write either. It returns the root.
func (s *stepCA) configure(dir, address string) (*x509.CertPool, error) {
	ca, err := minica.New(minica.WithGetSignerFunc(func() (crypto.Signer, error) { return newP256() }))
	if err != nil {
		return nil, err
	}
	caKey, err := x509.MarshalPKCS8PrivateKey(ca.Signer)
	if err != nil {
		return nil, err
	}
	tokenKey, err := newP256()
	if err != nil {
		return nil, err
	}
	jwk := jose.JSONWebKey{Key: tokenKey, KeyID: stepProvisioner, Algorithm: string(jose.ES256)}
	if s.tokens, err = jose.NewSigner(jose.SigningKey{Algorithm: jose.ES256, Key: jwk}, nil); err != nil {
		return nil, err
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
	err = errors.Join(err, os.Mkdir(dir, 0o700))
	for name, data := range map[string][]byte{
		"ca.json":  config,
		"root.pem": pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: ca.Root.Raw}),
		"ca.pem":   pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: ca.Intermediate.Raw}),
		"ca.key":   pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: caKey}),
	} {
		err = errors.Join(err, os.WriteFile(filepath.Join(dir, name), data, 0o600))
	}
	roots := x509.NewCertPool()
	roots.AddCert(ca.Root)
	return roots, err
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
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, url, bytes.NewReader(body))
	if err != nil {
		return err
	}
	resp, err := s.web.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if body, err = io.ReadAll(resp.Body); err != nil {
		return err
	}
	var signed struct{ Crt string }
	if resp.StatusCode != http.StatusCreated || json.Unmarshal(body, &signed) != nil {
		return fmt.Errorf("%s: %s", resp.Status, body)
	}
	return checkIssued([]byte(signed.Crt), key)
}
