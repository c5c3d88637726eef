package gateway

import (
	"strings"
	"testing"
	"time"

	"github.com/strongswan/govici/vici"

	"github.com/quorate-pki/quorate/client/mirror"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/ledger"
)

// TestSAHistory follows the one SA of a cell that has a good and a revoked certificate. The steps "before", "soon" and
// "later" are flushes, relative to the revocation. In the step "behind", the view still lacks it a minute later.
func TestSAHistory(t *testing.T) {
	type section = map[string]any
	revoked := cell(func(c *mirror.Certificate) { c.Status, c.Since, c.Cause = ledger.Revoked, noon, 10 })
	flushes := map[string]flush{
		"before": {size: 10, time: noon.Add(-time.Second)},
		"behind": {size: 10, time: noon.Add(time.Minute)},
		"soon":   {size: 11, time: noon.Add(time.Second)},
		"later":  {size: 11, time: noon.Add(2 * time.Minute)},
	}
	for steps, want := range map[string]string{
		"before up soon":                   "ends",
		"before up later rekey rekey list": "ends",
		"behind up later":                  "ends",
		"soon up soon list":                "stays",
		"soon up later":                    "ends",
		"later up rekey list later":        "stays",
		"later list":                       "ends",
		"later rekey":                      "ends",
		"later up missed-rekey list":       "ends",
		"later up restart list":            "ends",
		"before up down later":             "",
	} {
		history := newSAHistory()
		id, spi := 1, 1
		sa := func() section {
			return section{"uniqueid": id, "responder-spi": spi, "remote-id": "cell", "state": "ESTABLISHED"}
		}
		send := func(name string, content section) {
			history.apply(vici.Event{Name: name, Message: testkit.Must(vici.MarshalMessage(content))})
		}
		for step := range strings.FieldsSeq(steps) {
			switch step {
			case "up":
				send("ike-updown", section{"up": "yes", "cells": sa()})
			case "down":
				send("ike-updown", section{"cells": sa()})
			case "rekey":
				old := sa()
				id++
				send("ike-rekey", section{"cells": section{"old": old, "new": sa()}})
			case "missed-rekey":
				id++
			case "restart": // Another charon has given the same id to another SA.
				spi++
			case "list":
				testkit.Check(t, history.relist(func() error {
					send("list-sa", section{"cells": sa()})
					return nil
				}))
			default:
				history.flushed = flushes[step]
			}
		}
		var got string
		for _, sa := range history.sas {
			certs := []*mirror.Certificate{revoked, cell(nil)}
			if (Rules{{Holders: []string{"op-one"}}}).decideSA(sa, certs, history.flushed, noon) == nil {
				got += "stays"
			} else {
				got += "ends"
			}
		}
		if got != want {
			t.Errorf("%s: got %q, want %q", steps, got, want)
		}
	}
}
