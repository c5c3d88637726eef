package online_test

import (
	"bytes"
	"context"
	"crypto"
	"crypto/tls"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/api"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/ledger/node"
	"github.com/quorate-pki/quorate/ledger/nodetest"
	"github.com/quorate-pki/quorate/ocsp"
)

// A site is the only member of a consortium, with its node, HTTP API and OCSP responder.
type site struct {
	*ledgertest.Consortium
	clock *ledgertest.Clock
	node  *node.Member
	url   string
	nonce uint64
	close []func()
}

// newSite starts a site. It panics on errors, because examples have no testing.T.
func newSite() *site {
	s := &site{Consortium: ledgertest.Bootstrap(9, 1), clock: &ledgertest.Clock{}}
	cfg := nodetest.Config(s.Consortium, vfs.NewMem(), s.clock)
	second := s.Key(ledgertest.KeyName("ca-a", ledger.KeyCosigning, 2))
	cfg.MoreKeys = func() []crypto.Signer { return []crypto.Signer{second} }
	try(node.Init(cfg))
	n, err := node.Open(context.Background(), cfg)
	try(err)
	s.node = n
	mux := http.NewServeMux()
	mux.Handle("/v1/", s.api("ca-a/responder"))
	mux.Handle("/ocsp", s.responder("ca-a/responder", ocsp.NewLedgerSource(n)))
	server := httptest.NewServer(mux)
	s.url = server.URL
	s.close = append(s.close, server.Close, func() { try(n.Close()) })
	return s
}

// responder returns an OCSP responder that signs with the named key.
func (s *site) responder(key string, source ocsp.Source, issuers ...ocsp.Issuer) http.Handler {
	own, err := ocsp.SelfSignedResponder(s.Key(key), key, ledgertest.Start, ledgertest.Start.Add(24*time.Hour),
		bytes.NewReader(make([]byte, 64)))
	try(err)
	r, err := ocsp.New(ocsp.Config{
		Source: source, Key: s.Key(key), Certificate: own, Issuers: issuers, Prefix: "/ocsp", Now: s.clock.Now,
		Staleness: 24 * time.Hour,
	})
	try(err)
	return r
}

// api returns the HTTP API, which signs absence statements with the named key.
func (s *site) api(key string) http.Handler {
	signer, err := ledger.NewSigner(s.Key(key), s.SPKI(key))
	try(err)
	return api.New(api.Config{
		Channel: "main", Reader: s.node, Submit: s.node, Epochs: s.node,
		AbsenceSigner: api.AbsenceSigner{Member: 1, Key: signer},
		Logger:        slog.New(slog.NewTextHandler(io.Discard, nil)),
	})
}

// impostor starts a node that signs absence statements with a key other than the member's.
func (s *site) impostor(key string) (url string) {
	mux := http.NewServeMux()
	mux.Handle("/v1/", s.api(key))
	mux.Handle("/ocsp", s.responder("ca-a/responder", ocsp.NewLedgerSource(s.node)))
	server := httptest.NewServer(mux)
	s.close = append(s.close, server.Close)
	return server.URL
}

// with starts a copy of this node that has another responder.
func (s *site) with(responder http.Handler) (url string) {
	mux := http.NewServeMux()
	mux.Handle("/ocsp", responder)
	mux.HandleFunc("/v1/", func(w http.ResponseWriter, r *http.Request) {
		req, err := http.NewRequestWithContext(r.Context(), r.Method, s.url+r.URL.Path, r.Body)
		try(err)
		req.Header = r.Header
		resp, err := http.DefaultClient.Do(req)
		try(err)
		defer resp.Body.Close()
		w.WriteHeader(resp.StatusCode)
		_, _ = io.Copy(w, resp.Body)
	})
	server := httptest.NewServer(mux)
	s.close = append(s.close, server.Close)
	return server.URL
}

func (s *site) stop() {
	for _, f := range s.close {
		f()
	}
}

// submit submits operations and returns the log index of the first.
func (s *site) submit(signers string, bodies ...[]byte) uint64 {
	s.nonce++
	return s.accepted(s.Tx(s.clock.Now(), ledgertest.TxOptions{Nonce: s.nonce}, bodies, strings.Fields(signers)...))
}

func (s *site) accepted(raw []byte) (index uint64) {
	res, err := s.node.Submit(context.Background(), raw)
	try(err)
	if !res.Verdicts[0].Code.OK() {
		panic(res.Verdicts[0].Code)
	}
	return res.Verdicts[0].LogIndex
}

// publish generates a device and publishes its certificate.
func (s *site) publish(serial string) (der []byte, index uint64) {
	der = s.Device(serial, "acme-cells.example", 0)
	return der, s.submit("acme-cells/line", ledgertest.Publish(der))
}

func (s *site) change(serial string, index uint64, action ledger.Action, why uint64) {
	s.submit("acme-cells/admin-1 acme-cells/admin-2", ledgertest.Change(ledger.StatusChange{
		Action: action, Scope: ledger.ScopeCertificate, Target: ledger.Sum(s.SPKI("device/" + serial)),
		LogIndex: &index, Reason: why,
	}))
}

// rotate replaces the member's cosigning key.
func (s *site) rotate() {
	document, now := s.After(s.Set, s.Rotates("ca-a", 2, ledger.KeyCosigning)), s.clock.Now()
	propose, body := s.ProposeChange(s.Set, document, now, 1001)
	index := s.accepted(propose)
	s.accepted(s.VoteChange(s.Set, document, now, 1002, index, body))
}

// certificate returns a device's TLS certificate.
func (s *site) certificate(serial string) tls.Certificate {
	return tls.Certificate{
		Certificate: [][]byte{s.Device(serial, "acme-cells.example", 0)},
		PrivateKey:  s.Key("device/" + serial),
	}
}

func try(err error) {
	if err != nil {
		panic(err)
	}
}
