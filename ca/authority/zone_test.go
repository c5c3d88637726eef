package authority_test

import (
	"bytes"
	"strings"
	"testing"

	"github.com/quorate-pki/quorate/ca/authority"
	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/reason"
)

func TestZone(t *testing.T) {
	a := testkit.Must(authority.New(newConfig(profile.P256)))
	req := request(authority.SmallCell, newKey(profile.P256))
	for _, zone := range []string{"", "cn", "cn/beijing/site-7", strings.Repeat("a", 127)} {
		req.Inventory = map[string]string{authority.AttributeZone: zone}
		cert := testkit.Must(a.Sign(req))
		parsed := testkit.Must(profile.ParseOperator(cert.Raw))
		testkit.Must(profile.CheckOperator(parsed, uint64(now.UnixMilli())))
		if parsed.Zone() != zone || authority.ZoneOf(cert) != zone {
			t.Errorf("got the zones %q and %q, want %q", parsed.Zone(), authority.ZoneOf(cert), zone)
		}
	}
	for _, zone := range []string{
		"/cn", "cn/", "cn//beijing", "CN", "cn/../de", "op-two:cn", strings.Repeat("a", 128),
	} {
		req.Inventory = map[string]string{authority.AttributeZone: zone}
		_, err := a.Sign(req)
		wantCode(t, zone, err, reason.NameNotAllowed)
	}

	// The ledger refuses a malformed zone from any other CA software.
	req.Inventory = map[string]string{authority.AttributeZone: "cn/beijing"}
	der := testkit.Must(a.Sign(req)).Raw
	for _, value := range []string{"\x0c\x0acn//eijing", "\x16\x0acn/beijing", "\x0c\x09cn/beijing"} {
		malformed := testkit.Must(profile.ParseOperator(bytes.Replace(der, profile.EncodeZone("cn/beijing"),
			[]byte(value), 1)))
		_, err := profile.CheckOperator(malformed, uint64(now.UnixMilli()))
		wantCode(t, value, err, reason.ExtensionForm)
	}
}
