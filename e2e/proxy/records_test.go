package proxy

import (
	"encoding/json"
	"path"
	"slices"
	"testing"

	"github.com/quorate-pki/quorate/internal/cli"
	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/ledger/wire"
)

// TestProxyTellsOthersRecords: a record that a node tells may be another's: of another organisation, key, namespace.
// Nothing is signed for, and nothing is said of, whom nobody named.
func TestProxyTellsOthersRecords(t *testing.T) {
	testtier.Soak(t)
	t.Parallel()
	w := newWorld(t, 2)
	for _, v := range verbs() {
		if !slices.Contains(v.classes, "records") {
			continue
		}
		about := v.prepare(w)
		var lied []string // kinds of records, one in each run: a lie may keep a command from asking for the next
		for of := "?"; of != ""; {
			of = ""
			w.through(func(_ string, body []byte, a *answer) []byte {
				if a == nil || path.Base(path.Dir(a.path)) != "records" {
					return body
				}
				kind := path.Base(a.path)
				if of == "" && !slices.Contains(lied, kind) {
					of, lied = kind, append(lied, kind)
				}
				if kind == of {
					a.body = w.others(kind, a.body)
				}
				return body
			}, func() {
				code, out := w.run(w.proxy, v.command, v.args(w, about)...)
				if code == cli.ExitYes && !v.so(w, about, out) {
					t.Errorf("%s, another's record of kind %s: exit 0, and it is not so\n%s", v.name, of, out)
				}
			})
			if of != "" && !v.asks() {
				about = v.prepare(w)
			}
		}
	}
}

// others gives each record on a page the value of the one that follows it at the honest node.
func (w *world) others(kind string, page []byte) []byte {
	var all, told wire.Records
	if json.Unmarshal(w.get("/v1/main/records/%s", kind), &all) != nil || json.Unmarshal(page, &told) != nil {
		return page
	}
	for i, r := range told.Records {
		at := slices.IndexFunc(all.Records, func(x wire.Record) bool { return x.Key == r.Key })
		if at >= 0 {
			told.Records[i].Value = all.Records[(at+1)%len(all.Records)].Value
		}
	}
	page, _ = json.Marshal(told)
	return page
}
