package gate

import (
	"cmp"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/url"
	"path/filepath"
	"time"

	"github.com/quorate-pki/quorate/internal/daemon"
	"github.com/quorate-pki/quorate/internal/input"
	"github.com/quorate-pki/quorate/internal/trustpolicy"
	"github.com/quorate-pki/quorate/slicing"
)

// File is the configuration file of a gate. docs/reference/configuration.md describes each field. Settings.TLS names the
// operator's SEPP certificate.
type File struct {
	daemon.Settings

	Nodes        []string `json:"nodes"`
	Policy       string   `json:"policy"`                  // the trust policy file
	Channel      string   `json:"channel,omitempty"`       // the default is the trust policy's channel
	ChannelProof string   `json:"channel_proof,omitempty"` // a file; the default is to fetch the proof
	State        string   `json:"state"`                   // the directory of the terms, the local blocks and the view
	MaxAge       string   `json:"max_age,omitempty"`       // such as "1h"
	PLMNs        []string `json:"plmns"`                   // the operator's own

	Listen    string            `json:"listen,omitempty"`
	Upstream  string            `json:"upstream,omitempty"`
	Outbound  string            `json:"outbound,omitempty"`
	Routes    map[string]string `json:"routes,omitempty"`
	InsideCA  string            `json:"inside_ca,omitempty"`
	ObserveCA string            `json:"observe_ca,omitempty"`

	// Check derives these from the fields above. The caller adds the Follower and the Certificate to Config.
	Config     Config        `json:"-"`
	MaxViewAge time.Duration `json:"-"`
}

// ReadConfig reads and checks a configuration file.
func ReadConfig(path string) (*File, error) {
	f := new(File)
	if err := daemon.ReadConfig(path, f); err != nil {
		return nil, err
	}
	return f, nil
}

// Check implements daemon.File.
func (f *File) Check() (err error) {
	if len(f.Nodes) == 0 || f.Policy == "" || f.State == "" || len(f.PLMNs) == 0 || f.TLS == nil {
		return errors.New("nodes, policy, state, plmns and tls are required")
	}
	for _, plmn := range f.PLMNs {
		if _, err := slicing.ParsePLMN(plmn); err != nil {
			return fmt.Errorf("plmns: %w", err)
		}
	}
	for proxy, method := range f.TrustedProxies {
		if method != daemon.ProxyProtocol {
			return fmt.Errorf("trusted_proxies: %s: the gate ends TLS itself, so a proxy must use %s", proxy, daemon.ProxyProtocol)
		}
	}
	if f.MaxViewAge, err = time.ParseDuration(cmp.Or(f.MaxAge, slicing.DefaultMaxAge.String())); err != nil || f.MaxViewAge <= 0 {
		return fmt.Errorf(`max_age is %q; it must be a positive duration such as "1h"`, f.MaxAge)
	}
	if err := f.checkSides(); err != nil {
		return err
	}
	if f.Config.Inside, err = readPool(f.Path(f.InsideCA)); err != nil {
		return fmt.Errorf("inside_ca: %w", err)
	}
	if f.Config.Observe, err = readPool(f.Path(f.ObserveCA)); err != nil {
		return fmt.Errorf("observe_ca: %w", err)
	}
	return nil
}

// CheckFiles checks the nodes' URLs, the trust policy and the TLS certificate.
func (f *File) CheckFiles() error {
	return errors.Join(f.Settings.CheckFiles(),
		trustpolicy.Check(f.Path(f.Policy), filepath.Join(f.Path(f.State), trustpolicy.CopyName), f.Nodes))
}

// checkSides checks the addresses of the inbound and the outbound side, and copies them to Config.
func (f *File) checkSides() error {
	if (f.Listen == "") != (f.Upstream == "") || (f.Outbound == "") != (len(f.Routes) == 0) || f.Listen+f.Outbound == "" {
		return errors.New("give listen with upstream, or outbound with routes, or both")
	}
	f.Config = Config{Listen: f.Listen, Outbound: f.Outbound, Routes: map[slicing.PLMN]string{}}
	for name, address := range map[string]string{"listen": f.Listen, "outbound": f.Outbound} {
		if err := daemon.CheckAddress(address); address != "" && err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
	}
	if f.Upstream != "" {
		u, err := url.Parse(f.Upstream)
		if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Host == "" || len(u.Path) > 1 {
			return fmt.Errorf("upstream: %q is not a URL such as http://127.0.0.1:7777", f.Upstream)
		}
		f.Config.Upstream = u
	}
	for text, address := range f.Routes {
		plmn, err := slicing.ParsePLMN(text)
		if _, _, errAddress := net.SplitHostPort(address); err != nil || errAddress != nil {
			return fmt.Errorf(`routes: %q: %q is not of the form "001-01": "HOST:PORT"`, text, address)
		}
		f.Config.Routes[plmn] = address
	}
	return nil
}

// readPool reads CA certificates in PEM. It returns nil if no file is named.
func readPool(file string) (*x509.CertPool, error) {
	if file == "" {
		return nil, nil
	}
	data, err := input.ReadSmall(file, 4<<20)
	if err != nil {
		return nil, err
	}
	pool := x509.NewCertPool()
	if !pool.AppendCertsFromPEM(data) {
		return nil, fmt.Errorf("%s has no certificate in PEM", file)
	}
	return pool, nil
}
