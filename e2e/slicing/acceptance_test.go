//go:build e2e

package slicing

import (
	"crypto/tls"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/e2e/harness"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/programs/devnet/roaming"
	"github.com/quorate-pki/quorate/slicing"
)

const (
	video   = "1-000001"
	factory = "1-000002"
	// noHandshake matches what curl prints if it gets no HTTP answer.
	noHandshake = ` 000$`
	auth        = "/nausf-auth/v1/ue-authentications"
	n32c        = "/n32c-handshake/v1/exchange-capability"
)

// create returns a script that asks for a session in a slice, with the certificate of that name.
func create(name string, slice slicing.Slice) string {
	s := roaming.NewSession(slice)
	return fmt.Sprintf("post %s %s '%s' -H 'Authorization: Bearer %s'",
		name, roaming.SessionsPath, s.RandomBody(), s.Token)
}

// TestAcceptance runs its cases in order on one consortium. Each builds on the links that the earlier ones leave.
func TestAcceptance(t *testing.T) {
	s := &story{world: newWorld(t)}
	for _, c := range []struct {
		name string
		run  func()
	}{
		{"a link opens the border", s.firstLink},
		{"slice selection at the home NSSF", s.selection},
		{"free5GC", s.free5GC},
		{"impersonation", s.impersonation},
		{"bad input", s.badInput},
		{"observe only", s.observe},
		{"nginx follows sync", func() { s.sync("nginx") }},
		{"HAProxy follows sync", func() { testtier.Soak(s.t); s.sync("haproxy") }},
		{"one of two slices ends", s.twoSlices},
		{"the last link ends", s.lastLink},
		{"offers", s.offers},
		{"revocations", s.revocations},
		{"rivals and auditors", s.privacy},
		{"a node withholds the end", s.withholding},
		{"rollover to ACME and replacement", s.rollover},
		{"all nodes are down", s.outage},
	} {
		if !t.Run(c.name, func(t *testing.T) { s.t = t; c.run() }) {
			return
		}
	}
}

type story struct {
	*world
	link string // the id of operator one's current link, for the video slice
}

func (s *story) firstLink() {
	s.run(create("one", video), noHandshake)
	s.until("as two; quorate slice explain --dir two --plmn $PLMN one.pem", "disconnect: no-link")
	s.link = s.run("link one " + video)
	accepted := time.Now()
	s.until(create("one", video), " 201$")
	s.t.Logf("the first request passed %s after accept", time.Since(accepted))
	s.run(create("one", factory), `"status":403.*"cause":"SLICE_NOT_LINKED".* 403$`)
	s.run("call one /nudr-dr/v2/subscription-data", "OPERATION_UNKNOWN")
	s.run(`call one /oauth2/token -d scope=nsmf-pdusession --data-urlencode 'requesterPlmn={"mcc":"001","mnc":"01"}' `+
		`--data-urlencode 'targetSnssaiList=[{"sst":9}]'`, "SLICE_NOT_LINKED")
	s.run("as two; quorate slice list --dir two; quorate slice explain --dir two --plmn $PLMN --method POST --path "+
		auth+" one.pem",
		`001-01 +001-02 +active +1-000001`, "allow: link "+s.link[:12])
	s.run("curl -sS "+s.home.await(s.t, `monitor=(\S+)`)+"/metrics", `reason="slice-not-linked",subject="request"} 2`)
}

// selection uses the default terms of the first link.
func (s *story) selection() {
	const choose = `call one /nnssf-nsselection/v2/network-slice-information -G -d nf-type=NSSF --data-urlencode ` +
		`'slice-info-request-for-pdu-session={"sNssai":%s,"roamingIndication":"HOME_ROUTED_ROAMING"}'`
	s.run(fmt.Sprintf(choose, `{"sst":1,"sd":"000001"}`), " 200$")
	s.run(fmt.Sprintf(choose, `{"sst":2}`), "SLICE_NOT_LINKED.* 403$")
}

// session creates a session in the video slice, and returns a function that makes the script for an action on it.
func (s *story) session(name string) func(action string) string {
	var path string
	eventually(s.t, "pdu-sessions/[0-9]", func() string {
		path, _ = s.try(create(name, video) + ` -i | sed -n 's|^location: https://[^/]*\([-a-z0-9/]*\).*|\1|p'`)
		return path
	})
	return func(action string) string {
		return fmt.Sprintf("post %s %s/%s '{}' -H '%s: %s'", name, path, action, slicing.HeaderTarget, roaming.HomeSMF)
	}
}

// free5GC is a soak test because it downloads and compiles the client.
func (s *story) free5GC() {
	testtier.Soak(s.t)
	build := exec.Command("go", "build", "-buildvcs=false", "-o", s.path("free5gc"), ".")
	build.Dir = filepath.Join("testdata", "free5gc")
	if out, err := build.CombinedOutput(); err != nil {
		s.t.Fatalf("%v\n%s", err, out)
	}
	const client = "./free5gc $GATE one.chain one.key two-root.pem 00000f"
	s.run(client, "discovery: 403 .*SLICE_NOT_LINKED.*session: 403 .*SLICE_NOT_LINKED")
	id := s.run("link one 1-00000F")
	accepted := time.Now()
	s.until(client, "discovery: ok\nsession: ok")
	s.t.Logf("both calls passed %s after accept", time.Since(accepted))
	s.run("as one; quorate slice end $LINK " + id)
}

// server returns a script that calls a listener of nginx or HAProxy with a certificate.
func server(socket, name string) string { return "call " + name + " / --unix-socket " + socket }

// stopLater stops the daemon that a hook will start when the subtest ends.
func (s *story) stopLater(program string) {
	testtier.Peer(s.t, program)
	s.t.Cleanup(func() {
		s.run(fmt.Sprintf("[ ! -s %s.pid ] || kill $(cat %[1]s.pid)", program))
		s.until("ls nginx.pid", "No such file") // nginx removes it when it has stopped
	})
}

func (s *story) impersonation() {
	s.run("link three " + video)
	s.until("post three "+n32c+` '{"sender":"sepp.5gc.mnc003.mcc001.3gppnetwork.org"}'`, " 200$")
	s.run("post three "+n32c+` '{"sender":"sepp.5gc.mnc001.mcc001.3gppnetwork.org"}'`, "WRONG_PLMN")
	s.run("call three /nausf-auth/v1/x -H 'Authorization: Bearer "+roaming.NewSession(video).Token+"'", "WRONG_PLMN")
	s.run("as three; sepp forged three 1; ! publish forged three", "refused")
	s.run(create("forged", video), noHandshake)

	// A gate that has dialled operator three does not talk to operator two.
	// It learns of that partner without a restart.
	wrong := s.start(`as one; gate wrong one '"outbound": "127.0.0.1:0", "partners": {}'`)
	dial := "curl -sS --http2-prior-knowledge -H 'Host: sepp.5gc.mnc003.mcc001.3gppnetwork.org' " +
		wrong.await(s.t, `outbound=(\S+)`) + n32c
	s.run(dial, "NO_ROUTE_TO_PLMN")
	s.run(`sed -i 's/"partners": {}/"partners": {"001-03": {"address": "` + s.home.address + `"}}/' wrong.json`)
	s.until(dial, "WRONG_PLMN")

	// The control: with a merged CA file, the forged certificate passes.
	s.stopLater("nginx")
	s.run("mkdir merged; cat one-root.pem three-root.pem >merged/all.pem; QUORATE_SLICE_OUT=merged sh nginx.sh")
	s.until(server("nginx-all", "forged"), "^204$")
}

func (s *story) badInput() {
	s.run("post one "+roaming.SessionsPath+` '{"sNssai":{"sst":9},"sNssai":{"sst":1,"sd":"000001"}}'`,
		"SBI_MALFORMED.* 400$")
	s.run("call one /nnrf-disc/../nudr-dr/v2", "SBI_MALFORMED")
	s.run(fmt.Sprintf("head -c %d /dev/zero >large; post one /nausf-auth/v1/x @large", slicing.MaxBody+1),
		"SBI_TOO_LARGE.* 413$")
}

func (s *story) observe() {
	gate := s.homeGate("observer", "", `"partners": {"001-01": {"observe": true, "observe_ca": "one-root.pem"}}`)
	s.run("sepp unpublished one 1")
	s.run("GATE="+gate.address+"; "+create("one", factory)+"; "+create("unpublished", video)+"; "+
		create("forged", video), " 201.* 201.*"+noHandshake)
	s.until("GATE="+gate.address+"; post three "+roaming.SessionsPath+` '{"sNssai":{"sst":9}}'`, "SLICE_NOT_LINKED")
	gate.await(s.t, "would have refused a request.*slice-not-linked")
}

func (s *story) sync(program string) {
	s.stopLater(program)
	s.start(fmt.Sprintf("as two; exec quorate slice sync --dir two --plmn $PLMN --out %s-partners --hook 'sh %[1]s.sh'",
		program))
	one, three := program+"-001-01", program+"-001-03"
	s.until(server(one, "one"), "^204$")
	s.until(server(three, "three"), "^204$")
	s.run(server(one, "forged"), "(000|400)$")
	s.run("as one; quorate slice suspend $LINK " + s.link[:12])
	s.until(server(one, "one"), noHandshake)
	s.until(server(three, "three"), "^204$")
	s.until("cat "+program+"-partners/slices.json", `"state": "suspended"`)
	s.run("as one; quorate slice resume $LINK " + s.link[:12])
	s.until(server(one, "one"), "^204$")
}

func (s *story) twoSlices() {
	id := s.run("link one " + factory)
	ctx, url := s.t.Context(), "https://"+s.home.address+roaming.SessionsPath
	s.until(create("one", factory), " 201$")
	conn := testkit.Must((&http.Transport{
		Protocols: roaming.HTTP2(), TLSClientConfig: s.tlsConfig("one"),
	}).NewClientConn(ctx, "https", s.home.address))
	defer conn.Close()
	s.underLoad(video, func() {
		testkit.Must(roaming.NewSession(factory).Await(ctx, conn, url, http.StatusCreated))
		s.run("as one; quorate slice end $LINK " + id)
		ended := time.Now()
		testkit.Must(roaming.NewSession(factory).Await(ctx, conn, url, http.StatusForbidden))
		s.t.Logf("the first 403 came %s after end", time.Since(ended))
	})
	if status, cause, err := roaming.NewSession(video).Post(ctx, conn, url); status != http.StatusCreated {
		s.t.Errorf("the other slice on the same connection: %d %s, %v", status, cause, err)
	}
}

func (s *story) lastLink() {
	session := s.session("one")
	config := s.tlsConfig("one")
	config.ClientSessionCache = tls.NewLRUClientSessionCache(1)
	s.open(config)
	conn := s.open(config)
	if !conn.ConnectionState().DidResume {
		s.t.Fatal("the gate does not resume sessions, so this test would prove nothing")
	}
	s.run("as two; quorate slice end $LINK " + s.link)
	if !s.awaitClose(conn) {
		s.t.Error("the gate closed the connection without GOAWAY")
	}
	if _, err := s.connect(config); err == nil {
		s.t.Error("the gate resumed a session after the last link had ended")
	}

	// This link drains for the rest of the test.
	s.run("id=$(link one " + video + " --drain 1h); as two; quorate slice end $LINK $id")
	s.until(create("one", video), "LINK_STOPPED")
	s.run(session("modify"), "LINK_STOPPED")
	s.run(session("release"), " 200$")
	s.run("post one "+n32c+` '{"supportedSecCapabilityList":["NONE"]}'`, " 200$")
}

func (s *story) offers() {
	s.run("as two; ! quorate slice accept $LINK offer.json", "already|repeat|replay|once")
	s.run(`as one; ! quorate contract call $SIGNER slicing link id=$(openssl rand -hex 32) visited=001-01 home=001-02`,
		"owner of 001-02")
	s.run(`as one; quorate slice offer $LINK --visited 001-01 --home 001-02 --slice 1-5ec4e7 --slice ` + video + ` \
		--to-home /nsmf-pdusession,/secret-customer --drain 0s offer.json`)
	s.run("as two; sed s/5ec4e7/000002/ offer.json >altered.json; ! quorate slice accept $LINK altered.json",
		"offer-invalid")
	s.run("as one; ! quorate slice accept $LINK offer.json")
	s.run("as three; ! quorate slice accept $SIGNER --dir thief offer.json")
	s.link = s.run("as two; quorate slice accept $LINK --json offer.json | grep -o '[0-9a-f]\\{64\\}'")
	s.run("as two; quorate slice suspend $LINK "+s.link+"; as one; ! quorate slice resume $LINK "+s.link,
		"op-one has not suspended")
	s.run("as two; quorate slice resume $LINK " + s.link)
	s.until(create("one", video), " 201$")
}

func (s *story) revocations() {
	s.run(`as three; sepp second three 3; publish second three; new_ca other; sepp other other 3; publish other other`)
	for _, c := range []struct{ name, script string }{
		{"three", "quorate cert revoke $ADMINS --reason keyCompromise three.pem"},
		{"other", "quorate org ca retire $ADMINS --key other-ca.key other-ca.pem"},
		{"other", "quorate org ca revoke $ADMINS other-ca.pem"},
		{"second", "quorate org key revoke $ADMINS three.pub"},
	} {
		conn := s.open(s.tlsConfig(c.name))
		s.run("as three; " + c.script)
		s.awaitClose(conn)
		s.run("call "+c.name+" /nausf-auth/v1/x", noHandshake)
		if strings.Contains(c.script, "retire") {
			s.run("as three; register other")
		}
	}
}

func (s *story) privacy() {
	s.run("as three; quorate slice list --dir three --json >list.json; grep -c "+s.link+
		" list.json; ! grep -e 5ec4e7 -e secret- list.json", "^1$")
	s.run("grep -rqa " + s.link + " q/members; ! grep -rla -e 1-5ec4e7 -e secret-customer q/members")
	s.until("quorate audit follow --once --dir audit; echo exit $?", "exit 0$")
}

func (s *story) withholding() {
	id := s.run("link one " + factory)
	var gates []*process
	liars := []*withholder{s.withholder(), s.withholder()}
	for i, honest := range []string{"", ",$QUORATE_NODE"} {
		gates = append(gates, s.homeGate(fmt.Sprint("lied-to-", i), liars[i].URL+honest, `"max_age": "5s"`))
		s.until("GATE="+gates[i].address+"; "+create("one", factory), " 201$")
		liars[i].frozen.Store(true)
	}
	eventually(s.t, "true", func() string { return fmt.Sprint(liars[0].stuck.Load()) })
	s.run("as one; quorate slice end $LINK " + id)
	// A gate with a second node learns of the end. One without refuses everything once its view is too old.
	s.until("GATE="+gates[1].address+"; "+create("one", factory), "SLICE_NOT_LINKED")
	s.until("GATE="+gates[0].address+"; "+create("one", factory), noHandshake)
	gates[0].await(s.t, "slice-view-stale")
}

func (s *story) rollover() {
	s.enrol("one", "001-01")
	s.enrol("two", "001-02")
	// Each gate must know the other's new certificate before it is shown. A new link proves that both are up to date.
	replace := func() {
		s.link = s.run("link one " + video + " --slice 1-0000aa --replaces " + s.link)
		transport := &http.Transport{Protocols: roaming.HTTP2()}
		defer transport.CloseIdleConnections()
		testkit.Must(roaming.NewSession("1-0000aa").Await(s.t.Context(), transport,
			"http://"+s.visited.address+roaming.SessionsPath, http.StatusCreated))
	}
	renew := func(operator string, gate *process) func() {
		return func() {
			s.run(fmt.Sprintf("cp %s-acme.key gate-%[1]s.key; cp %[1]s-acme.chain gate-%[1]s.chain", operator))
			gate.await(s.t, "using the renewed certificate")
		}
	}
	s.underLoad(video, replace, renew("two", s.home), renew("one", s.visited), func() {
		s.run(`for name in one two; do as $name; quorate slice anchor $SIGNER --plmn $PLMN --withdraw $name-ca.pem; done
			cat $OP_TWO_CA >>two-root.pem`)
		s.until(create("one", video), noHandshake)
	})
	s.run(create("one-acme", video), " 201$")
}

func (s *story) outage() {
	s.run("cp q/env env")
	s.up.stop()
	s.write("q/env", testkit.Must(os.ReadFile(s.path("env"))))
	s.run(create("one-acme", video), " 201$")
	session := s.session("one-acme")
	s.home.stop()
	s.home = s.homeGate("two", "")
	s.run(session("modify"), " 200$")
	s.run(create("one-acme", video), " 201$")
	s.run("quorate slice suspend --local --dir two " + s.link)
	s.until(create("one-acme", video), "LINK_STOPPED")
	s.run("quorate slice resume --local --dir two " + s.link)
	s.until(create("one-acme", video), " 201$")
	s.home.stop()
	s.home = s.homeGate("two", "", `"max_age": "1ms"`)
	s.run(create("one-acme", video), noHandshake)
	s.home.await(s.t, "slice-view-stale")
}

// TestThousandLinks sets up and ends 1,000 links, and loads the gate. The benchmark fails if a link has no effect.
func TestThousandLinks(t *testing.T) {
	testtier.Soak(t)
	harness.Uses(t)
	bench := filepath.Join(t.TempDir(), "quorate-bench")
	testkit.Must(0, harness.Build("quorate-bench", bench))
	cmd := exec.CommandContext(t.Context(), bench, "slice", "--samples", "10", "--turns", "1", "--json")
	cmd.Stderr = t.Output()
	out := testkit.Must(cmd.Output())
	t.Logf("%s", out)
	var figures struct {
		Links int
		Ratio float64
	}
	if err := json.Unmarshal(out, &figures); err != nil || figures.Links != 1000 || figures.Ratio <= 0 {
		t.Errorf("unexpected figures: %v", err)
	}
}

func TestDemo(t *testing.T) {
	harness.Uses(t)
	if out, err := exec.CommandContext(t.Context(), "quorate", "demo", "slicing").CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
}
