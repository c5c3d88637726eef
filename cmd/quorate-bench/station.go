package main

import (
	"cmp"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"time"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/ca/keystore"
	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/enroll/station"
	"github.com/quorate-pki/quorate/internal/freeport"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/programs/installation/bootstrap"
)

const (
	stationClients = 16
	stationTarget  = 1000 // requests per second
)

// station sends CSRs to a station in a process of its own. The station is offline, because the members would otherwise
// take most of this machine's processors to validate its uploads.
func (b *batchBench) station(r *batchFigures) error {
	address, err := freeport.Find(1)
	if err != nil {
		return err
	}
	cfg := &station.Config{
		Listen:       address[0],
		State:        b.path("station"),
		Nodes:        []string{"http://127.0.0.1:1"},
		Policy:       b.path("consortium", bootstrap.PolicyName),
		Organisation: "acme-cells",
		LineKey:      b.path("consortium", "orgs", "acme-cells", "line.key"),
		CA:           b.path("ca.pem"),
		CAKey:        b.path("ca.key"),
		OCSPURL:      "http://ocsp.vendor.example/ocsp",
		SerialPrefix: "ACME-",
		DNSSuffix:    "acme-cells.example",
	}
	clients, err := station.OpenClients(cfg)
	if err != nil {
		return err
	}
	client, addErr := clients.Add(b.ctx, "bench", station.RoleLine)
	bodies, csrErr := stationRequests(min(b.count, benchCertificates))
	self, selfErr := os.Executable()
	if err := errors.Join(addErr, csrErr, selfErr, clients.Close(), b.createCA(cfg),
		input.WritePrivateJSON(b.path("station.json"), cfg)); err != nil {
		return err
	}
	web, url := newWebClient(nil, stationClients), "http://"+cfg.Listen
	p, err := startProcess(b.ctx, exec.Command(self, "step", "batch", "station", "--config", b.path("station.json")),
		web, url+"/readyz")
	if err != nil {
		return err
	}
	defer p.stop()
	b.logf("sending %s to a station", cli.Count(len(bodies), "CSR"))
	begin := time.Now()
	err = inParallel(stationClients, len(bodies), func(i int) error {
		return post(b.ctx, web, url+"/v1/certificates", http.Header{"Authorization": {"Bearer " + client[0].Token}},
			bodies[i], &struct{}{})
	})
	r.StationPerSecond, r.StationPeakMiB = float64(len(bodies))/time.Since(begin).Seconds(), p.peakMiB()
	r.StationRatio = r.StationPerSecond / stationTarget
	return err
}

// createCA creates the CA that a station's configuration names.
func (b *batchBench) createCA(cfg *station.Config) error {
	key, err := keystore.Create(cfg.CAKey, profile.P256)
	if err != nil {
		return err
	}
	t := &x509.Certificate{
		Subject:               pkix.Name{CommonName: "Acme line CA"},
		NotBefore:             b.begun.Add(-time.Hour),
		NotAfter:              b.begun.AddDate(10, 0, 0),
		IsCA:                  true,
		BasicConstraintsValid: true,
		KeyUsage:              x509.KeyUsageCertSign,
	}
	der, err := x509.CreateCertificate(rand.Reader, t, t, key.Public(), key)
	return cmp.Or(err, ca.WriteCertificate(cfg.CA, der))
}

// stationRequests returns the JSON bodies of n requests, each with a CSR for a new P-256 key.
func stationRequests(n int) (bodies [][]byte, err error) {
	for i := range n {
		key, err := ca.GenerateKey(profile.P256, rand.Reader)
		if err != nil {
			return nil, err
		}
		csr, err := x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{
			Subject: pkix.Name{SerialNumber: fmt.Sprintf("ACME-S%08d", i)},
		}, key)
		if err != nil {
			return nil, err
		}
		body, _ := json.Marshal(map[string][]byte{"csr": csr}) // It cannot fail.
		bodies = append(bodies, body)
	}
	return bodies, nil
}
