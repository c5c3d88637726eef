package api

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"encoding/hex"
	"encoding/json"
	"net/http"
	"time"

	"github.com/go-chi/chi/v5"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/internal/problem"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/contract"
	"github.com/quorate-pki/quorate/ledger/wire"
	"github.com/quorate-pki/quorate/reason"
)

// presigned is a signer whose signature, if any, was made by the client. It records what it is asked to sign.
type presigned struct {
	id                    ledger.Hash
	alg                   int64
	signature, toBeSigned []byte
}

func (s *presigned) KeyID() ledger.Hash { return s.id }
func (s *presigned) Alg() int64         { return s.alg }

func (s *presigned) SignCOSE(tbs []byte) ([]byte, error) {
	s.toBeSigned = tbs
	return s.signature, nil
}

func (a *api) prepareCommand(w http.ResponseWriter, r *http.Request) error {
	c, err := readCommand(w, r)
	if err != nil {
		return err
	}
	c.Nonce = make([]byte, 16)
	c.Expires = a.cfg.Now().Add(time.Hour).UTC().Truncate(time.Second)
	c.Signature = nil
	rand.Read(c.Nonce)
	_, signer, err := a.commandOffer(r, c)
	if err != nil {
		return err
	}
	c.ToBeSigned = signer.toBeSigned
	return writeJSON(w, c)
}

func (a *api) command(w http.ResponseWriter, r *http.Request) error {
	leave, err := problem.Admit(a.slots.bodies, w, r)
	if err != nil {
		return err
	}
	defer leave()
	c, err := readCommand(w, r)
	if err != nil {
		return err
	}
	if len(c.Nonce) != 16 || len(c.Signature) == 0 {
		return reason.New(reason.BadRequest, "post the answer of this command's prepare route, with a signature added")
	}
	offer, _, err := a.commandOffer(r, c)
	if err != nil {
		return err
	}
	submission, err := offer.Submission()
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(r.Context(), a.cfg.Wait)
	defer cancel()
	res, err := a.cfg.Submit.Submit(ctx, submission.Encode())
	if err != nil {
		why := a.refusal(r, err)
		a.cfg.Submissions.undecided(why)
		return why
	}
	a.cfg.Submissions.decided(res)
	v := res.Verdicts[0]
	if v.Code != reason.Accepted {
		return &reason.Error{Code: v.Code, Detail: cmp.Or(v.Call, new(ledger.CallOutcome)).Message}
	}
	return writeJSON(w, wire.CommandResult{
		Transaction: hex.EncodeToString(res.ID[:]),
		LogIndex:    v.LogIndex,
		CallOutcome: wire.DescribeOutcome(v.Call),
	})
}

func readCommand(w http.ResponseWriter, r *http.Request) (*wire.Command, error) {
	text, err := body(w, r, maxJSONBody)
	if err != nil {
		return nil, err
	}
	c := new(wire.Command)
	d := json.NewDecoder(bytes.NewReader(text))
	d.DisallowUnknownFields()
	if err := d.Decode(c); err != nil {
		return nil, reason.New(reason.BadRequest, "%.200v", err)
	}
	return c, nil
}

// commandOffer builds the transaction of a command whose nonce and expiry are set.
func (a *api) commandOffer(r *http.Request, c *wire.Command) (*ledger.Offer, *presigned, error) {
	head, err := a.cfg.Reader.Head(r.Context())
	if err != nil {
		return nil, nil, err
	}
	call, err := a.commandCall(r, c, head.Channel)
	if err != nil {
		return nil, nil, err
	}
	algorithms := map[string]int64{
		"":      ledger.AlgES256,
		"ES256": ledger.AlgES256,
		"ES384": ledger.AlgES384,
		"EdDSA": ledger.AlgEdDSA,
	}
	for _, a := range profile.Algorithms() {
		if a.Kind.PostQuantum() {
			algorithms[a.Name] = a.COSE
		}
	}
	signer := &presigned{alg: algorithms[c.Algorithm], signature: c.Signature}
	if signer.id, err = ledger.ParseHash(c.Key); err != nil || signer.alg == 0 {
		return nil, nil, reason.New(reason.BadRequest,
			"key must be a key id, and algorithm one of ES256, ES384, EdDSA, ML-DSA-44, ML-DSA-65 and ML-DSA-87")
	}
	tx := ledger.Tx{
		Channel: head.Channel,
		Expires: ledger.MillisOf(c.Expires),
		Nonce:   [16]byte(c.Nonce),
		Work:    cmp.Or(c.Work, contract.MaxCallWork),
	}
	offer := ledger.NewOffer(tx, [][]byte{ledger.EncodeBody(ledger.OpCall, call)}, []ledger.Hash{signer.id})
	return offer, signer, offer.Sign(signer)
}

// commandCall returns the call that a command describes.
func (a *api) commandCall(r *http.Request, c *wire.Command, channel ledger.Hash) (*ledger.Call, error) {
	record, d, err := a.declared(r)
	if err != nil {
		return nil, err
	}
	f := d.Command(chi.URLParam(r, "command"))
	if f == nil {
		return nil, reason.New(reason.UnknownCommand, "%s has no command %.40q",
			record.Name, chi.URLParam(r, "command"))
	}
	if c.CallFile != "" {
		file, err := ledger.ParseCallFile([]byte(c.CallFile))
		if err != nil {
			return nil, err
		}
		if file.Channel != channel || file.Call.Contract != record.Name || file.Call.Command != f.Name ||
			c.Arguments != nil || c.Business != "" {
			return nil, reason.New(reason.BadRequest,
				"call_file must hold a call of this command, and replaces arguments and business")
		}
		return &file.Call, nil
	}
	call := &ledger.Call{Contract: record.Name, Command: f.Name, Business: c.Business}
	arguments, err := contract.FieldsFromJSON(c.Arguments, f.Arguments)
	if err != nil {
		return nil, reason.New(reason.BadArguments, "%v", err)
	}
	if call.Arguments, err = encodeArguments(arguments); err != nil {
		return nil, err
	}
	if err := call.Check(); err != nil {
		return nil, reason.New(reason.BadRequest, "%v", err)
	}
	return call, nil
}
