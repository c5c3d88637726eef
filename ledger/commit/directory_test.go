package commit_test

import (
	"bytes"
	"crypto"
	"errors"
	"fmt"
	"path"
	"slices"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quorate-pki/quorate/internal/durable/durablefs"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/commit"
	"github.com/quorate-pki/quorate/ledger/cosign"
	"github.com/quorate-pki/quorate/ledger/fsck"
	"github.com/quorate-pki/quorate/ledger/layout"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/ledger/tilestore"
	"github.com/quorate-pki/quorate/policies"
)

// nodeDir is the directory to which a simulated member's disk is written.
const nodeDir = "node"

// fsck writes a member's disk as a real node directory, and checks it with package fsck.
func (m *simMember) fsck() error {
	fs := vfs.NewMem()
	if err := fs.MkdirAll(nodeDir, 0o700); err != nil {
		return err
	}
	note := []byte{} // empty, as after genesis
	if len(m.disk.cosigners) > 0 {
		note = m.w.h.note(m.w.h.cps[m.disk.height], m.disk.cosigners)
	}
	if err := errors.Join(m.writeLog(fs, note), m.writeMemory(fs), m.writeIndex(fs, note)); err != nil {
		return fmt.Errorf("writing the directory: %w", err)
	}
	findings, _, err := fsck.Check(fsck.Config{FS: fs, Dir: nodeDir, Engines: policies.NewEngines(),
		Member: name(m.id)})
	// the member was wiped, and has not signed since
	findings = slices.DeleteFunc(findings, func(f fsck.Finding) bool { return f.Path == layout.Rejoin })
	if err == nil && len(findings) > 0 {
		err = fmt.Errorf("fsck: %v", findings)
	}
	return err
}

// writeLog writes the log entries and the newest checkpoint.
func (m *simMember) writeLog(fs vfs.FS, note []byte) error {
	log := path.Join(nodeDir, layout.Log(0))
	t, err := tilestore.Open(fs, nodeDir, log, 0)
	if err != nil {
		return err
	}
	entries := m.disk.entries
	if m.w.bug == corruptLog {
		entries = append(entries[:len(entries)-1:len(entries)-1], []byte("another entry"))
	}
	err = errors.Join(t.Append(entries), t.Close(),
		durablefs.Replace(fs, path.Join(nodeDir, layout.Genesis), m.w.h.c.Genesis))
	if len(note) > 0 {
		err = errors.Join(err, durablefs.Replace(fs, path.Join(log, layout.Checkpoint), note))
	}
	return err
}

// writeMemory writes the signer memory through package cosign. Signing the same statement again gives the same bytes.
func (m *simMember) writeMemory(fs vfs.FS) error {
	h, d := m.w.h, m.disk
	if d.memory == nil && d.promises == nil {
		if m.wiped || h.c.Set.ByName(name(m.id)) == nil {
			return durablefs.Replace(fs, path.Join(nodeDir, layout.Rejoin), nil)
		}
		return nil
	}
	o := commit.Sign{Promises: d.promises}
	var keys []crypto.Signer
	for _, v := range h.vkeys[m.id] {
		keys = append(keys, h.keys[v.String()])
		if d.memory != nil && v.ID() == d.memory.Signature.ID {
			o.Statement, o.Key = d.memory.Statement, v
		}
	}
	s, err := cosign.Open(cosign.Config{
		FS: fs, Path: path.Join(nodeDir, layout.Signer), Keys: keys, Name: h.names[m.id], Origin: h.c.Set.Origin,
		Channel: h.c.Channel, Inception: true,
	})
	if err != nil {
		return err
	}
	_, err = s.Sign(o)
	return errors.Join(err, s.Close())
}

// writeIndex writes the records, and the Final record that ledger/node would write.
func (m *simMember) writeIndex(fs vfs.FS, note []byte) error {
	d := m.disk
	db, err := pebble.Open(path.Join(nodeDir, layout.Index), &pebble.Options{
		FS: fs, FormatMajorVersion: pebble.FormatNewest, Logger: silentLogger{}, MemTableSize: 256 << 10,
	})
	if err != nil {
		return err
	}
	b := db.NewBatch()
	for k, v := range d.store.All() {
		if m.w.bug == corruptIndex && k[0] == byte(record.KindChannel) {
			v = append(bytes.Clone(v), 0)
		}
		if err := b.Set([]byte(k), v, nil); err != nil {
			return err
		}
	}
	ch := m.w.h.channel[d.height]
	f := layout.Final{
		Version: layout.FinalVersion, Height: d.height, Size: d.frontier.Size(), Root: d.frontier.Root(), View: ch.View,
		Header: ch.Header, Checkpoint: note,
	}
	return errors.Join(b.Set([]byte(layout.FinalKey), ledger.Encode(f), nil), b.Commit(pebble.Sync), db.Close())
}

// silentLogger discards Pebble's log output. Its Fatalf panics, because it must not return.
type silentLogger struct{}

func (silentLogger) Infof(string, ...any)           {}
func (silentLogger) Errorf(string, ...any)          {}
func (silentLogger) Fatalf(format string, a ...any) { panic(fmt.Sprintf(format, a...)) }
