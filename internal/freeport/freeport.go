// Package freeport finds free TCP ports for test servers that cannot listen on port 0.
//
// The usual method is to listen on port 0 and close the listener. The kernel can then give that port to an outgoing
// connection before the server binds it. This package avoids the race by choosing ports below the ephemeral range.
package freeport

import (
	"fmt"
	"math/rand/v2"
	"net"
)

// The ephemeral range starts at 32768 on Linux (net.ipv4.ip_local_port_range) and at 49152 on other systems.
const lowest, end = 10000, 32768

// Find returns n different addresses of the form "127.0.0.1:PORT" that are currently free.
func Find(n int) (addresses []string, err error) {
	for tries := 0; len(addresses) < n; tries++ {
		address := fmt.Sprintf("127.0.0.1:%d", lowest+rand.IntN(end-lowest))
		l, err := net.Listen("tcp", address)
		if err != nil && tries < 100*n {
			continue // the port is in use, possibly by an earlier iteration
		}
		if err != nil {
			return nil, fmt.Errorf("no free port: %w", err)
		}
		defer l.Close() // keep the port reserved until all are found
		addresses = append(addresses, address)
	}
	return addresses, nil
}

// Range returns the first of n consecutive ports that are currently free on the loopback interface.
func Range(n int) (first int, err error) {
	for range 100 {
		first = lowest + rand.IntN(end-lowest-n)
		for port := first; port < first+n; port++ {
			var l net.Listener
			if l, err = net.Listen("tcp", fmt.Sprintf("127.0.0.1:%d", port)); err != nil {
				break
			}
			l.Close()
		}
		if err == nil {
			return first, nil
		}
	}
	return 0, fmt.Errorf("no %d free ports: %w", n, err)
}
