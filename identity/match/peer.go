package match

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"fmt"
	"io"
	"net/http"
	"sort"
	"sync"

	//lint:ignore SA1019 The format uses RFC 9497, which has no post-quantum suite.
	"github.com/cloudflare/circl/oprf"

	"github.com/quorate-pki/quorate/internal/outbound"
	"github.com/quorate-pki/quorate/internal/problem"
	"github.com/quorate-pki/quorate/reason"
)

// A peer is the client for another operator, with a copy of that operator's tag list.
type peer struct {
	record *member
	key    ed25519.PrivateKey // of this operator
	http   *http.Client

	mu      sync.Mutex // held during a download
	current download
}

// A download is a tag list with the headers that came with it.
type download struct {
	list        tagList
	etag, epoch string
}

// peer returns the client for an operator. It replaces the client when either side's record has changed.
func (s *Service) peer(name string, record *member, key ed25519.PrivateKey) (*peer, error) {
	s.peers.Lock()
	defer s.peers.Unlock()
	if old := s.peers.byName[name]; old != nil {
		if old.record.equal(record) && old.key.Equal(key) {
			return old, nil
		}
		old.http.CloseIdleConnections()
	}
	p, err := s.newPeer(record, s.cfg.Ledger.Operator(), key)
	if err != nil {
		return nil, err
	}
	s.peers.byName[name] = p
	return p, nil
}

func (s *Service) closePeers() {
	s.peers.Lock()
	defer s.peers.Unlock()
	for _, p := range s.peers.byName {
		p.http.CloseIdleConnections()
	}
}

// newPeer returns a client that trusts only the record's root, and presents a self-signed certificate in the name of
// self.
func (s *Service) newPeer(record *member, self string, key ed25519.PrivateKey) (*peer, error) {
	root, err := x509.ParseCertificate(record.Root)
	if err != nil {
		return nil, fmt.Errorf("parsing the root certificate on the ledger: %w", err)
	}
	template := &x509.Certificate{Subject: pkix.Name{CommonName: self}} // Only the name and the key count.
	cert, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		return nil, err
	}
	config := &tls.Config{MinVersion: tls.VersionTLS13, RootCAs: x509.NewCertPool(),
		Certificates: []tls.Certificate{{Certificate: [][]byte{cert}, PrivateKey: key}}}
	config.RootCAs.AddCert(root)
	return &peer{record: record, key: key, http: outbound.New(outbound.Config{Policy: s.cfg.Outbound, TLS: config,
		Timeout: checkTimeout, MaxBody: max(s.cfg.MaxEntries*entrySize, maxElements*elementSize)})}, nil
}

// send sends a request with one header, and turns a refusal into an error.
func (p *peer) send(ctx context.Context, method, path, header, value string, body []byte) (*http.Response, error) {
	req, err := http.NewRequestWithContext(ctx, method, p.record.URL+path, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	req.Header.Set(header, value)
	resp, err := p.http.Do(req)
	if tooLarge, ok := errors.AsType[*http.MaxBytesError](err); ok {
		return nil, reason.New(reason.BadMatchAnswer,
			"the answer has more than %d entries; to accept it, raise match.max_entries",
			tooLarge.Limit/entrySize)
	}
	if err != nil {
		return nil, err
	}
	if resp.StatusCode == http.StatusOK || resp.StatusCode == http.StatusNotModified {
		return resp, nil
	}
	defer resp.Body.Close()
	if resp.Header.Get("Content-Type") == problem.ContentType {
		return nil, problem.Read(resp)
	}
	return nil, reason.New(reason.BadMatchAnswer, "%s answers with status %d", req.URL, resp.StatusCode)
}

// list returns the operator's current tag list. It downloads the list only if it has changed.
func (p *peer) list(ctx context.Context) (download, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	resp, err := p.send(ctx, http.MethodGet, listPath, "If-None-Match", p.current.etag, nil)
	if err != nil {
		return download{}, err
	}
	defer resp.Body.Close()
	if resp.StatusCode == http.StatusNotModified {
		return p.current, nil
	}
	list, err := readList(resp.Body)
	if err != nil {
		return download{}, err
	}
	p.current = download{list, resp.Header.Get("ETag"), resp.Header.Get(epochHeader)}
	return p.current, nil
}

func readList(r io.Reader) (tagList, error) {
	data, err := io.ReadAll(r)
	if err != nil {
		return nil, err
	}
	if len(data)%entrySize != 0 || !sort.IsSorted(tagList(data)) {
		return nil, reason.New(reason.BadMatchAnswer, "the tag list is not a sorted list of whole entries")
	}
	return data, nil
}

// evaluate returns the outputs of the operator's OPRF for the inputs, which that operator does not see.
func (p *peer) evaluate(ctx context.Context, epoch string, inputs [][]byte) ([][]byte, error) {
	client := oprf.NewClient(oprf.SuiteRistretto255)
	secrets, request, err := client.Blind(inputs)
	if err != nil {
		return nil, err
	}
	body, err := encodeElements(request.Elements)
	if err != nil {
		return nil, err
	}
	resp, err := p.send(ctx, http.MethodPost, evaluatePath, epochHeader, epoch, body)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	answer, err := io.ReadAll(io.LimitReader(resp.Body, int64(len(body))+1))
	if err != nil {
		return nil, err
	}
	evaluated, ok := decodeElements(answer)
	if !ok || len(evaluated) != len(inputs) {
		return nil, reason.New(reason.BadMatchAnswer, "the answer does not have %d valid elements", len(inputs))
	}
	return client.Finalize(secrets, &oprf.Evaluation{Elements: evaluated})
}
