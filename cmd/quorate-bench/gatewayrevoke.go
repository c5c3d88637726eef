package main

import (
	"context"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/strongswan/govici/vici"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/enroll"
	"github.com/quorate-pki/quorate/gateway"
	"github.com/quorate-pki/quorate/internal/outbound"
	"github.com/quorate-pki/quorate/programs/ipseclab"
)

const (
	loadedCRLs         = "loaded.pem" // the reload command copies the CRLs to this file
	enforcementTimeout = time.Minute
)

// The configurations of the security gateway and of one cell. The namespaces cannot reach OCSP, so unlike the recipe
// they do not demand it. Only the gateway's termination is measured.
const (
	segwConfig = `connections { cells { pools = cells
		local { certs = segw.pem }
		remote { auth = pubkey }
		children { core { local_ts = 10.1.0.0/24 } } } }
	pools { cells { addrs = 10.2.0.0/16 } }`
	cellConfig = `connections { %[1]s { remote_addrs = ` + ipseclab.GatewayAddress + `
		vips = 0.0.0.0
		local { certs = %[1]s.pem }
		remote { auth = pubkey }
		children { %[1]s { remote_ts = 10.1.0.0/24 } } } }
	`
)

// A cell is an enrolled device.
type cell struct {
	name       string
	cert       tls.Certificate // its operator certificate
	revocation []byte          // a transaction that revokes its identity
}

// enrolCells publishes a device for each sample and each open tunnel, transfers it to the operator and issues its
// operator certificate. It returns the samples.
func (b *gatewayBench) enrolCells() (cells []cell, err error) {
	if err := b.readKeys(); err != nil {
		return nil, err
	}
	ders, indexes, err := b.publish(b.samples + b.tunnels)
	if err != nil {
		return nil, err
	}
	if err := b.transfer(ders, indexes, b.operator.Env.Organisation.ID); err != nil {
		return nil, err
	}
	var config string
	for i, der := range ders {
		c := cell{name: fmt.Sprint("cell", i)}
		identity, _ := x509.ParseCertificate(der) // The ledger has accepted it.
		client, err := b.operator.Env.Issuer.Authenticate(b.ctx, identity)
		if err != nil {
			return nil, err
		}
		if c.cert, err = b.issue(enroll.Request{Client: client}, "cell", c.name); err != nil {
			return nil, err
		}
		if i >= b.samples {
			connection, text := ipseclab.Peer(i, c.name+".pem", "%any")
			b.peers = append(b.peers, connection)
			config += text
			continue
		}
		if c.revocation, err = b.revocation(der, indexes[i]); err != nil {
			return nil, err
		}
		cells, config = append(cells, c), config+fmt.Sprintf(cellConfig, c.name)
	}
	if b.lab == nil {
		return cells, nil
	}
	_, err = b.issue(enroll.Request{
		Template: "gateway",
		Names:    enroll.Names{DNS: []string{"segw." + b.operator.Name + ".example"}},
	}, "segw", "segw")
	return cells, errors.Join(err, b.configure(b.lab.Gateway, segwConfig), b.configure(b.lab.Cell, config))
}

// issue issues a certificate for a new key. If there is a lab, it installs both in the directory of one of its hosts.
func (b *gatewayBench) issue(req enroll.Request, host, name string) (pair tls.Certificate, _ error) {
	key, err := ca.GenerateKey(profile.P256, rand.Reader)
	if err != nil {
		return pair, err
	}
	req.ID, req.PublicKey, req.Evidence = "bench/"+name, key.Public(), []byte(name)
	issued, err := b.operator.Env.Issuer.Issue(b.ctx, req)
	if err != nil {
		return pair, err
	}
	pair = tls.Certificate{Certificate: [][]byte{issued.Certificate.Raw}, Leaf: issued.Certificate, PrivateKey: key}
	if b.lab == nil {
		return pair, nil
	}
	return pair, errors.Join(ca.WriteKey(b.path(host, "private", name+".key"), key),
		ca.WriteCertificate(b.path(host, "x509", name+".pem"), issued.Certificate.Raw))
}

// configure loads the operator's CA and a swanctl.conf into a host.
func (b *gatewayBench) configure(h *ipseclab.Host, config string) error {
	err := os.WriteFile(filepath.Join(h.Dir, "swanctl.conf"), []byte(config), 0o600)
	for i, cert := range b.operator.Env.Issuer.Chain() {
		err = errors.Join(err,
			os.WriteFile(filepath.Join(h.Dir, "x509ca", fmt.Sprint(i, ".pem")), ca.EncodeCertificate(cert.Raw), 0o600))
	}
	if err == nil {
		_, err = h.Run("swanctl", "--load-all")
	}
	return err
}

// openTunnels connects the devices that are not revoked to the security gateway.
func (b *gatewayBench) openTunnels() error {
	b.logf("opening %d tunnels", len(b.peers))
	for _, connection := range b.peers {
		if err := b.lab.Cell.Initiate(b.ctx, connection); err != nil {
			return err
		}
	}
	return nil
}

// checkTunnels fails unless the security gateway has exactly one tunnel for each device that is not revoked.
func (b *gatewayBench) checkTunnels() error {
	list, err := b.lab.Gateway.Run("swanctl", "--list-sas", "--raw")
	if err != nil {
		return err
	}
	if n := strings.Count(list, "state=ESTABLISHED"); n != b.tunnels {
		return fmt.Errorf("%d tunnels are left after the revocations, but %d devices are good", n, b.tunnels)
	}
	return nil
}

// revokeCells revokes the cells one after another. It does not wait for the CRLs in between.
func (b *gatewayBench) revokeCells(r *gatewayFigures, cells []cell) error {
	b.logf("revoking %d devices", len(cells))
	ctx, cancel := context.WithTimeout(b.ctx, enforcementTimeout+time.Duration(len(cells))*2*time.Second)
	defer cancel()
	events := make(chan vici.Event, 16)
	if b.lab != nil {
		session, err := vici.NewSession(vici.WithSocketPath(b.lab.Gateway.Socket))
		if err != nil {
			return err
		}
		defer session.Close()
		session.NotifyEvents(events)
		if err := session.Subscribe("ike-updown"); err != nil {
			return err
		}
	}
	// A reload covers several revocations, so a watcher notes when each serial number first appears.
	listed := make(chan map[string]time.Time, 1)
	go func() { listed <- b.watchCRLs(ctx, len(cells)) }()

	var begins []time.Time
	var refused, disconnected, closed, reloaded []time.Duration
	for _, c := range cells {
		// The gateway must have accepted the cell before, or a refusal would prove nothing.
		if err := awaitStatus(ctx, b.auth, c.cert.Leaf.Raw, http.StatusOK); err != nil {
			return err
		}
		ended, err := b.connect(c.cert)
		if err != nil {
			return err
		}
		begin, refusal, down, err := b.revokeCell(ctx, c, events)
		if err != nil {
			return fmt.Errorf("revoking %s: %w", c.name, err)
		}
		select {
		case at := <-ended:
			disconnected = append(disconnected, at.Sub(begin))
		case <-ctx.Done():
			return fmt.Errorf("the connection of %s stays open: %w", c.name, ctx.Err())
		}
		begins, refused, closed = append(begins, begin), append(refused, refusal.Sub(begin)),
			append(closed, down.Sub(begin))
	}
	times := <-listed
	for i, c := range cells {
		at, ok := times[c.cert.Leaf.SerialNumber.String()]
		if !ok {
			return fmt.Errorf("the CRLs do not list %s", c.name)
		}
		reloaded = append(reloaded, at.Sub(begins[i]))
	}
	r.Refused, r.ConnectionClosed, r.CRLReloaded = distribute(refused), distribute(disconnected), distribute(reloaded)
	if b.lab == nil {
		return nil
	}
	r.TunnelClosed = new(distribute(closed))
	return b.checkTunnels()
}

// revokeCell connects a cell and revokes it. It returns when it submitted the revocation, when forward auth first
// refused the cell, and when the security gateway dropped the tunnel.
func (b *gatewayBench) revokeCell(
	ctx context.Context, c cell, events <-chan vici.Event,
) (begin, refused, closed time.Time, err error) {
	if b.lab != nil {
		_, err = b.lab.Cell.Run("swanctl", "--initiate", "--child", c.name, "--timeout", "30")
	}
	if err != nil {
		return begin, refused, closed, err
	}
	var submitting sync.WaitGroup
	var submitErr error
	begin = time.Now()
	submitting.Go(func() { _, submitErr = b.submit(0, c.revocation) })
	err = awaitStatus(ctx, b.auth, c.cert.Leaf.Raw, http.StatusForbidden)
	refused = time.Now()
	submitting.Wait()
	for err = errors.Join(err, submitErr); err == nil && b.lab != nil && closed.IsZero(); {
		select {
		case event, ok := <-events:
			if !ok {
				err = errors.New("charon has stopped")
			} else if event.Message.Get("up") != "yes" {
				if closed = event.Timestamp; closed.Before(begin) {
					err = errors.New("the tunnel closed before the revocation")
				}
			}
		case <-ctx.Done():
			err = fmt.Errorf("the tunnel stays open: %w", ctx.Err())
		}
	}
	return begin, refused, closed, err
}

// awaitStatus asks forward auth at an address about a certificate until it answers with a status.
func awaitStatus(ctx context.Context, address string, der []byte, status int) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+address, nil)
	if err != nil {
		return err
	}
	req.Header.Set(gateway.HeaderCertificate, url.PathEscape(string(ca.EncodeCertificate(der))))
	web := outbound.Named()
	defer web.CloseIdleConnections()
	for ; ; time.Sleep(2 * time.Millisecond) {
		resp, err := web.Do(req)
		if err != nil {
			return err
		}
		if err := resp.Body.Close(); err != nil || resp.StatusCode == status {
			return err
		}
	}
}

// watchCRLs returns when each serial number first appeared in the reloaded CRLs, once n have or ctx ends.
func (b *gatewayBench) watchCRLs(ctx context.Context, n int) map[string]time.Time {
	times := map[string]time.Time{}
	for ; len(times) < n && ctx.Err() == nil; time.Sleep(50 * time.Millisecond) {
		data, _ := os.ReadFile(b.path(loadedCRLs)) // A file that is missing or half copied is read again.
		for block, rest := pem.Decode(data); block != nil; block, rest = pem.Decode(rest) {
			list, err := x509.ParseRevocationList(block.Bytes)
			if err != nil {
				continue
			}
			for _, e := range list.RevokedCertificateEntries {
				if serial := e.SerialNumber.String(); times[serial].IsZero() {
					times[serial] = time.Now()
				}
			}
		}
	}
	return times
}
