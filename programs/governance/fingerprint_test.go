package governance_test

import (
	"bytes"
	"fmt"
	"reflect"
	"slices"
	"testing"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/ledger/wire"
	"github.com/quorate-pki/quorate/programs/governance"
)

// TestEveryChangeOfAnApplicationShows plays a proposer who alters an application's operations. The voter must then see
// other fingerprints, or a mark.
func TestEveryChangeOfAnApplicationShows(t *testing.T) {
	for name, adjust := range map[string]func(*governance.Application, *governance.Basis){
		"a new member": func(*governance.Application, *governance.Basis) {},
		"a vendor": func(a *governance.Application, _ *governance.Basis) {
			a.Seat, a.Organisation.Roles = nil, ledger.RoleVendor
		},
		"a registered organisation": func(a *governance.Application, b *governance.Basis) {
			a.Organisation, a.Namespaces = nil, nil
			b.Registered = &client.Organisation{ID: ledger.OrgID{7}}
			b.Registered.Name, b.Registered.Roles = a.Name, ledger.RoleVendor
		},
	} {
		t.Run(name, func(t *testing.T) {
			a, basis := newApplication(t)
			a.Namespaces = append(a.Namespaces, governance.Claim{Type: ledger.NamespaceSerial, Value: "D-"})
			adjust(a, basis)
			if a.Seat != nil {
				testkit.Check(t, a.Sign(basis, ledgertest.WithoutGenesis(3).Signer(a.Name+"/governance")))
			}
			passes := func(bodies [][]byte) bool {
				var operations []wire.Operation
				for i, body := range bodies {
					id := ledger.RecordID(ledger.ProposalSeed(a.Nonce(), 1), uint16(i))
					operations = append(operations, wire.Operation{Body: body, ID: id.String()})
				}
				applicants, marks := governance.Applicants(operations, basis)
				return len(marks) == 0 && len(applicants) == 1 && applicants[0].Fingerprint() == a.Fingerprint()
			}
			bodies := testkit.Must(a.Proposal(basis, 1, nil))
			if !passes(bodies) {
				t.Fatal("the true application lacks its fingerprint, or has a mark")
			}
			tried := 0
			alterProposal(t, bodies, func(what string, altered [][]byte) {
				if slices.EqualFunc(altered, bodies, bytes.Equal) {
					return
				}
				tried++
				if passes(altered) {
					t.Errorf("the voter does not see this change: %s", what)
				}
			})
			t.Logf("%d changes", tried)
		})
	}
}

// alterProposal calls try with each way to insert, remove or move one operation, or to change one field.
func alterProposal(t *testing.T, bodies [][]byte, try func(what string, altered [][]byte)) {
	extra := slices.Clone(bodies)
	for _, op := range ledger.Operations() {
		extra = append(extra, ledger.EncodeBody(op, op.NewArguments()))
	}
	for i, body := range bodies {
		without := slices.Delete(slices.Clone(bodies), i, i+1)
		try(fmt.Sprintf("operation %d is removed", i), without)
		for to := range bodies {
			try(fmt.Sprintf("operation %d moves to %d", i, to), slices.Insert(slices.Clone(without), to, body))
		}
		op, args, err := ledger.ParseBody(body)
		testkit.Check(t, err)
		replace := func(field string) {
			altered := ledger.EncodeBody(op, args)
			extra = append(extra, altered)
			try(fmt.Sprintf("operation %d has another %s", i, field), slices.Insert(slices.Clone(without), i, altered))
		}
		alterFields(t, reflect.ValueOf(args).Elem(), op.String(), replace)
		if change, ok := args.(*ledger.MemberSetChange); ok {
			set := testkit.Must(ledger.ParseMemberSet(change.Document))
			alterFields(t, reflect.ValueOf(set).Elem(), "set", func(field string) {
				change.Document = ledger.Encode(set)
				replace(field)
			})
		}
	}
	for _, body := range extra {
		for at := range len(bodies) + 1 {
			try(fmt.Sprintf("%.40x is inserted at %d", body, at), slices.Insert(slices.Clone(bodies), at, body))
		}
	}
}

// alterFields changes each part of v in turn, calls visit with the part's path, and restores it.
func alterFields(t *testing.T, v reflect.Value, path string, visit func(path string)) {
	old := reflect.New(v.Type()).Elem()
	old.Set(v)
	try := func(value any) {
		v.Set(reflect.ValueOf(value).Convert(v.Type()))
		visit(path)
		v.Set(old)
	}
	switch v.Kind() {
	case reflect.Bool:
		try(!v.Bool())
	case reflect.String:
		try(v.String() + "x")
	case reflect.Uint8, reflect.Uint64:
		try(v.Uint() + 1)
		try(v.Uint() - 1)
	case reflect.Pointer:
		if v.IsNil() {
			v.Set(reflect.New(v.Type().Elem()))
			visit(path)
		} else {
			try(reflect.Zero(v.Type()).Interface())
		}
		alterFields(t, v.Elem(), path, visit)
		v.Set(old)
	case reflect.Struct:
		for field, value := range v.Fields() {
			// The applicant's signatures grant nothing, and the ledger verifies them.
			if field.IsExported() && field.Name != "Signatures" && field.Name != "Terms" {
				alterFields(t, value, path+"."+field.Name, visit)
			}
		}
	case reflect.Array, reflect.Slice:
		first := 0
		if v.Type().Elem().Kind() == reflect.Uint8 {
			first = max(0, v.Len()-1) // One byte of a key or a hash is enough.
		}
		for i := first; i < v.Len(); i++ {
			alterFields(t, v.Index(i), fmt.Sprintf("%s[%d]", path, i), visit)
			if v.Kind() == reflect.Slice {
				try(reflect.AppendSlice(v.Slice3(0, i, i), v.Slice(i+1, v.Len())).Interface())
			}
		}
		if v.Kind() == reflect.Slice {
			try(reflect.Append(v.Slice3(0, v.Len(), v.Len()), reflect.Zero(v.Type().Elem())).Interface())
		}
	case reflect.Map:
		for _, key := range v.MapKeys() {
			value := reflect.New(v.Type().Elem()).Elem()
			value.Set(v.MapIndex(key))
			alterFields(t, value, fmt.Sprintf("%s[%v]", path, key), func(path string) {
				v.SetMapIndex(key, value)
				visit(path)
			})
			v.SetMapIndex(key, value)
		}
	default:
		t.Fatalf("the test cannot change %s, which is a %s", path, v.Kind())
	}
}
