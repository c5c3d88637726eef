//go:build unix

package factory_test

import (
	"bytes"
	"fmt"
	"html"
	"io"
	"log/slog"
	"mime/multipart"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/programs/cli/tree"
	"github.com/quorate-pki/quorate/programs/devnet/devnettest"
	"github.com/quorate-pki/quorate/programs/ui"
	"github.com/quorate-pki/quorate/programs/ui/factory"
	"github.com/quorate-pki/quorate/programs/ui/voting"
)

// A desk has a ledger and the pages with all its keys. The working directory is the pages' folder.
type desk struct {
	t              *testing.T
	net            *devnettest.Net
	server         *ui.Server
	origin, secret string
}

func openDesk(t *testing.T) *desk {
	d := &desk{t: t, net: devnettest.Start(t, 1)}
	t.Chdir(t.TempDir())
	t.Setenv("QUORATE_CONFIG", filepath.Join(t.TempDir(), "config.json"))
	tasks := ui.Area{Path: "/tasks", Pages: map[string]func(*ui.Request) error{"/tasks": func(r *ui.Request) error {
		_, err := r.Tasks()
		return err
	}}}
	d.server = testkit.Must(ui.New(t.Context(), ui.Config{
		Address: "127.0.0.1:4000", Areas: append(append(factory.Areas(), voting.Areas()...), tasks), Root: tree.New,
		Inherited: [][2]string{{"node", d.net.Nodes[0]}, {"policy", d.net.Policy}}, Ledger: d.net.Client,
		KeyDir: filepath.Join(d.net.Dir, "orgs"), Dir: ".", Logger: slog.New(slog.DiscardHandler), Now: time.Now,
	}))
	t.Cleanup(func() { testkit.Check(t, d.server.Close()) })
	link, _, err := d.server.Invite()
	testkit.Check(t, err)
	u := testkit.Must(url.Parse(link))
	d.origin, d.secret = "http://"+u.Host, u.Fragment
	_, d.secret = d.send("POST", "/session", nil, "")
	return d
}

// expand replaces KEYS with the directory of the organisations' keys.
func (d *desk) expand(text string) string {
	return strings.ReplaceAll(text, "KEYS", filepath.Join(d.net.Dir, "orgs"))
}

// run runs a command that must succeed. online adds the flags that reach the ledger.
func (d *desk) run(online bool, line string) string {
	d.t.Helper()
	args := strings.Fields(d.expand(line))
	if online {
		args = append(args, "--node", d.net.Nodes[0], "--policy", d.net.Policy)
	}
	code, out := cli.Execute(d.t.Context(), tree.New(), args...)
	if code != 0 {
		d.t.Fatalf("%s: exit code %d\n%s", line, code, out)
	}
	return out
}

// refuse runs a command that must fail, with the flags that reach the ledger.
func (d *desk) refuse(line string) string {
	d.t.Helper()
	args := append(strings.Fields(d.expand(line)), "--node", d.net.Nodes[0], "--policy", d.net.Policy)
	code, out := cli.Execute(d.t.Context(), tree.New(), args...)
	if code == 0 {
		d.t.Fatalf("%s has succeeded:\n%s", line, out)
	}
	return out
}

const line = "KEYS/acme-cells/line.key"

// newLot writes NAME.batch, and returns the path of its page.
func (d *desk) newLot(name, serials string) string {
	return "/batches/" + find(d.run(false, "batch new --org acme-cells --signer "+line+" --range "+serials+
		" --out "+name+".batch --key-archive "+name+"-keys.tar"), `batch ([0-9a-f]+) `)
}

func (d *desk) send(method, path string, body io.Reader, contentType string) (int, string) {
	r, w := httptest.NewRequest(method, d.origin+path, body), httptest.NewRecorder()
	r.Header.Set("Authorization", "Bearer "+d.secret)
	r.Header.Set("Content-Type", contentType)
	d.server.ServeHTTP(w, r)
	return w.Code, html.UnescapeString(w.Body.String())
}

func (d *desk) get(path string) string {
	_, page := d.send("GET", path, nil, "")
	return page
}

func find(text, pattern string) string {
	if match := regexp.MustCompile(pattern).FindStringSubmatch(text); match != nil {
		return match[1]
	}
	return ""
}

// submit sends the form of a page with pairs of a name and a value, and returns the job once it has stopped running. A
// value that starts with @ names a file to upload.
func (d *desk) submit(page string, pairs ...string) string {
	var body bytes.Buffer
	w := multipart.NewWriter(&body)
	for pair := range slices.Chunk(pairs, 2) {
		if name, isFile := strings.CutPrefix(pair[1], "@"); isFile {
			testkit.Must(testkit.Must(w.CreateFormFile(pair[0], name)).Write(testkit.Must(os.ReadFile(name))))
		} else {
			testkit.Check(d.t, w.WriteField(pair[0], d.expand(pair[1])))
		}
	}
	testkit.Check(d.t, w.Close())
	return d.settle(d.send("POST", find(page, `data-form="(.*?)"`), &body, w.FormDataContentType()))
}

func (d *desk) confirm(job string) string {
	d.t.Helper()
	d.want(job, `data-state="asking"`)
	return d.settle(d.send("POST", find(job, `data-post="([^"]*answer=yes)"`), nil, ""))
}

func (d *desk) settle(_ int, job string) string {
	for strings.Contains(job, `data-state="running"`) {
		job = d.get(find(job, `data-path="(.*?)"`) + "/state")
	}
	return job
}

func (d *desk) want(text string, patterns ...string) {
	d.t.Helper()
	for _, pattern := range patterns {
		if !regexp.MustCompile(pattern).MatchString(text) {
			d.t.Fatalf("%s does not match:\n%s", pattern, text)
		}
	}
}

func (d *desk) copy(from, to string) {
	testkit.Check(d.t, os.WriteFile(to, testkit.Must(os.ReadFile(from)), 0o644))
}

// admins returns the fields with which the first two admins of an organisation sign, after further ones.
func admins(org string, more ...string) []string {
	return append(more, "signer", "KEYS/"+org+"/admin-1.key", "signer", "KEYS/"+org+"/admin-2.key")
}

const failed, done = `data-state="failed"`, `data-state="done"`

func TestActionsGetTheLotThatThePageHasShown(t *testing.T) {
	d := openDesk(t)
	lot := d.newLot("lot", "ACME-1..ACME-3")
	d.copy("lot.batch", "shown")
	d.newLot("other", "ACME-11..ACME-15")
	d.copy("lot.batch", "fewer") // It keeps the id.
	d.run(false, "batch remove --signer "+line+" --range ACME-3..ACME-3 fewer")
	for page, fields := range map[string][]string{
		"/publish":     {"signer", line},
		"/check":       {"signer", line},
		"/transfer":    admins("acme-cells", "to", "op-one"),
		"/revoke":      admins("acme-cells"),
		"/revoke?part": admins("acme-cells", "range", "ACME-1..ACME-2"),
	} {
		for _, other := range []string{"other.batch", "fewer"} {
			form := d.get(lot + page)
			d.copy(other, "lot.batch")
			d.want(d.submit(form, fields...), failed, `lot\.batch has changed`)
			d.copy("shown", "lot.batch")
		}
	}

	job := d.submit(d.get(lot+"/publish"), "signer", line)
	d.copy("other.batch", "lot.batch")
	d.want(d.confirm(job), failed, `changed while it was being read`)
	d.copy("shown", "lot.batch")

	job = d.submit(d.get(lot+"/publish"), "signer", line)
	d.want(job, `the 3 certificates of lot\.batch for acme-cells`)
	testkit.Check(t, os.Rename("other.batch", "lot.batch"))
	d.want(d.confirm(job), done, `3 items: 3 published`)

	form := d.get("/batches/import?org=acme-cells")
	d.newLot("batch-1", "ACME-21..ACME-22")
	d.run(false, "device new --org acme-cells --serial ACME-30 --out device")
	d.copy("device/cert.pem", "cert.pem")
	d.want(d.confirm(d.submit(form, "source", "@cert.pem", "signer", line)), failed, `batch-1\.batch exists now`)
}

func TestFolder(t *testing.T) {
	d := openDesk(t)
	lot := d.newLot("lot", "ACME-1..ACME-3")
	testkit.Check(t, os.WriteFile("victim", []byte("precious"), 0o600))
	for _, name := range []string{"lot-report.csv", "lot.receipts"} {
		form := d.get(lot + "/publish")
		job := d.submit(form, "signer", line)
		testkit.Check(t, os.Symlink("victim", name))
		for _, answer := range []string{d.confirm(job), d.submit(form, "signer", line), d.get(lot + "/publish")} {
			d.want(answer, name+` is a link`)
		}
		for _, page := range []string{"/files/report", "/files/receipts", "/files/keys", "/refused"} {
			if status, _ := d.send("GET", lot+page, nil, ""); status != 404 {
				t.Errorf("%s has the status %d", page, status)
			}
		}
		testkit.Check(t, os.Remove(name))
	}
	d.want(string(testkit.Must(os.ReadFile("victim"))), `^precious$`)

	publish, upload := d.get(lot+"/publish"), d.get("/batches/upload")
	testkit.Check(t, os.Chmod(".", 0o777))
	for _, answer := range []string{
		d.submit(publish, "signer", line), d.submit(upload, "batch", "@lot.batch"),
		d.get("/batches"), d.get("/batches/new"), d.get("/batches/import"), d.get("/batches/upload"),
		d.get(lot + "/files/batch"),
	} {
		d.want(answer, `other users can write to .* quorate ui --dir DIR`)
	}
	for _, page := range []string{"/tasks", "/devices/accept"} {
		if status, text := d.send("GET", page, nil, ""); status != 200 {
			t.Errorf("%s has the status %d:\n%s", page, status, text)
		}
	}
}

func TestADevicesNameIsNeverAFile(t *testing.T) {
	d := openDesk(t)
	d.net.Publish(t, "ACME-1")
	testkit.Check(t, os.Mkdir("acme-cells", 0o755))
	testkit.Check(t, ca.WriteCertificate("acme-cells/ACME-1", d.net.Publish(t, "ACME-2").DER))
	d.copy("acme-cells/ACME-1", "two.pem")
	const device = "?vendor=acme-cells&serial=ACME-1"
	d.want(d.submit(d.get("/devices/revoke"+device), admins("acme-cells")...), `revoke all certificates of ACME-1\n`)
	form := d.get("/devices/transfer" + device)
	d.want(d.submit(form, admins("acme-cells", "to", "op-one")...), `transfer ACME-1 to op-one`)
	d.want(d.submit(form, admins("acme-cells", "to", "op-one", "devices", "two.pem")...), failed)
}

func TestAccept(t *testing.T) {
	d := openDesk(t)
	d.newLot("lot", "ACME-001..ACME-106")
	d.run(true, "batch submit --signer "+line+" lot.batch")
	const vendor = " --signer KEYS/acme-cells/admin-1.key --signer KEYS/acme-cells/admin-2.key"

	d.run(true, "device transfer --to op-two --signer KEYS/op-two/admin-1.key --signer KEYS/op-two/admin-2.key "+
		"--cosigner acme-cells:1 --cosigner acme-cells:2 --offer theft.offer acme-cells/ACME-104")
	read := d.submit(d.get("/devices/accept"), "offer", "@theft.offer")
	if d.want(read, `Only op-two can accept this offer`); strings.Contains(read, "data-form") {
		t.Errorf("the page offers to sign:\n%s", read)
	}
	d.want(d.refuse("batch accept theft.offer"+vendor),
		`gives devices to op-two, so admin key 1 of acme-cells cannot accept it.*quorate sign`)

	d.run(true, "sign --yes theft.offer"+vendor)
	d.run(true, "sign --yes --submit theft.offer")
	var devices string
	for n := range 106 {
		devices += fmt.Sprintf(" acme-cells/ACME-%03d", n+1)
	}
	d.run(true, "device transfer --to op-one --offer all.offer --signer KEYS/op-two/admin-1.key "+
		"--signer KEYS/op-two/admin-2.key"+vendor+devices)
	d.want(d.submit(d.submit(d.get("/devices/accept"), "offer", "@all.offer"), admins("op-one")...),
		`contains 106 operations`, `transfer 106 devices from acme-cells, op-two to op-one`,
		`105 of acme-cells, held by acme-cells: ACME-001\.\.ACME-103, ACME-105\.\.ACME-106\n`,
		`1 of acme-cells, held by op-two: ACME-104\n`)
}

func TestAcceptChoosesTheKeysThatTheOfferLacks(t *testing.T) {
	d := openDesk(t)
	d.net.Publish(t, "ACME-1")
	d.run(true, "device transfer --to op-one --offer x.offer acme-cells/ACME-1 "+
		"--signer KEYS/acme-cells/admin-1.key --signer KEYS/acme-cells/admin-2.key")
	const first, second = "KEYS/op-one/admin-1.key", "KEYS/op-one/admin-2.key"
	read := func() string { return d.submit(d.get("/devices/accept"), "offer", "@x.offer") }
	form := read()
	d.want(form, `batch accept .*--signer \S+/op-one/admin-1\.key --signer \S+/op-one/admin-2\.key x\.offer<`)
	d.want(d.confirm(d.submit(form, "signer", first)), `data-state="partial"`, `Signed, but not accepted yet`)

	d.run(true, "batch accept x.offer --signer "+first)
	for _, noun := range []string{"batch", "device"} {
		d.want(d.refuse(noun+" accept x.offer --signer "+first), `already has the signature`)
	}
	if form = read(); strings.Contains(form, "admin-1.key") {
		t.Errorf("the page offers a key that has signed:\n%s", form)
	}
	d.want(d.confirm(d.submit(form, "signer", second)), done, `1 transferred`)
}

func TestPartlyPublishedLot(t *testing.T) {
	d := openDesk(t)
	d.net.Publish(t, "ACME-1")
	lot := d.newLot("lot", "ACME-1..ACME-3")
	d.want(d.confirm(d.submit(d.get(lot+"/publish"), "signer", line)),
		`data-state="partial"`, `<b>2 published, 1 refused</b>`, `Rework a lot`)
	d.want(d.get(lot), `/publish">Publish`, `/refused" class="primary"`)

	d.want(d.confirm(d.submit(d.get(d.newLot("none", "ACME-1..ACME-1")+"/publish"), "signer", line)),
		`data-state="negative"`, `The command did not succeed`)
}
