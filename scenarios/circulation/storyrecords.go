package circulation

import (
	"crypto"
	"fmt"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"

	"github.com/quorate-pki/quorate/identity/access"
	"github.com/quorate-pki/quorate/identity/consent"
	"github.com/quorate-pki/quorate/scenarios"
	"github.com/quorate-pki/quorate/verify/login"
)

// In the story, these are the ids of two subscribers of op-one.
const alice, bob = "+8613800000001", "+8613800000002"

// A holder is a provider of personal records, with its own gateway and store.
type holder struct {
	*scenarios.Stage
	Provider
	gateway *scenarios.Device
	dir     string
	server  *scenarios.Server
}

// newHolder starts another gateway below the market's directory. It reaches the ledger through l. The caller must
// close its server.
func (m *market) newHolder(name string, l scenarios.Ledger) *holder {
	h := &holder{Stage: m.Stage, gateway: m.Devices(name, 1)[0], dir: filepath.Join(m.dir, name)}
	m.Check(os.Mkdir(h.dir, 0o700))
	m.Appoint(name, Contract, "administrator", "", m.ServiceKey(name))
	m.Appoint(name, Contract, "gateway", "", h.gateway)
	m.Appoint(name, consent.Contract, access.Role, "", m.ServiceKey(name))
	h.server = m.Serve(h.gateway, NewGateway(Config{
		Ledger:    l,
		Cosigners: []crypto.Signer{h.gateway},
		Owner:     name,
		Store:     h.dir,
		Log:       slog.New(slog.DiscardHandler),
		Now:       m.World.Now,
	}))
	h.Provider = Provider{name, h.server.URL}
	return h
}

func (h *holder) write(name, content string) string {
	path := filepath.Join(h.dir, name)
	h.Check(os.WriteFile(path, []byte(content), 0o600))
	return path
}

// publish publishes a table of personal records.
func (h *holder) publish(id, scope, column, table string) {
	p := Publication{ID: id, Title: id, Grade: "personal", Scope: scope, SubjectColumn: column,
		File: h.write(id+".csv", table)}
	_, err := Publish(h.Ctx, h.Ledger(h.Name), h.dir, p, h.gateway)
	h.Check(err)
}

// knows replaces the holder's list of pseudonyms with those of one subscriber of op-one.
func (h *holder) knows(subject string, pseudonyms ...crypto.Signer) {
	list := "subject,pseudonym,operator\n"
	for _, key := range pseudonyms {
		list += fmt.Sprintf("%s,%x,%s\n", subject, h.KeyID(key), owner)
	}
	h.write(pseudonymsFile, list)
}

// grant has a pseudonym let the holder give its locations to op-two for a credit check. It returns the consent's id.
func (h *holder) grant(person crypto.Signer) string {
	id := login.NewID()
	h.Submit(h.Name, h.grantCall(id, person))
	return id
}

func (h *holder) grantCall(id string, person crypto.Signer) scenarios.Call {
	now := h.World.Now()
	return scenarios.Call{
		Contract:  consent.Contract,
		Command:   "grant",
		Cosigners: []crypto.Signer{person},
		Arguments: scenarios.Args{
			"id":         id,
			"operator":   owner,
			"recipients": []string{recipient},
			"scope":      "location",
			"purpose":    "credit",
			"start":      now.Unix(),
			"end":        now.AddDate(0, 0, 30).Unix(),
		},
	}
}

// appointQuerier gives a key the role "querier", and registers it.
func (m *market) appointQuerier(organisation string, key crypto.Signer) {
	m.Appoint(organisation, Contract, "querier", "", key)
	m.Call(organisation, Contract, "register_querier", scenarios.Args{"organisation": organisation}, key)
}

// meets gives a subscriber of op-one two pseudonyms for this holder alone, one to consent and one to ask.
func (h *holder) meets(subject string) (consenting, asking crypto.Signer) {
	consenting = h.NewKey()
	asking = h.NewKey()
	h.Appoint(owner, consent.Contract, "person", "", consenting)
	h.Appoint(owner, Contract, "person", "", asking)
	h.knows(subject, consenting, asking)
	return consenting, asking
}

// inquire has the regulator record an inquiry into locations that lasts a day. It returns a query under it.
func (m *market) inquire(subject string) Query {
	q := Query{Subject: subject, Key: m.NewKey(), Organisation: "regulator", Inquiry: "case-7"}
	m.appointQuerier("regulator", q.Key)
	m.Call("regulator", Contract, "inquire", scenarios.Args{"id": q.Inquiry, "scope": "location",
		"purpose": "fraud", "end": m.World.Now().AddDate(0, 0, 1).Unix()})
	return q
}

// finds checks from which dataset each record in the answer to a query comes.
func (m *market) finds(q Query, providers []Provider, want ...string) {
	findings, err := Ask(m.Ctx, m.Ledger(recipient), q, providers)
	m.Check(err)
	var got []string
	for _, f := range findings {
		got = append(got, f.Dataset)
	}
	m.Equal("the datasets of the records", got, want)
}

// bySubject queries two providers for one person's records. The contract "consent" must be deployed.
func bySubject(m *market) {
	one := m.newHolder(owner, m.Ledger(owner))
	two := m.newHolder(recipient, m.Ledger(recipient))
	defer one.server.Close()
	defer two.server.Close()
	both := []Provider{one.Provider, two.Provider}
	one.publish("cells", "location", "phone", "phone,cell\n"+alice+",4711\n"+bob+",4712\n"+alice+",4713\n")
	two.publish("visits", "location", "visitor", "visitor,city\n"+bob+",Xi'an\n"+alice+",Wuhan\n")
	consentAtOne, askAtOne := one.meets(alice)
	consentAtTwo, askAtTwo := two.meets(alice)
	clerk := m.NewKey()
	m.appointQuerier(recipient, clerk)
	m.Narrate("op-one and op-two each publish one digest for a table of many subscribers' locations. Each knows Alice under other pseudonyms.")

	q := Query{Subject: alice, Key: clerk, Organisation: recipient, Purpose: "credit",
		Consents: []string{one.grant(consentAtOne), two.grant(consentAtTwo)}}
	m.finds(q, both, "cells", "cells", "visits")
	m.Narrate("With Alice's consents, a clerk of op-two asks both for her number. It gets 3 records, and checks each against its digest.")
	m.Call(owner, consent.Contract, "withdraw_grant", scenarios.Args{"id": q.Consents[0]}, consentAtOne)
	m.finds(q, both, "visits")
	q.Subject = bob
	m.finds(q, both)
	m.Narrate("Alice withdraws her consent at op-one, which then answers as for an unknown number. Both answer so for Bob.")
	own := map[string]crypto.Signer{one.Name: askAtOne, two.Name: askAtTwo}
	m.finds(Query{Subject: alice, Pseudonyms: own, Organisation: owner}, both, "cells", "cells", "visits")
	m.finds(m.inquire(bob), both, "cells", "visits")
	m.Narrate("Alice needs no consent to see her own records. Nor does the regulator for Bob's, once it has recorded its purpose.")
	status, _ := one.server.Do(m.reader, "GET", "/datasets/cells?purpose=credit&basis=consent&reference="+
		one.grant(consentAtOne), nil)
	m.Equal("downloading a whole table", status, http.StatusForbidden)
}
