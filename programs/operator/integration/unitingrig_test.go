package integration

import (
	"bytes"
	"crypto"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math/big"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/mholt/acmez/v3/acme"
	"golang.org/x/crypto/ocsp"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/daemon"
	"github.com/quorate-pki/quorate/daemon/admin"
	"github.com/quorate-pki/quorate/enroll"
	"github.com/quorate-pki/quorate/enroll/cmp"
	"github.com/quorate-pki/quorate/enroll/imported"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/programs/devnet/devnettest"
	"github.com/quorate-pki/quorate/programs/devnet/operators"
	"github.com/quorate-pki/quorate/programs/installation/uniting"
	"github.com/quorate-pki/quorate/programs/operator"
	"github.com/quorate-pki/quorate/programs/operator/issuers"
)

// mover is the organisation to copy. It is a vendor and an operator.
const mover = "acme-cells"

// A unitingRig is a service with its old ledger and its new one. The new ledger lacks the namespace left.example.
type unitingRig struct {
	t        *testing.T
	old, new *devnettest.Net
	to       ledger.OrgID
	cfg      operator.Config // without a destination
	s        *operator.Service
	issuers  []*x509.Certificate
	roots    *x509.CertPool
	admin    string // the path of the admin file
	account  acme.Account

	left    []string
	listed  map[*x509.Certificate]int // the reasons of the certificates that must not be good
	dates   map[*x509.Certificate]time.Time
	numbers map[string]*big.Int // of the last CRL at each URL
}

// A holder is a certificate with its key.
type holder struct {
	*x509.Certificate
	key crypto.Signer
}

func startLedger(t *testing.T, name, more string) *devnettest.Net {
	return devnettest.StartFrom(t, fmt.Sprintf(`{"consortium": %q, "channel": "main",
		"standard_contracts": true, "organisations": [{"name": %q, "legal_name": "Acme",
		"roles": ["member", "vendor", "operator"], "admins": 1, "admins_needed": 1, "profiles": ["small-cell"],
		"serial_prefixes": ["ACME-"], "line_keys": 1, %s}]}`, name, mover, more), time.Now)
}

// newUnitingRig starts both ledgers and the service. An empty database stands for SQLite.
func newUnitingRig(t *testing.T, database string) *unitingRig {
	m := &unitingRig{t: t, roots: x509.NewCertPool(), listed: map[*x509.Certificate]int{},
		dates: map[*x509.Certificate]time.Time{}, numbers: map[string]*big.Int{}}
	m.old = startLedger(t, "old.example", `"service_key": true, "dns_suffixes": ["acme-cells.example", "left.example"]`)
	m.new = startLedger(t, "new.example", `"dns_suffixes": ["acme-cells.example"]`)
	m.to = testkit.Must(m.new.Client.Registry().Organisations(t.Context()))[0].ID
	op := testkit.Must(operators.Start(t.Context(), m.old.Dir, m.old.Nodes, m.options().Log, func(c *operator.Config) {
		if c.CA.CRLShards = 4; database != "" {
			c.Database = database
			file := testkit.Must(operator.RecoverAdmin(t.Context(), c, "owner", time.Now))
			m.admin = filepath.Join(t.TempDir(), "admin.json")
			testkit.Check(t, file.Write(m.admin))
		}
	}))[0]
	t.Cleanup(m.stop)
	chain := op.Env.Issuer.Chain()
	if m.cfg, m.s = *op.Config, op.Service; m.admin == "" {
		m.admin = op.AdminFile()
	}
	m.issuers = []*x509.Certificate{chain[0]}
	m.roots.AddCert(chain[len(chain)-1])
	return m
}

func (m *unitingRig) options() daemon.Options {
	return daemon.Options{Log: slog.New(slog.NewTextHandler(m.t.Output(), &slog.HandlerOptions{Level: slog.LevelWarn}))}
}

func (m *unitingRig) stop() {
	if m.s != nil {
		testkit.Check(m.t, m.s.Stop())
		m.s = nil
	}
}

func (m *unitingRig) restart(cfg *operator.Config) {
	m.t.Helper()
	m.stop()
	m.s = testkit.Must(operator.Start(m.t.Context(), cfg, m.options()))
	testkit.Check(m.t, m.s.WaitReady(m.t.Context()))
}

// frozen returns the configuration of "quorate unite", or without the keys that of "quorate serve" after a crash.
func (m *unitingRig) frozen(withKeys bool) *operator.Config {
	cfg := m.cfg
	cfg.Destination = &operator.Destination{Ledger: m.new.Client, Organisation: m.to, Archive: cfg.Path("archive")}
	testkit.Check(m.t, os.MkdirAll(cfg.Destination.Archive, 0o700))
	if withKeys {
		cfg.Destination.Admins = m.new.AdminKeys(m.t, mover)
		cfg.Destination.Left = func(what, _ string) { m.left = append(m.left, what) }
	}
	return &cfg
}

// moved returns the configuration after uniting.
func (m *unitingRig) moved() *operator.Config {
	cfg := m.cfg
	cfg.Organisation.ID, cfg.Ledger.Nodes, cfg.Ledger.Policy = m.to.String(), m.new.Nodes, m.new.Policy
	return &cfg
}

// web returns a client for the service, which may show a certificate.
func (m *unitingRig) web(as ...holder) *http.Client {
	config := &tls.Config{RootCAs: m.roots}
	for _, h := range as {
		config.Certificates = []tls.Certificate{{Certificate: [][]byte{h.Raw}, PrivateKey: h.key}}
	}
	return &http.Client{Transport: &http.Transport{TLSClientConfig: config, DisableKeepAlives: true}}
}

func (m *unitingRig) acme() *acme.Client {
	return &acme.Client{Directory: m.cfg.HTTPS.URL + "/acme/directory", HTTPClient: m.web(),
		PollInterval: 5 * time.Millisecond}
}

// register creates the ACME account, which may order some names without a challenge.
func (m *unitingRig) register(names ...string) {
	ctx := m.t.Context()
	credential := testkit.Must(m.s.Env.Credentials.Add(ctx,
		enroll.CredentialSettings{Policy: enroll.Rules(enroll.Allow, names...), SelfRenewal: true}))
	m.account = acme.Account{PrivateKey: devnettest.NewKey(m.t), TermsOfServiceAgreed: true}
	testkit.Check(m.t, m.account.SetExternalAccountBinding(ctx, m.acme(),
		acme.EAB{KeyID: credential.ID, MACKey: credential.Secret}))
	m.account = testkit.Must(m.acme().NewAccount(ctx, m.account))
}

func (m *unitingRig) order(name string) holder {
	ctx, c, key := m.t.Context(), m.acme(), devnettest.NewKey(m.t)
	order := testkit.Must(c.NewOrder(ctx, m.account,
		acme.Order{Identifiers: []acme.Identifier{{Type: "dns", Value: name}}}))
	csr := testkit.Must(x509.CreateCertificateRequest(rand.Reader,
		&x509.CertificateRequest{DNSNames: []string{name}}, key))
	order = testkit.Must(c.FinalizeOrder(ctx, m.account, order, csr))
	block, _ := pem.Decode(testkit.Must(c.GetCertificateChain(ctx, m.account, order.Certificate))[0].ChainPEM)
	return holder{testkit.Must(x509.ParseCertificate(block.Bytes)), key}
}

// enrol gets a certificate for a new key by CMP.
func (m *unitingRig) enrol(with holder) (holder, error) {
	key := devnettest.NewKey(m.t)
	c := &cmp.Client{URL: m.cfg.HTTP.URL + cmp.Path, Roots: m.roots, HTTP: m.web()}
	cert, err := c.Enroll(m.t.Context(), with.Certificate, with.key, key)
	return holder{cert, key}, err
}

// step sends a request of the step CLI, and returns the HTTP status.
func (m *unitingRig) step(as holder, path string, crlReason int) int {
	body := fmt.Sprintf(`{"serial": "%d", "reasonCode": %d}`, as.SerialNumber, crlReason)
	resp := testkit.Must(m.web(as).Post(m.cfg.HTTPS.URL+path, "application/json", strings.NewReader(body)))
	defer resp.Body.Close()
	return resp.StatusCode
}

func (m *unitingRig) call(path string, in, out any) error {
	return testkit.Must(admin.Open(m.admin)).Call(m.t.Context(), http.MethodPost, "/admin/"+path, in, out)
}

// revoke revokes a certificate through the admin API. The certificate must not be good afterwards, whatever the result.
func (m *unitingRig) revoke(h holder, crlReason int) error {
	m.listed[h.Certificate] = crlReason
	return m.call("certificates/revoke", operator.CertificateRevocation{
		SerialRequest: operator.SerialRequest{Serial: h.SerialNumber.Text(16)}, Reason: crlReason}, new(any))
}

// operate submits an operation that the admins sign.
func (m *unitingRig) operate(n *devnettest.Net, op ledger.Op, args any) {
	m.t.Helper()
	result := testkit.Must(n.Client.Operate(m.t.Context(), [][]byte{ledger.EncodeBody(op, args)}, ledger.EachAlone,
		time.Now(), n.AdminKeys(m.t, mover)...))
	if code := result.Verdicts[0].Code; !code.OK() {
		m.t.Fatalf("the ledger refused %T: %s", args, code)
	}
}

// change has the admins change the status of a certificate on a ledger.
func (m *unitingRig) change(n *devnettest.Net, cert *x509.Certificate, action ledger.Action, crlReason uint64) {
	m.t.Helper()
	index := testkit.Must(n.Client.Find(m.t.Context(), cert.Raw)).LogIndex
	m.operate(n, ledger.OpStatus, ledger.StatusChange{Action: action, Scope: ledger.ScopeCertificate,
		Target: ledger.Sum(cert.RawSubjectPublicKeyInfo), LogIndex: &index, Reason: crlReason})
}

// status returns the status of a certificate on a ledger, or ledger.NoStatus if it is not published.
func (m *unitingRig) status(n *devnettest.Net, h holder) ledger.Status {
	found, err := n.Client.Find(m.t.Context(), h.Raw)
	if errors.Is(err, ledger.ErrNotFound) {
		return ledger.NoStatus
	}
	testkit.Check(m.t, err)
	return testkit.Must(n.Client.VerifiedStatus(m.t.Context(), found.LogIndex)).Status
}

// replaceIssuer makes a second issuing CA the default, and lets it endorse only the namespace acme-cells.example.
func (m *unitingRig) replaceIssuer() {
	chain := newIssuer(&m.cfg, "ca-2.key", time.Now())
	key, _, err := input.ReadSigner(m.cfg.Path("ca-2.key"))
	testkit.Check(m.t, err)
	op := ledger.CA{Owner: m.s.Env.Organisation.ID, Certificate: chain[0].Raw, Alg: key.Alg()}
	op.Possession = testkit.Must(key.SignCOSE(ledger.CAMessage(op.Owner, op.Certificate)))
	for _, n := range testkit.Must(m.old.Client.Registry().Namespaces(m.t.Context())) {
		if n.Value == "acme-cells.example" {
			op.Namespaces = append(op.Namespaces, n.ID)
		}
	}
	m.operate(m.old, ledger.OpCA, op)
	testkit.Check(m.t, errors.Join(
		m.call("issuers/add", issuers.NewIssuer{Chain: [][]byte{chain[0].Raw, chain[1].Raw}, Key: "ca-2.key"}, nil),
		m.call("issuers/default", issuers.IssuerChange{ID: ca.ID(chain[0])}, nil)))
	m.issuers = append(m.issuers, chain[0])
}

// issueMany issues n certificates without a protocol.
func (m *unitingRig) issueMany(n int) {
	var wg sync.WaitGroup
	for i := range n {
		request := enroll.Request{ID: fmt.Sprint("many/", i), PublicKey: devnettest.NewKey(m.t).Public(),
			Names: enroll.Names{DNS: []string{fmt.Sprintf("host-%d.acme-cells.example", i)}}, Evidence: []byte{1}}
		wg.Go(func() {
			if _, err := m.s.Env.Issuer.Issue(m.t.Context(), request); err != nil {
				m.t.Error(err)
			}
		})
	}
	wg.Wait()
}

// movingConfig returns the configuration of package moving.
func (m *unitingRig) movingConfig() uniting.Config {
	lines := map[ledger.Hash]crypto.Signer{}
	return uniting.Config{
		Old: m.old.Members[0].Node, New: m.new.Client, From: m.s.Env.Organisation.ID, To: m.to, Dir: m.t.TempDir(),
		Admins: m.new.AdminKeys(m.t, mover), Keys: []ledger.Signer{m.s.Env.ServiceKey}, Now: time.Now,
		Left: func(string, string) {}, Progress: func(int, int) {},
		Successor: func(old ledger.Hash) (ledger.Signer, []byte, error) {
			if lines[old] == nil {
				lines[old] = devnettest.NewKey(m.t)
			}
			return input.SignerOf(lines[old])
		},
	}
}

func (m *unitingRig) issuerOf(cert *x509.Certificate) *x509.Certificate {
	return m.issuers[slices.IndexFunc(m.issuers, func(issuer *x509.Certificate) bool {
		return bytes.Equal(issuer.SubjectKeyId, cert.AuthorityKeyId)
	})]
}

// entries fetches the CRL that a certificate names, checks it, and returns its entries for the certificate.
func (m *unitingRig) entries(cert *x509.Certificate) []x509.RevocationListEntry {
	m.t.Helper()
	url := cert.CRLDistributionPoints[0]
	_, der := fetch(m.t, m.web(), http.MethodGet, url)
	list, err := x509.ParseRevocationList([]byte(der))
	if err != nil {
		m.t.Fatalf("%s: %v: %.200q", url, err, der)
	}
	testkit.Check(m.t, list.CheckSignatureFrom(m.issuerOf(cert)))
	if last := m.numbers[url]; last != nil && list.Number.Cmp(last) < 0 {
		m.t.Errorf("the number of %s has gone back from %d to %d", url, last, list.Number)
	}
	m.numbers[url] = list.Number
	return slices.DeleteFunc(list.RevokedCertificateEntries, func(e x509.RevocationListEntry) bool {
		return e.SerialNumber.Cmp(cert.SerialNumber) != 0
	})
}

// importedDate returns the stored date of a copied revocation. A CRL has an earlier one for the first five minutes.
func (m *unitingRig) importedDate(cert *x509.Certificate) time.Time {
	m.t.Helper()
	copies := imported.New(imported.Config{DB: m.s.Env.DB})
	_, r, err := copies.Status(m.t.Context(), imported.IssuerKey(m.issuerOf(cert)), cert.SerialNumber)
	if err != nil || r == nil {
		m.t.Fatalf("%s has no copied revocation: %v", cert.DNSNames, err)
	}
	return r.Time.Truncate(time.Second)
}

func (m *unitingRig) askOCSP(cert *x509.Certificate) int {
	m.t.Helper()
	request := testkit.Must(ocsp.CreateRequest(cert, m.issuerOf(cert), nil))
	var body []byte
	until(m.t, "a node has a responder certificate", func() bool {
		resp := testkit.Must(m.web().Post(m.cfg.HTTP.URL+"/ocsp", "application/ocsp-request", bytes.NewReader(request)))
		defer resp.Body.Close()
		body = testkit.Must(io.ReadAll(resp.Body))
		return !bytes.Equal(body, ocsp.TryLaterErrorResponse)
	})
	answer, err := ocsp.ParseResponseForCert(body, cert, m.issuerOf(cert))
	testkit.Check(m.t, err)
	return answer.Status
}

// await waits until the CRL has a revocation that the service learns of in the background.
func (m *unitingRig) await(h holder, crlReason int) {
	m.t.Helper()
	m.listed[h.Certificate] = crlReason
	until(m.t, "the CRL lists a certificate", func() bool { return len(m.entries(h.Certificate)) > 0 })
}

// check checks CRLs and OCSP, for all certificates in listed and for some good ones.
func (m *unitingRig) check(when string, good ...holder) {
	m.t.Helper()
	for cert, want := range m.listed {
		got := m.entries(cert)
		if len(got) != 1 || got[0].ReasonCode != want || m.askOCSP(cert) != ocsp.Revoked {
			m.t.Errorf("%s, %s has the OCSP status %d and the CRL entries %v, want the reason %d",
				when, cert.DNSNames, m.askOCSP(cert), got, want)
		} else if date, ok := m.dates[cert]; ok && !date.Equal(m.importedDate(cert)) {
			m.t.Errorf("%s, %s is revoked since %s, want %s", when, cert.DNSNames, m.importedDate(cert), date)
		}
	}
	for _, h := range good {
		if got := m.entries(h.Certificate); len(got) > 0 || m.askOCSP(h.Certificate) != ocsp.Good {
			m.t.Errorf("%s, %s is not good", when, h.DNSNames)
		}
	}
}

// entriesSince counts the operations in a log from an index on, and returns the size of the log too.
func entriesSince(t *testing.T, c *client.Client, from uint64) (n int, size uint64) {
	_, head, err := c.Checkpoint(t.Context())
	testkit.Check(t, err)
	for i := from; i < head.Size; i++ {
		if ledger.OperationIn(testkit.Must(c.Entry(t.Context(), i))) != nil {
			n++
		}
	}
	return n, head.Size
}
