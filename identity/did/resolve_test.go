package did_test

import (
	"bytes"
	"crypto/rand"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/identity/did"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ledger/state"
	"github.com/quorate-pki/quorate/reason"
)

const (
	cell   = "did:quorate:test.example:device:acme-cells:ACME-1"
	admins = "acme-cells/admin-1 acme-cells/admin-2"
)

// A world is a ledger in memory with a resolver. Each block takes one minute.
type world struct {
	*ledgertest.Chronicle
	t       testing.TB
	now     time.Time
	handler http.Handler
}

func newWorld(t testing.TB) *world {
	w := &world{Chronicle: ledgertest.NewChronicle(ledgertest.Bootstrap(1, 1)), t: t, now: ledgertest.Start}
	w.handler = did.NewHandler(did.Config{
		Ledger: w,
		Now:    func() time.Time { return w.now },
		Logger: slog.New(slog.NewTextHandler(t.Output(), nil)),
	})
	return w
}

// do makes an operation final and returns the index of its entry.
func (w *world) do(op ledger.Op, args any, signers string) uint64 {
	w.t.Helper()
	w.now = w.now.Add(time.Minute)
	tx := w.C.Tx(w.now, ledgertest.TxOptions{}, [][]byte{ledger.EncodeBody(op, args)}, strings.Fields(signers)...)
	v := w.Block(w.now, state.Direct{}, tx)[0].Verdicts[0]
	if v.Code != reason.Accepted {
		w.t.Fatalf("%s: %s", op, v.Code)
	}
	w.Cosign(w.now, "ca-a")
	return v.LogIndex
}

// publish publishes a certificate over a named key. It is valid for some years, or for the longest time if years is 0.
func (w *world) publish(serial, key string, years int) uint64 {
	cfg := ca.SelfIssueConfig{
		Key: w.C.Key(key), Serial: serial, DNSNames: []string{"cell.acme-cells.example"}, NotBefore: w.now,
		Rand: rand.Reader,
	}
	cfg.Profile, _ = profile.ByID(1)
	if years > 0 {
		cfg.NotAfter = w.now.AddDate(years, 0, 0)
	}
	der := testkit.Must(ca.SelfIssue(cfg))
	return w.do(ledger.OpPublish, ledger.Publish{Profile: 1, Certificate: der}, "acme-cells/line")
}

func (w *world) change(action ledger.Action, why uint64, key string) uint64 {
	return w.do(ledger.OpStatus, ledger.StatusChange{
		Action: action, Scope: ledger.ScopeKey, Reason: why, Target: ledger.Sum(w.C.SPKI(key)),
	}, admins)
}

func (w *world) rekey(from, to string, previous uint64) uint64 {
	r := &ledger.Rekey{Profile: 1, Certificate: w.C.DeviceKey("ACME-1", "acme-cells.example", "device/"+to, 0),
		Target: ledger.Sum(w.C.SPKI(from)), Previous: previous, Evidence: &ledger.Hash{1}}
	r.Alg, r.Proof = w.C.Prove(r, to, w.C.Org("acme-cells"))
	return w.do(ledger.OpRekey, r, admins)
}

// decide proposes an operation and approves it.
func (w *world) decide(op ledger.Op, args any) uint64 {
	p := ledger.Propose{
		Title:   "test",
		Bodies:  [][]byte{ledger.EncodeBody(op, args)},
		Expires: ledger.MillisOf(w.now.Add(time.Hour)),
	}
	p.Nonce[0] = byte(len(w.Entries))
	proposal := w.do(ledger.OpPropose, p, "ca-a/governance")
	return w.do(ledger.OpVote, ledger.Vote{
		Proposal: proposal,
		Choice:   ledger.Approve,
		Digest:   ledger.Sum(ledger.EncodeBody(ledger.OpPropose, p)),
	}, "ca-a/governance")
}

func (w *world) get(path, accept string) *httptest.ResponseRecorder {
	req, resp := httptest.NewRequest(http.MethodGet, did.Prefix+"/"+path, nil), httptest.NewRecorder()
	req.Header.Set("Accept", accept)
	w.handler.ServeHTTP(resp, req)
	return resp
}

func (w *world) verify(u string, answer []byte) (*did.Result, error) {
	return did.Verify(w.C.Set.Policy(0), testkit.Must(did.ParseURL(u)), answer, w.now, did.DefaultMaxAge)
}

// expect resolves and verifies a DID URL, and checks the status, the version and the name of the only key, if any.
func (w *world) expect(u string, status did.Status, version uint64, key string) *did.Result {
	w.t.Helper()
	resp := w.get(u, did.MediaResolution)
	r, err := w.verify(u, resp.Body.Bytes())
	if err != nil {
		w.t.Fatalf("%s: %v\n%.400s", u, err, resp.Body)
	}
	gone := status == did.Revoked || status == did.Retired
	if m := r.Metadata; m.Status != status || m.VersionID != strconv.FormatUint(version, 10) || m.Deactivated != gone ||
		(resp.Code == http.StatusGone) != gone || (r.Document == nil) != gone {
		w.t.Fatalf("%s: HTTP %d, %s, version %s; want %s, version %d",
			u, resp.Code, m.Status, m.VersionID, status, version)
	}
	doc := testkit.Must(json.Marshal(r.Document))
	if key == "" && bytes.Contains(doc, []byte("#")) ||
		key != "" && (len(r.Document.VerificationMethod) != 1 || !bytes.Contains(doc, w.x(key))) {
		w.t.Fatalf("%s: want key %q in %s", u, key, doc)
	}
	return r
}

// x returns the member x of the JWK of a named key.
func (w *world) x(key string) []byte {
	return base64.RawURLEncoding.AppendEncode(nil, w.C.Key(key)[32:])
}

func TestDeviceVersions(t *testing.T) {
	w := newWorld(t)
	type version struct {
		id     uint64
		status did.Status
		key    string
		time   time.Time
	}
	var versions []version
	step := func(id uint64, status did.Status, key string) uint64 {
		t.Helper()
		w.expect(cell, status, id, key)
		versions = append(versions, version{id, status, key, w.now})
		return id
	}
	first := step(w.publish("ACME-1", "a", 0), did.Active, "a")
	step(w.change(ledger.Suspend, ledger.CertificateHold, "a"), did.Suspended, "")
	step(w.change(ledger.Resume, ledger.RemoveFromCRL, "a"), did.Active, "a")
	step(w.publish("ACME-1", "a", 1), did.Active, "a")
	step(w.do(ledger.OpStatus, ledger.StatusChange{
		Action: ledger.Revoke, Scope: ledger.ScopeCertificate, LogIndex: &first, Target: ledger.Sum(w.C.SPKI("a")),
	}, admins), did.Active, "a")
	lifecycle := step(w.rekey("a", "b", first), did.Active, "device/b")
	step(w.change(ledger.Revoke, ledger.KeyCompromise, "device/b"), did.Revoked, "")
	lifecycle = step(w.rekey("device/b", "c", lifecycle), did.Active, "device/c")
	step(w.do(ledger.OpRetire, ledger.Retire{Target: ledger.Sum(w.C.SPKI("device/c")), Previous: lifecycle}, admins),
		did.Retired, "")

	for i, v := range versions {
		w.expect(cell+"?versionTime="+v.time.Add(59*time.Second).Format(time.RFC3339), v.status, v.id, v.key)
		m := w.expect(fmt.Sprintf("%s?versionId=%d", cell, v.id), v.status, v.id, v.key).Metadata
		if !m.Created.Equal(versions[0].time) || i > 0 && !m.Updated.Equal(v.time) {
			t.Errorf("version %d: created %s, updated %s", v.id, m.Created, m.Updated)
		}
		if i+1 < len(versions) && m.NextVersionID != fmt.Sprint(versions[i+1].id) {
			t.Errorf("version %d is followed by %q", v.id, m.NextVersionID)
		}
	}
	for _, query := range []string{
		fmt.Sprint("?versionId=", first+1),
		"?versionTime=" + ledgertest.Start.Format(time.RFC3339),
	} {
		if resp := w.get(cell+query, ""); resp.Code != http.StatusNotFound {
			t.Errorf("%s: HTTP %d", query, resp.Code)
		}
	}
}

func TestStatusInAdvance(t *testing.T) {
	const id = "did:quorate:test.example:device:acme-cells:ACME-1"
	w := newWorld(t)
	inAdvance := func(action ledger.Action, why uint64, key string) {
		w.do(ledger.OpAdvanceStatus, ledger.AdvanceStatus{
			Owner: w.C.Org("acme-cells"), Action: action, Scope: ledger.ScopeKey, Reason: why,
			Target: ledger.Sum(w.C.SPKI(key)),
		}, admins)
	}
	inAdvance(ledger.Revoke, ledger.KeyCompromise, "stolen")
	inAdvance(ledger.Suspend, ledger.CertificateHold, "current")
	w.publish("ACME-1", "stolen", 0)
	if code := w.get(id, did.MediaResolution).Code; code != http.StatusNotFound {
		t.Errorf("a certificate that started revoked gives its device the HTTP status %d", code)
	}
	published := w.publish("ACME-1", "current", 0)
	w.expect(id, did.Suspended, published, "")
	resumed := w.change(ledger.Resume, ledger.RemoveFromCRL, "current")
	w.publish("ACME-1", "stolen", 1)
	w.expect(id, did.Active, resumed, "current")
	w.expect(id+"?versionId="+strconv.FormatUint(published, 10), did.Suspended, published, "")
}

func TestExpiryAndBulkRevocation(t *testing.T) {
	w := newWorld(t)
	first := w.publish("ACME-1", "a", 1)
	w.expect(cell, did.Active, first, "a")
	w.now = w.now.AddDate(1, 0, 0)
	w.publish("ACME-2", "b", 0)
	w.expect(cell, did.Expired, first, "")
	w.expect(fmt.Sprint(cell, "?versionId=", first), did.Active, first, "a")
	line := ledger.Sum(w.C.SPKI("acme-cells/line"))
	bulkRevocation := w.do(ledger.OpBulkRevocation, ledger.BulkRevocation{
		Scope: ledger.ScopeLineKey, Target: line[:], From: first, Reason: ledger.PrivilegeWithdrawn,
	}, admins)
	w.expect(cell, did.Revoked, bulkRevocation, "")
}

func TestOrganisation(t *testing.T) {
	const org = "did:quorate:test.example:org:newcomer"
	w := newWorld(t)
	registered := w.decide(ledger.OpOrganisation, ledger.Organisation{
		Name: "newcomer", LegalName: "Newcomer", Roles: ledger.RoleOperator,
		AdminKeys: [][]byte{w.C.SPKI("newcomer/admin")}, AdminM: 1, Profiles: []uint64{},
	})
	w.expect(org, did.Active, registered, "")
	id := ledgertest.Registered(w.Records(t.Context(), record.KindOrg, nil, nil),
		func(o *record.Org) string { return o.Name })["newcomer"]
	set := func(s ledger.OrgState) uint64 {
		return w.decide(ledger.OpOrganisationChange, ledger.OrganisationChange{Organisation: id, State: &s})
	}
	w.expect(org, did.Suspended, set(ledger.OrgSuspended), "")
	w.expect(org, did.Retired, set(ledger.OrgEnded), "")
	w.expect(fmt.Sprint(org, "?versionId=", registered), did.Active, registered, "")
}

func TestHTTPBinding(t *testing.T) {
	w := newWorld(t)
	const odd = "did:quorate:test.example:device:acme-cells:ACME-2%2FB%3A1"
	w.publish("ACME-1", "a", 0)
	key := w.expect(odd, did.Active, w.publish("ACME-2/B:1", "b", 0), "b").Document.Authentication[0]
	const result, problem = `{"didDocument":{"@context"`,
		`{"didDocument":null,"didResolutionMetadata":{"error":{"type":"https://www.w3.org/ns/did#`
	for _, tt := range []struct {
		path, accept    string
		status          int
		mediaType, body string
	}{
		{cell, "", 200, did.MediaResolution, result},
		{cell, "text/html, */*;q=0.8", 200, did.MediaResolution, result},
		{cell, "*/*, application/did", 200, did.MediaDocument, `{"@context"`},
		{cell, "application/did;q=0.1, application/did-resolution", 200, did.MediaResolution, result},
		{cell, "application/ld+json", 200, "application/ld+json", `{"@context"`},
		{cell + "?noCache=true", `application/ld+json;profile="https://w3id.org/did-resolution"`, 200,
			did.MediaResolution, result},
		{url.QueryEscape(odd), "", 200, did.MediaResolution, result},
		{url.PathEscape(odd), "", 200, did.MediaResolution, result},
		{url.QueryEscape(key), did.MediaDocument, 200, did.MediaDocument, `{"id":"` + key},
		{url.PathEscape(key), "", 200, did.MediaDereferencing, `{"content":{"id":"` + key},
		{cell + "%23none", "", 404, did.MediaResolution, problem + "NOT_FOUND"},
		{cell + "0", did.MediaDocument, 404, did.MediaResolution, problem + "NOT_FOUND"},
		{"did:quorate:test.example:org:nobody", "", 404, did.MediaResolution, problem + "NOT_FOUND"},
		{"did:quorate:other.example:org:op-one", "", 404, did.MediaResolution, problem + "NOT_FOUND"},
		{"", "", 400, did.MediaResolution, problem + "INVALID_DID"},
		{cell + "?versionId=x", "", 400, did.MediaResolution, problem + "INVALID_OPTIONS"},
		{cell, "application/did+cbor, application/did;q=0", 406, did.MediaResolution,
			problem + "REPRESENTATION_NOT_SUPPORTED"},
		{"did:web:example.com", "", 501, did.MediaResolution, problem + "METHOD_NOT_SUPPORTED"},
		{cell + "?service=x", "", 404, did.MediaResolution, problem + "NOT_FOUND"},
		{cell + "?service=x&relativeRef=..", did.MediaURIList, 400, did.MediaResolution, problem + "INVALID_DID_URL"},
		{cell, did.MediaURIList, 406, did.MediaResolution, problem + "REPRESENTATION_NOT_SUPPORTED"},
		{cell + "?hl=x", "", 501, did.MediaResolution, problem + "FEATURE_NOT_SUPPORTED"},
	} {
		resp := w.get(tt.path, tt.accept)
		got := resp.Header().Get("Content-Type")
		if resp.Code != tt.status || got != tt.mediaType || !strings.HasPrefix(resp.Body.String(), tt.body) {
			t.Errorf("%s, Accept %q: HTTP %d, %s: %.200s", tt.path, tt.accept, resp.Code, got, resp.Body)
		}
	}
	body := w.get(cell, "text/csv").Body.String()
	if !strings.Contains(body, reason.DIDMediaTypeNotSupported.String()) {
		t.Errorf("an unsupported media type: got %s", body)
	}
	w.now = w.now.Add(did.DefaultMaxAge + time.Second)
	if resp := w.get(cell, ""); resp.Code != http.StatusServiceUnavailable {
		t.Errorf("a node with an old checkpoint answers with HTTP %d", resp.Code)
	}
}

// edit returns a changed copy of a resolution result.
func edit(answer []byte, change func(*did.Result)) []byte {
	var r did.Result
	if err := json.Unmarshal(answer, &r); err != nil {
		panic(err)
	}
	change(&r)
	return testkit.Must(json.Marshal(r))
}

func TestVerifyRejectsLies(t *testing.T) {
	w := newWorld(t)
	first := w.publish("ACME-1", "a", 0)
	w.publish("ACME-2", "other", 0)
	good, other := w.get(cell, "").Body.Bytes(), w.get(strings.Replace(cell, "ACME-1", "ACME-2", 1), "").Body.Bytes()
	reject := func(name, u string, answer []byte, want reason.Code) {
		t.Helper()
		_, err := w.verify(u, answer)
		if code, _ := reason.CodeOf(err); err == nil || want != 0 && code != want {
			t.Errorf("%s: got %v, want %s", name, err, want)
		}
	}
	if _, err := w.verify(cell, edit(good, func(*did.Result) {})); err != nil {
		t.Fatal(err)
	}
	reject("another key", cell, bytes.ReplaceAll(good, w.x("a"), w.x("other")), reason.DIDNotProved)
	reject("another device's proofs", cell, bytes.ReplaceAll(other, []byte(":ACME-2"), []byte(":ACME-1")),
		reason.DIDNotProved)
	reject("an added member", cell, bytes.Replace(good, []byte(`"id"`), []byte(`"keyAgreement":["x"],"id"`), 1),
		reason.DIDNotProved)
	for _, swap := range [][2]string{{":test.example:", ":other.example:"}, {":acme-cells", ":other-cells"}} {
		reject("renamed to "+swap[1], strings.Replace(cell, swap[0], swap[1], 1),
			bytes.ReplaceAll(good, []byte(swap[0]), []byte(swap[1])), reason.DIDNotProved)
	}
	reject("an added service", cell, edit(good, func(r *did.Result) { r.Document.Service = []did.Service{{}} }),
		reason.DIDNotProved)
	reject("no status proof", cell, edit(good, func(r *did.Result) { r.Metadata.Proof[1].StatusProof = "" }),
		reason.DIDNotProved)
	reject("a forged certificate", cell, edit(good, func(r *did.Result) { r.Metadata.Proof[1].Certificate[50]++ }), 0)

	withStatus := func() []byte { // The first version as if it were the last, with a current status proof.
		return edit(good, func(r *did.Result) {
			r.Metadata.AsOf, r.Metadata.Proof[1].StatusProof = w.now,
				string(testkit.Must(w.Status(t.Context(), first)).Proof)
		})
	}
	w.change(ledger.Suspend, ledger.CertificateHold, "a")
	reject("a hidden suspension", cell, withStatus(), reason.DIDNotProved)
	w.change(ledger.Resume, ledger.RemoveFromCRL, "a")
	w.rekey("a", "b", first)
	reject("a hidden rekey", cell, withStatus(), reason.DIDNotProved)
	reject("a rekey hidden from a past version", cell+"?versionTime="+w.now.Format(time.RFC3339), withStatus(),
		reason.DIDNotProved)
	reject("reordered entries", cell, edit(w.get(cell, "").Body.Bytes(),
		func(r *did.Result) { slices.Reverse(r.Metadata.Proof) }), reason.DIDNotProved)
	w.now = w.now.Add(did.DefaultMaxAge)
	reject("an old answer", cell, edit(good, func(r *did.Result) { r.Metadata.AsOf = w.now }), reason.Stale)
}

func FuzzVerify(f *testing.F) {
	w := newWorld(f)
	w.publish("ACME-1", "a", 0)
	f.Add(w.get(cell, "").Body.Bytes())
	f.Fuzz(func(t *testing.T, answer []byte) {
		r, err := w.verify(cell, answer)
		if err == nil && r.Metadata.Status == did.Active &&
			!bytes.Contains(r.Document.VerificationMethod[0].PublicKeyJWK, w.x("a")) {
			t.Errorf("accepted %s", answer)
		}
	})
}
