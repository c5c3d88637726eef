//go:build e2e

package proxy

import (
	"encoding/json"
	"path"
	"slices"
	"testing"

	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/ledger/wire"
	"github.com/quorate-pki/quorate/programs/cli"
)

// TestProxySwapsRecords checks that a command neither signs nor reports anything about the wrong organisation, key or
// namespace when a node returns the record of another one.
func TestProxySwapsRecords(t *testing.T) {
	testtier.Soak(t)
	t.Parallel()
	w := newWorld(t, 2)
	for _, v := range commandCases() {
		if !slices.Contains(v.classes, "records") {
			continue
		}
		subject := v.prepare(w)
		var lied []string // Alter one kind of record per run, because a lie can stop the command early.
		for of := "?"; of != ""; {
			of = ""
			w.traffic.withHook(func(_ string, body []byte, a *answer) []byte {
				if a == nil || path.Base(path.Dir(a.path)) != "records" {
					return body
				}
				kind := path.Base(a.path)
				if of == "" && !slices.Contains(lied, kind) {
					of, lied = kind, append(lied, kind)
				}
				if kind == of {
					a.body = w.shiftRecords(kind, a.body)
				}
				return body
			}, func() {
				code, out := w.run(w.proxy, v.command, v.args(w, subject)...)
				if code == cli.ExitYes && !v.outputIsTrue(w, subject, out) {
					t.Errorf("%s, swapped record of kind %s: exit 0 with false output\n%s", v.name, of, out)
				}
			})
			if of != "" && !v.readOnly() {
				subject = v.prepare(w)
			}
		}
	}
}

// shiftRecords gives each record on a page the value of the next record at the honest node.
func (w *world) shiftRecords(kind string, page []byte) []byte {
	var all, got wire.Records
	if json.Unmarshal(w.get("/v1/main/records/%s", kind), &all) != nil || json.Unmarshal(page, &got) != nil {
		return page
	}
	for i, r := range got.Records {
		at := slices.IndexFunc(all.Records, func(x wire.Record) bool { return x.Key == r.Key })
		if at >= 0 {
			got.Records[i].Value = all.Records[(at+1)%len(all.Records)].Value
		}
	}
	page, _ = json.Marshal(got)
	return page
}
