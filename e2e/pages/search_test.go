//go:build e2e

package pages

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/internal/testtier"
)

// search types a text into the search box, and waits for the matches.
func (b *browser) search(text string) {
	b.t.Helper()
	b.focus("#search input")
	b.eval(`(document.activeElement.select(), document.execCommand("insertText", false, %q))`, text)
	b.follow("#search button")
}

// finds checks that a search for each text shows a link that starts with a path.
func (b *browser) finds(path string, texts ...string) {
	b.t.Helper()
	for _, text := range texts {
		if b.search(text); b.eval(`Boolean($('tbody a[href^="%s"]'))`, path) != "true" {
			b.t.Errorf("%q does not find %s:\n%s", text, path, b.text("main"))
		}
		if links := b.eval(`location.href + $$("a").map(a => a.search)`); strings.Contains(links, "q=") {
			b.t.Errorf("the text of the search is in a link: %s", links)
		}
	}
}

// findsInChinese checks that each text finds its path while the pages are in Chinese.
func (b *browser) findsInChinese(paths map[string]string) {
	b.t.Helper()
	b.emulate(1280, "light", "zh-Hans")
	b.open("/")
	for text, path := range paths {
		b.finds(path, text)
	}
	b.search("corp")
	b.inspect("laptop zh search")
	b.emulate(1280, "light", "en")
	b.open("/")
}

// issue gets a certificate by EST with a new credential, and returns its serial number.
func (w *world) issue(name, flags string) string {
	return w.run(`quorate authority credential add --allow %s %s --json > credential.json
		openssl req -new -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout key.pem -subj /CN=client \
			-addext subjectAltName=DNS:%[1]s -outform DER | openssl base64 > request.b64
		curl -fsS --noproxy '*' --cacert corp/root.pem --user "$(jq -r '.id + ":" + .secret' credential.json)" \
			-H 'Content-Type: application/pkcs10' --data-binary @request.b64 \
			"$(jq -r .serviceUrl credential.json)/.well-known/est/simpleenroll" > /dev/null
		quorate authority certificate list --name %[1]s --json | jq -r '.[-1].serial'`, name, flags)
}

// TestFindAndAccount checks that the first page, the search box and the audit trail give true answers.
func TestFindAndAccount(t *testing.T) {
	testtier.Soak(t)
	testtier.Peer(t, "openssl")
	testtier.Peer(t, "curl")
	w, _ := alone(t, "--operator --vendor")
	d := &operatorDesk{world: w, browser: w.pages(""), t: t}
	serial := d.noticeExpiry()
	did, app := d.auditChanges(serial)

	d.showsResults()
	d.finds("/subscribers/"+did, "E-1001", "sun", "erin@", "sal", "activ", did[len(did)-32:][:12])
	d.finds("/certificates/"+serial, "vpn", "revoked", serial[:12],
		d.run(`quorate authority certificate show --json %s | jq -r '.notAfter[:10]'`, serial))
	d.finds("/apps/"+app, "wiki", "https://wiki.c", "activ", "only for", app[:6])
	d.finds("/audit?target=person", did, "phone-taken")
	d.finds("/audit?target=certificate", serial)
	batch := d.run(`quorate batch new --org corp --range CORP-1..CORP-3 --dns-suffix corp.example \
			--signer corp/offline/line.key --out first-run.batch --key-archive keys.tar > /dev/null
		quorate batch submit --signer corp/offline/line.key --json first-run.batch | jq -r .batch`)
	d.eventuallyFinds("corp-3")
	dates := strings.Fields(d.run(`quorate device list --json | jq -r '.devices[0] | .published[:10], .expires[:10]'`))
	d.finds("/devices/show", "CORP-", "goo", batch[:12], dates[0], dates[1])
	d.finds("/batches/"+batch, batch[:12], "first-r", "publish", dates[0])
	d.finds("/audit?action=", dates[0])
	d.findsInChinese(map[string]string{
		"吊销": "/certificates/" + serial, "生效": "/subscribers/" + did,
		"生效中": "/apps/" + app, "有效": "/devices/show",
	})
	d.noticeDevices()
	d.search("nobody")
	d.shows("main", `Nothing matches`)
	d.search("corp")
	d.inspect("laptop search")
	d.tour("/search", "/subscribers", "/certificates?unrenewed=on", "/audit", "/audit?target="+did, "/credentials")

	d.run(`quorate serve admin add desk --role subscribers --out desk.json`)
	desk := newBrowser(t)
	desk.enter(d.startProgram("QUORATE_CONFIG=$PWD/none.json quorate ui --service desk.json"))
	desk.search("corp")
	if got := desk.eval(`$$("main h2").map(h => h.innerText)`); got != "Subscribers" {
		t.Errorf("the help desk finds %s", got)
	}
	desk.open("/new/subscriber") // The organisation has no number range.
	desk.fill("id", "E-1001", "name", "Somebody Else")
	desk.submit("failed")
	desk.shows("main", `choose another ID`)
	if got := desk.eval(`$$("[aria-invalid=true]").map(e => e.name)`); got != "id" {
		t.Errorf("the duplicate ID is reported at the fields %q", got)
	}
}

// noticeDevices checks that the first page warns of devices that are about to expire.
func (d *operatorDesk) noticeDevices() {
	d.run(`quorate batch new --org corp --range CORP-8..CORP-9 --dns-suffix corp.example --not-after %s \
			--signer corp/offline/line.key --out brief.batch --key-archive brief.tar
		quorate batch submit --signer corp/offline/line.key brief.batch`,
		time.Now().Add(48*time.Hour).UTC().Format(time.RFC3339))
	d.eventuallyFinds("corp-9")
	d.open("/")
	d.shows("main", `Something needs attention`, `Devices: 2\s+corp\s+warning`)
	d.follow(`main a[href*="expires-before"]`)
	d.shows("main", `Matching devices: 2\.`, `CORP-8`)
}

// showsResults checks that the trail has one complete row for a change, and that a laptop shows all its columns.
func (d *operatorDesk) showsResults() {
	d.run(`openssl req -new -key key.pem -subj /CN=printer.corp.example -out printer.csr
		quorate authority certificate sign printer.csr --out printer.pem
		quorate authority credential add $(printf -- '--allow host-%%s.corp.example ' 1 2 3 4 5 6 7 8 9)`)
	d.prints(`quorate serve audit list --actor admin: --json |
		jq -r '.[] | select(.detail // "" | test("printer")) | .action'`, `^certificate\.sign$`)
	d.prints(`quorate serve audit list --actor local: --action enrolment-credential.add`,
		`credential:\w+ +ok .*expires=2`)
	for _, language := range []string{"zh-Hans", "en"} {
		d.emulate(1280, "light", language)
		d.open("/audit?actor=admin%3A")
		d.inspect("laptop audit " + language)
		if d.eval(`$(".table").scrollWidth > $(".table").clientWidth`) != "false" {
			d.t.Errorf("the results are out of sight in %s", language)
		}
	}
	if text := d.text("main"); strings.Contains(text, "only the items") {
		d.t.Errorf("the tab Admins explains its filter:\n%s", text)
	}
}

// eventuallyFinds searches until the node's index has a device.
func (d *operatorDesk) eventuallyFinds(serial string) {
	testkit.Eventually(d.t, "the device "+serial, func() bool {
		d.search(serial)
		return strings.Contains(d.text("main"), strings.ToUpper(serial))
	})
}

// noticeExpiry returns the serial number of a certificate that the first page warns of until it is renewed.
func (d *operatorDesk) noticeExpiry() string {
	d.shows("main", `All is well`, `Enrolment credential`) // That of "quorate init" lasts for 30 days.
	d.run(`quorate authority template show server > short.tpl
		quorate authority template add short short.tpl --kind server --valid 48h`)
	serial := d.issue("vpn.corp.example", "--template short")
	d.open("/")
	d.shows("main", `Something needs attention`, `nobody has renewed: 1\s+warning`)
	d.tour("/")
	d.goTo("unrenewed=on")
	d.wantLinks("tbody a", "/certificates/"+serial)
	d.issue("vpn.corp.example", "")
	d.open("/")
	d.shows("h1", `All is well`)
	return serial
}

// auditChanges makes some changes, and checks their records. It returns a person's DID and an app's id.
func (d *operatorDesk) auditChanges(serial string) (did, app string) {
	d.run(`quorate app register --name 'Team Wiki' --redirect https://wiki.corp.example/callback --exempt \
		--json > app.json`)
	app, secret := d.run(`jq -r .client_id app.json`), d.run(`jq -r .client_secret app.json`)
	did = d.run(`quorate person enrol --id E-1001 --name 'Erin Sun' --json | jq -r .did`)
	d.run(`quorate app update --redirect https://wiki.corp.example/collect %s
		if quorate person enrol --id E-1001 --name 'Somebody Else'; then false; fi
		quorate person update id:E-1001 --claim email=erin@corp.example --group sales
		quorate authority certificate revoke --reason keyCompromise --yes %s
		if quorate app remove --yes %s; then false; fi
		if quorate serve admin remove "$(jq -r .token corp/admin.json)"; then false; fi
		quorate person show %s`, app, serial, secret, did)
	got := d.run(`quorate serve audit list --actor admin: --json |
		jq -r '.[-7:][] | [.action, .target, .result, .detail] | map(values) | join(" ")'`)
	want := fmt.Sprintf(`person.enrol person:%s ok changed=id,name
app.update app:%s ok changed=redirect_uris redirect_uris+=["https://wiki.corp.example/collect"] redirect_uris-=[]
person.enrol person:%[1]s phone-taken
person.update person:%[1]s ok changed=email,groups
certificate.revoke certificate:%[3]s ok crl_reason=1
app.remove unknown-app
admin.remove unknown-admin`, did, app, serial)
	if got != want {
		d.t.Errorf("the trail ends with:\n%s\nwant:\n%s", got, want)
	}
	d.prints("quorate serve audit list --failed --target "+did, `person\.enrol .* phone-taken`)
	all := d.run(`quorate serve audit list --all`)
	for _, text := range []string{"Erin", "erin@", "E-1001", "sales", secret, "quorate_admin_"} {
		if strings.Contains(all, text) {
			d.t.Errorf("the trail has %q:\n%s", text, all)
		}
	}
	d.prints(`quorate serve audit list --all`, `person\.enrol .* started`, `person\.show`)
	return did, app
}
