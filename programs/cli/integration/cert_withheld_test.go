package integration

import (
	"crypto"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"math/big"
	"net/http"
	"net/http/httptest"
	"net/url"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/ca/keystore"
	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/internal/problem"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/programs/cli/tree"
	"github.com/quorate-pki/quorate/programs/devnet/devnettest"
	"github.com/quorate-pki/quorate/reason"
)

// TestNodeCannotWithholdReport lets a node drop the report of a leaked key, and answer first that the key is already
// revoked. The node can prove that, because the vendor has revoked the key. But the device's independent activation
// ends only with the key's own report, so that must still reach the honest node. Until it has, no command may succeed.
func TestNodeCannotWithholdReport(t *testing.T) {
	t.Parallel()
	n := devnettest.Start(t, 1)
	for range 8 { // A command that stops too early gets its report through by luck, about once in five tries.
		withholdReport(t, n)
	}
}

func withholdReport(t *testing.T, n *devnettest.Net) {
	l := newLot(t, n)
	l.submit()
	keys := " --signer " + filepath.Join(n.Dir, "orgs", "op-one")
	operator := keys + "/admin-1.key" + keys + "/admin-2.key"
	l.want(0, "device transfer --to op-one $ADMINS $D/first/cert.pem"+operator)
	l.want(0, "device activate --independent --key $D/first/key.pem $D/first/cert.pem"+operator)
	l.want(0, "cert revoke --reason keyCompromise $ADMINS $D/first/cert.pem")

	proxy := testkit.Proxy(testkit.Must(url.Parse(n.Nodes[0])))
	dropping := dropsReports(proxy)
	alone := httptest.NewServer(dropping)
	defer alone.Close()
	const report = "cert revoke --signer $D/first/key.pem"
	const reportWithCertificate = report + " --reason keyCompromise $D/first/cert.pem"
	l.nodes = alone.URL
	l.want(3, report, "already revoked, reported by "+alone.URL+" (unverified)")
	l.want(1, reportWithCertificate, "may have dropped the report")

	// The device's history is the last thing that the command reads from a node.
	answered := make(chan struct{})
	hasAnswered := sync.OnceFunc(func() { close(answered) })
	dishonest := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		dropping.ServeHTTP(w, r)
		if strings.Contains(r.URL.Path, "/history/") {
			hasAnswered()
		}
	}))
	defer dishonest.Close()
	honest := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		select {
		case <-answered:
			proxy.ServeHTTP(w, r)
		case <-r.Context().Done():
		}
	}))
	defer honest.Close()

	l.nodes = dishonest.URL + "," + honest.URL
	l.want(0, report, "verified at log index")

	// The report has changed only the activation, whose status now proves it.
	l.nodes = n.Nodes[0]
	l.want(0, report, "already revoked (verified)")
	l.want(0, reportWithCertificate, "already revoked")
}

// dropsReports returns a node that drops every transaction, and says that the key is already revoked.
func dropsReports(honest http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasSuffix(r.URL.Path, "/transactions") {
			problem.Write(w, reason.New(reason.AlreadyRevoked, ""))
			return
		}
		honest.ServeHTTP(w, r)
	})
}

// TestLongReportIsFinished reports a key whose certificates need three reports. The command may not call the key
// revoked while some are left, even if a node drops the next report and proves the first one instead.
func TestLongReportIsFinished(t *testing.T) {
	t.Parallel()
	for _, c := range []longReport{
		{name: "a device's key", device: true},
		{name: "only operator certificates"},
		{name: "a device's key, and two reports change no status", device: true, revoked: 2 * 512},
		{name: "only operator certificates, and two reports change no status", revoked: 2 * 512},
	} {
		t.Run(c.name, c.run)
	}
}

type longReport struct {
	name    string
	device  bool // the key also has a device's certificate
	revoked int  // the operator has already revoked this many of the newest certificates
}

func (c longReport) run(t *testing.T) {
	n := devnettest.Start(t, 1)
	l := &lot{t: t, net: n, nodes: n.Nodes[0], dir: t.TempDir()}
	l.want(0, "key new $D/found")
	key := testkit.Must(keystore.Open(l.expand("$D/found.key")))
	if c.device {
		n.PublishUnproven(t, "acme-cells", "small-cell", "ACME-1", key.Public(), "")
	}
	indexes := issueMany(t, n, key.Public(), 2*512+1)
	id := devnettest.KeyID(t, key)
	for some := range slices.Chunk(indexes[len(indexes)-c.revoked:], 512) {
		var bodies [][]byte
		for _, index := range some {
			bodies = append(bodies, ledgertest.Change(ledger.StatusChange{
				Action:   ledger.Revoke,
				Scope:    ledger.ScopeCertificate,
				Target:   id,
				LogIndex: &index,
				Reason:   ledger.Superseded,
			}))
		}
		result := testkit.Must(n.Client.Operate(t.Context(), bodies, ledger.EachAlone, time.Now(),
			n.Signer(t, "op-one", "service.key")))
		if code := result.Verdicts[0].Code; code != reason.Accepted {
			t.Fatalf("the operator's revocation: %s", code)
		}
	}
	const report = "cert revoke --signer $D/found.key"

	code, out := cli.Execute(t.Context(), tree.New(), strings.Fields(l.expand(report+" --node "+n.Nodes[0]))...)
	if code != cli.ExitUnknown || strings.Contains(out, "revoked  ") || !strings.Contains(out, "run the command again") {
		t.Errorf("the first report, without a policy: exit code %d:\n%s", code, out)
	}

	dishonest := httptest.NewServer(dropsReports(testkit.Proxy(testkit.Must(url.Parse(n.Nodes[0])))))
	defer dishonest.Close()
	l.nodes = dishonest.URL
	l.want(3, report, "(unverified)")

	l.nodes = n.Nodes[0]
	l.want(0, report, "and some of its certificates", "and all its certificates, verified")
	wantRevoked(t, n, indexes)
	l.want(3, report, "already revoked, reported by")
}

// TestLongReportWithCertificate names a certificate in the report of a key that needs several reports. Whichever way
// such a report is sent, the command may succeed only if no certificate is left.
func TestLongReportWithCertificate(t *testing.T) {
	t.Parallel()
	n := devnettest.Start(t, 1)
	l := &lot{t: t, net: n, nodes: n.Nodes[0], dir: t.TempDir()}
	l.want(0, "key new $D/found")
	key := testkit.Must(keystore.Open(l.expand("$D/found.key")))
	indexes := issueMany(t, n, key.Public(), 4*512+1)
	for file, index := range map[string]uint64{"$D/oldest.pem": indexes[0], "$D/newest.pem": indexes[len(indexes)-1]} {
		entry := testkit.Must(n.Client.Entry(t.Context(), index))
		der := ledger.PublishedIn(entry)
		testkit.Check(t, ca.WriteCertificate(l.expand(file), der))
	}
	const report = "cert revoke --signer $D/found.key --reason keyCompromise "
	const nextStep = "quorate cert revoke --signer KEY"

	l.want(1, report+"$D/newest.pem", "report-unfinished", nextStep)
	l.want(1, report+"$D/oldest.pem", "report-unfinished", nextStep)
	l.want(1, report+"--json $D/newest.pem", "report-unfinished", nextStep)
	l.run(report + "--offer $D/report.offer $D/newest.pem")
	keys := " --signer " + filepath.Join(n.Dir, "orgs", "op-one")
	operator := keys + "/admin-1.key" + keys + "/admin-2.key"
	l.want(1, "sign --yes --submit $D/report.offer"+operator, "report-unfinished", nextStep)

	l.want(0, report+"$D/newest.pem")
	wantRevoked(t, n, indexes)
}

func wantRevoked(t *testing.T, n *devnettest.Net, indexes []uint64) {
	t.Helper()
	statuses := testkit.Must(n.Client.VerifiedStatuses(t.Context(), indexes, 0))
	for _, index := range indexes {
		if status := statuses[index].Status; status != ledger.Revoked {
			t.Fatalf("the certificate at log index %d is %s", index, status)
		}
	}
}

// issueMany has op-one publish count certificates for one key, and returns their log indexes.
func issueMany(t *testing.T, n *devnettest.Net, key crypto.PublicKey, count int) (indexes []uint64) {
	keys := ledgertest.WithoutGenesis(0)
	now := time.Now().Add(-time.Minute)
	parent := &x509.Certificate{
		SerialNumber:          big.NewInt(1),
		Subject:               pkix.Name{CommonName: "CA of op-one"},
		NotBefore:             now,
		NotAfter:              now.AddDate(2, 0, 0),
		IsCA:                  true,
		BasicConstraintsValid: true,
		KeyUsage:              x509.KeyUsageCertSign,
	}
	caKey := keys.Key("ca")
	authority := testkit.Must(x509.CreateCertificate(rand.Reader, parent, parent, caKey.Public(), caKey))
	admins := n.AdminKeys(t, "op-one")
	owner, _, err := n.Client.Registry().KeyOwner(t.Context(), admins[0].KeyID())
	testkit.Check(t, err)
	namespaces := ledgertest.Registered(n.Client.Records(t.Context(), record.KindNamespace, nil, nil),
		func(n *record.GrantedNamespace) string { return n.Value })
	body := keys.Register(&ledgertest.Authority{DER: authority}, "ca", owner, namespaces["op-one.example"])
	_, registration, err := ledger.ParseBody(body)
	testkit.Check(t, err)
	n.Operate(t, ledger.OpCA, registration, admins...)

	items := make([]client.Issuance, count)
	for i := range items {
		items[i].Certificate = testkit.Must(x509.CreateCertificate(rand.Reader, &x509.Certificate{
			Subject:   pkix.Name{Organization: []string{"op-one"}},
			NotBefore: now,
			NotAfter:  now.AddDate(0, 0, 7),
			DNSNames:  []string{"a.op-one.example"},
			KeyUsage:  x509.KeyUsageDigitalSignature,
		}, parent, key, caKey))
	}
	operator := &client.Operator{
		Client: n.Client,
		Signer: n.Signer(t, "op-one", "service.key"),
		CA:     ledger.Sum(authority),
		Now:    time.Now,
	}
	for _, outcome := range testkit.Must(operator.Issue(t.Context(), items)) {
		if outcome.Code != reason.Accepted || outcome.Err != nil {
			t.Fatalf("issuing a certificate: %s, %v", outcome.Code, outcome.Err)
		}
		indexes = append(indexes, outcome.Found.LogIndex)
	}
	return indexes
}
