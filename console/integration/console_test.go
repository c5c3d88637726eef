package integration

import (
	"context"
	"crypto"
	"encoding/pem"
	"fmt"
	"html"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/url"
	"regexp"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/console"
	"github.com/quorate-pki/quorate/console/index"
	"github.com/quorate-pki/quorate/internal/share"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/internal/testtier"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/programs/devnet/devnettest"
)

func serials(page console.Inventory) string {
	var out []string
	for _, d := range page.Devices {
		out = append(out, strings.TrimPrefix(d.Serial, "ACME-"))
	}
	return strings.Join(out, " ")
}

var markup = regexp.MustCompile(`(\s*<[^>]*>)+\s*`)

// textOf returns the text of a page, with one space in place of its markup.
func textOf(body string) string { return html.UnescapeString(markup.ReplaceAllString(body, " ")) }

// expect checks which devices each filter lists, and that their own pages agree about their status.
func (w *world) expect(want map[string]string) {
	w.t.Helper()
	for query, listed := range want {
		page := w.list(query)
		if got := serials(page); got != listed || page.Total != int64(len(page.Devices)) {
			w.t.Errorf("%q lists %q with a total of %d, want %q", query, got, page.Total, listed)
		}
		for _, d := range page.Devices {
			_, _, body := fetch(http.Get(w.base + "/devices/" + d.Device))
			if !strings.Contains(textOf(body), fmt.Sprint("Device ", d.Serial, " ", d.Status)) {
				w.t.Errorf("%s is listed as %s, but its page says: %s", d.Serial, d.Status, textOf(body))
			}
		}
	}
}

func TestListsFollowTheLedger(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	w := newWorld(t, 1)
	noon := time.Now().UTC().AddDate(3, 0, 0).Truncate(24 * time.Hour).Add(12 * time.Hour)
	first := w.publish(noon, "ACME-1", "ACME-2", "ACME-3", "ACME-4")
	second := w.publish(noon.Add(time.Hour), "ACME-5", "ACME-6")
	w.publish(noon.AddDate(1, 0, 0), "ACME-7", "ACME-8")
	w.change("ACME-1", ledger.Suspend, ledger.CertificateHold)
	w.change("ACME-2", ledger.Revoke, ledger.KeyCompromise)
	w.transfer("ACME-3", "op-one")
	w.transfer("ACME-5", "op-two")
	w.enrol("ACME-3")
	halfPast := noon.Add(30 * time.Minute).Format(time.RFC3339)
	w.expect(map[string]string{
		"":                                       "8 7 6 5 4 3 2 1",
		"status=good":                            "8 7 6 5 4 3",
		"status=suspended":                       "1",
		"status=revoked":                         "2",
		"status=expired":                         "",
		"vendor=bolt-sensors":                    "",
		"vendor=acme-cells&holder=op-one":        "3",
		"holder=acme-cells&status=good":          "8 7 6 4",
		"batch=" + first.String():                "4 3 2 1",
		"expires-before=" + halfPast:             "4 3 2 1",
		"expires-after=" + halfPast:              "8 7 6 5",
		"expires-before=" + halfPast[:10]:        "",
		"expires-after=" + halfPast[:10]:         "8 7 6 5 4 3 2 1",
		"holder=op-two&batch=" + second.String(): "5",
	})
	var pages []string
	for page := w.list("limit=3"); ; page = w.list(fmt.Sprint("limit=3&before=", page.Next)) {
		if pages = append(pages, fmt.Sprint(serials(page), "/", page.Total)); page.Next == 0 {
			break
		}
	}
	if got := strings.Join(pages, ", "); got != "8 7 6/8, 5 4 3/8, 2 1/8" {
		t.Errorf("pages: %s", got)
	}

	w.change("ACME-1", ledger.Resume, ledger.RemoveFromCRL)
	w.rekey("ACME-6", noon.AddDate(2, 0, 0)) // Its new certificate is not in the batch.
	d := w.record("ACME-4")
	w.do(ledger.OpRetire, ledger.Retire{Target: d.Key, Previous: d.LastEvent}, w.admins("acme-cells")...)
	d = w.record("ACME-3")
	w.do(ledger.OpReturn, ledger.Return{Target: d.Key, Previous: d.LastEvent}, w.admins("op-one")...)
	w.do(ledger.OpBulkRevocation, ledger.BulkRevocation{
		Scope: ledger.ScopeBatch, Target: second[:], Reason: ledger.Superseded,
	}, w.admins("acme-cells")...)
	w.expect(map[string]string{
		"status=good":    "8 7 6 3 1",
		"status=retired": "4",
		"status=revoked": "5 2",
		"holder=op-one":  "",
		"expires-after=" + noon.AddDate(1, 6, 0).Format(time.DateOnly): "6",
	})

	w.transfer("ACME-7", "op-one")
	operatorCertificate := testkit.Must(w.Client.Find(t.Context(), w.enrol("ACME-7"))).LogIndex
	caKey := ledger.Sum(w.OpOne.Env.Issuer.Chain()[0].RawSubjectPublicKeyInfo)
	w.do(ledger.OpBulkRevocation, ledger.BulkRevocation{
		Scope: ledger.ScopeCA, Target: caKey[:], From: operatorCertificate, Reason: ledger.Superseded,
	}, w.admins("op-one")...)
	line := w.Signer(t, "acme-cells", "line.key").KeyID()
	w.do(ledger.OpBulkRevocation, ledger.BulkRevocation{
		Scope: ledger.ScopeLineKey, Target: line[:], From: w.devices["ACME-8"].LogIndex, Reason: ledger.Superseded,
	},
		w.admins("acme-cells")...)
	w.expect(map[string]string{"status=good": "7 6 3 1", "status=revoked": "8 5 2"})
	if _, _, body := fetch(http.Get(w.base + "/search?q=acme-7.")); !strings.Contains(textOf(body),
		"acme-7.acme-cells.example good acme-cells #"+fmt.Sprint(w.devices["ACME-7"].LogIndex)+
			" acme-7.op-one.example revoked") {
		t.Errorf("the CA's bulk revocation is missing in: %s", textOf(body))
	}

	acme := w.orgID("acme-cells")
	w.propose("Revoke all", ledger.OpBulkRevocation, ledger.BulkRevocation{
		Scope: ledger.ScopeOrganisation, Target: acme[:], Reason: ledger.PrivilegeWithdrawn,
	}, 1)
	w.expect(map[string]string{"status=good": "", "status=revoked": "8 7 6 5 3 2 1", "status=retired": "4"})
	_, _, body := fetch(http.Get(w.node))
	if !strings.Contains(textOf(body), "Devices 8 good: 0 Certificates 11 revoked: 11") {
		t.Errorf("the overview's counters are wrong: %s", textOf(body))
	}
}

func TestStatusInAdvance(t *testing.T) {
	t.Parallel()
	w, expires := newWorld(t, 1), time.Now().AddDate(1, 0, 0)
	// publish publishes a certificate of ACME-1 with a status in advance.
	publish := func(key crypto.Signer, action ledger.Action, why uint64) uint64 {
		der := selfIssue(key, "ACME-1", expires)
		w.devices["ACME-1"] = devnettest.Device{Key: key, DER: der}
		w.do(ledger.OpAdvanceStatus, ledger.AdvanceStatus{
			Owner: w.orgID("acme-cells"), Action: action, Scope: ledger.ScopeCertificate, Reason: why,
			Target: testkit.Must(profile.Read(der)).TBSHash,
		}, w.admins("acme-cells")...)
		return w.do(ledger.OpPublish, ledger.Publish{Profile: 1, Certificate: der},
			w.Signer(t, "acme-cells", "line.key"))
	}
	key := devnettest.NewKey(t)
	revoked := publish(key, ledger.Revoke, ledger.Superseded)
	w.expect(map[string]string{"": ""})
	_, _, body := fetch(http.Get(fmt.Sprintf("%s/entries/%d", w.base, revoked)))
	if !strings.Contains(textOf(body), "This certificate is revoked") {
		t.Errorf("the certificate's page says: %s", textOf(body))
	}
	publish(key, ledger.Suspend, ledger.CertificateHold)
	w.expect(map[string]string{"status=suspended": "1", "status=good": ""})
	w.change("ACME-1", ledger.Resume, ledger.RemoveFromCRL)
	w.transfer("ACME-1", "op-one")
	publish(devnettest.NewKey(t), ledger.Revoke, ledger.KeyCompromise)
	w.expect(map[string]string{"": "1", "status=good&holder=op-one": "1"})
}

func TestPages(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 1)
	s := w.populate()
	admin := devnettest.NewKey(t)
	registration := w.propose("Admit new-cells", ledger.OpOrganisation, ledger.Organisation{
		Name: "new-cells", LegalName: "New Cells", Roles: ledger.RoleVendor,
		AdminKeys: [][]byte{testkit.Must(ca.SPKI(admin.Public()))}, AdminM: 1, Profiles: []uint64{1}, QuotaDay: 5,
		QuotaTotal: 50,
	}, 0)
	set, _, err := w.Client.Members().Latest(t.Context())
	next := testkit.Must(set, err).Successor()
	next.Members[0].Keys[ledger.KeyTLS] = testkit.Must(ca.SPKI(admin.Public()))
	document, governor := ledger.Encode(next), w.Governors(t)[0]
	consent := ledger.MemberSignature{
		Key:       governor.KeyID(),
		Signature: testkit.Must(governor.SignCOSE(ledger.MemberSetMessage(document))),
	}
	rotation := w.propose("Rotate a key", ledger.OpMemberSet, ledger.MemberSetChange{
		Document:   document,
		Signatures: []ledger.MemberSignature{consent},
	}, 0)
	digest := testkit.Must(w.Client.Governance().Proposal(t.Context(), registration)).Row().Digest
	for _, c := range []struct {
		path   string
		status int
		want   string
	}{
		{"/", 200, "ca-a leader, this node online"},
		{"/?span=year", 200, "61 in this period"},
		{"/devices", 200, "Next page"},
		{w.devicePath("ACME-0001"), 200, "Owner acme-cells Holder op-one Activation good op-one"},
		{w.devicePath("ACME-0001"), 200,
			"Timeline .* Activated by op-one .* Transferred to op-one .* Key resumed .* Key suspended .* Published by"},
		{w.devicePath("ACME-0001"), 200, "Operator certificates .*acme-0001.op-one.example[^#]* good op-one"},
		{w.devicePath("ACME-0060"), 200, "Timeline Bulk revocation batch, superseded"},
		{w.devicePath("ACME-0060"), 200, `revoked This device is revoked Bulk revocation batch, superseded · \d{4}-`},
		{w.devicePath("ACME-0054"), 200, "suspended This device is suspended Key suspended by the owner"},
		{w.devicePath("ACME-0001"), 200, "ACME-0001 good Summary"},
		{"/entries", 200, `Log index Proposal: Rotate a key [^#]*#\d+ Proposal: Admit new-cells .* op-one called ` +
			`notes.write key="greeting", text=.* Next page`},
		{"/entries?all", 200, "Log index End of a block .* Transaction"},
		{"/entries?before=2", 200, "Bootstrap channel main [^#]*#[01] Reported"},
		{"/entries?before=x", 400, "bad-filter"},
		{fmt.Sprint("/entries/", s.call), 200,
			`notes.write Arguments key "greeting" text "[^ ]+<img .* Submitted by op-one .* Contract write greeting "`},
		{"/batches", 200, s.batch.String()[:12] + " acme-cells 6 6 .* acme-cells 54 0"},
		{"/organisations", 200, "bolt-sensors Bolt II " + regexp.QuoteMeta(hostile)},
		{"/organisations/op-one", 200, "Devices made 0 Devices held 1"},
		{"/namespaces", 200, "ACME- serial acme-cells active"},
		{"/cas", 200, `op-one active [^#]* 1 \d{4}-`},
		{"/proposals", 200, "Rename again in effect"},
		{"/proposals", 200, fmt.Sprintf(`Admit new-cells quorate gov approve --signer KEY --digest %s %d open`,
			digest, registration)},
		{fmt.Sprint("/proposals/", registration), 200,
			fmt.Sprintf(`approves it with quorate gov approve --signer KEY --digest %s %d `, digest, registration)},
		{fmt.Sprint("/proposals/", s.renamed), 200, `Votes [^-]*-a approve #\d+ Change organisation`},
		// Before is the name at that time.
		{fmt.Sprint("/proposals/", s.renamed), 200, `legal name Bolt [^"I]+ Bolt "'>`},
		{fmt.Sprint("/proposals/", s.upgrade), 200, `version 1 2 .*- +"""Stores a note.""" \+ +"""Saves a note."""`},
		{fmt.Sprint("/proposals/", registration), 200, fmt.Sprintf("not voted .* Register organisation new-cells .* "+
			"profiles – small-cell .* new-cells admin 1 key – %x", devnettest.KeyID(t, admin))},
		{fmt.Sprint("/proposals/", rotation), 200, fmt.Sprintf("Change the members Field Before After member set 1 2 "+
			"SHA-256 [0-9a-f ]{129} ca-a tls key [0-9a-f]{64} %x Reported", devnettest.KeyID(t, admin))},
		{"/contracts", 200, "notes active 2 Keeps short notes"},
		{"/contracts/notes", 200, "Recent calls .* write key=\"greeting\", text=.* op-one .* Source .*def write"},
		{"/contracts/notes/queries/read?arg.key=greeting&arg.times=1", 200, "Result .*onerror"},
		{"/contracts/notes/queries/read?arg.key=greeting&arg.times=many", 200, "bad-arguments"},
		{"/contracts/notes/queries/keys", 200, `Result .*"greeting"`},
		{"/contracts/notes/queries/write", 404, "Not found"},
		{"/devices?vendor=nobody", 400, `bad-filter: vendor "nobody" is not a registered organisation`},
		{"/devices?before=-1", 400, "bad-filter"},
		{"/devices?expires-after=soon", 400, "bad-filter"},
		{"/devices.json?limit=1001", 400, "bad-filter"},
		{"/devices?batch=" + strings.Repeat("a", 20000), 413, "too-large"},
		{"/devices/" + strings.Repeat("0", 64), 404, "Not found"},
		{"/entries/99999", 404, "Not found"},
		{"/proposals/1", 404, "Not found"},
		{"/nothing", 404, "Not found"},
	} {
		status, _, body := fetch(http.Get(w.base + c.path))
		if status != c.status || !regexp.MustCompile("(?s)"+c.want).MatchString(textOf(body)) {
			t.Errorf("%.80s: got %d, want %d and %q in: %.3000s", c.path, status, c.status, c.want, textOf(body))
		}
	}
	for i := range testkit.Must(w.Client.Head(t.Context())).Size {
		status, _, body := fetch(http.Get(fmt.Sprint(w.base, "/entries/", i)))
		if status != 200 || strings.Contains(body, "<img src=x") {
			t.Errorf("entry %d: %d %s", i, status, textOf(body))
		}
	}
	t.Run("search", func(t *testing.T) { testSearch(t, w, s) })
}

func testSearch(t *testing.T, w *world, s story) {
	pasted := func(der []byte) string {
		return strings.ReplaceAll(string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})), "\n", "")
	}
	d, device := w.devices["ACME-0002"], w.devicePath("ACME-0002")
	set, _, err := w.Client.Members().Latest(t.Context())
	prefix := "did:quorate:" + testkit.Must(set, err).Consortium
	for _, c := range []struct{ query, path, want string }{
		{" acme-0002 ", device, "ACME-0002"},
		{"acme-cells/ACME-0002", device, "ACME-0002"},
		{"ACME-0002.acme-cells.example", device, "ACME-0002"},
		{prefix + ":device:acme-cells:ACME-0002", device, "ACME-0002"},
		{fmt.Sprint(d.LogIndex), device, "ACME-0002"},
		{fmt.Sprintf("%x", w.record("ACME-0002").Key[:]), device, "ACME-0002"},
		{pasted(d.DER), device, "ACME-0002"},
		{pasted(s.operatorCertificate),
			fmt.Sprint("/entries/", testkit.Must(w.Client.Find(t.Context(), s.operatorCertificate)).LogIndex),
			"Device ACME-0001"},
		{prefix + ":org:op-two", "/organisations/op-two", "op-two"},
		{s.batch.String(), "/devices", "Matching devices: 6."},
		{"ACME-005", "/search", "ACME-0054 suspended"},
		{"ACME-%", "/search", "Nothing matches"},
		{hostile, "/search", "Nothing matches"},
		{"did:quorate:other.example:org:op-two", "/search", "no device or organisation with this DID"},
		{pasted(selfIssue(d.Key, "ACME-0002", time.Time{})), "/search", "does not have this certificate"},
		{pasted(d.DER) + "-----BEGIN PRIVATE KEY-----secret", "/search", "That is a private key"},
		// Ed25519, without PEM lines
		{"MC4CAQAwBQYDK2VwBCIEI" + strings.Repeat("A", 43), "/search", "That is a private key"},
	} {
		_, path, body := fetch(http.PostForm(w.base+"/search", url.Values{"q": {c.query}}))
		if path != "/console/main"+c.path || !strings.Contains(textOf(body), c.want) ||
			strings.Contains(body, "secret") || strings.Contains(body, "<img src=x") {
			t.Errorf("%.50q leads to %s, want %s and %q in: %.500s", c.query, path, c.path, c.want, textOf(body))
		}
	}
}

// stalledLedger is a ledger that never returns its head.
type stalledLedger struct{ record.Reader }

func (stalledLedger) Head(ctx context.Context) (ledger.Head, error) {
	<-ctx.Done()
	return ledger.Head{}, ctx.Err()
}

// TestPagesHaveSlotsAndATimeLimit fills the console's slots with pages that never finish. The console refuses further
// pages at once, until the time limit frees the slots. The clock is fake.
func TestPagesHaveSlotsAndATimeLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := console.New(console.Config{
			Channel: "main", Ledger: stalledLedger{}, Index: new(index.Index), Slots: share.NewSlots(2, 1),
			Now: time.Now, Logger: slog.New(slog.DiscardHandler),
		})
		expect := func(client, status int, after time.Duration) {
			r := httptest.NewRequestWithContext(t.Context(), http.MethodGet, "/", nil)
			r.RemoteAddr = fmt.Sprintf("127.0.0.%d:1", client)
			w := httptest.NewRecorder()
			start := time.Now()
			h.ServeHTTP(w, r)
			if took := time.Since(start); w.Code != status || took != after {
				t.Errorf("client %d got status %d after %v, want %d after %v", client, w.Code, took, status, after)
			}
		}
		const limit = 5 * time.Second
		for range 2 { // The second round needs the slots of the first.
			var stalled sync.WaitGroup
			stalled.Go(func() { expect(1, http.StatusServiceUnavailable, limit) })
			stalled.Go(func() { expect(2, http.StatusServiceUnavailable, limit) })
			synctest.Wait()
			expect(1, http.StatusTooManyRequests, 0)
			expect(3, http.StatusServiceUnavailable, 0)
			stalled.Wait()
		}
	})
}
