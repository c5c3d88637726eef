package proxy

import (
	"testing"

	"github.com/quorate-pki/quorate/internal/cli"
	"github.com/quorate-pki/quorate/internal/testtier"
)

// TestProxyBesideHonest: of two members that a command is given, the first lies. The command says yes, because the
// second proves what is so: whatever the first does, it costs time and nothing else.
func TestProxyBesideHonest(t *testing.T) {
	testtier.Soak(t)
	t.Parallel()
	w := newWorld(t, 4)
	w.beside = true
	reported := 0 // a member reports no more than eight findings at once
	for i, v := range verbs() {
		for j, kind := range v.classes {
			for k, b := range breaks() {
				if testing.Short() && !v.sampled && (i+j+k)%6 != 0 || b.name == "huge" && kind != "status" || v.skips(i+j+k) {
					continue
				}
				if v.command == "evidence submit" {
					if reported++; reported > 4 {
						continue
					}
				}
				cert := v.prepare(w)
				w.through(func(c string, body []byte, a *answer) []byte {
					if c == kind && a != nil {
						b.alter(a)
					}
					return body
				}, func() {
					code, out := w.run(w.proxy, v.command, append([]string{"--node", w.node}, v.args(w, cert)...)...)
					if code != cli.ExitYes && v.command != "audit follow" && v.command != "ca responders" && v.command != "policy responders" { // which are about every node that is named
						t.Errorf("%s, %s %s: exit %d\n%s", v.name, kind, b.name, code, out)
					}
				})
			}
		}
	}
}
