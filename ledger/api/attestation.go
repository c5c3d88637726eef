package api

import (
	"bytes"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"io"
	"net/http"

	"github.com/quorate-pki/quorate/internal/problem"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/wire"
)

// attested returns the routes whose responses a member attests, if the request has a challenge.
func (r routes) attested() routes { return routes{r.With(r.a.attest), r.a} }

// attest adds a [ledger.Attestation] to a response that has a result or says that there is none.
func (a *api) attest(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if a.cfg.AbsenceSigner.Key == nil || !r.URL.Query().Has(wire.ParameterChallenge) {
			next.ServeHTTP(w, r)
			return
		}
		head, err := a.cfg.Reader.Head(r.Context())
		if err != nil {
			problem.Refuse(w, r, a.refusal(r, err))
			return
		}
		request := sha256.New()
		held := &heldResponse{ResponseWriter: w, status: http.StatusOK}
		r.Body = io.NopCloser(io.TeeReader(r.Body, request))
		next.ServeHTTP(held, r)
		if held.status == http.StatusOK || held.status == http.StatusNotFound {
			x := ledger.Exchange{Target: r.URL.RequestURI(), Request: ledger.Hash(request.Sum(nil)),
				Status: uint64(held.status), Response: ledger.Sum(held.body.Bytes())}
			if err := a.addAttestation(w, r, head.Size, x); err != nil {
				w.Header().Del("Content-Length")
				problem.Refuse(w, r, a.refusal(r, err))
				return
			}
		}
		w.WriteHeader(held.status)
		_, _ = held.body.WriteTo(w) // the client may be gone
	})
}

// addAttestation signs an exchange. Anybody can ask for that, so it needs a concurrency slot.
func (a *api) addAttestation(w http.ResponseWriter, r *http.Request, size uint64, x ledger.Exchange) error {
	leave, err := problem.Admit(a.slots.batches, w, r)
	if err != nil {
		return err
	}
	defer leave()
	attestation := ledger.Attestation{Member: a.cfg.AbsenceSigner.Member, Size: size}
	if attestation.Signature, err = a.cfg.AbsenceSigner.Key.SignCOSE(attestation.Signed(x)); err != nil {
		return fmt.Errorf("attesting a response: %w", err)
	}
	w.Header().Set(wire.HeaderAttestation, base64.StdEncoding.EncodeToString(ledger.Encode(attestation)))
	return nil
}

// A heldResponse keeps a response back, so that a header can still be added.
type heldResponse struct {
	http.ResponseWriter
	status int
	body   bytes.Buffer
}

func (h *heldResponse) WriteHeader(status int)         { h.status = status }
func (h *heldResponse) Write(data []byte) (int, error) { return h.body.Write(data) }
func (h *heldResponse) Unwrap() http.ResponseWriter    { return h.ResponseWriter }
