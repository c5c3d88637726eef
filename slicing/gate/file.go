package gate

import (
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/url"
	"path/filepath"
	"reflect"
	"time"

	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/daemon"
	"github.com/quorate-pki/quorate/daemon/trustpolicy"
	"github.com/quorate-pki/quorate/slicing"
)

// File is the configuration file of a gate. docs/reference/configuration.md describes each field. Settings.TLS names
// the operator's SEPP certificate.
type File struct {
	daemon.Settings

	Nodes  []string `json:"nodes"`
	Policy string   `json:"policy"`            // the trust policy file
	State  string   `json:"state"`             // the directory of the terms, the local blocks and the view
	MaxAge string   `json:"max_age,omitempty"` // such as "1h"
	PLMNs  []string `json:"plmns"`             // the operator's own

	Listen       string                   `json:"listen,omitempty"`
	Upstream     string                   `json:"upstream,omitempty"`
	UpstreamN32F string                   `json:"upstream_n32f,omitempty"`
	Outbound     string                   `json:"outbound,omitempty"`
	NRF          string                   `json:"nrf,omitempty"`
	InsideCA     string                   `json:"inside_ca,omitempty"`
	Partners     map[slicing.PLMN]Partner `json:"partners,omitempty"`

	// Check derives these from the fields above. The caller adds the Follower and the Certificate to Config.
	Config     Config        `json:"-"`
	MaxViewAge time.Duration `json:"-"`

	name string // of the file
}

// ReadConfig reads and checks a configuration file.
func ReadConfig(path string) (*File, error) {
	f := &File{name: path}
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
			return fmt.Errorf("trusted_proxies: %s: the gate ends TLS itself, so a proxy must use %s",
				proxy, daemon.ProxyProtocol)
		}
	}
	f.MaxViewAge, err = time.ParseDuration(cmp.Or(f.MaxAge, slicing.DefaultMaxAge.String()))
	if err != nil || f.MaxViewAge <= 0 {
		return fmt.Errorf(`max_age is %q; it must be a positive duration such as "1h"`, f.MaxAge)
	}
	if err := f.checkSides(); err != nil {
		return err
	}
	inside, err := readCAs(f.Path(f.InsideCA))
	if err != nil {
		return fmt.Errorf("inside_ca: %w", err)
	}
	f.Config.Inside = poolOf(inside)
	f.Config.Records = filepath.Join(f.Path(f.State), "records")
	return f.checkPartners()
}

// checkPartners checks each partner's settings, reads its CAs, and copies both to Config.
func (f *File) checkPartners() (err error) {
	f.Config.Partners = map[slicing.PLMN]Partner{}
	for plmn, p := range f.Partners {
		for _, address := range []string{p.Address, p.AddressN32F} {
			_, _, err := net.SplitHostPort(address)
			if err != nil && (address != "" || p.Address == "" && p.AddressN32F != "") {
				return fmt.Errorf("partners: %s: the address %q is not of the form HOST:PORT", plmn, address)
			}
		}
		if p.CAs, err = readCAs(f.Path(p.ObserveCA)); err != nil {
			return fmt.Errorf("partners: %s: observe_ca: %w", plmn, err)
		}
		if p.ObserveCA != "" && !p.Observe {
			return fmt.Errorf("partners: %s: observe_ca needs observe", plmn)
		}
		f.Config.Partners[plmn] = p
	}
	return nil
}

// Watch reads the file once a second, and gives a gate the partners in it when they have changed. While the file is
// invalid, the task fails and the gate keeps its partners.
func (f *File) Watch(g *Gate) {
	current := f.Config.Partners
	reread := func(context.Context) error {
		next, err := ReadConfig(f.name)
		if err != nil {
			return err
		}
		if !reflect.DeepEqual(current, next.Config.Partners) {
			current = next.Config.Partners
			g.SetPartners(current)
			g.daemon.Log.Info("using the changed partners", "partners", len(current))
		}
		return nil
	}
	g.daemon.Go(func(ctx context.Context) { daemon.Every(ctx, g.daemon.Log, "read the partners", time.Second, reread) })
}

// CheckFiles checks the nodes' URLs, the trust policy and the TLS certificate.
func (f *File) CheckFiles() error {
	if err := f.CheckOutputs(); err != nil {
		return err
	}
	return errors.Join(f.Settings.CheckFiles(),
		trustpolicy.Check(f.Path(f.Policy), filepath.Join(f.Path(f.State), trustpolicy.CopyName), f.Nodes, false,
			time.Now))
}

// CheckOutputs returns an error if the gate runs as root, and would write in another user's directory.
func (f *File) CheckOutputs() error {
	return f.RefuseRoot(f.State, filepath.Join(f.State, "records"))
}

// checkSides checks the addresses of the inbound and the outbound side, and copies them to Config.
func (f *File) checkSides() (err error) {
	if (f.Listen == "") != (f.Upstream == "") || f.Upstream == "" && f.UpstreamN32F != "" || f.Listen+f.Outbound == "" {
		return errors.New("give listen with upstream, or outbound, or both")
	}
	f.Config = Config{Listen: f.Listen, Outbound: f.Outbound}
	for name, address := range map[string]string{"listen": f.Listen, "outbound": f.Outbound} {
		if err := daemon.CheckAddress(address); address != "" && err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
	}
	if f.Config.Upstream, err = parseUpstream("upstream", f.Upstream); err != nil {
		return err
	}
	if f.Config.UpstreamN32F, err = parseUpstream("upstream_n32f", f.UpstreamN32F); err != nil {
		return err
	}
	f.Config.NRF, err = parseUpstream("nrf", f.NRF)
	return err
}

// parseUpstream returns nil if the text is empty.
func parseUpstream(field, text string) (*url.URL, error) {
	if text == "" {
		return nil, nil
	}
	u, err := url.Parse(text)
	if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Host == "" || len(u.Path) > 1 {
		return nil, fmt.Errorf("%s: %q is not a URL such as http://127.0.0.1:7777", field, text)
	}
	return u, nil
}

// readCAs reads CA certificates. It returns nil if no file is named.
func readCAs(file string) ([]*x509.Certificate, error) {
	if file == "" {
		return nil, nil
	}
	return input.ReadChain(file)
}

// poolOf returns nil if there are no certificates.
func poolOf(certificates []*x509.Certificate) (pool *x509.CertPool) {
	for _, c := range certificates {
		if pool == nil {
			pool = x509.NewCertPool()
		}
		pool.AddCert(c)
	}
	return pool
}
