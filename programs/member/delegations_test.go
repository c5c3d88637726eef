package member

import (
	"crypto/rand"
	"strconv"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/ledger/layout"
	"github.com/quorate-pki/quorate/reason"
)

// submit passes a responder certificate to the node as if it came over the network.
func (c *operatorCA) submit(serial int64, lifetime time.Duration) error {
	return c.store(c.own, c.parse(c.issue(serial, c.cfg.Keys.Responder.Public(), lifetime, "OCSP")))
}

// TestDelegationsPersist checks that a delegation from the network takes effect at once, and survives reloads and
// restarts until it expires. If the configuration names one too, the later expiry wins.
func TestDelegationsPersist(t *testing.T) {
	c := newOperatorCA(t)
	c.start()
	c.expect(true)
	if err := c.submit(3, 48*time.Hour); err != nil {
		t.Fatal(err)
	}
	c.expect(false)
	if code, _ := reason.CodeOf(c.submit(4, 47*time.Hour)); code != reason.DelegationEndsSooner {
		t.Errorf("a delegation that expires sooner: %v", code)
	}
	c.time = c.time.Add(2 * time.Hour)
	c.expect(false) // after the hourly reload
	c.start()
	c.expect(false)
	c.delegate(5, 20*time.Hour) // through the configured file, with an earlier expiry
	c.time = c.time.Add(40 * time.Hour)
	c.expect(false)
	c.delegate(6, 100*time.Hour)
	c.time = c.time.Add(20 * time.Hour)
	c.expect(false)
	if code, _ := reason.CodeOf(c.submit(7, 48*time.Hour)); code != reason.DelegationEndsSooner {
		t.Errorf("a delegation that expires before the configured one: %v", code)
	}
	c.time = c.time.Add(100 * time.Hour)
	c.expect(true)
	if err := c.submit(8, 48*time.Hour); err != nil {
		t.Fatal(err)
	}
	c.expect(false)
}

// TestDelegationExpiryMetrics checks that the metrics report when a delegation expires, even without OCSP traffic, and
// for two weeks afterwards. The member's own certificate is renewed meanwhile.
func TestDelegationExpiryMetrics(t *testing.T) {
	c := newOperatorCA(t)
	c.cfg.ocsp.Issuers = nil // the configuration names no CA
	c.start()
	reported := func(after time.Duration, want string) {
		t.Helper()
		c.time = c.time.Add(after)
		got, own := "nothing", 0.0
		for _, e := range c.responder.expiries() {
			switch left := e.At.Sub(c.time).Seconds(); e.Name {
			case "CN=Operator CA":
				got = strconv.FormatFloat(left, 'g', -1, 64)
			case "CN=ca-a OCSP responder":
				own = left
			}
		}
		if got != want || own < 3*24*3600 {
			t.Errorf("at %v, the delegation expires in %s s, want %s; the member's own certificate in %v",
				c.time, got, want, own)
		}
	}
	reported(0, "nothing")
	if err := c.submit(3, 48*time.Hour); err != nil {
		t.Fatal(err)
	}
	reported(0, "172800")
	reported(47*time.Hour, "3600")
	reported(3*time.Hour, "-7200")
	reported(13*24*time.Hour, "-1.1304e+06")
	reported(24*time.Hour, "nothing")
}

// TestInvalidDelegationsAreIgnored checks that a node starts despite a damaged delegation, or one for its previous key.
func TestInvalidDelegationsAreIgnored(t *testing.T) {
	c := newOperatorCA(t)
	c.start()
	if err := c.submit(3, 48*time.Hour); err != nil {
		t.Fatal(err)
	}
	before := c.cfg.Keys.Responder
	next, err := ca.GenerateKey(profile.P256, rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	c.restartWith(next)
	c.expect(true)
	c.restartWith(before)
	c.expect(false)
	c.write(layout.DelegationOf(c.own), []byte("rubbish"))
	c.start()
	c.expect(true)
	if err := c.submit(4, time.Hour); err != nil {
		t.Fatal(err)
	}
	c.expect(false)
}
