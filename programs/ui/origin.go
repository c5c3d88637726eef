package ui

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net"
	"runtime"
	"strconv"
	"strings"
	"syscall"
)

// listen listens at one port on both loopback addresses, because a browser tries both for a name below localhost, and
// another user must not answer at either. Port 0 means a free one.
func listen(port uint16) ([]net.Listener, error) {
	for range 10 {
		first, err := net.Listen("tcp", net.JoinHostPort("127.0.0.1", strconv.Itoa(int(port))))
		if err != nil {
			return nil, err
		}
		second, err := net.Listen("tcp", fmt.Sprintf("[::1]:%d", portOf(first)))
		if err == nil {
			return []net.Listener{first, second}, nil
		}
		if errors.Is(err, syscall.EADDRNOTAVAIL) || errors.Is(err, syscall.EAFNOSUPPORT) { // There is no IPv6.
			return []net.Listener{first}, nil
		}
		err = errors.Join(err, first.Close())
		if port != 0 {
			return nil, err
		}
	}
	return nil, errors.New("no port is free on both 127.0.0.1 and ::1")
}

func portOf(l net.Listener) int { return l.Addr().(*net.TCPAddr).Port }

// freshHost returns a host name that no browser has seen. An earlier server at the same origin could have left a
// service worker or a cached script there, which would receive the token.
//
// Browsers resolve every name below localhost to loopback (RFC 6761, section 6.3), except that Safari leaves that to
// the system. If a Mac cannot resolve the name, the host is its address, and only the port is new.
func freshHost(ctx context.Context) string {
	name := strings.ToLower(rand.Text()[:12]) + ".localhost"
	if runtime.GOOS == "darwin" {
		if _, err := net.DefaultResolver.LookupHost(ctx, name); err != nil {
			return "127.0.0.1"
		}
	}
	return name
}
