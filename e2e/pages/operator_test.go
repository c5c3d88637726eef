//go:build e2e

package pages

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/programs/installation"
)

// hostileText has markup, and a character that would reverse the text after it. hostileTextShown matches it on a page.
const (
	hostileText      = "<img src=x onerror=alert(1)>\u202eevil"
	hostileTextShown = `<img src=x onerror=alert\(1\)>\x{fffd}evil`
)

// An operatorDesk is an admin of a new installation, with the pages in Chinese.
type operatorDesk struct {
	*world
	*browser
	t     *testing.T
	paths []string // of the pages for the tour
}

func newOperatorDesk(t *testing.T) *operatorDesk {
	w, _ := alone(t, "")
	d := &operatorDesk{world: w, browser: w.pages(""), t: t}
	d.open("/?lang=zh-Hans")
	return d
}

// visit follows the link in the page's content that ends with a text, and adds its page to the tour.
func (d *operatorDesk) visit(end string) {
	d.t.Helper()
	d.goTo(end)
	d.paths = append(d.paths, d.eval(`location.pathname + location.search`))
}

func (d *operatorDesk) goTo(end string) {
	d.t.Helper()
	d.follow(fmt.Sprintf(`main a[href$="%s"]`, end))
}

// act submits the page's form, and confirms its question.
func (d *operatorDesk) act(name string) {
	d.t.Helper()
	d.submit("asking")
	d.inspect("operator question " + name)
	d.confirm("done")
}

// prints checks that a script's output matches patterns.
func (d *operatorDesk) prints(script string, patterns ...string) {
	d.t.Helper()
	out := d.run("%s", script)
	for _, pattern := range patterns {
		if !regexp.MustCompile(pattern).MatchString(out) {
			d.t.Fatalf("%s does not print %q:\n%s", script, pattern, out)
		}
	}
}

// copied returns the first text to copy that contains a word.
func (d *operatorDesk) copied(word string) string {
	d.t.Helper()
	return d.eval(`$$(".job .copy pre").map(e => e.textContent).find(text => text.includes(%q))`, word)
}

// refusedAt submits the form, and checks that an error appears beside a field that keeps its input.
func (d *operatorDesk) refusedAt(field, value, pattern string) {
	d.t.Helper()
	d.fill(field, value)
	d.submit("failed")
	d.shows(fmt.Sprintf(`.field[data-name="%s"] .error`, field), pattern)
	if got := d.eval(`$('[name="%s"]').value`, field); got != value {
		d.t.Errorf("the field %s has %q, want %q", field, got, value)
	}
}

func (d *operatorDesk) wantLinks(selector, want string) {
	d.t.Helper()
	if got := d.eval(`$$(%q).map(a => a.pathname).join(" ")`, selector); got != want {
		d.t.Errorf("%s: got the links %q, want %q", selector, got, want)
	}
}

// TestOperatorCertificates goes from the first page to the first certificates, and revokes them.
func TestOperatorCertificates(t *testing.T) {
	for _, peer := range []string{"lego", "certbot", "openssl", "curl", "scepclient", "jq"} {
		testtier.Peer(t, peer)
	}
	d := newOperatorDesk(t)
	const firstSteps = `main a.primary`
	const records = `quorate serve audit list --all --actor admin: --json |
		jq -c 'map(select(.action != "audit.list"))'`
	before := d.run(records)
	d.open("/")
	d.wantLinks(firstSteps, "/new/credential /new/app")
	d.wantLinks(".areas a", "/ /certificates /subscribers /admins /batches /proposals")
	if after := d.run(records); after != before {
		t.Errorf("the first page has changed the audit trail from %s to %s", before, after)
	}
	d.open("/issuers")
	d.wantLinks(".areas [aria-current]", "/certificates")
	d.wantLinks(".neighbours a", "/certificates /credentials /issuers")
	d.open("/")

	id := d.addCredential()
	d.open("/")
	d.wantLinks(firstSteps, "/new/app")
	d.changeCredential(id)
	d.revokeCertificate()
	d.revokeImportedCertificate()
	d.signRequest()
	d.openCredential()

	d.open("/issuers")
	d.shows("main", d.run(`quorate authority issuer list --json | jq -r '.[0] | .id + "\\s+" + .root'`),
		d.run(`openssl x509 -in corp/root.pem -outform DER | sha256sum | cut -c 1-64`))
	d.tour(append(d.paths, "/issuers", "/credentials", "/certificates")...)

	d.open("/credentials/" + id + "/revoke?lang=zh-Hans")
	d.fill("certificates", "on")
	d.act("revoke credential")
	d.shows(".job dd", `^4$`)
	d.prints("quorate authority credential show "+id, `status +revoked`)
	d.open("/credentials?status=revoked")
	d.wantLinks("tbody a", "/credentials/"+id)
	d.goTo(id)
}

// addCredential adds a credential, and runs each client's command as the page shows it.
func (d *operatorDesk) addCredential() (id string) {
	d.visit("/new/credential")
	d.fill("label", hostileText, "uses", "5")
	d.refusedAt("allow", "www.other.example", `other\.example`)
	d.inspect("operator error")
	d.fill("allow", "app.corp.example", "deny", "no.corp.example", "wildcards", "on")
	d.submit("done")
	d.shows(".job", hostileTextShown)
	d.inspect("operator new credential")
	root := d.download(`.job a.download`, "root.pem")
	d.run("cmp %s corp/root.pem", root)
	for client, file := range map[string]string{
		"lego": ".lego/certificates/app.corp.example.crt", "certbot": "certbot/live/app.corp.example/cert.pem",
		"cmp": "cert.pem", "curl": "cert.pem", "scepclient": "client.pem",
	} {
		d.prints(fmt.Sprintf("mkdir %s; cd %[1]s; cp %s .\n%s\nopenssl x509 -in %s -noout -ext subjectAltName",
			client, root, d.copied(client+" "), file), `DNS:app\.corp\.example$`)
	}
	return d.run(`quorate authority credential list --name app.corp.example --json | jq -r '.[0].id'`)
}

func (d *operatorDesk) changeCredential(id string) {
	d.open("/credentials")
	d.fill("name", "app.corp.example")
	d.follow("form.fields button")
	d.wantLinks("tbody a", "/credentials/"+id)
	d.shows("tbody", hostileTextShown, `5 / 5`)
	d.visit(id)
	d.visit("/change")
	d.fill("uses", "6", "wildcards", "on")
	d.eval(`$("[name=deny]").value = ""`)
	d.submit("done")
	d.shows(".job", `credential update --uses 6 --remove-deny no.corp.example --wildcards=false `+id)
	d.prints("quorate authority credential show --json "+id+" | jq -c '[.uses, .wildcards, [.policy[].name]]'",
		`^\[6,null,\["app.corp.example"\]\]$`)

	for _, want := range []string{"disabled", "active"} {
		d.open("/credentials/" + id)
		d.goTo("/switch")
		d.submit("done")
		d.prints("quorate authority credential show "+id, `status +`+want)
	}
	d.goTo(id)
	d.shows("main", `--hmac SECRET`)
	d.visit("/rotate")
	d.act("rotate credential")
	if line := d.copied("lego "); !regexp.MustCompile(`--kid ` + id + ` --hmac \w{43} `).MatchString(line) {
		d.t.Errorf("the new command is %s", line)
	}
	d.paths = append(d.paths, "/credentials/"+id+"/switch", "/credentials/"+id+"/revoke")
}

func (d *operatorDesk) revokeCertificate() {
	serial := d.run(`openssl x509 -in cmp/cert.pem -noout -serial | cut -d = -f 2`)
	d.search(serial)
	serial = strings.TrimLeft(strings.ToLower(serial), "0")
	d.wantLinks("section:first-child tbody a", "/certificates/"+serial)
	d.visit(serial)
	d.shows("main", `app\.corp\.example`, `serverAuth`)
	d.run("cmp %s cmp/cert.pem", d.download(`a.download`, serial+".pem"))
	d.visit("/revoke")
	d.fill("reason", "superseded")
	d.submit("asking")
	d.step(`[data-post$="answer=no"]`, "cancelled")
	d.prints("quorate authority certificate show "+serial, `status +valid`)
	d.act("revoke certificate")
	d.open("/certificates/" + serial)
	d.shows("main section", `\d{4}-\d\d-\d\d \d\d:\d\d:\d\d UTC`, `superseded`)
	d.inspect("operator revoked certificate")
	d.prints("quorate authority certificate show "+serial, `revoked +20.*, superseded`)
	d.open("/certificates?status=revoked")
	d.wantLinks("tbody a", "/certificates/"+serial)
}

func (d *operatorDesk) signRequest() {
	request := d.run(`openssl req -new -key cmp/key.pem -subj /CN=printer.lan -out printer.csr; echo $PWD/printer.csr`)
	d.open("/certificates")
	d.visit("/new/certificate")
	d.fill("request", request)
	d.submit("asking")
	d.shows(".job", `(a certificate for|签发) printer\.lan`)
	d.confirm("done")
	d.prints("openssl verify -CAfile corp/root.pem -untrusted cmp/chain.pem -verify_hostname printer.lan "+
		d.download(`.job a.download`, "signed.pem"), `OK`)
}

func (d *operatorDesk) revokeImportedCertificate() {
	issuer := d.run(`openssl req -x509 -key cmp/key.pem -CA cmp/chain.pem -CAkey corp/%s -set_serial 10 -days 9 \
		-subj /CN=old -addext subjectAltName=DNS:old.corp.example -addext basicConstraints=CA:false -out old.pem
		quorate authority certificate import old.pem > /dev/null
		quorate authority issuer list --json | jq -r '.[0].id'`, installation.CAKeyFile)
	d.open("/certificates")
	d.follow(`main a[href*="unrenewed"]`)
	d.wantLinks("tbody tr:first-child a", "/certificates/a")
	d.shows("tbody", `old\.corp\.example`, `已导入`)
	d.visit("/certificates/a?issuer-id=" + issuer)
	d.follow(`a.danger`)
	d.act("revoke imported certificate")
	d.shows(".job", `--issuer-id `+issuer)
	d.prints("quorate authority certificate show a", `status +revoked`)
}

func (d *operatorDesk) openCredential() {
	d.open("/credentials")
	d.visit("/new/open-credential")
	d.fill("challenge-name", "*.lab.corp.example", "challenge-network", "10.20.0.0/16")
	d.act("challenges alone")
	d.inspect("operator challenges alone")
	id := d.run(`quorate authority credential list --json | jq -r '.[] | select(.open) | .id'`)
	d.prints("quorate authority credential show "+id, regexp.QuoteMeta(d.copied("lego ")), `network +10\.20\.0\.0/16`,
		`expires +never`)
	d.visit(id)
}

// TestOperatorPeople manages subscribers, apps and admins, and reads the audit trail of that.
func TestOperatorPeople(t *testing.T) {
	testtier.Soak(t)
	testtier.Peer(t, "jq")
	d := newOperatorDesk(t)
	app := d.manageApp()
	did := d.manageSubscribers()
	file := d.manageAdmins()
	d.readTrail(did)
	d.tour(append(d.paths, "/subscribers", "/apps", "/admins", "/audit")...)

	d.open(app + "/remove?lang=zh-Hans")
	d.act("remove app")
	d.prints("quorate app list --json", `^\[\]$`)

	other := newBrowser(t)
	other.enter(d.startProgram("QUORATE_CONFIG=$PWD/none.json quorate ui --service " + file)) // It knows no ledger.
	other.until(`/Certificates today\s+corp/.test($("main").innerText)`)
	if text := other.text("main"); strings.Contains(text, "main/corp") {
		t.Errorf("the help desk sees the node's quotas:\n%s", text)
	}
	if got := other.eval(`$$(".areas a").map(a => a.pathname).join(" ")`); got != "/ /subscribers /audit" {
		t.Errorf("the help desk has the areas %s", got)
	}
	for _, path := range []string{"/certificates", "/new/credential", "/issuers/root", "/new/app", "/admins/admin"} {
		other.navigate(other.origin + path)
		other.shows("#problem", `admin-role-missing`)
	}
	d.open("/admins/desk/remove")
	d.act("remove admin")
	d.prints("quorate serve admin list --json | jq -r '.[].name'", `^admin$`)
}

func (d *operatorDesk) manageApp() (path string) {
	d.visit("/new/app")
	d.fill("name", "<b>Wiki</b>", "group", "staff")
	d.refusedAt("redirect", "http://wiki.corp.example/callback", `https`)
	d.fill("redirect", "https://wiki.corp.example/callback", "exempt", "on")
	d.submit("done")
	d.inspect("operator new app")
	id := d.run(`quorate app list --json | jq -r '.[0].client_id'`)
	secret := func() string { return d.eval(`$$(".job section .copy pre")[2].textContent`) }
	first := secret()
	d.visit(id)
	if d.shows("h1", `^<b>Wiki</b>$`); strings.Contains(d.text("main"), first) {
		d.t.Error("the app's page shows its secret")
	}
	d.visit("/rotate")
	d.fill("overlap", "1h")
	if d.act("rotate app"); secret() == first {
		d.t.Error("the secret is the same")
	}
	d.prints("quorate app show "+id, `overlap until`, `group +staff`, `exempt`)

	d.goTo(id)
	d.visit("/change")
	d.fill("exempt", "on", "ciba", "on")
	d.eval(`$("[name=group]").value = ""`)
	d.submit("done")
	d.prints("quorate app show --json "+id+" | jq -c '[.exempt, .ciba, .group, .redirect_uris]'",
		`^\[null,true,null,\["https://wiki.corp.example/callback"\]\]$`)
	d.goTo(id)
	d.shows("main", `https://wiki\.corp\.example/\.well-known/`)
	d.open("/")
	d.wantLinks(`main a.primary`, "/new/credential")
	d.paths = append(d.paths, "/apps/"+id+"/remove")
	return "/apps/" + id
}

func (d *operatorDesk) manageSubscribers() (did string) {
	d.open("/subscribers")
	d.visit("/new/subscriber")
	d.goTo("with=phone")
	d.fill("phone", "+86 138 0000 0002")
	d.submit("done")
	d.shows(".job", `--phone \+8613800000002`, `该号码未经验证`, `e164:`)
	d.goTo("with=id")
	d.fill("id", "alice", "name", hostileText, "group", "staff\nsales")
	d.submit("done")
	d.visit("/link")
	d.act("link")
	d.inspect("operator link")
	d.prints("quorate person show id:alice --json | jq .link.hash", `^"`)
	d.shows(".job .copy pre", `^https://localhost:\d+/`)

	did = d.run(`quorate person list --group sales --json | jq -r '.[].did'`)
	d.goTo(did)
	d.shows("h1", hostileTextShown)
	d.visit("/groups")
	d.fill("group", "support", "remove-group", "sales")
	d.submit("done")
	d.open("/subscribers?group=support")
	d.wantLinks("tbody a", "/subscribers/"+did)
	d.shows("tbody", `staff, support`)
	d.goTo(did)
	d.visit("/change")
	d.fill("claim", "email=alice@corp.example")
	d.submit("done")
	for _, step := range [][2]string{{"suspend", "suspended"}, {"resume", "active"}} {
		d.goTo(did)
		d.goTo("/" + step[0])
		d.submit("done")
		d.prints("quorate person show id:alice", `status +`+step[1], `email=alice@`)
	}
	d.goTo(did)
	d.visit("/erase")
	d.act("erase")
	d.open("/subscribers?erasing=on")
	d.goTo(did)
	d.goTo("/cancel-erasure")
	d.submit("done")
	d.prints("quorate person list --erasing --json", `^\[\]$`)
	d.removeSubscriberKey()
	return did
}

func (d *operatorDesk) removeSubscriberKey() {
	did := d.run(`quorate person enrol --phone +8613800000001 --card bob.card --name Bob --group staff
		quorate person add-key +8613800000001 --card spare.card --name Spare > /dev/null`)
	d.search("+86 138-0000-0001")
	d.inspect("operator found")
	d.goTo(did)
	d.shows("main", `\+8613800000001\s+未验证`, `Bob`, `Spare`)
	d.follow(`tbody tr:last-child a[href*="/keys/"]`)
	d.act("remove key")
	d.prints("quorate person show --json "+did+" | jq -c '[.keys[].name]'", `^\[null\]$`)
	d.visit(did)
}

// manageAdmins returns the admin file of a help desk.
func (d *operatorDesk) manageAdmins() (file string) {
	d.open("/admins")
	d.visit("/new/admin")
	d.fill("role", "subscribers", "role", "apps")
	d.refusedAt("name", "admin", `admin-exists`)
	d.fill("name", "desk")
	d.submit("done")
	d.inspect("operator new admin")
	d.run("mv %s old.json", d.download(`.job a.download`, "admin.json"))
	d.goTo("/admins")
	d.visit("/desk")
	d.visit("/change")
	d.fill("role", "apps", "role", "audit")
	d.submit("done")
	d.prints("quorate serve admin show --service old.json", `desk has the roles audit,subscribers `)
	d.goTo("/desk")
	d.visit("/rotate")
	d.act("rotate admin")
	file = d.download(`.job a.download`, "admin.json")
	d.prints("! quorate serve admin show --service old.json 2>&1", `admin-token-refused`)
	d.paths = append(d.paths, "/admins/desk/remove")

	d.open("/admins/admin/rotate") // The pages go on with the new token.
	d.act("rotate oneself")
	d.goTo("/admins/admin")
	return file
}

func (d *operatorDesk) readTrail(did string) {
	d.open("/audit?actor=admin%3A")
	d.shows("tbody tr", `admin\.rotate`) // the newest change
	d.search(did)
	d.follow(`main a[href^="/audit?target="]`)
	d.eval(`$("[name=since]").value = "2020-01-01"`)
	d.follow("form.fields button")
	d.shows("main", `(?s)person\.resume.*person\.suspend`, `changed=groups`, `--target person:`+did)
	d.goTo("failed=on")
	d.shows("tbody", `admin-exists`, `bad-app`)
	d.goTo("all=on")
	first := d.text("tbody")
	if d.follow(`a[href*="after="]`); d.text("tbody") == first || !strings.Contains(d.text("tbody"), "admin:admin") {
		d.t.Errorf("the second page has:\n%s", d.text("tbody"))
	}

	d.visit("/export")
	d.submit("done")
	trail := d.download(`.job a.download`, "trail.jsonl")
	d.prints("quorate serve audit verify "+trail, `verified up to`)
	d.run(`sed s/admin:desk/admin:other/ %s > edited.jsonl`, trail)
	d.goTo("/audit")
	d.visit("/verify")
	d.submit("done")
	d.inspect("operator verified")
	d.open("/audit/verify")
	d.fill("file", d.path("edited.jsonl"))
	d.submit("failed")
	d.shows("main", `BROKEN`)
	d.inspect("operator broken trail")
}
