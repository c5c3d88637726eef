package member

import (
	"errors"
	"fmt"
	"net/url"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/internal/outbound"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/programs/installation/bootstrap"
)

// checkPrivate checks that a private channel's node does not show the channel to the network. It also checks the URLs.
func (c *Config) checkPrivate() error {
	switch {
	case !c.genesis.Private:
	case c.Monitor != "" && !bootstrap.IsLoopback(c.Monitor):
		return fmt.Errorf("monitor: %s would show the private channel's metrics to anybody; use a loopback address",
			c.Monitor)
	case c.TLS == nil && len(c.TrustedProxies) == 0 && !bootstrap.IsLoopback(c.Listen):
		return fmt.Errorf("listen: %s would send the private channel unencrypted; set tls, or trusted_proxies behind a TLS proxy", c.Listen)
	}
	for _, text := range c.URLs {
		u, err := url.Parse(text)
		if err != nil || u.Host == "" || u.Scheme != "http" && u.Scheme != "https" {
			return fmt.Errorf("urls: %q is not a URL such as https://node.example:8440", text)
		}
		c.hosts = append(c.hosts, ledger.TokenHost(u))
	}
	return nil
}

// checkMainNodes checks the nodes from which a member of a further channel relays proofs.
func (c *Config) checkMainNodes() error {
	if c.genesis.Main == nil || c.Replica != nil {
		if len(c.MainNodes) > 0 {
			return errors.New("main_nodes is only for a member of a further channel")
		}
		return nil
	}
	quick := outbound.Named()
	quick.Timeout = relayInterval
	main, err := client.New(client.Config{Nodes: c.MainNodes, Channel: c.MainChannel, HTTP: quick})
	if err != nil {
		return fmt.Errorf("main_nodes: %w", err)
	}
	for _, node := range main.Each() {
		c.mainNodes = append(c.mainNodes, node)
	}
	return nil
}
