package verify_test

import (
	"encoding/binary"
	"math"
	"slices"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/tlog"
)

// both adds two vectors: one with an edited receipt, and one with an edited status proof.
func (s *suite) both(name, want string, mutate func(*draft)) {
	s.receipt("receipt: "+name, want, mutate)
	s.status("status: "+name, want, mutate)
}

// checkpoints adds vectors with wrong signers and signatures.
func (s *suite) checkpoints() {
	w := s.four
	s.both("q-1 cosignatures", "quorum-not-reached", func(d *draft) { d.members = d.members[:2] })
	s.both("no cosignatures", "quorum-not-reached", func(d *draft) { d.members = nil })
	s.both("one member twice", "duplicate-cosigner", func(d *draft) { d.members[2] = d.members[1] })
	s.both("one member twice, beyond the quorum", "duplicate-cosigner", func(d *draft) {
		d.members = append(d.members, d.members[1])
	})
	s.both("one member twice, at two times", "duplicate-cosigner", func(d *draft) {
		d.members = append(d.members, d.members[1])
		d.members[3].time++
	})
	s.both("a key outside the policy", "quorum-not-reached", func(d *draft) { d.members[2].key = "device/ACME-A" })
	s.both("a member under another member's name", "quorum-not-reached", func(d *draft) {
		d.members[2].name = d.members[1].name
	})
	s.both("a member under the log's name", "quorum-not-reached", func(d *draft) { d.members[2].name = d.c.Origin })
	s.both("a member by its log key", "quorum-not-reached", func(d *draft) { d.members[2].key = "ca-c/log" })
	s.both("cosignatures over another root", "bad-checkpoint", func(d *draft) {
		d.lines = []tlog.Signature{tlog.SignCheckpoint(d.c, d.c.Origin, w.c.Key("ca-a/log"))}
		d.logs, d.signed = nil, &tlog.Checkpoint{Origin: d.c.Origin, Size: d.c.Size, Root: tlog.Hash{1}}
	})
	s.both("cosignatures over another size", "bad-checkpoint", func(d *draft) {
		d.lines = []tlog.Signature{tlog.SignCheckpoint(d.c, d.c.Origin, w.c.Key("ca-a/log"))}
		d.logs, d.signed = nil, &tlog.Checkpoint{Origin: d.c.Origin, Size: d.c.Size + 1, Root: d.c.Root}
	})
	s.both("one member's cosignature is over another root, beyond the quorum", "bad-checkpoint", func(d *draft) {
		d.lines = []tlog.Signature{
			tlog.Cosign(tlog.Checkpoint{Origin: d.c.Origin, Size: d.c.Size}, w.c.Set.CosignerName("ca-d"), uint64(asOf),
				w.c.Key("ca-d/cosigning")),
		}
	})
	s.both("log signature over another root", "bad-checkpoint", func(d *draft) {
		other := tlog.Checkpoint{Origin: d.c.Origin, Size: d.c.Size}
		d.logs, d.lines = nil, []tlog.Signature{tlog.SignCheckpoint(other, d.c.Origin, w.c.Key("ca-a/log"))}
	})
	s.both("a second log signature, not valid", "bad-checkpoint", func(d *draft) {
		d.lines = []tlog.Signature{
			tlog.SignCheckpoint(tlog.Checkpoint{Origin: d.c.Origin}, d.c.Origin, w.c.Key("ca-b/log")),
		}
	})
	s.both("one log key twice", "bad-checkpoint", func(d *draft) { d.logs = []string{"ca-a/log", "ca-a/log"} })
	s.both("no log signature", "no-log-signature", func(d *draft) { d.logs = nil })
	s.both("log signature by a stranger", "no-log-signature", func(d *draft) { d.logs = []string{"ca-a/block"} })
	s.both("log signature by a cosigning key", "no-log-signature", func(d *draft) {
		d.logs = []string{"ca-a/cosigning"}
	})
	s.both("log signature under another name", "no-log-signature", func(d *draft) {
		sig := tlog.SignCheckpoint(d.c, d.c.Origin, w.c.Key("ca-a/log"))
		sig.Name += "1"
		d.logs, d.lines = nil, []tlog.Signature{sig}
	})
	s.both("log signature of 63 bytes", "bad-checkpoint", func(d *draft) {
		sig := tlog.SignCheckpoint(d.c, d.c.Origin, w.c.Key("ca-a/log"))
		sig.Bytes = sig.Bytes[:63]
		d.logs, d.lines = nil, []tlog.Signature{sig}
	})
	for name, origin := range map[string]string{
		"of another channel":    "test.example/other/0",
		"of another consortium": "other.example/main/0",
		"of no log":             "x",
	} {
		s.both("origin "+name, "wrong-origin", func(d *draft) { d.c.Origin = origin })
	}
	cosig := func(change func([]byte) []byte) func(*draft) {
		return func(d *draft) {
			sig := tlog.Cosign(d.c, d.members[2].name, uint64(asOf), w.c.Key(d.members[2].key))
			sig.Bytes = change(sig.Bytes)
			d.members, d.lines = d.members[:2], []tlog.Signature{sig}
		}
	}
	s.both("cosignature of 71 bytes", "bad-checkpoint", cosig(func(b []byte) []byte { return b[:71] }))
	s.both("cosignature of 73 bytes", "bad-checkpoint", cosig(func(b []byte) []byte { return append(b, 0) }))
	s.both("cosignature without a time", "bad-checkpoint", cosig(func(b []byte) []byte { return b[8:] }))
	s.both("cosignature of one byte", "bad-checkpoint", cosig(func(b []byte) []byte { return b[:1] }))
	s.both("cosignature with a newer time", "bad-checkpoint", cosig(func(b []byte) []byte {
		binary.BigEndian.PutUint64(b, uint64(asOf)+1)
		return b
	}))
	s.both("cosignature with S over the order", "bad-checkpoint", cosig(func(b []byte) []byte {
		order := []byte{
			0xed, 0xd3, 0xf5, 0x5c, 0x1a, 0x63, 0x12, 0x58, 0xd6, 0x9c, 0xf7, 0xa2, 0xde, 0xf9, 0xde, 0x14, 31: 0x10,
		}
		carry := 0
		for i, o := range order {
			carry += int(b[40+i]) + int(o)
			b[40+i], carry = byte(carry), carry>>8
		}
		return b
	}))
	s.both("cosignature that is a log signature", "bad-checkpoint", cosig(func([]byte) []byte {
		return append(make([]byte, 8), make([]byte, 64)...)
	}))
	s.both("cosignature at time 0", "bad-checkpoint", times(asOf, asOf, 0))
	s.both("cosignature at time 2^63", "bad-checkpoint", times(asOf, asOf, math.MinInt64))
	s.status("cosignature at time 1", "stale", times(1, 1, asOf))
	s.status("cosignature at time 2^63-1", "from-the-future", times(math.MaxInt64, math.MaxInt64, math.MaxInt64))
	s.status("cosignature at time 2^63-1, one", "good", times(asOf, math.MaxInt64, asOf))
	// With a quorum of three, the third latest time counts.
	old := asOf - 86400
	s.status("one liar of four says that an old tree is new", "stale", times(old, asOf, old))
	s.status("one liar of four, all cosigned", "stale", times(old, old, asOf, old))
	s.status("a liar and a member that is behind say that an old tree is new", "stale", times(asOf, old, asOf))
	s.status("a liar and a member that is behind, all cosigned", "stale", times(asOf, old, asOf, old))
	s.status("one liar of four backdates", "good", times(asOf, old, asOf, asOf))
	s.status("one liar of four is in the future", "good", times(asOf+9999, asOf, asOf))
	s.status("two of four are in the future", "good", times(asOf+9999, asOf, asOf+9999))
	s.status("three of four are in the future", "from-the-future", times(asOf+9999, asOf, asOf+9999, asOf+9999))
	s.receipt("good: a receipt of any time", "good", times(old, 1, old))
}

// inclusion adds vectors with wrong inclusion proofs.
func (s *suite) inclusion() {
	const bad = "not-included"
	w := s.four
	s.both("index of another entry", bad, func(d *draft) { d.index-- })
	s.both("index one more", bad, func(d *draft) { d.index++ })
	s.both("path one short", bad, func(d *draft) { d.path = d.path[:len(d.path)-1] })
	s.both("path one long", bad, func(d *draft) { d.path = append(d.path, tlog.Hash{}) })
	s.both("no path", bad, func(d *draft) { d.path = nil })
	s.both("path in another order", bad, func(d *draft) { slices.Reverse(d.path) })
	s.both("path with one bit changed", bad, func(d *draft) { d.path[1][31] ^= 1 })
	s.both("root of another tree", bad, func(d *draft) { d.c.Root = tree(w.entries[:w.size()-1]).Root() })
	s.both("path of another size", bad, func(d *draft) {
		d.path = tree(w.entries[:w.sizes[1]]).Path(min(d.index, w.sizes[1]-1))
	})
	s.both("empty tree", bad, func(d *draft) { d.c.Size, d.c.Root = 0, tlog.Root(nil) })
	s.receipt("receipt: path too long for its tree", bad, func(d *draft) {
		h := tlog.LeafHash(w.entries[d.index])
		d.index, d.path, d.c.Size, d.c.Root = 0, []tlog.Hash{{1}}, 1, tlog.NodeHash(tlog.Hash{1}, h)
	})
	s.receipt("receipt: path too short for its tree", bad, func(d *draft) {
		d.path, d.c.Root = d.path[:0], tlog.LeafHash(w.entries[d.index])
	})
	s.receipt("receipt: index is the size", bad, func(d *draft) {
		d.index, d.path, d.c.Size, d.c.Root = 1, nil, 1, tlog.LeafHash(w.entries[d.index])
	})
	s.receipt("receipt of a tree of one entry", "status-not-checked", func(d *draft) {
		d.index, d.path, d.c.Size, d.c.Root = 0, nil, 1, tlog.LeafHash(w.entries[d.index])
	})
	last := &s.vectors[len(s.vectors)-1]
	last.Status = nil
	s.add("receipt of another entry", bad, func(v *vector) {
		v.Receipt = w.receiptOf(w.indexOf["ACME-K"], w.size(), w.certs["ACME-K"]).file()
	})
	s.add("another certificate", bad, func(v *vector) { v.Cert = w.certs["ACME-K"] })
	s.add("a certificate with a trailing byte", bad, func(v *vector) { v.Cert = append(slices.Clone(v.Cert), 0) })
	s.add("a truncated certificate", bad, func(v *vector) { v.Cert = v.Cert[:len(v.Cert)-1] })
	s.add("no certificate", "bad-certificate-file", func(v *vector) { v.Cert = nil })
	s.add("a certificate at the limit", bad, func(v *vector) { v.Cert = make([]byte, ledger.MaxCertificate) })
	s.add("a certificate over the limit", "bad-certificate-file", func(v *vector) {
		v.Cert = make([]byte, ledger.MaxCertificate+1)
	})
	s.add("no certificate, the whole entry in the receipt", "bad-certificate-file", func(v *vector) {
		index := w.indexOf["ACME-A"]
		v.Receipt = w.receiptOf(index, w.size(), v.Cert).do(func(d *draft) {
			d.receipt.Before, d.receipt.After = w.entries[index], []byte{}
		})
		v.Cert = nil
	})
	s.status("status: an older epoch under a newer checkpoint", "epoch-not-last", func(d *draft) {
		o := w.statusOf(w.indexOf["ACME-A"], w.sizes[3], 0)
		d.status, d.index, d.path = o.status, o.index, tree(w.entries).Path(o.index)
	})
	s.status("status: an older epoch at the end of a newer tree", bad, func(d *draft) {
		d.status = w.statusOf(w.indexOf["ACME-A"], w.sizes[3], 0).status
	})
}
