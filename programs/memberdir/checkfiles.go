package memberdir

import (
	"bytes"
	"cmp"
	"crypto/x509"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/ca/keystore"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/programs/devnet"
	"github.com/quorate-pki/quorate/programs/installation/bootstrap"
)

// expectedFiles is what the genesis block implies for the files outside the nodes' directories.
type expectedFiles struct {
	members *ledger.MemberSet
	expires int64             // expiry of the initial trust policy, in Unix seconds
	keys    map[string][]byte // SubjectPublicKeyInfo by the path of the key file
}

// sets returns the longest history of member sets that any node has, oldest first.
func (f *DirectoryCheck) sets(initial *ledger.MemberSet) []*ledger.MemberSet {
	sets := []*ledger.MemberSet{initial}
	for _, s := range f.Sums {
		if len(s.Sets) > len(sets) {
			sets = s.Sets
		}
	}
	return sets
}

// rows returns a member's entries in the sets that contain it, newest first.
func rows(sets []*ledger.MemberSet, name string) (out []*ledger.Member) {
	for _, set := range slices.Backward(sets) {
		if m := set.ByName(name); m != nil {
			out = append(out, m)
		}
	}
	return out
}

// genesis reads the nodes' genesis block, and compares the consortium's own copy with it.
func (f *DirectoryCheck) genesis() (*expectedFiles, error) {
	own, ownErr := os.ReadFile(filepath.Join(f.Dir, bootstrap.GenesisName))
	raw := own
	for _, s := range f.Sums {
		if s.Genesis != nil {
			raw = s.Genesis
			break
		}
	}
	members, err := bootstrap.GenesisMembers(raw)
	switch {
	case ownErr != nil:
		f.differs(bootstrap.GenesisName, "cannot be read: %v", ownErr)
	case !bytes.Equal(own, raw):
		f.differs(bootstrap.GenesisName, "is not the nodes' genesis block")
	case err != nil:
		f.differs(bootstrap.GenesisName, "is invalid: %v", err)
	}
	if err != nil {
		return nil, err
	}
	b, err := ledger.ParseBlock(raw)
	if err != nil {
		return nil, err
	}
	return &expectedFiles{members, b.Header.Time.Time().Add(ledger.PolicyLifetime).Unix(), genesisKeys(b, members)}, nil
}

// genesisKeys returns the public keys that the genesis block registers, by the paths at which bootstrapping stores
// them.
func genesisKeys(b *ledger.Block, members *ledger.MemberSet) map[string][]byte {
	keys := map[string][]byte{}
	for _, m := range members.Members {
		for purpose, name := range bootstrap.MemberKeys {
			keys["orgs/"+m.Name+"/"+name] = m.Keys[purpose]
		}
	}
	names, lines := map[ledger.OrgID]string{}, map[ledger.OrgID]int{}
	seed := ledger.GenesisSeed(b.Txs[0].Tx.Nonce)
	for i, body := range b.Txs[0].Bodies {
		_, args, err := ledger.ParseBody(body)
		if err != nil {
			continue // This cannot happen in a validated genesis block.
		}
		switch a := args.(type) {
		case *ledger.Organisation:
			names[ledger.RecordID(seed, uint16(i))] = a.Name
			for k, spki := range a.AdminKeys {
				keys[fmt.Sprintf("orgs/%s/admin-%d.key", a.Name, k+1)] = spki
			}
		case *ledger.LineKey:
			if a.IsService() {
				keys["orgs/"+names[a.Owner]+"/service.key"] = a.SPKI
				continue
			}
			lines[a.Owner]++
			name := "line.key"
			if n := lines[a.Owner]; n > 1 {
				name = fmt.Sprintf("line-%d.key", n)
			}
			keys["orgs/"+names[a.Owner]+"/"+name] = a.SPKI
		}
	}
	return keys
}

// policy checks that the trust policy is that of the initial member set, or names a later set.
func (f *DirectoryCheck) policy(initial *ledger.MemberSet, expires int64) {
	raw, err := os.ReadFile(filepath.Join(f.Dir, bootstrap.PolicyName))
	switch {
	case errors.Is(err, os.ErrNotExist):
		f.differs(bootstrap.PolicyName, "is missing")
		return
	case err != nil:
		f.differs(bootstrap.PolicyName, "cannot be read: %v", err)
		return
	}
	p, err := tlog.ParsePolicy(raw)
	log := uint64(0) // An updated policy names the newest log.
	if err == nil {
		log, _ = initial.LogOf(p.Origin)
	}
	switch {
	case err != nil:
		f.differs(bootstrap.PolicyName, "%v", err)
	case p.Set != nil && p.Set.Number != initial.Number && p.Set.Hash == ledger.Sum(ledger.Encode(initial)):
		f.differs(bootstrap.PolicyName, "has the initial member set, but gives it the number %d", p.Set.Number)
	case p.Set != nil && p.Set.Number > initial.Number:
		f.note(bootstrap.PolicyName, fmt.Sprintf("is for member set %d, which was not checked", p.Set.Number))
	case !bytes.Equal(raw, initial.PolicyUntil(log, p.Expires).Format()):
		f.differs(bootstrap.PolicyName, "is not the policy of the member set")
	case p.Expires != expires:
		f.note(bootstrap.PolicyName, "expires at another time than the initial policy, so it was renewed or edited")
	}
}

// keys checks the format, the mode and the public key of every key file. A member's key may come from any member set
// that contains the member, and the next key may lie beside it during a rotation. Members that joined later also have
// .pub files.
func (f *DirectoryCheck) keys(want map[string][]byte, sets []*ledger.MemberSet) {
	may := map[string]bool{}
	for _, node := range f.Nodes {
		for _, row := range rows(sets, node) {
			for purpose, file := range bootstrap.MemberKeys {
				dir := filepath.Join(f.Dir, "orgs", node)
				now, next := bootstrap.KeyFiles(dir, purpose)
				for _, path := range []string{now, next} {
					data, err := os.ReadFile(path)
					if err != nil {
						continue // A missing file is reported below if it is required.
					}
					if spki, err := ca.CanonicalKeyFile(data); err == nil && bytes.Equal(spki, row.Keys[purpose]) {
						want["orgs/"+node+"/"+filepath.Base(path)] = spki
					}
				}
				if name := "orgs/" + node + "/" + file; want[name] == nil {
					want[name] = row.Keys[purpose]
				}
				may["orgs/"+node+"/"+strings.TrimSuffix(file, ".key")+".pub"] = true
			}
		}
	}
	for _, name := range slices.Sorted(maps.Keys(want)) {
		path := filepath.Join(f.Dir, filepath.FromSlash(name))
		info, err := os.Lstat(path)
		if errors.Is(err, os.ErrNotExist) && ofFormerMember(sets, name) {
			f.note(name, "is missing: the member has left")
			continue
		}
		if errors.Is(err, os.ErrNotExist) {
			f.differs(name, "is missing")
			continue
		}
		if err != nil || !info.Mode().IsRegular() {
			f.differs(name, "is not a regular file (%v)", err)
			continue
		}
		if info.Mode().Perm() != 0o600 {
			f.differs(name, "has mode %04o, want 0600", info.Mode().Perm())
		}
		if keystore.Reference(path) != "" {
			f.note(name, "refers to a key in a module or an agent, which was not checked")
			continue
		}
		data, err := os.ReadFile(path)
		if err != nil {
			f.differs(name, "cannot be read: %v", err)
			continue
		}
		spki, err := ca.CanonicalKeyFile(data)
		switch {
		case err != nil:
			f.differs(name, "%v", err)
		case !bytes.Equal(spki, want[name]):
			f.differs(name, "is not the key registered for it%s", properPath(want, spki))
		}
	}
	f.unknownKeys(want, may)
}

// ofFormerMember reports whether a key file belongs to a member that has left, and may therefore have destroyed its
// keys.
func ofFormerMember(sets []*ledger.MemberSet, file string) bool {
	org, _, _ := strings.Cut(strings.TrimPrefix(file, "orgs/"), "/")
	return len(rows(sets, org)) > 0 && sets[len(sets)-1].ByName(org) == nil
}

// properPath returns a note that names the file in which a key belongs, or "".
func properPath(want map[string][]byte, spki []byte) string {
	for _, name := range slices.Sorted(maps.Keys(want)) {
		if bytes.Equal(want[name], spki) {
			return "; it belongs in " + name
		}
	}
	return ""
}

// unknownKeys reports the files below orgs that are neither required nor expected.
func (f *DirectoryCheck) unknownKeys(want map[string][]byte, may map[string]bool) {
	orgs := filepath.Join(f.Dir, "orgs")
	err := filepath.WalkDir(orgs, func(path string, d os.DirEntry, err error) error {
		if err != nil {
			return err
		}
		name, err := filepath.Rel(f.Dir, path)
		if err != nil {
			return err
		}
		name = filepath.ToSlash(name)
		if d.IsDir() {
			return nil
		}
		if _, ok := want[name]; !ok && !may[name] {
			f.note(name, "is not a key from the genesis block") // The organisation may have generated more keys.
		}
		return nil
	})
	if err != nil {
		f.differs("orgs", "cannot be read: %v", err)
	}
}

// responder checks that there is one responder certificate for each local member, self-signed with that member's
// responder key. After a change of members, the next start replaces the certificates.
func (f *DirectoryCheck) responder(initial *ledger.MemberSet, sets []*ledger.MemberSet) {
	ders, err := bootstrap.ReadResponders(filepath.Join(f.Dir, bootstrap.ResponderName))
	switch {
	case errors.Is(err, os.ErrNotExist):
		f.note(bootstrap.ResponderName, "is missing; the next start creates it")
		return
	case err != nil:
		f.differs(bootstrap.ResponderName, "cannot be read: %v", err)
		return
	}
	here := devnet.LocalMembers(initial, sets[len(sets)-1], bootstrap.QuietLog())
	switch changed := len(sets) > 1; {
	case len(ders) != len(here) && !changed:
		f.differs(bootstrap.ResponderName, "has %d certificates, there are %d members", len(ders), len(here))
		return
	case len(ders) != len(here):
		f.note(bootstrap.ResponderName, "does not match the current local members; the next start replaces it")
	}
	for i, der := range ders {
		whose := "" // any member
		if len(ders) == len(here) {
			whose = here[i].Name
		}
		c, err := x509.ParseCertificate(der)
		switch {
		case err != nil:
			f.differs(bootstrap.ResponderName, "does not parse: %v", err)
		case !bytes.Equal(c.RawIssuer, c.RawSubject) ||
			c.CheckSignature(c.SignatureAlgorithm, c.RawTBSCertificate, c.Signature) != nil:
			f.differs(bootstrap.ResponderName, "is not signed by its own key")
		case !isResponderKey(sets, whose, c.RawSubjectPublicKeyInfo):
			f.differs(bootstrap.ResponderName, "does not certify the responder key of %s", cmp.Or(whose, "a member"))
		}
	}
}

// isResponderKey reports whether spki is the named member's responder key in some set. An empty name matches any
// member.
func isResponderKey(sets []*ledger.MemberSet, name string, spki []byte) bool {
	return slices.ContainsFunc(sets, func(set *ledger.MemberSet) bool {
		return slices.ContainsFunc(set.Members, func(m ledger.Member) bool {
			return (m.Name == name || name == "") && bytes.Equal(m.Keys[ledger.KeyResponder], spki)
		})
	})
}

// unexpectedFiles reports unexpected files at the top of the directory.
func (f *DirectoryCheck) unexpectedFiles() {
	entries, err := os.ReadDir(f.Dir)
	if err != nil {
		f.differs(".", "cannot be read: %v", err)
		return
	}
	for _, e := range entries {
		switch name := e.Name(); name {
		case bootstrap.GenesisName, bootstrap.PolicyName, bootstrap.ResponderName, "orgs", "nodes",
			"members", "services":
		default:
			if strings.HasSuffix(name, bootstrap.RecoveringSuffix) {
				f.note(name, "is left over from a crash; repeating the interrupted command replaces it")
				continue
			}
			if base, ok := strings.CutSuffix(name, ".tmp"); ok && base == bootstrap.ResponderName {
				f.note(name, "is left over from a crash; the next renewal replaces it")
				continue
			}
			f.differs(name, "is an unexpected file")
		}
	}
}
