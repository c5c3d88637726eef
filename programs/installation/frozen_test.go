package installation_test

import (
	"archive/zip"
	"context"
	"crypto"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/coreos/go-oidc/v3/oidc"
	"github.com/smallstep/pkcs7"
	"golang.org/x/oauth2"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/daemon/store/servicedb"
	"github.com/quorate-pki/quorate/identity/oidc/phone"
	"github.com/quorate-pki/quorate/internal/freeport"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/programs/devnet/subscriber"
	"github.com/quorate-pki/quorate/programs/installation"
	"github.com/quorate-pki/quorate/programs/installation/backup"
	"github.com/quorate-pki/quorate/verify"
)

// The frozen installation is a folder and a backup that an earlier build wrote. Its README explains the rules.
const (
	frozenFolder  = "testdata/frozen/folder.zip"
	frozenBackup  = "testdata/frozen/backup.zip"
	frozenClients = "testdata/frozen/clients.json"

	// frozenAt is the time at which the installation was created, 2001-01-01 12:00 UTC. Even its root has expired by
	// the real clock, so a part that ignores the test's clock fails today and not in some years.
	frozenAt = 978350400

	frozenNumber   = "+8613800000001"
	frozenRedirect = "https://wiki.corp.example/callback"
)

// clients is what the users of the frozen installation have kept. Keys are in PKCS #8, and certificates in DER.
type clients struct {
	Root, Policy []byte

	Server, ServerKey []byte  // a certificate from the service's CA
	Good, Revoked     receipt // two devices in the first entry bundle, which is full

	Issuer, AppID, AppSecret string
	CardKey                  []byte // the person's login key
	Subject                  string // the name under which the app knows the person
}

type receipt struct{ Certificate, Proof []byte }

func readClients(t *testing.T) *clients {
	c := new(clients)
	testkit.Check(t, json.Unmarshal(testkit.Must(os.ReadFile(frozenClients)), c))
	return c
}

// TestFrozenFolder starts the current build on the stored folder, as an upgrade does.
func TestFrozenFolder(t *testing.T) {
	t.Parallel()
	s := startSite(t, unzip(t, frozenFolder), clockFrom(frozenAt+3600), readClients(t))
	s.checkClients()

	// The users touch few tables. This comparison finds an edit to any other that has no migration.
	fresh := testkit.Must(servicedb.Open(t.Context(), filepath.Join(t.TempDir(), "new.db")))
	defer fresh.Close()
	stored := schemaOf(t, s.running.Service.Env.DB)
	for name, want := range schemaOf(t, fresh) {
		if stored[name] != want {
			t.Errorf("the stored database has %q, but a new one has %q; add a migration", stored[name], want)
		}
	}
}

// schemaOf returns the definition of each table and index of an SQLite database, without comments and layout.
func schemaOf(t *testing.T, db *store.DB) map[string]string {
	rows := testkit.Must(db.QueryContext(t.Context(), `SELECT name, sql FROM sqlite_schema WHERE sql IS NOT NULL`))
	defer rows.Close()
	schema, comment := map[string]string{}, regexp.MustCompile(`--.*`)
	for rows.Next() {
		var name, definition string
		testkit.Check(t, rows.Scan(&name, &definition))
		schema[name] = strings.Join(strings.Fields(comment.ReplaceAllString(definition, "")), " ")
	}
	testkit.Check(t, rows.Err())
	return schema
}

// TestFrozenBackup restores the stored backup on a new machine.
func TestFrozenBackup(t *testing.T) {
	t.Parallel()
	dir, now := filepath.Join(t.TempDir(), "restored"), clockFrom(frozenAt+3600)
	_, err := backup.Restore(t.Context(), backup.RestoreConfig{
		Backup:  frozenBackup,
		Config:  filepath.Join(dir, installation.ConfigName),
		Confirm: func(*backup.Plan) error { return nil },
		Now:     now,
		Governance: func() (ledger.Signer, error) {
			key, _, err := input.ReadSigner(filepath.Join(unzip(t, frozenFolder), installation.GovernanceKey))
			return key, err
		},
	})
	testkit.Check(t, err)
	startSite(t, dir, now, readClients(t)).checkClients()
}

// clockFrom returns a clock that starts at a Unix time. It must run, because every block is later than the one before.
func clockFrom(start int64) func() time.Time {
	began := time.Now()
	return func() time.Time { return time.Unix(start, 0).Add(time.Since(began)) }
}

// unzip extracts a folder into a new directory. Only the owner can read its files, because some are keys.
func unzip(t *testing.T, name string) string {
	archive, dir := testkit.Must(zip.OpenReader(name)), t.TempDir()
	defer archive.Close()
	testkit.Check(t, os.CopyFS(dir, archive))
	testkit.Check(t, filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		return os.Chmod(path, 0o600)
	}))
	return dir
}

// A site is a running folder with its users.
type site struct {
	*clients
	t       *testing.T
	now     func() time.Time
	cfg     *installation.Config
	running *installation.Installation
	moved   map[string]string // the address that listens for each port of the folder's URLs
}

// startSite runs a folder on free ports. Its URLs stay as they are, because certificates and apps know them.
func startSite(t *testing.T, dir string, now func() time.Time, c *clients) *site {
	s := &site{clients: c, t: t, now: now, moved: map[string]string{}}
	path := filepath.Join(dir, installation.ConfigName)
	listener := regexp.MustCompile(`("(?:listen|listen_peers|monitor)": ")[^"]*:(\d+)`)
	text := listener.ReplaceAllStringFunc(string(testkit.Must(os.ReadFile(path))), func(setting string) string {
		m := listener.FindStringSubmatch(setting)
		s.moved[m[2]] = testkit.Must(freeport.Find(1))[0]
		return m[1] + s.moved[m[2]]
	})
	testkit.Check(t, os.WriteFile(path, []byte(text), 0o600))
	s.cfg, s.running = start(t, dir, func(cfg *installation.Config) { cfg.Now = now })
	return s
}

// web returns a client that reaches the site's URLs, trusts its root and follows its clock.
func (s *site) web(own ...tls.Certificate) *http.Client {
	roots := x509.NewCertPool()
	roots.AddCert(testkit.Must(x509.ParseCertificate(s.Root)))
	return &http.Client{Transport: &http.Transport{
		DisableKeepAlives: true,
		TLSClientConfig:   &tls.Config{RootCAs: roots, Time: s.now, Certificates: own},
		DialContext: func(ctx context.Context, network, address string) (net.Conn, error) {
			_, port, _ := net.SplitHostPort(address)
			return new(net.Dialer).DialContext(ctx, network, s.moved[port])
		},
	}}
}

// ledger returns a verifying client with the trust policy that the users have kept.
func (s *site) ledger() *client.Client {
	return testkit.Must(client.New(client.Config{Nodes: []string{s.cfg.NodeURL}, Channel: "main", Now: s.now,
		Policy: testkit.Must(tlog.ParsePolicy(s.Policy))}))
}

// checkClients checks that everything that the users have kept still works.
func (s *site) checkClients() {
	t, node := s.t, s.ledger()
	old := tls.Certificate{Certificate: [][]byte{s.Server}, PrivateKey: parseKey(s.ServerKey)}
	was := testkit.Must(x509.ParseCertificate(s.Server))
	renewed, _ := s.enrol(s.web(old), "simplereenroll", was.DNSNames, func(*http.Request) {})
	if !slices.Equal(renewed.DNSNames, was.DNSNames) || !renewed.NotAfter.After(was.NotAfter) {
		t.Errorf("the renewed certificate is for %q until %v", renewed.DNSNames, renewed.NotAfter)
	}
	testkit.Must(node.Find(t.Context(), renewed.Raw))

	if got := s.signIn(); got != s.Subject {
		t.Errorf("the app now knows the person as %q, and not as %q", got, s.Subject)
	}

	for want, r := range map[ledger.Status]receipt{ledger.Good: s.Good, ledger.Revoked: s.Revoked} {
		published := testkit.Must(verify.Receipt(node.Trust(), r.Proof, r.Certificate))
		testkit.Must(node.Published(t.Context(), published.LogIndex, r.Certificate)) // The node reads the full bundle.
		answer := testkit.Must(node.Status(t.Context(), published.LogIndex))
		status := testkit.Must(verify.StatusOf(node.Trust(), answer.Proof, r.Proof, r.Certificate))
		if err := status.Fresh(s.now(), 10*time.Minute); err != nil || status.Status != want {
			t.Errorf("log entry %d is %v (%v), want %v", published.LogIndex, status.Status, err, want)
		}
	}
}

// enrol gets a certificate for a new key by EST. The function authenticate may add a credential to the request.
func (s *site) enrol(
	web *http.Client, operation string, names []string, authenticate func(*http.Request),
) (*x509.Certificate, crypto.Signer) {
	key := testkit.Must(ca.GenerateKey(profile.P256, rand.Reader))
	csr := testkit.Must(x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{DNSNames: names}, key))
	req := testkit.Must(http.NewRequestWithContext(s.t.Context(), http.MethodPost,
		s.cfg.Service.HTTPS.URL+"/.well-known/est/"+operation,
		strings.NewReader(base64.StdEncoding.EncodeToString(csr))))
	req.Header.Set("Content-Type", "application/pkcs10")
	authenticate(req)
	der := testkit.Must(base64.StdEncoding.DecodeString(string(testkit.Must(bodyOf(web.Do(req))))))
	return testkit.Must(pkcs7.Parse(der)).Certificates[0], key
}

// signIn signs the person in to the app with their phone, and returns the subject of the verified ID token.
func (s *site) signIn() string {
	web := s.web()
	ctx := oidc.ClientContext(s.t.Context(), web)
	provider, verifier := testkit.Must(oidc.NewProvider(ctx, s.Issuer)), oauth2.GenerateVerifier()
	app := oauth2.Config{ClientID: s.AppID, ClientSecret: s.AppSecret, Endpoint: provider.Endpoint(),
		RedirectURL: frozenRedirect, Scopes: []string{oidc.ScopeOpenID, "phone"}}
	handset := testkit.Must(phone.New(phone.Config{Issuer: s.Issuer, Card: parseKey(s.CardKey), HTTP: web, Now: s.now}))
	person := subscriber.Subscriber{Number: frozenNumber, Phone: handset}
	back := testkit.Must(person.SignIn(ctx, subscriber.NewBrowser(web.Transport, frozenRedirect), subscriber.Visit{
		URL:    app.AuthCodeURL("state", oauth2.S256ChallengeOption(verifier)),
		Claims: []string{"phone_number"},
	}))
	tokens := testkit.Must(app.Exchange(ctx, back.URL.Query().Get("code"), oauth2.VerifierOption(verifier)))
	info := testkit.Must(provider.UserInfo(ctx, oauth2.StaticTokenSource(tokens)))
	var claims struct {
		Number string `json:"phone_number"`
	}
	if err := info.Claims(&claims); err != nil || claims.Number != frozenNumber {
		s.t.Errorf("the app got the number %q (%v)", claims.Number, err)
	}
	// The provider's library dates a new token by the real clock, and so does this verifier.
	raw, _ := tokens.Extra("id_token").(string)
	return testkit.Must(provider.Verifier(&oidc.Config{ClientID: s.AppID}).Verify(ctx, raw)).Subject
}

func parseKey(der []byte) crypto.Signer {
	return testkit.Must(x509.ParsePKCS8PrivateKey(der)).(crypto.Signer)
}

// bodyOf returns the body of a response with the status 200.
func bodyOf(resp *http.Response, err error) ([]byte, error) {
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	data, err := io.ReadAll(resp.Body)
	if resp.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("%s answers %s: %s", resp.Request.URL, resp.Status, data)
	}
	return data, err
}
