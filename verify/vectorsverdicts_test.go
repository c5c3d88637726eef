package verify_test

import (
	"bytes"
	"slices"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/ledger/tlog"
)

// verdicts adds vectors with wrong times and certificates.
func (s *suite) verdicts(t testing.TB) {
	w := s.four
	s.add("age as allowed", "good", func(v *vector) { v.Now = asOf + 600 })
	s.add("a second older than allowed", "stale", func(v *vector) { v.Now = asOf + 601 })
	s.add("no age allowed, and none", "good", func(v *vector) { v.Now, v.MaxAge = asOf, 0 })
	s.add("five minutes ahead", "good", func(v *vector) { v.Now = asOf - 300 })
	s.add("five minutes and a second ahead", "from-the-future", func(v *vector) { v.Now = asOf - 301 })
	stale := func(name, want string) {
		v := &s.vectors[slices.IndexFunc(s.vectors, func(v vector) bool { return v.Name == name })]
		late, early := *v, *v
		late.Name, late.Want, late.Now = name+", stale", want, asOf+86400
		early.Name, early.Want, early.Now = name+", from the future", want, asOf-86400
		if want == "stale" {
			early.Want = "from-the-future"
		}
		s.vectors = append(s.vectors, late, early)
	}
	stale("revoked", "revoked")
	stale("suspended", "stale")
	end := asOf + 3600
	at := func(name, want string, now int64) {
		s.add(name, want, func(v *vector) {
			v.Cert, v.Now = w.certs["ACME-E"], now
			index := w.indexOf["ACME-E"]
			v.Receipt = w.receiptOf(index, w.size(), v.Cert).file()
			v.Status = w.statusOf(index, w.size(), 0).do(times(now, now, now))
		})
	}
	begin := ledgertest.Start.Add(-time.Hour).Unix()
	at("the last second of validity", "good", end)
	at("the second after validity", "validity-ended", end+1)
	at("the first second of validity", "good", begin)
	at("the second before validity", "not-yet-valid", begin-1)
	s.add("before validity, and stale", "stale", func(v *vector) { v.Now, v.MaxAge = asOf+601, 600 })
	s.add("before validity, published only", "published", func(v *vector) { v.Now, v.PublishedOnly = begin-1, true })
	junk := []byte("no certificate at all")
	index := w.indexOf["ACME-A"]
	other := w.with(map[uint64][]byte{index: opEntry(ledgertest.Publish(junk), s.effects())})
	s.add("a published non-certificate", "bad-certificate-file", func(v *vector) {
		v.Cert, v.Receipt, v.Status = junk, other.receiptOf(index, w.size(), junk).file(),
			other.statusOf(index, w.size(), 0).file()
	})
	s.add("a published non-certificate, stale", "stale", func(v *vector) {
		v.Now, v.Cert, v.Receipt, v.Status = asOf+601, junk, other.receiptOf(index, w.size(), junk).file(),
			other.statusOf(index, w.size(), 0).file()
	})
	s.add("a published non-certificate, published only", "published", func(v *vector) {
		v.PublishedOnly, v.Cert, v.Receipt = true, junk, other.receiptOf(index, w.size(), junk).file()
	})
	// If several rules are broken, the first one names the result.
	s.add("order: policy before certificate", "bad-policy", func(v *vector) { v.Policy, v.Cert = nil, nil })
	s.add("order: quorum before proof", "policy-breaks-quorum", func(v *vector) {
		v.Policy, v.Receipt = bytes.Replace(v.Policy, []byte("members 3"), []byte("members 2"), 1), nil
	})
	s.add("order: certificate before proof", "bad-certificate-file", func(v *vector) { v.Cert, v.Receipt = nil, nil })
	s.add("order: receipt before status", "bad-proof-file", func(v *vector) { v.Receipt, v.Status = nil, []byte{} })
	s.receipt("order: extra before checkpoint", "bad-extra", func(d *draft) { d.extra, d.logs = []byte{0}, nil })
	s.receipt("order: log before cosigners", "no-log-signature", func(d *draft) {
		d.logs, d.members, d.lines = nil, nil, []tlog.Signature{{Name: "stranger", ID: 1, Bytes: []byte{1}}}
	})
	s.receipt("order: checkpoint before inclusion", "quorum-not-reached",
		func(d *draft) { d.members, d.path = nil, nil })
	s.status("order: inclusion before epoch", "not-included", func(d *draft) { d.status.Epoch, d.index = []byte{}, 0 })
}
