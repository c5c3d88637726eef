package contract_test

import (
	"crypto"
	"crypto/x509"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/identity/access"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/contract"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ledger/state"
	"github.com/quorate-pki/quorate/programs/devnet/devnettest"
	"github.com/quorate-pki/quorate/reason"
)

// operate submits one operation, and returns its refusal or nil.
func operate(t *testing.T, n *devnettest.Net, op ledger.Op, arguments any, keys []ledger.Signer) error {
	t.Helper()
	result, err := n.Client.Operate(t.Context(), [][]byte{ledger.EncodeBody(op, arguments)}, ledger.EachAlone,
		time.Now(), keys...)
	testkit.Check(t, err)
	return (&client.CallResult{Code: result.Verdicts[0].Code}).Err()
}

// newServiceKey registers a service key of op-one with the rights call and appoint.
func newServiceKey(t *testing.T, n *devnettest.Net, calls ...ledger.CallRight) (crypto.Signer, *client.Caller) {
	t.Helper()
	key, admins := devnettest.NewKey(t), n.AdminKeys(t, "op-one")
	signer, spki, err := input.SignerOf(key)
	testkit.Check(t, err)
	l := ledger.LineKey{SPKI: spki, Alg: signer.Alg(), Rights: ledger.RightCall | ledger.RightAppoint, Calls: calls}
	l.Owner, _, err = n.Client.Registry().KeyOwner(t.Context(), admins[0].KeyID())
	testkit.Check(t, err)
	l.Possession, err = signer.SignCOSE(ledger.PossessionMessage(l.Owner, spki))
	testkit.Check(t, err)
	testkit.Check(t, operate(t, n, ledger.OpLineKey, l, admins))
	return key, &client.Caller{Client: n.Client, Signer: signer}
}

func TestCallRights(t *testing.T) {
	n := start(t)
	ctx, admins := t.Context(), n.AdminKeys(t, "op-one")
	key, caller := newServiceKey(t, n, ledger.CallRight{Contract: "apps"})
	id := caller.Signer.KeyID()
	change := func(remove bool, commands ...string) ledger.CallRightChange {
		return ledger.CallRightChange{
			Key: id, Right: ledger.CallRight{Contract: "store", Commands: commands}, Remove: remove,
		}
	}
	var many []string
	for i := range ledger.MaxRightCommands {
		many = append(many, fmt.Sprint("command", i))
	}
	var yes, refused = reason.Accepted, reason.CallNotAllowed
	testkit.Check(t, n.Client.Contracts().Appoint(ctx, []ledger.Appoint{
		{Contract: "store", Key: ledger.Hash{2}, Role: "person"},
	}, admins...))
	err := n.Client.Contracts().Appoint(ctx, []ledger.Appoint{{Contract: "store", Key: ledger.Hash{2}, Withdraw: true}},
		caller.Signer)
	wantCode(t, "withdrawing in a contract that the key could never call", err, refused)
	for _, step := range []struct {
		what             string
		change           ledger.CallRightChange
		by               []ledger.Signer
		result, who, put reason.Code
	}{
		{"the key changes its own rights", change(false), []ledger.Signer{caller.Signer}, reason.NotAuthorised,
			refused, refused},
		{"too few admins", change(false), admins[:1], reason.NotAuthorised, refused, refused},
		{"another organisation's admins", change(false), n.AdminKeys(t, "op-two"), reason.NotAuthorised,
			refused, refused},
		{"an admin key gets a right", ledger.CallRightChange{Key: admins[0].KeyID(), Right: change(false).Right},
			admins, reason.NotACaller, refused, refused},
		{"all commands", change(false), admins, yes, yes, yes},
		{"a command besides all", change(false, "who"), admins, yes, yes, yes},
		{"removing one of all", change(true, "put"), admins, reason.BadRightChange, yes, yes},
		{"removing all", change(true), admins, yes, refused, refused},
		{"one command", change(false, "who"), admins, yes, yes, refused},
		{"removing an absent command", change(true, "put"), admins, reason.BadRightChange, yes, refused},
		{"too many commands", change(false, many...), admins, reason.BadRightChange, yes, refused},
		{"a second command", change(false, "put"), admins, yes, yes, yes},
		{"removing that command", change(true, "put"), admins, yes, yes, refused},
		{"removing the last command", change(true, "who"), admins, yes, refused, refused},
		{"that command again", change(false, "who"), admins, yes, yes, refused},
		{"a removal", change(true), admins, yes, refused, refused},
		{"a second removal", change(true), admins, refused, refused, refused},
	} {
		wantCode(t, step.what, operate(t, n, ledger.OpCallRight, step.change, step.by), step.result)
		for call, want := range map[*ledger.Call]reason.Code{newCall(t, "who", "", nil): step.who,
			newCall(t, "put", "", args{"key": "a", "value": 1}): step.put} {
			_, err := caller.Try(ctx, call)
			wantCode(t, step.what+": submitting "+call.Command, err, want)
			_, err = n.Caller(t, "op-two").Try(ctx, call, key)
			wantCode(t, step.what+": cosigning "+call.Command, err, want)
		}
		err := n.Client.Contracts().Appoint(ctx,
			[]ledger.Appoint{{Contract: "store", Key: ledger.Hash{1}, Role: "person"}}, caller.Signer)
		wantCode(t, step.what+": appointing", err, step.who)
	}
	// A suspension must reach a pseudonym even if the key may no longer call the contract.
	testkit.Check(t, n.Client.Contracts().Appoint(ctx,
		[]ledger.Appoint{{Contract: "store", Key: ledger.Hash{1}, Withdraw: true}}, caller.Signer))
	if rights, err := n.Client.Contracts().CallRights(ctx, id); err != nil || fmt.Sprint(rights) != "[apps]" {
		t.Errorf("got rights %v, %v; want only apps", rights, err)
	}
}

// zeroValues returns arguments that match a declaration.
func zeroValues(fields []contract.Field) args {
	values := args{}
	for _, f := range fields {
		if !f.Optional {
			values[f.Name] = map[string]any{
				"int":    0,
				"bool":   false,
				"string": "",
				"bytes":  []byte{},
				"list":   []any{},
			}[f.Type.Kind]
		}
	}
	return values
}

// TestIdentityContractsNeedAnAppointedKey tries every command of every standard contract except slicing, which has its
// own roles. The key may call the contract, and another operator has given it the role.
func TestIdentityContractsNeedAnAppointedKey(t *testing.T) {
	t.Parallel()
	n := devnettest.Start(t, 1)
	calls, _ := access.Standard(ledger.RoleOperator)
	key, caller := newServiceKey(t, n, calls...)
	deployed, err := n.Client.Contracts().List(t.Context())
	testkit.Check(t, err)
	if len(deployed) != len(calls) {
		t.Errorf("genesis deploys %d contracts, and an operator's key may call %d", len(deployed), len(calls))
	}
	var missingRole = reason.ContractRefused + 250
	for _, row := range deployed {
		if row.Name == "slicing" {
			continue
		}
		n.Appoint(t, "op-two", row.Name, key, access.Role, "")
		c, err := n.Client.Contracts().Contract(t.Context(), row.Name)
		testkit.Check(t, err)
		for _, command := range c.Declaration.Commands {
			call, err := client.NewCall(row.Name, command.Name, "", zeroValues(command.Arguments))
			testkit.Check(t, err)
			const message = "have not given the submitting key the role identity"
			_, err = caller.Try(t.Context(), call)
			if code, _ := reason.CodeOf(err); code != missingRole || !strings.Contains(err.Error(), message) {
				t.Errorf("%s %s without the role: got %v", row.Name, command.Name, err)
			}
			_, err = n.Caller(t, "op-one").Try(t.Context(), call)
			if err != nil && strings.Contains(err.Error(), message) {
				t.Errorf("%s %s with the key from genesis: got %v", row.Name, command.Name, err)
			}
		}
	}
}

func TestRolesFromRivalsCostNothing(t *testing.T) {
	t.Parallel()
	n := devnettest.Start(t, 1)
	ctx, victim := t.Context(), n.Caller(t, "op-one")
	enrol, err := client.NewCall("persons", "enrol", "", args{
		"id": strings.Repeat("ab", 16), "commitment": make([]byte, 32),
	})
	testkit.Check(t, err)
	before, err := victim.Try(ctx, enrol)
	testkit.Check(t, err)

	var roles []ledger.Appoint
	for i := range ledger.MaxOwnRoles + 1 {
		roles = append(roles, ledger.Appoint{
			Contract: "persons", Key: victim.Signer.KeyID(), Role: access.Role, Scope: fmt.Sprint(i),
		})
	}
	for _, rival := range []string{"acme-cells", "bolt-sensors", "op-two"} {
		admins := n.AdminKeys(t, rival)
		testkit.Check(t, n.Client.Contracts().Appoint(ctx, roles[1:], admins...))
		wantCode(t, "one role too many", n.Client.Contracts().Appoint(ctx, roles[:1], admins...), reason.TooManyRoles)
		id, _, err := n.Client.Registry().KeyOwner(ctx, admins[0].KeyID())
		testkit.Check(t, err)
		var usage record.Usage
		_, err = record.GetterOf(ctx, n.Client).Into(record.KindUsage, id[:], &usage)
		if err != nil || usage.Work != ledger.MaxOwnRoles*ledger.AppointmentWork {
			t.Errorf("%s was charged %d units, %v; want those of %d appointments",
				rival, usage.Work, err, ledger.MaxOwnRoles)
		}
	}
	if after, err := victim.Call(ctx, enrol); err != nil || after.Work != before.Work {
		t.Errorf("got %+v, %v; want the same work as before, %d", after, err, before.Work)
	}
	// The owner's limit is unaffected.
	testkit.Check(t, n.Client.Contracts().Appoint(ctx, roles[2:], n.AdminKeys(t, "op-one")...))
}

func TestAppointmentsNeedWork(t *testing.T) {
	n := start(t)
	admins, service := n.AdminKeys(t, "op-one"), n.Caller(t, "op-one").Signer.KeyID()
	owner, _, err := n.Client.Registry().KeyOwner(t.Context(), service)
	testkit.Check(t, err)
	s, records := fold(t, blocks(t, n))
	now := ledger.MillisOf(time.Now())
	used := record.Usage{Day: now.Day(), Work: ledger.DailyWork - ledger.AppointmentWork}
	records[string(state.Key(record.KindUsage, owner[:]))] = ledger.Encode(used)

	role := ledger.Appoint{Contract: "store", Organisation: owner, Key: service, Role: "clerk"}
	right := ledger.CallRightChange{Key: service, Right: ledger.CallRight{Contract: "store"}}
	give := [][]byte{ledger.EncodeBody(ledger.OpAppoint, role), ledger.EncodeBody(ledger.OpCallRight, right)}
	role.Withdraw, right.Remove = true, true
	take := [][]byte{ledger.EncodeBody(ledger.OpAppoint, role), ledger.EncodeBody(ledger.OpCallRight, right)}
	tx := parsed(t, newTx(t, n, ledger.EachAlone, 0), slices.Concat(give[:1], give, take), admins...)
	verdicts, err := state.Try(s.On(records), tx, now, newFacts())
	testkit.Check(t, err)
	for i, want := range []reason.Code{
		reason.Accepted, reason.AppointmentQuota, reason.AppointmentQuota, reason.Accepted, reason.Accepted,
	} {
		if verdicts[i].Code != want {
			t.Errorf("operation %d: got %s, want %s", i, verdicts[i].Code, want)
		}
	}
}

func parsed(t *testing.T, tx ledger.Tx, bodies [][]byte, keys ...ledger.Signer) *ledger.Parsed {
	t.Helper()
	submission, err := ledger.SignTx(tx, bodies, ledger.ForLedger, keys...)
	testkit.Check(t, err)
	p, err := ledger.ParseSubmission(submission.Encode(), ledger.ForLedger)
	testkit.Check(t, err)
	return p
}

func TestExpiredDeviceCannotSign(t *testing.T) {
	n := start(t)
	device := n.Publish(t, "ACME-1")
	cert, err := x509.ParseCertificate(device.DER)
	testkit.Check(t, err)
	s, records := fold(t, blocks(t, n))
	for after, want := range map[time.Duration]reason.Code{0: reason.Accepted, time.Second: reason.NotASigner} {
		now := cert.NotAfter.Add(after)
		tx, call := newTx(t, n, ledger.EachAlone, 50_000), newCall(t, "who", "", nil)
		tx.Expires, call.Signed = ledger.MillisOf(now.Add(time.Hour)), client.NewTerms("op-one", now.Add(time.Hour))
		testkit.Check(t, client.SignCall(call, tx.Channel, device.Key))
		signed := parsed(t, tx, bodies([]*ledger.Call{call}), n.Caller(t, "op-one").Signer)
		verdicts, err := state.Try(s.On(records), signed, ledger.MillisOf(now), newFacts())
		if err != nil || verdicts[0].Code != want {
			t.Errorf("%v after notAfter: got %v, %v; want %s", after, verdicts, err, want)
		}
	}
}

// TestSender checks whose share of the pool each kind of key uses.
func TestSender(t *testing.T) {
	t.Parallel()
	n := devnettest.Start(t, 1)
	device, _, err := input.SignerOf(n.Publish(t, "ACME-1").Key)
	testkit.Check(t, err)
	line, admin := n.Signer(t, "acme-cells", "line.key"), n.AdminKeys(t, "acme-cells")[0]
	want, _, err := n.Client.Registry().KeyOwner(t.Context(), line.KeyID())
	testkit.Check(t, err)
	s, records := fold(t, blocks(t, n))
	for _, key := range []ledger.Signer{line, n.Signer(t, "acme-cells", "service.key"), device, admin} {
		tx := parsed(t, newTx(t, n, ledger.EachAlone, 0), bodies([]*ledger.Call{newCall(t, "who", "", nil)}), key)
		who, err := s.On(records).Sender(tx, s.Channel().Time, state.Direct{})
		org, isAdmin := who.Org, who.Keys == state.WeakKeys // One admin is too few.
		if err != nil || org != want || isAdmin != (key.KeyID() == admin.KeyID()) {
			t.Errorf("key %x: got %v, admin %t, %v; want %v", key.KeyID(), org, isAdmin, err, want)
		}
	}
}
