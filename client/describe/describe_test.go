package describe_test

import (
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/quorate-pki/quorate/client/describe"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/ledger/wire"
)

// fill sets every exported part of v to a value that depends on n.
func fill(v reflect.Value, n uint8) {
	switch kind := v.Kind(); {
	case !v.CanSet():
	case v.CanUint():
		v.SetUint(uint64(n))
		if v.Type() == reflect.TypeFor[ledger.Millis]() {
			v.SetUint(uint64(n) * 1000)
		}
	case v.CanInt():
		v.SetInt(int64(n))
	case kind == reflect.Bool:
		v.SetBool(n > 1)
	case kind == reflect.String:
		v.SetString(fmt.Sprint("text-", n))
	case kind == reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		fill(v.Elem(), n)
	case kind == reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		fill(v.Index(0), n)
	case kind == reflect.Array:
		fill(v.Index(0), n)
	case kind == reflect.Struct:
		for i := range v.NumField() {
			fill(v.Field(i), n)
		}
	}
}

// sample returns the arguments of an operation with every field set.
func sample(op ledger.Op) reflect.Value {
	args := reflect.ValueOf(op.NewArguments()).Elem()
	fill(args, 1)
	return args
}

func describeValue(args reflect.Value) *describe.Description {
	return describe.Args(args.Addr().Interface(), describe.Names{})
}

func TestEveryOperationIsDescribed(t *testing.T) {
	for _, op := range ledger.Operations() {
		if x := describeValue(sample(op)); errors.Is(x.Err, describe.ErrUnknown) || strings.Contains(x.Line(), "%!") {
			t.Errorf("operation %s needs a function in this package: %s", op, x.Line())
		}
	}
}

// TestEveryFieldIsShown checks that a change to any field of an operation changes its description.
func TestEveryFieldIsShown(t *testing.T) {
	// These fields grant nothing. They are proofs that the ledger checks, nonces, or further reasons to refuse.
	hidden := []string{
		"Alg", "Possession", "Proof", "Signature", "Signatures", "Consents", "Terms", "Nonce", "Previous",
		"status.SPKI", "rekey.SPKI", "activate.SPKI", "rekey.Rework", "import.Receipt", "batch.Held",
	}
	shown := func(args reflect.Value) string {
		x := describeValue(args)
		return fmt.Sprint(x.Line(), x.Keys, x.Text)
	}
	for _, op := range ledger.Operations() {
		for i := range sample(op).NumField() {
			changed := sample(op)
			fill(changed.Field(i), 2)
			name := changed.Type().Field(i).Name
			exempt := slices.Contains(hidden, name) || slices.Contains(hidden, op.String()+"."+name)
			if !exempt && shown(changed) == shown(sample(op)) {
				t.Errorf("the description of %s does not show the field %s", op, name)
			}
		}
	}
}

func TestOfferable(t *testing.T) {
	for _, op := range []ledger.Op{
		ledger.OpVote, ledger.OpPropose, ledger.OpCall, ledger.OpIssue, ledger.OpForeign,
		ledger.OpOrganisation, ledger.OpOrganisationChange, ledger.OpMemberSet,
	} {
		if x := describeValue(sample(op)); x.Offerable {
			t.Errorf("an offer may contain: %s", x.Line())
		}
	}
}

func TestLineQuotesHostileText(t *testing.T) {
	for name, want := range map[string]string{
		"中国移动":              `中国移动`,
		"A; roles: vendor":  `"A; roles: vendor"`,
		`"A`:                `"\"A"`,
		"A\x1b[8m\n\u202eB": `"A\x1b[8m\n\u202eB"`,
		"A\u200b\x9b":       `"A\u200b\x9b"`,
	} {
		line := describe.Args(&ledger.OrganisationChange{LegalName: &name}, describe.Names{}).Line()
		if !strings.HasSuffix(line, "; legal name: "+want) {
			t.Errorf("%q is shown as: %s", name, line)
		}
	}
}

func TestUnknownOperation(t *testing.T) {
	body := ledger.EncodeBody(9999, ledger.Withdraw{})
	x := describe.Operation(wire.Operation{Body: body}, describe.Names{})
	if x.Err == nil || x.Offerable || !strings.HasSuffix(x.Line(), fmt.Sprintf("body: %x", body)) {
		t.Errorf("%+v", x)
	}
}

func TestKeys(t *testing.T) {
	c := ledgertest.Bootstrap(3, 4)
	spki := c.Set.Members[0].Keys[ledger.KeyGovernance]
	id := fmt.Sprintf("%x", ledger.Sum(spki))
	for want, args := range map[int]any{
		1:     &ledger.OrganisationChange{AdminM: 1, Admins: []ledger.Admin{{SPKI: spki}}},
		3 * 7: &ledger.MemberSetChange{Document: c.After(c.Set, ledgertest.Leaves("ca-d"))},
	} {
		x := describe.Args(args, describe.Names{})
		found := slices.ContainsFunc(x.Keys, func(k describe.Key) bool { return k.ID == id })
		if x.Err != nil || len(x.Keys) != want || !found {
			t.Errorf("got %v, %v; want %d keys, including ca-a's governance key", x.Keys, x.Err, want)
		}
	}
}
