package member

import (
	"net/http/httptest"
	"testing"

	"github.com/quorate-pki/quorate/daemon"
)

func TestClientURL(t *testing.T) {
	for name, x := range map[string]struct {
		listen, peer, url string
		tls, private      bool
		want              string
	}{
		"open":                 {listen: ":8440", peer: "a.example:8441", want: "http://a.example:8440"},
		"with TLS":             {listen: ":443", peer: "a.example:8441", tls: true, want: "https://a.example:443"},
		"IPv6":                 {listen: "[::]:8440", peer: "[2001:db8::1]:8441", want: "http://[2001:db8::1]:8440"},
		"loopback":             {listen: "127.0.0.1:8440", peer: "a.example:8441"},
		"localhost":            {listen: "localhost:8440", peer: "a.example:8441"},
		"a free port":          {listen: ":0", peer: "a.example:8441"},
		"no entry in peers":    {listen: ":8440"},
		"behind a proxy":       {listen: "127.0.0.1:8440", url: "https://b.example/", want: "https://b.example:443"},
		"with a password":      {listen: ":8440", url: "https://u:secret@b.example", want: "https://b.example:443"},
		"below a path":         {listen: ":8440", peer: "a.example:8441", url: "https://b.example/ledger"},
		"private":              {listen: ":1", peer: "a:2", tls: true, private: true, want: "https://a:1"},
		"private, without TLS": {listen: ":8440", peer: "a.example:8441", private: true},
		"private, by HTTP":     {listen: ":8440", url: "http://b.example", tls: true, private: true},
	} {
		c := Config{Member: "a", Listen: x.listen, Peers: map[string]string{"a": x.peer}}
		if c.genesis.Private = x.private; x.tls {
			c.TLS = new(daemon.TLSFiles)
		}
		if x.url != "" {
			c.URLs = []string{x.url}
		}
		if got := c.clientURL(); got != x.want {
			t.Errorf("%s: the node announces %q, want %q", name, got, x.want)
		}
	}
}

// TestTokenForTheAnnouncedURL checks that a private channel's node takes the tokens for its own URL, but not those that
// a dishonest member has collected at another.
func TestTokenForTheAnnouncedURL(t *testing.T) {
	g, r := &gate{url: "https://a.example:8440"}, httptest.NewRequest("GET", "/", nil)
	if !g.reachedAt(r, "a.example:8440") || g.reachedAt(r, "b.example:8440") {
		t.Error("the node does not accept exactly the host that it announces")
	}
}
