package spectrum

import (
	"bytes"
	"encoding/json"
	"fmt"
	"log/slog"
	"maps"
	"net/http"
	"path"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/santhosh-tekuri/jsonschema/v6"

	"github.com/quorate-pki/quorate/scenarios"
	"github.com/quorate-pki/quorate/scenarios/scenariotest"
)

func TestScenario(t *testing.T) { scenariotest.Run(t, Scenario()) }

func TestWorkedExample(t *testing.T) {
	var m map[string]object
	if err := json.Unmarshal(scenariotest.Example(t, "messages.json"), &m); err != nil {
		t.Fatal(err)
	}
	scenariotest.Play(t, func(s *scenarios.Stage) {
		example(s, messages{m["inside"], m["outside"], m["leased"], m["unleased"]}, nil)
	})
}

// schemaLoader resolves the schemas' references, which have the form "file:Response.schema.json".
type schemaLoader struct{ t *testing.T }

func (l schemaLoader) Load(url string) (any, error) {
	data := scenariotest.Sample(l.t, "spectrum", "schema/"+path.Base(url))
	return jsonschema.UnmarshalJSON(bytes.NewReader(bytes.ReplaceAll(data, []byte(`"file:`), []byte(`"`))))
}

// validator returns a function that checks answers against the official schemas.
func validator(t *testing.T) func(string, []byte) {
	compiler := jsonschema.NewCompiler()
	compiler.UseLoader(schemaLoader{t})
	return func(kind string, answer []byte) {
		schema, err := compiler.Compile("https://example.org/" + strings.ToUpper(kind[:1]) + kind[1:] +
			"Response.schema.json")
		if err != nil {
			t.Fatal(err)
		}
		var message map[string][1]any
		if err := json.Unmarshal(answer, &message); err != nil {
			t.Fatal(err)
		}
		if err := schema.Validate(message[kind+"Response"][0]); err != nil {
			t.Errorf("%s: %v", answer, err)
		}
	}
}

func TestPublishedSample(t *testing.T) {
	read := func(name string) (o object) {
		if err := json.Unmarshal(scenariotest.Sample(t, "spectrum", name+".json"), &o); err != nil {
			t.Fatal(err)
		}
		return o
	}
	for _, inside := range []string{"device_a", "device_b", "device_c"} {
		m := messages{read(inside), read("device_h"), read("grant_0"), read("grant_1")}
		scenariotest.Play(t, func(s *scenarios.Stage) { example(s, m, validator(t)) })
	}
	scenariotest.Play(t, func(s *scenarios.Stage) { protocol(s, validator(t)) })
}

func TestProtocol(t *testing.T) { scenariotest.Play(t, func(s *scenarios.Stage) { protocol(s, nil) }) }

func protocol(s *scenarios.Stage, observe func(string, []byte)) {
	day := s.NextDay()
	end := day.Add(time.Hour)
	openMarket(s, day, span(day, time.Hour))
	server, radios := startSAS(s, 2, observe)
	defer server.Close()
	radio, other := radios[0], radios[1]
	s.SetTime(day)

	s.Equal("missing", radio.send("registration", object{"fccId": "x"}, codeMissingParam).Status.Data,
		[]string{"cbsdSerialNumber", "userId"})
	radio.send("registration", object{"fccId": "x", "userId": "x", "cbsdSerialNumber": "x"}, codeRegPending)
	radio.send("registration", registration(91, 0), codeInvalidValue)
	s.Equal("wrong type", radio.send("registration", object{"fccId": 1}, codeInvalidValue).Status.Data,
		[]string{"fccId"})
	radio.send("registration", registration(39, -98), codeSuccess)

	radio.send("grant", object{}, codeMissingParam)
	radio.send("grant", grantRequest(3625, 3620, 10), codeInvalidValue)
	radio.send("grant", grantRequest(3620, 3625, 20.1), codeInvalidValue)
	radio.send("grant", grantRequest(3619.9, 3625, 20), codeInterference)
	radio.send("grant", grantRequest(3625, 3630.1, 20), codeInterference)
	first := radio.send("grant", grantRequest(3620, 3625.5, 20), codeSuccess)
	s.Equal("expires", first.GrantExpireTime, timestamp(end.Unix()))
	s.Equal("conflict", radio.send("grant", grantRequest(3625, 3630, 20), codeConflict).Status.Data,
		[]string{first.GrantID})
	second := radio.send("grant", grantRequest(3625.5, 3630, 20), codeSuccess).GrantID

	other.id = radio.id
	other.send("relinquishment", object{"grantId": second}, codeInvalidValue)
	radio.send("relinquishment", object{"grantId": second}, codeSuccess)
	radio.heartbeat(second, codeInvalidValue)
	s.Revoke(other.device)
	other.send("registration", registration(39, -98), codeBlacklisted)

	s.SetTime(end.Add(-time.Minute))
	s.Equal("transmit time", radio.heartbeat(first.GrantID, codeSuccess).TransmitExpireTime, timestamp(end.Unix()))
	radio.send("registration", registration(39, -98), codeSuccess)
	radio.heartbeat(first.GrantID, codeInvalidValue)
	last := radio.send("grant", grantRequest(3620, 3630, 20), codeSuccess).GrantID
	s.SetTime(end)
	s.Equal("transmit time", radio.heartbeat(last, codeTerminated).TransmitExpireTime, timestamp(end.Unix()))
}

// installed returns a registration inside the licensed area, with more parameters of the installation.
func installed(category string, parameters object) object {
	r := registration(39, -98)
	r["cbsdCategory"] = category
	maps.Copy(r["installationParam"].(object), parameters)
	return r
}

func inquiry(mhz ...float64) object {
	var ranges []object
	for pair := range slices.Chunk(mhz, 2) {
		ranges = append(ranges, object{"lowFrequency": pair[0] * 1e6, "highFrequency": pair[1] * 1e6})
	}
	return object{"inquiredSpectrum": ranges}
}

// strongRadio returns a radio of op-two, which has leased 3590 to 3610 MHz under a licence that allows 40 dBm/MHz.
func strongRadio(s *scenarios.Stage) *cbsd {
	deploy(s)
	day := s.NextDay()
	licence, offer := licenceAndOffer("A", "op-one", 3550, 3650, 1, span(day, 4*time.Hour))
	licence.Arguments["max_eirp"] = 40
	s.Submit("regulator", licence)
	s.Submit("op-one", offer)
	s.Submit("op-two", lease("1", "A", 3590, 3610, span(day, 4*time.Hour)))
	s.SetTime(day)
	_, radios := startSAS(s, 1, nil)
	return radios[0]
}

func TestRadioInquiresAndDeregisters(t *testing.T) {
	scenariotest.Play(t, func(s *scenarios.Stage) {
		radio := strongRadio(s)
		defer radio.server.Close()
		available := func(mhz ...float64) (found []float64) {
			for _, c := range radio.send("spectrumInquiry", inquiry(mhz...), codeSuccess).Channels {
				found = append(found, *c.Range.Low/1e6, *c.Range.High/1e6, c.MaxEIRP)
			}
			return found
		}
		radio.send("registration", installed("A", object{"eirpCapability": 30}), codeSuccess)
		s.Equal("channels", available(3550, 3700), []float64{3590, 3610, 20})
		s.Equal("parts", available(3550, 3595.5, 3605, 3700, 3610, 3620), []float64{3590, 3595.5, 20, 3605, 3610, 20})
		radio.send("spectrumInquiry", inquiry(), codeMissingParam)
		radio.send("spectrumInquiry", object{"inquiredSpectrum": []object{{"lowFrequency": 1}}}, codeMissingParam)
		radio.send("spectrumInquiry", inquiry(3600, 3550), codeInvalidValue)
		radio.send("spectrumInquiry", inquiry(1, 2, 3550, 3560), codeUnsupported)

		granted := radio.send("grant", grantRequest(3590, 3600, 20), codeSuccess).GrantID
		radio.send("deregistration", object{}, codeSuccess)
		radio.heartbeat(granted, codeInvalidValue)
		radio.send("deregistration", object{}, codeInvalidValue)

		radio.send("registration", registration(39, -98), codeSuccess)
		id, granted := radio.id, radio.send("grant", grantRequest(3590, 3600, 20), codeSuccess).GrantID
		radio.send("registration", registration(91, -98), codeInvalidValue)
		radio.id = id
		radio.heartbeat(granted, codeInvalidValue)

		radio.send("registration", registration(39, -98), codeSuccess)
		granted = radio.send("grant", grantRequest(3590, 3600, 20), codeSuccess).GrantID
		s.Submit("op-one", call("end", scenarios.Args{"lease": "1"}))
		renewed := radio.send("heartbeat", object{
			"grantId": granted, "operationState": "GRANTED", "grantRenew": true,
		}, codeSuccess)
		s.Equal("the grant's end after the owner's notice", renewed.GrantExpireTime,
			timestamp(s.World.Now().Unix()+3600))
		s.Submit("regulator", call("revoke", scenarios.Args{"licence": "A"}))
		radio.heartbeat(granted, codeTerminated)
		s.Equal("channels of a revoked licence", available(3550, 3700), []float64(nil))
		s.Revoke(radio.device)
		radio.send("spectrumInquiry", inquiry(3550, 3700), codeBlacklisted)
	})
}

func TestPowerLimits(t *testing.T) {
	scenariotest.Play(t, func(s *scenarios.Stage) {
		radio := strongRadio(s)
		defer radio.server.Close()
		for _, test := range []struct {
			registration object
			limit        float64
		}{
			{installed("A", nil), 20},
			{installed("A", object{"eirpCapability": 20}), 10},
			{installed("A", object{"eirpCapability": 0, "indoorDeployment": false, "height": 6}), -10},
			{installed("B", object{"indoorDeployment": false}), 37},
			{installed("B", object{"indoorDeployment": false, "eirpCapability": 40}), 30},
		} {
			radio.send("registration", test.registration, codeSuccess)
			radio.send("grant", grantRequest(3590, 3600, test.limit+0.1), codeInvalidValue)
			radio.send("grant", grantRequest(3590, 3600, test.limit), codeSuccess)
		}
		for _, test := range []struct {
			registration object
			code         int
			parameter    string
		}{
			{installed("", nil), codeRegPending, "cbsdCategory"},
			{installed("C", nil), codeInvalidValue, "cbsdCategory"},
			{installed("A", object{"eirpCapability": 31}), codeInvalidValue, "eirpCapability"},
			{installed("A", object{"indoorDeployment": nil}), codeRegPending, "indoorDeployment"},
			{installed("A", object{"indoorDeployment": false}), codeRegPending, "height"},
			{installed("A", object{"indoorDeployment": false, "height": 6.1}), codeInvalidValue, "height"},
			{installed("B", nil), codeInvalidValue, "indoorDeployment"},
			{object{"userId": "u", "fccId": "f", "cbsdSerialNumber": "1", "cpiSignatureData": object{}},
				codeInvalidValue, "cpiSignatureData"},
		} {
			s.Equal("parameter", radio.send("registration", test.registration, test.code).Status.Data,
				[]string{test.parameter})
		}
	})
}

func TestHTTPErrors(t *testing.T) {
	scenariotest.Play(t, func(s *scenarios.Stage) {
		// The contract is not deployed, so every query fails.
		device := s.Devices("op-two", 1)[0]
		server := s.Serve(device, NewSAS(Config{
			Ledger: s.Ledger("op-two"), Now: s.World.Now, Log: slog.New(slog.DiscardHandler),
		}))
		defer server.Close()
		valid, err := json.Marshal(object{"registrationRequest": []any{registration(39, -98)}})
		s.Check(err)
		for _, test := range []struct {
			from *scenarios.Device
			body string
			want int
		}{
			{nil, string(valid), http.StatusForbidden},
			{device, `{"registrationRequest": [`, http.StatusBadRequest},
			{device, `{"grantRequest": [{}]}`, http.StatusBadRequest},
			{device, string(valid), http.StatusServiceUnavailable},
		} {
			got, _ := server.Do(test.from, "POST", "/v1.2/registration", []byte(test.body))
			s.Equal(test.body, got, test.want)
		}
	})
}

func FuzzParseRequest(f *testing.F) {
	f.Add([]byte(`{"cbsdId":"x","operationParam":{"maxEirp":1,"operationFrequencyRange":{"lowFrequency":1,` +
		`"highFrequency":2}}}`))
	f.Fuzz(func(t *testing.T, data []byte) {
		parseRequest("registration", data)
		parseRequest("spectrumInquiry", data)
		r, s := parseRequest("grant", data)
		if s.Code == codeSuccess && *r.Operation.Range.Low >= *r.Operation.Range.High {
			t.Error("an empty range was accepted")
		}
	})
}

func TestRefusalsOfARequest(t *testing.T) {
	const grant = `{"cbsdId": "1", "operationParam": {"maxEirp": %d,
		"operationFrequencyRange": {"lowFrequency": %d, "highFrequency": %d}}}`
	const registration = `{"userId": "u", "fccId": "f", "cbsdSerialNumber": "1", "cbsdCategory": %q,
		"installationParam": {"latitude": %d, "longitude": %d, "indoorDeployment": false, "height": 7}}`
	for _, test := range []struct{ kind, request, want string }{
		{"grant", `{"cbsdId": 1}`, "the parameter cannot be a JSON number"},
		{"grant", fmt.Sprintf(grant, 138, 1, 2), "the power 138 is outside -137 to 137"},
		{"grant", fmt.Sprintf(grant, 0, -1, 2), "lowFrequency -1 is negative"},
		{"grant", fmt.Sprintf(grant, 0, 2, 1), "lowFrequency 2 is not below highFrequency 1"},
		{"grant", fmt.Sprintf(grant, 0, 0, int64(4e12)), "highFrequency 4e+12 is above 3e+12"},
		{"grant", fmt.Sprintf(grant, 0, 0, int64(3e9)), "the request spans 3000 MHz, but may span at most 2000"},
		{"heartbeat", `{"cbsdId": "1", "grantId": "1", "operationState": "ON"}`,
			`the state "ON" is neither AUTHORIZED nor GRANTED`},
		{"registration", fmt.Sprintf(registration, "C", 0, 0), `the category "C" is neither A nor B`},
		{"registration", fmt.Sprintf(registration, "A", 91, 0), "the latitude 91 is outside -90 to 90"},
		{"registration", fmt.Sprintf(registration, "A", 0, 181), "the longitude 181 is outside -180 to 180"},
		{"registration", fmt.Sprintf(registration, "A", 0, 0),
			"an outdoor antenna of category A may be at most 6 m above ground, not 7"},
	} {
		if _, got := parseRequest(test.kind, []byte(test.request)); got.Message != test.want {
			t.Errorf("%s: got %q, want %q", test.request, got.Message, test.want)
		}
	}
}
