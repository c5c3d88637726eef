package operate

import (
	"bytes"
	"cmp"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/internal/bootstrap"
	"github.com/quorate-pki/quorate/internal/cli"
	"github.com/quorate-pki/quorate/internal/devnet"
	"github.com/quorate-pki/quorate/internal/input"
	"github.com/quorate-pki/quorate/internal/server"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/fsck"
	"github.com/quorate-pki/quorate/ledger/layout"
	"github.com/quorate-pki/quorate/ledger/tlog"
)

func newFsck() *cobra.Command {
	var deep bool
	var config string
	cmd := &cobra.Command{
		Use:   "fsck [--deep] DIR | --config FILE",
		Short: "Check everything that a stopped consortium, or a stopped member, keeps on this machine",
		Long: `Check a directory that "quorate up" founded, or with --config the data of a member deployed by "quorate node",
while nothing runs on it. From the tiles alone it rebuilds the header chain, the state, the status chunks and
every hash tile, and compares them with what each node keeps; then keys, policy and responder certificate with
what genesis registered. It names what differs and repairs nothing.

A line "DIFFERS path: what" for each difference; "note path: what" for what a crash may leave and the next
start puts right, and for keys that somebody put beside those of the founding. Exit 0 if nothing differs, 1 if
something does, 2 if the directory is in use.`,
		Example: "  quorate fsck /tmp/q\n  quorate fsck --config /etc/quorate/node.json",
		Args:    cli.Args(cobra.MaximumNArgs(1)),
		RunE: func(cmd *cobra.Command, a []string) error {
			start := time.Now()
			f := &FoundedCheck{Deep: deep}
			if (len(a) == 1) == (config != "") {
				return input.Usage(errors.New("one of a directory and --config is needed"))
			}
			var err error
			if config != "" {
				err = f.member(config)
			} else {
				f.Dir = filepath.Clean(a[0])
				err = f.Check()
			}
			if err != nil {
				return input.Usage(err)
			}
			f.tell(cmd.OutOrStdout(), time.Since(start))
			if fsck.Differs(f.Findings) {
				if config != "" {
					fmt.Fprintln(cmd.OutOrStdout(), "what was final the other members have: docs/guides/member/operations.md, \"The data is damaged\"")
				}
				return cli.Exit(cli.ExitNo)
			}
			return nil
		},
	}
	cmd.Flags().StringVar(&config, "config", "", "configuration file of a member (docs/guides/member/node.md)")
	cmd.Flags().BoolVar(&deep, "deep", false, "verify every signature and judge every block again")
	return cmd
}

// FoundedCheck checks a directory that found made.
type FoundedCheck struct {
	Dir      string
	Deep     bool
	Findings []fsck.Finding
	Nodes    []string
	Sums     []fsck.Summary
	further  map[string]*FoundedCheck // of further channels, by name: their nodes, and nothing else
}

func (f *FoundedCheck) tell(w io.Writer, took time.Duration) {
	n := 0
	for _, x := range f.Findings {
		fmt.Fprintln(w, x)
		if !x.Note {
			n++
		}
	}
	f.summaries(w, "")
	for _, name := range slices.Sorted(maps.Keys(f.further)) {
		f.further[name].summaries(w, ", channel "+name)
	}
	if n == 0 {
		fmt.Fprintf(w, "nothing differs (%.1f s)\n", took.Seconds())
	} else {
		fmt.Fprintf(w, "%d differ (%.1f s)\n", n, took.Seconds())
	}
}

func (f *FoundedCheck) summaries(w io.Writer, of string) {
	for i, s := range f.Sums {
		fmt.Fprintf(w, "%s%s: height %d, %d leaves, %d certificates, %d records compared", f.Nodes[i], of, s.Height, s.Size, s.Certificates, s.Records)
		if f.Deep {
			fmt.Fprintf(w, ", %d blocks judged again", s.Judged)
		}
		fmt.Fprintln(w)
	}
}

func (f *FoundedCheck) differs(path, format string, args ...any) {
	f.Findings = append(f.Findings, fsck.Finding{Path: path, What: fmt.Sprintf(format, args...)})
}

func (f *FoundedCheck) note(path, what string) {
	f.Findings = append(f.Findings, fsck.Finding{Path: path, What: what, Note: true})
}

// Check is an error only when the directory cannot be checked at all.
func (f *FoundedCheck) Check() error {
	nodes, err := os.ReadDir(filepath.Join(f.Dir, "nodes"))
	if err != nil {
		return fmt.Errorf("%s is not a directory that `quorate up` founded: %w", f.Dir, err)
	}
	for _, n := range nodes {
		if !n.IsDir() {
			f.differs("nodes/"+n.Name(), "is no node's directory")
			continue
		}
		if err := f.node(n.Name()); err != nil {
			return err
		}
	}
	f.around()
	return f.channels()
}

// around checks what lies beside the nodes.
func (f *FoundedCheck) around() {
	f.alike("nodes/")
	g, err := f.genesis()
	if err != nil {
		f.note(bootstrap.GenesisName, "no sound genesis block: keys, policy and responder were not compared with it")
		return
	}
	sets := f.sets(g.members)
	for _, m := range g.members.Members {
		if !slices.Contains(f.Nodes, m.Name) && sets[len(sets)-1].ByName(m.Name) != nil {
			f.differs("nodes/"+m.Name, "is missing")
		}
	}
	f.policy(g.members, g.expires)
	f.keys(g.keys, sets)
	f.responder(g.members, sets)
	f.strays()
}

// alike compares the nodes of a channel with one another: one consortium, one log.
func (f *FoundedCheck) alike(prefix string) {
	var genesis []byte
	roots := map[uint64]string{}
	for i, s := range f.Sums {
		path := prefix + f.Nodes[i]
		switch {
		case s.Genesis == nil:
			continue // told already
		case genesis == nil:
			genesis = s.Genesis
		case !bytes.Equal(genesis, s.Genesis):
			f.differs(path, "is of another consortium than %s: it has another genesis block", prefix+f.Nodes[0])
			continue
		}
		root := fmt.Sprintf("%x", s.Root)
		if other, ok := roots[s.Size]; ok && other != root {
			f.differs(path, "has another root at size %d than a node before it", s.Size)
		}
		roots[s.Size] = root
	}
}

// node checks one node's directory.
func (f *FoundedCheck) node(name string) error {
	return f.data(name, filepath.Join(f.Dir, "nodes", name), "nodes/"+name+"/")
}

// data checks a node's directory, whose findings are told under a prefix.
func (f *FoundedCheck) data(name, dir, prefix string) error {
	findings, sum, err := fsck.Check(fsck.Config{FS: vfs.Default, Dir: dir, Member: name, Deep: f.Deep})
	if err != nil {
		return err
	}
	for _, x := range findings {
		if strings.HasPrefix(x.Path, server.ConsoleDir+"/") {
			continue // The console checks its index itself, and rebuilds it from the log.
		}
		x.Path = prefix + x.Path
		f.Findings = append(f.Findings, x)
	}
	f.Nodes, f.Sums = append(f.Nodes, name), append(f.Sums, sum)
	return nil
}

// member checks what a deployed member keeps.
func (f *FoundedCheck) member(config string) error {
	c, err := server.ReadConfig(config)
	if err != nil {
		return err
	}
	if err := f.data(c.Member, c.Data, ""); err != nil {
		return err
	}
	if g := f.Sums[0].Genesis; g != nil && !bytes.Equal(g, c.GenesisBlock) {
		f.differs(layout.Genesis, "is another genesis block than the configuration's")
	}
	if c.Channels == "" {
		return nil
	}
	return f.channelsOf(c.Member, c.Channels, filepath.Base(c.Channels)+"/", &server.Channel{Name: c.Set.Channel, ID: c.ChannelID, Set: c.Set})
}

// founded is what genesis says of the files around the nodes.
type founded struct {
	members *ledger.MemberSet
	expires int64             // of the policy that the founding wrote, seconds since 1970
	keys    map[string][]byte // path of a key file -> SPKI
}

// sets are all member sets that a node here has, oldest first.
func (f *FoundedCheck) sets(founders *ledger.MemberSet) []*ledger.MemberSet {
	sets := []*ledger.MemberSet{founders}
	for _, s := range f.Sums {
		if len(s.Sets) > len(sets) {
			sets = s.Sets
		}
	}
	return sets
}

// rows are a member's in the sets that have it, the newest first.
func rows(sets []*ledger.MemberSet, name string) (out []*ledger.Member) {
	for _, set := range slices.Backward(sets) {
		if m := set.ByName(name); m != nil {
			out = append(out, m)
		}
	}
	return out
}

// genesis takes the genesis block that the nodes have, and compares the one beside them with it.
func (f *FoundedCheck) genesis() (*founded, error) {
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
		f.differs(bootstrap.GenesisName, "is not sound: %v", err)
	}
	if err != nil {
		return nil, err
	}
	b, err := ledger.ParseBlock(raw)
	if err != nil {
		return nil, err
	}
	return &founded{members, b.Header.Time.Time().Add(bootstrap.PolicyLife).Unix(), foundedKeys(b, members)}, nil
}

// foundedKeys are the key files that found makes, in its order and by its names, with the keys that genesis registers.
func foundedKeys(b *ledger.Block, members *ledger.MemberSet) map[string][]byte {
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
			continue // genesis was judged: there is none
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

// policy checks that the policy file is the one of the founding, or of a later member set, which its own name says.
func (f *FoundedCheck) policy(founded *ledger.MemberSet, expires int64) {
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
	log := uint64(0) // an update names the newest
	if err == nil {
		log, _ = founded.LogOf(p.Origin)
	}
	switch {
	case err != nil:
		f.differs(bootstrap.PolicyName, "%v", err)
	case p.Set != nil && p.Set.Number != founded.Number && p.Set.Hash == ledger.Sum(ledger.Encode(founded)):
		f.differs(bootstrap.PolicyName, "is of the member set of genesis, and says that it is number %d", p.Set.Number)
	case p.Set != nil && p.Set.Number > founded.Number:
		f.note(bootstrap.PolicyName, fmt.Sprintf("is of member set %d, which genesis does not know", p.Set.Number))
	case !bytes.Equal(raw, founded.PolicyUntil(log, p.Expires).Format()):
		f.differs(bootstrap.PolicyName, "is not the policy of the member set")
	case p.Expires != expires:
		f.note(bootstrap.PolicyName, "expires at another time than the founding said: it was renewed, or changed")
	}
}

// keys checks every key file: its form, its mode, and that its key is the one registered. A member's may be those of
// any set that it is in, and lie beside one another while it changes them; those of who joined have their public parts
// with them.
func (f *FoundedCheck) keys(want map[string][]byte, sets []*ledger.MemberSet) {
	may := map[string]bool{}
	for _, node := range f.Nodes {
		for _, row := range rows(sets, node) {
			for purpose, file := range bootstrap.MemberKeys {
				dir := filepath.Join(f.Dir, "orgs", node)
				now, next := bootstrap.KeyFiles(dir, purpose)
				for _, path := range []string{now, next} {
					data, err := os.ReadFile(path)
					if err != nil {
						continue // told below, if it must be there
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
		if errors.Is(err, os.ErrNotExist) && leftWith(sets, name) {
			f.note(name, "is missing: the member has left")
			continue
		}
		if errors.Is(err, os.ErrNotExist) {
			f.differs(name, "is missing")
			continue
		}
		if err != nil || !info.Mode().IsRegular() {
			f.differs(name, "is no plain file (%v)", err)
			continue
		}
		if info.Mode().Perm() != 0o600 {
			f.differs(name, "has mode %04o, want 0600", info.Mode().Perm())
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
			f.differs(name, "is not the key registered for it%s", otherwise(want, spki))
		}
	}
	f.unknownKeys(want, may)
}

// leftWith reports whether a key file is that of a member that has left: it destroys its keys then.
func leftWith(sets []*ledger.MemberSet, file string) bool {
	org, _, _ := strings.Cut(strings.TrimPrefix(file, "orgs/"), "/")
	return len(rows(sets, org)) > 0 && sets[len(sets)-1].ByName(org) == nil
}

// otherwise says where a key belongs.
func otherwise(want map[string][]byte, spki []byte) string {
	for _, name := range slices.Sorted(maps.Keys(want)) {
		if bytes.Equal(want[name], spki) {
			return "; it is that of " + name
		}
	}
	return ""
}

// unknownKeys names files under orgs that neither must nor may be there.
func (f *FoundedCheck) unknownKeys(want map[string][]byte, may map[string]bool) {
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
			f.note(name, "is no key that genesis registered") // the organisation may have made more
		}
		return nil
	})
	if err != nil {
		f.differs("orgs", "cannot be read: %v", err)
	}
}

// responder checks the responders' certificates: each self-signed by a responder key of a member's, one for each member
// that runs here. The next start makes them anew when the members have changed.
func (f *FoundedCheck) responder(founders *ledger.MemberSet, sets []*ledger.MemberSet) {
	ders, err := bootstrap.ReadResponders(filepath.Join(f.Dir, bootstrap.ResponderName))
	switch {
	case errors.Is(err, os.ErrNotExist):
		f.note(bootstrap.ResponderName, "is missing; the next start makes it")
		return
	case err != nil:
		f.differs(bootstrap.ResponderName, "cannot be read: %v", err)
		return
	}
	here, err := devnet.Residents(f.Dir, founders, sets[len(sets)-1], bootstrap.QuietLog())
	switch changed := len(sets) > 1; {
	case err != nil:
		f.differs("orgs", "%v", err)
		return
	case len(ders) != len(here) && !changed:
		f.differs(bootstrap.ResponderName, "has %d certificates, there are %d members", len(ders), len(here))
		return
	case len(ders) != len(here):
		f.note(bootstrap.ResponderName, "is not of the members that run here now; the next start makes it anew")
	}
	for i, der := range ders {
		whose := "" // of any
		if len(ders) == len(here) {
			whose = here[i].Name
		}
		c, err := x509.ParseCertificate(der)
		switch {
		case err != nil:
			f.differs(bootstrap.ResponderName, "does not parse: %v", err)
		case !bytes.Equal(c.RawIssuer, c.RawSubject) || c.CheckSignature(c.SignatureAlgorithm, c.RawTBSCertificate, c.Signature) != nil:
			f.differs(bootstrap.ResponderName, "is not signed by its own key")
		case !responds(sets, whose, c.RawSubjectPublicKeyInfo):
			f.differs(bootstrap.ResponderName, "is not over the responder key of %s", cmp.Or(whose, "a member"))
		}
	}
}

// responds reports whether some set gives the member a responder key; any member, when none is named.
func responds(sets []*ledger.MemberSet, name string, spki []byte) bool {
	return slices.ContainsFunc(sets, func(set *ledger.MemberSet) bool {
		return slices.ContainsFunc(set.Members, func(m ledger.Member) bool {
			return (m.Name == name || name == "") && bytes.Equal(m.Keys[ledger.KeyResponder], spki)
		})
	})
}

// strays names what nothing writes beside the nodes.
func (f *FoundedCheck) strays() {
	entries, err := os.ReadDir(f.Dir)
	if err != nil {
		f.differs(".", "cannot be read: %v", err)
		return
	}
	for _, e := range entries {
		switch name := e.Name(); name {
		case bootstrap.GenesisName, bootstrap.PolicyName, bootstrap.ResponderName, server.ChannelsName, "orgs", "nodes", "members", "services":
		default:
			if strings.HasSuffix(name, bootstrap.Joining) {
				f.note(name, "is left over from a crash; joining again replaces it")
				continue
			}
			if base, ok := strings.CutSuffix(name, ".tmp"); ok && base == bootstrap.ResponderName {
				f.note(name, "is left over from a crash; the next renewal replaces it")
				continue
			}
			f.differs(name, "is no file of a consortium's")
		}
	}
}
