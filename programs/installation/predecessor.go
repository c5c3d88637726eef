package installation

import (
	"context"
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

// namespaces returns p.Namespaces. p may be nil.
func (p *Predecessor) namespaces() []string {
	if p == nil {
		return nil
	}
	return p.Namespaces
}

// adapt gives a new service the predecessor's addresses. p may be nil.
func (p *Predecessor) adapt(ic *operator.InitConfig, host string) {
	if p == nil {
		return
	}
	ic.HTTPS, ic.DeviceDomain = p.HTTPS, p.DeviceDomain
	if _, port, err := net.SplitHostPort(p.ListenHTTP); err == nil {
		ic.HTTP = component.Endpoint{Listen: p.ListenHTTP, URL: "http://" + net.JoinHostPort(host, port)}
	}
}
