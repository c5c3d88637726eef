package oidc

import (
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"path"
	"strings"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/reason"
)

// tabAt returns a browser whose address is 127.0.0.N.
func tabAt(n byte) *tab {
	b := newTab()
	dialer := &net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 0, n)}}
	b.Transport = &http.Transport{DialContext: dialer.DialContext, DisableKeepAlives: true}
	return b
}

func TestOneAddressCannotLockOthersOut(t *testing.T) {
	t.Parallel()
	o, alice, shop := setup(t)
	o.promptLimits.perAddress = maxUnapproved + 2
	flood := func(number string) *tab { return tabAt(2).open(shop.authorizeURL("openid")).enter(number) }
	for range maxUnapproved {
		flood(aliceNumber).shows(t, http.StatusOK, `id="code"`)
	}
	flood(aliceNumber).shows(t, http.StatusTooManyRequests, "This number")
	for i := range 2 {
		flood(fmt.Sprint("+861390000000", i)).shows(t, http.StatusOK, `id="code"`)
	}
	flood("+8613900000009").shows(t, http.StatusTooManyRequests, "your network")
	s := o.sessions.draft(flowCode, ask{ClientID: shop.ID})
	q := prompt{Method: methodQR, sender: o.hasher.senderOf(&http.Request{RemoteAddr: "127.0.0.2:1"})}
	expect(t, o.prompter.askPerson(t.Context(), s, q, addressee{}), reason.AddressFlood)

	for range 2 * o.promptLimits.perAddress { // Approved logins do not count.
		b := tabAt(3).open(shop.authorizeURL("openid")).enter(aliceNumber)
		alice.approve()
		shop.claims(shop.redeem(b.result("code")))
	}
	o.skip(pageLifetime)
	flood(aliceNumber).shows(t, http.StatusOK, `id="code"`)
}

func TestStrangersCannotBlockANumber(t *testing.T) {
	t.Parallel()
	o, alice, bank := setup(t)
	rival := o.register(Registration{Name: "Rival"})
	own := tabAt(3).open(bank.authorizeURL("openid")).enter(aliceNumber)
	alice.approve()
	own.result("code")

	addresses := byte(0)
	for ; tabAt(10+addresses).open(o.cfg.Issuer+accountPath).enter(aliceNumber).status == http.StatusOK; addresses++ {
		for tabAt(10+addresses).open(o.cfg.Issuer+accountPath).enter(aliceNumber).status == http.StatusOK {
		}
	}
	if n := len(testkit.Must(alice.Pending(t.Context()))); n != maxStrangers || addresses < 4 {
		t.Errorf("%d addresses sent %d requests", addresses, n)
	}
	for range maxMissed {
		has(t, rival.ask(aliceNumber, "openid"), "error", nil)
	}
	has(t, rival.ask(aliceNumber, "openid"), "error", "slow_down")

	for range maxMissed - 1 { // The person may miss some requests.
		has(t, bank.ask(aliceNumber, "openid"), "error", nil)
	}
	o.skip(time.Second)
	bank.claims(bank.signIn(alice, aliceNumber, "openid"))
	own.open(bank.authorizeURL("openid")+"&prompt=login").enter(aliceNumber).shows(t, http.StatusOK, `id="code"`)

	// The mark of a known browser counts only for its own number.
	for range maxUnapproved {
		own.open(bank.authorizeURL("openid") + "&prompt=login").enter(bobNumber)
	}
	list := testkit.Must(o.sessions.sentTo(t.Context(), o.hasher.target(bobNumber)))
	if len(list) == 0 || !list[0].Prompt.sender.anonymous() {
		t.Error("a browser counts as known for another number")
	}
}

func TestOnePersonCannotFloodTheTrail(t *testing.T) {
	t.Parallel()
	o, alice, shop := setup(t)
	o.skip(o.sessions.now().Truncate(pageLifetime).Add(pageLifetime).Sub(o.sessions.now()))
	newTab().open(shop.authorizeURL("openid")).enter(aliceNumber)
	alice.approve()
	if len(o.approvalLimits.counts) != 1 {
		t.Fatalf("the approvals are %v", o.approvalLimits.counts)
	}
	for did := range o.approvalLimits.counts {
		for range maxApproved - 1 {
			testkit.Must(0, o.approvalLimits.count(did))
		}
		expect(t, o.approvalLimits.count(did), reason.LoginFlood)
		testkit.Must(0, o.approvalLimits.count("another person"))
		o.skip(pageLifetime)
		testkit.Must(0, o.approvalLimits.count(did))
		break
	}
}

func TestAllowance(t *testing.T) {
	t.Parallel()
	for perAddress, want := range map[int]int{defaultPerAddress: 800, maxAnonymous: 600} {
		addresses, total := 0, 0
		for ; total < maxAnonymous; addresses++ {
			for used := 0; used < allowance(perAddress, total); used++ {
				total++
			}
		}
		if total >= maxAnonymous+minPerAddress || addresses < want {
			t.Errorf("with %d each, %d addresses stored %d requests", perAddress, addresses, total)
		}
	}
}

func TestLoginInCookie(t *testing.T) {
	t.Parallel()
	o, alice, shop := setup(t)
	state := strings.Repeat("<", 4096)
	address := testkit.Must(url.Parse(shop.authorizeURL("openid")))
	query := address.Query()
	query.Set("state", state)
	address.RawQuery = query.Encode()

	b := newTab().open(address.String())
	o.restart()
	newTab().open(address.String()).submit("cancel")
	rows := testkit.Must(store.Collect(t.Context(), o.cfg.DB, store.Single[string], `SELECT id FROM oidc_sessions`))
	if rows != nil {
		t.Errorf("%d logins are stored before anyone has chosen a method", len(rows))
	}
	r := httptest.NewRequest(http.MethodGet, b.url, nil)
	for _, c := range b.Jar.Cookies(r.URL) {
		if r.AddCookie(c); len(c.String()) > 4096 {
			t.Errorf("a browser would drop a cookie of %d bytes", len(c.String()))
		}
	}
	if o.cookies.bound(r, path.Base(b.url)) == nil || o.cookies.bound(r, o.sessions.draft(flowCode, ask{}).id) != nil {
		t.Error("the cookie does not fit exactly one login")
	}

	b.enter(aliceNumber)
	alice.approve()
	if b.result("state") != state {
		t.Error("the app did not get its state back")
	}
	// The second use of the code ends the login. The cookie, which is still valid, must not begin it again.
	code := b.next.Query().Get("code")
	shop.redeem(code)
	has(t, shop.redeem(code), "error", "invalid_grant")
	b.open(b.url).shows(t, http.StatusBadRequest, "login-not-pending")
}
