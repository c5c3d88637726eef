package backup

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/quorate-pki/quorate/ca/keystore"
	"github.com/quorate-pki/quorate/daemon"
	"github.com/quorate-pki/quorate/programs/installation"
	"github.com/quorate-pki/quorate/programs/installation/bootstrap"
	"github.com/quorate-pki/quorate/programs/installation/disk"
	"github.com/quorate-pki/quorate/programs/installation/recovery"
	"github.com/quorate-pki/quorate/programs/member"
)

const temporarySuffix = ".tmp"

// A folder knows which files of an installation belong in a backup. Those are the files that the configuration or the
// database names, the node's keys, and all others in the directory of the state. The rest of the folder belongs to its
// owner, and may have the root's key.
type folder struct {
	cfg      *installation.File
	settings any      // the same file, as plain JSON
	config   string   // its absolute path
	state    string   // the directory that is copied whole
	data     []string // the paths of the daemon's data, which are not copied as files
}

// readFolder returns the folder of a configuration file.
func readFolder(config string) (*folder, error) {
	data, err := os.ReadFile(config)
	if err != nil {
		return nil, err
	}
	return newFolder(config, data)
}

// newFolder returns the folder that a configuration file would have with the given content. It opens no file.
func newFolder(config string, data []byte) (*folder, error) {
	config, err := filepath.Abs(config)
	if err != nil {
		return nil, err
	}
	cfg := new(installation.File)
	if err := daemon.ParseConfig(data, filepath.Dir(config), cfg); err != nil {
		return nil, err
	}
	f := &folder{cfg: cfg, config: config, state: cfg.Path(installation.StateDir)}
	if cfg.HasService() {
		f.data = cfg.NotBackedUp()
	}
	if n := cfg.Node; n != nil {
		data := f.path(n.Data)
		f.data = append(f.data, data, data+member.BackupSuffix, data+bootstrap.RecoveringSuffix)
	}
	if err := json.Unmarshal(data, &f.settings); err != nil {
		return nil, err
	}
	return f, nil
}

// path resolves a name in the configuration.
func (f *folder) path(name string) string {
	if keystore.IsURI(name) {
		return name
	}
	return filepath.Clean(f.cfg.Path(name))
}

// excludes reports whether a path is, or is below, one that no backup has.
func (f *folder) excludes(path string) bool {
	own := []string{f.config, f.config + member.RestoringSuffix}
	return slices.ContainsFunc(append(own, f.data...), func(dir string) bool {
		_, below := within(dir, path)
		return below || strings.EqualFold(dir, path)
	})
}

// within returns the slash-separated name of an absolute path in a directory, and whether the path is below it.
func within(dir, path string) (name string, ok bool) {
	name, err := filepath.Rel(dir, path)
	return filepath.ToSlash(name), err == nil && name != "." && filepath.IsLocal(name)
}

// copiesAllOf reports whether a path is in the directory that is copied whole.
func (f *folder) copiesAllOf(path string) bool {
	dir := filepath.Dir(path)
	return liesIn(dir, f.state) || liesIn(dir, f.cfg.Path(installation.NodeDir))
}

// liesIn reports whether an existing path is a directory or is below it, also by way of a link or a bind mount.
func liesIn(path, dir string) bool {
	want, err := os.Stat(dir)
	if err != nil {
		return false
	}
	path, _ = filepath.Abs(path) // Whatever uses the path reports these failures.
	path, _ = filepath.EvalSymlinks(path)
	for {
		if info, err := os.Stat(path); err == nil && os.SameFile(info, want) {
			return true
		}
		if filepath.Dir(path) == path {
			return false
		}
		path = filepath.Dir(path)
	}
}

// A listing is the result of folder.list.
type listing struct {
	inside   []string // sorted slash-separated names within the folder
	outside  []string // sorted paths
	inModule bool
}

// named returns the paths and KMS URIs that the configuration and the database name, and the files with fixed names.
// Every string of the configuration counts as a file's name, so no new setting can be forgotten. If the database cannot
// be read, named returns the others with the error.
func (f *folder) named(ctx context.Context) (names []string, err error) {
	if f.cfg.HasService() {
		names, err = f.cfg.UnnamedFiles(ctx)
	}
	names = appendStrings(append(names, installation.RootName), f.settings)
	if n := f.cfg.Node; n != nil {
		names = append(append(names, n.KeyFiles()...), n.Genesis, filepath.Clean(n.Data)+member.SetSuffix)
	}
	for i, name := range names {
		names[i] = f.path(name)
	}
	return names, err
}

// list finds the files for a backup.
func (f *folder) list(ctx context.Context) (l listing, _ error) {
	paths, err := f.named(ctx)
	if err != nil {
		return l, err
	}
	walked, err := f.walk(nil, f.state)
	if err != nil {
		return l, err
	}
	paths = append(paths, walked...)
	slices.Sort(paths)
	for _, path := range slices.Compact(paths) {
		if keystore.IsURI(path) {
			l.inModule = true
			continue
		}
		info, err := os.Stat(path)
		if os.IsPermission(err) {
			return l, err
		}
		if err != nil {
			continue // Most strings of a configuration name no file.
		}
		if info.IsDir() && slices.Contains(walked, path) {
			l.outside = append(l.outside, path)
		}
		if !info.Mode().IsRegular() || f.excludes(path) {
			continue
		}
		l.inModule = l.inModule || keystore.Reference(path) != ""
		if name, ok := within(f.cfg.Dir, path); ok && restorable(name) && !hasProgram(path) && !f.isOffline(path) {
			l.inside = append(l.inside, name)
		} else {
			l.outside = append(l.outside, path)
		}
	}
	if len(l.inside) > maxFiles {
		return l, fmt.Errorf("%s has more than %d files; move those away that are not Quorate's", f.state, maxFiles)
	}
	return l, nil
}

// appendStrings appends all strings in a decoded JSON value.
func appendStrings(all []string, value any) []string {
	switch value := value.(type) {
	case string:
		return append(all, value)
	case []any:
		for _, item := range value {
			all = appendStrings(all, item)
		}
	case map[string]any:
		for _, item := range value {
			all = appendStrings(all, item)
		}
	}
	return all
}

// walk appends the paths below a directory, which need not exist. It leaves out what an earlier restore has kept aside.
// Of the links to directories, it follows only those of the layout, because another may lead anywhere.
func (f *folder) walk(paths []string, dir string) ([]string, error) {
	entries, err := os.ReadDir(dir)
	if os.IsNotExist(err) {
		return paths, nil
	}
	if err != nil {
		return nil, err
	}
	node := f.cfg.Path(installation.NodeDir)
	for _, e := range entries {
		path := filepath.Join(dir, e.Name())
		switch {
		case f.excludes(path), e.Name() == disk.LostAndFound, f.isOffline(path):
		case strings.Contains(e.Name(), recovery.AsideMark), strings.Contains(e.Name(), temporarySuffix):
		case e.IsDir() && path != node && liesIn(path, node) && liesIn(node, path): // The link leads here.
		case e.IsDir(), path == node, path == f.cfg.Path(installation.NodeKeysDir):
			paths, err = f.walk(paths, path)
			if err != nil {
				return nil, err
			}
		default:
			paths = append(paths, path)
		}
	}
	return paths, nil
}

// isOffline reports whether a path is another name for something among the offline keys. That directory may be a whole
// disk, on which the state lies too.
func (f *folder) isOffline(path string) bool {
	offline := f.cfg.Path(installation.OfflineDir)
	if !liesIn(path, offline) {
		return false
	}
	for _, dir := range []string{f.cfg.Dir, f.state, f.cfg.Path(installation.NodeDir)} {
		if liesIn(path, dir) && liesIn(dir, offline) {
			return false
		}
	}
	return true
}
