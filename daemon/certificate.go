package daemon

import (
	"context"
	"crypto"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"os"
	"sync/atomic"
	"time"

	"github.com/quorate-pki/quorate/ca/keystore"
	"github.com/quorate-pki/quorate/client/input"
)

// reloadInterval is how soon a daemon notices that the files of its certificate have changed.
const reloadInterval = 250 * time.Millisecond

// TLSFiles names a certificate and its key.
type TLSFiles struct {
	Certificate string `json:"certificate"` // a PEM file with the certificate first, and then its chain
	Key         string `json:"key"`         // a file or a KMS URI
}

// A certificate is a TLS certificate whose files are replaced while the daemon runs.
type certificate struct {
	files   TLSFiles
	loaded  string // the times and sizes of the files that current was read from
	current atomic.Pointer[tls.Certificate]
}

// watchCertificate reads the certificate of Settings.TLS, and keeps it current.
func (d *Daemon) watchCertificate() error {
	s := &d.settings
	if s.TLS == nil {
		return nil
	}
	c := &certificate{files: TLSFiles{s.Path(s.TLS.Certificate), s.Path(s.TLS.Key)}}
	if _, err := c.reload(); err != nil {
		return input.Usage(fmt.Errorf("tls: %w", err))
	}
	d.certificate = c
	d.Expires(func(context.Context) (items []Expiry) {
		for _, der := range d.Certificate().Certificate {
			if c, err := x509.ParseCertificate(der); err == nil {
				items = append(items, Expiry{Kind: "tls_certificate", Name: c.Subject.String(), At: c.NotAfter})
			}
		}
		return items
	})
	d.Go(func(ctx context.Context) {
		Every(ctx, d.Log, "load the new TLS certificate", reloadInterval, func(context.Context) error {
			changed, err := c.reload()
			if err != nil {
				return err
			}
			if changed {
				d.Log.Info("using the renewed certificate", "not_after", d.Certificate().Leaf.NotAfter)
			}
			return nil
		})
	})
	return nil
}

// reload reads the certificate and the key if either file has changed. After an error the previous pair stays in use,
// so the two files need not be replaced at the same instant.
func (c *certificate) reload() (changed bool, err error) {
	var version string
	for _, file := range []string{c.files.Certificate, c.files.Key} {
		if info, err := os.Stat(file); err == nil { // The key may be a URI.
			version += fmt.Sprintln(info.ModTime().UnixNano(), info.Size())
		}
	}
	if c.current.Load() != nil && version == c.loaded {
		return false, nil
	}
	pair, err := c.files.read()
	if err != nil {
		return false, err
	}
	c.loaded = version
	c.current.Store(pair)
	return true, nil
}

func (f TLSFiles) read() (*tls.Certificate, error) {
	data, err := input.ReadSmall(f.Certificate, 1<<20)
	if err != nil {
		return nil, err
	}
	pair := new(tls.Certificate)
	for block, rest := pem.Decode(data); block != nil; block, rest = pem.Decode(rest) {
		if block.Type == "CERTIFICATE" {
			pair.Certificate = append(pair.Certificate, block.Bytes)
		}
	}
	if len(pair.Certificate) == 0 {
		return nil, fmt.Errorf("%s has no PEM certificate", f.Certificate)
	}
	if pair.Leaf, err = x509.ParseCertificate(pair.Certificate[0]); err != nil {
		return nil, fmt.Errorf("%s: %w", f.Certificate, err)
	}
	key, err := keystore.Open(f.Key)
	if err != nil {
		return nil, err
	}
	public, ok := pair.Leaf.PublicKey.(interface{ Equal(crypto.PublicKey) bool })
	if !ok || !public.Equal(key.Public()) {
		return nil, fmt.Errorf("%s is not the key of %s", keystore.Redact(f.Key), f.Certificate)
	}
	pair.PrivateKey = key
	pair.SupportedSignatureAlgorithms = keystore.TLSSchemes(key)
	return pair, nil
}

// TLSConfig returns a configuration that presents the current certificate of Settings.TLS, or nil without that setting.
func (d *Daemon) TLSConfig() *tls.Config {
	if d.certificate == nil {
		return nil
	}
	return &tls.Config{
		GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return d.Certificate(), nil },
	}
}
