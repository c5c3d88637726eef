package acme

import (
	"testing"

	"github.com/quorate-pki/quorate/internal/testkit"
)

// TestChallengesAlone in e2e/enrolment has a real resolver with a search list.
func TestResolver(t *testing.T) {
	for host, want := range map[string]struct {
		name    string
		unicast bool
	}{
		"nas":               {"nas", false},
		"10.0.0.5":          {"10.0.0.5", false},
		"fd00::5":           {"fd00::5", false},
		"printer.local":     {"printer.local.", false},
		"pay.corp.example":  {"pay.corp.example.", true},
		"pay.corp.example.": {"pay.corp.example.", true},
		"Wiki.Corp.LOCAL":   {"wiki.corp.local.", true},
	} {
		if resolver, name := Resolver(host); name != want.name || resolver.PreferGo != want.unicast {
			t.Errorf("%s: got %s, and Go's resolver: %t", host, name, resolver.PreferGo)
		}
	}
}

func TestLocalNamesBypassTheStub(t *testing.T) {
	for host, want := range map[string]string{"wiki.corp.local": resolvedProxy, "wiki.corp.example": resolvedStub} {
		resolver, _ := Resolver(host)
		conn := testkit.Must(resolver.Dial(t.Context(), "udp", resolvedStub))
		if got := conn.RemoteAddr().String(); conn.Close() != nil || got != want {
			t.Errorf("the query for %s goes to %s, want %s", host, got, want)
		}
	}
}
