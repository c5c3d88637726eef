package gate_test

import (
	"strings"
	"testing"

	"github.com/quorate-pki/quorate/daemon"
	"github.com/quorate-pki/quorate/slicing/gate"
)

func TestFile(t *testing.T) {
	const good = `{"nodes": ["http://node"], "policy": "policy", "state": "slices", "plmns": ["001-02"],
		"tls": {"certificate": "sepp.pem", "key": "sepp.key"},
		"listen": ":443", "upstream": "http://sepp:7777", "outbound": "127.0.0.1:7778", "partners": {"001-01": {"address": "partner:443"}}}`
	var file gate.File
	if err := daemon.ParseConfig([]byte(good), t.TempDir(), &file); err != nil {
		t.Fatal(err)
	}
	err := file.CheckFiles()
	if err == nil || !strings.Contains(err.Error(), "sepp.pem") || !strings.Contains(err.Error(), file.Path("policy")) {
		t.Errorf("without the certificate and the policy: got %v", err)
	}
	for _, c := range []struct{ old, new, want string }{
		{`"state": "slices",`, ``, "are required"},
		{`"001-02"`, `"1-2"`, "plmns: "},
		{`"listen": ":443",`, ``, "give listen with upstream"},
		{`":443"`, `"443"`, "listen: "},
		{`http://sepp`, `ftp://sepp`, "upstream: "},
		{`partner:443`, `partner`, "partners: 001-01: "},
		{`"address"`, `"address_n32f"`, "partners: 001-01: "},
		{`"address"`, `"observe": true, "observe_ca": "missing.pem", "address"`, "observe_ca: "},
		{`"001-01"`, `"1-1"`, "is not a PLMN"},
		{`"listen"`, `"upstream_n32f": "sepp", "listen"`, "upstream_n32f: "},
		{`"listen"`, `"nrf": "nrf", "listen"`, "nrf: "},
		{`"listen"`, `"max_age": "0s", "listen"`, "max_age is"},
		{`"listen"`, `"inside_ca": "missing.pem", "listen"`, "inside_ca: "},
		{`"listen"`, `"trusted_proxies": {"10.0.0.1": "x-forwarded-for"}, "listen"`, "must use proxy-protocol"},
	} {
		err := daemon.ParseConfig([]byte(strings.Replace(good, c.old, c.new, 1)), t.TempDir(), new(gate.File))
		if err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%+v: got %v", c, err)
		}
	}
}
