// Package freeport finds free TCP ports for test servers that cannot listen on port 0.
//
// The usual method is to listen on port 0 and close the listener. The kernel can then give that port to an outgoing
// connection before the server binds it. This package avoids the race by choosing ports below the ephemeral range. On
// Linux it also claims each port for a while, so that no other caller gets it while its server starts or restarts.
package freeport

import (
	"fmt"
	"math/rand/v2"
	"net"
	"runtime"
	"time"
)

// The ephemeral range starts at 32768 on Linux (net.ipv4.ip_local_port_range) and at 49152 on other systems.
const lowest, end = 10000, 32768

// claimTime is how long a port stays claimed, unless the process ends first.
const claimTime = 10 * time.Minute

// Find returns n different addresses of the form "127.0.0.1:PORT" that are currently free.
func Find(n int) (addresses []string, err error) {
	first, err := Range(n)
	if err != nil {
		return nil, err
	}
	for port := first; port < first+n; port++ {
		addresses = append(addresses, fmt.Sprintf("127.0.0.1:%d", port))
	}
	return addresses, nil
}

// Range returns the first of n consecutive ports that are currently free on the loopback interface.
func Range(n int) (first int, err error) {
	for range 100 {
		first = lowest + rand.IntN(end-lowest-n)
		err = claimRange(first, n)
		if err == nil {
			return first, nil
		}
	}
	return 0, fmt.Errorf("no %d free ports: %w", n, err)
}

// claimRange claims n consecutive ports, and stops at the first one that is not free.
func claimRange(first, n int) error {
	for port := first; port < first+n; port++ {
		if err := claim(port); err != nil {
			return err
		}
	}
	return nil
}

// claim claims a port, and checks that it is free. The claim is an abstract socket, which has no file and belongs to
// the same network namespace as the port.
func claim(port int) error {
	if runtime.GOOS == "linux" {
		held, err := net.Listen("unix", fmt.Sprintf("@quorate-port-%d", port))
		if err != nil {
			return err
		}
		time.AfterFunc(claimTime, func() { held.Close() })
	}
	l, err := net.Listen("tcp", fmt.Sprintf("127.0.0.1:%d", port))
	if err != nil {
		return err
	}
	return l.Close()
}
