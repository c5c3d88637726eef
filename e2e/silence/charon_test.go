//go:build e2e && unix

package silence

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/gateway"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/programs/devnet/devnettest"
	"github.com/quorate-pki/quorate/programs/ipseclab"
)

// TestCharon is the row for the connection from a gateway to strongSwan, which only the soak installs.
func TestCharon(t *testing.T) { row{start: startCharon}.run(t) }

// sharedKey is the swanctl.conf of both hosts. charon admits the cell, but the gateway must end its tunnel, because it
// has no certificate on the ledger.
const sharedKey = `connections { cells {
	version = 2
	remote_addrs = ` + ipseclab.GatewayAddress + `, 0.0.0.0/0
	local { auth = psk }
	remote { auth = psk }
} }
secrets { ike { secret = known-to-both-hosts } }
`

func startCharon(t *testing.T) *cell {
	if err := ipseclab.Available(); err != nil {
		testtier.Missing(t, "the IPsec lab ("+err.Error()+")")
	}
	dir := socketDir(t)
	lab := testkit.Must(ipseclab.Start(dir))
	t.Cleanup(lab.Close)
	for _, host := range []*ipseclab.Host{lab.Gateway, lab.Cell} {
		testkit.Check(t, os.WriteFile(filepath.Join(host.Dir, "swanctl.conf"), []byte(sharedKey), 0o600))
		testkit.Must(host.Run("swanctl", "--load-all"))
	}
	network := devnettest.Start(t, 1)
	device := network.PublishUnproven(t, "acme-cells", "small-cell", "ACME-1", devnettest.NewKey(t).Public(), "")
	toCharon := newRelay(t, "unix", lab.Gateway.Socket)
	cfg := gateway.Config{
		Nodes:       network.Nodes,
		Policy:      network.Policy,
		State:       "state",
		Operator:    "op-one",
		Rules:       gateway.Rules{{Vendors: []string{"acme-cells"}}},
		ForwardAuth: &gateway.ForwardAuthConfig{Listen: freeAddress(), Format: "nginx"},
		StrongSwan:  &gateway.StrongSwanConfig{Socket: toCharon.address, Connections: []string{"cells"}},
	}
	cfg.Monitor = freeAddress()
	file := filepath.Join(dir, "gateway.json")
	testkit.Check(t, input.WritePrivateJSON(file, cfg))
	p := startProcess(t, cfg.Monitor, exec.Command("quorate", "gateway", "--config", file))

	var opened bool // a tunnel, which the gateway has yet to end
	return &cell{
		daemon: p,
		relays: []*relay{toCharon},
		work: func(ctx context.Context) error {
			if !opened {
				_ = lab.Cell.Terminate(ctx, "cells") // The cell may have missed the end of its last tunnel.
				if err := lab.Cell.Initiate(ctx, "cells"); err != nil {
					return err
				}
			}
			list, err := lab.Gateway.Run("swanctl", "--list-sas")
			if err != nil {
				return err
			}
			opened = strings.Contains(list, "ESTABLISHED")
			if opened {
				return errors.New("a refused peer keeps its tunnel")
			}
			return nil
		},
		unrelated: func(ctx context.Context) error {
			return forwardAuth(ctx, cfg.ForwardAuth.Listen, device.Certificates[0].DER)
		},
		reported: p.probeNames("/readyz/strongswan", "charon"),
		restartPeer: func() {
			testkit.Check(t, lab.Gateway.RestartCharon())
			testkit.Must(lab.Gateway.Run("swanctl", "--load-all"))
			opened = false
		},
	}
}

// forwardAuth fails unless a gateway admits a certificate.
func forwardAuth(ctx context.Context, address string, der []byte) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+address, nil)
	if err != nil {
		return err
	}
	req.Header.Set(gateway.HeaderCertificate, url.PathEscape(string(ca.EncodeCertificate(der))))
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return fmt.Errorf("forward auth answers %s", resp.Status)
	}
	return nil
}
