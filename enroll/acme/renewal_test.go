package acme_test

import (
	"crypto/x509"
	"testing"

	"github.com/mholt/acmez/v3"
	zacme "github.com/mholt/acmez/v3/acme"

	"github.com/quorate-pki/quorate/enroll/enrolltest"
	"github.com/quorate-pki/quorate/internal/testkit"
)

// The steps of a renewal. A client can be interrupted after each.
const (
	beforeOrder = iota
	afterOrder
	afterChallenge
	afterFinalize
)

// TestRenewalAfterAnything interrupts a renewal by acmez after each step, and then renews the same certificate again.
// Each of the two renewals is by the certificate's own account or by another. The test uses the single steps of acmez,
// because its ObtainCertificate would hide a refusal by repeating the order without "replaces".
func TestRenewalAfterAnything(t *testing.T) {
	s, ctx := newService(t), t.Context()
	c, own := s.acmez()
	_, another := s.acmez()
	c.ChallengeSolvers = map[string]acmez.Solver{"http-01": solver{s}}
	for last := beforeOrder; last <= afterFinalize; last++ {
		for _, interrupted := range []zacme.Account{own, another} {
			for _, renewing := range []zacme.Account{own, another} {
				t.Logf("%s stops at step %d, and %s renews", interrupted.Location, last, renewing.Location)
				chains := testkit.Must(c.ObtainCertificateForSANs(ctx, own, enrolltest.NewKey(t), []string{www}))
				old := s.verify(chains[0].ChainPEM)
				s.renew(c, interrupted, old, last)
				order := s.renew(c, renewing, old, afterFinalize)
				s.verify(testkit.Must(c.GetCertificateChain(ctx, renewing, order.Certificate))[0].ChainPEM)
				if s.ca.Record(old).Revoked {
					t.Fatal("a renewal has revoked the old certificate")
				}
			}
		}
	}
}

// renew takes the steps of a renewal up to the given one.
func (s *service) renew(c *acmez.Client, account zacme.Account, old *x509.Certificate, last int) zacme.Order {
	if last == beforeOrder {
		return zacme.Order{}
	}
	ctx := s.t.Context()
	order, err := c.NewOrder(ctx, account, zacme.Order{
		Identifiers: []zacme.Identifier{{Type: "dns", Value: www}},
		Replaces:    testkit.Must(zacme.ARIUniqueIdentifier(old)),
	})
	testkit.Check(s.t, err)
	if order.Status != "pending" {
		s.t.Fatalf("the order is %s without a challenge", order.Status)
	}
	if last == afterOrder {
		return order
	}
	authorization := testkit.Must(c.GetAuthorization(ctx, account, order.Authorizations[0]))
	challenge := authorization.Challenges[0]
	testkit.Check(s.t, solver{s}.Present(ctx, challenge))
	testkit.Must(c.InitiateChallenge(ctx, account, challenge))
	testkit.Must(c.PollAuthorization(ctx, account, authorization))
	if last == afterChallenge {
		return order
	}
	return testkit.Must(c.FinalizeOrder(ctx, account, order, newCSR(enrolltest.NewKey(s.t), www)))
}
