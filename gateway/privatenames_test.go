package gateway_test

import (
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/daemon"
	"github.com/quorate-pki/quorate/gateway"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/programs/devnet/operators/operatorstest"
)

// publishName has an operator's CA sign a certificate for one name, and publishes it.
func publishName(t *testing.T, n *operatorstest.Net, operator, name string, extensions ...pkix.Extension) []byte {
	t.Helper()
	issuer := map[string]operatorstest.Operator{"op-one": n.OpOne, "op-two": n.OpTwo}[operator].Env.Issuer.Chain()[0]
	der := testkit.Must(x509.CreateCertificate(rand.Reader, &x509.Certificate{
		Subject:         pkix.Name{CommonName: name},
		DNSNames:        []string{name},
		NotBefore:       time.Now().Add(-time.Minute),
		NotAfter:        time.Now().Add(24 * time.Hour),
		KeyUsage:        x509.KeyUsageDigitalSignature,
		ExtraExtensions: extensions,
	}, issuer, testkit.Must(ca.GenerateKey(profile.P256, rand.Reader)).Public(),
		testkit.Must(ca.ReadSigner(filepath.Join(n.Dir, "services", operator, "state", "ca.key")))))
	publisher := &client.Operator{
		Client: n.Client, Signer: n.Signer(t, operator, "service.key"), CA: ledger.Sum(issuer.Raw), Now: time.Now,
	}
	o := testkit.Must(publisher.Issue(t.Context(), []client.Issuance{{Certificate: der, Evidence: ledger.Hash{1}}}))[0]
	if o.Found == nil {
		t.Fatalf("%s was not published: %v, %v", name, o.Code, o.Err)
	}
	return der
}

func TestTwoOperatorsWithOnePrivateName(t *testing.T) {
	testtier.Slow(t)
	n := operatorstest.Start(t, 1)
	mark := pkix.Extension{
		Id: asn1.ObjectIdentifier{1, 3, 6, 1, 4, 1, 32473, 1, 3}, Value: []byte(profile.ChallengeOnlyValue),
	}
	const org, refused = "200 did:quorate:quorate.example:org:", "403 peer-not-allowed"
	cases := []struct {
		der  []byte
		want string
	}{
		{publishName(t, n, "op-one", "nas"), org + "op-one"},
		{publishName(t, n, "op-two", "nas"), refused},
		{publishName(t, n, "op-two", "www.op-two.example"), org + "op-two"},
		{publishName(t, n, "op-one", "www.op-one.example", mark), refused},
		{publishName(t, n, "op-two", "tv.local", mark), org + "op-two#challenge-only"},
	}
	for _, light := range []bool{false, true} {
		g := start(t, &gateway.Config{
			Settings: daemon.Settings{Dir: t.TempDir()},
			Nodes:    n.Nodes, Policy: n.Policy, State: "state", MaxAge: "1h", Light: light,
			Rules: gateway.Rules{
				{Profiles: []string{"operator"}},
				{Holders: []string{"op-one"}},
				{Profiles: []string{"challenge-only"}, Holders: []string{"op-two"}},
			},
			ForwardAuth: &gateway.ForwardAuthConfig{Listen: "127.0.0.1:0", Format: "caddy"},
		})
		for _, c := range cases {
			testkit.Eventually(t, "the answer is "+c.want, func() bool {
				return strings.TrimSpace(g.ask(c.der)) == c.want
			})
		}
		g.stop()
	}
}
