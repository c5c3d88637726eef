package outbound

import (
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/reason"
)

func TestCheck(t *testing.T) {
	private := Policy{Allow: prefixes("10.0.0.0/8", "100.64.0.0/10", "fc00::/7", "169.254.0.0/16", "169.254.7.7/32")}
	for _, test := range []struct {
		policy    Policy
		allowed   bool
		addresses string
	}{
		{Policy{}, true, "1.1.1.1 172.32.0.1 2606:4700::1 ::ffff:1.1.1.1 64:ff9b::1.1.1.1"},
		{Policy{}, false, "0.0.0.0 127.0.0.2 10.1.2.3 172.31.0.1 192.168.0.1 100.64.0.1 169.254.169.254 " +
			"168.63.129.16 224.0.0.1 255.255.255.255"},
		{Policy{}, false, ":: ::1 fe80::1%eth0 fd00::1 fec0::1 ff02::1 ::ffff:127.0.0.1 ::127.0.0.1 ::ffff:0:10.0.0.1"},
		{Policy{}, false, "64:ff9b::127.0.0.1 64:ff9b::169.254.169.254 64:ff9b:1::10.0.0.1 2002:7f00:1:: 2001::1"},
		{private, true, "1.1.1.1 10.1.2.3 ::ffff:10.1.2.3 64:ff9b::10.1.2.3 fd00::1%eth0 169.254.7.7"},
		{private, false, "127.0.0.1 192.168.0.1 169.254.169.254 100.100.100.200 fd00:ec2::254"},
	} {
		for address := range strings.FieldsSeq(test.addresses) {
			if err := test.policy.check(netip.MustParseAddr(address)); (err == nil) != test.allowed {
				t.Errorf("%s with %v: got %v", address, test.policy.Allow, err)
			}
		}
	}
}

func get(cfg Config, url string) (string, error) {
	client := New(cfg)
	defer client.CloseIdleConnections()
	resp, err := client.Get(url)
	if err != nil {
		return "", err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	return string(body), err
}

func TestClient(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch r.URL.Path {
		case "/redirect":
			http.Redirect(w, r, "http://169.254.169.254/", http.StatusFound)
		case "/announced":
			w.Header().Set("Content-Length", "480000000")
		case "/endless":
			for err := error(nil); err == nil; {
				_, err = w.Write(make([]byte, 4096))
			}
		case "/stalled":
			w.(http.Flusher).Flush()
			<-r.Context().Done()
		default:
			io.WriteString(w, r.Host)
		}
	}))
	defer server.Close()
	local, proxied := Config{Policy: Loopback()}, Config{Policy: Policy{Proxy: server.URL}}
	following := Config{Policy: Loopback(), Redirect: func(*http.Request, []*http.Request) error { return nil }}
	refused := func(err error) bool {
		code, _ := reason.CodeOf(err)
		return code == reason.AddressRefused && strings.Contains(err.Error(), Setting)
	}
	tooLarge := func(err error) bool { _, ok := errors.AsType[*http.MaxBytesError](err); return ok }
	succeeded := func(err error) bool { return err == nil }
	for name, test := range map[string]struct {
		cfg  Config
		url  string
		want func(error) bool
	}{
		"allowed":                {local, server.URL, succeeded},
		"loopback":               {Config{}, server.URL, refused},
		"a name for loopback":    {Config{}, strings.Replace(server.URL, "127.0.0.1", "localhost", 1), refused},
		"an unfollowed redirect": {local, server.URL + "/redirect", succeeded},
		"a followed redirect":    {following, server.URL + "/redirect", refused},
		"a large announced body": {local, server.URL + "/announced", tooLarge},
		"an endless body":        {local, server.URL + "/endless", tooLarge},
		"a stalled body": {Config{Policy: Loopback(), Timeout: 100 * time.Millisecond},
			server.URL + "/stalled", os.IsTimeout},
		"public through the proxy": {proxied, "http://1.1.1.1/", succeeded},
		"private through a proxy":  {proxied, "http://10.0.0.1/", refused},
	} {
		if _, err := get(test.cfg, test.url); !test.want(err) {
			t.Errorf("%s: got %v", name, err)
		}
	}
	// net/http reads the environment once for each process, so this test cannot set HTTPS_PROXY.
	if New(Config{}).Transport.(*transport).Proxy != nil {
		t.Error("the client would use a proxy that its policy does not name")
	}
}
