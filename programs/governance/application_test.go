package governance_test

import (
	"bytes"
	"encoding/pem"
	"slices"
	"testing"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/programs/governance"
	"github.com/quorate-pki/quorate/reason"
)

// newApplication returns a signed application for a seat and a namespace, and the state that it fits.
func newApplication(t testing.TB) (*governance.Application, *governance.Basis) {
	c := ledgertest.Bootstrap(3, 4)
	row := c.Set.Members[3]
	now := *c.Set
	now.Members = now.Members[:3]
	basis := &governance.Basis{Channel: ledger.Sum([]byte("a channel")), Members: &now, LastNumber: 3}
	a := &governance.Application{
		Channel: basis.Channel,
		Name:    row.Name,
		Organisation: &ledger.Organisation{
			Name: row.Name, LegalName: "D", Roles: ledger.RoleMember, AdminKeys: [][]byte{{1}}, AdminM: 1,
			Profiles: []uint64{},
		},
		Namespaces: []governance.Claim{{Type: ledger.NamespaceDNS, Value: "d.example"}},
		Seat:       &governance.Seat{Keys: row.Keys},
	}
	if err := a.Sign(basis, c.Signer(row.Name+"/governance")); err != nil {
		t.Fatal(err)
	}
	return a, basis
}

// checkOwnRegistration fails unless a proposal only registers the applicant, and leaves the other members as they are.
func checkOwnRegistration(t *testing.T, a *governance.Application, now *ledger.MemberSet, by uint64, bodies [][]byte) {
	id := ledger.RecordID(ledger.ProposalSeed(a.Nonce(), by), 0)
	for i, body := range bodies {
		_, args, _ := ledger.ParseBody(body)
		own := args == nil // The ledger refuses it.
		switch op := args.(type) {
		case *ledger.Organisation:
			own = i == 0 && op.Name == a.Name
		case *ledger.Namespace:
			own = op.Owner == id
		case *ledger.MemberSetChange:
			next, err := ledger.ParseMemberSet(op.Document)
			if err != nil {
				t.Fatal(err)
			}
			stay := slices.DeleteFunc(slices.Clone(now.Members), func(m ledger.Member) bool {
				return m.Name == a.Seat.Replaces
			})
			last := len(next.Members) - 1
			own = next.Members[last].Org == id && bytes.Equal(ledger.Encode(stay), ledger.Encode(next.Members[:last]))
		}
		if !own {
			t.Errorf("operation %d is not part of the applicant's registration: %+v", i, args)
		}
	}
}

func TestEachMemberCanProposeAnApplication(t *testing.T) {
	signed, basis := newApplication(t)
	a, err := governance.ParseApplication(signed.Encode())
	if err != nil {
		t.Fatal(err)
	}
	for _, m := range basis.Members.Members {
		bodies, err := a.Proposal(basis, m.Number, nil)
		if err != nil || len(bodies) != 3 {
			t.Fatalf("%s: %d operations, %v", m.Name, len(bodies), err)
		}
		checkOwnRegistration(t, a, basis.Members, m.Number, bodies)
	}
}

func TestApplicationsThatDoNotFit(t *testing.T) {
	type (
		application = governance.Application
		basis       = governance.Basis
	)
	for name, test := range map[string]struct {
		change func(*application, *basis)
		want   reason.Code
	}{
		"another ledger": {func(_ *application, b *basis) { b.Channel[0]++ }, reason.WrongChannel},
		"later members": {
			func(_ *application, b *basis) { b.Members = b.Members.Successor() }, reason.MemberSetNotNext,
		},
		"a former member": {func(_ *application, b *basis) { b.WasMember = true }, reason.MemberReused},
		"a taken name": {
			func(_ *application, b *basis) { b.Registered = new(client.Organisation) }, reason.NameTaken,
		},
		"an altered quota": {func(a *application, _ *basis) { a.Organisation.QuotaDay++ }, reason.MemberConsent},
		"an added removal": {func(a *application, _ *basis) { a.Seat.Replaces = "ca-b" }, reason.MemberConsent},
		"no signatures":    {func(a *application, _ *basis) { a.Seat.Consents = nil }, reason.MemberConsent},
		"no registration": {
			func(a *application, _ *basis) { a.Organisation, a.Namespaces = nil, nil }, reason.MemberUnregistered,
		},
	} {
		a, b := newApplication(t)
		test.change(a, b)
		_, err := a.Proposal(b, 1, nil)
		if code, _ := reason.CodeOf(err); code != test.want {
			t.Errorf("%s: %v, want %s", name, err, test.want)
		}
	}
}

func TestMalformedApplications(t *testing.T) {
	changed := func(change func(*governance.Application)) []byte {
		a, _ := newApplication(t)
		change(a)
		return a.Encode()
	}
	good := changed(func(*governance.Application) {})
	for name, data := range map[string][]byte{
		"a proposal file":       []byte(`{"operations": []}`),
		"truncated":             good[:len(good)/2],
		"two applications":      slices.Concat(good, good),
		"too large":             slices.Concat(good, bytes.Repeat([]byte{' '}, governance.MaxApplication)),
		"an escape in the name": changed(func(a *governance.Application) { a.Name = "\x1b[2J" }),
		"another's name":        changed(func(a *governance.Application) { a.Organisation.Name = "ca-x" }),
		"the role alone":        changed(func(a *governance.Application) { a.Seat = nil }),
		"names for another":     changed(func(a *governance.Application) { a.Organisation = nil }),
		"too many names": changed(func(a *governance.Application) {
			a.Namespaces = slices.Repeat(a.Namespaces, ledger.MaxProposalBodies-1)
		}),
	} {
		_, err := governance.ParseApplication(data)
		if code, _ := reason.CodeOf(err); code != reason.Malformed && code != reason.TooLarge {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func FuzzParseApplication(f *testing.F) {
	seed, basis := newApplication(f)
	f.Add(ledger.Encode(seed))
	seed.Seat, seed.Organisation.Roles = nil, ledger.RoleVendor
	f.Add(ledger.Encode(seed))
	f.Fuzz(func(t *testing.T, content []byte) {
		_, _ = governance.ParseApplication(content) // It must not panic.
		file := pem.EncodeToMemory(&pem.Block{Type: "QUORATE APPLICATION", Bytes: content})
		a, err := governance.ParseApplication(file)
		if err != nil {
			return
		}
		if !bytes.Equal(a.Encode(), file) {
			t.Error("the application has two encodings")
		}
		if bodies, err := a.Proposal(basis, 1, nil); err == nil {
			checkOwnRegistration(t, a, basis.Members, 1, bodies)
		}
	})
}
