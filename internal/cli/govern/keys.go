package govern

import (
	"fmt"
	"io"
	"strings"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/internal/bootstrap"
	"github.com/quorate-pki/quorate/internal/cli"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/wire"
)

// A shownKey describes a public key, so that a member can compare it with the key that its owner generated.
type shownKey struct {
	Owner     string `json:"owner"` // name of the organisation or member
	Role      string `json:"role"`  // "admin 1", "line", "CA", or the purpose of a member's key
	Algorithm string `json:"algorithm"`
	ID        string `json:"key_id"` // SHA-256 of the SubjectPublicKeyInfo, in hex
}

func describeKey(owner, role string, spki []byte) shownKey {
	algorithm := "invalid key"
	if key, err := profile.ParseCertifiedKey(spki); err == nil {
		if algorithm = key.Kind.String(); key.Kind == profile.RSA {
			algorithm = fmt.Sprintf("RSA-%d", key.Bits)
		}
	}
	return shownKey{Owner: owner, Role: role, Algorithm: algorithm, ID: fmt.Sprintf("%x", ledger.Sum(spki))}
}

func (k shownKey) String() string {
	return fmt.Sprintf("%s of %s: %s, key id %s", k.Role, k.Owner, k.Algorithm, k.ID)
}

// printKeys prints one line for each key. width is the width of the column of labels.
func printKeys(w io.Writer, width int, keys []shownKey) {
	for _, k := range keys {
		cli.PrintLine(w, "%-*s %s", width, "key", k)
	}
}

// purposeName returns the name of a member key's purpose, such as "cosigning".
func purposeName(purpose uint64) string {
	return strings.TrimSuffix(bootstrap.MemberKeys[purpose], ".key")
}

// memberKeys returns all keys of the members, in the order of their purposes.
func memberKeys(members ...ledger.Member) (keys []shownKey) {
	for _, m := range members {
		for p := ledger.KeyLog; p <= ledger.LastKey; p++ {
			keys = append(keys, describeKey(m.Name, purposeName(p), m.Keys[p]))
		}
	}
	return keys
}

// operationKeys decodes an operation's body and returns every key that it would register.
func operationKeys(body []byte, name nameFunc) (keys []shownKey, _ error) {
	_, args, err := ledger.ParseBody(body)
	if err != nil {
		return nil, fmt.Errorf("cannot decode an operation to show its keys: %w", err)
	}
	switch a := args.(type) {
	case *ledger.Organisation:
		for i, spki := range a.AdminKeys {
			keys = append(keys, describeKey(a.Name, fmt.Sprint("admin ", i+1), spki))
		}
	case *ledger.OrganisationChange:
		for i, admin := range a.Admins {
			keys = append(keys, describeKey(name(a.Organisation.String()), fmt.Sprint("admin ", i+1), admin.SPKI))
		}
	case *ledger.LineKey:
		keys = append(keys, describeKey(name(a.Owner.String()), "line", a.SPKI))
	case *ledger.CA:
		ca, err := profile.ParseAuthority(a.Certificate)
		if err != nil {
			return nil, fmt.Errorf("cannot decode the CA certificate to show its key: %w", err)
		}
		keys = append(keys, describeKey(name(a.Owner.String()), "CA", ca.Key.SPKI))
	case *ledger.MemberSetChange:
		set, err := ledger.ParseMemberSet(a.Document)
		if err != nil {
			return nil, fmt.Errorf("cannot decode the member set to show its keys: %w", err)
		}
		keys = memberKeys(set.Members...)
	}
	return keys, nil
}

// proposalKeys returns every key that a proposal's operations would register.
func (s *session) proposalKeys(operations []wire.Operation) ([]shownKey, error) {
	names, all := newNamer(s.cmd.Context(), s.client, operations...), []shownKey{}
	for _, o := range operations {
		keys, err := operationKeys(o.Body, names.name)
		if err != nil {
			return nil, err
		}
		all = append(all, keys...)
	}
	return all, names.err
}
