package gate

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"io"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/slicing"
)

const (
	maxAnswer = 2 << 20 // bytes; an NRF sends no more (max-payload-size in 3GPP TS 29.510)
	// maxCandidates limits how many of the resources that share a callback are tried for one request.
	maxCandidates = 64
)

// An exchange is one request and its answer, in either direction.
type exchange struct {
	gate     *Gate
	incoming *http.Request
	body     []byte
	request  *slicing.Request
	sent     int // how often the request was handed to a connection

	connection *connection
	decision   slicing.Decision
	observed   bool    // refusals are only logged
	record     *record // of the resource that the request is for
	smf        *smf    // the operator's own SMF, if the request gives a callback of it

	answer       *http.Response
	answerBody   []byte
	answerMemory *memory // nil if the answer is from the operator's own network
}

// read parses a request. If it returns nil, it has answered the request. The connection and the memory may be nil.
func (g *Gate) read(w http.ResponseWriter, h *http.Request, c *connection, m *memory) *exchange {
	growStack(0)
	x := &exchange{gate: g, incoming: h}
	if err := x.parse(m); err != nil {
		g.report("request", c, err, true)
		writeProblem(w, err)
		return nil
	}
	return x
}

// parse reads the incoming request's body within an allowance, which may be nil, and parses the request.
func (x *exchange) parse(m *memory) (err error) {
	x.body, err = m.read(x.incoming.Body, x.incoming.ContentLength, slicing.MaxBody)
	if err != nil {
		if _, refused := reason.CodeOf(err); refused {
			return err
		}
		return reason.New(reason.SBIMalformed, "the body is incomplete")
	}
	x.request, err = slicing.ParseRequest(x.incoming, x.body)
	return err
}

// growStack grows the stack of a request's new goroutine in one step, while it has few frames to copy. Otherwise it
// grows several times deep in the parser and the database, which profiles show as a large cost.
//
//go:noinline
func growStack(i int) byte {
	var frame [12 << 10]byte
	frame[i] = 1
	return frame[len(frame)-1-i]
}

// readBody reads at most limit+1 bytes. The length is the announced one, or -1.
func readBody(from io.Reader, length, limit int64) ([]byte, error) {
	body := bytes.NewBuffer(make([]byte, 0, min(max(length, 0), 16<<10)+bytes.MinRead))
	_, err := body.ReadFrom(io.LimitReader(from, limit+1))
	return body.Bytes(), err
}

// pass decides on the request, sends it to a SEPP, records what it has created or released, and filters the answer.
func (x *exchange) pass(c *connection, transport http.RoundTripper, to *url.URL) (err error) {
	g := x.gate
	r := x.request
	x.connection = c
	x.observed = g.tolerates(c, slicing.Decision{})
	if err := x.decide(); err != nil {
		return err
	}
	if r.Callback {
		if x.body, err = x.filter("request", reason.SliceNotLinked, x.incoming.Header, x.body); err != nil {
			return err
		}
	}
	if r.Outbound && !r.Callback && len(r.Callbacks) > 0 && strings.HasPrefix(r.Path, "/nsmf-") {
		if x.smf, err = x.noteSMF(x.incoming.Header, x.body, r.Callbacks[0], g.daemon.Now().UnixNano()); err != nil {
			return err
		}
	}
	var created *record
	if r.Kind == slicing.Creation {
		created = x.newRecord()
		limit := g.partner(created.Partner).maxRecords()
		if done := g.records.reserve(created, limit); done != nil {
			defer done()
		} else {
			if err := x.refuse("request", reason.New(reason.TooManyResources, "the limit is %d", limit)); err != nil {
				return err
			}
			created = nil // The partner is only observed, so its request passes without a record.
		}
	}

	sendErr := x.send(transport, to)
	if created != nil && created.Name != nil { // The SMF may have dropped the old sessions although the request failed.
		succeeded := sendErr == nil && x.answer.StatusCode/100 == 2
		if err := x.closeReplaced(created, succeeded); err != nil {
			return err
		}
	}
	if sendErr != nil {
		return sendErr
	}
	if r.Outbound && x.leadsElsewhere() {
		err := x.refuse("response",
			reason.New(reason.AnswerWithheld, "it names a location outside the partner's domain"))
		if err != nil {
			return err
		}
	}
	if err := x.settle(created); err != nil {
		return err
	}
	x.answerBody, err = x.filter("response", reason.AnswerWithheld, x.answer.Header, x.answerBody)
	return err
}

// refuse logs a refusal, and returns it unless the partner is only observed.
func (x *exchange) refuse(subject string, err error) error {
	api, _, _ := strings.Cut(x.request.Path[1:], "/") // the rest of the path may name a subscriber
	x.gate.report(subject, x.connection, err, !x.observed, "api", api[:min(len(api), 32)], "outbound",
		x.request.Outbound)
	if x.observed {
		return nil
	}
	return err
}

// decide finds the resource that the request is for, and asks slicing.Decide.
func (x *exchange) decide() (err error) {
	g := x.gate
	r := x.request
	peer := x.connection.peer
	v := g.cfg.Follower.View()
	now := g.daemon.Now()
	tried := 0
	if address := r.CallbackAddress(); address != "" {
		err = g.records.each(callbackKey(r.Outbound, address), func(found *record) bool {
			// An SMF that has restarted gives the callbacks of its lost sessions to new ones, perhaps with another
			// partner.
			if x.record == nil || !x.record.Session || found.Session && found.Created > x.record.Created {
				x.record = found
				r.AttachCallback(&found.Resource)
			}
			// one partner's subscriptions must not hide another's
			if found.Session || slices.Contains(peer.Networks, found.Partner) {
				tried++
			}
			return tried < maxCandidates &&
				(x.record.Session || slicing.Decide(v, peer, r, now).Verdict != slicing.Allow)
		})
		if err != nil {
			return x.broken(err)
		}
	}
	if !r.Callback && (r.Kind == slicing.Use || r.Kind == slicing.Release) {
		x.record, err = g.records.get(resourceKey(r.Outbound, r.ResourceAddress()))
		if err != nil {
			return x.broken(err)
		}
		if x.record != nil && !x.record.Replaced {
			r.Resource = &x.record.Resource
		}
	}

	d := slicing.Decide(v, peer, r, now)
	if d.Verdict == slicing.Allow && !g.matchesN32c(peer, r) {
		d = slicing.Decision{
			Verdict: slicing.Refuse,
			Code:    reason.WrongPLMN,
			Detail:  "the certificate names a PLMN that the one of N32-c did not",
		}
	}
	if d.Verdict == slicing.Allow && !r.Outbound && r.Sender != "" && !g.admitsSender(r.Sender) {
		d = slicing.Decision{
			Verdict: slicing.Refuse,
			Code:    reason.TooManyResources,
			Detail:  "the partner has used too many names for its SEPPs",
		}
	}
	if d.Verdict == slicing.Allow {
		lost, err := x.lost()
		if err != nil && !x.observed {
			return err
		}
		if lost {
			d = slicing.Decision{
				Verdict: slicing.Refuse,
				Code:    reason.ResourceUnknown,
				Detail:  "the session's SMF has stopped or restarted",
			}
			if r.Kind == slicing.Release { // Otherwise the record would count against the partner's limit for 90 days.
				_ = x.broken(g.records.replace(x.record.key, x.record, nil))
			}
		}
	}
	x.decision = d
	if d.Verdict == slicing.Allow {
		g.decisions.WithLabelValues("request", "accepted").Inc()
		return nil
	}
	x.observed = g.tolerates(x.connection, d) && (x.record == nil || slices.Contains(peer.Networks, x.record.Partner))
	return x.refuse("request", d.Err())
}

// broken logs a failure of the records, and returns the error for the sender. It returns nil if err is nil.
func (x *exchange) broken(err error) error {
	if err == nil {
		return nil
	}
	x.gate.daemon.Log.Error("cannot use the records of sessions", "error", err)
	return reason.New(reason.Internal, "the gate cannot use its records")
}

// filter removes the slices without a link from a body. It leaves the traffic of an observed partner unchanged.
func (x *exchange) filter(subject string, code reason.Code, h http.Header, body []byte) ([]byte, error) {
	if x.decision.Verdict != slicing.Allow {
		return body, nil
	}
	if x.observed {
		h = h.Clone()
	}
	linked := x.gate.cfg.Follower.View().Linked(x.decision.Link, x.gate.daemon.Now())
	var home []slicing.Network
	r := x.request
	if r.Outbound && !r.Callback && subject == "response" || !r.Outbound && r.Callback && subject == "request" {
		home = x.connection.peer.Networks // The partner has written this body as the home network.
	}
	filtered, err := slicing.Filter(h, body, home, func(s slicing.Slice) bool {
		return linked(s) || x.record != nil && x.record.Session && slices.Contains(x.record.Slices, s)
	})
	if err != nil {
		return body, x.refuse(subject, reason.New(code, "%v", err))
	}
	if x.observed && !bytes.Equal(filtered, body) {
		return body, x.refuse(subject,
			reason.New(code, "it names a slice without a link or another network, which the gate would remove"))
	}
	return filtered, nil
}

// send hands the request to a connection, and reads the whole answer. It continues if the sender has gone, so that no
// sender can hide a creation or a release from the gate.
func (x *exchange) send(transport http.RoundTripper, to *url.URL) (err error) {
	h := x.incoming
	r := x.request
	if !x.observed {
		r.RemoveRouting(h.Header)
	}
	for _, name := range []string{"Forwarded", "X-Forwarded-For", "X-Forwarded-Host", "X-Forwarded-Proto", "Trailer"} {
		delete(h.Header, name)
	}
	if h.Header["User-Agent"] == nil {
		h.Header["User-Agent"] = nil // net/http would add its own
	}
	// the SEPP sees no certificate
	if !r.Outbound && x.decision.Partner != "" && h.Header[slicing.HeaderOrigin] == nil {
		h.Header[slicing.HeaderOrigin] = []string{string(x.decision.Partner)}
	}
	ctx, cancel := context.WithTimeout(context.Background(), answerTimeout)
	defer cancel()
	out := (&http.Request{
		Method:        h.Method,
		Host:          h.Host,
		Header:        h.Header,
		ContentLength: int64(len(x.body)),
		URL: &url.URL{
			Scheme:   to.Scheme,
			Host:     to.Host,
			Path:     h.URL.Path,
			RawPath:  h.URL.RawPath,
			RawQuery: h.URL.RawQuery,
		},
	}).WithContext(ctx)
	if body := x.body; len(body) > 0 {
		out.GetBody = func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(body)), nil }
		out.Body, _ = out.GetBody()
	}
	x.sent++
	if x.answer, err = transport.RoundTrip(out); err != nil {
		return err
	}
	defer x.answer.Body.Close()
	x.answerBody, err = x.answerMemory.read(x.answer.Body, x.answer.ContentLength, maxAnswer)
	if len(x.answerBody) > maxAnswer {
		x.observed = false // the rest is unread
		return x.refuse("response", reason.New(reason.AnswerWithheld, "it has more than %d bytes", maxAnswer))
	}
	return err
}

// leadsElsewhere reports whether a partner's answer would have the sender repeat or continue its request in another
// network.
func (x *exchange) leadsElsewhere() bool {
	return slices.ContainsFunc(slices.Concat(x.answer.Header["Location"], x.answer.Header[slicing.HeaderTarget]),
		func(text string) bool {
			u, err := x.request.URL.Parse(text)
			return err != nil || u.User != nil ||
				!slices.Contains(x.connection.peer.Networks, slicing.NetworkOf(u.Hostname()))
		})
}

func (x *exchange) newRecord() *record {
	owner := x.connection.peer.Networks[0]
	now := x.gate.daemon.Now()
	if x.decision.Partner != "" {
		owner = x.decision.Partner.Network()
	}
	r := &record{
		Resource:  x.request.Creates(owner),
		Callbacks: x.callbacks(),
		SMF:       x.smf,
		Created:   now.UnixNano(),
		Used:      now.Unix(),
	}
	if name := x.request.SessionName(); name != "" && !x.request.Outbound {
		r.Name = []byte(keyOf("n", false, name))
	}
	return r
}

// closeReplaced closes the way to the sessions that had a new session's name. The SMF may have dropped them silently,
// even if it then failed, and may give their addresses to anybody. Only a success closes another partner's session.
func (x *exchange) closeReplaced(created *record, succeeded bool) (err error) {
	s := x.gate.records
	errEach := s.each(key(created.Name), func(old *record) bool {
		if succeeded || old.Partner == created.Partner {
			next := *old
			next.Name = nil
			next.Replaced = true
			next.Brief = true
			next.Used = created.Used
			err = s.replaceDurably(old.key, old, &next)
		}
		return err == nil
	})
	return x.broken(errors.Join(err, errEach))
}

func (x *exchange) callbacks() (keys [][]byte) {
	for _, address := range x.request.Callbacks {
		keys = append(keys, []byte(callbackKey(!x.request.Outbound, address)))
	}
	return keys
}

// settle brings the records in line with the answer, durably, before the sender sees it.
func (x *exchange) settle(created *record) (err error) {
	r := x.request
	s := x.gate.records
	now := x.gate.daemon.Now()
	succeeded := x.answer.StatusCode/100 == 2
	moved := !r.Callback && len(r.Callbacks) > 0
	switch {
	case created != nil && succeeded:
		location := &r.URL
		if x.incoming.Method != http.MethodPut {
			location, err = r.URL.Parse(x.answer.Header.Get("Location"))
			if err != nil || location.Path == r.URL.Path {
				return x.refuse("response", reason.New(reason.AnswerWithheld, "its Location is missing or malformed"))
			}
		}
		if created.Session && !r.Outbound {
			created.SMF, err = x.noteSMF(x.answer.Header, x.answerBody, slicing.Address(location), created.Created)
			if err != nil {
				return err
			}
		}
		return x.broken(s.replaceDurably(resourceKey(r.Outbound, slicing.Address(location)), nil, created))
	case x.record == nil || x.record.key == "":
		return nil
	case r.Kind == slicing.Release && !r.Callback && (succeeded || x.answer.StatusCode == http.StatusNotFound):
		return x.broken(s.replaceDurably(x.record.key, x.record, nil))
	case r.Kind == slicing.Release:
		return x.forgetReleased()
	case succeeded && (moved || now.Sub(time.Unix(x.record.Used, 0)) > 24*time.Hour):
		next := *x.record
		next.Used = now.Unix()
		if moved {
			next.Callbacks = x.callbacks()
			next.SMF = cmp.Or(x.smf, next.SMF)
		}
		return x.broken(s.replaceDurably(next.key, x.record, &next))
	}
	return nil
}

// forgetReleased closes the way to what the sender has ended on its own side. That does not depend on the answer,
// because the sender may give the addresses to other sessions.
func (x *exchange) forgetReleased() error {
	r := x.request
	s := x.gate.records
	if r.Released() {
		return x.broken(s.removeIf(context.Background(), callbackKey(r.Outbound, r.CallbackAddress()),
			func(found *record) bool {
				return found.Session && (r.Outbound || found.Partner == x.record.Partner)
			}))
	}
	if r.Kind != slicing.Release {
		return nil
	}
	// The resource stays, so that the sender can try again, but its callbacks go.
	old, err := s.get(resourceKey(r.Outbound, r.ResourceAddress()))
	if err != nil {
		return x.broken(err)
	}
	if old == nil {
		return nil
	}
	next := *old
	next.Callbacks = nil
	return x.broken(s.replaceDurably(old.key, old, &next))
}

// finish writes the answer, or else the error.
func (x *exchange) finish(w http.ResponseWriter, err error) {
	if err != nil {
		if _, refused := reason.CodeOf(err); !refused {
			x.gate.daemon.Log.Warn("cannot pass a request on", "outbound", x.request.Outbound, "error", err)
			err = &reason.Error{Code: reason.SEPPNotReachable}
		}
		writeProblem(w, err)
		return
	}
	maps.Copy(w.Header(), x.answer.Header)
	if len(x.answerBody) > 0 {
		w.Header().Set("Content-Length", strconv.Itoa(len(x.answerBody)))
	}
	w.WriteHeader(x.answer.StatusCode)
	_, _ = w.Write(x.answerBody) // the sender may have gone
}
