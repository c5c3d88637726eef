package commit_test

import (
	"bytes"
	"crypto/ed25519"
	"crypto/sha256"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/quorate-pki/quorate/ca/profile"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/commit"
	"github.com/quorate-pki/quorate/ledger/contract"
	"github.com/quorate-pki/quorate/ledger/ledgertest"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ledger/state"
	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/policies"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify"
)

// history is the sequence of blocks from an honest orderer, and the expected results. It is built once and is
// immutable. Each schedule runs on a part of it.
type history struct {
	c         *ledgertest.Consortium
	n         int                           // members, including future and former ones
	origin    string                        // the log's origin
	now       []*tlog.Policy                // by height: the set that makes the block final
	next      []*tlog.Policy                // by height: the set that is active after the block
	height    map[uint64]int                // by size
	records   []ledger.Hash                 // by height: the hash of the state's records
	changes   int                           // the number of member set changes
	vkeys     [][]tlog.VKey                 // by member: its cosigning keys
	keys      map[string]ed25519.PrivateKey // by vkey
	names     []string                      // cosigner names
	facts     *facts
	sequence  []*ledger.Block        // as delivered, with duplicates and invalid blocks
	at        []int                  // by height: the block's first position in sequence
	effective map[ledger.Hash]bool   // the headers of the blocks that take effect
	channel   []record.Channel       // by height
	cps       []tlog.Checkpoint      // by height
	roots     map[uint64]ledger.Hash // by size
	disks     [][]disk               // by height and member: the disk when that height is final and signed
	entries   [][][]byte             // by height: the block's entries
	published [][]uint64             // by height: the log indexes of publications
	trust     []*verify.Trust        // by height: the trust of a client that started with the genesis policy
	made      map[string]statement   // the signatures in disks
}

// statement is a cosigned checkpoint and its signer.
type statement struct {
	cp   tlog.Checkpoint
	name string
	id   uint32 // the key id
}

// disk is a member's durable state.
type disk struct {
	store     *ledgertest.MemStore
	frontier  tlog.Frontier
	entries   [][]byte // the log entries
	height    uint64
	cosigners []tlog.Signature
	memory    *commit.Signed // nil before the first signature
	promises  *commit.Promises
}

func (d disk) clone() disk { d.store, d.entries = d.store.Clone(), slices.Clip(d.entries); return d }

// historyLength is the height of the last block.
const historyLength = 16

// steady holds histories of 4 and of 7 members that do not change.
var steady = map[int]func() (*history, error){
	4: sync.OnceValues(func() (*history, error) { return newHistory(4, nil) }),
	7: sync.OnceValues(func() (*history, error) { return newHistory(7, nil) }),
}

// changing holds histories with different changes of the member set.
var changing = histories()

func histories() (out []func() (*history, error)) {
	for i := range 12 {
		out = append(out, sync.OnceValues(func() (*history, error) {
			return newHistory(5+i%2, rand.New(rand.NewPCG(uint64(i), 7)))
		}))
	}
	return out
}

// newHistory builds a history of n members. If members is not nil, it drives random changes of the set, and two more
// members may join.
func newHistory(n int, members *rand.Rand) (*history, error) {
	h := &history{
		n: n, facts: &facts{}, roots: map[uint64]ledger.Hash{}, effective: map[ledger.Hash]bool{},
		made: map[string]statement{}, height: map[uint64]int{}, keys: map[string]ed25519.PrivateKey{},
		vkeys: make([][]tlog.VKey, n),
	}
	if members == nil {
		h.c = ledgertest.Bootstrap(uint64(100+n), n)
	} else {
		h.n += 2
		h.vkeys = make([][]tlog.VKey, h.n)
		h.c = ledgertest.BootstrapGoverned(uint64(200+n), n, 2)
	}
	h.origin = h.c.Set.Origin(0)
	for i := range h.n {
		h.names = append(h.names, h.c.Set.CosignerName(name(i)))
	}
	genesis, err := verify.NewTrust(h.c.Set.PolicyUntil(0, 0), time.Time{})
	if err != nil {
		return nil, err
	}
	h.trust = append(h.trust, genesis)
	b, err := ledger.ParseBlock(h.c.Genesis)
	if err != nil {
		return nil, err
	}
	executed, folded := &ledgertest.MemStore{}, &ledgertest.MemStore{}
	head, fold := state.Empty(executed), state.Empty(folded)
	var frontier tlog.Frontier
	w := &historyWriter{h: h, codes: map[reason.Code]int{}, members: members}
	for height := 0; ; height++ {
		x, err := state.Execute(head, b, h.facts)
		if err != nil {
			return nil, fmt.Errorf("height %d: %w", height, err)
		}
		if fold, err = state.Fold(fold, x.Entries); err != nil {
			return nil, fmt.Errorf("applying the entries of height %d: %w", height, err)
		}
		executed.Put(x.State.Writes())
		folded.Put(fold.Writes())
		x.State.Detach()
		fold.Detach()
		head = x.State
		for _, l := range x.Entries {
			frontier.Append(tlog.LeafHash(l))
		}
		if head.Root() != frontier.Root() || fold.Root() != frontier.Root() || executed.Sum() != folded.Sum() {
			return nil, fmt.Errorf("height %d: executing the block and applying its entries give different states",
				height)
		}
		h.entries = append(h.entries, x.Entries)
		if err := h.add(b, head, folded, frontier); err != nil {
			return nil, err
		}
		w.executed(x)
		if height == historyLength {
			return h, w.complete()
		}
		if height > 0 {
			if err := w.addDuplicates(height); err != nil {
				return nil, err
			}
		}
		if b, err = w.block(head); err != nil {
			return nil, err
		}
	}
}

// add records a block that took effect.
func (h *history) add(b *ledger.Block, s *state.State, store *ledgertest.MemStore, frontier tlog.Frontier) error {
	c := s.Channel()
	now, err := s.Electors()
	if err != nil {
		return err
	}
	after, err := s.Members()
	if err != nil {
		return err
	}
	cp := tlog.Checkpoint{Origin: h.origin, Size: s.Size(), Root: s.Root()}
	h.at, h.sequence = append(h.at, len(h.sequence)), append(h.sequence, b)
	h.channel, h.cps = append(h.channel, c), append(h.cps, cp)
	h.roots[cp.Size], h.height[cp.Size] = cp.Root, int(c.Height)
	h.effective[b.Hash] = true
	h.now, h.next = append(h.now, now.Policy(0)), append(h.next, after.Policy(0))
	if now != after {
		h.changes++
	}
	h.addKeys(after)
	disks, entries := make([]disk, h.n), slices.Concat(h.entries...)
	var published []uint64
	for i, l := range h.entries[c.Height] {
		if ledger.PublishedIn(l) != nil {
			published = append(published, s.Size()-uint64(len(h.entries[c.Height])-i))
		}
	}
	h.published = append(h.published, published)
	var all []tlog.Signature
	seconds := uint64(c.Time / 1000)
	for i := range disks {
		disks[i] = disk{frontier: frontier, entries: entries, height: c.Height}
		if c.Height > 1 {
			disks[i].memory = h.disks[c.Height-1][i].memory
		}
		for _, v := range h.now[c.Height].Witnesses {
			if v.Name != name(i) {
				continue
			}
			sig := tlog.Cosign(cp, h.names[i], seconds, h.keys[v.Key.String()])
			all = append(all, sig)
			h.made[string(sig.Bytes)] = statement{cp, sig.Name, sig.ID}
			disks[i].memory = &commit.Signed{
				Signature: sig,
				Statement: commit.Statement{
					Log: c.Log, Height: c.Height, Size: cp.Size, Root: cp.Root, Header: c.Header, Time: seconds,
				},
			}
		}
	}
	store = store.Clone()
	h.records = append(h.records, store.Sum())
	for i := range disks {
		disks[i].store, disks[i].cosigners = store, all[:now.Quorum]
		if c.Height == 0 {
			disks[i].cosigners, disks[i].memory = nil, nil // as after genesis
		}
	}
	h.disks = append(h.disks, disks)
	return h.extendTrust(s)
}

// addKeys records the cosigning keys of a set.
func (h *history) addKeys(m *ledger.MemberSet) {
	for _, w := range m.Policy(0).Witnesses {
		if h.keys[w.Key.String()] != nil {
			continue
		}
		i := int(w.Name[len("ca-")] - 'a')
		h.vkeys[i] = append(h.vkeys[i], w.Key)
		for g := 1; g < 20; g++ {
			k := h.c.Key(ledgertest.KeyName(w.Name, ledger.KeyCosigning, g))
			if bytes.Equal(w.Key.Public, k.Public().(ed25519.PublicKey)) {
				h.keys[w.Key.String()] = k
			}
		}
	}
}

// blockKeys returns the ids of a member's block keys.
func (h *history) blockKeys(member int) []ledger.Hash {
	return []ledger.Hash{ledger.Sum(h.c.SPKI(name(member) + "/block"))}
}

// handover reports whether the block at a height changes the member set.
func (h *history) handover(height int) bool { return !h.now[height].Same(h.next[height]) }

// end returns the position in the sequence after a height and its duplicates.
func (h *history) end(height int) int {
	if height == historyLength {
		return len(h.sequence)
	}
	return h.at[height+1]
}

// historyWriter builds blocks with publications, status changes, logged refusals and unlogged refusals.
type historyWriter struct {
	h        *history
	nonce    uint64
	last     []byte   // an accepted transaction, for replays
	indexes  []uint64 // log indexes of publications
	codes    map[reason.Code]int
	changes  int
	unlogged int
	members  *rand.Rand // nil if the member set is constant
	rotated  int
}

func (w *historyWriter) tx(at time.Time, bodies [][]byte, signers ...string) []byte {
	w.nonce++
	return w.h.c.Tx(at, ledgertest.TxOptions{Nonce: w.nonce}, bodies, signers...)
}

func (w *historyWriter) device(k int) []byte {
	return ledgertest.Publish(w.h.c.Device(fmt.Sprintf("ACME-%d", k), "acme-cells.example", 0))
}

// change returns a status change for the first device.
func (w *historyWriter) change(a ledger.Action, why uint64) []byte {
	spki := w.h.c.SPKI("device/ACME-1")
	return ledgertest.Change(ledger.StatusChange{
		Target: ledger.Sum(spki), Action: a, Scope: ledger.ScopeCertificate, LogIndex: &w.indexes[0], Reason: why,
	})
}

func (w *historyWriter) block(head *state.State) (*ledger.Block, error) {
	on := head.Channel()
	height := int(on.Height) + 1
	at := on.Time.Time().Add([]time.Duration{time.Second, 7 * time.Second, time.Second, 40 * time.Second}[height%4])
	line, admins := "acme-cells/line", []string{"acme-cells/admin-1", "acme-cells/admin-2"}
	publish := w.tx(at, [][]byte{w.device(height)}, line)
	var txs [][]byte
	switch height % 6 {
	case 1:
		txs = [][]byte{publish}
	case 2: // a name that belongs to another vendor, and a replay
		txs = [][]byte{w.tx(at, [][]byte{w.device(50 + height)}, "other-cells/line"), w.last, publish}
	case 3:
		txs = [][]byte{w.tx(at, [][]byte{w.change(ledger.Suspend, ledger.CertificateHold)}, admins...), publish}
	case 4:
		txs = [][]byte{
			w.tx(at, [][]byte{w.change(ledger.Resume, ledger.RemoveFromCRL)}, admins...),
			w.tx(at, [][]byte{w.device(1), w.device(50 + height)}, line),
		}
	case 5: // expired, so the block has only its epoch entry
		txs = [][]byte{w.tx(at.Add(-2*time.Hour), [][]byte{w.device(50 + height)}, line)}
	case 0:
		txs = [][]byte{w.tx(at, [][]byte{w.device(50 + height), w.device(60 + height)}, line), publish}
	}
	if w.members != nil && w.members.IntN(3) == 0 {
		change, err := w.newMembers(head, at)
		if err != nil {
			return nil, err
		}
		txs = append(change, txs...) // first, because a vote names the log index of its proposal
	}
	w.last = publish
	m, err := head.Members()
	if err != nil {
		return nil, err
	}
	b, _, err := w.h.c.BlockBy(m.Members[0].Name, nil, on, at, 1+uint64(height/5), txs...)
	return b, err
}

// newMembers returns transactions that add, remove or replace one member, or rotate a cosigning key. At least four
// members remain.
func (w *historyWriter) newMembers(head *state.State, at time.Time) ([][]byte, error) {
	m, err := head.Members()
	if err != nil {
		return nil, err
	}
	c, out := w.h.c, m.Members[w.members.IntN(len(m.Members))].Name
	join := ""
	for i := range w.h.n {
		was := slices.ContainsFunc(w.h.next, func(p *tlog.Policy) bool {
			return slices.ContainsFunc(p.Witnesses, func(x tlog.PolicyWitness) bool { return x.Name == name(i) })
		})
		if !was && join == "" {
			join = name(i)
		}
	}
	var edit func(*ledger.MemberSet)
	switch r := w.members.IntN(4); {
	case r == 0 && join != "":
		edit = c.Joins(join)
	case r == 1 && join != "":
		edit = func(m *ledger.MemberSet) { c.Joins(join)(m); ledgertest.Leaves(out)(m) }
	case r == 2 && len(m.Members) > 4:
		edit = ledgertest.Leaves(out)
	default:
		w.rotated++
		edit = c.Rotates(out, 1+w.rotated, ledger.KeyCosigning)
	}
	return c.ChangeMembers(m, c.After(m, edit), at, uint64(1_000+2*heightOf(head)), head.Size()), nil
}

func heightOf(s *state.State) int { return int(s.Channel().Height) }

// addDuplicates appends blocks without effect after a height: the same block again, or a replaced leader's block of
// that height.
func (w *historyWriter) addDuplicates(height int) error {
	h := w.h
	switch height % 4 {
	case 1:
		h.sequence = append(h.sequence, h.sequence[h.at[height]])
	case 3:
		on := h.channel[height-1]
		at := on.Time.Time().Add(3 * time.Second)
		b, _, err := h.c.Block(on, at, on.View+1, w.tx(at, [][]byte{w.device(80 + height)}, "acme-cells/line"))
		if err != nil {
			return err
		}
		h.sequence = append(h.sequence, b, h.sequence[h.at[height-1]])
	}
	return nil
}

func (w *historyWriter) executed(x *state.Executed) {
	w.unlogged += len(x.Refused)
	if x.State.Channel().Height == 0 {
		return
	}
	for _, l := range x.Entries {
		e, err := ledger.ParseEntry(l)
		if err != nil || e.Op == nil {
			continue
		}
		if _, args, err := ledger.ParseBody(e.Op.Body); err == nil {
			if _, ok := args.(*ledger.StatusChange); ok {
				w.changes++
			}
		}
	}
	for _, r := range x.Results {
		for _, v := range r.Verdicts {
			w.codes[v.Code]++
			if v.Code == reason.Accepted && w.publication(x, v.LogIndex) {
				w.indexes = append(w.indexes, v.LogIndex)
			}
		}
	}
}

// publication reports whether an entry of a block is a publication.
func (w *historyWriter) publication(x *state.Executed, index uint64) bool {
	e, err := ledger.ParseEntry(x.Entries[index-(x.State.Size()-uint64(len(x.Entries)))])
	return err == nil && e.Op != nil && e.Op.Effects.Device != nil
}

// complete checks that the history contains every kind of event.
func (w *historyWriter) complete() error {
	if w.members != nil && w.h.changes < 2 {
		return fmt.Errorf("the members change %d times", w.h.changes)
	}
	if w.codes[reason.Accepted] < historyLength-4 || len(w.codes) < 3 || w.changes < 4 || w.unlogged < 4 {
		return fmt.Errorf("the history is too uniform: verdicts %v, %d status changes, %d unlogged refusals",
			w.codes, w.changes, w.unlogged)
	}
	return nil
}

// facts caches parsed operations and valid signatures for all members and schedules. This is safe because the results
// depend only on the bytes.
type facts struct {
	valid, examined sync.Map
	rules           policies.Engine
}

func (f *facts) check(key [32]byte, check func() bool) bool {
	if _, ok := f.valid.Load(key); ok {
		return true
	}
	ok := check()
	if ok {
		f.valid.Store(key, nil)
	}
	return ok
}

// Operation implements state.Facts.
func (f *facts) Operation(digest ledger.Hash, body []byte) *state.Examined {
	if x, ok := f.examined.Load(digest); ok {
		return x.(*state.Examined)
	}
	x, _ := f.examined.LoadOrStore(digest, state.Examine(body))
	return x.(*state.Examined)
}

// Rule implements state.Facts.
func (f *facts) Rule(digest ledger.Hash, text string) (ledger.Rule, error) {
	return f.rules.Compile(digest, text)
}

// Transaction implements state.Facts.
func (f *facts) Transaction(spki []byte, s ledger.Signature) bool {
	key := sha256.Sum256(fmt.Appendf(nil, "%d %x %x %x",
		s.Alg, sha256.Sum256(spki), sha256.Sum256(s.ToBeSigned), s.Bytes))
	return f.check(key, func() bool { return state.Direct{}.Transaction(spki, s) })
}

func (f *facts) Contract(name string, hash ledger.Hash, source func() ([]byte, error)) (contract.Contract, error) {
	return state.Direct{}.Contract(name, hash, source)
}

func (f *facts) CheckRule(text string) error { return f.rules.Check(text) }

func (f *facts) CheckContract(source []byte) (contract.Contract, error) {
	return state.Direct{}.CheckContract(source)
}

func (f *facts) Issued(spki []byte, cert *profile.Certificate) bool {
	return state.Direct{}.Issued(spki, cert)
}
