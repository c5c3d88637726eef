//go:build e2e

package revocation

import (
	"bytes"
	"crypto"
	"crypto/x509"
	"encoding/base64"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/crypto/ocsp"

	"github.com/quorate-pki/quorate/client/mirror"
	"github.com/quorate-pki/quorate/gateway"
	"github.com/quorate-pki/quorate/identity/did"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/contract"
	responder "github.com/quorate-pki/quorate/ocsp"
	"github.com/quorate-pki/quorate/programs/devnet/devnettest"
	"github.com/quorate-pki/quorate/verify"
)

const probeContract = `def good(der):
    d = pki.certificate(der)
    return bool(d and d.good)
query(good, der = bytes)
def tick():
    return None
command(tick)
`

// differences lists where the readers disagree with the model.
type differences []string

func (diffs *differences) check(reader string, index uint64, got, want any) {
	if fmt.Sprint(got) != fmt.Sprint(want) {
		*diffs = append(*diffs, fmt.Sprintf("%s, entry %d: got %v, want %v", reader, index, got, want))
	}
}

// await asks readers about a device until they agree with the model, because those that follow the log need a moment.
func (w *world) await(d *device, read func(*differences)) {
	w.t.Helper()
	deadline := time.Now().Add(time.Minute)
	poll := time.NewTicker(50 * time.Millisecond)
	defer poll.Stop()
	for {
		var diffs differences
		read(&diffs)
		if len(diffs) == 0 {
			return
		}
		if time.Now().After(deadline) {
			w.fail(d, "readers disagree with the model:\n%s", strings.Join(diffs, "\n"))
		}
		<-poll.C
	}
}

// certificatesOf returns all of a device's published certificates, also those of its earlier keys.
func (w *world) certificatesOf(d *device) []*certificate {
	return slices.DeleteFunc(slices.Clone(w.certificates), func(c *certificate) bool { return c.device != d })
}

// awaitProofs compares only the status proofs, which is cheap enough to do after every step. Operator certificates may
// lag behind while the services are stopped.
func (w *world) awaitProofs(devices ...*device) {
	w.t.Helper()
	for _, d := range devices {
		certificates := d.identities
		if w.services != nil {
			certificates = slices.Concat(d.identities, d.issued)
		}
		var indexes []uint64
		for _, c := range certificates {
			indexes = append(indexes, c.index)
		}
		if len(indexes) == 0 {
			continue
		}
		w.await(d, func(diffs *differences) {
			proofs := testkit.Must(w.Client.VerifiedStatuses(w.t.Context(), indexes, 0))
			for _, c := range certificates {
				diffs.check("status proof", c.index, proofs[c.index].Status, c.status())
			}
		})
	}
}

// compare compares every reader with the model.
func (w *world) compare(devices []*device) {
	w.t.Helper()
	w.awaitExpiries()
	w.awaitProofs(devices...)
	snapshot := testkit.Must(w.Client.Snapshot(w.t.Context(), nil, func(*verify.Snapshot) error { return nil }))
	m := testkit.Must(mirror.Open(mirror.Config{Client: w.Client, Dir: w.t.TempDir(), MaxAge: time.Hour}))
	defer m.Close()
	testkit.Check(w.t, m.Sync(w.t.Context()))
	lists := map[*x509.Certificate][]byte{}
	for _, c := range slices.Concat(w.certificates, w.unpublished) {
		if c.operator == "" && !c.selfIssued() && lists[c.issuer] == nil {
			lists[c.issuer] = w.vendorCRL(c.issuer)
		}
	}
	for _, c := range w.unpublished {
		if got := searchCRL(lists[c.issuer], c).status; got != "revoked" {
			w.fail(c.device, "by the vendor's CRL, its unpublished certificate is %s", got)
		}
	}
	for _, d := range devices {
		w.await(d, func(diffs *differences) { w.readGateways(diffs, w.certificatesOf(d)) })
		w.await(d, func(diffs *differences) { w.readDevice(diffs, d) })
		for _, c := range w.certificatesOf(d) {
			w.await(d, func(diffs *differences) {
				diffs.check("snapshot", c.index, snapshot.Status(c.index), c.status())
				w.readOCSPAndCRL(diffs, c, lists[c.issuer], m)
				w.readEnrolment(diffs, c)
				w.readContracts(diffs, c)
			})
		}
	}
}

// awaitExpiries waits until the short-lived certificates have expired, also by the block time of both channels.
func (w *world) awaitExpiries() {
	expiring := func(c *certificate) bool {
		left := time.Until(c.NotAfter)
		return -time.Second < left && left < time.Minute
	}
	testkit.Eventually(w.t, "the certificates expire", func() bool {
		return !slices.ContainsFunc(w.certificates, expiring)
	})
	for _, n := range []*devnettest.Net{w.Net, w.channel} {
		_, err := n.Call(w.t, "op-two", "probe", "tick", nil)
		testkit.Check(w.t, err)
	}
}

// fetch returns the status code and the body of a response. A failed request has the code 0 and its error as the body.
func fetch(resp *http.Response, err error) (int, []byte) {
	if err != nil {
		return 0, []byte(err.Error())
	}
	defer resp.Body.Close()
	return resp.StatusCode, testkit.Must(io.ReadAll(resp.Body))
}

// readGateways presents the certificates to both gateways at once, because a light one looks them up in batches.
func (w *world) readGateways(diffs *differences, certificates []*certificate) {
	for i, g := range w.gateways {
		codes := make([]int, len(certificates))
		var requests sync.WaitGroup
		for j, c := range certificates {
			req := testkit.Must(http.NewRequest(http.MethodGet, "http://"+g.ForwardAuthAddr.String(), nil))
			req.Header.Set(gateway.HeaderCertificate, base64.StdEncoding.EncodeToString(c.Raw))
			requests.Go(func() { codes[j], _ = fetch(http.DefaultClient.Do(req)) })
		}
		requests.Wait()
		for j, c := range certificates {
			want := http.StatusForbidden
			if c.valid() {
				want = http.StatusOK
			}
			diffs.check(fmt.Sprint("gateway with light=", w.gatewayConfigs[i].Light), c.index, codes[j], want)
		}
	}
}

// A listing is what OCSP or a CRL says about a certificate.
type listing struct {
	status string
	reason int
	since  int64 // Unix seconds
	latest int64 // the latest date that this answer may give, for the sake of slow clocks
}

func listed(reason int, since, latest time.Time) listing {
	if reason == ocsp.CertificateHold {
		return listing{"suspended", reason, since.Unix(), latest.Unix()}
	}
	return listing{"revoked", reason, since.Unix(), latest.Unix()}
}

func askOCSP(url string, c *certificate) listing {
	request := testkit.Must(ocsp.CreateRequest(c.Certificate, c.issuer, nil))
	_, raw := fetch(http.Post(url+"/ocsp", "application/ocsp-request", bytes.NewReader(request)))
	r, err := ocsp.ParseResponse(raw, nil)
	switch {
	case err != nil:
		return listing{status: err.Error()}
	case r.Status == ocsp.Revoked:
		return listed(r.RevocationReason, r.RevokedAt, r.ThisUpdate.Add(-5*time.Minute))
	case r.Status == ocsp.Good:
		return listing{status: "good"}
	}
	return listing{status: "unknown"}
}

func searchCRL(der []byte, c *certificate) listing {
	list, err := x509.ParseRevocationList(der)
	if err != nil {
		return listing{status: err.Error()}
	}
	for _, e := range list.RevokedCertificateEntries {
		if e.SerialNumber.Cmp(c.SerialNumber) == 0 {
			return listed(e.ReasonCode, e.RevocationTime, list.ThisUpdate)
		}
	}
	return listing{status: "good"}
}

func (w *world) vendorCRL(issuer *x509.Certificate) []byte {
	name := issuer.Subject.CommonName
	w.mustRun("org ca crl --key %[1]s.key --state %[1]s.state --der --out %[1]s.crl %[1]s.pem", name)
	return testkit.Must(os.ReadFile(filepath.Join(w.dir, name+".crl")))
}

// readOCSPAndCRL also requires that all responders and CRLs give the same reason and date. They move a recent date
// back, so it also compares the dates that they will give later, which are those of the node and of a mirror.
func (w *world) readOCSPAndCRL(diffs *differences, c *certificate, vendorCRL []byte, m *mirror.Mirror) {
	node := askOCSP(w.Nodes[0], c)
	id := testkit.Must(responder.NewCertID(crypto.SHA1, c.Raw, c.issuer.Raw))
	since := testkit.Must(responder.NewLedgerSource(w.Client).Status(w.t.Context(), id)).At.Unix()
	check := func(reader string, got listing) {
		diffs.check(reader, c.index, got.status, c.status())
		diffs.check("the reason in "+reader, c.index, got.reason, node.reason)
		if got.status != "good" {
			diffs.check("the date in "+reader, c.index, got.since, min(since, got.latest))
		}
	}
	check("the node's OCSP", node)
	switch {
	case c.selfIssued(): // No CA has delegated OCSP to the replica.
		check("the replica's OCSP", askOCSP(w.replica.URL, c))
		return
	case c.operator != "":
		check("the service's OCSP", askOCSP(w.service(c.operator).Config.HTTP.URL, c))
		_, list := fetch(http.Get(c.CRLDistributionPoints[0]))
		check("the service's CRL", searchCRL(list, c))
	case c.expired():
		return
	default:
		check("the vendor's CRL", searchCRL(vendorCRL, c))
	}
	mirrored := testkit.Must(m.Lookup(ledger.Sum(c.Raw), time.Now()))
	diffs.check("the date in a mirror", c.index, mirrored.Since.Unix(), since)
}

func (w *world) readEnrolment(diffs *differences, c *certificate) {
	d := c.device
	current := slices.Contains(d.identities, c)
	issuer := w.service(d.holder).Env.Issuer
	_, err := issuer.Authenticate(w.t.Context(), c.Certificate)
	diffs.check("enrolment", c.index, err == nil, d.enrols() && (c.valid() || current && d.independent))
	if c.operator == "" {
		_, err := issuer.AuthenticateKey(w.t.Context(), c.PublicKey)
		diffs.check("enrolment by the key", c.index, err == nil, d.enrols() && current)
	}
}

func (w *world) readContracts(diffs *differences, c *certificate) {
	if c.operator != "" {
		return
	}
	channels := map[string]*devnettest.Net{"a contract": w.Net}
	if c.imported {
		channels["the private channel"] = w.channel
	}
	for name, n := range channels {
		arguments := map[string]any{"der": c.Raw}
		got, _, err := n.Client.Contracts().Query(w.t.Context(), "probe", "good", arguments, contract.Page{})
		if err != nil {
			got = err
		}
		diffs.check(name, c.index, got, c.valid() && c.device.valid())
	}
}

// resolve returns the verified status of a DID, or the error, and the id of its next version.
func (w *world) resolve(node, subject string) (status, next string) {
	resolver := &did.Client{Nodes: []string{node}, Trust: w.Client, Now: time.Now}
	r, err := resolver.Resolve(w.t.Context(), testkit.Must(did.ParseURL("did:quorate:quorate.example:"+subject)))
	if err != nil {
		return "error: " + err.Error(), ""
	}
	return string(r.Metadata.Status), r.Metadata.NextVersionID
}

// readDevice asks the readers that know a device by its name. Every past version of its DID must resolve too.
func (w *world) readDevice(diffs *differences, d *device) {
	if d.claimed == 0 {
		return
	}
	subject := "device:" + vendor + ":" + d.serial
	if d.foreign != nil {
		subject = "foreign:op-one:foreign-outside:" + d.serial
	}
	for name, node := range map[string]string{"the node's DID": w.Nodes[0], "the replica's DID": w.replica.URL} {
		got, _ := w.resolve(node, subject)
		diffs.check(name, d.claimed, got, d.didStatus())
	}
	for version := fmt.Sprint(d.claimed); version != ""; {
		got, next := w.resolve(w.Nodes[0], subject+"?versionId="+version)
		if strings.HasPrefix(got, "error") {
			diffs.check("version "+version+" of the DID", d.claimed, got, "a document")
		}
		version = next
	}
	diffs.check("the device's record", d.claimed, w.record(d).Status == ledger.Good, d.status() == good)
	if d.foreign != nil {
		return
	}
	_, err := w.Client.CertificateHistory(w.t.Context(), d.identities[0].Raw)
	diffs.check("the history", d.identities[0].index, err, nil)
	out, ok := w.run("cert status %s/%s", vendor, d.serial)
	diffs.check(out+"cert status OWNER/SERIAL", d.claimed, ok, d.valid())
}
