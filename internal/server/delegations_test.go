package server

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

// hand gives the node a responder certificate over the network.
func (c *operatorCA) hand(serial int64, life time.Duration) error {
	return c.store(c.dir, c.own, c.parse(c.issue(serial, c.cfg.Keys.Responder.Public(), life, "OCSP")))
}

// TestDelegationsLast: what a CA gave over the network is in use at once, after each hourly look and after a restart,
// until it ends; of that and what the configuration names, what ends later counts.
func TestDelegationsLast(t *testing.T) {
	c := newOperatorCA(t)
	c.start()
	c.demand(true)
	if err := c.hand(3, 48*time.Hour); err != nil {
		t.Fatal(err)
	}
	c.demand(false)
	if code, _ := reason.CodeOf(c.hand(4, 47*time.Hour)); code != reason.DelegationEndsSooner {
		t.Errorf("what ends sooner: %v", code)
	}
	c.time = c.time.Add(2 * time.Hour)
	c.demand(false) // looked at
	c.start()
	c.demand(false)
	c.give(5, 20*time.Hour) // by the configuration's file, and for a shorter time
	c.time = c.time.Add(40 * time.Hour)
	c.demand(false)
	c.give(6, 100*time.Hour)
	c.time = c.time.Add(20 * time.Hour)
	c.demand(false)
	if code, _ := reason.CodeOf(c.hand(7, 48*time.Hour)); code != reason.DelegationEndsSooner {
		t.Errorf("what ends before that of the file: %v", code)
	}
	c.time = c.time.Add(100 * time.Hour)
	c.demand(true)
	if err := c.hand(8, 48*time.Hour); err != nil {
		t.Fatal(err)
	}
	c.demand(false)
}

// TestDelegationsTold: /metrics says when what a CA gave ends, also where nobody asks by OCSP, and for two weeks that
// it has ended. What the member makes itself is renewed by then.
func TestDelegationsTold(t *testing.T) {
	c := newOperatorCA(t)
	c.cfg.ocsp.Issuers = nil // the configuration names no CA
	c.start()
	told := func(after time.Duration, want string) {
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
			t.Errorf("at %v the CA's ends in %s s, want %s, and the member's own in %v", c.time, got, want, own)
		}
	}
	told(0, "nothing")
	if err := c.hand(3, 48*time.Hour); err != nil {
		t.Fatal(err)
	}
	told(0, "172800")
	told(47*time.Hour, "3600")
	told(3*time.Hour, "-7200")
	told(13*24*time.Hour, "-1.1304e+06")
	told(24*time.Hour, "nothing")
}

// TestDelegationsPassedOver: a damaged file, and one over a key that the member had before, keep no node from starting.
func TestDelegationsPassedOver(t *testing.T) {
	c := newOperatorCA(t)
	c.start()
	if err := c.hand(3, 48*time.Hour); err != nil {
		t.Fatal(err)
	}
	before := c.cfg.Keys.Responder
	next, err := ca.GenerateKey(profile.P256, rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	c.startBy(next)
	c.demand(true)
	c.startBy(before)
	c.demand(false)
	c.write(layout.DelegationOf(c.own), []byte("rubbish"))
	c.start()
	c.demand(true)
	if err := c.hand(4, time.Hour); err != nil {
		t.Fatal(err)
	}
	c.demand(false)
}
