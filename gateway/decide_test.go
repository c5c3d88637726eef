package gateway

import (
	"encoding/base64"
	"encoding/pem"
	"fmt"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/client/mirror"
	"github.com/quorate-pki/quorate/daemon"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/reason"
)

var noon = time.Date(2030, 1, 1, 12, 0, 0, 0, time.UTC)

// cell returns a good certificate of a small cell that op-one holds, with a change.
func cell(change func(*mirror.Certificate)) *mirror.Certificate {
	c := &mirror.Certificate{Status: ledger.Good, Profiles: []string{"small-cell"}, Vendor: "acme", Holder: "op-one",
		NotBefore: noon.Add(-time.Hour), NotAfter: noon.Add(time.Hour)}
	if change != nil {
		change(c)
	}
	return c
}

func codeOf(refusal *reason.Error) reason.Code {
	if refusal == nil {
		return reason.Accepted
	}
	return refusal.Code
}

func TestDecide(t *testing.T) {
	type cert = mirror.Certificate
	rules := Rules{{Profiles: []string{"small-cell"}, Holders: []string{"op-one"}}, {Vendors: []string{"bolt"}}}
	for name, tc := range map[string]struct {
		cert *cert
		want reason.Code
	}{
		"good":        {cell(nil), reason.Accepted},
		"activated":   {cell(func(c *cert) { c.Activation = ledger.Good }), reason.Accepted},
		"unpublished": {nil, reason.PeerNotPublished},
		"revoked":     {cell(func(c *cert) { c.Status = ledger.Revoked }), reason.PeerRevoked},
		"suspended":   {cell(func(c *cert) { c.Status = ledger.Suspended }), reason.PeerSuspended},
		"expired": {cell(func(c *cert) { c.NotAfter = noon.Add(-time.Second) }),
			reason.PeerOutsideValidity},
		"not yet valid": {cell(func(c *cert) { c.NotBefore = noon.Add(time.Second) }),
			reason.PeerOutsideValidity},
		"other holder":  {cell(func(c *cert) { c.Holder = "op-two" }), reason.PeerNotAllowed},
		"other profile": {cell(func(c *cert) { c.Profiles = []string{"iot"} }), reason.PeerNotAllowed},
		"deactivated":   {cell(func(c *cert) { c.Activation = ledger.Suspended }), reason.PeerDeactivated},
		"rule without a holder": {cell(func(c *cert) { c.Vendor, c.Activation = "bolt", ledger.Revoked }),
			reason.Accepted},
	} {
		if got := codeOf(rules.Decide(tc.cert, noon)); got != tc.want {
			t.Errorf("%s: got %s, want %s", name, got, tc.want)
		}
	}
	if Rules(nil).Decide(cell(nil), noon) == nil {
		t.Error("a certificate was admitted without a rule")
	}
}

func TestZones(t *testing.T) {
	rules := Rules{{Zones: []string{"op-one:cn/beijing", "op-two:de"}}}
	for claim, admitted := range map[string]bool{
		"op-one:cn/beijing":         true,
		"op-one:cn/beijing/haidian": true,
		"op-two:de/berlin":          true,
		"op-one:cn/beijing2":        false,
		"op-one:cn":                 false,
		"op-one:":                   false,
		"op-two:cn/beijing":         false,
		"op-one:de":                 false,
		":":                         false,
	} {
		c := cell(func(c *mirror.Certificate) { c.Operator, c.Zone, _ = strings.Cut(claim, ":") })
		if refusal := rules.Decide(c, noon); (refusal == nil) != admitted {
			t.Errorf("%s: got the refusal %v", claim, refusal)
		}
	}
	for _, entry := range []string{"cn/beijing", ":cn", "op-one:", "op-one:cn/", "op-one:CN"} {
		if (Rules{{Zones: []string{entry}}}).Check() == nil {
			t.Errorf("a rule with the zone %q was accepted", entry)
		}
	}
}

// system returns a good certificate for an operator's own names.
func system(operator string, challengeOnly bool, privateNames ...string) *mirror.Certificate {
	return cell(func(c *mirror.Certificate) {
		c.Vendor, c.Operator, c.Holder, c.Profiles = "", operator, operator, []string{mirror.OperatorProfile}
		if c.PrivateNames, c.ChallengeOnly = privateNames, challengeOnly; challengeOnly {
			c.Profiles = []string{mirror.ChallengeOnlyProfile}
		}
	})
}

func TestPrivateNamesAndTheMark(t *testing.T) {
	ours, operator, marked := []string{"op-one"}, []string{"operator"}, []string{"challenge-only"}
	certs := map[string]*mirror.Certificate{
		"endorsed": system("op-one", false), "private": system("op-one", false, "nas"),
		"marked": system("op-one", true), "rival": system("op-two", false, "nas"), "stranger": system("op-two", true),
	}
	for _, c := range []struct {
		rule   Rule
		admits string
	}{
		{Rule{Profiles: operator}, "endorsed"},
		{Rule{Holders: ours}, "endorsed private"},
		{Rule{Profiles: operator, Holders: ours}, "endorsed private"},
		{Rule{Profiles: marked, Holders: ours}, "marked"},
	} {
		rules := Rules{c.rule}
		if err := rules.Check(); err != nil {
			t.Error(err)
		}
		for name, cert := range certs {
			if refusal := rules.Decide(cert, noon); (refusal == nil) != strings.Contains(c.admits, name) {
				t.Errorf("%+v, %s: got the refusal %v", c.rule, name, refusal)
			}
		}
	}
	if (Rules{{Profiles: marked}}).Check() == nil {
		t.Error("a rule admits the challenges of every operator")
	}
	// VICI does not say which certificate a peer used, so a refused one with the same identity ends the SA.
	for _, name := range []string{"marked", "rival"} {
		both := []*mirror.Certificate{certs["private"], certs[name]}
		if (Rules{{Holders: ours}}).decideSA(ikeSA{}, both, flush{}, noon) == nil {
			t.Errorf("%s passes for one of the operator's systems", name)
		}
	}
}

// flushAt returns a flush some time before noon, in a log that grows by one entry each second.
func flushAt(ago time.Duration) flush {
	at := noon.Add(-ago)
	return flush{size: uint64(at.Unix()), time: at}
}

func TestDecideSA(t *testing.T) {
	type certs = []*mirror.Certificate
	rules, good := Rules{{Holders: []string{"op-one"}}}, cell(nil)
	revoked := func(ago time.Duration) *mirror.Certificate {
		return cell(func(c *mirror.Certificate) {
			c.Status, c.Since, c.Cause = ledger.Revoked, noon.Add(-ago), flushAt(ago).size
		})
	}
	expired := cell(func(c *mirror.Certificate) { c.NotAfter = noon.Add(-time.Second) })
	rival := cell(func(c *mirror.Certificate) { c.Serial, c.Holder, c.Operator = "OTHER", "op-two", "op-two" })
	for name, tc := range map[string]struct {
		age   time.Duration
		certs certs
		want  reason.Code
	}{
		"good":                           {time.Minute, certs{good}, reason.Accepted},
		"unknown":                        {time.Minute, nil, reason.PeerNotPublished},
		"unknown and new":                {0, nil, reason.PeerNotPublished},
		"revoked long ago":               {time.Second, certs{revoked(time.Hour)}, reason.PeerRevoked},
		"expired":                        {time.Minute, certs{expired}, reason.PeerOutsideValidity},
		"a rival has the same address":   {time.Minute, certs{good, rival}, reason.PeerNotAllowed},
		"expired and renewed":            {time.Minute, certs{good, expired}, reason.Accepted},
		"one of two revoked since":       {time.Minute, certs{good, revoked(time.Second)}, reason.PeerRevoked},
		"one of two revoked long before": {time.Minute, certs{revoked(time.Hour), good}, reason.Accepted},
		"reconnected just now":           {time.Second, certs{good, revoked(5 * time.Second)}, reason.Accepted},
		"reconnected while a CRL was old": {15 * time.Second, certs{good, revoked(20 * time.Second)},
			reason.PeerRevoked},
	} {
		if got := codeOf(rules.decideSA(ikeSA{after: flushAt(tc.age)}, tc.certs, flushAt(0), noon)); got != tc.want {
			t.Errorf("%s: got %s, want %s", name, got, tc.want)
		}
	}
}

func TestIdentitiesIgnoreCase(t *testing.T) {
	key := func(identity string) string { return string(nameKey(identity)) }
	if key("O=corp, CN=Cell") != key("O=CORP, CN=cell") || key("Cell.example") != key("cell.example") ||
		key("O=corp, CN=cell") == key("O=corp, CN=cell2") {
		t.Error("the gateway does not compare identities as strongSwan does")
	}
}

func TestConfigCheck(t *testing.T) {
	for want, change := range map[string]func(*Config){
		"":                        func(*Config) {},
		"with proxy_certificates": func(c *Config) { c.ForwardAuth.Listen = "0.0.0.0:8450" },
		"that your proxy sends":   func(c *Config) { c.ForwardAuth.Format = "" },
		"tls is required":         func(c *Config) { c.ForwardAuth.ProxyCertificates = "proxies.pem" },
		"does not verify it": func(c *Config) {
			c.TLS, c.TLSProxies = new(daemon.TLSFiles), []TLSProxyConfig{
				{Listen: ":8883", Backend: "192.0.2.1:8883", BackendTLS: true},
			}
		},
		"admits nobody":         func(c *Config) { c.Rules = nil },
		"would admit everybody": func(c *Config) { c.Rules = Rules{{}} },
		"unknown profile":       func(c *Config) { c.Rules = Rules{{Profiles: []string{"smallcell"}}} },
		"at least a minute":     func(c *Config) { c.MaxAge = "5s" },
		"nothing to do":         func(c *Config) { c.ForwardAuth = nil },
		"no effect on files":    func(c *Config) { c.ForwardAuth, c.Files = nil, &FilesConfig{} },
		"forwards anybody's requests": func(c *Config) {
			c.StrongSwan = &StrongSwanConfig{Socket: "s", Connections: []string{"c"}, StatusProxy: "0.0.0.0:8459"}
		},
		"crl_url": func(c *Config) {
			c.Files = &FilesConfig{CAs: []CAConfig{{Chain: "c"}}, Bundle: "b", CRLs: "r"}
		},
	} {
		c := &Config{
			Nodes: []string{"http://node"}, Policy: "p", State: "s", Operator: "op-one",
			Rules:       Rules{{Vendors: []string{"acme"}}},
			ForwardAuth: &ForwardAuthConfig{Listen: "[::1]:8450", Format: "nginx"},
		}
		change(c)
		if err := c.Check(); (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

// headerValues returns the value in which each kind of proxy sends a certificate.
func headerValues(der []byte) map[string]string {
	text, hash := base64.StdEncoding.EncodeToString(der), ledger.Sum(der)
	return map[string]string{
		"nginx":   url.PathEscape(string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}))),
		"caddy":   text,
		"traefik": text + ",QUJD",
		"envoy":   fmt.Sprintf(`By=spiffe://proxy.example;Hash=%x;Subject="CN=a,O=b";DNS=a.example`, hash[:]),
		"rfc9440": ":" + text + ":",
	}
}

func TestAmbiguousHeaders(t *testing.T) {
	own, victim := "Hash="+strings.Repeat("11", 32), "Hash="+strings.Repeat("22", 32)
	nginx := headerValues([]byte("ABC"))["nginx"]
	for format, values := range map[string][]string{
		"nginx":   {"", "QUJD", nginx + nginx, nginx + "%4"},
		"caddy":   {"", nginx, "QUJD,QUJD", "{http.request.tls.client.certificate_der_base64}"},
		"traefik": {"", ",QUJD"},
		"envoy": {"", "Hash=11", victim + "," + own, "DNS=a;" + victim + ";" + own, own + ";URI=x://a;" + victim,
			`Subject="CN=` + victim + `"`},
		"rfc9440": {"", ":", "::", "QUJD", ":QUJD", ":QUJD:, :QUJD:"},
	} {
		for _, value := range values {
			if _, ok := formats()[format].hash(value, nil); ok {
				t.Errorf("%s: %q was accepted", format, value)
			}
		}
	}
}

func FuzzFormats(f *testing.F) {
	for _, seed := range []string{
		"%", "%4", "%zz", "QUJD", "Hash=", "-----BEGIN%20CERTIFICATE-----%0A", strings.Repeat("\xfb\xff", 3000),
	} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, data string) {
		for name, format := range formats() {
			format.hash(data, nil)
			var der []byte
			value := headerValues([]byte(data))[name]
			hash, ok := format.hash(value, &der)
			if data != "" && (!ok || name != "envoy" && string(der) != data || hash != ledger.Sum([]byte(data))) {
				t.Errorf("%s: %q was not decoded", name, value)
			}
		}
	})
}

func TestConnectionGroups(t *testing.T) {
	var set connections
	first, second, third, other := new(connection), new(connection), new(connection), new(connection)
	if set.add("a", first, 2) != nil || set.add("b", other, 2) != nil || set.add("a", second, 2) != nil ||
		set.add("a", third, 2) != first {
		t.Error("the set did not give up exactly the oldest connection of the full group")
	}
	for _, c := range []*connection{first, second, third} {
		set.remove("a", c)
	}
	if all := set.all(); len(all) != 1 || all[0] != other || len(set.groups) != 1 {
		t.Errorf("the set keeps %v", set.groups)
	}
}
