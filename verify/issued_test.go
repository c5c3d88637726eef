package verify_test

import (
	"crypto/tls"
	"testing"

	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ocsp"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify"
)

// issuedWorld returns a log with two devices whose certificates a registered CA issued.
func issuedWorld(t *testing.T) (*tlsWorld, *ledgertest.Authority) {
	w := worldOf(t, ledgertest.Bootstrap(7, 4), 4)
	a := w.c.Authority("acme-ca")
	orgs := ledgertest.Registered(w.store.Records(record.KindOrg, nil), func(o *record.Org) string { return o.Name })
	names := ledgertest.Registered(w.store.Records(record.KindNamespace, nil), func(n *record.GrantedNamespace) string {
		return n.Value
	})
	w.block("acme-cells/admin-1 acme-cells/admin-2",
		w.c.Register(a, "acme-ca", orgs["acme-cells"], names["ACME-"], names["acme-cells.example"]))
	for i, serial := range []string{"ACME-1", "ACME-2"} {
		w.certs[serial] = w.c.Issue(a, int64(100+i), serial, "acme-cells.example", "device/"+serial)
		w.indexOf[serial] = w.block("device/"+serial, a.PublishBy(w.certs[serial]))
	}
	return &tlsWorld{w, t}, a
}

// TestOCSPAnswerForIssuedCertificate checks that the answer can be parsed only with the certificate of the issuing CA.
func TestOCSPAnswerForIssuedCertificate(t *testing.T) {
	w, a := issuedWorld(t)
	der, key := w.certs["ACME-1"], w.c.Key("ca-a/responder")
	raw := answerBy(t, key, der, a.DER, ocsp.Good, w.proofs("ACME-1"))
	got, err := verify.ParseOCSP(raw, der, a.DER)
	testkit.Check(t, err)
	if m, err := got.Signer(w.c.Set); err != nil || m.Name != "ca-a" || got.Reported != verify.OCSPGood {
		t.Errorf("%v says %v (%v)", m, got.Reported, err)
	}
	if pub, err := verify.Receipt(w.c.Policy(), got.Receipt, der); err != nil || pub.LogIndex != w.indexOf["ACME-1"] {
		t.Errorf("%+v (%v)", pub, err)
	}
	other := w.c.Authority("other-ca")
	for what, x := range map[string]struct {
		raw, der, issuer []byte
		want             reason.Code
	}{
		"without the CA certificate":                  {raw, der, nil, reason.BadCertificateFile},
		"with another CA's certificate":               {raw, der, other.DER, reason.BadCertificateFile},
		"with the device's certificate as the issuer": {raw, der, der, reason.BadCertificateFile},
		"of another device":                           {raw, w.certs["ACME-2"], a.DER, reason.BadOCSPAnswer},
		"requested by the device's key": {answer(t, key, der, ocsp.Good, verify.Evidence{}), der, a.DER,
			reason.BadOCSPAnswer},
	} {
		if _, err := verify.ParseOCSP(x.raw, x.der, x.issuer); code(err) != x.want {
			t.Errorf("%s: %v", what, err)
		}
	}
}

// TestPeersWithIssuedCertificates checks that peers with certificates from a registered CA accept each other's staples.
// Each sends the CA's certificate after its own.
func TestPeersWithIssuedCertificates(t *testing.T) {
	w, a := issuedWorld(t)
	key := w.c.Key("ca-a/responder")
	withStaple := func(serial string, state ocsp.State, chain ...[]byte) tls.Certificate {
		c := w.withStaple(serial, answerBy(t, key, w.certs[serial], a.DER, state, w.proofs(serial)))
		c.Certificate = append(c.Certificate, chain...)
		return c
	}
	for _, x := range []struct {
		name, want string
		peer       tls.Certificate
	}{
		{"with its CA's certificate", "good", withStaple("ACME-2", ocsp.Good, a.DER)},
		{"alone", "bad-certificate-file", withStaple("ACME-2", ocsp.Good)},
		{"with another CA's certificate", "bad-certificate-file",
			withStaple("ACME-2", ocsp.Good, w.c.Authority("other-ca").DER)},
		{"with two CA certificates", "peer-certificate", withStaple("ACME-2", ocsp.Good, a.DER, a.DER)},
	} {
		peers := w.peers()
		server, err := peers.Server(&tls.Config{
			Certificates: []tls.Certificate{withStaple("ACME-1", ocsp.Good, a.DER)},
		})
		testkit.Check(t, err)
		client, err := w.peers().Client(&tls.Config{
			Certificates: []tls.Certificate{x.peer},
			ServerName:   "acme-1.acme-cells.example",
		})
		testkit.Check(t, err)
		if s, _ := handshake(t, server, client); slug(s) != x.want {
			t.Errorf("%s: %v", x.name, s)
		}
	}
}
