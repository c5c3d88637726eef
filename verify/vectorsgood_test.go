package verify_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/quorate-pki/quorate/ledger/tlog"
)

func (s *suite) good(t testing.TB) {
	w := s.four
	for _, n := range []int{1, 7} {
		other := smallWorld(t, n)
		index, der := other.indexOf["ACME-1"], other.certs["ACME-1"]
		s.add(fmt.Sprintf("good: %d members", n), "good", func(v *vector) {
			v.Policy, v.Cert = other.c.Policy().Format(), der
			v.Receipt, v.Status = other.receiptOf(index, other.size(), der).file(),
				other.statusOf(index, other.size(), 0).file()
		})
		s.add(fmt.Sprintf("%d members, another consortium's policy", n), "quorum-not-reached", func(v *vector) {
			v.Policy = append(w.c.Policy().Format(), "# same keys, other quorum\n"...)
			v.Cert = der
			v.Receipt = other.receiptOf(index, other.size(), der).do(func(d *draft) { d.members = d.members[:1] })
		})
	}
	seven := smallWorld(t, 7)
	index, der := seven.indexOf["ACME-1"], seven.certs["ACME-1"]
	for liars, want := range map[int]string{1: "stale", 2: "stale", 3: "stale", 4: "stale", 5: "good"} {
		s.add(fmt.Sprintf("7 members, %d say that an old tree is new", liars), want, func(v *vector) {
			ts := slices.Repeat([]int64{asOf - 86400}, 5)
			for i := range liars {
				ts[i*2%5] = asOf
			}
			v.Policy, v.Cert = seven.c.Policy().Format(), der
			v.Receipt = seven.receiptOf(index, seven.size(), der).file()
			v.Status = seven.statusOf(index, seven.size(), 0).do(times(ts...))
		})
	}
	s.addDevice("good: in the second chunk", "good", "ACME-A2", "")
	s.addDevice("good: resumed, with the cause", "good", "ACME-R", "change/3/ACME-R")
	s.addDevice("good: resumed, in the second chunk", "good", "ACME-R2", "change/3/ACME-R2")
	s.addDevice("good: resumed, without the cause", "good", "ACME-R", "")
	s.addDevice("revoked", "revoked", "ACME-K", "change/1/ACME-K")
	s.addDevice("revoked, in the second chunk", "revoked", "ACME-K2", "change/1/ACME-K2")
	s.addDevice("suspended", "suspended", "ACME-S", "change/2/ACME-S")
	s.addDevice("suspended, in the second chunk", "suspended", "ACME-S2", "change/2/ACME-S2")
	s.add("published only", "published", func(v *vector) { v.PublishedOnly, v.Status = true, nil })
	s.add("published only, of a time long ago", "published", func(v *vector) {
		v.PublishedOnly, v.Status, v.Now = true, nil, 0
	})
	s.add("no status", "status-not-checked", func(v *vector) { v.Status = nil })
	s.add("good: receipt of an older checkpoint", "good", func(v *vector) {
		v.Receipt = w.receiptOf(w.indexOf["ACME-A"], w.sizes[1], v.Cert).file()
	})
	s.status("good: all members", "good", times(asOf, asOf, asOf, asOf))
	s.receipt("good: all log keys", "good", func(d *draft) {
		d.logs = []string{"ca-a/log", "ca-b/log", "ca-c/log", "ca-d/log"}
	})
	s.receipt("good: another member's log key", "good", func(d *draft) { d.logs = []string{"ca-d/log"} })
	s.receipt("good: strangers signed too", "good", func(d *draft) {
		d.lines = []tlog.Signature{
			{Name: "stranger\x7f#", ID: 1, Bytes: []byte{0}},
			{Name: strings.Repeat("n", 300), ID: 2, Bytes: make([]byte, 3309)},
			{Name: "stranger\x7f#", ID: 1, Bytes: []byte{0}},
		}
	})
	s.receipt("good: with member sets", "good", func(d *draft) { d.receipt.MemberSets = [][]byte{{}, {1}} })
}
