package daemon

import (
	"io"
	"net/http"
	"net/netip"
	"strings"
	"testing"

	"github.com/quorate-pki/quorate/internal/testkit"
)

var testProxies = testkit.Must(parseProxies(map[string]string{
	"10.0.0.0/8": XForwardedFor,
	"10.0.0.9":   Forwarded,
	"10.0.0.8":   ProxyProtocol,
}))

func TestClientAddress(t *testing.T) {
	for _, c := range []struct{ peer, xff, forwarded, want string }{
		{"192.0.2.1", "1.1.1.1", "for=1.1.1.1", "192.0.2.1"},
		{"10.0.0.8", "1.1.1.1", "for=1.1.1.1", "10.0.0.8"},
		{"10.0.0.1", "", "for=1.1.1.1", "10.0.0.1"},
		{"10.0.0.1", "6.6.6.6, 1.1.1.1", "", "1.1.1.1"},
		{"10.0.0.1", "6.6.6.6\n1.1.1.1:80", "", "1.1.1.1"},
		{"10.0.0.1", "6.6.6.6, 1.1.1.1, 10.0.0.2", "", "1.1.1.1"},
		{"10.0.0.1", "6.6.6.6, unknown", "", "10.0.0.1"},
		{"10.0.0.1", "::ffff:1.1.1.1", "", "1.1.1.1"},
		{"10.0.0.1", "2001:db8::1", "", "2001:db8::1"},
		{"10.0.0.1", "10.0.0.9", "for=6.6.6.6", "10.0.0.9"},
		{"10.0.0.9", "6.6.6.6", `for="6.6.6.6, proto=https;For="[2001:db8::1]:4711"`, "2001:db8::1"},
		{"10.0.0.9", "", `for="[2001:db8::1]"`, "2001:db8::1"},
		{"10.0.0.9", "", `for=6.6.6.6, for=_hidden`, "10.0.0.9"},
		{"10.0.0.9", "", `host="x;for=6.6.6.6";for=1.1.1.1`, "10.0.0.9"},
		{"10.0.0.9", "", `for=1.1.1.1;host="x,for=6.6.6.6;y"`, "10.0.0.9"},
	} {
		header := http.Header{"X-Forwarded-For": strings.Split(c.xff, "\n"), "Forwarded": {c.forwarded}}
		if got := testProxies.client(netip.MustParseAddr(c.peer), header); got.String() != c.want {
			t.Errorf("%+v: got %s", c, got)
		}
	}
}

// FuzzClientAddress checks that nothing which a client sends hides the address that the proxy appends.
func FuzzClientAddress(f *testing.F) {
	f.Add(`for="6.6.6.6`)
	f.Add("10.0.0.2,")
	f.Fuzz(func(t *testing.T, forged string) {
		header := http.Header{"X-Forwarded-For": {forged + ", 1.1.1.1"}, "Forwarded": {forged, "for=1.1.1.1"}}
		for _, peer := range []netip.Addr{netip.MustParseAddr("10.0.0.1"), netip.MustParseAddr("10.0.0.9")} {
			if got := testProxies.client(peer, header); got.String() != "1.1.1.1" {
				t.Errorf("through %s, the client is %s", peer, got)
			}
			if !testProxies.client(peer, http.Header{"X-Forwarded-For": {forged}, "Forwarded": {forged}}).IsValid() {
				t.Errorf("through %s, there is no client", peer)
			}
		}
	})
}

func TestProxyProtocolOnlyFromProxies(t *testing.T) {
	_, address := start(t, Settings{TrustedProxies: map[string]string{"127.0.0.9": ProxyProtocol}}, echoClient)
	silent := testkit.Must(dialerFrom("127.0.0.9").Dial("tcp", address)) // must not hold up the other connections
	defer silent.Close()
	const header, request = "PROXY TCP4 192.0.2.1 127.0.0.1 1 2\r\n", "GET / HTTP/1.0\r\n\r\n"
	for _, c := range []struct{ from, send, want string }{
		{"127.0.0.9", header + request, "192.0.2.1"},
		{"127.0.0.9", "PROXY UNKNOWN\r\n" + request, "127.0.0.9"},
		{"127.0.0.9", request, ""},
		{"127.0.0.2", header + request, ""},
		{"127.0.0.2", request, "127.0.0.2"},
	} {
		conn := testkit.Must(dialerFrom(c.from).Dial("tcp", address))
		conn.Write([]byte(c.send))
		answer, _ := io.ReadAll(conn)
		conn.Close()
		served := strings.Contains(string(answer), " 200 OK")
		if served != (c.want != "") || !strings.HasSuffix(string(answer), c.want) {
			t.Errorf("%+v: got %q", c, answer)
		}
	}
}
