package client

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/base64"
	"io"
	"math"
	"net/http"
	"slices"
	"strings"
	"sync"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/wire"
)

// A Witness is a member that has signed an answer. The zero value stands for an answer that no member has signed.
type Witness struct {
	Member string
	Needed int // f+1 for the member's set: that many members include an honest one
}

// Witnesses collects the members that have given the same answer. Count with it, and never count URLs: one member may
// have many, and anybody can run a replica.
type Witnesses []Witness

// Add adds a member, unless w is zero or the member is there already.
func (ws *Witnesses) Add(w Witness) {
	if w.Member != "" && !slices.ContainsFunc(*ws, func(o Witness) bool { return o.Member == w.Member }) {
		*ws = append(*ws, w)
	}
}

// Enough reports whether at least one of the members is honest.
func (ws Witnesses) Enough() bool {
	return len(ws) > 0 && !slices.ContainsFunc(ws, func(w Witness) bool { return len(ws) < w.Needed })
}

// Responder returns the member whose OCSP responder key has the given DER SubjectPublicKeyInfo, or the zero Witness.
func (c *Client) Responder(ctx context.Context, spki []byte) Witness {
	return findWitness(ctx, c, func(m *ledger.Member) bool { return bytes.Equal(m.Keys[ledger.KeyResponder], spki) })
}

// findWitness returns the member for which signed is true. If no known member fits, it looks for a newer member set.
func findWitness(ctx context.Context, c *Client, signed func(*ledger.Member) bool) Witness {
	in := func(set *ledger.MemberSet) Witness {
		for i := 0; set != nil && i < len(set.Members); i++ {
			if m := &set.Members[i]; signed(m) {
				return Witness{m.Name, len(set.Members) - int(set.Quorum) + 1}
			}
		}
		return Witness{}
	}
	if w := in(c.Trust().Members()); w.Member != "" {
		return w
	}
	trust, err := c.Members().follow(ctx)
	if err != nil {
		return Witness{}
	}
	return in(trust.Members())
}

// An Attested says which member has signed the answers of a node.
type Attested struct {
	Witness
	Size     uint64 // the member had at least this many log entries
	NotFound bool   // every answer said that there is no such thing
}

// Attest calls ask, and has the node sign its answers to [Client.Devices] and [Contracts.Get] under the given context.
// The result is zero unless one member has signed all of them. c should have one node; see [Client.Each].
func (c *Client) Attest(ctx context.Context, ask func(context.Context)) Attested {
	log := new(exchangeLog)
	ask(context.WithValue(ctx, exchangeLogKey{}, log))
	log.mu.Lock()
	defer log.mu.Unlock()
	out := Attested{Size: math.MaxUint64, NotFound: true}
	for _, x := range log.all {
		if x.attestation.Signature == nil {
			return Attested{}
		}
		out.Size = min(out.Size, x.attestation.Size)
		out.NotFound = out.NotFound && x.Status == http.StatusNotFound
	}
	if len(log.all) > 0 {
		out.Witness = findWitness(ctx, c, func(m *ledger.Member) bool {
			return !slices.ContainsFunc(log.all, func(x attestedExchange) bool { return !x.signedBy(m) })
		})
	}
	if out.Member == "" {
		return Attested{}
	}
	return out
}

type exchangeLogKey struct{}

// An exchangeLog records the answers that [Client.Attest] must find signed.
type exchangeLog struct {
	mu  sync.Mutex
	all []attestedExchange
}

type attestedExchange struct {
	ledger.Exchange
	attestation ledger.Attestation
}

func (x attestedExchange) signedBy(m *ledger.Member) bool {
	a := &x.attestation
	return a.Member == m.Number && profile.VerifySPKI(m.Keys[ledger.KeyResponder], a.Signed(x.Exchange), a.Signature)
}

// challenge adds a challenge to a request that is to be attested, and returns the log for its answer. It returns nil
// for any other request.
func challenge(ctx context.Context, r *request) *exchangeLog {
	log, _ := ctx.Value(exchangeLogKey{}).(*exchangeLog)
	if log == nil || !r.attestable {
		return nil
	}
	separator := "?"
	if strings.Contains(r.path, "?") {
		separator = "&"
	}
	r.path += separator + wire.ParameterChallenge + "=" + rand.Text()
	return log
}

// record records a response that has a result or says that there is none. Its body can still be read afterwards.
func (l *exchangeLog) record(r request, resp *http.Response) error {
	if resp.StatusCode != http.StatusOK && resp.StatusCode != http.StatusNotFound {
		return nil
	}
	body, err := io.ReadAll(io.LimitReader(resp.Body, maxAnswer+1))
	if err != nil {
		return err
	}
	resp.Body = io.NopCloser(bytes.NewReader(body))
	x := attestedExchange{Exchange: ledger.Exchange{Target: r.path, Request: ledger.Sum(r.body),
		Status: uint64(resp.StatusCode), Response: ledger.Sum(body)}}
	raw, err := base64.StdEncoding.DecodeString(resp.Header.Get(wire.HeaderAttestation))
	if err != nil || ledger.Decode(raw, &x.attestation) != nil {
		x.attestation = ledger.Attestation{}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.all = append(l.all, x)
	return nil
}
