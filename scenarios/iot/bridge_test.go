//go:build e2e

package iot

import (
	"context"
	"crypto/tls"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/scenarios"
	"github.com/quorate-pki/quorate/scenarios/scenariotest"
)

// recorder accepts every call, except that it fails for the business id "outage". The story submits to a real node.
type recorder chan string

func (r recorder) CallMany(_ context.Context, calls []*ledger.Call) (results []client.CallResult, _ error) {
	for _, c := range calls {
		if c.Business == "outage" {
			return results, errors.New("no node answers")
		}
		r <- c.Business
		results = append(results, client.CallResult{Code: reason.Accepted, Result: true})
	}
	return results, nil
}

// withHome runs a broker for a household in memory. It passes the certificates of the camera, screen and gateway.
func withHome(t *testing.T, submitter Submitter, f func(*household, *demoBroker, []tls.Certificate)) {
	program := findMosquitto()
	if program == "" {
		testtier.Missing(t, "mosquitto")
	}
	scenariotest.Play(t, func(s *scenarios.Stage) {
		s.Deploy("home", homeSource, nil)
		host, authority := s.World.(*scenariotest.Memory).Host, issue(s, nil, "CA")
		var certs []tls.Certificate
		var devices []*scenarios.Device
		for _, name := range []string{"camera", "screen", "gateway"} {
			cert := issue(s, &authority, name)
			host.Publish(host.AddDevice(ledger.Hash(s.KeyID(keyOf(cert))), "acme-cells", "op-one"), cert.Leaf.Raw)
			certs, devices = append(certs, cert),
				append(devices, &scenarios.Device{Signer: keyOf(cert), Certificate: cert.Leaf.Raw})
		}
		h := newHousehold(s, devices)
		cfg := Config{Submitter: submitter, Ledger: s.Ledger("op-one"), Interval: 10 * time.Millisecond}
		withBroker(s, program, authority, cfg, func(b *demoBroker) { f(h, b, certs) })
	})
}

func TestBrokerFollowsTheLedger(t *testing.T) {
	withHome(t, nil, func(h *household, b *demoBroker, certs []tls.Certificate) {
		const home = "home/" + demoHome
		b.admits(2)
		camera := b.connect(certs[0], home+"/screen")
		screen := b.connect(certs[1], "#")
		stranger := b.connect(certs[2], "#")
		stranger.publish(home+"/gateway", "from a device that has not joined")
		camera.publish(home+"/screen", "under another name")
		camera.publish("home/other/camera", "in another home")
		camera.publish(resultsTopic+"screen", "a forged answer")
		camera.publish(home+"/camera", "first")

		h.s.Submit("op-one", h.quarantine())
		b.admits(1)
		camera.publish(home+"/camera", "second")
		screen.publish(home+"/screen", "hidden from the camera")
		h.restore()
		b.admits(2)
		camera.publish(home+"/camera", "third")
		screen.publish(home+"/screen", "shown")
		h.s.Equal("the camera's first message", camera.receive(), "shown")

		h.revoke()
		b.admits(1)
		camera.publish(home+"/camera", "revoked")
		screen.publish(home+"/screen", "end")
		for _, want := range []string{"first", "hidden from the camera", "third", "shown", "end"} {
			h.s.Equal("the screen's next message", screen.receive(), want)
		}
		h.s.Equal("the stranger's first message", stranger.call("").Reason, reason.Malformed.String())
	})
}

func TestBridgeAnswersEveryPayload(t *testing.T) {
	submitted := make(recorder, 16)
	withHome(t, submitted, func(h *household, b *demoBroker, certs []tls.Certificate) {
		gateway := b.connect(certs[2], resultsTopic+"+")
		changed := func(change func(*scenarios.Call)) string {
			c := h.quarantine()
			change(&c)
			return signedPayload(h.s, ledger.Hash{}, c)
		}
		for _, tt := range []struct {
			name, payload string
			want          reason.Code
		}{
			{"not a call", `{"value": 3}`, reason.Malformed},
			{"too large", strings.Repeat("x", ledger.MaxCallFile+1), reason.TooLarge},
			{"another channel", signedPayload(h.s, ledger.Hash{1}, h.quarantine()), reason.WrongChannel},
			{"another contract", changed(func(c *scenarios.Call) { c.Contract = "persons" }), reason.NotAuthorised},
			{"not a device's command", changed(func(c *scenarios.Call) { c.Contract, c.Command = "rooms", "permit" }),
				reason.NotAuthorised},
			{"unsigned", changed(func(c *scenarios.Call) { c.Cosigners = nil }), reason.NotAuthenticated},
			{"no ledger", changed(func(c *scenarios.Call) { c.Business = "outage" }), reason.LedgerUnavailable},
		} {
			if got := gateway.call(tt.payload); got.Code != uint64(tt.want) || got.Message == "" {
				t.Errorf("%s: got %+v, want %s with a message", tt.name, got, tt.want)
			}
		}
		got := gateway.call(changed(func(c *scenarios.Call) { c.Business = "Q-1" }))
		if got.Code != 0 || got.Business != "Q-1" || len(got.Nonce) != 16 || string(got.Result) != "true" {
			t.Errorf("a good call: got %+v", got)
		}
		h.s.Equal("the first submitted call", next(h.s, "a call", submitted), "Q-1")
	})
}
