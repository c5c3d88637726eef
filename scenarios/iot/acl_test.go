package iot

import (
	"crypto/tls"
	"crypto/x509"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/scenarios"
	"github.com/quorate-pki/quorate/scenarios/scenariotest"
)

func TestACLOmitsUnsafeNames(t *testing.T) {
	scenariotest.Play(t, func(s *scenarios.Stage) {
		authority, other, pool := issue(s, nil, "CA"), issue(s, nil, "CA"), x509.NewCertPool()
		pool.AddCert(authority.Leaf)
		named := func(issuer *tls.Certificate, name string) []byte { return issue(s, issuer, name).Leaf.Raw }
		good := member{Home: "h", Certificate: named(&authority, "camera")}
		empty := newACL(nil, "bridge", pool, time.Now())
		s.Equal("admitted devices", newACL([]member{good}, "bridge", pool, time.Now()).devices, 1)
		for name, m := range map[string]member{
			"another CA":        {Home: "h", Certificate: named(&other, "camera")},
			"the bridge's name": {Home: "h", Certificate: named(&authority, "bridge")},
			"no name":           {Home: "h", Certificate: named(&authority, "")},
			"a wildcard":        {Home: "h", Certificate: named(&authority, "+")},
			"a second line":     {Home: "h", Certificate: named(&authority, "x\ntopic #")},
			"a wildcard home":   {Home: "+", Certificate: good.Certificate},
			"no certificate":    {Home: "h"},
		} {
			list := newACL([]member{m}, "bridge", pool, time.Now())
			if len(list.omitted) != 1 || string(list.text) != string(empty.text) {
				t.Errorf("%s: the list is\n%s", name, list.text)
			}
		}
	})
}

func FuzzParseCall(f *testing.F) {
	signed := &ledger.Signed{
		Submitter:  "op-one",
		Expires:    1,
		Signatures: []ledger.CallSignature{{SPKI: []byte{1}, Signature: []byte{2}}},
	}
	f.Add((&ledger.CallFile{Call: ledger.Call{Contract: "rooms", Command: "pass", Signed: signed}}).Format())
	f.Fuzz(func(t *testing.T, payload []byte) {
		call, err := parseCall(payload, ledger.Hash{})
		_, coded := reason.CodeOf(err)
		if err != nil && !coded || err == nil && call == nil || call != nil && call.Signed == nil {
			t.Errorf("got %+v, %v", call, err)
		}
	})
}
