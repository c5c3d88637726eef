package main

import (
	"crypto"
	"crypto/ed25519"
	"path/filepath"
	"runtime"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/commit"
	"github.com/quorate-pki/quorate/ledger/cosign"
	"github.com/quorate-pki/quorate/ledger/layout"
	"github.com/quorate-pki/quorate/ledger/node"
	"github.com/quorate-pki/quorate/ledger/state"
	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/programs/installation/bootstrap"
	"github.com/quorate-pki/quorate/programs/member"
)

// filledBlock is the number of certificates in each preloaded block.
const filledBlock = 800

// fill preloads the certificates. It builds the log once, cosigns it with every member's key, and restores each
// member's directory from the tiles.
func (b *bench) fill() error {
	if b.preload == 0 {
		return nil
	}
	b.logf("generating %d certificates", b.preload)
	m, st, err := b.makeLog()
	if err != nil {
		return err
	}
	ch := st.Channel()
	cp := tlog.Checkpoint{Origin: b.consortium.Set.Policy(ch.Log).Origin, Size: st.Size(), Root: st.Root()}
	signed := commit.Statement{
		Log:    ch.Log,
		Height: ch.Height,
		Size:   st.Size(),
		Root:   st.Root(),
		Header: ch.Header,
		Time:   uint64(time.Now().Unix()),
	}
	var sigs []tlog.Signature
	for _, m := range b.consortium.Set.Members {
		keys, err := member.ReadKeys(bootstrap.MemberPath(b.consortium.Dir, m.Name, bootstrap.NodeKeysDir))
		if err != nil {
			return err
		}
		if len(sigs) == 0 {
			sigs = append(sigs, tlog.SignCheckpoint(cp, cp.Origin, keys.Log.(ed25519.PrivateKey)))
		}
		// Sign through the signer memory, so that the node knows about this signature.
		s, err := cosign.Open(cosign.Config{
			FS:        vfs.Default,
			Path:      filepath.Join(b.data(m.Name), layout.Signer),
			Keys:      []crypto.Signer{keys.Cosigning},
			Name:      b.consortium.Set.CosignerName(m.Name),
			Origin:    b.consortium.Set.Origin,
			Channel:   ch.Channel,
			Inception: true,
		})
		if err != nil {
			return err
		}
		own, err := s.Sign(commit.Sign{Statement: signed, Key: s.VKeys()[0]})
		if err != nil {
			return err
		}
		sigs = append(sigs, own.Signed.Signature)
	}
	b.logf("loading them into %s", cli.Count(b.members, "member"))
	return b.restore(tlog.FormatNote(cp, sigs), m)
}

func (b *bench) data(member string) string {
	return bootstrap.MemberPath(b.consortium.Dir, member, bootstrap.NodeDataDir)
}

// restore restores every member's directory from the log, with one member per core at a time.
func (b *bench) restore(note []byte, m *madeLog) error {
	return inParallel(runtime.NumCPU(), b.members, func(i int) error {
		name := b.consortium.Set.Members[i].Name
		return node.Restore(b.ctx, node.Config{
			FS:      vfs.Default,
			Dir:     b.data(name),
			Genesis: b.consortium.GenesisBlock,
			Member:  name,
			Log:     bootstrap.QuietLog(),
		}, note, m)
	})
}

// makeLog executes blocks of new certificates without checking signatures, and returns the log and its state.
func (b *bench) makeLog() (*madeLog, *state.State, error) {
	first := b.consortium.Set.Members[0]
	keys, err := member.ReadKeys(bootstrap.MemberPath(b.consortium.Dir, first.Name, bootstrap.NodeKeysDir))
	if err != nil {
		return nil, nil, err
	}
	genesis, err := ledger.ParseBlock(b.consortium.GenesisBlock)
	if err != nil {
		return nil, nil, err
	}
	records := recordsInMemory{}
	m := &madeLog{tiles: map[tlog.Tile][]byte{}, tree: &tlog.TileTree{}}
	x, err := state.Execute(state.Empty(records), genesis, unchecked{})
	for left := b.preload; err == nil; {
		for k, v := range x.State.Writes() {
			records[k] = v
		}
		x.State.Detach()
		if err := m.append(x.Entries); err != nil {
			return nil, nil, err
		}
		if left == 0 {
			return m, x.State, nil
		}
		n := min(left, filledBlock)
		left -= n
		x, err = b.extend(x.State, n, keys.Block.(ed25519.PrivateKey))
	}
	return nil, nil, err
}

// extend executes a block of n publications on a state.
func (b *bench) extend(on *state.State, n int, key ed25519.PrivateKey) (*state.Executed, error) {
	ders, err := b.devices(n)
	if err == nil && b.filled != nil {
		err = b.filled(ders)
	}
	if err != nil {
		return nil, err
	}
	raw, err := b.transaction(ders)
	if err != nil {
		return nil, err
	}
	tx, err := ledger.ParseSubmission(raw, ledger.ForLedger)
	if err != nil {
		return nil, err
	}
	ch, txs := on.Channel(), []*ledger.Parsed{tx}
	h := &ledger.Header{
		Version:  ledger.HeaderVersion,
		Channel:  ch.Channel,
		Log:      ch.Log,
		Height:   ch.Height + 1,
		View:     1,
		Previous: ch.Header,
		Payload:  ledger.PayloadHash(nil, txs),
		Time:     max(ledger.MillisOf(time.Now()), ch.Time+1),
		Proposer: ledger.Sum(ledger.Ed25519SPKI(key.Public().(ed25519.PublicKey))),
	}
	block, err := ledger.ParseBlock(ledger.EncodeBlock(ledger.SignHeader(h, key), nil, txs))
	if err != nil {
		return nil, err
	}
	return state.Execute(on, block, unchecked{})
}

// unchecked is a state.Facts that skips signature checks, to make preloading faster.
type unchecked struct{ state.Direct }

// Operation implements state.Facts.
func (unchecked) Operation(_ ledger.Hash, body []byte) *state.Examined {
	x := state.Examine(body)
	x.KnownSelfSigned()
	return x
}

// Transaction implements state.Facts.
func (unchecked) Transaction([]byte, ledger.Signature) bool { return true }

// recordsInMemory is an in-memory state.Store.
type recordsInMemory map[string][]byte

// Get implements state.Store.
func (r recordsInMemory) Get(key []byte) ([]byte, error) { return r[string(key)], nil }

// madeLog is a log in memory, as tiles.
type madeLog struct {
	tree   *tlog.TileTree
	tiles  map[tlog.Tile][]byte // the full tiles
	bundle []byte               // the entries of the last, partial bundle
}

func (m *madeLog) append(entries [][]byte) (err error) {
	for _, l := range entries {
		if m.bundle, err = tlog.AppendBundleEntry(m.bundle, l); err != nil {
			return err
		}
		for _, d := range m.tree.Append(tlog.LeafHash(l)) {
			m.tiles[d.Tile] = d.Data
		}
		if n := m.tree.Size(); n%tlog.TileWidth == 0 {
			m.tiles[tlog.Tile{Level: tlog.EntriesLevel, Index: n/tlog.TileWidth - 1, Width: tlog.TileWidth}] = m.bundle
			m.bundle = nil
		}
	}
	return nil
}

// ReadTile implements tlog.TileReader. It is safe for concurrent use once the log is complete.
func (m *madeLog) ReadTile(tile tlog.Tile) ([]byte, error) {
	if data, ok := m.tiles[tile]; ok {
		return data, nil
	}
	if tile.Level == tlog.EntriesLevel {
		return m.bundle, nil
	}
	return m.tree.ReadTile(tile)
}
