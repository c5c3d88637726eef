package bootstrap

import (
	"fmt"
	"strings"
	"testing"
)

func TestAddresses(t *testing.T) {
	const file = `{"organisations": [{"name": "a", "roles": ["member"], "peer_address": "a.example:1"},
		{"name": "b", "roles": [%q] %s}]}`
	for _, c := range []struct{ role, fields, want string }{
		{"member", `, "peer_address": "[::1]:1", "client_address": "b.example:2"`, "<nil>"},
		{"vendor", ``, "<nil>"},
		{"member", ``, `"b" has no peer_address`},
		{"member", `, "peer_address": "b.example"`, "host:port"},
		{"member", `, "peer_address": "b.example:1", "client_address": ":2"`, "host:port"},
		{"member", `, "peer_address": "a.example:1"`, "used twice"},
		{"vendor", `, "peer_address": "b.example:1"`, "not a member"},
	} {
		_, err := ParseGenesisFile(fmt.Appendf(nil, file, c.role, c.fields))
		if !strings.Contains(fmt.Sprint(err), c.want) {
			t.Errorf("%s%s: got %v, want %s", c.role, c.fields, err, c.want)
		}
	}
}
