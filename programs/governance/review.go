package governance

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/wire"
	"github.com/quorate-pki/quorate/programs/bootstrap"
)

// Pending reports whether a proposal can still take effect.
func Pending(s wire.ProposalStatus) bool {
	return s.State == ledger.ProposalOpen.String() || s.State == ledger.ProposalWaiting.String()
}

// EachProposal verifies the proposals that a node lists and calls visit for each, newest first. Unless all is set, it
// skips those that can no longer take effect.
func EachProposal(ctx context.Context, c *client.Client, all bool, visit func(*wire.ProposalPage)) error {
	for before := uint64(0); ; {
		page, err := c.Proposals(ctx, before)
		if err != nil {
			return err
		}
		for _, listed := range page.Proposals {
			if before = listed.LogIndex; !all && !Pending(listed.Status) {
				continue
			}
			verified, err := c.Proposal(ctx, listed.LogIndex)
			if err != nil {
				return err
			}
			visit(verified)
		}
		if !page.More || len(page.Proposals) == 0 {
			return nil
		}
	}
}

// A Key describes a public key, so that a member can compare it with the key that its owner generated.
type Key struct {
	Owner     string `json:"owner"` // name of the organisation or member
	Role      string `json:"role"`  // "admin 1", "line", "CA", or the purpose of a member's key
	Algorithm string `json:"algorithm"`
	ID        string `json:"key_id"` // SHA-256 of the SubjectPublicKeyInfo, in hex
}

func describeKey(owner, role string, spki []byte) Key {
	algorithm := "invalid key"
	if key, err := profile.ParseCertifiedKey(spki); err == nil {
		if algorithm = key.Kind.String(); key.Kind == profile.RSA {
			algorithm = fmt.Sprintf("RSA-%d", key.Bits)
		}
	}
	return Key{Owner: owner, Role: role, Algorithm: algorithm, ID: fmt.Sprintf("%x", ledger.Sum(spki))}
}

func (k Key) String() string {
	return fmt.Sprintf("%s of %s: %s, key id %s", k.Role, k.Owner, k.Algorithm, k.ID)
}

// PurposeName returns the name of a member key's purpose, such as "cosigning".
func PurposeName(purpose uint64) string {
	return strings.TrimSuffix(bootstrap.MemberKeys[purpose], ".key")
}

// MemberKeys returns all keys of the members, in the order of their purposes.
func MemberKeys(members ...ledger.Member) (keys []Key) {
	for _, m := range members {
		for p := ledger.KeyLog; p <= ledger.LastKey; p++ {
			keys = append(keys, describeKey(m.Name, PurposeName(p), m.Keys[p]))
		}
	}
	return keys
}

// OperationKeys decodes an operation's body and returns every key that it would register.
func OperationKeys(body []byte, name func(id string) string) (keys []Key, _ error) {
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
		keys = MemberKeys(set.Members...)
	}
	return keys, nil
}

// A MemberSet is a member set in the output of a command.
type MemberSet struct {
	Number      uint64    `json:"member_set"`
	Fingerprint string    `json:"fingerprint"` // of the set's trust policy, in hex
	Quorum      uint64    `json:"quorum"`
	Members     []Member  `json:"members"`
	AsOf        time.Time `json:"as_of,omitzero"` // zero for a set that is not yet in effect
}

// A Member is a member of a [MemberSet].
type Member struct {
	Number uint64 `json:"number"`
	Name   string `json:"name"`
	Keys   []Key  `json:"keys"`
}

// DescribeMemberSet describes a member set with all its keys.
func DescribeMemberSet(set *ledger.MemberSet) *MemberSet {
	shown := &MemberSet{Number: set.Number, Fingerprint: fmt.Sprintf("%x", set.Fingerprint()), Quorum: set.Quorum}
	for _, m := range set.Members {
		shown.Members = append(shown.Members, Member{Number: m.Number, Name: m.Name, Keys: MemberKeys(m)})
	}
	return shown
}

// Summary returns a line with the set's number, quorum and fingerprint.
func (s *MemberSet) Summary() string {
	return fmt.Sprintf("member set %d  quorum %d of %d  fingerprint %s", s.Number, s.Quorum, len(s.Members), s.Fingerprint)
}
