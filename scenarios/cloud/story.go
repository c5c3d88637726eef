package cloud

import (
	"bytes"
	"encoding/json"
	"fmt"
	"log/slog"
	"net/http"
	"os"
	"slices"
	"time"

	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/scenarios"
)

// In the story, op-two sells and op-one runs the portal.
const seller, portalOwner = "op-two", "op-one"

const generatedOrder = `{"@type": "ProductOrder",
 "productOrderItem": [{"@type": "ProductOrderItem", "id": "1", "action": "add", "quantity": 1,
  "product": {"@type": "Product", "productSpecification": {"@type": "ProductSpecificationRef", "id": "cloud-line"}}}],
 "relatedParty": [{"@type": "RelatedPartyRefOrPartyRoleRef", "role": "Customer",
  "partyOrPartyRole": {"@type": "PartyRef", "id": "17", "name": "Lindqvist Bakery"}}]}`

// A shop is a seller and a portal, each with a meter.
type shop struct {
	*scenarios.Stage
	sellerMeter, portalMeter *scenarios.Device
	dir                      string // of the portal's orders
	server                   *scenarios.Server
}

// openShop lists a product and authorises the portal.
func openShop(s *scenarios.Stage, product string) *shop {
	s.Deploy(Contract, source, nil)
	h := &shop{Stage: s, sellerMeter: s.Devices(seller, 1)[0], portalMeter: s.Devices(portalOwner, 1)[0]}
	s.Appoint(seller, Contract, "seller", "", s.ServiceKey(seller))
	s.Appoint(seller, Contract, "meter", "", h.sellerMeter)
	s.Appoint(portalOwner, Contract, "portal", "", s.ServiceKey(portalOwner))
	s.Appoint(portalOwner, Contract, "meter", "", h.portalMeter)
	s.Call(seller, Contract, "product", scenarios.Args{"id": product})
	offer := Offer{Product: product, Portal: portalOwner, Arbiter: "regulator", Start: s.World.Now().AddDate(0, 0, -1),
		End: s.NextDay().AddDate(1, 0, 0)}
	s.Sealer(seller)
	keys := s.Sealer(portalOwner)
	ref, err := offer.Send(s.Ctx, s.Ledger(seller), []byte(`{"fee": 500, "peak": 3, "off_peak": 1, "commission": 500}`))
	s.Check(err)
	s.Check(Agree(s.Ctx, s.Ledger(portalOwner), keys, product, ref, "regulator"))
	return h
}

// startPortal starts the adapter, and returns the function that stops it.
func (h *shop) startPortal(token string) (stop func()) {
	var err error
	h.dir, err = os.MkdirTemp("", "quorate-orders-")
	h.Check(err)
	handler, err := NewPortal(Config{
		Ledger: h.Ledger(portalOwner),
		Meter:  h.KeyID(h.portalMeter),
		Dir:    h.dir,
		Token:  token,
		Log:    slog.New(slog.DiscardHandler),
	})
	h.Check(err)
	h.server = h.Serve(h.portalMeter, handler)
	return func() {
		h.server.Close()
		os.RemoveAll(h.dir)
	}
}

// request sends a request to the portal and checks the status of the answer.
func (h *shop) request(method, path string, body []byte, want int) (answer object) {
	status, data := h.server.Do(nil, method, path, body)
	h.Equal(fmt.Sprintf("%s %s: %s", method, path, data), status, want)
	h.Check(json.Unmarshal(data, &answer))
	return answer
}

func story(s *scenarios.Stage) {
	samples := bytes.NewBufferString("timestamp,value\n")
	for hour := range 14 * 24 {
		fmt.Fprintf(samples, "%s,%d.5\n", time.Date(2030, 4, 1, hour, 0, 0, 0, time.UTC).Format(time.DateTime),
			4_000_000+hour%24*100_000)
	}
	days, err := ReadTraffic(samples)
	s.Check(err)
	example(s, []byte(generatedOrder), days, Invoice{PeakBytes: 834_600_000, OffPeakBytes: 772_200_000,
		Traffic: 3276, Fees: 10_500, Total: 13_776, Portal: 688, Seller: 13_088})
}

// example orders a product, meters it for 14 days and checks the invoice. It returns the portal's answers.
func example(s *scenarios.Stage, body []byte, days []Day, want Invoice) (answers []object) {
	o, err := parseOrder(body)
	s.Check(err)
	h := openShop(s, o.product)
	defer h.startPortal("")()
	s.Narrate("%s sells %q for 500 cents a day, plus 3 (peak) or 1 per million bytes. The portal of %s earns 5%%. These prices are sealed.", seller, o.product, portalOwner)

	start := s.NextDay()
	s.SetTime(start.Add(time.Minute))
	placed := h.request("POST", "/productOrder", body, http.StatusCreated)
	id := text(placed, "id")
	s.Call(seller, Contract, "confirm", scenarios.Args{"order": id, "meter": s.KeyID(h.sellerMeter)})
	confirmed := h.request("GET", text(placed, "href"), nil, http.StatusOK)
	s.Equal("states", []any{placed["state"], confirmed["state"]}, []any{"acknowledged", "completed"})
	s.Narrate("Day 1: a customer posts a TMF622 order. The seller gets the sealed configuration, but not the customer's name, and confirms.")

	s.SetTime(start.AddDate(0, 0, 6))
	s.Call(portalOwner, Contract, "change", scenarios.Args{"order": id, "quantity": 2}, s.ServiceKey(seller))
	s.Narrate("Day 7: both sides sign a quantity of 2 from day 8.")

	s.SetTime(start.AddDate(0, 0, 14))
	days, err = Select(days, "", "", int(start.Sub(days[0].Start)/(24*time.Hour)))
	s.Check(err)
	faulty := slices.Clone(days)
	faulty[5].Peak = days[5].Peak / 2
	faulty[5].OffPeak = days[5].OffPeak / 2
	_, err = Report(s.Ctx, s.Ledger(seller), id, days, h.sellerMeter)
	s.Check(err)
	_, err = Report(s.Ctx, s.Ledger(portalOwner), id, faulty, h.portalMeter)
	s.Check(err)
	s.Narrate("Both meters report 14 days. The portal's meter counts only half on day 6, so that day is disputed and left out.")

	got, err := Bill(s.Ctx, s.Ledger(portalOwner), s.Sealer(portalOwner), id, start, start.AddDate(0, 0, 14))
	s.Check(err)
	want.UnitDays = 21
	want.Disputed = []string{days[5].Start.Format(time.DateOnly)}
	want.Unreported = []string{}
	s.Equal("invoice", got, want)
	s.Narrate("Invoice: %d peak and %d off-peak bytes cost %d cents, and the fees are %d.",
		got.PeakBytes, got.OffPeakBytes, got.Traffic, got.Fees)
	s.Narrate("Of the total of %d, the portal gets %d and the seller %d.", got.Total, got.Portal, got.Seller)

	s.Revoke(h.portalMeter)
	s.SetTime(start.AddDate(0, 0, 15))
	s.Refused(reason.NotASigner, portalOwner, meterCall(id, Day{Start: start.AddDate(0, 0, 14)}, h.portalMeter))
	s.Narrate("The faulty meter's certificate is revoked, and the ledger refuses its report for day 15.")
	return []object{placed, confirmed}
}

// load prepares the portal's reports for 30 days of as many orders as it takes.
func load(s *scenarios.Stage, n int) (reports []scenarios.Call) {
	h := openShop(s, "line")
	start := s.NextDay()
	s.SetTime(start)
	var orders, confirmations []scenarios.Call
	for i := range n {
		id := fmt.Sprint(i / 30)
		if i%30 == 0 {
			orders = append(orders, scenarios.Call{Contract: Contract, Command: "order",
				Arguments: scenarios.Args{"id": id, "product": "line", "quantity": 1, "meter": s.KeyID(h.portalMeter),
					"sealed": s.Seal(portalOwner, "cloud/order/"+id, nil, seller)}})
			confirmations = append(confirmations, scenarios.Call{Contract: Contract, Command: "confirm",
				Arguments: scenarios.Args{"order": id, "meter": s.KeyID(h.sellerMeter)}})
		}
		reports = append(reports, meterCall(id, Day{start.AddDate(0, 0, i%30), 60_000_000, 50_000_000}, h.portalMeter))
	}
	s.Submit(portalOwner, orders...)
	s.Submit(seller, confirmations...)
	s.SetTime(start.AddDate(0, 0, 30))
	return reports
}
