package testkit

import (
	"net"
	"runtime"
	"testing"
)

// Flood opens 4,096 connections to a loopback address, 64 from each address from 127.0.1.1 to 127.0.1.64. Each sends
// the text and then stays silent until the test ends. Flood skips the test on systems that lack those addresses.
func Flood(t testing.TB, address, text string) (conns []net.Conn) {
	t.Helper()
	if runtime.GOOS != "linux" {
		t.Skip("only Linux has many loopback addresses by default")
	}
	for i := range 4096 {
		dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 1, byte(1+i%64))}}
		c, err := dialer.DialContext(t.Context(), "tcp", address)
		Check(t, err)
		t.Cleanup(func() { _ = c.Close() })
		_, _ = c.Write([]byte(text)) // The server may have evicted the connection.
		conns = append(conns, c)
	}
	return conns
}
