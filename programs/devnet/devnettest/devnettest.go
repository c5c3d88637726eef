// Package devnettest runs the development consortium inside a test's process.
package devnettest

import (
	"context"
	"crypto"
	"crypto/rand"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"net/url"
	"path"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/wire"
	"github.com/quorate-pki/quorate/programs/devnet"
	"github.com/quorate-pki/quorate/programs/installation/bootstrap"
	"github.com/quorate-pki/quorate/programs/member"
)

// A Net is a running consortium with the organisations that "quorate up" creates.
type Net struct {
	Dir     string   // has the layout of "quorate up --dir"
	Policy  string   // path of the trust policy
	Nodes   []string // the members' URLs
	Client  *client.Client
	Members []*member.Member
}

// Start runs a new consortium until the test ends. One member is enough for most tests, and much faster than four.
func Start(t testing.TB, members int) *Net {
	t.Helper()
	return StartWithClock(t, members, time.Now)
}

// StartWithClock is like Start, with a clock for the members and the client. The clock must start at the real time.
func StartWithClock(t testing.TB, members int, now func() time.Time) *Net {
	t.Helper()
	genesis, err := bootstrap.ReadGenesisFile("", members)
	testkit.Check(t, err)
	return start(t, now, func(dir string) error { return bootstrap.Create(dir, genesis, time.Now()) })
}

// StartFrom is like StartWithClock, but takes the members and organisations from the text of a genesis file.
func StartFrom(t testing.TB, genesisFile string, now func() time.Time) *Net {
	t.Helper()
	genesis, err := bootstrap.ParseGenesisFile([]byte(genesisFile))
	testkit.Check(t, err)
	return start(t, now, func(dir string) error { return bootstrap.Create(dir, genesis, time.Now()) })
}

func start(t testing.TB, now func() time.Time, create func(dir string) error) *Net {
	t.Helper()
	n := &Net{Dir: filepath.Join(t.TempDir(), "q")}
	n.Policy = filepath.Join(n.Dir, bootstrap.PolicyName)
	testkit.Check(t, create(n.Dir))
	consortium, err := devnet.Open(n.Dir, bootstrap.QuietLog())
	testkit.Check(t, err)
	consortium.Now = now
	n.Members, err = consortium.Start(context.Background(), "127.0.0.1:0")
	testkit.Check(t, err)
	t.Cleanup(func() { testkit.Check(t, member.StopAll(n.Members)) })
	for _, m := range n.Members {
		n.Nodes = append(n.Nodes, m.URL)
	}
	policy, err := input.ReadPolicy(n.Policy)
	testkit.Check(t, err)
	n.Client, err = client.New(client.Config{Nodes: n.Nodes, Policy: policy, Now: now})
	testkit.Check(t, err)
	return n
}

// Signer returns the key in orgs/ORG/FILE, for example "acme-cells" and "line.key".
func (n *Net) Signer(t testing.TB, org, file string) ledger.Signer {
	t.Helper()
	signer, _, err := input.ReadSigner(filepath.Join(n.Dir, "orgs", org, file))
	testkit.Check(t, err)
	return signer
}

// Announcer starts a proxy of the first node, at which every member announces its node's URL. The nodes themselves
// announce none, because they listen on a loopback address.
func (n *Net) Announcer(t testing.TB) *httptest.Server {
	t.Helper()
	channel := testkit.Must(n.Client.Channel(t.Context()))
	var peers wire.Peers
	now := ledger.MillisOf(time.Now()) // This is later than the nodes' own announcements.
	for _, m := range n.Members {
		key, _, err := input.ReadSigner(bootstrap.MemberPath(n.Dir, m.Name, bootstrap.NodeKeysDir+"/tls.key"))
		testkit.Check(t, err)
		a := ledger.Announcement{Member: m.Name, Address: "peer.example:1", URL: m.URL, Time: now}
		testkit.Check(t, a.Sign(channel, key))
		peers.Announcements = append(peers.Announcements,
			wire.Announcement{Member: a.Member, Address: a.Address, URL: a.URL, Time: a.Time, Signature: a.Signature})
	}
	proxy := testkit.Proxy(testkit.Must(url.Parse(n.Nodes[0])))
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if path.Base(r.URL.Path) == "peers" {
			_ = json.NewEncoder(w).Encode(peers) // The client may be gone.
		} else {
			proxy.ServeHTTP(w, r)
		}
	}))
	t.Cleanup(server.Close)
	return server
}

// Publish generates a small cell of acme-cells and publishes its certificate. The serial must start with "ACME-".
func (n *Net) Publish(t testing.TB, serial string) Device {
	t.Helper()
	return n.PublishKind(t, serial, profile.P256)
}

// PublishKind is like Publish, for a device with another kind of key.
func (n *Net) PublishKind(t testing.TB, serial string, kind profile.KeyKind) Device {
	t.Helper()
	p, _ := profile.ByName("small-cell")
	key, err := ca.GenerateKey(kind, rand.Reader)
	testkit.Check(t, err)
	der, err := ca.SelfIssue(ca.SelfIssueConfig{
		Profile:      p,
		Key:          key,
		Serial:       serial,
		Organisation: "acme-cells",
		DNSNames:     []string{strings.ToLower(serial) + ".acme-cells.example"},
		NotBefore:    time.Now().Truncate(time.Second),
		Rand:         rand.Reader,
	})
	testkit.Check(t, err)
	channel, err := n.Client.Channel(t.Context())
	testkit.Check(t, err)
	publisher := &client.Publisher{
		Client:  n.Client,
		Signer:  n.Signer(t, "acme-cells", "line.key"),
		Profile: 1,
		Now:     time.Now,
	}
	outcomes, err := publisher.Publish(t.Context(), channel, []client.Item{{Name: serial, DER: der}})
	testkit.Check(t, err)
	if o := outcomes[0]; o.Found == nil {
		t.Fatalf("%s was not published: %v, %v", serial, o.Code, o.Err)
	}
	return Device{Key: key, DER: der, Found: outcomes[0].Found}
}

// A Device is a published self-issued certificate with its key and receipt.
type Device struct {
	Key crypto.Signer
	DER []byte
	*client.Found
}

// StartPrivate runs the private channel "b2b" until the test ends. op-one is its only member, and op-two another of its
// organisations. The client reads with op-one's service key.
func (n *Net) StartPrivate(t testing.TB, now func() time.Time) *Net {
	t.Helper()
	p := &Net{Dir: filepath.Join(t.TempDir(), "b2b")}
	p.Policy = filepath.Join(p.Dir, bootstrap.PolicyName)
	channel, err := devnet.CreateChannel(t.Context(), n.Client, n.Nodes, p.Dir,
		[]byte(`{"channel": "b2b", "private": true, "organisations": [
		{"name": "op-one", "legal_name": "One", "roles": ["member"], "admins": 1, "admins_needed": 1, "service_key": true},
		{"name": "op-two", "legal_name": "Two", "roles": ["vendor"], "admins": 1, "admins_needed": 1, "service_key": true, "line_keys": 1,
		 "profiles": ["iot"], "serial_prefixes": ["TWO-"]}]}`), now)
	testkit.Check(t, err)
	p.Members, err = channel.Start(context.Background(), "127.0.0.1:0")
	testkit.Check(t, err)
	t.Cleanup(func() { testkit.Check(t, member.StopAll(p.Members)) })
	p.Nodes = devnet.URLs(p.Members)
	p.Client, err = client.New(client.Config{
		Nodes:   p.Nodes,
		Channel: "b2b",
		Policy:  channel.Set.PolicyUntil(0, 0),
		Now:     now,
		Reader:  p.Signer(t, "op-one", "service.key"),
	})
	testkit.Check(t, err)
	return p
}

// PublishFor publishes a small cell of acme-cells and transfers it to the organisation with the name holder.
func (n *Net) PublishFor(t testing.TB, serial, holder string) Device {
	t.Helper()
	device := n.Publish(t, serial)
	record, err := n.Client.DeviceOf(t.Context(), device.DER)
	testkit.Check(t, err)
	to, err := n.Client.Registry().Organisation(t.Context(), holder)
	testkit.Check(t, err)
	transfer := ledger.Transfer{Target: record.Key, Previous: record.LastEvent, To: to.ID}
	n.Operate(t, ledger.OpTransfer, transfer, append(n.Admins(t, "acme-cells"), n.Admins(t, holder)...)...)
	return device
}

// Admins returns as many of an organisation's admin keys as it requires.
func (n *Net) Admins(t testing.TB, org string) []ledger.Signer {
	t.Helper()
	return []ledger.Signer{n.Signer(t, org, "admin-1.key"), n.Signer(t, org, "admin-2.key")}
}

// Operate submits one operation, and fails the test unless the ledger accepts it.
func (n *Net) Operate(t testing.TB, op ledger.Op, args any, signers ...ledger.Signer) {
	t.Helper()
	result, err := n.Client.Operate(t.Context(), [][]byte{ledger.EncodeBody(op, args)}, ledger.EachAlone,
		time.Now(), signers...)
	testkit.Check(t, err)
	if code := result.Verdicts[0].Code; !code.OK() {
		t.Fatalf("the ledger refused the operation: %s", code)
	}
}
