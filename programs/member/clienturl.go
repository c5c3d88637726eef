package member

import (
	"net"
	"net/url"
	"strings"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/programs/installation/bootstrap"
)

// clientURL returns the URL that the node announces to clients, or "" if it announces none.
//
// That is the first of c.URLs. Without them, it has the host of the member's own entry in c.Peers and the port of
// c.Listen, unless the node listens only on a loopback address. A private channel announces only HTTPS.
func (c *Config) clientURL() string {
	host, _, _ := net.SplitHostPort(c.Peers[c.Member])
	_, port, _ := net.SplitHostPort(c.Listen)
	text := "http://" + net.JoinHostPort(host, port)
	switch {
	case len(c.URLs) > 0:
		text = strings.TrimSuffix(c.URLs[0], "/")
	case bootstrap.IsLoopback(c.Listen):
		return ""
	case c.TLS != nil:
		text = "https://" + net.JoinHostPort(host, port)
	}
	u, err := url.Parse(text)
	if err != nil || u.Path != "" || c.genesis.Private && u.Scheme != "https" {
		return ""
	}
	text = u.Scheme + "://" + ledger.TokenHost(u)
	if ledger.CheckClientURL(text) != nil {
		return "" // The node has no entry in peers, or picks a free port.
	}
	return text
}
