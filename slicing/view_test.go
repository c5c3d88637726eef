package slicing

import (
	"crypto/x509"
	"fmt"
	"slices"
	"testing"
	"time"
)

func TestExpiries(t *testing.T) {
	at := func(seconds int64) time.Time { return time.Unix(seconds, 0) }
	anchor := func(p Party, end int64) *Anchor {
		return &Anchor{PLMN: p.PLMN, Organisation: p.Organisation, Chain: []*x509.Certificate{{NotAfter: at(end)}}}
	}
	us, partner, former := Party{"001-01", "op-one"}, Party{"001-02", "op-two"}, Party{"001-03", "op-three"}
	v := NewView(View{Local: []PLMN{us.PLMN},
		Anchors: []*Anchor{anchor(us, 300), anchor(us, 200), anchor(partner, 400), anchor(former, 500)},
		Links: []*Link{
			{ID: ID{1}, Home: us, Visited: partner, Terms: &Terms{End: at(150)}},
			{ID: ID{2}, Home: us, Visited: former, Terms: &Terms{End: at(50)}},
		}})
	var got []string
	for _, e := range v.Expiries(at(100)) {
		got = append(got, fmt.Sprintf("%s %.6s %d", e.Kind, e.Name, e.At.Unix()))
	}
	slices.Sort(got)
	want := []string{"slice_anchor 001-01 300", "slice_anchor 001-02 400", "slice_link 010000 150"}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
