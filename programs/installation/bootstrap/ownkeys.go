package bootstrap

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/reason"
)

// OwnKeys lists the directories in which a member keeps its keys. The member compares a member set with them before it
// signs, because the author of that file could otherwise put a key of its own in the member's place.
type OwnKeys []string

// CheckMember returns a usage error unless the directories have all seven keys of m.
func (dirs OwnKeys) CheckMember(m *ledger.Member) error {
	purposes := PurposeNames()
	for _, name := range slices.Sorted(maps.Keys(purposes)) {
		if err := dirs.check(m.Name, name, m.Keys[purposes[name]]); err != nil {
			return err
		}
	}
	return nil
}

// check looks for a key among the files whose name starts with the key's purpose, such as admin-2.pub or tls.next.key.
func (dirs OwnKeys) check(owner, purpose string, spki []byte) error {
	for _, dir := range dirs {
		entries, err := os.ReadDir(dir)
		if err != nil {
			return input.Usage(err)
		}
		for _, e := range entries {
			ext := filepath.Ext(e.Name())
			if !strings.HasPrefix(e.Name(), purpose) || ext != ".pub" && ext != ".key" {
				continue
			}
			own, err := publicKey(filepath.Join(dir, strings.TrimSuffix(e.Name(), ext)))
			if err != nil {
				return err
			}
			if bytes.Equal(own, spki) {
				return nil
			}
		}
	}
	return input.Usage(fmt.Errorf("the %s key given for %s, key id %x, is not one of your %[1]s keys in %[4]s; "+
		"if you keep it elsewhere, add --keys with the directory of its .pub file; otherwise do not sign, "+
		"and ask for a correction",
		purpose, owner, ledger.Sum(spki), cmp.Or(strings.Join(dirs, " or "), "--keys")))
}

// publicKey returns the SubjectPublicKeyInfo in NAME.pub. Without that file, it takes the public half of NAME.key,
// which is all that the directory of a trial consortium has.
func publicKey(name string) ([]byte, error) {
	if _, err := os.Stat(name + ".pub"); errors.Is(err, os.ErrNotExist) {
		if _, err := os.Stat(name + ".key"); err == nil {
			_, spki, err := input.ReadSigner(name + ".key")
			return spki, err
		}
	}
	return input.ReadPublic(name + ".pub")
}

// OwnKeysOf returns the directories dirs, and the directory of signer if that is a key file.
func OwnKeysOf(signer string, dirs ...string) OwnKeys {
	if _, err := os.Stat(signer); err == nil && !slices.Contains(dirs, filepath.Dir(signer)) {
		return append(slices.Clone(dirs), filepath.Dir(signer))
	}
	return dirs
}

// MemberOf returns the member that has key as its governance key. The error has the code reason.NotAMember if there is
// no such member.
func MemberOf(set *ledger.MemberSet, key ledger.Signer) (*ledger.Member, error) {
	for i, m := range set.Members {
		if ledger.Sum(m.Keys[ledger.KeyGovernance]) == key.KeyID() {
			return &set.Members[i], nil
		}
	}
	return nil, reason.New(reason.NotAMember, "key %x is not the governance key of any member", key.KeyID())
}
