package cloud

import (
	"bytes"
	"cmp"
	"net/http"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/santhosh-tekuri/jsonschema/v6"

	"github.com/quorate-pki/quorate/scenarios"
	"github.com/quorate-pki/quorate/scenarios/scenariotest"
)

func TestScenario(t *testing.T) { scenariotest.Run(t, Scenario()) }

func TestWorkedExample(t *testing.T) {
	scenariotest.Play(t, func(s *scenarios.Stage) {
		days, err := ReadTraffic(bytes.NewReader(scenariotest.Example(t, "traffic.csv")))
		s.Check(err)
		// Each of the 13 undisputed days has 50 million bytes at 3 cents and 20 million at 1 cent.
		example(s, scenariotest.Example(t, "order.json"), days, Invoice{
			PeakBytes: 650_000_000, OffPeakBytes: 260_000_000, Traffic: 2210, Fees: 10_500, Total: 12_710, Portal: 635,
			Seller: 12_075,
		})
	})
}

func TestPublishedSample(t *testing.T) {
	// The standard's own example is valid only if oneOf is read as anyOf.
	schemas := bytes.ReplaceAll(scenariotest.Sample(t, "cloud", "tmf622-schemas.json"), []byte(`"oneOf"`),
		[]byte(`"anyOf"`))
	scenariotest.Play(t, func(s *scenarios.Stage) {
		document, err := jsonschema.UnmarshalJSON(bytes.NewReader(schemas))
		s.Check(err)
		compiler := jsonschema.NewCompiler()
		compiler.DefaultDraft(jsonschema.Draft4)
		s.Check(compiler.AddResource("urn:tmf622", document))
		validate := func(name string, v any) {
			schema, err := compiler.Compile("urn:tmf622#/components/schemas/" + name)
			s.Check(err)
			s.Check(schema.Validate(v))
		}
		days, err := ReadTraffic(bytes.NewReader(scenariotest.Sample(t, "cloud", "traffic.csv")))
		s.Check(err)
		days, err = Select(days, "2014-04-10", "2014-04-23", 0)
		s.Check(err)
		want := Invoice{
			PeakBytes: 813_385_796, OffPeakBytes: 827_396_512, Traffic: 3268, Fees: 10_500, Total: 13_768, Portal: 688,
			Seller: 13_080,
		}
		for _, answer := range example(s, scenariotest.Sample(t, "cloud", "order.json"), days, want) {
			validate("ProductOrder", answer)
		}

		h := openShop(s, "cloud-line")
		defer h.startPortal("")()
		validate("Error", h.request("POST", "/productOrder", []byte("{}"), http.StatusBadRequest))
		validate("ProductOrder", h.request("POST", "/productOrder", []byte(generatedOrder), http.StatusCreated))
	})
}

func TestPortal(t *testing.T) {
	scenariotest.Play(t, func(s *scenarios.Stage) {
		h := openShop(s, "cloud-line")
		defer h.startPortal("")()
		for _, test := range []struct{ old, new, reason string }{
			{`"add"`, `"modify"`, `action is "modify", but must be "add"`},
			{`"quantity": 1`, `"quantity": 0`, "quantity is 0, but must be from 1"},
			{`"quantity": 1`, `"quantity": "1"`, "quantity"},
			{`"id": "1",`, ``, "[0].id"},
			{`"id": "1",`, `"id": "1", "productOrderItem": [{}],`, "cannot contain others"},
			{`"productOrderItem": [`, `"productOrderItem": [{}, `, "has 2 items, but must have exactly one"},
			{`"productSpecification"`, `"productOffering"`, "productSpecification.id"},
			{`"cloud-line"`, `"other"`, `there is no product "other"`},
			{`"id": "1",`, `"id": "1", "itemPrice": [],`, "itemPrice is not supported"},
			{`"@type": "Product",`, `"@type": "Product", "productTerm": [],`, "product.productTerm"},
			{`"relatedParty"`, `"billingAccount": {}, "relatedParty"`, "billingAccount"},
			{`"relatedParty"`, `"requestedStartDate": "2999-01-01T00:00:00Z", "relatedParty"`,
				"cannot start in the future"},
			{`"role":`, `"role"`, "line 4"},
		} {
			answer := h.request("POST", "/productOrder", []byte(strings.Replace(generatedOrder, test.old, test.new, 1)),
				http.StatusBadRequest)
			s.Equal(text(answer, "reason"), strings.Contains(text(answer, "reason"), test.reason), true)
		}
		files, err := os.ReadDir(h.dir)
		s.Check(err)
		var orders []object
		s.Query(Contract, "records", scenarios.Args{"kind": "order"}, &orders)
		s.Equal("files and orders after refusals", len(files)+len(orders), 0)

		placed := h.request("POST", "/productOrder", []byte(generatedOrder), http.StatusCreated)
		id, href := text(placed, "id"), text(placed, "href")
		s.Equal("order", h.request("GET", href, nil, http.StatusOK), placed)
		s.Call(seller, Contract, "reject", scenarios.Args{"order": id})
		s.Equal("state", h.request("GET", href, nil, http.StatusOK)["state"], "rejected")
		h.request("GET", "/productOrder/AAAA", nil, http.StatusNotFound)
		h.request("GET", "/productOrder/..%2F"+filepath.Base(h.dir)+"%2F"+id, nil, http.StatusNotFound)

		var order struct{ Sealed scenarios.Hex }
		s.Query(Contract, "status", scenarios.Args{"order": id}, &order)
		s.Equal("what the seller gets", string(s.Open(seller, portalOwner, order.Sealed)),
			`{"productCharacteristic":null,"productSpecification":{"@type":"ProductSpecificationRef",`+
				`"id":"cloud-line"}}`)

		guarded := *h
		defer guarded.startPortal("a-long-secret-token")()
		guarded.request("POST", "/productOrder", []byte(generatedOrder), http.StatusUnauthorized)
	})
}

func TestReportCanBeRepeated(t *testing.T) {
	scenariotest.Play(t, func(s *scenarios.Stage) {
		first := load(s, 1)[0]
		s.Submit(portalOwner, first)
		start := time.Unix(first.Arguments["day"].(int64), 0).UTC()
		days := []Day{{Start: start}, {Start: start.AddDate(0, 0, 30)}, {Start: start.AddDate(0, 0, 1)}}
		outcome, err := Report(s.Ctx, s.Ledger(portalOwner), "0", days, first.Cosigners...)
		s.Equal("outcome", outcome, Outcome{Reported: 1, Skipped: 1})
		s.Equal("the error names today",
			err != nil && strings.Contains(err.Error(), days[1].Start.Format(time.DateOnly)), true)
	})
}

func TestReadTraffic(t *testing.T) {
	got, err := ReadTraffic(strings.NewReader("\ufeff\"value\",timestamp\n1.9,2030-01-02 07:59:59\n" +
		"2e1,2030-01-02 08:00:00\n" +
		"300,2030-01-02 21:00:00+01:00\n4000,2030-01-02T03:00:00+08:00\n"))
	day := time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)
	if want := []Day{{day, 4000, 0}, {day.AddDate(0, 0, 1), 20, 301}}; err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got %v, %v, want %v", got, err, want)
	}
	for file, want := range map[string]string{
		"":                       "header",
		"time,value\n":           "line 1",
		"timestamp,value,unit\n": "no others",
		"timestamp,value\n2030-01-01 00:00:00,1\nnoon,1\n": "line 3: timestamp",
		"timestamp,value\n2030-01-01 00:00:00,-1\n":        "line 2: value: -1 is negative",
		"timestamp,value\n2030-01-01 00:00:00,NaN\n":       "line 2: value",
		"timestamp,value\n2030-01-01 00:00:00\n":           "line 2",
	} {
		if _, err := ReadTraffic(strings.NewReader(file)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want an error with %q", file, err, want)
		}
	}
}

func FuzzReadTraffic(f *testing.F) {
	f.Add("timestamp,value\n2030-01-01 00:00:00,1.5\n")
	f.Fuzz(func(t *testing.T, file string) {
		days, _ := ReadTraffic(strings.NewReader(file))
		for _, day := range days {
			if day.Peak < 0 || day.OffPeak < 0 {
				t.Errorf("negative count: %v", day)
			}
		}
	})
}

func FuzzParseOrder(f *testing.F) {
	f.Add([]byte(generatedOrder))
	f.Fuzz(func(t *testing.T, body []byte) {
		if o, err := parseOrder(body); err == nil {
			o.present("id", record{})
		}
	})
}

// TestWaysOut follows an order whose portal goes silent, and then lies.
func TestWaysOut(t *testing.T) {
	const wrongState, wrongMeter, badDay, alreadyBilled, tooEarly, missingRole = 7, 8, 10, 11, 12, 250
	scenariotest.Play(t, func(s *scenarios.Stage) {
		h, start := openShop(s, "cloud-line"), s.NextDay()
		defer h.startPortal("")()
		day := func(n int) time.Time { return start.AddDate(0, 0, n) }
		s.SetTime(start)
		place := func() string {
			return text(h.request("POST", "/productOrder", []byte(generatedOrder), http.StatusCreated), "id")
		}
		id, ignored := place(), place()
		call := func(command string, arguments scenarios.Args) scenarios.Call {
			arguments["order"] = cmp.Or(arguments["order"], any(id))
			return scenarios.Call{Contract: Contract, Command: command, Arguments: arguments}
		}
		traffic := func() int64 {
			v, err := Bill(s.Ctx, s.Ledger(seller), s.Sealer(seller), id, start, day(99))
			s.Check(err)
			return v.Traffic
		}
		s.Submit(seller, call("confirm", scenarios.Args{"meter": s.KeyID(h.sellerMeter)}))
		s.Refused(scenarios.Refusal(tooEarly), portalOwner, call("end", scenarios.Args{"order": ignored}))

		s.SetTime(day(2))
		s.Submit(portalOwner, call("end", scenarios.Args{"order": ignored}))
		s.Equal("an ignored order", h.request("GET", "/productOrder/"+ignored, nil, http.StatusOK)["state"],
			"cancelled")
		s.Submit(seller, meterCall(id, Day{day(0), 1e8, 0}, h.sellerMeter),
			meterCall(id, Day{day(1), 1e7, 0}, h.sellerMeter))
		spare := s.Devices(portalOwner, 1)[0]
		s.Appoint(portalOwner, Contract, "meter", "", spare)
		s.Submit(portalOwner, call("replace_meter", scenarios.Args{"meter": s.KeyID(spare)}))
		s.Refused(scenarios.Refusal(wrongMeter), portalOwner, meterCall(id, Day{day(1), 0, 0}, h.portalMeter))
		s.Submit(portalOwner, meterCall(id, Day{day(1), 0, 0}, spare))
		s.Appoint("regulator", Contract, "arbiter", "", s.ServiceKey("regulator"))
		s.Refused(scenarios.Refusal(tooEarly), "regulator",
			call("resolve", scenarios.Args{"day": day(0).Unix(), "peak": 0, "off_peak": 0}))

		s.SetTime(day(9).Add(-time.Second))
		s.Equal("traffic while the portal may answer", traffic(), int64(0))
		s.SetTime(day(9))
		s.Equal("traffic of the silent day", traffic(), int64(300))
		s.Refused(scenarios.Refusal(alreadyBilled), portalOwner, meterCall(id, Day{day(0), 0, 0}, spare))
		s.Submit("regulator", call("resolve", scenarios.Args{"day": day(1).Unix(), "peak": 10_000_000, "off_peak": 0}))
		s.Equal("traffic with the arbiter's day", traffic(), int64(330))

		s.Refused(scenarios.Refusal(missingRole), "regulator", call("end", scenarios.Args{}))
		s.Submit(seller, call("end", scenarios.Args{}))
		s.SetTime(day(20))
		s.Refused(scenarios.Refusal(wrongState), portalOwner, call("end", scenarios.Args{}))
		s.SetTime(day(60))
		v, err := Bill(s.Ctx, s.Ledger(portalOwner), s.Sealer(portalOwner), id, start, day(99))
		s.Check(err)
		s.Equal("fees until the notice ran out", v.Fees, int64(40*500))
		s.Refused(scenarios.Refusal(badDay), seller, meterCall(id, Day{day(40), 1, 1}, h.sellerMeter))
	})
}
