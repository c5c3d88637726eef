package gateway

import (
	"bytes"
	"context"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/internal/durable/durablefs"
	"github.com/quorate-pki/quorate/internal/outbound"
	"github.com/quorate-pki/quorate/ledger"
)

const (
	maxDirectory  = 1 << 20 // bytes
	maxSuccessors = 32
)

// A caSource is one entry of files.cas. It follows the issuers of an operator's service, if the entry names one.
//
// The service's directory arrives over plain HTTP. The gateway therefore takes an issuer only if the ledger shows that
// it belongs to the same organisation as the configured one, and if its root is the configured root or a successor that
// this root has certified.
type caSource struct {
	cfg    CAConfig
	pinned []*x509.Certificate   // from the file cfg.Chain
	chains [][]*x509.Certificate // the issuers to trust
	// crls has the CRLs of issuers and roots by ca.ID. It never forgets one, so that an older CRL cannot come back.
	crls map[string]*crlSet
}

// readPinned reads the configured chain, and reports whether it has changed.
func (s *caSource) readPinned(g *Gateway) (changed bool, _ error) {
	chain, err := input.ReadChain(g.cfg.Path(s.cfg.Chain))
	if err != nil {
		return false, err
	}
	if err := checkChain(chain); err != nil {
		return false, fmt.Errorf("%s: %w", s.cfg.Chain, err)
	}
	changed = !slices.EqualFunc(chain, s.pinned, (*x509.Certificate).Equal)
	if changed {
		s.pinned = chain
		s.chains = nil
	}
	return changed, nil
}

// checkSavedFiles fails if the gateway may not read the CRLs and chains that an earlier run wrote. It would otherwise
// start without them, and accept older ones.
func (g *Gateway) checkSavedFiles() error {
	saved, _ := filepath.Glob(filepath.Join(g.cfg.Path(g.cfg.State), "issuers-*.json")) // The pattern is valid.
	if g.cfg.Files != nil && g.cfg.Files.CRLs != "" {
		saved = append(saved, g.cfg.Path(g.cfg.Files.CRLs))
	}
	for _, file := range saved {
		if err := durablefs.CheckReadable(vfs.Default, file); err != nil {
			return err
		}
	}
	return nil
}

// crlSet returns the CRLs of a CA. A new set starts with those in the CRL file.
func (s *caSource) crlSet(g *Gateway, cert *x509.Certificate) *crlSet {
	id := ca.ID(cert)
	url := s.cfg.CRLURL
	if s.cfg.Service != "" {
		url = s.cfg.Service + ca.CRLPath(cert)
	}
	if s.crls[id] == nil {
		previous, _ := os.ReadFile(g.cfg.Path(g.cfg.Files.CRLs)) // The first run has none.
		s.crls[id] = newCRLSet(cert, url, previous)
	}
	return s.crls[id]
}

// follow updates the chains. After a failure they are the last ones that the gateway accepted, also in an earlier run,
// or else the configured one. owner returns the organisation that has registered a CA, or "".
func (s *caSource) follow(ctx context.Context, w *fileWriter, owner func(*x509.Certificate) string) error {
	saved := filepath.Join(w.g.cfg.State, fmt.Sprintf("issuers-%.8x.json", [32]byte(ledger.Sum([]byte(s.cfg.Service)))))
	if s.chains == nil {
		s.chains = [][]*x509.Certificate{s.pinned}
		if data, err := os.ReadFile(w.g.cfg.Path(saved)); err == nil && s.cfg.Service != "" {
			_, _ = s.accept(w.g, data, owner) // It may belong to a root that is no longer configured.
		}
	}
	if s.cfg.Service == "" {
		return nil
	}
	data, err := outbound.Get(ctx, w.g.http, s.cfg.Service+ca.DirectoryPath, maxDirectory)
	if err != nil {
		return fmt.Errorf("fetching the issuers from %s: %w", s.cfg.Service, err)
	}
	data, err = s.accept(w.g, data, owner)
	if err != nil {
		return fmt.Errorf("fetching the issuers from %s: %w", s.cfg.Service, err)
	}
	_, err = w.write(saved, data)
	return err
}

// accept takes the trustworthy chains and the newer root CRLs from a directory, and returns the directory to save.
func (s *caSource) accept(g *Gateway, data []byte, owner func(*x509.Certificate) string) ([]byte, error) {
	var d ca.Directory
	if err := json.Unmarshal(data, &d); err != nil {
		return nil, err
	}
	var chains [][]*x509.Certificate
	kept := ca.Directory{Chains: d.Chains, Successors: d.Successors}
	for _, chain := range trustedChains(d, s.pinned, owner) {
		root := s.crlSet(g, chain[len(chain)-1])
		for _, der := range d.RootCRLs {
			_ = root.add(der, true) // The others are those of other roots.
		}
		list := root.shards[""]
		if list != nil &&
			!slices.ContainsFunc(kept.RootCRLs, func(der []byte) bool { return bytes.Equal(der, list.Raw) }) {
			kept.RootCRLs = append(kept.RootCRLs, list.Raw)
		}
		if list == nil || len(chain) == 1 || !slices.ContainsFunc(list.RevokedCertificateEntries,
			func(e x509.RevocationListEntry) bool {
				return e.SerialNumber.Cmp(chain[len(chain)-2].SerialNumber) == 0
			}) {
			chains = append(chains, chain)
		}
	}
	if len(chains) == 0 {
		return nil, errors.New("none is registered on the ledger and under the configured root or a successor of it")
	}
	s.chains = chains
	return json.Marshal(kept)
}

// trustedChains returns the chains in a directory that follow from the configured one; see caSource.
func trustedChains(
	d ca.Directory, pinned []*x509.Certificate, owner func(*x509.Certificate) string,
) (chains [][]*x509.Certificate) {
	anchor := pinned[len(pinned)-1]
	links, _ := x509.ParseCertificates(bytes.Join(d.Successors[:min(len(d.Successors), maxSuccessors)], nil))
	certified := []*x509.Certificate{anchor}
	for n := 0; n < len(certified); n++ {
		for _, link := range links {
			// An issuing CA must not pass as a successor of its root.
			if link.IsCA && !link.MaxPathLenZero && !slices.Contains(certified, link) &&
				link.CheckSignatureFrom(certified[n]) == nil {
				certified = append(certified, link)
			}
		}
	}
	for _, ders := range d.Chains {
		chain, _ := x509.ParseCertificates(bytes.Join(ders, nil))
		if len(chain) == 0 || owner(chain[0]) == "" || owner(chain[0]) != owner(pinned[0]) || checkChain(chain) != nil {
			continue
		}
		root := chain[len(chain)-1]
		if root.Equal(anchor) || root.CheckSignatureFrom(root) == nil &&
			slices.ContainsFunc(certified[1:], func(link *x509.Certificate) bool {
				return bytes.Equal(link.RawSubject, root.RawSubject) &&
					bytes.Equal(link.RawSubjectPublicKeyInfo, root.RawSubjectPublicKeyInfo)
			}) {
			chains = append(chains, chain)
		}
	}
	return chains
}
