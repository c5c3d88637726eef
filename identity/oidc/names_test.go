package oidc

import (
	"net/http"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/quorate-pki/quorate/reason"
)

// A lateDirectory knows no legal name at first, like that of a service that starts without a node.
type lateDirectory struct {
	Directory
	synced atomic.Bool
}

func (d *lateDirectory) LegalName(operator string) string {
	if !d.synced.Load() {
		return ""
	}
	return d.Directory.LegalName(operator)
}

func TestPeopleSeeDisplayNames(t *testing.T) {
	t.Parallel()
	o, alice, shop := setup(t)
	o.operator("op-two")
	late := &lateDirectory{Directory: o.world}
	o.cfg.Directory = late
	o.restart()
	newTab().open(shop.authorizeURL("openid")).shows(t, http.StatusOK, "<span>op-one</span>")

	late.synced.Store(true)
	expect(t, o.current.Load().Maintain(t.Context()), reason.Accepted)
	page := newTab().open(shop.authorizeURL("openid")).body
	text := regexp.MustCompile(`<[^>]*>`).ReplaceAllString(page, " ")
	named := strings.Contains(text, "Operator One") && strings.Contains(text, "Operator Two")
	if !named || strings.Contains(text, "op-") {
		t.Errorf("the page says: %s", text)
	}
	newTab().open(o.cfg.Issuer + accountPath).enter(aliceNumber)
	if got := alice.request().Summary().AppName; got != "Operator One" {
		t.Errorf("the phone shows %q", got)
	}
}
