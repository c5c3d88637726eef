package circulation

import (
	"bytes"
	"crypto"
	"encoding/json"
	"fmt"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"slices"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/identity/access"
	"github.com/quorate-pki/quorate/identity/consent"
	"github.com/quorate-pki/quorate/policies/standard"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/scenarios"
	"github.com/quorate-pki/quorate/verify/login"
)

// In the story, op-one holds the data and op-two receives it.
const owner, recipient = "op-one", "op-two"

const catalogRequest = `{"@context": ["` + dspContext + `"], "@type": "CatalogRequestMessage"}`

// A market is a data holder with a gateway, and a recipient with a device.
type market struct {
	*scenarios.Stage
	gateway, reader *scenarios.Device
	dir             string
	server          *scenarios.Server
}

// openMarket deploys the contract, defines two grades and starts the gateway. The caller must close the market.
func openMarket(s *scenarios.Stage) *market {
	s.Deploy(Contract, source, scenarios.Args{"issuer": "regulator", "cap": 1_000_000})
	m := &market{Stage: s, gateway: s.Devices(owner, 1)[0]}
	m.reader = s.DevicesFor(recipient, Contract, "recipient", 1)[0]
	s.Appoint("regulator", Contract, "regulator", "", s.ServiceKey("regulator"))
	s.Appoint("regulator", Contract, "issuer", "", s.ServiceKey("regulator"))
	s.Appoint(owner, Contract, "administrator", "", s.ServiceKey(owner))
	s.Appoint(owner, Contract, "gateway", "", m.gateway)
	s.Appoint(recipient, Contract, "buyer", "", s.ServiceKey(recipient))
	s.Call("regulator", Contract, "grade", scenarios.Args{"id": "open", "price": "400", "personal": false})
	s.Call("regulator", Contract, "grade", scenarios.Args{"id": "personal", "price": "0", "personal": true})
	s.Call("regulator", Contract, "issue", scenarios.Args{"organisation": recipient, "amount": 1000})
	var err error
	m.dir, err = os.MkdirTemp("", "quorate-gateway-")
	s.Check(err)
	m.server = s.Serve(m.gateway, NewGateway(Config{
		Ledger:    s.Ledger(owner),
		Cosigners: []crypto.Signer{m.gateway},
		Owner:     owner,
		Store:     m.dir,
		Log:       slog.New(slog.DiscardHandler),
	}))
	return m
}

func (m *market) close() {
	m.server.Close()
	os.RemoveAll(m.dir)
}

func (m *market) write(id string, data []byte) string {
	path := filepath.Join(m.dir, id+".csv")
	m.Check(os.WriteFile(path, data, 0o600))
	return path
}

func (m *market) publish(p Publication, data []byte) *Dataset {
	p.File = m.write(p.ID, data)
	d, err := Publish(m.Ctx, m.Ledger(owner), m.dir, p, m.gateway)
	m.Check(err)
	return d
}

// get has the recipient's device request a download, and checks the status of the answer.
func (m *market) get(path string, want int) []byte {
	status, body := m.server.Do(m.reader, "GET", path, nil)
	m.Equal(fmt.Sprintf("GET %s: %.200s", path, body), status, want)
	return body
}

// refused checks that a download is refused with one of the contract's codes.
func (m *market) refused(path string, status int, code uint8) {
	var answer struct{ Code string }
	m.Check(json.Unmarshal(m.get(path, status), &answer))
	m.Equal("GET "+path, answer.Code, fmt.Sprintf("%d", scenarios.Refusal(code)))
}

// consentTo has a new pseudonym consent for 30 days to the release of its location for a credit check.
func (m *market) consentTo() (person crypto.Signer, id string) {
	person = m.NewKey()
	id = login.NewID()
	now := m.World.Now()
	m.Appoint(owner, consent.Contract, "person", "", person)
	m.Appoint(owner, consent.Contract, access.Role, "", m.ServiceKey(owner))
	operationCode, _ := client.Commit([]byte("314159"))
	m.Call(owner, consent.Contract, "grant", scenarios.Args{
		"id":         id,
		"operator":   owner,
		"recipients": []string{recipient},
		"scope":      "location",
		"purpose":    "credit",
		"start":      now.Unix(),
		"end":        now.AddDate(0, 0, 30).Unix(),
		"sealed":     operationCode,
	}, person)
	return person, id
}

func story(s *scenarios.Stage) {
	readings := bytes.NewBufferString("hour,station,pm25\n")
	for i := range 1344 {
		fmt.Fprintf(readings, "%d,%d,%d\n", i/12, i%12, 20+i*7%300)
	}
	example(s, readings.Bytes(), "pm25")
}

// example sells 1,344 rows of readings, releases and queries personal data, and traces a leak. The column has the
// readings' values. It returns the catalogue.
func example(s *scenarios.Stage, readings []byte, column string) []byte {
	m := openMarket(s)
	defer m.close()
	air := m.publish(Publication{
		ID:     "air",
		Title:  "Air quality",
		Grade:  "open",
		Payees: []Payee{{"bolt-sensors", 2000}, {"acme-cells", 1000}},
	}, readings)
	s.Equal("rows and price", []int64{air.Rows, air.Price}, []int64{1344, 538})
	s.Narrate("op-one publishes the digest of 1,344 air quality readings. At 400 points per 1,000 rows they cost 538.")
	const purchase = "/datasets/air?purpose=research&basis=purchase&reference=P1"
	m.refused(purchase, http.StatusNotFound, unknown)
	s.Call(recipient, Contract, "buy", scenarios.Args{"id": "P1", "dataset": "air"})
	s.Equal("download", m.get(purchase, http.StatusOK), readings)
	s.Equal("shares", fmt.Sprint(s.Call(recipient, Contract, "confirm", scenarios.Args{"purchase": "P1"})),
		"[378 107 53]")
	s.Narrate("op-two pays into escrow, downloads the file with its device certificate, and confirms. The shares are 378, 107 and 53.")
	m.write("air", append(bytes.Clone(readings), "1,1,1\n"...))
	m.refused(purchase, http.StatusConflict, altered)
	m.write("air", readings)
	s.Narrate("Someone alters the file on the gateway's disk. The next download is refused.")

	underConsent(m)
	status, catalogue := m.server.Do(m.reader, "POST", "/catalog/request", []byte(catalogRequest))
	var listed struct{ Dataset []object }
	s.Check(json.Unmarshal(catalogue, &listed))
	s.Equal("catalogue", []int{status, len(listed.Dataset)}, []int{http.StatusOK, 2})
	s.Narrate("The Dataspace Protocol catalogue lists both datasets with their offers.")

	bySubject(m)
	withWatermark(m, readings, column)

	s.Revoke(m.gateway)
	m.get(purchase, http.StatusServiceUnavailable)
	s.Refused(reason.NotASigner, owner, m.provideCall(air, "P1"))
	s.Narrate("The gateway's certificate is revoked. The ledger refuses its releases, so it sends nothing more.")
	return catalogue
}

func underConsent(m *market) {
	m.Deploy(consent.Contract, standard.Consent, nil)
	start := m.NextDay()
	m.SetTime(start)
	person, id := m.consentTo()
	trips := []byte("day,cell\n1,4711\n2,4712\n")
	m.publish(Publication{
		ID:      "trips",
		Title:   "Locations",
		Grade:   "personal",
		Scope:   "location",
		Subject: m.KeyID(person),
	}, trips)
	m.Narrate("Day 1: under a pseudonym, a subscriber lets op-two have their locations for a credit check, for 30 days.")
	download := "/datasets/trips?purpose=credit&basis=consent&reference=" + id
	m.SetTime(start.AddDate(0, 0, 9))
	m.Equal("download", m.get(download, http.StatusOK), trips)
	m.Narrate("Day 10: op-two downloads them.")
	m.SetTime(start.AddDate(0, 0, 11))
	m.Call(owner, consent.Contract, "withdraw_grant", scenarios.Args{"id": id}, person)
	m.SetTime(start.AddDate(0, 0, 12))
	m.refused(download, http.StatusForbidden, consentNotLive)
	var provisions []struct{ Recipient, Purpose string }
	m.Query(Contract, "provisions", scenarios.Args{"consent": id}, &provisions)
	m.Equal("provisions", fmt.Sprint(provisions), "[{op-two credit}]")
	m.Narrate("Day 12: the subscriber withdraws. Day 13: the download is refused. The audit lists one release under the consent.")
}

func (m *market) provideCall(d *Dataset, purchase string) scenarios.Call {
	return scenarios.Call{
		Contract:  Contract,
		Command:   "provide",
		Cosigners: []crypto.Signer{m.gateway},
		Arguments: scenarios.Args{
			"dataset":   d.ID,
			"digest":    []byte(d.Digest),
			"recipient": recipient,
			"purpose":   "research",
			"basis":     "purchase",
			"reference": purchase,
		},
	}
}

// load prepares releases of one dataset under a purchase.
func load(s *scenarios.Stage, n int) []scenarios.Call {
	m := openMarket(s)
	defer m.close()
	d := m.publish(Publication{ID: "air", Title: "Air quality", Grade: "open"}, []byte("pm25\n20\n"))
	s.Call(recipient, Contract, "buy", scenarios.Args{"id": "P1", "dataset": "air"})
	return slices.Repeat([]scenarios.Call{m.provideCall(d, "P1")}, n)
}
