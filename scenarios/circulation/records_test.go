package circulation

import (
	"context"
	"crypto"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/identity/consent"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/policies/standard"
	"github.com/quorate-pki/quorate/scenarios"
	"github.com/quorate-pki/quorate/scenarios/scenariotest"
	"github.com/quorate-pki/quorate/verify/login"
)

const (
	cells    = "phone,cell\n" + alice + ",4711\n" + bob + ",4712\n"
	stranger = "+8613800000009"
	nothing  = "200 {\"records\":[]}\n"
)

// A node is a Ledger that notes all that a node would see. If lie is set, it answers may_query with that value.
type node struct {
	scenarios.Ledger
	mu   sync.Mutex
	seen []string
	lie  any
}

func (n *node) note(request ...any) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.seen = append(n.seen, fmt.Sprintf("%v", request))
}

// take returns the requests since the last call.
func (n *node) take() (seen string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	seen, n.seen = strings.Join(n.seen, "\n"), nil
	return seen
}

func (n *node) Submit(ctx context.Context, calls ...scenarios.Call) ([]client.CallResult, error) {
	for _, c := range calls {
		n.note("call", c.Command, c.Business, c.Arguments)
	}
	return n.Ledger.Submit(ctx, calls...)
}

func (n *node) Query(ctx context.Context, contract, query string, arguments scenarios.Args, result any) error {
	n.note(query, arguments)
	if query == "may_query" && n.lie != nil {
		return scenarios.Decode(n.lie, result)
	}
	return n.Ledger.Query(ctx, contract, query, arguments, result)
}

func (n *node) Get(ctx context.Context, contract, key string, result any) error {
	n.note(contract, key)
	return n.Ledger.Get(ctx, contract, key, result)
}

// An office is a market in which op-one holds locations and bills, and Alice lets op-two have her locations.
type office struct {
	*market
	one     *holder
	node    *node
	person  crypto.Signer // Alice's pseudonym in both contracts
	consent string
}

func playOffice(t *testing.T, story func(*office)) {
	scenariotest.Play(t, func(s *scenarios.Stage) {
		o := &office{market: openMarket(s), node: &node{Ledger: s.Ledger(owner)}, person: s.NewKey()}
		defer o.close()
		s.Deploy(consent.Contract, standard.Consent, nil)
		o.one = o.newHolder(owner, o.node)
		defer o.one.server.Close()
		o.one.publish("cells", "location", "Phone", cells)
		o.one.publish("bills", "billing", "phone", "phone,cents\n"+alice+",999\n")
		s.Appoint(owner, consent.Contract, "person", "", o.person)
		s.Appoint(owner, Contract, "person", "", o.person)
		o.appointQuerier(recipient, o.reader)
		o.one.knows(alice, o.person)
		o.consent = o.one.grant(o.person)
		story(o)
	})
}

// post returns the status and the body of the answer to op-two's device.
func (o *office) post(subject, consent, purpose string) string {
	body := recordsRequest{Subject: subject, Organisation: recipient, Consent: consent, Purpose: purpose}
	status, answer := o.one.server.Do(o.reader, "POST", "/records", testkit.Must(json.Marshal(body)))
	return fmt.Sprintf("%d %s", status, answer)
}

func (o *office) underConsent(subject string) Query {
	return Query{Subject: subject, Key: o.reader, Organisation: recipient, Consents: []string{o.consent},
		Purpose: "credit"}
}

// own returns a query with Alice's pseudonym at op-one.
func (o *office) own(subject, operator string) Query {
	return Query{Subject: subject, Pseudonyms: map[string]crypto.Signer{owner: o.person}, Organisation: operator}
}

// fails checks that a query gives no record, and an error that contains want.
func (o *office) fails(q Query, p Provider, want string) {
	findings, err := Ask(o.Ctx, o.node, q, []Provider{p})
	if len(findings) > 0 || !strings.Contains(fmt.Sprint(err), want) {
		o.Check(fmt.Errorf("got %v and %v, want an error with %q", findings, err, want))
	}
}

func TestWithoutConsentTheSubjectSeemsUnknown(t *testing.T) {
	playOffice(t, func(o *office) {
		withdrawn := o.one.grant(o.person)
		o.Call(owner, consent.Contract, "withdraw_grant", scenarios.Args{"id": withdrawn}, o.person)
		o.finds(o.underConsent(alice), []Provider{o.one.Provider}, "cells")
		o.Equal("an unknown subject", o.post(stranger, o.consent, "credit"), nothing)
		o.Equal("another person's consent", o.post(bob, o.consent, "credit"), nothing)
		o.Equal("another purpose", o.post(alice, o.consent, "ads"), nothing)
		o.Equal("a withdrawn consent", o.post(alice, withdrawn, "credit"), nothing)
		o.Equal("an unknown consent", o.post(alice, login.NewID(), "credit"), nothing)
		o.node.lie = map[string]any{"scope": "location", "purpose": "credit", "operator": owner,
			"pseudonym": o.KeyID(o.person)}
		o.Equal("a node that invents a permit", o.post(alice, withdrawn, "credit"), nothing)
		o.node.lie = nil

		o.one.write("cells.csv", strings.Replace(cells, "4712", "4713", 1))
		o.Equal("an altered file", o.post(bob, o.consent, "credit"), nothing)
		o.fails(o.underConsent(alice), o.one.Provider, `differs from the one that was published as \"cells\"`)

		var got []string
		for line := range strings.Lines(string(testkit.Must(os.ReadFile(filepath.Join(o.one.dir, auditFile))))) {
			var r auditRecord
			o.Check(json.Unmarshal([]byte(line), &r))
			got = append(got, fmt.Sprint(r.Organisation, " ", r.Result, " ", r.Records, r.Subject))
		}
		o.Equal("the audit", got, slices.Concat([]string{"op-two answered 1" + alice},
			slices.Repeat([]string{"op-two not-permitted 0"}, 7), []string{"op-two failed 0"}))
	})
}

func TestANodeSeesTheSameForEverySubject(t *testing.T) {
	playOffice(t, func(o *office) {
		for _, q := range []Query{o.underConsent(""), o.inquire(""), o.own("", owner)} {
			views, hits := map[string]bool{}, 0
			for _, q.Subject = range []string{alice, bob, stranger} {
				findings, err := Ask(o.Ctx, o.node, q, []Provider{o.one.Provider})
				o.Check(err)
				views[o.node.take()], hits = true, hits+len(findings)
			}
			if len(views) != 1 || hits == 0 {
				t.Errorf("%d records were found, and the node saw %v", hits, views)
			}
		}
		q := o.underConsent(alice)
		q.Consents = []string{alice}
		o.fails(q, o.one.Provider, "would disclose it")
		o.Equal("what the node saw of a misplaced id", o.node.take(), "")
	})
}

func TestNothingLinksAPersonAcrossProviders(t *testing.T) {
	playOffice(t, func(o *office) {
		two := o.newHolder(recipient, o.Ledger(recipient))
		defer two.server.Close()
		both := []Provider{o.one.Provider, two.Provider}
		const otherProvider = 7 // the refusal of the contract "consent"
		o.Refused(scenarios.Refusal(otherProvider), recipient, two.grantCall(login.NewID(), o.person))

		own := o.own(alice, owner)
		_, err := Ask(o.Ctx, o.node, own, both)
		o.Equal("a missing pseudonym", fmt.Sprint(err), "--pseudonym op-two=KEY is missing")
		own.Pseudonyms[recipient] = o.person
		_, err = Ask(o.Ctx, o.node, own, both)
		o.Equal("a shared pseudonym", fmt.Sprint(err),
			"op-one and op-two have the same pseudonym; use one for each provider")

		for _, q := range []Query{o.underConsent(alice), o.inquire(alice)} {
			o.node.take()
			o.finds(q, both[:1], "cells")
			if seen := o.node.take(); strings.Contains(seen, "[call ") {
				t.Errorf("the gateway wrote to the ledger:\n%s", seen)
			}
		}
	})
}

func TestANodeCannotInventAPermit(t *testing.T) {
	playOffice(t, func(o *office) {
		one, ended, rival := []Provider{o.one.Provider}, o.inquire(alice), o.NewKey()
		o.appointQuerier(owner, rival)
		o.node.lie = map[string]any{"regulator": "regulator", "scope": "location", "purpose": "credit"}
		o.finds(Query{Subject: alice, Key: rival, Organisation: owner, Inquiry: ended.Inquiry}, one)
		o.Call("regulator", Contract, "end_inquiry", scenarios.Args{"inquiry": ended.Inquiry})
		o.finds(ended, one)
		o.finds(o.underConsent(bob), one)
		q := o.underConsent(alice)
		q.Key = rival
		o.fails(q, o.one.Provider, "status 503")
		q.Organisation = owner
		o.finds(q, one)
	})
}

func TestRolesOfAQuery(t *testing.T) {
	playOffice(t, func(o *office) {
		one, own := []Provider{o.one.Provider}, o.own(alice, owner)
		o.finds(own, one, "bills", "cells")
		o.finds(o.own(bob, owner), one)
		o.Withdraw(owner, Contract, "person", o.person)
		o.fails(own, o.one.Provider, "the role person")
		o.Appoint(recipient, Contract, "person", "", o.person)
		o.finds(o.own(alice, recipient), one)

		inquiry := o.inquire(alice)
		o.finds(inquiry, one, "cells")
		o.Call("regulator", Contract, "end_inquiry", scenarios.Args{"inquiry": inquiry.Inquiry})
		o.fails(inquiry, o.one.Provider, `the inquiry \"case-7\" ended`)
		o.Equal("another regulator's grade",
			(&permit{Scope: "location", Regulator: "abroad"}).coversDataset(Dataset{Scope: "location"}), false)

		q := o.underConsent(alice)
		o.Call(owner, Contract, "withdraw", scenarios.Args{"dataset": "cells"})
		o.finds(q, one)
		o.Revoke(o.reader)
		o.fails(q, o.one.Provider, "is not good")
		q.Key = o.NewKey()
		o.fails(q, o.one.Provider, "the role querier")
		status, _ := o.one.server.Do(nil, "POST", "/records", nil)
		o.Equal("without a certificate", status, http.StatusForbidden)
	})
}

func TestTheClientTrustsNoProvider(t *testing.T) {
	playOffice(t, func(o *office) {
		genuine := func(subject string) Record {
			d := testkit.Must(getDataset(o.Ctx, o.node, "cells"))
			return testkit.Must(findRecords(o.one.dir, d, subject))[0]
		}
		answering := func(host *scenarios.Device, r Record) Provider {
			server := o.Serve(host, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
				writeJSON(w, http.StatusOK, recordsAnswer{[]Record{r, r}})
			}))
			t.Cleanup(server.Close)
			return Provider{owner, server.URL}
		}
		q, forged, moved := o.underConsent(alice), genuine(alice), genuine(alice)
		forged.Fields["cell"], moved.Dataset = "1", "air"
		o.finds(q, []Provider{answering(o.gateway, genuine(alice))}, "cells")
		o.fails(q, answering(o.gateway, forged), "record 0 differs")
		o.fails(q, answering(o.gateway, moved), `no table of records "air"`)
		o.fails(q, answering(o.gateway, genuine(bob)), "about another subject")
		o.fails(q, answering(o.reader, genuine(alice)), "the role gateway")
		o.fails(q, Provider{owner, "http://127.0.0.1:1"}, "https://")

		findings, err := Ask(o.Ctx, o.node, q, []Provider{{recipient, o.one.URL}, o.one.Provider})
		o.Equal("one of two providers", fmt.Sprint(len(findings), err),
			"1 op-two: none of the consents names this provider, so it was not asked")
	})
}

// TestQueryOfPublishedSamples takes a parking bay for a subject, because no sample has real persons.
func TestQueryOfPublishedSamples(t *testing.T) {
	morning := scenariotest.Sample(t, "mec", "sensors_T11-18.csv")
	afternoon := scenariotest.Sample(t, "mec", "sensors_T16-38.csv")
	playOffice(t, func(o *office) {
		two := o.newHolder(recipient, o.Ledger(recipient))
		defer two.server.Close()
		o.one.publish("morning", "location", "bay_id", string(morning))
		two.publish("afternoon", "location", "bay_id", string(afternoon))
		o.one.knows("567", o.person)
		atTwo, _ := two.meets("567")
		q := o.underConsent("567")
		q.Consents = append(q.Consents, two.grant(atTwo))
		o.finds(q, []Provider{o.one.Provider, two.Provider}, "morning", "afternoon")
	})
}

func FuzzRecordsRequest(f *testing.F) {
	f.Add(`{"subject": "+861", "organisation": "op-two", "consent": "1", "purpose": "credit"}`)
	f.Fuzz(func(t *testing.T, body string) {
		q, err := parseRecordsRequest(strings.NewReader(body))
		if err == nil && (q.Subject == q.Consent || q.Subject == q.Inquiry) {
			t.Errorf("%+v would show the subject to a node", q)
		}
	})
}
