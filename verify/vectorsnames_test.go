package verify_test

import (
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"fmt"
	"math/big"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/ocsp"
	"github.com/quorate-pki/quorate/verify"
)

// The ids of the operator that publishes the certificate of withPrivateNames, and of another one.
var ownOperator, otherOperator = ledger.OrgID{1}, ledger.OrgID{2}

// reportedNames is what every verifier reports about that certificate: its owner, its endorsed names, its private
// names and its mark.
const reportedNames = "01000000000000000000000000000000 www.op-one.example,db.corp.internal " +
	"nas,db.internal,*.home.arpa,10.0.0.7,fd00::7 true"

// withPrivateNames returns a copy of the world in which an operator certificate replaces a device's publication.
func (w *world) withPrivateNames(serial string) (_ *world, der []byte, issuer *ledgertest.Authority) {
	issuer = w.c.Authority("op-one/ca")
	der = issuer.Sign(&x509.Certificate{
		SerialNumber: big.NewInt(1),
		Subject:      pkix.Name{CommonName: "nas"},
		NotBefore:    ledgertest.Start,
		NotAfter:     ledgertest.Start.Add(24 * time.Hour),
		KeyUsage:     x509.KeyUsageDigitalSignature,
		DNSNames:     []string{"nas", "WWW.op-one.example", "DB.internal", "db.corp.internal", "*.home.arpa"},
		IPAddresses:  []net.IP{net.ParseIP("10.0.0.7"), net.ParseIP("fd00::7")},
	}, w.c.Key("device/"+serial).Public())
	op := testkit.Must(ledger.ParseEntry(w.entries[w.indexOf[serial]])).Op
	op.Body = ledger.EncodeBody(ledger.OpIssue, ledger.Issue{CA: ledger.Sum(issuer.DER), Certificate: der})
	op.Effects.Owner, op.Effects.Profile, op.Effects.Device = &ownOperator, ledger.OperatorProfile, nil
	op.Effects.PrivateNames, op.Effects.ChallengeOnly = []string{"nas", "db.internal", "*.home.arpa"}, true
	return w.with(map[uint64][]byte{w.indexOf[serial]: op.Encode()}), der, issuer
}

// A hostCase says whether the certificate of withPrivateNames matches a host, for a verifier that names an operator.
type hostCase struct {
	host     string
	operator ledger.OrgID
	want     string
}

func hostCases() []hostCase {
	const good, refused = "good", "peer-name"
	var nobody ledger.OrgID
	cases := []hostCase{
		{"www.op-one.example", nobody, good},
		{"Www.Op-One.example.", nobody, good},
		{"db.corp.internal", nobody, good}, // It lies in a namespace.
		{"www.op-one.example", ownOperator, good},
		{"www.op-one.example", otherOperator, refused},
		{"printer", ownOperator, refused},
		{"home.arpa", ownOperator, refused},
		{".home.arpa", ownOperator, refused},
		{"a.b.home.arpa", ownOperator, refused},
		{"10.0.0.8", ownOperator, refused},
	}
	for _, host := range []string{"nas", "db.internal", "tv.home.arpa", "10.0.0.7", "fd00:0::7"} {
		cases = append(cases,
			hostCase{host, nobody, refused}, hostCase{host, otherOperator, refused}, hostCase{host, ownOperator, good})
	}
	return cases
}

// hosts adds the vectors that match a host.
func (s *suite) hosts() {
	w, der, _ := s.four.withPrivateNames("ACME-A")
	index := w.indexOf["ACME-A"]
	receipt, status := w.receiptOf(index, w.size(), der).file(), w.statusOf(index, w.size(), 0).file()
	s.add("names: no host", "good", func(v *vector) { v.Cert, v.Receipt, v.Status = der, receipt, status })
	for _, c := range hostCases() {
		s.add(fmt.Sprintf("names: %s of operator %d", c.host, c.operator[0]), c.want, func(v *vector) {
			v.Cert, v.Receipt, v.Status, v.Host = der, receipt, status, c.host
			if !c.operator.IsZero() {
				v.Operator = c.operator.String()
			}
		})
	}
	s.add("names: of a device", "good", func(v *vector) { v.Host = "acme-a.acme-cells.example" })
	s.add("names: of another device", "peer-name", func(v *vector) { v.Host = "acme-b.acme-cells.example" })
}

func TestPeersMatchPrivateNamesOnlyWithTheOperator(t *testing.T) {
	w := newTLSWorld(t)
	var issuer *ledgertest.Authority
	var der []byte
	w.world, der, issuer = w.withPrivateNames("ACME-1")
	w.certs["ACME-1"] = der
	server := w.withStaple("ACME-1",
		answerBy(t, w.c.Key("ca-a/responder"), der, issuer.DER, ocsp.Good, w.proofs("ACME-1")))
	server.Certificate = append(server.Certificate, issuer.DER)
	for _, c := range hostCases() {
		p := w.peers()
		p.Name, p.Operator = c.host, c.operator
		p.Admit = func(peer *verify.Peer) error {
			if got := formatNames(peer.Names); got != reportedNames {
				t.Errorf("the peer's names are %s", got)
			}
			return nil
		}
		_, err := handshake(t, &tls.Config{Certificates: []tls.Certificate{server}},
			testkit.Must(p.Client(&tls.Config{})))
		if slug(err) != c.want {
			t.Errorf("%+v: %v", c, err)
		}
	}
}

func formatNames(n verify.Names) string {
	return fmt.Sprint(n.Owner, " ", strings.Join(n.Endorsed, ","), " ", strings.Join(n.Private, ","), " ",
		n.ChallengeOnly)
}
