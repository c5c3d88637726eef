package main

import (
	"context"
	"crypto"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/reason"
)

// rivalName is the vendor that competes with the measured one.
const rivalName = "bolt-sensors"

// A rival is a registered vendor with a P-521 CA.
type rival struct {
	line    ledger.Signer
	profile *profile.Profile
	clients []*client.Client // one for each member, which send from 127.0.0.2
	costly  [][]byte         // the operations of one transaction, which fail only at their signatures
	serial  atomic.Int64
}

func dialerFrom(ip net.IP) *net.Dialer { return &net.Dialer{LocalAddr: &net.TCPAddr{IP: ip}} }

// prepareRival registers the rival's CA, which needs no vote.
func (b *hostileBench) prepareRival() (err error) {
	r := &b.rival
	r.profile, _ = profile.ByName("iot")
	if r.line, _, err = input.ReadSigner(b.path("consortium", "orgs", rivalName, "line.key")); err != nil {
		return err
	}
	transport := &http.Transport{MaxIdleConnsPerHost: 60, DialContext: dialerFrom(net.IPv4(127, 0, 0, 2)).DialContext}
	for _, m := range b.running {
		c, err := client.New(client.Config{Nodes: []string{m.URL}, HTTP: &http.Client{Transport: transport}})
		if err != nil {
			return err
		}
		r.clients = append(r.clients, c)
	}
	key, err := ca.GenerateKey(profile.P521, rand.Reader)
	if err != nil {
		return err
	}
	root, leaf, err := rivalCertificates(key)
	if err != nil {
		return err
	}
	leaf[len(leaf)-1] ^= 1
	issuer := ledger.Sum(root)
	body := ledger.EncodeBody(ledger.OpPublish,
		ledger.Publish{Profile: uint64(r.profile.ID), Certificate: leaf, CA: &issuer})
	r.costly = slices.Repeat([][]byte{body}, int(ledger.MaxWeight/ledger.Weight(body)))
	return b.registerRivalCA(root, key)
}

// rivalCertificates returns a CA's certificate and one that it has issued to a device.
func rivalCertificates(key crypto.Signer) (root, leaf []byte, err error) {
	now := time.Now().Add(-time.Minute)
	parent := &x509.Certificate{Subject: pkix.Name{CommonName: "Bolt CA"},
		NotBefore: now, NotAfter: now.AddDate(2, 0, 0),
		IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign, SubjectKeyId: []byte{1}}
	if root, err = x509.CreateCertificate(rand.Reader, parent, parent, key.Public(), key); err != nil {
		return nil, nil, err
	}
	device, err := ca.GenerateKey(profile.P256, rand.Reader)
	if err != nil {
		return nil, nil, err
	}
	leaf, err = x509.CreateCertificate(rand.Reader, &x509.Certificate{Subject: pkix.Name{SerialNumber: "BOLT-COSTLY"},
		NotBefore: now, NotAfter: now.AddDate(1, 0, 0), KeyUsage: x509.KeyUsageDigitalSignature},
		parent, device.Public(), key)
	return root, leaf, err
}

func (b *hostileBench) registerRivalCA(root []byte, key crypto.Signer) error {
	spki, err := x509.MarshalPKIXPublicKey(key.Public())
	if err != nil {
		return err
	}
	signer, err := ledger.NewSigner(key, spki)
	if err != nil {
		return err
	}
	namespaces, err := b.clients[0].Registry().Namespaces(b.ctx)
	if err != nil {
		return err
	}
	op := ledger.CA{Certificate: root, Alg: signer.Alg()}
	for _, n := range namespaces {
		if n.Value == "BOLT-" {
			op.Owner, op.Namespaces = n.Owner, []ledger.OrgID{n.ID}
		}
	}
	if op.Possession, err = signer.SignCOSE(ledger.CAMessage(op.Owner, root)); err != nil {
		return err
	}
	admins, err := b.adminKeys(rivalName)
	if err != nil {
		return err
	}
	return b.operate(admins, ledger.EncodeBody(ledger.OpCA, op))
}

// repeat sends requests to one member until ctx ends. A request that is turned away counts too. Any other result
// must have the code want, which shows that the member has done the work that the load is meant to cause.
func (b *hostileBench) repeat(ctx context.Context, worker int, requests *atomic.Int64, want reason.Code,
	send func(*client.Client) ([]ledger.Verdict, error)) error {
	turnedAway := []reason.Code{reason.Busy, reason.RateLimited}
	for {
		verdicts, err := send(b.rival.clients[worker%len(b.rival.clients)])
		code, refused := reason.CodeOf(err)
		if len(verdicts) > 0 {
			code = verdicts[len(verdicts)-1].Code
		}
		switch {
		case ctx.Err() != nil:
			return nil
		case err != nil && !refused:
			return err
		case code != want && !slices.Contains(turnedAway, code):
			return fmt.Errorf("the load's request got %s, not %s: %v", code, want, err)
		}
		requests.Add(1)
	}
}

// submitAs signs operations with the rival's line key, and submits them.
func (b *hostileBench) submitAs(ctx context.Context, c *client.Client, bodies [][]byte) ([]ledger.Verdict, error) {
	raw, err := b.signed(bodies, b.rival.line)
	if err != nil {
		return nil, err
	}
	res, err := c.Submit(ctx, raw)
	return res.Verdicts, err
}

// publishBatches publishes full transactions of new P-256 certificates.
func (b *hostileBench) publishBatches(ctx context.Context, worker int, requests *atomic.Int64) error {
	const room = ledger.MaxSubmission - 1000 // for the operations, each of which also has a hash in the envelope
	r := &b.rival
	return b.repeat(ctx, worker, requests, reason.Accepted, func(c *client.Client) ([]ledger.Verdict, error) {
		var bodies [][]byte
		for size := 0; size < room && len(bodies) < ledger.MaxOperations; {
			key, err := ca.GenerateKey(profile.P256, rand.Reader)
			if err != nil {
				return nil, err
			}
			der, err := ca.SelfIssue(ca.SelfIssueConfig{Profile: r.profile, Key: key, Rand: rand.Reader,
				SkipVerify: true, Serial: fmt.Sprint("BOLT-", r.serial.Add(1)),
				NotBefore: b.begun.Truncate(time.Second)})
			if err != nil {
				return nil, err
			}
			body := ledger.EncodeBody(ledger.OpPublish,
				ledger.Publish{Profile: uint64(r.profile.ID), Certificate: der})
			bodies, size = append(bodies, body), size+len(body)+40
		}
		return b.submitAs(ctx, c, bodies)
	})
}

// floodAnonymously submits operations that are costly to decode, signed by an unknown key.
func (b *hostileBench) floodAnonymously(ctx context.Context, worker int, requests *atomic.Int64) error {
	key, err := ca.GenerateKey(profile.P256, rand.Reader)
	if err != nil {
		return err
	}
	spki, err := x509.MarshalPKIXPublicKey(key.Public())
	if err != nil {
		return err
	}
	nobody, err := ledger.NewSigner(key, spki)
	if err != nil {
		return err
	}
	rights := slices.Repeat([]ledger.CallRight{{Commands: make([]string, 1024)}}, 39)
	body := ledger.EncodeBody(ledger.OpLineKey, ledger.LineKey{Calls: rights})
	raw, err := b.signed(slices.Repeat([][]byte{body}, 12), nobody)
	if err != nil {
		return err
	}
	return b.repeat(ctx, worker, requests, reason.NotAuthenticated, func(c *client.Client) ([]ledger.Verdict, error) {
		_, err := c.Submit(ctx, raw)
		return nil, err
	})
}

// tryCostly asks for dry runs of the rival's costly operations.
func (b *hostileBench) tryCostly(ctx context.Context, worker int, requests *atomic.Int64) error {
	tx := ledger.Tx{Channel: b.channel, Expires: ledger.MillisOf(time.Now().Add(time.Hour))}
	s, err := ledger.SignTx(tx, b.rival.costly, ledger.ForDryRun, b.rival.line)
	if err != nil {
		return err
	}
	return b.repeat(ctx, worker, requests, reason.IssuerSignature, func(c *client.Client) ([]ledger.Verdict, error) {
		return c.DryRun(ctx, s.Encode())
	})
}

// submitCostly submits the rival's costly operations.
func (b *hostileBench) submitCostly(ctx context.Context, worker int, requests *atomic.Int64) error {
	return b.repeat(ctx, worker, requests, reason.IssuerSignature, func(c *client.Client) ([]ledger.Verdict, error) {
		return b.submitAs(ctx, c, b.rival.costly)
	})
}

// holdConnection keeps a silent connection to the first member, and opens another a second after that is closed.
func (b *hostileBench) holdConnection(ctx context.Context, worker int, requests *atomic.Int64) error {
	dialer := dialerFrom(net.IPv4(127, 0, 1, byte(1+worker%64)))
	return poll(ctx, time.Second, func() (bool, error) {
		c, err := dialer.DialContext(ctx, "tcp", strings.TrimPrefix(b.running[0].URL, "http://"))
		if err != nil {
			return false, err
		}
		defer context.AfterFunc(ctx, func() { _ = c.Close() })()
		requests.Add(1)
		_, _ = io.Copy(io.Discard, c) // An error also means that the connection has ended.
		_ = c.Close()
		return false, nil
	})
}
