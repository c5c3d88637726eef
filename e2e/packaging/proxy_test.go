//go:build e2e && linux

package packaging

import (
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"runtime"
	"sync/atomic"

	"golang.org/x/sys/unix"
)

// service is a Service whose ports the test passes on to a pod, as kube-proxy would.
type service struct {
	spec struct {
		ClusterIP                string
		Selector                 map[string]string
		PublishNotReadyAddresses bool
		Ports                    []struct{ Port, TargetPort int }
	}
	source    string // the JSON of spec
	listeners []net.Listener
	pod       atomic.Pointer[pod]
}

// listen opens the ports of a Service at its address, unless they are open already.
func (c *cluster) listen(o object) {
	if old := c.services[o.Metadata.Name]; old != nil {
		if old.source == string(o.Spec) {
			return
		}
		for _, listener := range old.listeners {
			listener.Close()
		}
	}
	s := &service{source: string(o.Spec)}
	c.decode(o.Spec, &s.spec)
	c.services[o.Metadata.Name] = s
	for _, port := range s.spec.Ports {
		listener := c.forward(fmt.Sprint(s.spec.ClusterIP, ":", port.Port), func() (net.Conn, error) {
			p := s.pod.Load()
			if p == nil || !s.spec.PublishNotReadyAddresses && p.ready() != nil {
				return nil, errors.New("the Service has no endpoint")
			}
			return net.Dial("tcp", fmt.Sprint(p.ip, ":", port.TargetPort))
		})
		s.listeners = append(s.listeners, listener)
	}
}

// route gives each Service the pod that it selects.
func (c *cluster) route() {
	for _, s := range c.services {
		var selected *pod
		for _, p := range c.pods {
			matches := true
			for key, value := range s.spec.Selector {
				matches = matches && p.labels[key] == value
			}
			if matches {
				selected = p
			}
		}
		s.pod.Store(selected)
	}
}

// nameService makes a host name lead to a Service, as the reader's DNS would.
func (c *cluster) nameService(host, service string) {
	c.t.Helper()
	if c.services[service] == nil {
		c.t.Fatalf("there is no Service %s", service)
	}
	c.must("name_host " + host + " " + c.services[service].spec.ClusterIP)
}

// portForward connects this machine's loopback ports to those of a pod, like "kubectl port-forward". That ends with the
// pod.
func (c *cluster) portForward(name string, ports []string) {
	p := c.awaitAlive(name)
	for _, port := range ports {
		listener := c.forward("127.0.0.1:"+port, func() (net.Conn, error) {
			network, err := os.Open(p.network)
			if err != nil {
				return nil, err
			}
			defer network.Close()
			runtime.LockOSThread() // The thread ends with the goroutine, so no other one gets the pod's network.
			if err := unix.Setns(int(network.Fd()), unix.CLONE_NEWNET); err != nil {
				return nil, err
			}
			return net.Dial("tcp", "127.0.0.1:"+port)
		})
		p.stops = append(p.stops, func() { listener.Close() })
	}
}

// forward joins each connection to an address with one from dial, until the listener is closed.
func (c *cluster) forward(address string, dial func() (net.Conn, error)) net.Listener {
	listener, err := net.Listen("tcp", address)
	if err != nil {
		c.t.Fatal(err)
	}
	c.t.Cleanup(func() { listener.Close() })
	join := func(client net.Conn) {
		defer client.Close()
		server, err := dial()
		if err != nil {
			return
		}
		go func() {
			defer server.Close()
			_, _ = io.Copy(server, client)
		}()
		_, _ = io.Copy(client, server)
	}
	go func() {
		for client, err := listener.Accept(); err == nil; client, err = listener.Accept() {
			go join(client)
		}
	}()
	return listener
}
