package integration

import (
	"crypto"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/console"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/programs/devnet/devnettest"
	"github.com/quorate-pki/quorate/programs/devnet/operators/operatorstest"
)

// hostile would run a script if a page did not escape it.
const hostile = `"'><img src=x onerror=alert(1)><script>alert(2)</script>`

// A world is a running consortium with helpers that give its devices a history.
type world struct {
	*operatorstest.Net
	t       *testing.T
	node    string // the URL of a node
	base    string // the URL of its console
	devices map[string]devnettest.Device
}

func newWorld(t *testing.T, members int) *world {
	n := operatorstest.Start(t, members)
	return &world{n, t, n.Nodes[0], n.Nodes[0] + "/console/main", map[string]devnettest.Device{}}
}

// do submits an operation that the ledger must accept, and returns its log index.
func (w *world) do(op ledger.Op, args any, signers ...ledger.Signer) uint64 {
	w.t.Helper()
	verdict := testkit.Must(w.Client.Operate(w.t.Context(), [][]byte{ledger.EncodeBody(op, args)}, ledger.EachAlone,
		time.Now(), signers...)).Verdicts[0]
	if !verdict.Code.OK() {
		w.t.Fatalf("the ledger refused %s: %s", op, verdict.Code)
	}
	return verdict.LogIndex
}

func (w *world) admins(org string) []ledger.Signer { return w.AdminKeys(w.t, org) }

func (w *world) orgID(name string) ledger.OrgID {
	return testkit.Must(w.Client.Registry().Organisation(w.t.Context(), name)).ID
}

func selfIssue(key crypto.Signer, serial string, expires time.Time) []byte {
	p, _ := profile.ByName("small-cell")
	return testkit.Must(ca.SelfIssue(ca.SelfIssueConfig{
		Profile: p, Key: key, Serial: serial, Organisation: "acme-cells", NotAfter: expires,
		DNSNames:  []string{strings.ToLower(serial) + ".acme-cells.example"},
		NotBefore: time.Now().Truncate(time.Second), Rand: rand.Reader,
	}))
}

// publish publishes small cells of acme-cells as one batch, and returns the batch's id.
func (w *world) publish(expires time.Time, serials ...string) ledger.BatchID {
	w.t.Helper()
	line, manifest := w.Signer(w.t, "acme-cells", "line.key"), &ledger.Manifest{}
	rand.Read(manifest.Nonce[:])
	var items []client.Item
	var bodies []ledger.Hash
	for _, serial := range serials {
		key := devnettest.NewKey(w.t)
		der := selfIssue(key, serial, expires)
		w.devices[serial] = devnettest.Device{Key: key, DER: der}
		items = append(items, client.Item{Name: serial, DER: der})
		bodies = append(bodies,
			ledger.Sum(ledger.EncodeBody(ledger.OpPublish, ledger.Publish{Profile: 1, Certificate: der})))
	}
	testkit.Must(0, manifest.Sign(line, bodies))
	publisher := &client.Publisher{Client: w.Client, Signer: line, Profile: 1, Manifest: manifest, Now: time.Now}
	for i, o := range testkit.Must(publisher.Publish(w.t.Context(), testkit.Must(w.Client.Channel(w.t.Context())),
		items)) {
		if o.Found == nil {
			w.t.Fatalf("%s was not published: %v, %v", serials[i], o.Code, o.Err)
		}
		d := w.devices[serials[i]]
		d.Found = o.Found
		w.devices[serials[i]] = d
	}
	return manifest.Batch()
}

func (w *world) record(serial string) *client.Device {
	return testkit.Must(w.Client.DeviceOf(w.t.Context(), w.devices[serial].DER))
}

func (w *world) devicePath(serial string) string {
	return fmt.Sprintf("/devices/%x", w.record(serial).ID[:])
}

func (w *world) change(serial string, action ledger.Action, why uint64) {
	w.t.Helper()
	change := ledger.StatusChange{Action: action, Scope: ledger.ScopeKey, Reason: why, Target: w.record(serial).Key}
	w.do(ledger.OpStatus, change, w.admins("acme-cells")...)
}

func (w *world) transfer(serial, to string) {
	w.t.Helper()
	d := w.record(serial)
	w.do(ledger.OpTransfer, ledger.Transfer{Target: d.Key, Previous: d.LastEvent, To: w.orgID(to)},
		append(w.admins("acme-cells"), w.admins(to)...)...)
}

// enrol has op-one activate a device and issue it a certificate, and returns that certificate.
func (w *world) enrol(serial string) []byte {
	w.t.Helper()
	issuer, key := w.OpOne.Env.Issuer.Chain()[0],
		testkit.Must(ca.ReadSigner(filepath.Join(w.Dir, "services", "op-one", "state", "ca.key")))
	name := strings.ToLower(serial) + ".op-one.example"
	der := testkit.Must(x509.CreateCertificate(rand.Reader, &x509.Certificate{
		Subject:     pkix.Name{CommonName: name, SerialNumber: serial},
		DNSNames:    []string{name},
		NotBefore:   time.Now().Add(-time.Minute),
		NotAfter:    time.Now().Add(24 * time.Hour),
		KeyUsage:    x509.KeyUsageDigitalSignature,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth},
	}, issuer, w.devices[serial].Key.Public(), key))
	operator := &client.Operator{
		Client: w.Client, Signer: w.Signer(w.t, "op-one", "service.key"), CA: ledger.Sum(issuer.Raw), Now: time.Now,
	}
	o := testkit.Must(operator.Issue(w.t.Context(), []client.Issuance{
		{Certificate: der, Evidence: ledger.Hash{1}, Device: w.record(serial).Key},
	}))[0]
	if o.Found == nil {
		w.t.Fatalf("the operator certificate was not published: %v, %v", o.Code, o.Err)
	}
	return der
}

// propose proposes an operation, has some members approve it, and returns the proposal's log index.
func (w *world) propose(title string, op ledger.Op, args any, approvals int) uint64 {
	w.t.Helper()
	p := ledger.Propose{
		Title:   title,
		Bodies:  [][]byte{ledger.EncodeBody(op, args)},
		Expires: ledger.MillisOf(time.Now().Add(time.Hour)),
	}
	rand.Read(p.Nonce[:])
	at := w.do(ledger.OpPropose, p, w.Governors(w.t)[0])
	if approvals > 0 {
		vote := ledger.Vote{
			Proposal: at, Choice: ledger.Approve, Digest: ledger.Sum(ledger.EncodeBody(ledger.OpPropose, p)),
		}
		w.do(ledger.OpVote, vote, w.Governors(w.t)[:approvals]...)
	}
	return at
}

// fetch returns the status, the final path and the body of a response.
func fetch(resp *http.Response, err error) (status int, path, body string) {
	defer testkit.Must(resp, err).Body.Close()
	return resp.StatusCode, resp.Request.URL.Path, string(testkit.Must(io.ReadAll(resp.Body)))
}

// list returns a page of devices once the index has caught up.
func (w *world) list(query string) (page console.Inventory) {
	w.t.Helper()
	testkit.Eventually(w.t, "the index", func() bool {
		status, _, body := fetch(http.Get(w.base + "/devices.json?" + query))
		if status != http.StatusOK && status != http.StatusServiceUnavailable {
			w.t.Fatalf("%s: %d %s", query, status, body)
		}
		page = console.Inventory{}
		return status == http.StatusOK && json.Unmarshal([]byte(body), &page) == nil && page.Behind == 0
	})
	return page
}

// rekey gives a device a new key, by the signatures of its owner's admins.
func (w *world) rekey(serial string, expires time.Time) {
	w.t.Helper()
	old, key := w.record(serial), devnettest.NewKey(w.t)
	step := &ledger.Rekey{
		Profile: 1, Certificate: selfIssue(key, serial, expires), Target: old.Key, Previous: old.LastEvent,
		Evidence: &ledger.Hash{1},
	}
	signer := testkit.Must(ledger.NewSigner(key, testkit.Must(ca.SPKI(key.Public()))))
	step.Alg, step.Proof = signer.Alg(),
		testkit.Must(signer.SignCOSE(ledger.ProofMessage(testkit.Must(w.Client.Channel(w.t.Context())),
			old.Owner, step)))
	w.do(ledger.OpRekey, step, w.admins("acme-cells")...)
	w.devices[serial] = devnettest.Device{Key: key, DER: step.Certificate}
}

// notes is a contract with a command and two queries.
const notes = `"""Keeps short notes, each under a key."""

def write(key, text):
    """Stores a note."""
    state.put(key, text)

def read(key, times):
    """Returns a note, repeated."""
    return [state.get(key) for _ in range(times)]

def keys():
    """Lists the keys."""
    return state.page("", lambda key, _: key)

command(write, key = str, text = str)
query(read, key = str, times = int)
paged_query(keys)
`

// A story holds what populate created.
type story struct {
	batch               ledger.BatchID // bulk-revoked
	operatorCertificate []byte
	call                uint64 // the log index of a contract call
	renamed, upgrade    uint64 // proposals: one in effect, and one that is open unless there is only one member
}

// populate creates something for every page. ACME-0001 has the longest history.
func (w *world) populate() (s story) {
	expires := time.Now().AddDate(5, 0, 0)
	var serials []string
	for i := range 60 {
		serials = append(serials, fmt.Sprintf("ACME-%04d", i+1))
	}
	w.publish(expires, serials[:54]...)
	s.batch = w.publish(expires, serials[54:]...)
	w.Deploy(w.t, "notes", notes, nil)
	call := testkit.Must(client.NewCall("notes", "write", "", map[string]any{"key": "greeting", "text": hostile}))
	s.call = testkit.Must(w.Caller(w.t, "op-one").Call(w.t.Context(), call)).LogIndex
	s.renamed = w.propose("Rename "+hostile, ledger.OpOrganisationChange,
		ledger.OrganisationChange{
			Organisation: w.orgID("bolt-sensors"),
			LegalName:    new("Bolt " + hostile),
		}, len(w.Nodes))
	w.propose("Rename again", ledger.OpOrganisationChange,
		ledger.OrganisationChange{
			Organisation: w.orgID("bolt-sensors"),
			LegalName:    new("Bolt II " + hostile),
		}, len(w.Nodes))
	source := ledger.Source{Text: []byte(strings.Replace(notes, "Stores a note.", "Saves a note.", 1))}
	w.do(ledger.OpSource, source, w.Governors(w.t)[0])
	s.upgrade = w.propose("Upgrade the contract notes", ledger.OpDeploy,
		ledger.Deploy{Name: "notes", Version: 2, Parts: []ledger.Hash{ledger.Sum(source.Text)}}, 1)
	w.do(ledger.OpBulkRevocation, ledger.BulkRevocation{
		Scope: ledger.ScopeBatch, Target: s.batch[:], Reason: ledger.Superseded,
	}, w.admins("acme-cells")...)
	w.change("ACME-0001", ledger.Suspend, ledger.CertificateHold)
	w.change("ACME-0001", ledger.Resume, ledger.RemoveFromCRL)
	w.change("ACME-0054", ledger.Suspend, ledger.CertificateHold)
	w.transfer("ACME-0001", "op-one")
	s.operatorCertificate = w.enrol("ACME-0001")
	last := testkit.Must(w.Client.Find(w.t.Context(), s.operatorCertificate)).LogIndex
	testkit.Eventually(w.t, "the node", func() bool { // The client may have used another node.
		status, _, _ := fetch(http.Get(fmt.Sprint(w.node, "/v1/main/entries/", last)))
		return status == http.StatusOK
	})
	w.list("")
	return s
}
