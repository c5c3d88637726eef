package cloud

import (
	"bytes"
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
		example(s, scenariotest.Example(t, "order.json"), days, invoice{PeakBytes: 650_000_000, OffPeakBytes: 260_000_000,
			Traffic: 2210, Fees: 10_500, Total: 12_710, Portal: 635, Seller: 12_075})
	})
}

func TestPublishedSample(t *testing.T) {
	// The standard's own example is valid only if oneOf is read as anyOf.
	schemas := bytes.ReplaceAll(scenariotest.Sample(t, "cloud", "tmf622-schemas.json"), []byte(`"oneOf"`), []byte(`"anyOf"`))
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
		want := invoice{PeakBytes: 813_385_796, OffPeakBytes: 827_396_512, Traffic: 3268, Fees: 10_500, Total: 13_768, Portal: 688, Seller: 13_080}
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
			{`"add"`, `"modify"`, "action"},
			{`"quantity": 1`, `"quantity": 0`, "quantity"},
			{`"quantity": 1`, `"quantity": "1"`, "quantity"},
			{`"id": "1",`, ``, "[0].id"},
			{`"id": "1",`, `"id": "1", "productOrderItem": [{}],`, "cannot contain others"},
			{`"productOrderItem": [`, `"productOrderItem": [{}, `, "exactly one"},
			{`"productSpecification"`, `"productOffering"`, "productSpecification.id"},
			{`"cloud-line"`, `"other"`, "no such product"},
			{`"role":`, `"role"`, "line 4"},
		} {
			answer := h.request("POST", "/productOrder", []byte(strings.Replace(generatedOrder, test.old, test.new, 1)), http.StatusBadRequest)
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

		file := filepath.Join(h.dir, id+".json")
		stored, err := os.ReadFile(file)
		s.Check(err)
		s.Check(os.WriteFile(file, bytes.Replace(stored, []byte("Bakery"), []byte("Bank"), 1), 0o600))
		h.request("GET", href, nil, http.StatusInternalServerError)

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
		s.Equal("the error names today", err != nil && strings.Contains(err.Error(), days[1].Start.Format(time.DateOnly)), true)
	})
}

func TestReadTraffic(t *testing.T) {
	got, err := ReadTraffic(strings.NewReader("\ufeffvalue,port,timestamp\n1.9,a,2030-01-02 07:59:59\n2e1,a,2030-01-02 08:00:00\n" +
		"300,a,2030-01-02 20:00:00\n4000,a,2030-01-02T03:00:00+08:00\n"))
	day := time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)
	if want := []Day{{day, 4000, 0}, {day.AddDate(0, 0, 1), 20, 301}}; err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got %v, %v, want %v", got, err, want)
	}
	for file, want := range map[string]string{
		"":             "header",
		"time,value\n": "line 1",
		"timestamp,value\n2030-01-01 00:00:00,1\nnoon,1\n": "line 3: timestamp",
		"timestamp,value\n2030-01-01 00:00:00,-1\n":        "line 2: value",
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
