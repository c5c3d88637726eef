//go:build e2e

package integration

import (
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/programs/devnet/devnettest"
	"github.com/quorate-pki/quorate/programs/member"
)

func TestBrowserSignsInToAPrivateChannel(t *testing.T) {
	testtier.Soak(t)
	c, private := startChromium(t), devnettest.Start(t, 1).StartPrivate(t, time.Now)
	node := private.Nodes[0]
	run(c, chromedp.Navigate(node+"/console/b2b/organisations"))
	c.await("reader-credential")

	c.open(testkit.Must(member.SignInLink(t.Context(), private.Client.HTTP(), node)))
	if at := c.eval("location.href"); at != node+"/console/b2b/" {
		t.Errorf("the browser is at %s", at)
	}
	c.open(node + "/console/b2b/organisations")
	c.await("op-two")

	// The pages' scripts fetch receipts from the API.
	c.eval(`fetch("/v1/b2b/receipts/2").then(r => r.text()).then(text => document.body.innerText = text)`)
	c.await("quorate.example/b2b/0")
}
