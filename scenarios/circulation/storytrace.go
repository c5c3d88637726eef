package circulation

import (
	"bytes"
	"fmt"
	"net/http"
	"slices"

	"github.com/quorate-pki/quorate/scenarios"
	"github.com/quorate-pki/quorate/scenarios/circulation/watermark"
)

// withWatermark releases the first 1,000 readings to two recipients, and traces a leak. The column has the values.
func withWatermark(m *market, readings []byte, column string) {
	table := bytes.Join(slices.Collect(bytes.Lines(readings))[:1001], nil)
	marks := []watermark.Column{{Title: column, Tolerance: "1"}}
	m.publish(Publication{ID: "haze", Title: "Haze", Grade: "open", Marks: marks}, table)
	m.approve("R1", "haze", owner)
	m.Appoint(owner, Contract, "recipient", "", m.gateway)
	status, own := m.server.Do(m.gateway, "GET", "/datasets/haze?purpose=planning&basis=request&reference=R1", nil)
	m.Equal("the download under a request", status, http.StatusOK)
	m.Call(recipient, Contract, "buy", scenarios.Args{"id": "P-haze", "dataset": "haze"})
	sold := m.get("/datasets/haze?purpose=research&basis=purchase&reference=P-haze", http.StatusOK)
	m.Equal("the copies are equal", bytes.Equal(own, sold), false)
	m.Narrate("op-one lists 1,000 readings whose values may be marked by 1. Its own planners and op-two each get their own copy.")

	rows := slices.Collect(bytes.Lines(sold))
	leak := bytes.Clone(rows[0])
	for i := range 500 {
		leak = append(leak, rows[1+i*387%1000]...) // 387 is coprime to 1,000, so no row repeats.
	}
	deliveries, err := Trace(m.Ctx, m.Ledger("regulator"), "haze", watermarkFile(m.dir, "haze"),
		bytes.NewReader(table), bytes.NewReader(leak))
	m.Check(err)
	var got []string
	for _, d := range deliveries {
		got = append(got, fmt.Sprintf("%s: genuine %t, match %t", d.Recipient, d.Genuine, d.Score.Match))
	}
	m.Equal("the trace", got, []string{"op-one: genuine true, match false", "op-two: genuine true, match true"})
	m.Narrate("Half of the rows leak, in another order. With op-one's key, the regulator derives both copies, and traces the leak to op-two's.")
}

// approve has three members of the owner's staff approve a release for planning.
func (m *market) approve(id, dataset, to string) {
	staff := m.NewKey()
	head := m.NewKey()
	security := m.NewKey()
	m.Appoint(owner, Contract, "staff", "planning", staff)
	m.Appoint(owner, Contract, "head", "planning", head)
	m.Appoint(owner, Contract, "security", "", security)
	m.Call(owner, Contract, "request",
		scenarios.Args{"id": id, "dataset": dataset, "recipient": to, "purpose": "planning"}, staff)
	m.Call(owner, Contract, "approve", scenarios.Args{"request": id}, head)
	m.Call(owner, Contract, "approve", scenarios.Args{"request": id}, security)
}
