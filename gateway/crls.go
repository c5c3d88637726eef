package gateway

import (
	"context"
	"crypto/x509"
	"encoding/asn1"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"slices"
	"time"

	"github.com/quorate-pki/quorate/ca/crl"
)

const (
	maxCRL  = 64 << 20 // bytes of one shard
	crlType = "X509 CRL"
)

// A crlSet holds the CRL shards of one CA. They arrive over plain HTTP, so it takes only CRLs that the CA signed, and
// never an older one.
type crlSet struct {
	ca     *x509.Certificate
	layout crl.Layout
	shards map[string]*crlShard // by the value of the issuing distribution point, which the CA signs
	etags  map[int]string       // by shard number
}

type crlShard struct {
	*x509.RevocationList
	// provisional is set if it has the same date as the CRL before it. Software that adds CRLs to those that it has
	// loaded picks one by its date, and so needs a later one.
	provisional bool
}

// newCRLSet returns a set that has the CA's CRLs from a PEM file's content.
func newCRLSet(ca *x509.Certificate, url string, previous []byte) *crlSet {
	s := &crlSet{ca: ca, layout: crl.Layout{BaseURL: url}, shards: map[string]*crlShard{}, etags: map[int]string{}}
	for block, rest := pem.Decode(previous); block != nil; block, rest = pem.Decode(rest) {
		_ = s.add(block.Bytes, false) // The file also has the CRLs of other CAs.
	}
	return s
}

// add verifies a CRL and keeps it. To avoid needless reloads, it skips a CRL that has the same entries as the current
// one until a quarter of that one's lifetime has passed, unless the CA's CRLs are rare, as a root's are.
func (s *crlSet) add(der []byte, rare bool) error {
	list, err := x509.ParseRevocationList(der)
	if err != nil {
		return err
	}
	if err := list.CheckSignatureFrom(s.ca); err != nil {
		return err
	}
	if list.Number == nil {
		return errors.New("the CRL has no number")
	}
	var scope string
	for _, e := range list.Extensions {
		if e.Id.Equal(asn1.ObjectIdentifier{2, 5, 29, 28}) { // issuingDistributionPoint, RFC 5280 section 5.2.5
			scope = string(e.Value)
		}
	}
	old := s.shards[scope]
	if old != nil {
		sameEntries := slices.EqualFunc(old.RevokedCertificateEntries, list.RevokedCertificateEntries,
			func(a, b x509.RevocationListEntry) bool { return a.SerialNumber.Cmp(b.SerialNumber) == 0 })
		lifetime := old.NextUpdate.Sub(old.ThisUpdate) - crl.Backdate
		age := list.ThisUpdate.Sub(old.ThisUpdate) // negative after the ledger's time was taken back
		young := age >= 0 && age < lifetime/4
		if list.Number.Cmp(old.Number) <= 0 || sameEntries && young && !old.provisional && !rare {
			return nil
		}
	}
	s.shards[scope] = &crlShard{list, old != nil && !list.ThisUpdate.After(old.ThisUpdate)}
	return nil
}

// fetch asks for the shards in order, until one does not exist.
func (s *crlSet) fetch(ctx context.Context, client *http.Client) error {
	for n := range crl.MaxShards {
		found, err := s.fetchShard(ctx, client, n)
		if err != nil {
			return fmt.Errorf("fetching the CRL %s: %w", s.layout.URL(n), err)
		}
		if !found {
			if n < max(len(s.shards), 1) {
				return fmt.Errorf("fetching the CRL %s: it does not exist", s.layout.URL(n))
			}
			break
		}
	}
	return nil
}

func (s *crlSet) checkExpiry(now time.Time) error {
	for _, shard := range s.shards {
		if now.After(shard.NextUpdate) {
			return fmt.Errorf("a CRL of %q expired at %s", s.ca.Subject, shard.NextUpdate.Format(time.RFC3339))
		}
	}
	return nil
}

func (s *crlSet) fetchShard(ctx context.Context, client *http.Client, n int) (found bool, err error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, s.layout.URL(n), nil)
	if err != nil {
		return false, err
	}
	if etag := s.etags[n]; etag != "" {
		req.Header.Set("If-None-Match", etag)
	}
	resp, err := client.Do(req)
	if err != nil {
		return false, err
	}
	defer resp.Body.Close()
	der, err := io.ReadAll(io.LimitReader(resp.Body, maxCRL))
	if err != nil {
		return false, err
	}
	switch {
	case resp.StatusCode == http.StatusNotFound:
		return false, nil
	case resp.StatusCode == http.StatusNotModified:
		return true, nil
	case resp.StatusCode != http.StatusOK:
		return false, fmt.Errorf("the server answered %s", resp.Status)
	}
	if err := s.add(der, false); err != nil {
		return false, err
	}
	s.etags[n] = resp.Header.Get("ETag")
	return true, nil
}

func (s *crlSet) appendPEM(out []byte) []byte {
	for _, scope := range slices.Sorted(maps.Keys(s.shards)) {
		out = append(out, pem.EncodeToMemory(&pem.Block{Type: crlType, Bytes: s.shards[scope].Raw})...)
	}
	return out
}
