package integration

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/programs/devnet/devnettest"
)

// A class says what a method does while its configured node is down.
type class int

const (
	configuredOnly class = iota // It fails with ErrNoNode, whatever the announced node would say.
	verified                    // It succeeds at an honest announced node, and fails at one that lies.
	harmless                    // It gets an answer, which grants nothing or is for its caller to verify.
	indirect                    // It sends only the requests of other rows, so the test does not call it.
)

// A row classifies a method. args follow the context, and missing ones are zero.
type row struct {
	class class
	args  []any
}

func is(c class, args ...any) row { return row{c, args} }

const notesSource = `
def put():
    state.put("note", 1)

command(put)

def allows():
    return True

query(allows)
`

// startNotes starts a ledger with a device, and with a contract that has a value.
func startNotes(t *testing.T) (*devnettest.Net, devnettest.Device) {
	n := devnettest.Start(t, 1)
	device := n.Publish(t, "ACME-1")
	n.Deploy(t, "notes", notesSource, nil)
	call := testkit.Must(client.NewCall("notes", "put", "order", nil))
	testkit.Must(n.Caller(t, "op-one").Call(t.Context(), call))
	return n, device
}

// classes has a row for each method of the package that takes a context. Text after a space names a further case.
func classes(t *testing.T, n *devnettest.Net, d devnettest.Device) map[string]row {
	ctx, now, at := t.Context(), time.Now(), d.Found.LogIndex
	line, service := n.Signer(t, "acme-cells", "line.key"), n.Signer(t, "op-one", "service.key")
	device := testkit.Must(n.Client.DeviceOf(ctx, d.DER))
	channel := testkit.Must(n.Client.Channel(ctx))
	proposal := testkit.Must(n.Client.Governance().Proposals(ctx, 0)).Proposals[0].LogIndex
	call := testkit.Must(client.NewCall("notes", "put", "", nil))
	bodies := [][]byte{ledger.EncodeBody(ledger.OpWithdraw, ledger.Withdraw{Proposal: proposal})}
	ders, items, governor := [][]byte{d.DER}, []client.Item{{DER: d.DER}}, n.Governors(t)[0]
	_, parts := ledger.SplitSource([]byte(notesSource))
	return map[string]row{
		"Caller.Call":     is(verified, call),
		"Caller.CallMany": is(configuredOnly, []*ledger.Call{call}), // A dry run decides the work that it pays for.
		"Caller.Try":      is(configuredOnly, call),

		"Client.Admission":           is(configuredOnly),
		"Client.Attest":              is(indirect),
		"Client.AwaitSize":           is(harmless, at),
		"Client.BatchKeys":           is(harmless),
		"Client.CertificateHistory":  is(harmless, d.DER),
		"Client.Change":              is(indirect),
		"Client.Channel":             is(verified),
		"Client.CheckEvidence":       is(indirect),
		"Client.CheckReport":         is(indirect),
		"Client.Checkpoint":          is(verified),
		"Client.Continues":           is(indirect),
		"Client.Delegate":            is(harmless, d.DER),
		"Client.DeviceOf":            is(verified, d.DER),
		"Client.Devices":             is(harmless, []ledger.Hash{device.ID}), // A node can hide a device.
		"Client.DevicesOf":           is(harmless, ders),
		"Client.DryRun":              is(configuredOnly),
		"Client.Entry":               is(configuredOnly, at),
		"Client.Event":               is(verified, proposal),
		"Client.Find":                is(verified, d.DER),
		"Client.Follow":              is(harmless, at), // Next verifies the tiles.
		"Client.Following":           is(indirect),
		"Client.Forward":             is(harmless),
		"Client.Head":                is(configuredOnly),
		"Client.HeldDevice":          is(harmless, device.Key, device.Owner),
		"Client.History":             is(verified, device.ID),
		"Client.HistoryOf":           is(verified, device.Key),
		"Client.Lookup":              is(harmless, ders), // Each result has its own error.
		"Client.LookupAgain":         is(harmless, ders),
		"Client.Newest":              is(verified),
		"Client.Operate":             is(verified, bodies, ledger.EachAlone, now, governor),
		"Client.PeerAddresses":       is(harmless),
		"Client.Published":           is(verified, at, d.DER),
		"Client.QuorumRevocations":   is(harmless),
		"Client.Reachability":        is(harmless),
		"Client.Receipt":             is(harmless, at),
		"Client.Receipts":            is(verified, []uint64{at}, ders),
		"Client.Records":             is(configuredOnly, record.KindOrg),
		"Client.Responder":           is(indirect),
		"Client.Result":              is(configuredOnly, channel),
		"Client.Retry":               is(indirect),
		"Client.RevokeKey":           is(indirect),
		"Client.Snapshot":            is(verified),
		"Client.Status":              is(harmless, at),
		"Client.Submit":              is(harmless),
		"Client.TargetOf":            is(harmless, d.DER),
		"Client.Tile":                is(harmless, tlog.Tile{}),
		"Client.Transact":            is(indirect),
		"Client.TryOperations":       is(configuredOnly, bodies, ledger.EachAlone, now, governor),
		"Client.UsePostQuantum":      is(verified),
		"Client.VerifiedStatus":      is(verified, at),
		"Client.VerifiedStatusAfter": is(verified, at, at),
		"Client.VerifiedStatuses":    is(verified, []uint64{at}),

		"Contracts.AllowCalls":      is(indirect),
		"Contracts.Appoint":         is(configuredOnly, []ledger.Appoint{{}}, service),
		"Contracts.Appointments":    is(configuredOnly, "notes"),
		"Contracts.BusinessHistory": is(verified, "notes", "order"),
		"Contracts.CallRights":      is(configuredOnly, service.KeyID()),
		"Contracts.Contract":        is(configuredOnly, "notes"),
		"Contracts.Deploy":          is(configuredOnly, "notes", []byte(notesSource), map[string]any{}, governor),
		"Contracts.Deployment":      is(configuredOnly, "notes", []byte(notesSource)),
		"Contracts.Get":             is(verified, "notes", "note"),
		"Contracts.Get no contract": is(configuredOnly, "other", "note"),
		"Contracts.Get no value":    is(configuredOnly, "notes", "other"),
		"Contracts.KeyHistory":      is(verified, "notes", "note"),
		"Contracts.List":            is(configuredOnly),
		"Contracts.Pause":           is(configuredOnly, "notes", false, governor),
		"Contracts.Query":           is(configuredOnly, "notes", "allows"),
		"Contracts.QueryAll":        is(configuredOnly, "notes", "allows"),
		"Contracts.Source":          is(harmless, parts),

		"Follower.Next":        is(verified),
		"Governance.Proposal":  is(verified, proposal),
		"Governance.Proposals": is(harmless),
		"Governance.Rules":     is(configuredOnly),
		"KeyReader.Read":       is(harmless, []client.KeyQuery{{Key: device.Key}}),

		"Members.All":                   is(verified),
		"Members.ByHash":                is(indirect),
		"Members.Current":               is(verified),
		"Members.Follow":                is(verified),
		"Members.Latest":                is(configuredOnly), // The channel's record has the activation delay.
		"Members.Links":                 is(harmless),
		"Members.Membership":            is(verified, time.Hour, time.Minute),
		"Members.PolicyWithFingerprint": is(verified, n.Client.Trust().Policy().Fingerprint()),
		"Members.Reported":              is(harmless), // Only a configured node's fingerprint is displayed.

		"Nodes.Announcements":  is(indirect),
		"Nodes.Changed":        is(indirect),
		"Nodes.Check":          is(indirect),
		"Operator.Issue":       is(indirect),
		"Operator.Revoke":      is(indirect),
		"Publisher.Publish":    is(verified, channel, items),
		"Publisher.PublishAll": is(indirect),
		"Publisher.Try":        is(harmless, channel, items),

		"Registry.Authorities":     is(harmless),
		"Registry.EndorsingAdmins": is(configuredOnly, device.Owner),
		"Registry.EndorsingCA":     is(configuredOnly),
		"Registry.EndorsingKey":    is(configuredOnly, line.KeyID()),
		"Registry.Key":             is(verified, line.KeyID()),
		"Registry.Key of a member": is(verified, governor.KeyID()),
		"Registry.KeyOwner":        is(configuredOnly, service.KeyID()),
		"Registry.LineKeys":        is(verified),
		"Registry.Namespaces":      is(configuredOnly),
		"Registry.Organisation":    is(verified, "acme-cells"),
		"Registry.OrganisationOf":  is(verified, device.Owner),
		"Registry.Organisations":   is(configuredOnly),
		"Registry.RolesOfCA":       is(indirect),
	}
}

// TestAnnouncedNode calls each method while the configured node is down. The announced node is honest, or it lies by
// answering from another ledger with the same names.
func TestAnnouncedNode(t *testing.T) {
	honest, device := startNotes(t)
	liar, _ := startNotes(t)
	table := classes(t, honest, device)
	for _, name := range methodsWithContext() {
		if _, ok := table[name]; !ok {
			t.Errorf("%s has no row; decide whether a false answer could grant access or steer a signature", name)
		}
	}
	down := httptest.NewServer(http.NotFoundHandler())
	defer down.Close()
	connect := func(announced *devnettest.Net) *client.Client {
		c := testkit.Must(client.New(client.Config{
			Nodes: []string{down.URL}, Policy: honest.Client.Trust().File(), Announced: http.DefaultTransport,
			Patience: time.Minute,
		}))
		c.Nodes().SetAnnounced([]ledger.Announcement{{URL: announced.Nodes[0]}})
		return c
	}
	failedOver := func(announced *devnettest.Net) *client.Client {
		c := connect(announced)
		c.Nodes().Check(t.Context())
		return c
	}
	for name, r := range table {
		call := func(c *client.Client) error { return invoke(t, honest, c, name, r.args) }
		switch r.class {
		case configuredOnly:
			for how, c := range map[string]*client.Client{
				"a new client":   connect(liar),
				"an honest node": connect(honest),
				"Check":          failedOver(liar),
				"Sources":        failedOver(liar).Sources()[1],
				"Each":           failedOver(liar).Each()[1],
				"All":            connect(liar).Nodes().All()[1],
				"Newest":         testkit.Must(connect(honest).Newest(t.Context())),
			} {
				// A method that signs sees through the liar earlier, when it verifies the channel's id.
				err := call(c)
				_, notTheChannel := c.Channel(t.Context())
				if !errors.Is(err, client.ErrNoNode) && (err == nil || notTheChannel == nil) {
					t.Errorf("%s, with %s, has taken the announced node's answer: %v", name, how, err)
				}
			}
		case verified:
			if err := call(failedOver(honest)); err != nil {
				t.Errorf("%s fails at an honest announced node: %v", name, err)
			}
			if call(failedOver(liar)) == nil {
				t.Errorf("%s believes an announced node that lies", name)
			}
		case harmless:
			if err := call(failedOver(honest)); errors.Is(err, client.ErrNoNode) {
				t.Errorf("%s does not fail over: %v", name, err)
			}
		}
	}
}

// methodsWithContext returns TYPE.METHOD for each exported method in package client that takes a context.
func methodsWithContext() (names []string) {
	method := regexp.MustCompile(`(?m)^func \(\w+ \*?([A-Z]\w*)\) ([A-Z]\w*)\(\s*\w+ context\.Context`)
	for _, file := range testkit.Must(filepath.Glob("../*.go")) {
		for _, match := range method.FindAllStringSubmatch(string(testkit.Must(os.ReadFile(file))), -1) {
			names = append(names, match[1]+"."+match[2])
		}
	}
	return names
}

// invoke calls the method of a row, with the keys of n. It returns the method's error, or the first of its sequence.
func invoke(t *testing.T, n *devnettest.Net, c *client.Client, name string, args []any) error {
	kind, name, _ := strings.Cut(strings.Fields(name)[0], ".")
	line := n.Signer(t, "acme-cells", "line.key")
	receiver := map[string]any{
		"Caller":     &client.Caller{Client: c, Signer: n.Signer(t, "op-one", "service.key")},
		"Client":     c,
		"Contracts":  c.Contracts(),
		"Governance": c.Governance(),
		"KeyReader":  c.KeyReader(),
		"Members":    c.Members(),
		"Publisher":  &client.Publisher{Client: c, Signer: line, Profile: 1, Now: time.Now},
		"Registry":   c.Registry(),
	}[kind]
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	if kind == "Follower" {
		follower, err := c.Follow(ctx, 0, nil)
		if err != nil {
			return err
		}
		receiver = follower
	}
	method := reflect.ValueOf(receiver).MethodByName(name)
	in := []reflect.Value{reflect.ValueOf(ctx)}
	for _, arg := range args {
		in = append(in, reflect.ValueOf(arg))
	}
	for !method.Type().IsVariadic() && len(in) < method.Type().NumIn() {
		in = append(in, reflect.Zero(method.Type().In(len(in))))
	}
	out := method.Call(in)
	last := out[len(out)-1]
	if last.Kind() == reflect.Func {
		for _, first := range last.Seq2() {
			last = first
			break
		}
	}
	err, _ := last.Interface().(error)
	return err
}

func TestAnnouncedNodeCannotHideTheRolesOfACA(t *testing.T) {
	n := devnettest.Start(t, 1)
	n.PublishUnproven(t, "acme-cells", "small-cell", "ACME-1", devnettest.NewKey(t).Public(), "")
	ca := testkit.Must(n.Client.Registry().Authorities(t.Context()))[0].ID
	want := testkit.Must(n.Client.Registry().RolesOfCA(t.Context(), ca))
	c := n.AtLiar(t, record.KindOrg, func(value []byte) []byte {
		var org record.Org
		testkit.Check(t, ledger.Decode(value, &org))
		org.Roles = 0
		return ledger.Encode(org)
	})
	if got, err := c.Registry().RolesOfCA(t.Context(), ca); got != want || want == 0 {
		t.Errorf("the roles are %b, want %b: %v", got, want, err)
	}
}
