package installation_test

import (
	"archive/zip"
	"bytes"
	"crypto/rand"
	"crypto/x509"
	"encoding/json"
	"flag"
	"fmt"
	"io/fs"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/daemon/admin"
	"github.com/quorate-pki/quorate/e2e/harness"
	"github.com/quorate-pki/quorate/identity/oidc"
	"github.com/quorate-pki/quorate/identity/person"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/programs/devnet/subscriber"
	"github.com/quorate-pki/quorate/programs/installation"
	"github.com/quorate-pki/quorate/programs/installation/backup"
	"github.com/quorate-pki/quorate/programs/operator/signin"
	"github.com/quorate-pki/quorate/reason"
)

var freeze = flag.Bool("freeze", false, "replace the frozen installation; read testdata/frozen/README.md first")

// TestFreeze is the generator of testdata/frozen. It creates an installation, uses it, and stores its files.
func TestFreeze(t *testing.T) {
	if !*freeze {
		t.Skip("only -freeze replaces the frozen installation")
	}
	if os.Getenv(harness.ClockVariable) == "" {
		// The installation must be created in the past, so the test runs itself again with a clock that is set back.
		again := exec.Command("go", "test")
		again.Args = append(again.Args, testkit.Must(harness.ClockFlags(t.TempDir()))...)
		again.Args = append(again.Args, "-run=^TestFreeze$", ".", "-freeze")
		again.Env = append(os.Environ(), harness.NewClock(t, time.Until(time.Unix(frozenAt, 0))).Env())
		if out, err := again.CombinedOutput(); err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
		return
	}
	cfg := corp(t)
	cfg.Host, cfg.Operator, cfg.Vendor = "ca.corp.example", true, true
	created := testkit.Must(installation.Create(t.Context(), cfg))
	config := filepath.Join(created.Dir, installation.ConfigName)
	var login signin.Settings
	testkit.Check(t, json.Unmarshal(created.File.Components[signin.Name], &login))
	login.PhoneApp = true
	created.File.Components[signin.Name] = testkit.Must(json.Marshal(login))
	testkit.Check(t, created.File.Write(config))
	firstConfig := testkit.Must(os.ReadFile(config))
	s := startSite(t, created.Dir, time.Now, &clients{
		Root:   testkit.Must(input.ReadCertificate(filepath.Join(created.Dir, installation.RootName))),
		Policy: testkit.Must(os.ReadFile(filepath.Join(created.Dir, installation.PolicyFile))),
	})
	s.publishDevices()
	server, key := s.enrol(s.web(), "simpleenroll", []string{created.FirstName}, func(r *http.Request) {
		r.SetBasicAuth(created.Credential.ID, created.Credential.Secret)
	})
	s.Server, s.ServerKey = server.Raw, testkit.Must(x509.MarshalPKCS8PrivateKey(key))
	s.addPersonAndApp()
	s.Subject = s.signIn()

	// The database of a running service names this machine and this directory, so the backup waits for the stop.
	testkit.Check(t, s.running.Stop())
	testkit.Check(t, os.WriteFile(config, firstConfig, 0o600)) // Its ports are those of its URLs.
	saved := filepath.Join(t.TempDir(), "backup.zip")
	testkit.Must(backup.Write(t.Context(), config, saved, s.now()))
	var folder bytes.Buffer
	w := zip.NewWriter(&folder)
	testkit.Check(t, w.AddFS(os.DirFS(created.Dir)))
	testkit.Check(t, w.Close())
	archives := map[string][]byte{frozenFolder: folder.Bytes(), frozenBackup: testkit.Must(os.ReadFile(saved))}
	for name, data := range archives {
		checkLacks(t, data, filepath.Dir(created.Dir))
		testkit.Check(t, os.WriteFile(name, data, 0o644))
	}
	kept := testkit.Must(json.MarshalIndent(s.clients, "", "  "))
	testkit.Check(t, os.WriteFile(frozenClients, append(kept, '\n'), 0o644))
}

// publishDevices publishes enough devices to fill the first entry bundle, and revokes one of them.
func (s *site) publishDevices() {
	t, node := s.t, s.ledger()
	smallCell, _ := profile.ByName("small-cell")
	var items []client.Item
	for i := range tlog.TileWidth {
		serial := fmt.Sprintf("CORP-%03d", i)
		items = append(items, client.Item{Name: serial, DER: testkit.Must(ca.SelfIssue(ca.SelfIssueConfig{
			Profile:      smallCell,
			Key:          testkit.Must(ca.GenerateKey(profile.P256, rand.Reader)),
			Serial:       serial,
			Organisation: "corp",
			DNSNames:     []string{strings.ToLower(serial) + ".corp.example"},
			NotBefore:    s.now().Truncate(time.Second),
			Rand:         rand.Reader,
		}))})
	}
	keys := testkit.Must(input.ReadSigners([]string{
		s.cfg.Path(installation.LineKey), s.cfg.Path(installation.AdminKey),
	}))
	publisher := &client.Publisher{Client: node, Signer: keys[0], Profile: uint64(smallCell.ID), Now: s.now}
	outcomes := testkit.Must(publisher.Publish(t.Context(), testkit.Must(node.Channel(t.Context())), items))
	for _, o := range outcomes {
		if o.Found == nil {
			t.Fatalf("%s was not published: %v, %v", o.Name, o.Code, o.Err)
		}
	}
	s.Good = receipt{items[0].DER, outcomes[0].Found.Receipt}
	s.Revoked = receipt{items[1].DER, outcomes[1].Found.Receipt}
	revoke := ledger.EncodeBody(ledger.OpStatus, ledger.StatusChange{Action: ledger.Revoke, Scope: ledger.ScopeKey,
		Reason: ledger.KeyCompromise, Target: testkit.Must(node.TargetOf(t.Context(), items[1].DER))})
	result := testkit.Must(node.Operate(t.Context(), [][]byte{revoke}, ledger.EachAlone, s.now(), keys[1]))
	if code := result.Verdicts[0].Code; code != reason.Accepted {
		t.Fatalf("the revocation is refused: %v", code)
	}
}

// addPersonAndApp enrols a person with a login key, and registers an app.
func (s *site) addPersonAndApp() {
	t, api, key := s.t, s.admin(), testkit.Must(ca.GenerateKey(profile.P256, rand.Reader))
	testkit.Check(t, subscriber.EnrolAll(t.Context(), api,
		person.Enrolment{Phone: frozenNumber, Possession: testkit.Must(person.ProvePossession(key, frozenNumber))}))
	app := testkit.Must(admin.Post[oidc.Client](t.Context(), api, signin.AppsPath,
		oidc.Registration{Name: "Wiki", Exempt: true, RedirectURIs: []string{frozenRedirect}}))
	s.CardKey = testkit.Must(x509.MarshalPKCS8PrivateKey(key))
	s.Issuer, s.AppID, s.AppSecret = app.Issuer, app.ID, app.Secret
}

// admin returns a client of the admin API at the port on which it now listens.
func (s *site) admin() *admin.Client {
	file, path := testkit.Must(admin.ReadFile(s.cfg.Path(installation.AdminFile))), filepath.Join(s.t.TempDir(), "admin")
	file.URL = "https://" + s.cfg.Service.Admin.Listen
	testkit.Check(s.t, file.Write(path))
	return testkit.Must(admin.Open(path))
}

// checkLacks fails the test if a file in a zip archive names a directory of this machine.
func checkLacks(t *testing.T, archive []byte, dir string) {
	files := testkit.Must(zip.NewReader(bytes.NewReader(archive), int64(len(archive))))
	for _, f := range files.File {
		if !f.Mode().IsDir() && bytes.Contains(testkit.Must(fs.ReadFile(files, f.Name)), []byte(dir)) {
			t.Fatalf("%s names %s", f.Name, dir)
		}
	}
}
