package iot

import (
	"crypto"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/scenarios"
)

const (
	demoHome    = "home-17"
	notTheOwner = 2 // a refusal code of home.star
)

// A household is an owner with a camera, a screen and a gateway.
type household struct {
	s                       *scenarios.Stage
	owner                   crypto.Signer
	camera, screen, gateway *scenarios.Device
}

// playHome runs the story of a home. The part with the broker needs mosquitto and real nodes.
func playHome(s *scenarios.Stage) {
	s.Narrate("== Home")
	s.Deploy("home", homeSource, nil)
	consortium, _ := s.World.(*scenarios.Consortium)
	program := findMosquitto()
	if consortium == nil || program == "" {
		if program == "" {
			s.Narrate("mosquitto is not installed, so the demo leaves out the MQTT broker, the bridge and the camera's messages.")
		}
		h := newHousehold(s, s.Devices("op-one", 3))
		s.Submit("op-one", h.quarantine())
		h.restore()
		h.revoke()
		return
	}

	authority := issue(s, nil, "Acme Cells Home CA")
	var certs []tls.Certificate
	for _, name := range []string{"ACME-CAMERA", "ACME-SCREEN", "ACME-GATEWAY"} {
		certs = append(certs, issue(s, &authority, name))
	}
	devices := publishIssued(s, consortium.MainChannel(), authority, certs)
	s.Check(consortium.Import(s.Ctx, "op-one", devices))
	s.Narrate("acme-cells registers its CA, and publishes the certificates of a camera, a screen and a gateway.")
	h := newHousehold(s, devices)

	remote := s.Ledger("op-one").(*scenarios.Remote)
	channel, err := consortium.Client.Channel(s.Ctx)
	s.Check(err)
	cfg := Config{Channel: channel, Submitter: &remote.Caller, Ledger: remote, Interval: 200 * time.Millisecond}
	withBroker(s, program, authority, cfg, func(b *demoBroker) { h.playOverMQTT(b, certs, channel) })
}

func newHousehold(s *scenarios.Stage, devices []*scenarios.Device) *household {
	h := &household{s: s, owner: s.NewKey(), camera: devices[0], screen: devices[1], gateway: devices[2]}
	s.Appoint("op-one", "home", "person", "", h.owner)
	s.Appoint("op-one", "home", "gateway", demoHome, h.gateway)
	s.Submit("op-one", h.join(h.camera), h.join(h.screen))
	s.Narrate("The owner of %s signs together with the camera and the screen, and both join the home.", demoHome)
	return h
}

// playOverMQTT runs the part of the story that uses the broker. It takes the certificates of the camera, the screen and
// the gateway.
func (h *household) playOverMQTT(b *demoBroker, certs []tls.Certificate, channel ledger.Hash) {
	s := h.s
	b.admits(2)
	camera := b.connect(certs[0], resultsTopic+"+")
	screen := b.connect(certs[1], "home/"+demoHome+"/#")
	gateway := b.connect(certs[2], resultsTopic+"+")
	film := func(picture string) {
		camera.publish("home/"+demoHome+"/"+camera.name+"/picture", picture)
		s.Narrate("The camera publishes its %s picture.", picture)
	}
	s.Narrate("All three connect to mosquitto, whose access control list the bridge writes from the ledger.")
	film("first")

	payload := signedPayload(s, channel, h.quarantine())
	start := time.Now()
	s.Equal("the quarantine", gateway.call(payload).Reason, reason.Accepted.String())
	b.admits(1)
	s.Narrate("The gateway publishes a signed quarantine of the camera. The broker enforces it %.1f s later.",
		time.Since(start).Seconds())
	film("second")
	h.restore()
	b.admits(2)
	film("third")
	s.Equal("the screen's pictures", []string{screen.receive(), screen.receive()}, []string{"first", "third"})
	s.Narrate("The screen has received the first and the third picture.")

	h.revoke()
	b.admits(1)
	s.Equal("a revoked device's call", camera.call(signedPayload(s, channel, h.join(h.camera))).Reason,
		reason.NotASigner.String())
	s.Narrate("The bridge has taken it off the broker's list.")
}

func (h *household) join(d *scenarios.Device) scenarios.Call {
	return call("home", "join", scenarios.Args{
		"home":        demoHome,
		"certificate": d.Certificate,
		"operator":    "op-one",
	}, h.owner, d)
}

func (h *household) quarantine() scenarios.Call {
	evidence, _ := client.Commit([]byte("the camera scanned 4,000 addresses on port 23"))
	return call("home", "quarantine", scenarios.Args{"device": h.s.KeyID(h.camera), "evidence": evidence}, h.gateway)
}

func (h *household) restore() {
	s := h.s
	camera := scenarios.Args{"device": s.KeyID(h.camera)}
	h.allows(1)
	s.Refused(scenarios.Refusal(notTheOwner), "op-one", call("home", "restore", camera, h.gateway))
	s.Submit("op-one", call("home", "restore", camera, h.owner))
	h.allows(2)
	s.Narrate("The gateway, which quarantined the camera, cannot restore it. The owner does.")
}

func (h *household) revoke() {
	h.s.Revoke(h.camera)
	h.s.Refused(reason.NotASigner, "op-one", h.join(h.camera))
	h.allows(1)
	h.s.Narrate("The camera's certificate is revoked. The camera is no longer allowed, and cannot join again.")
}

func (h *household) allows(devices int) {
	var members []member
	h.s.Query("home", "allowed", scenarios.Args{"home": demoHome}, &members)
	h.s.Equal("allowed devices", len(members), devices)
}

// signedPayload returns the call file that a device sends for op-one to submit.
func signedPayload(s *scenarios.Stage, channel ledger.Hash, c scenarios.Call) string {
	signed, err := client.NewCall(c.Contract, c.Command, c.Business, c.Arguments)
	s.Check(err)
	signed.Signed = client.NewTerms("op-one", s.World.Now().Add(time.Hour))
	for _, key := range c.Cosigners {
		s.Check(client.SignCall(signed, channel, key))
	}
	return string((&ledger.CallFile{Channel: channel, Call: *signed}).Format())
}

// call publishes a payload for the bridge, and returns its answer. The client must have subscribed to its results.
func (c *demoClient) call(payload string) (a Answer) {
	c.publish(callsTopic+c.name, payload)
	c.s.Check(json.Unmarshal([]byte(c.receive()), &a))
	return a
}

// publishIssued registers a CA of acme-cells, and publishes certificates that it issued.
func publishIssued(
	s *scenarios.Stage, c *scenarios.Consortium, authority tls.Certificate, certs []tls.Certificate,
) (devices []*scenarios.Device) {
	const vendor = "acme-cells"
	registerCA(s, c, vendor, authority)
	channel, err := c.Client.Channel(s.Ctx)
	s.Check(err)
	for _, cert := range certs {
		// Each device signs its own publication. That proves possession, so it signs calls as a device whoever submits
		// them.
		signer, _, err := input.SignerOf(keyOf(cert))
		s.Check(err)
		publisher := &client.Publisher{Client: c.Client, Signer: signer, Profile: uint64(profile.IoT),
			CA: new(ledger.Sum(authority.Leaf.Raw)), Now: c.Now}
		outcomes, err := publisher.Publish(s.Ctx, channel, []client.Item{
			{Name: cert.Leaf.Subject.CommonName, DER: cert.Leaf.Raw},
		})
		s.Check(err)
		o := outcomes[0]
		if o.Found == nil {
			s.Check(fmt.Errorf("publishing %s: %w", o.Name, errors.Join(&reason.Error{Code: o.Code}, o.Err)))
		}
		devices = append(devices, &scenarios.Device{
			Signer:      keyOf(cert),
			Certificate: o.DER,
			LogIndex:    o.Found.LogIndex,
		})
	}
	return devices
}

// registerCA registers a CA for all namespaces of an organisation.
func registerCA(s *scenarios.Stage, c *scenarios.Consortium, org string, authority tls.Certificate) {
	admins, err := c.Keys(org, "admin-*.key")
	s.Check(err)
	owner, _, err := c.Client.Registry().KeyOwner(s.Ctx, admins[0].KeyID())
	s.Check(err)
	signer, _, err := input.SignerOf(keyOf(authority))
	s.Check(err)
	op := ledger.CA{Owner: owner, Certificate: authority.Leaf.Raw, Alg: signer.Alg()}
	op.Possession, err = signer.SignCOSE(ledger.CAMessage(owner, op.Certificate))
	s.Check(err)
	namespaces, err := c.Client.Registry().Namespaces(s.Ctx)
	s.Check(err)
	for _, n := range namespaces {
		if n.Owner == owner {
			op.Namespaces = append(op.Namespaces, n.ID)
		}
	}
	result, err := c.Client.Operate(s.Ctx, [][]byte{ledger.EncodeBody(ledger.OpCA, op)}, ledger.EachAlone,
		c.Now(), admins...)
	s.Check(err)
	s.Equal("registering the CA", result.Verdicts[0].Code, reason.Accepted)
}
