//go:build e2e

package revocation

import (
	"crypto"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"log/slog"
	mathrand "math/rand/v2"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/relay"
	"github.com/quorate-pki/quorate/daemon"
	"github.com/quorate-pki/quorate/gateway"
	"github.com/quorate-pki/quorate/internal/problem"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/programs/devnet/devnettest"
	"github.com/quorate-pki/quorate/programs/devnet/operators"
	"github.com/quorate-pki/quorate/programs/devnet/replicatest"
	"github.com/quorate-pki/quorate/programs/member"
	"github.com/quorate-pki/quorate/reason"
)

const vendor = "acme-cells"

// A world is a running consortium with all kinds of readers, and the model of its devices.
type world struct {
	*devnettest.Net
	t       *testing.T
	seed    uint64
	rand    *mathrand.Rand
	dir     string // where the commands run
	files   int    // the number of names that newName has returned
	channel *devnettest.Net
	ca      *x509.Certificate // the vendor's current CA
	caKey   crypto.Signer

	// These daemons follow the ledger. services is nil while they are stopped.
	services       []*operators.Operator
	replica        *member.Member
	gateways       []*gateway.Gateway
	replicaConfig  *member.Config
	gatewayConfigs []*gateway.Config

	devices      []*device
	certificates []*certificate
	replacedKeys []source             // op-one's earlier service keys that are still valid
	foreign      []operators.Identity // that op-one has bought, and no round has used yet
	lots         map[*device]*lot
	reworks      map[*device]*rework // approved, but not submitted yet
	offers       map[*device]*lot    // countersigned, but not submitted yet
	unpublished  []*certificate      // from a CA, and in the file of a recalled board
	effects      *sync.Map           // the names of the steps that have taken effect
}

func newWorld(t *testing.T, seed uint64) *world {
	w := &world{
		Net:     devnettest.Start(t, 1),
		t:       t,
		seed:    seed,
		rand:    mathrand.New(mathrand.NewPCG(seed, 1)),
		dir:     t.TempDir(),
		lots:    map[*device]*lot{},
		reworks: map[*device]*rework{},
		offers:  map[*device]*lot{},
	}
	w.channel = w.StartPrivate(t, time.Now)
	w.Deploy(t, "probe", probeContract, nil)
	w.channel.Deploy(t, "probe", probeContract, nil)
	w.newCA()
	w.newFollowers()
	w.startFollowers()
	t.Cleanup(w.stopFollowers)
	w.foreign = testkit.Must(operators.BuyForeign(t.Context(), w.service("op-one").AdminFile(), mostRounds))
	return w
}

// newFollowers configures a replica and both kinds of gateway, with empty folders.
func (w *world) newFollowers() {
	w.replicaConfig = replicatest.Create(w.t, w.Policy, w.Nodes...)
	w.gatewayConfigs = nil
	for _, light := range []bool{false, true} {
		w.gatewayConfigs = append(w.gatewayConfigs, &gateway.Config{
			Settings:    daemon.Settings{Dir: w.t.TempDir()},
			Nodes:       w.Nodes,
			Policy:      w.Policy,
			Light:       light,
			State:       "state",
			MaxAge:      "1h",
			Rules:       gateway.Rules{{Vendors: []string{vendor, "op-one/foreign-outside"}}},
			ForwardAuth: &gateway.ForwardAuthConfig{Listen: "127.0.0.1:0", Format: "caddy"},
		})
	}
}

func (w *world) log() *slog.Logger {
	return slog.New(slog.NewTextHandler(w.t.Output(), &slog.HandlerOptions{Level: slog.LevelError}))
}

func (w *world) startFollowers() {
	for _, cfg := range w.gatewayConfigs {
		w.gateways = append(w.gateways, testkit.Must(gateway.Start(cfg, daemon.Options{Log: w.log(), Now: time.Now})))
	}
	cfg := testkit.Must(w.replicaConfig.MemberConfig())
	cfg.Log = w.log()
	w.replica = testkit.Must(member.Start(w.t.Context(), cfg))
	w.services = testkit.Must(operators.Start(w.t.Context(), w.Dir, w.Nodes, w.log()))
}

func (w *world) stopFollowers() {
	if w.services == nil {
		return
	}
	testkit.Check(w.t, operators.Stop(w.services))
	w.services = nil
	testkit.Check(w.t, w.replica.Stop())
	for _, g := range w.gateways {
		testkit.Check(w.t, g.Stop())
	}
	w.gateways = nil
}

// service returns the service of an operator. For the vendor, it returns that of op-one.
func (w *world) service(org string) *operators.Operator {
	if org == "op-two" {
		return w.services[1]
	}
	return w.services[0]
}

func pick[T any](w *world, of ...T) T { return of[w.rand.IntN(len(of))] }

func spki(key crypto.Signer) []byte { return testkit.Must(ca.SPKI(key.Public())) }

func signerOf(key crypto.Signer) ledger.Signer { return testkit.Must(ledger.NewSigner(key, spki(key))) }

func (w *world) admins(org string) []ledger.Signer { return w.AdminKeys(w.t, org) }

func (w *world) line() ledger.Signer { return w.Signer(w.t, vendor, "line.key") }

// keysOf returns the keys with which a party signs for a device.
func (w *world) keysOf(p party, d *device) []ledger.Signer {
	switch {
	case p == self:
		return []ledger.Signer{signerOf(d.key)}
	case p == line:
		return []ledger.Signer{w.line()}
	case p == quorum:
		return w.Governors(w.t)
	case p == holder || d.foreign != nil:
		return w.admins(d.holder)
	}
	return w.admins(vendor)
}

func (w *world) id(org string) ledger.OrgID {
	id, _, err := w.Client.Registry().KeyOwner(w.t.Context(), w.admins(org)[0].KeyID())
	testkit.Check(w.t, err)
	return id
}

// record returns what an operation needs to name a device, which must have an identity.
func (w *world) record(d *device) *client.Device {
	if d.foreign != nil {
		id := ledger.Device(w.id(d.holder), ledger.DeviceForeign, "foreign-outside/"+d.serial)
		return testkit.Must(w.Client.Devices(w.t.Context(), []ledger.Hash{id}))[0]
	}
	return testkit.Must(w.Client.DeviceOf(w.t.Context(), d.identities[0].Raw))
}

// operate submits one operation, and returns its log index, or 0 if the ledger refuses it.
func (w *world) operate(op ledger.Op, args any, signers ...ledger.Signer) uint64 {
	return w.submit([][]byte{ledger.EncodeBody(op, args)}, signers)
}

// submit is operate for a transaction whose last operation matters.
func (w *world) submit(bodies [][]byte, signers []ledger.Signer) uint64 {
	var distinct []ledger.Signer
	for _, s := range signers {
		if !slices.ContainsFunc(distinct, func(other ledger.Signer) bool { return other.KeyID() == s.KeyID() }) {
			distinct = append(distinct, s)
		}
	}
	// A node limits the rate of refused transactions, so a dry run comes first.
	last := len(bodies) - 1
	verdicts, err := w.Client.TryOperations(w.t.Context(), bodies, ledger.EachAlone, time.Now(), distinct...)
	if _, refused := reason.CodeOf(err); err != nil && refused {
		return 0
	}
	testkit.Check(w.t, err)
	if verdicts[last].Code != reason.Accepted {
		return 0
	}
	result, err := w.Client.Operate(w.t.Context(), bodies, ledger.EachAlone, time.Now(), distinct...)
	testkit.Check(w.t, err)
	if result.Verdicts[last].Code != reason.Accepted {
		return 0
	}
	return result.Verdicts[last].LogIndex
}

// vote has the members enact an operation, and returns the log index of the vote, or 0 if the ledger refuses it.
func (w *world) vote(op ledger.Op, args any) uint64 {
	p := ledger.Propose{
		Title:   w.newName("proposal"),
		Bodies:  [][]byte{ledger.EncodeBody(op, args)},
		Expires: ledger.MillisOf(time.Now().Add(time.Hour)),
	}
	rand.Read(p.Nonce[:])
	index := w.operate(ledger.OpPropose, p, w.Governors(w.t)[0])
	if index == 0 {
		return 0
	}
	digest := ledger.Sum(ledger.EncodeBody(ledger.OpPropose, p))
	vote := ledger.Vote{Proposal: index, Digest: digest, Choice: ledger.Approve}
	return w.operate(ledger.OpVote, vote, w.Governors(w.t)...)
}

// run runs the real binary, and returns its output and whether it exited with 0. Only 0 and 1 are results.
func (w *world) run(format string, args ...any) (output string, ok bool) {
	w.t.Helper()
	command := fmt.Sprintf(format, args...)
	out, code := w.runAt(w.Nodes[0], command)
	if code > 1 {
		w.t.Fatalf("quorate %s: exit code %d\n%s", command, code, out)
	}
	return out, code == 0
}

// runAt runs the real binary against a node, and returns its output and its exit code.
func (w *world) runAt(node, command string) (output string, code int) {
	w.t.Helper()
	cmd := exec.Command("quorate", strings.Fields(command)...)
	cmd.Dir = w.dir
	cmd.Env = append(os.Environ(), "QUORATE_NODE="+node, "QUORATE_POLICY="+w.Policy)
	out, err := cmd.CombinedOutput()
	if exit, ok := errors.AsType[*exec.ExitError](err); err != nil && (!ok || !exit.Exited()) {
		w.t.Fatalf("%s: %v\n%s", cmd, err, out)
	}
	return string(out), cmd.ProcessState.ExitCode()
}

// dishonestNode starts a node that drops every transaction, and says that its target is already revoked. It answers
// all other requests truthfully, so it can prove any earlier revocation.
func (w *world) dishonestNode() *httptest.Server {
	proxy := testkit.Proxy(testkit.Must(url.Parse(w.Nodes[0])))
	return httptest.NewServer(http.HandlerFunc(func(out http.ResponseWriter, r *http.Request) {
		if strings.HasSuffix(r.URL.Path, "/transactions") {
			problem.Write(out, reason.New(reason.AlreadyRevoked, ""))
			return
		}
		proxy.ServeHTTP(out, r)
	}))
}

func (w *world) mustRun(format string, args ...any) string {
	w.t.Helper()
	out, ok := w.run(format, args...)
	if !ok {
		w.t.Fatalf("quorate %s:\n%s", fmt.Sprintf(format, args...), out)
	}
	return out
}

func (w *world) keyFile(org, name string) string {
	return filepath.Join(w.Dir, "orgs", org, name+".key")
}

// adminFlags returns the flags with which an organisation's admins sign.
func (w *world) adminFlags(org string) string {
	return fmt.Sprintf("--yes --signer %s --signer %s", w.keyFile(org, "admin-1"), w.keyFile(org, "admin-2"))
}

func (w *world) newName(prefix string) string {
	w.files++
	return fmt.Sprint(prefix, "-", w.files)
}

// write writes a file for the commands, and returns its name.
func (w *world) write(name string, data []byte) string {
	testkit.Check(w.t, os.WriteFile(filepath.Join(w.dir, name), data, 0o600))
	return name
}

func (w *world) writeKey(name string, key crypto.Signer) string {
	return w.write(name, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: testkit.Must(ca.MarshalKey(key))}))
}

// newKey registers a line key or a service key, and puts it in the place of the old one, which stays valid.
func (w *world) newKey(org, kind string) {
	name := w.writeKey(w.newName(kind)+".key", devnettest.NewKey(w.t))
	w.mustRun("org key register --kind %s --org %s %s %s", kind, org, w.adminFlags(org), name)
	testkit.Check(w.t, os.Rename(filepath.Join(w.dir, name), w.keyFile(org, kind)))
}

func caTemplate(name string, notAfter time.Time) *x509.Certificate {
	return &x509.Certificate{
		Subject:               pkix.Name{Organization: []string{"Acme Cells"}, CommonName: name},
		NotBefore:             time.Now().Add(-time.Hour),
		NotAfter:              notAfter,
		IsCA:                  true,
		BasicConstraintsValid: true,
		KeyUsage:              x509.KeyUsageCertSign | x509.KeyUsageCRLSign,
	}
}

func sign(template, parent *x509.Certificate, key crypto.PublicKey, by crypto.Signer) *x509.Certificate {
	der := testkit.Must(x509.CreateCertificate(rand.Reader, template, parent, key, by))
	return testkit.Must(x509.ParseCertificate(der))
}

func (w *world) newCA() {
	template := caTemplate(w.newName("ca"), time.Now().AddDate(2, 0, 0))
	key := devnettest.NewKey(w.t)
	w.useCA(sign(template, template, key.Public(), key), key)
}

// useCA registers the vendor's next CA, and delegates OCSP. Its files are named after its common name.
func (w *world) useCA(cert *x509.Certificate, key crypto.Signer) (output string) {
	w.ca = cert
	w.caKey = key
	name := cert.Subject.CommonName
	w.write(name+".pem", ca.EncodeCertificate(cert.Raw))
	w.writeKey(name+".key", key)
	w.mustRun("org ca register --key %[1]s.key %[2]s %[1]s.pem", name, w.adminFlags(vendor))
	return w.mustRun("org ca responders --key %[1]s.key %[1]s.pem", name)
}

func sourceOf(kind string, id ledger.Hash) source { return source{kind, string(id[:])} }

// identity returns a new, unpublished identity certificate, which is self-issued or from the vendor's CA.
func (w *world) identity(d *device, key crypto.Signer, byCA bool, lifetime time.Duration) *certificate {
	c := &certificate{key: key, device: d}
	names := []string{strings.ToLower(d.serial) + ".acme-cells.example"}
	now := time.Now().Truncate(time.Second)
	if byCA {
		c.issuer = w.ca
		c.Certificate = sign(&x509.Certificate{
			Subject:   pkix.Name{SerialNumber: d.serial},
			DNSNames:  names,
			KeyUsage:  x509.KeyUsageDigitalSignature,
			NotBefore: now.Add(-time.Minute),
			NotAfter:  now.Add(lifetime),
		}, w.ca, key.Public(), w.caKey)
		return c
	}
	smallCell, _ := profile.ByName("small-cell")
	der := testkit.Must(ca.SelfIssue(ca.SelfIssueConfig{
		Profile:      smallCell,
		Key:          key,
		Serial:       d.serial,
		Organisation: vendor,
		DNSNames:     names,
		NotBefore:    now.Add(-time.Minute),
		NotAfter:     now.Add(lifetime),
		Rand:         rand.Reader,
	}))
	c.Certificate = testkit.Must(x509.ParseCertificate(der))
	c.issuer = c.Certificate
	return c
}

const year = 365 * 24 * time.Hour

func (w *world) anyIdentity(d *device, key crypto.Signer) *certificate {
	return w.identity(d, key, w.rand.IntN(2) == 0, year)
}

func (c *certificate) selfIssued() bool { return c.issuer == c.Certificate }

func (c *certificate) publication() ledger.Publish {
	p := ledger.Publish{Profile: 1, Certificate: c.Raw}
	if !c.selfIssued() {
		p.CA = new(ledger.Sum(c.issuer.Raw))
	}
	return p
}

// found reports whether a new certificate is published. If so, it notes where the certificate came from, and imports
// an identity into the private channel.
func (w *world) found(c *certificate) bool {
	f, err := w.Client.Find(w.t.Context(), c.Raw)
	if errors.Is(err, ledger.ErrNotFound) {
		return false
	}
	testkit.Check(w.t, err)
	c.index = f.LogIndex
	w.certificates = append(w.certificates, c)
	if c.operator != "" {
		c.sources = []source{sourceOf("key", *f.Effects.ServiceKey)}
		return true
	}
	c.sources = []source{{"organisation", string(f.Effects.Owner[:])}}
	if !c.selfIssued() {
		c.sources = append(c.sources, sourceOf("CA", ledger.Sum(c.issuer.RawSubjectPublicKeyInfo)))
	} else if f.Effects.Endorser != nil {
		c.sources = append(c.sources, sourceOf("key", *f.Effects.Endorser))
	}
	if f.Effects.Batch != nil {
		c.sources = append(c.sources, source{"batch", string(f.Effects.Batch[:])})
	}
	if !f.Effects.Unproven { // A channel takes no key whose possession is unproven.
		importers := w.channel.AdminKeys(w.t, "op-one")
		_, err = relay.Import(w.t.Context(), w.Client, w.channel.Client, [][]byte{c.Raw}, time.Now(), importers...)
		testkit.Check(w.t, err)
		c.imported = true
	}
	return true
}

// source returns the certificate's source of one kind.
func (c *certificate) source(kind string) (source, bool) {
	for _, s := range c.sources {
		if s.kind == kind {
			return s, true
		}
	}
	return source{}, false
}
