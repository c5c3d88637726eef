package uniting_test

import (
	"context"
	"crypto"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"fmt"
	"math/big"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/enroll/batch"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/programs/devnet/devnettest"
	"github.com/quorate-pki/quorate/programs/installation/uniting"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify"
)

// genesis describes both ledgers. The organisation acme makes devices and operates them, and rival may use its serial
// prefix too.
const genesis = `{"consortium": "quorate.example", "channel": "main", "organisations": [
	{"name": "ca-a", "legal_name": "A", "roles": ["member"], "admins": 1, "admins_needed": 1},
	{"name": "acme", "legal_name": "Acme", "roles": ["vendor", "operator"], "admins": 2, "admins_needed": 2,
	 "service_key": true, "profiles": ["small-cell"], "serial_prefixes": ["ACME-"], "dns_suffixes": ["acme.example"],
	 "quota_day": %[1]d, "quota_total": %[1]d},
	{"name": "rival", "legal_name": "Rival", "roles": ["vendor"], "admins": 1, "admins_needed": 1, "line_keys": 1,
	 "profiles": ["small-cell"], "serial_prefixes": ["ACME-"], "dns_suffixes": ["rival.example"]}]}`

// A side is one of the two ledgers, as acme uses it.
type side struct {
	*devnettest.Net
	t       *testing.T
	org     ledger.OrgID
	admins  []ledger.Signer
	service ledger.Signer
}

func startSide(t *testing.T, quota uint64) *side {
	n := devnettest.StartFrom(t, fmt.Sprintf(genesis, quota), time.Now)
	org := testkit.Must(n.Client.Registry().Organisation(t.Context(), "acme"))
	return &side{n, t, org.ID, n.AdminKeys(t, "acme"), n.Signer(t, "acme", "service.key")}
}

// try sends one operation, and returns its result. A refusal of the whole transaction counts as one of the operation.
func (s *side) try(op ledger.Op, arguments any, signers ...ledger.Signer) ledger.Verdict {
	s.t.Helper()
	result, err := s.Client.Operate(s.t.Context(), [][]byte{ledger.EncodeBody(op, arguments)}, ledger.EachAlone,
		time.Now(), signers...)
	if code, refused := reason.CodeOf(err); refused {
		return ledger.Verdict{Code: code}
	}
	testkit.Check(s.t, err)
	return result.Verdicts[0]
}

func (s *side) must(op ledger.Op, arguments any, signers ...ledger.Signer) (logIndex uint64) {
	s.t.Helper()
	v := s.try(op, arguments, signers...)
	if v.Code != reason.Accepted {
		s.t.Fatalf("%s: %s", op, v.Code)
	}
	return v.LogIndex
}

// A key is a private key in all the forms that the tests need.
type key struct {
	ledger.Signer
	private crypto.Signer
	spki    []byte
}

func newKey() *key {
	private := testkit.Must(ca.GenerateKey(profile.P256, rand.Reader))
	spki := testkit.Must(ca.SPKI(private.Public()))
	return &key{testkit.Must(ledger.NewSigner(private, spki)), private, spki}
}

// addLineKey registers a line key for all of acme's namespaces, which it lists by their ids.
func (s *side) addLineKey(perDay uint64) *key { return s.addLineKeyUntil(perDay, 0) }

func (s *side) addLineKeyUntil(perDay uint64, expires ledger.Millis) *key {
	k := newKey()
	line := ledger.LineKey{Owner: s.org, SPKI: k.spki, Alg: k.Alg(), Rights: ledger.RightPublish, QuotaDay: perDay,
		QuotaTotal: ledger.OwnerQuota, Namespaces: s.namespaces(), Expires: expires}
	line.Possession = testkit.Must(k.SignCOSE(ledger.PossessionMessage(s.org, k.spki)))
	s.must(ledger.OpLineKey, line, s.admins...)
	return k
}

func (s *side) namespaces() (ids []ledger.OrgID) {
	for _, n := range testkit.Must(s.Client.Registry().Namespaces(s.t.Context())) {
		if n.Owner == s.org {
			ids = append(ids, n.ID)
		}
	}
	return ids
}

// An authority is one of acme's CAs.
type authority struct {
	*key
	cert *x509.Certificate
	id   ledger.Hash
}

func newAuthority(name string) *authority {
	k, now := newKey(), time.Now().Add(-time.Minute)
	template := &x509.Certificate{SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: name}, NotBefore: now,
		NotAfter: now.AddDate(30, 0, 0), IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign}
	der := testkit.Must(x509.CreateCertificate(rand.Reader, template, template, k.private.Public(), k.private))
	return &authority{k, testkit.Must(x509.ParseCertificate(der)), ledger.Sum(der)}
}

func (s *side) register(a *authority) ledger.Verdict {
	return s.try(ledger.OpCA, ledger.CA{Owner: s.org, Certificate: a.cert.Raw, Alg: a.Alg(), Namespaces: s.namespaces(),
		Possession: testkit.Must(a.SignCOSE(ledger.CAMessage(s.org, a.cert.Raw)))}, s.admins...)
}

// A certificate is an identity or an operator certificate, with its key.
type certificate struct {
	serial string
	der    []byte
	key    *key
	ca     *authority // nil if it is self-issued
}

func (c *certificate) caID() *ledger.Hash {
	if c.ca == nil {
		return nil
	}
	return &c.ca.id
}

func (c *certificate) publication() ledger.Publish {
	return ledger.Publish{Profile: 1, Certificate: c.der, CA: c.caID()}
}

// certify issues a certificate for a device. If issuer is nil, it is self-issued.
func certify(serial string, k *key, issuer *authority) *certificate {
	c, now := &certificate{serial: serial, key: k, ca: issuer}, time.Now().Add(-time.Minute).Truncate(time.Second)
	names := []string{strings.ToLower(serial) + ".acme.example"}
	if issuer == nil {
		p, _ := profile.ByName("small-cell")
		c.der = testkit.Must(ca.SelfIssue(ca.SelfIssueConfig{Profile: p, Key: k.private, Serial: serial,
			Organisation: "acme", DNSNames: names, NotBefore: now, Rand: rand.Reader}))
		return c
	}
	c.der = testkit.Must(x509.CreateCertificate(rand.Reader, &x509.Certificate{
		Subject: pkix.Name{SerialNumber: serial}, DNSNames: names, NotBefore: now, NotAfter: now.AddDate(0, 1, 0),
		KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth},
	}, issuer.cert, k.private.Public(), issuer.private))
	return c
}

// A lot is a batch file with its line key.
type lot struct {
	*batch.File
	line         *key
	certificates []*certificate
}

func writeLot(t *testing.T, line *key, certificates []*certificate) *lot {
	file := testkit.Must(os.Create(filepath.Join(t.TempDir(), "lot.batch")))
	t.Cleanup(func() { file.Close() })
	w := testkit.Must(batch.NewWriter(file, batch.WriterConfig{Organisation: "acme", LineKey: line, SPKI: line.spki}))
	for _, c := range certificates {
		var issuer []byte
		if c.ca != nil {
			issuer = c.ca.cert.Raw
		}
		testkit.Check(t, w.Add(batch.Item{Serial: c.serial, DER: c.der}, 1, issuer))
	}
	testkit.Check(t, w.Close())
	return &lot{testkit.Must(batch.Open(file)), line, certificates}
}

func (s *side) submit(l *lot, uploader ledger.Signer) error {
	submitter := batch.Submitter{Client: s.Client, Uploader: uploader, Now: time.Now}
	_, err := submitter.Submit(s.t.Context(), l.File, filepath.Join(s.t.TempDir(), "receipts"),
		func(batch.Result) error { return nil })
	return err
}

// publishLot publishes a lot of new devices, whose serials start with a prefix.
func (s *side) publishLot(line *key, issuer *authority, prefix string, n int) *lot {
	var certificates []*certificate
	for i := range n {
		certificates = append(certificates, certify(fmt.Sprintf("%s-%d", prefix, i), newKey(), issuer))
	}
	l := writeLot(s.t, line, certificates)
	testkit.Check(s.t, s.submit(l, line))
	return l
}

func (s *side) revokeInBulk(scope ledger.Scope, target []byte, from uint64) ledger.Verdict {
	return s.try(ledger.OpBulkRevocation,
		ledger.BulkRevocation{Scope: scope, Target: target, From: from, Reason: ledger.PrivilegeWithdrawn}, s.admins...)
}

// A verdict is what package verify concludes about a certificate from a ledger's proofs.
type verdict struct{ now, first ledger.Status }

// verdicts is the tests' oracle. It shares no code with uniting.
func (s *side) verdicts(certificates []*certificate) []verdict {
	var ders [][]byte
	for _, c := range certificates {
		ders = append(ders, c.der)
	}
	found := testkit.Must(s.Client.Lookup(s.t.Context(), ders, func(*verify.Epoch) error { return nil }))
	out := make([]verdict, len(found))
	for i, r := range found {
		if r.Found == nil {
			continue
		}
		status := testkit.Must(s.Client.VerifiedStatus(s.t.Context(), r.Found.LogIndex))
		out[i] = verdict{status.Status, r.Found.Effects.FirstStatus()}
	}
	return out
}

func (s *side) device(c *certificate) *client.Device {
	return testkit.Must(s.Client.DevicesOf(s.t.Context(), [][]byte{c.der}))[0]
}

// A newcomer has the configuration of uniting, and collects what uniting reports.
type newcomer struct {
	uniting.Config
	successors map[ledger.Hash]*key
	left       []string
	done       int
}

func newNewcomer(from, to *side, cas ...*authority) *newcomer {
	m := &newcomer{successors: map[ledger.Hash]*key{}}
	m.Config = uniting.Config{
		Old: from.Members[0].Node, New: to.Client, From: from.org, To: to.org, Admins: to.admins,
		Keys: []ledger.Signer{to.service}, Dir: filepath.Join(from.t.TempDir(), "receipts"), Now: time.Now,
		Left:     func(what, why string) { m.left = append(m.left, what+": "+why) },
		Progress: func(done, _ int) { m.done = done },
		Successor: func(old ledger.Hash) (ledger.Signer, []byte, error) {
			if m.successors[old] == nil {
				m.successors[old] = newKey()
			}
			return m.successors[old].Signer, m.successors[old].spki, nil
		},
	}
	for _, a := range cas {
		m.Keys = append(m.Keys, a.Signer)
	}
	return m
}

// run runs the three steps.
func (m *newcomer) run(ctx context.Context) error {
	m.left = nil
	steps := []func(context.Context, uniting.Config) error{uniting.Statuses, uniting.Devices, uniting.Compare}
	for _, step := range steps {
		if err := step(ctx, m.Config); err != nil {
			return err
		}
	}
	return nil
}

func (m *newcomer) listed(text string) bool {
	return strings.Contains(strings.Join(m.left, "\n"), text)
}
