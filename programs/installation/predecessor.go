package installation

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"strconv"

	"github.com/quorate-pki/quorate/programs/operator"
	"github.com/quorate-pki/quorate/programs/operator/component"
)

// A Predecessor is a CA whose clients a new installation takes over, at the addresses that they know.
type Predecessor struct {
	// HTTPS replaces the installation's own HTTPS endpoint. ListenHTTP, unless it is empty, is the address of HTTP.
	HTTPS      component.Endpoint
	ListenHTTP string
	// Hosts are the service's names besides CreateConfig.Host, and Namespaces its domains besides CreateConfig.DNS.
	Hosts, Namespaces []string
	DeviceDomain      string
	// Import fills the database of the new service, which then gets no first credential. It may change the settings.
	Import func(ctx context.Context, service *operator.Config) error
}

// ports returns the predecessor's ports, which may still be in use. p may be nil.
func (p *Predecessor) ports() (ports []int) {
	if p == nil {
		return nil
	}
	for _, address := range []string{p.HTTPS.Listen, p.ListenHTTP} {
		_, text, _ := net.SplitHostPort(address) // The service checks its addresses.
		if port, err := strconv.Atoi(text); err == nil {
			ports = append(ports, port)
		}
	}
	return ports
}

// ChoosePort is like the function [ChoosePort], but keeps clear of the predecessor's ports. p may be nil.
func (p *Predecessor) ChoosePort(port int) (int, error) { return ChoosePort(port, p.ports()...) }

// confine returns addresses that listen on no interface that the predecessor has left closed. p may be nil.
func (p *Predecessor) confine(a Addresses) Addresses {
	if p != nil {
		a.only, _, _ = net.SplitHostPort(p.HTTPS.Listen) // The service checks its addresses.
	}
	return a
}

// Listeners describes each port that an installation opens besides those of its predecessor.
func (p *Predecessor) Listeners(a Addresses) (lines []string) {
	add := func(address, purpose string) { lines = append(lines, fmt.Sprintf("%-21s %s", address, purpose)) }
	a = p.confine(a)
	if p.ListenHTTP == "" {
		add(a.listen(httpPort), "plain HTTP: CRLs and OCSP, at the URLs that new certificates name; CMP and SCEP")
	}
	add(a.listen(peerPort), "the ledger's peer port, which admits only members")
	add(a.at(loopback, nodePort), "the ledger's API and console")
	add(a.at(loopback, adminPort), "the admin API")
	add(a.at(loopback, monitorPort), "health checks and metrics")
	return lines
}

// namespaces returns p.Namespaces. p may be nil.
func (p *Predecessor) namespaces() []string {
	if p == nil {
		return nil
	}
	return p.Namespaces
}

// adapt gives a new service the predecessor's addresses, and switches its login off. p may be nil.
func (p *Predecessor) adapt(s *NewService, host string) {
	if p == nil {
		return
	}
	s.HTTPS = p.HTTPS
	s.ExtraHosts = p.Hosts
	s.Login = nil
	s.DeviceDomain = cmp.Or(p.DeviceDomain, s.DeviceDomain)
	if _, port, err := net.SplitHostPort(p.ListenHTTP); err == nil {
		s.HTTP = component.Endpoint{Listen: p.ListenHTTP, URL: "http://" + net.JoinHostPort(host, port)}
	}
}
