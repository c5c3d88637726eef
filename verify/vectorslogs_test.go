package verify_test

import (
	"fmt"
	"math"
	"strings"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify"
)

// in moves a draft to the origin of the given log.
func in(log uint64) func(*draft) {
	return func(d *draft) { d.c.Origin = d.w.c.Set.Origin(log) }
}

// at returns the history's last epoch entry, as if its block belonged to the given log.
func (s *suite) at(log uint64) []byte {
	w := s.four
	entry, err := ledger.ParseEntry(w.entries[w.size()-1])
	if err != nil {
		panic(err)
	}
	e := *entry.Epoch
	h, err := e.Header.Decode()
	if err != nil {
		panic(err)
	}
	h.Log = log
	e.Header = ledger.SignHeader(h, w.c.Key("ca-a/block"))
	return e.Encode()
}

// logs adds vectors for logs after log 0: for their origins, and for one log's epoch under another log's checkpoint.
func (s *suite) logs() {
	w := s.four
	for _, log := range []uint64{1, 7, math.MaxUint64} {
		policy := w.c.Set.Policy(log).Format()
		s.status(fmt.Sprintf("status: good: cosigned again in log %d", log), "good", in(log))
		s.add(fmt.Sprintf("log %d: by the policy of log 0", log), "good", func(v *vector) {
			v.Receipt = w.receiptOf(w.indexOf["ACME-A"], w.size(), v.Cert).do(in(log))
			v.Status = w.statusOf(w.indexOf["ACME-A"], w.size(), 0).do(in(log))
		})
		s.add(fmt.Sprintf("log %d: by the policy of that log", log), "good", func(v *vector) {
			v.Policy = policy
			v.Receipt = w.receiptOf(w.indexOf["ACME-A"], w.size(), v.Cert).do(in(log))
			v.Status = w.statusOf(w.indexOf["ACME-A"], w.size(), 0).do(in(log))
		})
		s.add(fmt.Sprintf("log %d: its policy is good for what log 0 signed", log), "good",
			func(v *vector) { v.Policy = policy })
		s.add(fmt.Sprintf("log %d: its policy is good for every log", log), "good", func(v *vector) {
			v.Policy = policy
			v.Status = w.statusOf(w.indexOf["ACME-A"], w.size(), 0).do(in(3))
		})
		s.addDevice(fmt.Sprintf("log %d: revoked", log), "revoked", "ACME-K2", "change/1/ACME-K2", in(log))
		s.both(fmt.Sprintf("log %d: q-1 cosignatures", log), "quorum-not-reached", func(d *draft) {
			in(log)(d)
			d.members = d.members[:2]
		})
		s.both(fmt.Sprintf("log %d: signed as log 0", log), "no-log-signature", func(d *draft) {
			old := d.c
			in(log)(d)
			d.signed = &old
		})
		s.both(fmt.Sprintf("log %d: one cosignature is of log 0", log), "bad-checkpoint", func(d *draft) {
			d.lines = []tlog.Signature{tlog.Cosign(d.c, d.members[2].name, uint64(asOf), w.c.Key(d.members[2].key))}
			d.members = d.members[:2]
			in(log)(d)
		})
		s.both(fmt.Sprintf("log %d: log signature under the name of log 0", log), "no-log-signature", func(d *draft) {
			sig := tlog.SignCheckpoint(d.c, d.c.Origin, w.c.Key("ca-a/log"))
			in(log)(d)
			d.logs, d.lines = nil, []tlog.Signature{sig}
		})
		s.both(fmt.Sprintf("log %d: log signature by a stranger", log), "no-log-signature", func(d *draft) {
			in(log)(d)
			d.logs = []string{"ca-a/block"}
		})
	}
	for name, origin := range map[string]string{
		"leading zeros":             "test.example/main/01",
		"two zeros":                 "test.example/main/00",
		"a sign":                    "test.example/main/-1",
		"65 bits":                   "test.example/main/18446744073709551616",
		"many digits":               "test.example/main/" + strings.Repeat("9", 100),
		"hexadecimal":               "test.example/main/0x1",
		"other digits":              "test.example/main/\u0661",
		"no number":                 "test.example/main/",
		"no channel":                "test.example/main",
		"a number more":             "test.example/main/1/1",
		"a letter":                  "test.example/main/a",
		"another channel, log 1":    "test.example/other/1",
		"a longer channel":          "test.example/main2/1",
		"another consortium, log 1": "other.example/main/1",
		"a part before":             "x/test.example/main/1",
		"an empty part":             "test.example//main/1",
	} {
		s.both("origin with "+name, "wrong-origin", func(d *draft) { d.c.Origin = origin })
	}
	s.policiesOfLogs()
	s.collidingKeyIDs()
	s.epochsOfLogs()
	s.continuations()
	s.lostStatuses()
}

// collidingKeys are two keys with the same note key id in log 1. A search through about 10^5 keys found them.
var collidingKeys = []string{"sharer/139361", "sharer/261737"}

// collidingKeyIDs adds vectors for a log in which one member has chosen a log key with the same id as another's.
func (s *suite) collidingKeyIDs() {
	w, origin := s.four, s.four.c.Set.Origin(1)
	id := func(name string) uint32 {
		return tlog.VKey{Name: origin, Type: tlog.TypeLog, Public: public(w.c.Key(name))}.ID()
	}
	if id(collidingKeys[0]) != id(collidingKeys[1]) {
		panic("the two keys have different ids")
	}
	for _, log := range []uint64{0, 1} {
		p := w.c.Set.Policy(log)
		for _, name := range collidingKeys {
			p.Logs = append(p.Logs, tlog.PolicyLog{
				Key: tlog.VKey{Name: p.Origin, Type: tlog.TypeLog, Public: public(w.c.Key(name))},
			})
		}
		under := func(name, want string, mutate func(*draft)) {
			s.add(fmt.Sprintf("log keys of one id, policy of log %d: %s", log, name), want, func(v *vector) {
				v.Policy = p.Format()
				v.Receipt = w.receiptOf(w.indexOf["ACME-A"], w.size(), v.Cert).do(in(1), mutate)
			})
		}
		signedBy := func(names ...string) func(*draft) { return func(d *draft) { d.logs = names } }
		under("another signed", "good", signedBy("ca-a/log"))
		under("the first signed", "good", signedBy(collidingKeys[0]))
		under("the second signed", "good", signedBy(collidingKeys[1]))
		under("both signed", "bad-checkpoint", signedBy(collidingKeys...))
		under("another signed in their name", "bad-checkpoint", func(d *draft) {
			sig := tlog.SignCheckpoint(d.c, origin, w.c.Key("ca-b/log"))
			sig.ID = id(collidingKeys[0])
			d.lines = []tlog.Signature{sig}
		})
	}
}

// policiesOfLogs adds vectors for policies whose origin has no log number. They apply to that one log.
func (s *suite) policiesOfLogs() {
	w := s.four
	for _, c := range []struct{ policy, origin, want string }{
		{"test.example/main/01", "test.example/main/01", "good"},
		{"test.example/main/01", "test.example/main/1", "wrong-origin"},
		{"test.example/main/", "test.example/main/", "good"},
		{"test.example/main/", "test.example/main/1", "wrong-origin"},
		{"log.example", "log.example", "good"},
		{"log.example/7", "log.example/7", "good"},
		{"log.example/7", "log.example/8", "wrong-origin"},
		{"a/b/c/7", "a/b/c/8", "wrong-origin"},
		{"/main/7", "/main/8", "wrong-origin"},
		{"a//7", "a//8", "wrong-origin"},
		{"test.example/main/18446744073709551616", "test.example/main/1", "wrong-origin"},
	} {
		s.add(fmt.Sprintf("policy of %s, checkpoint of %s", c.policy, c.origin), c.want, func(v *vector) {
			p := w.c.Policy()
			p.Origin = c.policy
			for i := range p.Logs {
				p.Logs[i].Key.Name = c.policy
			}
			v.Policy = p.Format()
			of := func(d *draft) { d.c.Origin = c.origin }
			v.Receipt = w.receiptOf(w.indexOf["ACME-A"], w.size(), v.Cert).do(of)
			v.Status = w.statusOf(w.indexOf["ACME-A"], w.size(), 0).do(of)
		})
	}
}

// epochsOfLogs adds vectors whose epoch belongs to an earlier, the same or a later log than the checkpoint.
func (s *suite) epochsOfLogs() {
	w := s.four
	end, index := w.size()-1, w.indexOf["ACME-A"]
	for _, c := range []struct {
		block, checkpoint uint64
		want              string
	}{
		{0, 0, "good"}, {0, 1, "good"}, {0, 7, "good"}, {1, 1, "good"}, {1, 7, "good"}, {7, 7, "good"},
		{math.MaxUint64, math.MaxUint64, "good"},
		{1, 0, "epoch-of-later-log"}, {7, 1, "epoch-of-later-log"}, {2, 1, "epoch-of-later-log"},
		{math.MaxUint64, 1, "epoch-of-later-log"},
	} {
		other := w.with(map[uint64][]byte{end: s.at(c.block)})
		name := fmt.Sprintf("a block of log %d under log %d", c.block, c.checkpoint)
		s.add("epoch: "+name, c.want, func(v *vector) {
			v.Status = other.statusOf(index, w.size(), 0).do(in(c.checkpoint))
		})
		s.add("snapshot: "+name, c.want, func(v *vector) { v.Status = other.snapshot(w.size(), in(c.checkpoint)) })
	}
	// A receipt alone says nothing about blocks.
	later := w.with(map[uint64][]byte{end: s.at(1)})
	s.add("receipt beside a block of a later log", "published", func(v *vector) {
		v.PublishedOnly, v.Status = true, nil
		v.Receipt = later.receiptOf(index, w.size(), v.Cert).file()
	})
	s.malformedHeaders()
}

// malformedHeaders adds vectors for epochs with malformed headers.
func (s *suite) malformedHeaders() {
	w := s.four
	end, index := w.size()-1, w.indexOf["ACME-A"]
	entry, err := ledger.ParseEntry(w.entries[end])
	if err != nil {
		panic(err)
	}
	real, err := entry.Epoch.Header.Decode()
	if err != nil {
		panic(err)
	}
	m := map[uint64]any{
		1: real.Version,
		2: real.Channel[:],
		3: uint64(0),
		4: real.Height,
		5: real.View,
		6: real.Previous[:],
		7: real.Payload[:],
		8: uint64(real.Time),
		9: real.Proposer[:],
	}
	headers := encoded(m)
	headers["nothing"] = []byte{}
	headers["version 0"] = ledger.Encode(&ledger.Header{})
	headers["version 1"] = ledger.Encode(&ledger.Header{Version: 1})
	headers["version 3"] = ledger.Encode(&ledger.Header{Version: 3})
	for name, raw := range headers {
		e := *entry.Epoch
		e.Header.Header = raw
		other := w.with(map[uint64][]byte{end: e.Encode()})
		s.add("epoch, header: "+name, "not-an-epoch", func(v *vector) {
			v.Status = other.statusOf(index, w.size(), 0).file()
		})
	}
	e := *entry.Epoch
	e.Header.Header = []byte{}
	other := w.with(map[uint64][]byte{end: e.Encode()})
	s.add("epoch: no header, under log 1", "not-an-epoch", func(v *vector) {
		v.Status = other.statusOf(index, w.size(), 0).do(in(1))
	})
	e.Header.Header, e.Header.Signature = ledger.Encode(real), []byte{}
	other = w.with(map[uint64][]byte{end: e.Encode()})
	s.add("epoch: no signature of the header", "good", func(v *vector) {
		v.Status = other.statusOf(index, w.size(), 0).file()
	})
}

// continuations adds vectors in which log 4 has continued after a lost quorum.
func (s *suite) continuations() {
	w := s.four
	end, index := w.size()-1, w.indexOf["ACME-A"]
	continued := func(list ...ledger.Continuation) *world {
		entry, err := ledger.ParseEntry(s.at(4))
		if err != nil {
			panic(err)
		}
		entry.Epoch.Continuations = list
		return w.with(map[uint64][]byte{end: entry.Epoch.Encode()})
	}
	for _, c := range []struct {
		name, want          string
		receipt, kept, time uint64
	}{
		{"a lost receipt", "receipt-mismatch", 3, index, 0},
		{"the receipt of the last kept entry", "good", 0, index + 1, 0},
		{"the receipt of the first new entry", "good", 4, index, 0},
		{"a lost receipt of the same log", "receipt-mismatch", 4, index, uint64(asOf) + 1},
		{"a lost receipt of a later log", "receipt-mismatch", 5, index, uint64(asOf) + 1},
		{"a new receipt of the same log", "good", 4, index, uint64(asOf)},
	} {
		other := continued(ledger.Continuation{Log: 4, Size: c.kept, Time: c.time})
		for kind, status := range map[string][]byte{
			"status":   other.statusOf(index, w.size(), 0).do(in(4)),
			"snapshot": other.snapshot(w.size(), in(4)),
		} {
			s.add(fmt.Sprintf("continuation: %s with a %s", c.name, kind), c.want, func(v *vector) {
				v.Receipt, v.Status = w.receiptOf(index, w.size(), v.Cert).do(in(c.receipt)), status
			})
		}
	}
	for count, want := range map[int]string{64: "good", 65: "not-an-epoch"} {
		status := continued(make([]ledger.Continuation, count)...).statusOf(index, w.size(), 0).do(in(4))
		s.add(fmt.Sprintf("continuation: a list of %d", count), want, func(v *vector) { v.Status = status })
	}
}

// lostStatuses adds vectors whose status may be that of a lost entry at the receipt's log index.
func (s *suite) lostStatuses() {
	w := s.four
	end, index := w.size()-1, w.indexOf["ACME-A"]
	published := testkit.Must(ledger.ParseEntry(w.entries[index])).Op.Effects.Time
	for _, c := range []struct {
		name, want      string
		receipt, status uint64        // their logs
		earlier         ledger.Millis // how long before the entry's block the epoch's block was
		resets          ledger.Continuations
	}{
		{"of the entry's own block", "good", 0, 0, 0, nil},
		{"of an earlier block", "index-not-covered", 0, 0, 1, nil},
		{"of an earlier block in a log that no copy showed", "index-not-covered", 4, 2, 1, nil},
		{"three logs before the receipt", "good", 3, 0, 0, nil},
		{"four logs before the receipt", "index-not-covered", 4, 0, 0, nil},
		{"many logs before the receipt", "index-not-covered", math.MaxUint64, 1, 0, nil},
		{"just before the last log", "good", math.MaxUint64, math.MaxUint64 - 1, 0, nil},
		{"after a clock reset", "good", 0, 4, 1, ledger.Continuations{{Log: 4, Size: index + 1, Misdated: published}}},
		{"after a clock reset before the entry", "index-not-covered", 4, 4, 1,
			ledger.Continuations{{Log: 4, Size: index, Misdated: published}}},
		{"after a clock reset from an earlier time", "index-not-covered", 4, 4, 1,
			ledger.Continuations{{Log: 4, Size: index + 1, Misdated: published - 1}}},
	} {
		epoch := testkit.Must(ledger.ParseEntry(w.entries[end])).Epoch
		h := testkit.Must(epoch.Header.Decode())
		h.Time, epoch.Continuations = published-c.earlier, c.resets
		epoch.Header = ledger.SignHeader(h, w.c.Key("ca-a/block"))
		other := w.with(map[uint64][]byte{end: epoch.Encode()})
		for kind, status := range map[string][]byte{
			"status":   other.statusOf(index, w.size(), 0).do(in(c.status)),
			"snapshot": other.snapshot(w.size(), in(c.status)),
		} {
			s.add(fmt.Sprintf("continuation: an epoch %s, as a %s", c.name, kind), c.want, func(v *vector) {
				v.Receipt, v.Status = w.receiptOf(index, w.size(), v.Cert).do(in(c.receipt)), status
			})
		}
	}
}

// TestEveryCallerJoinsAlike checks that StatusOf and Evidence refuse the same pairs of proofs as Verdict does.
func TestEveryCallerJoinsAlike(t *testing.T) {
	all := vectors(t)
	policy, found := made().four.c.Set.Policy(0), 0
	for _, v := range all {
		if !strings.HasPrefix(v.Name, "continuation: ") || !strings.HasSuffix(v.Name, " status") {
			continue
		}
		found++
		_, statusErr := verify.StatusOf(policy, v.Status, v.Receipt, v.Cert)
		e := verify.Evidence{Receipt: v.Receipt, Status: v.Status}
		_, _, evidenceErr := e.Verify(policy, v.Cert, time.Unix(v.Now, 0), time.Hour, nil)
		for _, err := range []error{statusErr, evidenceErr} {
			code, _ := reason.CodeOf(err)
			if (err == nil) != (v.Want == "good") || err != nil && code.String() != v.Want {
				t.Errorf("%s: got %v, want %s", v.Name, err, v.Want)
			}
		}
	}
	if found != 16 {
		t.Errorf("found %d vectors", found)
	}
}
