package spectrum

import (
	"encoding/json"
	"fmt"
	"log/slog"
	"maps"
	"net/http"
	"strconv"
	"time"

	"github.com/quorate-pki/quorate/scenarios"
)

type object = map[string]any

// messages are the requests of the worked example, without the ids that the adapter assigns.
type messages struct {
	inside, outside  object // registrations in and out of the licensed area
	leased, unleased object // grant requests
}

func registration(latitude, longitude float64) object {
	return object{"userId": "op-two", "fccId": "ACME-1", "cbsdSerialNumber": fmt.Sprint(latitude), "cbsdCategory": "A",
		"installationParam": object{"latitude": latitude, "longitude": longitude, "indoorDeployment": true}}
}

func grantRequest(lowMHz, highMHz, eirp float64) object {
	return object{"operationParam": object{"maxEirp": eirp,
		"operationFrequencyRange": object{"lowFrequency": lowMHz * 1e6, "highFrequency": highMHz * 1e6}}}
}

// A cbsd is a radio's side of the protocol.
type cbsd struct {
	stage   *scenarios.Stage
	server  *scenarios.Server
	device  *scenarios.Device
	observe func(kind string, answer []byte) // optional
	id      string
}

// send sends one request, with the radio's id once it has one, and checks the response code.
func (c *cbsd) send(kind string, fields object, want int) response {
	s := c.stage
	fields = maps.Clone(fields)
	if kind != "registration" {
		fields["cbsdId"] = c.id
	}
	body, err := json.Marshal(object{kind + "Request": []any{fields}})
	s.Check(err)
	code, answer := c.server.Do(c.device, "POST", "/v1.2/"+kind, body)
	s.Equal(kind+": HTTP status", code, http.StatusOK)
	if c.observe != nil {
		c.observe(kind, answer)
	}
	var message map[string][1]response
	s.Check(json.Unmarshal(answer, &message))
	r := message[kind+"Response"][0]
	s.Equal(fmt.Sprintf("%s: response code (%s)", kind, r.Status.Message), r.Status.Code, want)
	if kind == "registration" {
		c.id = r.CBSDID
	}
	return r
}

func (c *cbsd) heartbeat(grant string, want int) response {
	return c.send("heartbeat", object{"grantId": grant, "operationState": "GRANTED"}, want)
}

func call(command string, arguments scenarios.Args) scenarios.Call {
	return scenarios.Call{Contract: Contract, Command: command, Arguments: arguments}
}

func deploy(s *scenarios.Stage) {
	s.Deploy(Contract, source, nil)
	s.Appoint("regulator", Contract, "regulator", "", s.ServiceKey("regulator"))
	for _, operator := range []string{"op-one", "op-two"} {
		s.Appoint(operator, Contract, "trader", "", s.ServiceKey(operator))
	}
}

func span(start time.Time, length time.Duration) []any {
	return []any{start.Unix(), start.Add(length).Unix()}
}

// licenceAndOffer returns the calls that license frequencies in Kansas to an owner and offer them, both under one id.
func licenceAndOffer(id, owner string, low, high, price int, term []any) (licence, offer scenarios.Call) {
	mhz := []any{low, high}
	return call("licence", scenarios.Args{"id": id, "owner": owner, "mhz": mhz, "term": term, "max_eirp": 20,
			"latitude": []any{38_500_000, 39_500_000}, "longitude": []any{-99_500_000, -97_000_000}}),
		call("offer", scenarios.Args{"id": id, "licence": id, "mhz": mhz, "window": term, "price": strconv.Itoa(price)})
}

func lease(id, offer string, low, high int, window []any) scenarios.Call {
	return call("lease", scenarios.Args{"id": id, "offer": offer, "mhz": []any{low, high}, "window": window})
}

// openMarket has op-two lease 3620 to 3630 MHz from op-one for a window on the given day.
func openMarket(s *scenarios.Stage, day time.Time, window []any) {
	deploy(s)
	licenceA, offerA := licenceAndOffer("A", "op-one", 3620, 3640, 120, span(day, 24*time.Hour))
	licenceB, offerB := licenceAndOffer("B", "op-two", 3660, 3680, 95, span(day, 24*time.Hour))
	s.Submit("regulator", licenceA, licenceB)
	s.Submit("op-one", offerA)
	s.Submit("op-two", offerB, lease("morning", "A", 3620, 3630, window))
}

// startSAS starts the adapter, and returns radios of op-two that have not yet registered.
func startSAS(s *scenarios.Stage, radios int, observe func(string, []byte)) (server *scenarios.Server, all []*cbsd) {
	devices := s.DevicesFor("op-two", Contract, "radio", radios+1)
	server = s.Serve(devices[radios], NewSAS(Config{
		Ledger: s.Ledger("op-two"),
		Now:    s.World.Now,
		Log:    slog.New(slog.DiscardHandler),
	}))
	for _, d := range devices[:radios] {
		all = append(all, &cbsd{stage: s, server: server, device: d, observe: observe})
	}
	return server, all
}

func story(s *scenarios.Stage) {
	example(s, messages{registration(39, -98), registration(42, -110), grantRequest(3620, 3630, 10),
		grantRequest(3630, 3640, 10)}, nil)
}

func example(s *scenarios.Stage, m messages, observe func(kind string, answer []byte)) {
	day := s.NextDay()
	openMarket(s, day, span(day.Add(10*time.Hour), 4*time.Hour))
	s.Narrate("op-one offers 3620-3640 MHz in Kansas at 120 cents per MHz-hour. op-two leases 3620-3630 MHz for 10:00-14:00.")
	server, radios := startSAS(s, 3, observe)
	defer server.Close()
	near := radios[0]
	far := radios[1]
	stolen := radios[2]

	s.SetTime(day.Add(10 * time.Hour))
	near.send("registration", m.inside, codeSuccess)
	granted := near.send("grant", m.leased, codeSuccess).GrantID
	s.Equal("transmit time", near.heartbeat(granted, codeSuccess).TransmitExpireTime,
		timestamp(day.Add(10*time.Hour).Unix()+240))
	s.Narrate("10:00  A radio of op-two registers over mutual TLS, gets its grant (code 0), and may transmit for 240 seconds.")
	near.send("grant", m.unleased, codeInterference)
	far.send("registration", m.outside, codeSuccess)
	far.send("grant", m.leased, codeInterference)
	s.Narrate("       A grant for 3630-3640 MHz is refused (400), and so is a radio outside the licensed area.")

	stolen.send("registration", m.inside, codeSuccess)
	stolenGrant := stolen.send("grant", m.leased, codeSuccess).GrantID
	stolen.heartbeat(stolenGrant, codeSuccess)
	s.Revoke(stolen.device)
	stolen.heartbeat(stolenGrant, codeTerminated)
	s.Narrate("       Another radio is stolen and its certificate is revoked. Its next heartbeat ends its grant (500).")

	s.SetTime(day.Add(12*time.Hour + 20*time.Minute + 20*time.Second))
	s.Equal("charge", fmt.Sprint(s.Call("op-two", Contract, "end", scenarios.Args{"lease": "morning"})), "3305")
	near.heartbeat(granted, codeTerminated)
	s.Narrate("12:20  op-two ends the lease and owes 3,305 cents, which includes a quarter of the price of the rest. Its radio must stop (500).")

	s.Equal("charge",
		fmt.Sprint(s.Submit("op-one", lease("evening", "B", 3660, 3680, span(day.Add(18*time.Hour), time.Hour)))),
		"1900")
	var statement struct{ Net int }
	s.Query(Contract, "statement", scenarios.Args{
		"payer": "op-two",
		"payee": "op-one",
		"month": day.Format("2006-01"),
	}, &statement)
	s.Equal("net", statement.Net, 1405)
	s.Narrate("op-one leases 20 MHz of op-two for an hour at 95, for 1,900 cents. The month's statement: op-two pays 1,405 net.")
	visit(s, near, day.Add(18*time.Hour))
}

// visit admits a user of op-one to the band of op-two, where a radio of op-two serves them.
func visit(s *scenarios.Stage, radio *cbsd, until time.Time) {
	s.SetTime(until.Add(-time.Hour))
	user := s.NewKey()
	s.Appoint("op-one", Contract, "user", "500", user)
	s.Appoint("op-two", Contract, "gateway", "", s.ServiceKey("op-two"))
	s.Narrate("17:00  op-one publishes the key of one of its users, with an allowance of 500 cents a day.")
	charge := s.Call("op-two", Contract, "admit", scenarios.Args{"id": "visit", "offer": "B", "operator": "op-one",
		"mhz": []any{3660, 3665}, "expires": until.Unix()}, user)
	s.Equal("charge", fmt.Sprint(charge), "475")
	granted := radio.send("grant", grantRequest(3660, 3665, 10), codeSuccess).GrantID
	s.Narrate("       The user signs a request for 5 MHz of op-two's band. op-two admits them, and op-one owes 475 cents.")
	s.Withdraw("op-one", Contract, "user", user)
	radio.heartbeat(granted, codeTerminated)
	s.Narrate("       op-one withdraws the key. The radio that serves the user must stop (500).")
}

// load prepares leases. Five of them share each licence, so that the overlap check has something to compare.
func load(s *scenarios.Stage, n int) (leases []scenarios.Call) {
	deploy(s)
	window := span(s.NextDay().Add(24*time.Hour), time.Hour)
	var licences, offers []scenarios.Call
	for i := range n {
		id := fmt.Sprint(i / 5)
		low := 1000 + 2*i
		if i%5 == 0 {
			licence, offer := licenceAndOffer(id, "op-two", low, low+10, 120, window)
			licences = append(licences, licence)
			offers = append(offers, offer)
		}
		leases = append(leases, lease(fmt.Sprint(i), id, low, low+2, window))
	}
	s.Submit("regulator", licences...)
	s.Submit("op-two", offers...)
	return leases
}
