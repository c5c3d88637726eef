package circulation

import (
	"bytes"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"net/http"
	"net/url"
	"path/filepath"
	"strings"
	"testing"

	"github.com/santhosh-tekuri/jsonschema/v6"

	"github.com/quorate-pki/quorate/identity/consent"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/policies/standard"
	"github.com/quorate-pki/quorate/scenarios"
	"github.com/quorate-pki/quorate/scenarios/scenariotest"
)

func TestScenario(t *testing.T) { scenariotest.Run(t, Scenario()) }

func TestWorkedExample(t *testing.T) {
	scenariotest.Play(t, func(s *scenarios.Stage) { example(s, scenariotest.Example(t, "readings.csv"), "value") })
}

const schemaBase = "https://w3id.org/dspace/2025/1/"

type schemaLoader struct{ t *testing.T }

func (l schemaLoader) Load(url string) (any, error) {
	return jsonschema.UnmarshalJSON(bytes.NewReader(scenariotest.Sample(l.t, "circulation",
		strings.TrimPrefix(url, schemaBase))))
}

func TestPublishedSample(t *testing.T) {
	readings := scenariotest.Sample(t, "iot", "beijing-pm25.csv")
	compiler := jsonschema.NewCompiler()
	compiler.UseLoader(schemaLoader{t})
	validate := func(s *scenarios.Stage, name string, answer []byte) {
		schema, err := compiler.Compile(schemaBase + "catalog/" + name + "-schema.json")
		s.Check(err)
		v, err := jsonschema.UnmarshalJSON(bytes.NewReader(answer))
		s.Check(err)
		s.Check(schema.Validate(v))
	}
	scenariotest.Play(t, func(s *scenarios.Stage) { validate(s, "catalog", example(s, readings, "PM2.5")) })
	scenariotest.Play(t, func(s *scenarios.Stage) {
		m := openMarket(s)
		defer m.close()
		_, empty := m.server.Do(m.reader, "POST", "/catalog/request",
			scenariotest.Sample(t, "circulation", "catalog/example/catalog-request-message.json"))
		validate(s, "catalog", empty)
		_, refusal := m.server.Do(m.reader, "POST", "/catalog/request", []byte("{}"))
		validate(s, "catalog-error", refusal)
	})
}

func TestOnlyGoodDevicesSeeListings(t *testing.T) {
	scenariotest.Play(t, func(s *scenarios.Stage) {
		m := openMarket(s)
		defer m.close()
		m.publish(Publication{ID: "air", Title: "Air quality", Grade: "open"}, []byte("pm25\n20\n"))
		unpublished := &scenarios.Device{Signer: s.NewKey()}
		template := &x509.Certificate{}
		unpublished.Certificate = testkit.Must(
			x509.CreateCertificate(rand.Reader, template, template, unpublished.Public(), unpublished.Signer))
		s.Revoke(m.reader)
		for _, client := range []*scenarios.Device{nil, unpublished, m.reader} {
			catalogue, _ := m.server.Do(client, "POST", "/catalog/request", []byte(catalogRequest))
			unlisted, _ := m.server.Do(client, "GET", "/datasets/sea?purpose=p&basis=purchase&reference=P1", nil)
			s.Equal("statuses", []int{catalogue, unlisted}, []int{http.StatusForbidden, http.StatusForbidden})
		}
	})
}

func TestGateway(t *testing.T) {
	scenariotest.Play(t, func(s *scenarios.Stage) {
		m := openMarket(s)
		defer m.close()
		s.Deploy(consent.Contract, standard.Consent, nil)
		alice, hers := m.consentTo()
		_, his := m.consentTo()
		data := []byte("cell\n4711\n")
		d := m.publish(Publication{
			ID: "trips", Title: "Trips", Grade: "personal", Scope: "location", Subject: s.KeyID(alice),
		}, data)
		sum := sha256.Sum256(data)
		s.Equal("the ledger shows the hash of personal data", bytes.Equal(d.Digest, sum[:]), false)

		const prefix = "/datasets/trips?purpose=credit&basis=consent&reference="
		revoked := s.Devices(recipient, 1)[0]
		s.Revoke(revoked)
		for _, test := range []struct {
			name         string
			from         *scenarios.Device
			method, path string
			want         int
		}{
			{"no certificate", nil, "GET", prefix + hers, http.StatusForbidden},
			{"revoked device", revoked, "GET", prefix + hers, http.StatusForbidden},
			{"another organisation's device", m.gateway, "GET", prefix + hers, http.StatusForbidden},
			{"another person's consent", m.reader, "GET", prefix + his, http.StatusForbidden},
			{"wrong purpose", m.reader, "GET", "/datasets/trips?purpose=ads&basis=consent&reference=" + hers,
				http.StatusForbidden},
			{"no reference", m.reader, "GET", prefix, http.StatusBadRequest},
			{"a second purpose", m.reader, "GET", prefix + hers + "&purpose=ads", http.StatusBadRequest},
			{"unknown parameter", m.reader, "GET", prefix + hers + "&recipient=op-one", http.StatusBadRequest},
			{"unknown dataset", m.reader, "GET", "/datasets/calls?purpose=credit&basis=consent&reference=" + hers,
				http.StatusNotFound},
			{"HEAD", m.reader, "HEAD", prefix + hers, http.StatusMethodNotAllowed},
		} {
			got, _ := m.server.Do(test.from, test.method, test.path, nil)
			s.Equal(test.name, got, test.want)
		}
		m.write("trips", []byte("cell\n4712\n"))
		m.refused(prefix+hers, http.StatusConflict, altered)
		m.write("trips", data)
		m.get(prefix+hers, http.StatusOK)
		var provisions []object
		s.Query(Contract, "provisions", scenarios.Args{"dataset": "trips"}, &provisions)
		s.Equal("provisions", len(provisions), 1)
	})
}

func TestRefusedPublicationChangesNothing(t *testing.T) {
	scenariotest.Play(t, func(s *scenarios.Stage) {
		m := openMarket(s)
		defer m.close()
		d := m.publish(Publication{ID: "air", Title: "Air", Grade: "open"}, []byte("a\n1\n"))
		for _, test := range []struct{ id, grade, data, want string }{
			{"new", "open", "a,b\n1,2\n3\n", "line 3"},
			{"new", "open", "a,b\n", "no row"},
			{"new", "secret", "a\n2\n", "no grade"},
			{"new", "personal", "a\n2\n", "subject"},
			{"new", "open", "a\n1\n", "already published"},
			{"air", "open", "a\n2\n", "in use"},
		} {
			p := Publication{ID: test.id, Title: "New", Grade: test.grade, File: m.write("new", []byte(test.data))}
			_, err := Publish(s.Ctx, s.Ledger(owner), m.dir, p, m.gateway)
			if err == nil || !strings.Contains(err.Error(), test.want) {
				t.Errorf("%q: got %v, want an error with %q", test.data, err, test.want)
			}
		}
		entries, err := filepath.Glob(filepath.Join(m.dir, "*.json"))
		s.Check(err)
		e, err := readEntry(m.dir, d.Digest)
		s.Check(err)
		s.Equal("entries", []any{len(entries), filepath.Base(e.Path)}, []any{1, "air.csv"})
	})
}

func TestWithdrawnDatasetIsPublishedAgainFromAnotherFile(t *testing.T) {
	scenariotest.Play(t, func(s *scenarios.Stage) {
		m := openMarket(s)
		defer m.close()
		data := []byte("a\n1\n")
		m.publish(Publication{ID: "old", Title: "Air", Grade: "open"}, data)
		s.Call(recipient, Contract, "buy", scenarios.Args{"id": "P1", "dataset": "old"})
		s.Call(owner, Contract, "withdraw", scenarios.Args{"dataset": "old"})
		m.get("/datasets/old?purpose=study&basis=purchase&reference=P1", http.StatusForbidden)
		s.Call(recipient, Contract, "refund", scenarios.Args{"purchase": "P1"})
		m.write("old", nil)
		m.publish(Publication{ID: "new", Title: "Air", Grade: "open"}, data)
		s.Call(recipient, Contract, "buy", scenarios.Args{"id": "P2", "dataset": "new"})
		s.Equal("download", m.get("/datasets/new?purpose=study&basis=purchase&reference=P2", http.StatusOK), data)
	})
}

func TestCheckCatalogRequest(t *testing.T) {
	for _, test := range []struct{ old, new, want string }{
		{"2025", "2024", "@context"},
		{"CatalogRequest", "DatasetRequest", "@type"},
		{"}", `, "filter": ["air"]}`, "filter"},
		{"}", `, "filter": 1}`, "filter"},
	} {
		err := checkCatalogRequest([]byte(strings.Replace(catalogRequest, test.old, test.new, 1)))
		if err == nil || !strings.Contains(err.Error(), test.want) {
			t.Errorf("%s: got %v, want an error with %q", test.new, err, test.want)
		}
	}
}

func TestReadTerms(t *testing.T) {
	for query, want := range map[string]string{
		"purpose=a&basis=b":           "the parameter reference is missing",
		"purpose=a&purpose=b":         "the parameter purpose is given 2 times",
		"purpose=a&basis=b&referee=c": `the parameter "referee" is unknown`,
	} {
		values, _ := url.ParseQuery(query)
		if err := readTerms(values, scenarios.Args{}); err == nil || err.Error() != want {
			t.Errorf("%s: got %v, want %s", query, err, want)
		}
	}
}

func FuzzInputs(f *testing.F) {
	f.Add([]byte(catalogRequest))
	f.Add([]byte("a,b\n1,\"2\"\n"))
	f.Fuzz(func(t *testing.T, data []byte) {
		checkCatalogRequest(data)
		want := sha256.Sum256(data)
		if _, sum, err := measure(bytes.NewReader(data)); err == nil && !bytes.Equal(sum, want[:]) {
			t.Error("the hash does not cover the whole file")
		}
	})
}
