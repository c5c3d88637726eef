//go:build e2e

package proxy

import (
	"testing"

	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/programs/cli"
)

// TestFailoverToHonestNode checks that every command succeeds if the first of its two nodes gives broken answers and
// the second is honest.
func TestFailoverToHonestNode(t *testing.T) {
	testtier.Soak(t)
	t.Parallel()
	w := newWorld(t, 4)
	w.withHonestNode = true
	for i, v := range commandCases() {
		for j, kind := range v.classes {
			for k, b := range brokenAnswers() {
				if b.name == "huge" && kind != "status" || v.skips(i+j+k) {
					continue
				}
				cert := v.prepare(w)
				w.traffic.withHook(func(c string, body []byte, a *answer) []byte {
					if c == kind && a != nil {
						b.alter(a)
					}
					return body
				}, func() {
					code, out := w.run(w.proxy, v.command, append([]string{"--node", w.node}, v.args(w, cert)...)...)
					// These commands need every node that is named.
					if code != cli.ExitYes && v.command != "audit follow" && v.command != "org ca responders" &&
						v.command != "policy responders" {
						t.Errorf("%s, %s %s: exit %d\n%s", v.name, kind, b.name, code, out)
					}
				})
			}
		}
	}
}
