package ipseclab

import (
	"context"
	"fmt"
	"time"

	"github.com/strongswan/govici/vici"
)

// peerConfig is a connection without a CHILD SA. charon would use one IKE SA for all equal connections, so each has
// another rekey_time.
const peerConfig = `connections {
	%s {
		version = 2
		local_addrs = %s
		remote_addrs = ` + GatewayAddress + `
		unique = never
		mobike = no
		rekey_time = %ds
		local { certs = %s }
		remote { auth = pubkey }
	}
}
`

// Peer returns the name and the text of the n-th of many connections for the cell's swanctl.conf. Each gets an IKE SA
// of its own, so that one charon can stand for a fleet. The certificate is a file in x509, and the address is one of
// the cell's, or "%any".
func Peer(n int, certificate, address string) (connection, config string) {
	const day = 24 * 60 * 60
	connection = fmt.Sprint("peer", n)
	return connection, fmt.Sprintf(peerConfig, connection, address, day+n, certificate)
}

// Initiate opens the IKE SA of a connection, and waits for the result. It is much faster than running swanctl.
func (h *Host) Initiate(ctx context.Context, connection string) error {
	return h.call(ctx, "initiate", map[string]string{"ike": connection, "timeout": "30000", "loglevel": "-1"})
}

// InitiateChild opens a CHILD SA, and waits for the result.
func (h *Host) InitiateChild(ctx context.Context, child string) error {
	return h.call(ctx, "initiate", map[string]string{"child": child, "timeout": "30000", "loglevel": "-1"})
}

// Rekey starts to rekey the IKE SA of a connection. It fails if there is none.
func (h *Host) Rekey(ctx context.Context, connection string) error {
	return h.call(ctx, "rekey", map[string]string{"ike": connection})
}

// RekeyChildren starts to rekey all CHILD SAs of a name.
func (h *Host) RekeyChildren(ctx context.Context, child string) error {
	return h.call(ctx, "rekey", map[string]string{"child": child})
}

// Terminate drops the IKE SA of a connection without waiting for the peer. It fails if there is none.
func (h *Host) Terminate(ctx context.Context, connection string) error {
	return h.call(ctx, "terminate", map[string]string{"ike": connection, "force": "yes", "timeout": "-1"})
}

func (h *Host) call(ctx context.Context, command string, arguments map[string]string) error {
	request, err := vici.MarshalMessage(arguments)
	if err != nil {
		return err
	}
	session, err := vici.NewSession(vici.WithSocketPath(h.Socket))
	if err != nil {
		return err
	}
	defer session.Close()
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	if _, err := session.Call(ctx, command, request); err != nil {
		return fmt.Errorf("%s %s: %w", command, arguments["ike"]+arguments["child"], err)
	}
	return nil
}
