// Package fsck checks the data directory of a stopped node. It validates every block in the tiles again, with
// state.Revalidate. It then compares the resulting root and records with the cosigned checkpoints, the index and the
// signer memory. It reports differences and repairs nothing. See DESIGN.md in this directory.
//
// The package must never write, and must not import ledger/node. It keeps the whole state in memory, which takes about
// 2 KiB per certificate.
package fsck

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path"
	"slices"
	"strings"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quorate-pki/quorate/internal/durable"
	"github.com/quorate-pki/quorate/internal/durable/durablefs"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/commit"
	"github.com/quorate-pki/quorate/ledger/layout"
	"github.com/quorate-pki/quorate/ledger/state"
	"github.com/quorate-pki/quorate/ledger/tlog"
)

// ErrInUse means that a running node has locked the directory.
var ErrInUse = errors.New("the directory is in use by a running node")

// Config says what to check.
type Config struct {
	FS     vfs.FS
	Dir    string // the node's directory
	Member string // the member's name
	// Engines run admission rules and contracts. They are required.
	Engines state.Engines
}

// Finding is a problem in one file. If Note is set, it is harmless, such as a leftover from a crash that the next start
// fixes. Otherwise it is a difference.
type Finding struct {
	Path string // relative to the node's directory
	What string
	Note bool
}

func (f Finding) String() string {
	if f.Note {
		return "note " + f.Path + ": " + f.What
	}
	return "DIFFERS " + f.Path + ": " + f.What
}

// Summary describes what was checked.
type Summary struct {
	Height       uint64 // valid blocks after genesis
	Size         uint64 // log entries
	Root         ledger.Hash
	Certificates uint64
	Records      uint64 // index records that were compared
	Genesis      []byte // the genesis block, if it is valid
	// Sets lists the member sets in the index, oldest first, if their signatures link them to genesis. It is empty if
	// the members never changed.
	Sets []*ledger.MemberSet
}

// Differs reports whether any finding is a difference rather than a note.
func Differs(findings []Finding) bool {
	return slices.ContainsFunc(findings, func(f Finding) bool { return !f.Note })
}

type checker struct {
	cfg      Config
	fs       vfs.FS
	facts    state.Facts
	findings []Finding
	sum      Summary
	files    map[string]int64 // size of every file, by relative path

	genesis  [][]byte // the entries that genesis.block produces; nil if it is invalid
	channel  ledger.Hash
	members  *ledger.MemberSet
	policies []*tlog.Policy      // one per member set, oldest first
	sets     []*ledger.MemberSet // the member sets, oldest first; nil if there is only one

	index   *index
	final   *layout.Final    // nil if it cannot be read
	newest  uint64           // number of the newest log with a checkpoint
	begun   uint64           // number of the newest log opened here, which may have no checkpoint yet
	file    *tlog.Verified   // the newest log's checkpoint file, if it verifies
	missing bool             // the newest log is above 0 and has no checkpoint file
	sealed  []*tlog.Verified // checkpoint files of the earlier logs, in order
	memory  *commit.Signed   // the signer memory, if it is valid
	want    anchor
	tree    *tree
	chain   *chain
	folded  bool // the entries match the expected root, and replay up to want.size
}

// anchor is the size and root that the log must have. The field by names their source.
type anchor struct {
	size  uint64
	root  ledger.Hash
	by    string
	known bool // proved by signatures, or by a valid genesis block
}

// Check checks one node's directory, and returns the findings in the order of discovery. It returns an error if the
// directory is in use (ErrInUse) or cannot be read, or if the log needs a newer protocol version.
func Check(cfg Config) ([]Finding, Summary, error) {
	if err := cfg.Engines.Check(); err != nil {
		return nil, Summary{}, fmt.Errorf("checking %s: %w", cfg.Dir, err)
	}
	return check(cfg, state.Direct(cfg.Engines))
}

func check(cfg Config, facts state.Facts) ([]Finding, Summary, error) {
	c := &checker{cfg: cfg, facts: facts, fs: readOnly{cfg.FS}, files: map[string]int64{}}
	if _, err := c.fs.Stat(cfg.Dir); err != nil {
		return nil, c.sum, fmt.Errorf("checking %s: %w", cfg.Dir, err)
	}
	unlock, err := c.lock()
	if err != nil {
		return nil, c.sum, fmt.Errorf("checking %s: %w", cfg.Dir, err)
	}
	defer unlock()
	if err := durablefs.CheckReadable(c.fs, cfg.Dir); err != nil {
		return nil, c.sum, fmt.Errorf("checking %s: %w", cfg.Dir, err)
	}
	if err := c.list(""); err != nil {
		return nil, c.sum, fmt.Errorf("checking %s: %w", cfg.Dir, err)
	}
	c.checkGenesis()
	defer c.index.close()
	c.openIndex()
	c.memberSets()
	c.anchor()
	c.checkMemory()
	c.checkLog()
	if c.chain != nil && c.chain.newer != nil {
		return nil, c.sum, fmt.Errorf("checking %s: from entry %d on: %w", cfg.Dir, c.chain.st.Size(), c.chain.newer)
	}
	c.checkFinal()
	c.compareRecords()
	c.checkOrderer()
	c.checkOpened()
	c.compareMemory()
	c.checkOtherFiles()
	return c.findings, c.sum, nil
}

// lock prevents a node from starting while the check runs. The error wraps ErrInUse if one is running.
func (c *checker) lock() (unlock func(), err error) {
	defer func() {
		if err != nil && !durable.Unreadable(err) {
			err = fmt.Errorf("%w: %w", ErrInUse, err)
		}
	}()
	own, err := c.fs.Lock(c.path(layout.Lock))
	if err != nil {
		return nil, err
	}
	dir, err := pebble.LockDirectory(c.path(layout.Index), c.fs)
	if err != nil {
		return nil, errors.Join(err, own.Close())
	}
	c.index = &index{lock: dir}
	return func() {
		dir.Close()
		own.Close()
	}, nil
}

func (c *checker) path(name string) string { return path.Join(c.cfg.Dir, name) }

func (c *checker) differs(name, format string, args ...any) {
	c.findings = append(c.findings, Finding{Path: name, What: fmt.Sprintf(format, args...)})
}

func (c *checker) note(name, format string, args ...any) {
	c.findings = append(c.findings, Finding{Path: name, What: fmt.Sprintf(format, args...), Note: true})
}

// list records the size of every file below dir in c.files.
func (c *checker) list(dir string) error {
	names, err := c.fs.List(c.path(dir))
	if err != nil {
		return err
	}
	slices.Sort(names)
	for _, n := range names {
		name := path.Join(dir, n)
		info, err := c.fs.Stat(c.path(name))
		if err != nil {
			return err
		}
		if !info.IsDir() {
			c.files[name] = info.Size()
			continue
		}
		if err := c.list(name); err != nil {
			return err
		}
	}
	return nil
}

// read returns a file's contents. It reports a difference if the file is missing or unreadable.
func (c *checker) read(name string, limit int64) ([]byte, bool) {
	data, err := durablefs.Read(c.fs, c.path(name), limit)
	if errors.Is(err, fs.ErrNotExist) {
		c.differs(name, "is missing")
		return nil, false
	}
	if err != nil {
		c.differs(name, "cannot be read: %v", err)
		return nil, false
	}
	return data, true
}

// checkGenesis reads the genesis block. If it is invalid, the members are unknown, so no checkpoint is verified.
func (c *checker) checkGenesis() {
	raw, ok := c.read(layout.Genesis, ledger.MaxBlock)
	if !ok {
		return
	}
	if err := c.trust(raw); err != nil {
		c.differs(layout.Genesis, "is invalid: %v", err)
	}
}

// trust validates a genesis block, and takes the channel and its first members from it.
func (c *checker) trust(genesis []byte) error {
	b, err := ledger.ParseBlock(genesis)
	if err != nil {
		return err
	}
	x, err := state.Execute(state.Empty(records{}), b, c.facts)
	if err != nil {
		return err
	}
	members, err := x.State.Members()
	if err != nil {
		return err
	}
	c.genesis = x.Entries
	c.sum.Genesis = genesis
	c.channel = x.State.Channel().Channel
	c.members = members
	c.policies = []*tlog.Policy{members.Policy(0)}
	return nil
}

// records is an in-memory state.Store.
type records map[string][]byte

// Get implements state.Store.
func (r records) Get(key []byte) ([]byte, error) { return r[string(key)], nil }

// checkOtherFiles checks the remaining files, and reports those that a node never writes. Leftovers from a crash are
// notes.
func (c *checker) checkOtherFiles() {
	for _, name := range slices.Sorted(mapKeys(c.files)) {
		dir := name[:strings.IndexByte(name+"/", '/')]
		switch {
		case name == layout.Genesis || name == layout.Signer || name == layout.Opened || dir == layout.Index ||
			dir == layout.Orderer || c.isLogFile(name):
		case name == layout.Lock:
			if c.files[name] > 0 {
				c.differs(name, "has %d bytes, but must be empty", c.files[name])
			}
		case dir == layout.Evidence:
			c.checkEvidence(name)
		case dir == layout.Delegations && !strings.HasSuffix(name, layout.Temporary):
			c.checkDelegation(name)
		case dir == layout.Statements && !strings.HasSuffix(name, layout.Temporary):
			c.checkStatement(name)
		case dir == layout.Handovers && !strings.HasSuffix(name, layout.Temporary):
			c.checkHandover(name)
		case name == layout.Executing:
			raw, _ := c.read(name, layout.MaxAttempt)
			if a := layout.ParseAttempt(raw); a.Count > 1 {
				c.note(name, "the node crashed twice at height %d, in transaction %x", a.Height, a.Transaction)
			}
		case name == layout.Continued:
			raw, _ := c.read(name, layout.MaxContinued)
			if _, err := layout.ParseContinued(raw); err != nil {
				c.differs(name, "is invalid: %v", err)
			}
		case name == layout.Addresses:
			c.checkAddresses()
		case name == layout.Rejoin:
			c.note(name, "the member has not signed anything since it joined or recovered from data loss")
		case name == layout.Diverged:
			why, _ := c.read(name, layout.MaxDiverged)
			c.note(name, "the member has stopped signing: %s", why)
		case strings.HasSuffix(name, layout.Temporary) && c.isReplaceable(strings.TrimSuffix(name, layout.Temporary)):
			c.note(name, "is left over from a crash; the next write of the file replaces it")
		default:
			c.differs(name, "is not a file that a node writes")
		}
	}
}

// checkAddresses checks the form of the announced addresses. A wrong address does no harm, because members authenticate
// each other.
func (c *checker) checkAddresses() {
	raw, ok := c.read(layout.Addresses, ledger.MaxAnnouncementBytes)
	if !ok {
		return
	}
	if _, err := ledger.ParseAnnouncements(raw); err != nil {
		c.differs(layout.Addresses, "is invalid: %v; the node replaces it when it starts", err)
	}
}

// checkStatement checks the file of a crash statement that is not in the final log yet.
func (c *checker) checkStatement(name string) {
	raw, ok := c.read(name, ledger.MaxSubmission)
	if !ok {
		return
	}
	if _, err := layout.ParseStatement(name, raw); err != nil {
		c.differs(name, "is invalid: %v; copy the file from another member", err)
	}
}

// checkDelegation checks the file of a delegated OCSP responder certificate.
func (c *checker) checkDelegation(name string) {
	raw, ok := c.read(name, layout.MaxDelegation)
	if !ok {
		return
	}
	if _, _, err := layout.ParseDelegation(name, raw); err != nil {
		c.differs(name, "is invalid: %v; remove the file, and ask the CA for a new responder certificate (quorate org ca responders)", err)
	}
}

// isReplaceable reports whether a node writes the named file with durablefs.Replace, which can leave a temporary file.
func (c *checker) isReplaceable(name string) bool {
	if name == layout.Genesis || name == layout.Signer || name == layout.Opened || name == layout.Diverged ||
		name == layout.Rejoin || name == layout.Executing || name == layout.Addresses {
		return true
	}
	if _, ok := logOf(name); ok {
		return true
	}
	if slices.Contains([]string{layout.Delegations, layout.Statements, layout.Handovers}, path.Dir(name)) {
		return true
	}
	rest, ok := strings.CutPrefix(name, layout.Log(0)+"/")
	if !ok {
		return false
	}
	_, isTile := tileIn(rest)
	return rest == layout.Edge || isTile
}

var _ io.Closer = noLock{}
