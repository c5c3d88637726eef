package contract_test

import (
	"crypto"
	_ "embed"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/contract"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/programs/devnet/devnettest"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify"
)

// These tests run contracts on a real node.

//go:embed testdata/store.star
var storeSource string

type args = map[string]any

func start(t *testing.T) *devnettest.Net {
	t.Parallel()
	n := devnettest.Start(t, 1)
	n.Deploy(t, "store", storeSource, nil)
	return n
}

// wantCode checks the reason code of an error. A nil error counts as reason.Accepted.
func wantCode(t *testing.T, what string, err error, want reason.Code) {
	t.Helper()
	if got, ok := reason.CodeOf(err); got != want || !ok && err != nil {
		t.Errorf("%s: got %v, want %s", what, err, want)
	}
}

func newCall(t *testing.T, command, business string, arguments args) *ledger.Call {
	t.Helper()
	call, err := client.NewCall("store", command, business, arguments)
	testkit.Check(t, err)
	return call
}

func put(t *testing.T, n *devnettest.Net, key string, value any) {
	t.Helper()
	_, err := n.Call(t, "op-one", "store", "put", args{"key": key, "value": value})
	testkit.Check(t, err)
}

func TestValueIsProvedUntilOverwritten(t *testing.T) {
	n := start(t)
	put(t, n, "a", 1)
	first, err := n.Client.Contracts().Get(t.Context(), "store", "a")
	testkit.Check(t, err)
	old, err := n.Call(t, "op-two", "store", "put", args{"key": "a", "value": 2})
	if err != nil || fmt.Sprint(first.Value, old) != "1 1" {
		t.Fatalf("got value %v, result %v, error %v; want 1 and 1", first.Value, old, err)
	}

	status, err := n.Client.Status(t.Context(), first.LogIndex)
	testkit.Check(t, err)
	_, _, err = verify.Value(n.Client.Trust(), first.Receipt, status.Proof, "store", "a", time.Now(), time.Hour)
	wantCode(t, "a new proof of the old value", err, reason.ValueReplaced)
	_, _, err = verify.Value(n.Client.Trust(), first.Receipt, first.StatusProof, "store", "a",
		time.Now().Add(2*time.Hour), time.Hour)
	wantCode(t, "an old proof", err, reason.Stale)
	_, _, err = verify.Value(n.Client.Trust(), first.Receipt, first.StatusProof, "store", "b", time.Now(), time.Hour)
	wantCode(t, "the proof of another key", err, reason.NotAValue)

	put(t, n, "a", nil)
	if _, err := n.Client.Contracts().Get(t.Context(), "store", "a"); !errors.Is(err, ledger.ErrNotFound) {
		t.Errorf("a deleted key: got %v, want ErrNotFound", err)
	}
	var history []string
	for e, err := range n.Client.Contracts().KeyHistory(t.Context(), "store", "a") {
		testkit.Check(t, err)
		history = append(history, string(e.Write.Value))
	}
	if got := strings.Join(history, " "); got != "null 2 1" {
		t.Errorf("history: got %s, want null 2 1", got)
	}
}

func TestBadCallsChangeNothing(t *testing.T) {
	n := start(t)
	put(t, n, "a", 1)
	for _, test := range []struct {
		contract, command string
		arguments         args
		want              reason.Code
		message           string
	}{
		{"nothing", "put", nil, reason.UnknownContract, "nothing"},
		{"store", "nothing", nil, reason.UnknownCommand, ""},
		{"store", "keys", nil, reason.UnknownCommand, ""},
		{"store", "put", args{"key": "b", "value": "one"}, reason.BadArguments, "value: got string, want int"},
		{"store", "put", args{"key": strings.Repeat("k", 129), "value": 1}, reason.ContractFailed, "128"},
		{"store", "put", args{"key": "b", "value": 1, "fail_after": true}, reason.ContractRefused + 7, "as requested"},
		{"store", "spin", args{"turns": -1}, reason.OutOfWork, "200000"},
		{"store", "crash", nil, reason.ContractFailed, "zero"},
	} {
		_, err := n.Call(t, "op-one", test.contract, test.command, test.arguments)
		wantCode(t, test.command, err, test.want)
		if err == nil || !strings.Contains(err.Error(), test.message) || !test.want.Verdict() {
			t.Errorf("%s: got %v, want a verdict that mentions %q", test.command, err, test.message)
		}
	}
	last, err := n.Client.Contracts().Get(t.Context(), "store", "last")
	if err != nil || last.Value != "a" {
		t.Errorf("got %+v, %v; want the value from before the refusals", last, err)
	}

	owner, _, err := n.Client.Registry().KeyOwner(t.Context(), n.Caller(t, "op-one").Signer.KeyID())
	testkit.Check(t, err)
	var usage record.Usage
	_, err = record.GetterOf(t.Context(), n.Client).Into(record.KindUsage, owner[:], &usage)
	sameDay := usage.Day == ledger.MillisOf(last.Written).Day()
	if err != nil || sameDay && usage.Work != 9*contract.MaxCallWork+ledger.AppointmentWork {
		t.Errorf("got %d units charged, %v; want the limits of all nine calls, and one call right", usage.Work, err)
	}

	for _, key := range []ledger.Signer{n.Signer(t, "acme-cells", "line.key"), n.AdminKeys(t, "op-one")[0]} {
		_, err = (&client.Caller{Client: n.Client, Signer: key}).Call(t.Context(), newCall(t, "who", "", nil))
		wantCode(t, "a key that is not a service key", err, reason.NotAuthorised)
	}
	body := ledger.EncodeBody(ledger.OpCall, newCall(t, "who", "", nil))
	res, err := n.Client.Operate(t.Context(), [][]byte{body}, ledger.EachAlone, time.Now(),
		n.Caller(t, "op-one").Signer)
	if err != nil || res.Verdicts[0].Code != reason.OutOfWork {
		t.Errorf("a call without a work limit: got %v, %v", res.Verdicts, err)
	}
}

func TestSigners(t *testing.T) {
	n := start(t)
	ctx := t.Context()
	device, revoked := n.Publish(t, "ACME-1"), n.Publish(t, "ACME-2")
	person, withdrawn, stranger := devnettest.NewKey(t), devnettest.NewKey(t), devnettest.NewKey(t)
	partner, service := n.ServiceKey(t, "op-two"), n.Signer(t, "op-one", "service.key")
	role := func(key crypto.Signer, name string, withdraw bool) []ledger.Appoint {
		return []ledger.Appoint{{Contract: "store", Key: devnettest.KeyID(t, key), Role: name, Withdraw: withdraw}}
	}
	n.Appoint(t, "op-one", "store", device.Key, "sensor", "bay-1")
	n.Appoint(t, "op-one", "store", revoked.Key, "sensor", "bay-2")
	n.Appoint(t, "op-two", "store", partner, "clerk", "")
	change := ledger.StatusChange{
		Action: ledger.Revoke, Scope: ledger.ScopeKey, Target: devnettest.KeyID(t, revoked.Key),
		Reason: ledger.Cessation,
	}
	_, err := n.Client.Change(ctx, []client.StatusChange{{StatusChange: change, Of: revoked.LogIndex}}, time.Now(),
		n.AdminKeys(t, "acme-cells")...)
	testkit.Check(t, err)

	admins := n.AdminKeys(t, "op-one")
	for _, test := range []struct {
		what  string
		roles []ledger.Appoint
		by    []ledger.Signer
		want  reason.Code
	}{
		{"a service key appoints a bare key", role(person, "person", false), []ledger.Signer{service}, reason.Accepted},
		{"and repeats it", role(person, "person", false), []ledger.Signer{service}, reason.Accepted},
		{"and another", role(withdrawn, "person", false), []ledger.Signer{service}, reason.Accepted},
		{"and withdraws it", role(withdrawn, "", true), []ledger.Signer{service}, reason.Accepted},
		{"a service key appoints a device", role(device.Key, "lock", false), []ledger.Signer{service},
			reason.NotAuthorised},
		{"a service key appoints a service key", role(partner, "boss", false), []ledger.Signer{service},
			reason.NotAuthorised},
		{"a service key withdraws a device", role(device.Key, "sensor", true), []ledger.Signer{service},
			reason.NotAuthorised},
		{"a line key appoints", role(stranger, "person", false), []ledger.Signer{n.Signer(t, "acme-cells", "line.key")},
			reason.NotAuthorised},
		{"admins withdraw another organisation's role", role(partner, "clerk", true), admins, reason.NotAppointed},
		{"admins appoint a revoked device", role(revoked.Key, "lock", false), admins, reason.NotAppointable},
		{"admins appoint an admin key", []ledger.Appoint{{Contract: "store", Key: admins[0].KeyID(), Role: "boss"}},
			admins, reason.NotAppointable},
		{"an unknown contract", []ledger.Appoint{{Contract: "nothing", Role: "boss"}}, admins, reason.UnknownContract},
	} {
		wantCode(t, test.what, n.Client.Contracts().Appoint(ctx, test.roles, test.by...), test.want)
	}

	who, err := n.Call(t, "op-one", "store", "who", nil, partner, device.Key, person)
	const want = "[service op-one  service op-two op-two:clerk: device acme-cells op-one:sensor:bay-1 key None " +
		"op-one:person:]"
	if err != nil || fmt.Sprint(who) != want {
		t.Errorf("got signers %v, %v\nwant %s", who, err, want)
	}
	who, err = n.Call(t, "op-one", "store", "who", nil, withdrawn, stranger)
	if err != nil || fmt.Sprint(who) != "[service op-one  key None  key None ]" {
		t.Errorf("got signers %v, %v; want two bare keys without roles", who, err)
	}
	for what, key := range map[string]crypto.Signer{
		"a revoked device":    revoked.Key,
		"the submitter again": n.ServiceKey(t, "op-one"),
	} {
		_, err := n.Call(t, "op-one", "store", "who", nil, key)
		wantCode(t, what, err, reason.NotASigner)
	}
	for _, test := range []struct {
		der        []byte
		plmn, want string
	}{
		{device.DER, "001-01", "[acme-cells true true]"},
		{revoked.DER, "001-02", "[acme-cells false false]"},
		{[]byte("junk"), "00101", "[<nil> <nil> true]"},
	} {
		got, _, err := n.Client.Contracts().Query(ctx, "store", "inspect", args{"der": test.der, "plmn": test.plmn},
			contract.Page{})
		if err != nil || fmt.Sprint(got) != test.want {
			t.Errorf("got %v, %v; want %s", got, err, test.want)
		}
	}
}

func TestUnprovenDeviceSignsForItsHolder(t *testing.T) {
	n := start(t)
	key := devnettest.NewKey(t)
	n.PublishUnproven(t, "bolt-sensors", "iot", "BOLT-1", key.Public(), "")
	own := n.PublishUnproven(t, "acme-cells", "small-cell", "ACME-1", key.Public(), "op-one")
	testkit.Check(t, n.Client.Contracts().Appoint(t.Context(),
		[]ledger.Appoint{{Contract: "store", Key: own.Key, Role: "sensor"}}, n.AdminKeys(t, "op-one")...))
	for submitter, want := range map[string]string{
		"op-one": "[service op-one  device op-one op-one:sensor:]",
		"op-two": "[service op-two  key None ]",
	} {
		if who, err := n.Call(t, submitter, "store", "who", nil, key); err != nil || fmt.Sprint(who) != want {
			t.Errorf("got signers %v, %v; want %s", who, err, want)
		}
	}
	got, _, err := n.Client.Contracts().Query(t.Context(), "store", "inspect",
		args{"der": own.Certificates[0].DER, "plmn": "001-01"}, contract.Page{})
	if err != nil || fmt.Sprint(got) != "[acme-cells true true]" {
		t.Errorf("got %v, %v; want the vendor's good device", got, err)
	}
}

func TestSignedCallCountsOnce(t *testing.T) {
	n := start(t)
	channel, err := n.Client.Channel(t.Context())
	testkit.Check(t, err)
	key, terms := n.ServiceKey(t, "op-two"), *client.NewTerms("op-one", time.Now().Add(time.Hour))
	same := func(*ledger.Call) {}
	for _, test := range []struct {
		what, submitter string
		before, after   func(*ledger.Call) // applied before and after signing
		want            reason.Code
	}{
		{"another submitter", "acme-cells", same, same, reason.WrongSubmitter},
		{"expired", "op-one", func(c *ledger.Call) { c.Signed.Expires = 1 }, same, reason.CallExpired},
		{"a later expiry", "op-one", same, func(c *ledger.Call) { c.Signed.Expires++ }, reason.BadCallSignature},
		{"another business id", "op-one", same, func(c *ledger.Call) { c.Business = "B-2" }, reason.BadCallSignature},
		{"other arguments", "op-one", same, func(c *ledger.Call) { c.Arguments = nil }, reason.BadCallSignature},
		{"as signed", "op-one", same, same, reason.Accepted},
		{"with other signature bytes", "op-one", same, same, reason.CallRepeated},
		{"without the signature", "op-one", same, func(c *ledger.Call) { c.Signed.Signatures = nil },
			reason.CallRepeated},
		{"a new nonce", "op-one", func(c *ledger.Call) { c.Signed.Nonce[0]++ }, same, reason.Accepted},
	} {
		call := newCall(t, "put", "B-1", args{"key": "a", "value": 1})
		call.Signed = new(terms)
		test.before(call)
		testkit.Check(t, client.SignCall(call, channel, key))
		test.after(call)
		_, err := n.Caller(t, test.submitter).Call(t.Context(), call)
		wantCode(t, test.what, err, test.want)
	}
}

func TestUpgradeAndPause(t *testing.T) {
	n := start(t)
	ctx, members := t.Context(), n.Governors(t)
	put(t, n, "a", 1)
	_, err := n.Client.Contracts().Deploy(ctx, "store", []byte("def ("), nil, members...)
	wantCode(t, "a syntax error", err, reason.BadContract)
	_, err = n.Client.Contracts().Deploy(ctx, "store", []byte(storeSource), args{"x": 1}, members...)
	wantCode(t, "an undeclared parameter", err, reason.BadArguments)
	_, err = n.Client.Contracts().Deploy(ctx, "store", []byte(storeSource), nil, n.Caller(t, "op-one").Signer)
	wantCode(t, "a service key deploys", err, reason.NotAMember)

	_, err = n.Client.Contracts().Pause(ctx, "store", true, members...)
	testkit.Check(t, err)
	_, err = n.Call(t, "op-one", "store", "who", nil)
	wantCode(t, "a call while paused", err, reason.ContractPaused)
	_, err = n.Client.Contracts().Pause(ctx, "store", true, members...)
	wantCode(t, "a second pause", err, reason.ContractChanged)

	upgrade := "def double():\n    return 2 * state.get('a')\ncommand(double)\n#"
	upgrade += strings.Repeat("-", contract.MaxSource-len(upgrade))
	n.Deploy(t, "store", upgrade, nil)
	if got, err := n.Call(t, "op-one", "store", "double", nil); err != nil || fmt.Sprint(got) != "2" {
		t.Errorf("after the upgrade: got %v, %v; want 2", got, err)
	}
	if c, err := n.Client.Contracts().Contract(ctx, "store"); err != nil || c.Version != 2 || c.Source != upgrade {
		t.Errorf("the node does not show version 2 with its source: %v", err)
	}
}

func TestSeal(t *testing.T) {
	commitment, salt := client.Commit([]byte("body"))
	testkit.Check(t, client.CheckCommitment(commitment, salt, []byte("body")))
	other, otherSalt := client.Commit([]byte("body"))
	if client.CheckCommitment(commitment, salt, []byte("Body")) == nil ||
		client.CheckCommitment(commitment, otherSalt, []byte("body")) == nil ||
		client.CheckCommitment(other, append(otherSalt, 'b'), []byte("ody")) == nil {
		t.Error("a wrong body or salt matches a commitment")
	}
}
