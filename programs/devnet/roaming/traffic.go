package roaming

import (
	"context"
	"crypto/tls"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"path/filepath"
	"strings"
	"sync/atomic"
	"time"

	"github.com/quorate-pki/quorate/daemon"
	"github.com/quorate-pki/quorate/slicing"
	"github.com/quorate-pki/quorate/slicing/gate"
)

// A Gate is an operator's running gate.
type Gate struct {
	*daemon.Daemon
	*gate.Gate
	Inbound, Outbound string // its addresses
}

// StartGate runs a gate on the loopback interface. It fills in the follower, the certificate, the addresses and the
// directory of cfg, but keeps an outbound address that is set.
func (o *Operator) StartGate(ctx context.Context, cfg gate.Config) (*Gate, error) {
	d, err := daemon.New(daemon.Settings{}, daemon.Options{})
	if err != nil {
		return nil, err
	}
	cfg.Follower, err = slicing.OpenFollower(slicing.FollowerConfig{Client: o.Client, Store: o.Store, Name: "gate",
		Local: []slicing.PLMN{o.PLMN}, MaxAge: slicing.DefaultMaxAge, Log: d.Log, Now: d.Now})
	if err != nil {
		return nil, errors.Join(err, d.Stop())
	}
	d.OnClose(cfg.Follower.Close)
	cfg.Listen = "127.0.0.1:0"
	if cfg.Outbound == "" {
		cfg.Outbound = "127.0.0.1:0"
	}
	cfg.Certificate = func() *tls.Certificate {
		return o.Certificate
	}
	cfg.Records = filepath.Join(string(o.Store), "records")
	g, err := gate.New(d, cfg)
	if err != nil {
		return nil, errors.Join(err, d.Stop())
	}
	if err := cfg.Follower.Update(ctx); err != nil {
		return nil, errors.Join(err, d.Stop())
	}
	d.Start()
	return &Gate{d, g, g.InboundAddr.String(), g.OutboundAddr.String()}, nil
}

// HTTP2 returns the protocols of N32: HTTP/2, with or without TLS.
func HTTP2() *http.Protocols {
	p := new(http.Protocols)
	p.SetHTTP2(true)
	p.SetUnencryptedHTTP2(true)
	return p
}

// A Core is a running server that stands in for what is behind a gate.
type Core struct {
	*daemon.Daemon
	Addr string // host:port
}

// StartCore runs a Core. It answers every request with an empty JSON object,
// over HTTP/2 without TLS. It numbers the PDU sessions that it is asked to create from 1. The caller stops it.
func StartCore() (*Core, error) {
	d, err := daemon.New(daemon.Settings{}, daemon.Options{})
	if err != nil {
		return nil, err
	}
	var sessions atomic.Int64
	l := daemon.Listener{
		Name:    "core",
		Address: "127.0.0.1:0",
		Limits:  daemon.ForOneClient(),
		Tune:    func(s *http.Server) { s.Protocols = HTTP2() },
	}
	addr, err := d.Listen(l, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		w.Header().Set("Content-Type", "application/json")
		if strings.HasSuffix(r.URL.Path, "/pdu-sessions") {
			w.Header().Set("Location", fmt.Sprintf("%s%s/%d", HomeSMF, SessionsPath, sessions.Add(1)))
			w.WriteHeader(http.StatusCreated)
		}
		_, _ = io.WriteString(w, "{}")
	}))
	if err != nil {
		return nil, errors.Join(err, d.Stop())
	}
	d.Start()
	return &Core{d, addr.String()}, nil
}

// SessionsPath is the path at which a home SMF creates PDU sessions.
const SessionsPath = "/nsmf-pdusession/v1/pdu-sessions"

// HomeSMF is the API root of the SMF in PLMN 001-02.
const HomeSMF = "https://smf.5gc.mnc002.mcc001.3gppnetwork.org"

// A Session is a request of PLMN 001-01 to create a PDU session in PLMN 001-02 (3GPP TS 29.502 clause 6.1.6.2.9).
type Session struct {
	Body  string
	Token string // an access token for the slice; its signature is not a real one
}

// NewSession returns the request for a slice that has an SD.
func NewSession(slice slicing.Slice) Session {
	sst, sd, _ := strings.Cut(string(slice), "-")
	snssai := fmt.Sprintf(`{"sst":%s,"sd":%q}`, sst, sd)
	plmn := `{"mcc":"001","mnc":"01"}`
	claims := `{"iss":"8d1e6f42-5a0b-4c3d-9e7f-102132435465","sub":"0b7c5d0e-61a4-4c0f-9d52-3f1f4a8e7c21","aud":"SMF","scope":"nsmf-pdusession","exp":4102444800,"consumerPlmnId":` + plmn + `,"producerSnssaiList":[` + snssai +
		`]}`
	encode := func(text string) string { return base64.RawURLEncoding.EncodeToString([]byte(text)) }
	return Session{
		Body: `{"supi":"imsi-001020000000001","pduSessionId":5,"dnn":"internet","sNssai":` + snssai +
			`,"servingNetwork":` + plmn +
			`,"vsmfId":"0b7c5d0e-61a4-4c0f-9d52-3f1f4a8e7c21","requestType":"INITIAL_REQUEST","anType":"3GPP_ACCESS","ratType":"NR","vsmfPduSessionUri":"https://smf.5gc.mnc001.mcc001.3gppnetwork.org/nsmf-pdusession/v1/vsmf-pdu-sessions/5","vcnTunnelInfo":{"ipv4Addr":"192.0.2.10","gtpTeid":"00000a01"}}`,
		Token: encode(`{"alg":"ES256"}`) + "." + encode(claims) + "." + strings.Repeat("A", 86),
	}
}

// RandomBody returns the body for a random subscriber, so that the session does not replace an earlier one.
func (s Session) RandomBody() string {
	return strings.Replace(s.Body, "imsi-001020000000001", fmt.Sprintf("imsi-00102%010d", rand.Int64N(1e10)), 1)
}

// Post sends the request to a URL, for a random subscriber. It returns the status, and the cause if the answer is a
// refusal.
func (s Session) Post(
	ctx context.Context, transport http.RoundTripper, url string,
) (status int, cause string, err error) {
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, url, strings.NewReader(s.RandomBody()))
	if err != nil {
		return 0, "", err
	}
	r.Header.Set("Content-Type", "application/json")
	r.Header.Set("Authorization", "Bearer "+s.Token)
	r.Header.Set(slicing.HeaderTarget, HomeSMF)
	answer, err := transport.RoundTrip(r)
	if err != nil {
		return 0, "", err
	}
	defer answer.Body.Close()
	body, err := io.ReadAll(answer.Body)
	if err != nil {
		return answer.StatusCode, "", err
	}
	if answer.StatusCode < 400 {
		return answer.StatusCode, "", nil
	}
	var problem gate.Problem
	if err := json.Unmarshal(body, &problem); err != nil {
		return answer.StatusCode, "", err
	}
	return answer.StatusCode, problem.Cause, nil
}

// Await sends the request until the answer has a status, for at most a minute. It returns the cause of that answer.
func (s Session) Await(
	ctx context.Context, transport http.RoundTripper, url string, want int,
) (cause string, err error) {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	var last error
	for {
		status, cause, err := s.Post(ctx, transport, url)
		if status == want {
			return cause, err
		}
		if last == nil || ctx.Err() == nil { // An interrupted request says nothing about the gates.
			last = errors.Join(fmt.Errorf("the status is still %d %s, not %d", status, cause, want), err)
		}
		select {
		case <-time.After(2 * time.Millisecond):
		case <-ctx.Done():
			return "", last
		}
	}
}
