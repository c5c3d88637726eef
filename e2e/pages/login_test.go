//go:build e2e

package pages

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/quorate-pki/quorate/e2e/harness"
	"github.com/quorate-pki/quorate/internal/browsertest"
	"github.com/quorate-pki/quorate/internal/freeport"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/programs/installation"
)

const appGuide = "../../docs/guides/app/README.md"

// TestFirstLogin follows the first screen of the app guide. Chromium and Node.js trust the root only through the
// guide's commands. The test takes other ports, and the installed copy of openid-client.
func TestFirstLogin(t *testing.T) {
	for _, peer := range []string{"chromium", "certutil", "node"} {
		testtier.Peer(t, peer)
	}
	modules := testkit.Must(filepath.Abs("../login/testdata/peer/node_modules"))
	if _, err := os.Stat(filepath.Join(modules, "openid-client")); err != nil {
		testtier.Missing(t, "npm's openid-client")
	}
	section := harness.Section(t, appGuide, "## Sign in with a passkey")
	blocks := harness.Blocks(section, "sh")
	chinese := harness.Section(t, "../../docs/guides/app/README.zh-CN.md", "## 用通行密钥登录")
	if !slices.Equal(blocks, harness.Blocks(chinese, "sh")) {
		t.Error("the Chinese guide has other commands")
	}
	w := newWorld(t)
	testkit.Check(t, os.WriteFile(w.path("app.mjs"), []byte(harness.Blocks(section, "js")[0]), 0o600))
	port := testkit.Must(freeport.Range(installation.PortCount + 1))
	app := fmt.Sprint("localhost:", port+installation.PortCount)
	adapt := strings.NewReplacer("localhost:3000", app, "quorate init ", fmt.Sprintf("quorate init --port %d ", port),
		"npm install openid-client@6", "ln -s '"+modules+"' .")
	// The last command of each terminal keeps running.
	terminal := func(name, block string) *process {
		lines := harness.Lines(adapt.Replace(block))
		lines[len(lines)-1] = "exec env " + lines[len(lines)-1]
		testkit.Check(t, os.WriteFile(w.path(name), []byte(strings.Join(lines, "\n")), 0o600))
		return w.start("bash -eu " + name)
	}
	terminal("first.sh", blocks[0]).await(`(?m)^ready `)
	link := terminal("second.sh", blocks[1]).await(`https://\S+#\S+`)
	testkit.Eventually(t, "the app listens", func() bool {
		conn, err := net.Dial("tcp", app)
		return err == nil && conn.Close() == nil
	})

	b := newBrowser(t, chromedp.Env("HOME="+w.dir))
	browsertest.AddAuthenticator(t, b.ctx)
	press := func(selector string) {
		b.until(`document.readyState == "complete" && $(%[1]q) && setTimeout(() => $(%[1]q).click())`, selector)
	}
	b.navigate(link)
	press("#create-passkey")
	b.until(`$("h1").innerText == "Your passkey is ready"`)
	b.navigate("http://" + app)
	press("#by-passkey")
	b.until(`document.readyState == "complete" && $("#consent")`)
	b.shows("#who", `^Signed in as Erin Sun \(E-1001\)$`)
	b.inspect("login consent")
	press("#consent")
	b.until(`location.host == %q && /"acr": "phr"/.test(document.body.innerText)`, app)
	b.shows("body", `"name": "Erin Sun"`)

	w.run("quorate person suspend id:E-1001")
	b.navigate("http://" + app)
	press("#by-passkey")
	b.until(`$("#suspended:not([hidden])")`)
	b.shows("#suspended", `(?i)suspended.* Ask corp`)
	b.inspect("login suspended")

	w.run("%s\n%s", harness.Lines(blocks[1])[0], blocks[2]) // The first line sets a variable.
	checkAppWarnings(&operatorDesk{world: w, t: t})
}

// checkAppWarnings registers apps that will not work, and follows the advice.
func checkAppWarnings(d *operatorDesk) {
	const register = "quorate app register --name Wiki --redirect http://localhost:3000/cb "
	const logout = "--backchannel-logout http://localhost:3000/logout "
	warnings := []string{`warning: .* needs --exempt`, `warning: .* not call the logout URI.* outbound\.allow`}
	d.prints(register+logout+"--json 2>&1 >wiki.json", warnings...)
	d.prints(register+logout+"| tee wiki.out", warnings...)
	d.prints(`$(grep -o 'quorate app update .*' wiki.out)`, `proof +exempt`)
	d.prints(register+"--exempt --json 2>&1 >wiki.json", `^$`)
}

// TestWarnings checks that the pages pass on the warnings about subscribers and apps.
func TestWarnings(t *testing.T) {
	testtier.Soak(t)
	d := newOperatorDesk(t)
	first := d.run(`quorate person enrol --id E-1 --name "José García" --claim email=jg@corp.example`)
	d.finds("/subscribers/"+first, "garcia")
	d.inspect("warnings search")

	second := d.run(`quorate person enrol --id E-2`)
	d.open("/subscribers/" + second + "/change")
	d.fill("claim", "email=JG@corp.example")
	d.submit("done")
	d.wantLinks(".job dd a", "/subscribers/"+first)
	d.inspect("warnings change")

	d.open("/new/app")
	d.fill("name", "Wiki", "redirect", "http://localhost:3000/cb", "backchannel-logout", "http://localhost:3000/out")
	d.submit("done")
	d.shows(".job", `内网应用`, `outbound\.allow`)
	d.inspect("warnings app")

	d.open("/new/subscriber?with=id&lang=en")
	d.fill("id", "E-3", "claim", "email=jg@corp.example")
	d.submit("done")
	d.shows(".job", `Another subscriber has the same`)
	d.inspect("warnings enrol")
}
