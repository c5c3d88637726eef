package circulation

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/quorate-pki/quorate/scenarios"
	"github.com/quorate-pki/quorate/scenarios/circulation/watermark"
	"github.com/quorate-pki/quorate/scenarios/scenariotest"
)

var byOne = []watermark.Column{{Title: "value", Tolerance: "1"}}

func TestAnArbiterDerivesEachCopy(t *testing.T) {
	table := scenariotest.Example(t, "readings.csv")
	scenariotest.Play(t, func(s *scenarios.Stage) {
		m := openMarket(s)
		defer m.close()
		d := m.publish(Publication{ID: "air", Title: "Air", Grade: "open", Marks: byOne}, table)
		trace := func(key string, published []byte) ([]Delivery, error) {
			return Trace(s.Ctx, s.Ledger("regulator"), "air", key, bytes.NewReader(published), nil)
		}
		_, catalogue := m.server.Do(m.reader, "POST", "/catalog/request", []byte(catalogRequest))
		s.Equal("the catalogue states the tolerance", bytes.Contains(catalogue, []byte("may differ by 1.")), true)
		key := watermarkFile(m.dir, "air")
		none, err := trace(key, table)
		s.Equal("before a release", fmt.Sprint(none, err), "[] <nil>")

		const download = "/datasets/air?purpose=research&basis=purchase&reference=P1"
		s.Call(recipient, Contract, "buy", scenarios.Args{"id": "P1", "dataset": "air"})
		received := m.get(download, http.StatusOK)
		s.Equal("a second download", m.get(download, http.StatusOK), received)
		for _, changed := range []string{"1344,1\n", "\"\n"} {
			m.write("air", append(bytes.Clone(table), changed...))
			m.refused(download, http.StatusConflict, altered)
		}

		// The seller alters a copy, and records its digest as that of a marked one.
		cheat, forged := m.provideCall(d, "P1"), sha256.Sum256(append(bytes.Clone(received), "1344,1\n"...))
		cheat.Arguments["copy"] = forged[:]
		s.Submit(owner, cheat)
		deliveries, err := trace(key, table)
		s.Check(err)
		sum := sha256.Sum256(received)
		s.Equal("the recorded digest", []byte(deliveries[0].Copy), sum[:])
		s.Equal("genuine", []bool{deliveries[0].Genuine, deliveries[1].Genuine, deliveries[2].Genuine},
			[]bool{true, true, false})

		if _, err := trace(key, received); !strings.Contains(fmt.Sprint(err), `"air" was published with`) {
			t.Errorf("with another file: %v", err)
		}
		other := m.write("key", randomKey())
		if _, err := trace(other, table); !strings.Contains(fmt.Sprint(err), "is not the watermark key") {
			t.Errorf("with another key: %v", err)
		}
	})
}

func TestRefusedListingsLeaveTheStoreAlone(t *testing.T) {
	table := scenariotest.Example(t, "readings.csv")
	scenariotest.Play(t, func(s *scenarios.Stage) {
		m := openMarket(s)
		defer m.close()
		m.publish(Publication{ID: "air", Title: "Air", Grade: "open", Marks: byOne}, table)
		large, small := m.write("large", append(bytes.Clone(table), "1344,1\n"...)), m.write("small", table[:100])
		store := func() (content []string) {
			names, err := filepath.Glob(filepath.Join(m.dir, "*"))
			s.Check(err)
			for _, name := range names {
				data, err := os.ReadFile(name)
				s.Check(err)
				content = append(content, fmt.Sprintf("%s %x", name, sha256.Sum256(data)))
			}
			return content
		}
		before := store()
		for want, p := range map[string]Publication{
			"a watermark needs 200": {ID: "new", Grade: "open", File: small, Marks: byOne},
			"in use":                {ID: "air", Grade: "open", File: large, Marks: byOne},
			"never marked": {ID: "new", Grade: "personal", Scope: "s", SubjectColumn: "hour", File: large,
				Marks: byOne},
			`"phone" is missing`: {ID: "new", Grade: "personal", Scope: "s", SubjectColumn: "phone", File: large},
			"no subject column":  {ID: "new", Grade: "open", SubjectColumn: "hour", File: large},
			"but not both": {ID: "new", Grade: "personal", Scope: "s", SubjectColumn: "hour", File: large,
				Subject: randomKey()},
		} {
			p.Title = "New"
			_, err := Publish(s.Ctx, s.Ledger(owner), m.dir, p, m.gateway)
			if !strings.Contains(fmt.Sprint(err), want) {
				t.Errorf("got %v, want an error with %q", err, want)
			}
			s.Equal("the store after "+want, store(), before)
		}
	})
}

func TestASmallLeakGetsNoVerdict(t *testing.T) {
	got := Delivery{Score: &watermark.Score{Rows: 20, Recovered: 16, Agreeing: 16}}.describe()
	if !strings.Contains(got, "No verdict: 20 leaked rows were found in the table. They carry 16 bits") {
		t.Errorf("got %q", got)
	}
}
