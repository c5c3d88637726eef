//go:build e2e

package pages

import (
	"os"
	"strconv"
	"strings"
	"testing"

	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/internal/testtier"
)

// awaitListed waits until "quorate device list" with some arguments counts a number of devices.
func (w *world) awaitListed(arguments string, devices int) {
	w.t.Helper()
	testkit.Eventually(w.t, "the list of "+arguments, func() bool {
		out, _ := w.command("quorate device list --json " + arguments + " | jq .total").Output()
		return strings.TrimSpace(string(out)) == strconv.Itoa(devices)
	})
}

// lotOf returns the path of the page of a batch file.
func (w *world) lotOf(file string) string {
	return "/batches/" + w.run("(quorate batch check --json %s || true) | jq -r .batch", file)
}

// signAndSee submits a form, checks what its question shows, and confirms.
func (b *browser) signAndSee(state string, patterns ...string) {
	b.t.Helper()
	b.submit("asking")
	b.shows(".job", patterns...)
	b.confirm(state)
}

// TestFirstLot leads a new vendor from the first page to their first lot, and then through a factory's daily work.
func TestFirstLot(t *testing.T) {
	w, _ := alone(t, "--vendor")
	b := w.pages("")
	b.open("/?lang=zh-Hans")
	b.follow(`main a[href="/batches/new"]`)
	b.shows("form.action pre", `--range CORP-000001\.\.CORP-000100 --dns-suffix units\.corp\.example`)
	b.fill("range", "CORP-9..CORP-1")
	b.signAndSee("failed")
	b.shows(`.field[data-name=range] .error`, `CORP-9`)
	if typed := b.eval(`$("[name=range]").value`); typed != "CORP-9..CORP-1" {
		t.Errorf("the field has %q", typed)
	}
	b.inspect("lot with a wrong range")
	b.fill("range", "CORP-000001..CORP-000060")
	b.signAndSee("done", `batch-1\.batch`)
	b.inspect("lot generated")
	b.follow(`.job a[href$="/publish"]`)
	b.submit("asking")
	b.inspect("lot question")
	b.confirm("done")
	b.inspect("lot published")
	receipts := b.download(`.job a[href$="/files/receipts"]`, "batch-1.receipts")
	w.run("quorate batch receipt --receipts %s --out shipped CORP-000042; "+
		"quorate cert status shipped/*.pem; tar -tf batch-1-keys.tar CORP-000060/key.pem", receipts)
	w.awaitListed("", 60)

	lot := w.lotOf("batch-1.batch")
	b.open(lot + "/receipts")
	b.fill("serials", "CORP-000001\nCORP-000002")
	b.submit("done")
	b.download(`.job a.download`, "receipts.zip")

	w.run("truncate --size=-1 batch-1.receipts")
	b.open(lot)
	b.inspect("lot with missing receipts")
	b.follow(`main a.primary[href$="/publish"]`)
	b.signAndSee("done")
	w.run("quorate batch receipt --receipts batch-1.receipts CORP-000060")

	findAndRevoke(w, b)
	refuseDevices(w, b)
	const device = "?vendor=corp&serial=CORP-000001"
	refused := w.lotOf("foreign.batch")
	b.tour("/batches", "/batches/new", "/batches/import", "/batches/upload", lot, lot+"/check", lot+"/publish",
		lot+"/receipts", lot+"/revoke", refused+"/refused", "/devices?serial=CORP-00000", "/devices/export",
		"/devices/show?vendor=corp&serial=CORP-000007", "/devices/revoke"+device)
	b.open("/batches?lang=zh-Hans")
	b.shows("main", `<img src=x>\.batch`)

	b.open(lot + "/revoke")
	b.fill("range", "CORP-000010..CORP-000012")
	b.signAndSee("done", `CORP-000010\.\.CORP-000012`)
	w.awaitListed("--status revoked", 4)
	b.open(lot + "/revoke")
	b.submit("asking")
	b.inspect("lot revocation question")
	b.confirm("done")
	b.inspect("lot revoked")
	w.awaitListed("--status revoked", 60)

	surviveAKill(w, b)
}

// findAndRevoke pages through the 60 devices, exports them, and revokes one.
func findAndRevoke(w *world, b *browser) {
	b.open("/devices")
	b.follow(`main a[href*="after="]`)
	if rows := b.eval(`$$("tbody tr").length`); rows != "10" {
		w.t.Errorf("the second page has %s rows", rows)
	}
	b.fill("serial", "corp-00000")
	b.follow(`form.fields button`)
	b.follow(`main a[href^="/devices/export"]`)
	b.submit("done")
	if lines := w.run("wc -l < %s", b.download(`.job a.download`, "devices.csv")); lines != "10" {
		w.t.Errorf("the export has %s lines", lines)
	}
	b.follow(`.job a[href^="/devices?"]`)
	b.follow(`main a[href*="serial=CORP-000007"]`)
	b.download(`main a[href^="/devices/receipt"]`, "CORP-000007.pem.tlog-proof")
	certificate := b.download(`main a[href^="/devices/certificate"]`, "CORP-000007.pem")
	w.run("(quorate cert verify %s || true) | grep '^log index'", certificate)
	b.follow(`main a[href^="/devices/revoke"]`)
	b.fill("reason", "keyCompromise")
	b.submit("asking")
	b.shows(".job", `CORP-000007`, `keyCompromise`)
	b.inspect("device revocation question")
	b.confirm("done")
	b.follow(`.job a[href^="/devices/show"]`)
	b.shows(".timeline", `keyCompromise`, `corp`)
	w.awaitListed("--status revoked", 1)
}

// refuseDevices imports and uploads lots with devices that are refused, and with hostile names.
func refuseDevices(w *world, b *browser) {
	w.run(`mkdir line; cd line
		quorate batch new --org corp --range OTHER-01..OTHER-55 --dns-suffix corp.example \
			--signer ../corp/offline/line.key --out foreign.batch --key-archive keys.tar
		quorate batch new --org corp --range CORP-X1..CORP-X2 --dns-suffix corp.example \
			--signer ../corp/offline/line.key --out '../<img src=x>.batch' --key-archive more-keys.tar
		quorate device new --org corp --serial CORP-A --dns a.corp.example --out a
		head -n 3 a/cert.pem > '<img src=x>.pem'
		tar -cf certificates.tar a/cert.pem '<img src=x>.pem'`)
	b.open("/batches/import")
	b.fill("source", w.path("line/certificates.tar"))
	b.signAndSee("partial")
	b.until(`$("form.action").hidden`)
	b.shows(".job table", `<img src=x>\.pem`)
	w.run("quorate batch check batch-2.batch | grep '1 valid'")

	b.open("/batches/upload")
	b.fill("batch", w.path("line/keys.tar"))
	b.submit("failed")
	b.shows(`.field[data-name=batch] .error`, `not a batch file`)
	b.fill("batch", w.path("line/foreign.batch"))
	b.submit("done")
	w.run("cmp foreign.batch line/foreign.batch; [ ! -e keys.tar.batch ]")
	b.follow(`.job a[href$="/publish"]`)
	b.follow(`main a[href$="/check"]`)
	b.submit("negative")
	b.shows(".job", `serial-not-owned`)
	b.follow(`.job a[href$="/publish"]`)
	b.signAndSee("negative")
	b.inspect("lot with refusals")
	b.follow(`.job a[href$="/refused"]`)
	b.follow(`main a[href*="after="]`)
	b.shows("tbody", `^\s*OTHER-51\s+serial-not-owned`, `OTHER-55`)
}

// surviveAKill kills the program during a submission, and completes that with the next one.
func surviveAKill(w *world, b *browser) {
	w.run(`mkdir large; quorate batch new --org corp --range CORP-L0001..CORP-L3000 --dns-suffix corp.example \
		--signer corp/offline/line.key --out large/lot.batch --key-archive large/keys.tar`)
	lot, program := w.lotOf("large/lot.batch"), w.start("TMPDIR=$PWD quorate ui --dir large")
	b.enter(strings.TrimSpace(program.await(linkPattern)))
	b.follow(`main a[href="` + lot + `/publish"]`)
	b.submit("asking")
	b.press(`[data-post$="answer=yes"]`)
	b.until(`$("progress[max='3000']") || $("[data-state=done]")`)
	testkit.Check(w.t, program.cmd.Process.Signal(os.Kill))
	<-program.ended
	// The kill may have come too late, so the last write of the receipts is lost in any case.
	w.run("truncate --no-create --size=-1 large/lot.receipts")

	b.enter(w.startPages("--dir large"))
	b.open("/?lang=zh-Hans")
	b.follow(`main a[href="` + lot + `/publish"]`)
	b.signAndSee("done")
	w.awaitListed("--status good", 3000)
	b.open(lot)
	w.run("quorate batch receipt --receipts %s --out shipped CORP-L0001 CORP-L2500 CORP-L3000",
		b.download(`main a[href$="/files/receipts"]`, "lot.receipts"))
	if rows := w.run("grep -c ,published, large/lot-report.csv"); rows != "3000" {
		w.t.Errorf("the report has %s published devices", rows)
	}
}

// TestTransfers hands devices from a vendor to an operator, where two admins of each must sign.
func TestTransfers(t *testing.T) {
	testtier.Soak(t)
	w := consortium(t, "--members 1")
	w.run(`KEYS=q/orgs/acme-cells
		quorate batch new --org acme-cells --range ACME-1..ACME-6 --signer $KEYS/line.key --out lot.batch \
			--key-archive keys.tar
		quorate batch submit --signer $KEYS/line.key lot.batch
		mkdir one; cp $KEYS/admin-1.key one`)
	w.awaitListed("", 6)
	lot, b := w.lotOf("lot.batch"), w.pages("")
	b.tour("/batches/new?org=bolt-sensors", lot+"/transfer", "/devices/transfer?vendor=acme-cells&serial=ACME-6",
		"/devices/accept")

	b.open(lot + "/transfer?lang=zh-Hans")
	b.fill("to", "op-one", "range", "ACME-1..ACME-3")
	b.signAndSee("done", `ACME-3`, `op-one`)
	b.inspect("lot offered")
	offer := b.download(`.job a.download`, "transfer.offer")
	b.open("/devices/accept")
	b.fill("offer", offer)
	b.submit("done")
	b.inspect("transfer review")
	b.fill("signer", "op-one/admin-2.key") // The second admin signs later.
	b.step(nextForm, "asking")
	b.shows(".job", `3 devices from acme-cells to op-one`, `ACME-1\.\.ACME-3`)
	b.inspect("transfer question")
	b.confirm("partial")
	w.run("quorate batch accept --signer q/orgs/op-one/admin-2.key %s",
		b.download(`.job a.download`, "transfer.offer"))
	w.awaitListed("--holder op-one", 3)

	b.open("/sign?lang=en")
	b.fill("file", offer)
	b.submit("done")
	b.step(".aside form.action p > button", "done")
	w.run("[ $(grep -c '^transfer ACME-' %s) = 3 ]", b.download(".aside a.download", "operations.txt"))
	b.inspect("transfer listed")

	b.open("/devices/transfer?vendor=acme-cells&serial=ACME-4&lang=zh-Hans")
	b.fill("to", "op-two", "devices", "acme-cells/ACME-5")
	b.signAndSee("done", `ACME-4`, `ACME-5`)
	offer = b.download(`.job a.download`, "transfer.offer")
	b.open("/devices/accept")
	b.fill("offer", offer)
	b.submit("done")
	b.step(nextForm, "asking")
	b.shows(".job .job", `ACME-5`)
	b.confirm("done")
	b.inspect("transfer accepted")
	w.awaitListed("--holder op-two", 2)
	b.open("/batches?holder=op-two")
	b.shows("tbody", `lot\.batch`, `acme-cells, op-one, op-two`)
	b.open("/batches?holder=bolt-sensors")
	b.until(`!$("tbody")`)
	b.open("/devices/show?vendor=acme-cells&serial=ACME-4")
	b.shows(".timeline", `op-two`)

	// One admin of the vendor, without the line key, can only start a revocation.
	b.enter(w.startPages("--key-dir one"))
	b.open("/devices?lang=zh-Hans")
	for _, path := range []string{
		"/batches/new", lot + "/publish", "/devices/transfer?vendor=acme-cells&serial=ACME-4",
	} {
		b.navigate(b.origin + path)
		b.shows("#problem", `--key-dir.*admin-role-missing`)
	}
	b.open("/devices/revoke?vendor=acme-cells&serial=ACME-6")
	b.signAndSee("done", `ACME-6`)
	b.inspect("revocation offered")
	offer = b.download(`.job a.download`, "revocation.offer")
	w.run("quorate sign --yes --signer q/orgs/acme-cells/admin-2.key %[1]s; quorate sign --yes --submit %[1]s", offer)
	w.awaitListed("--status revoked", 1)
	b.open(lot + "/revoke")
	b.signAndSee("done")
	offer = b.download(`.job a.download`, "revocation.offer")
	w.run("quorate sign --yes --signer q/orgs/acme-cells/admin-2.key %[1]s; quorate sign --yes --submit %[1]s", offer)
	w.awaitListed("--status revoked", 6)

	b.enter(w.startPages("--key-dir q/orgs/regulator"))
	b.navigate(b.origin + "/batches")
	b.shows("#problem", `admin-role-missing`)
}
