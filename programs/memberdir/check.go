// Package memberdir creates and checks the directories of members: their configurations and their nodes' data.
// It builds on programs/installation/bootstrap, and also knows the layouts of programs/member and programs/devnet.
package memberdir

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quorate-pki/quorate/ledger/fsck"
	"github.com/quorate-pki/quorate/ledger/layout"
	"github.com/quorate-pki/quorate/policies"
	"github.com/quorate-pki/quorate/programs/installation/bootstrap"
	"github.com/quorate-pki/quorate/programs/member"
)

// DirectoryCheck checks the directory of a development consortium or the data of one member, and collects the results.
type DirectoryCheck struct {
	Dir      string
	Findings []fsck.Finding
	Nodes    []string
	Sums     []fsck.Summary
}

func (f *DirectoryCheck) differs(path, format string, args ...any) {
	f.Findings = append(f.Findings, fsck.Finding{Path: path, What: fmt.Sprintf(format, args...)})
}

func (f *DirectoryCheck) note(path, what string) {
	f.Findings = append(f.Findings, fsck.Finding{Path: path, What: what, Note: true})
}

// Check checks f.Dir and records the differences in f.Findings. It returns an error only if it cannot run the check.
func (f *DirectoryCheck) Check() error {
	nodes, err := os.ReadDir(filepath.Join(f.Dir, "nodes"))
	if err != nil {
		return fmt.Errorf("%s is not a directory that `quorate up` created: %w", f.Dir, err)
	}
	for _, n := range nodes {
		if strings.HasSuffix(n.Name(), member.BackupSuffix) || strings.HasSuffix(n.Name(), member.SetSuffix) {
			continue
		}
		if !n.IsDir() {
			f.differs("nodes/"+n.Name(), "is not a node's directory")
			continue
		}
		if err := f.node(n.Name()); err != nil {
			return err
		}
	}
	f.checkSharedFiles()
	return nil
}

// checkSharedFiles checks the files outside the nodes' directories.
func (f *DirectoryCheck) checkSharedFiles() {
	f.compareNodes()
	g, err := f.genesis()
	if err != nil {
		f.note(bootstrap.GenesisName, "is invalid, so the keys, policy and responder certificates were not checked")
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
	f.unexpectedFiles()
}

// compareNodes checks that the nodes of a channel have the same genesis block, and the same root if their logs have
// equal size.
func (f *DirectoryCheck) compareNodes() {
	const prefix = "nodes/"
	var genesis []byte
	roots := map[uint64]string{}
	for i, s := range f.Sums {
		path := prefix + f.Nodes[i]
		switch {
		case s.Genesis == nil:
			continue // already reported
		case genesis == nil:
			genesis = s.Genesis
		case !bytes.Equal(genesis, s.Genesis):
			f.differs(path, "belongs to another consortium than %s: its genesis block differs", prefix+f.Nodes[0])
			continue
		}
		root := fmt.Sprintf("%x", s.Root)
		if other, ok := roots[s.Size]; ok && other != root {
			f.differs(path, "has a different root at size %d than another node", s.Size)
		}
		roots[s.Size] = root
	}
}

// node checks one node's directory.
func (f *DirectoryCheck) node(name string) error {
	return f.data(name, filepath.Join(f.Dir, "nodes", name), "nodes/"+name+"/")
}

// data checks a node's data directory, and prefixes the paths in its findings.
func (f *DirectoryCheck) data(name, dir, prefix string) error {
	findings, sum, err := fsck.Check(fsck.Config{FS: vfs.Default, Dir: dir, Engines: policies.NewEngines(),
		Member: name})
	if err != nil {
		return err
	}
	for _, x := range findings {
		if strings.HasPrefix(x.Path, member.ConsoleDir+"/") {
			continue // The console checks its index itself, and rebuilds it from the log.
		}
		x.Path = prefix + x.Path
		f.Findings = append(f.Findings, x)
	}
	f.Nodes, f.Sums = append(f.Nodes, name), append(f.Sums, sum)
	return nil
}

// CheckMember checks the data of the member that a configuration file describes.
func (f *DirectoryCheck) CheckMember(config string) error {
	c, err := member.ReadConfig(config)
	if err != nil {
		return err
	}
	if err := f.data(c.Member, c.Data, ""); err != nil {
		return err
	}
	f.Nodes[0] = c.Name()
	if g := f.Sums[0].Genesis; g != nil && !bytes.Equal(g, c.GenesisBlock) {
		f.differs(layout.Genesis, "differs from the genesis block in the configuration")
	}
	return nil
}
