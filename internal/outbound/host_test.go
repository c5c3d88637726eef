package outbound

import (
	"testing"

	"github.com/quorate-pki/quorate/reason"
)

func TestCheckHost(t *testing.T) {
	for _, c := range []struct {
		policy Policy
		host   string
		want   reason.Code
	}{
		{Policy{}, "1.1.1.1", reason.Accepted},
		{Policy{}, "10.0.0.7", reason.AddressRefused},
		{Policy{}, "localhost", reason.AddressRefused},
		{Policy{Allow: prefixes("127.0.0.1/32")}, "localhost", reason.Accepted},
		{Policy{Proxy: "http://proxy.example"}, "1.1.1.1", reason.Accepted},
		{Policy{Proxy: "http://proxy.example"}, "10.0.0.7", reason.AddressRefused},
	} {
		err := c.policy.CheckHost(t.Context(), c.host)
		if code, _ := reason.CodeOf(err); code != c.want || (err == nil) != (c.want == reason.Accepted) {
			t.Errorf("%s with %+v: got %v, want %v", c.host, c.policy, err, c.want)
		}
	}
}
