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
	"github.com/quorate-pki/quorate/programs/bootstrap"
	"github.com/quorate-pki/quorate/programs/installation"
	"github.com/quorate-pki/quorate/programs/member"
	"github.com/quorate-pki/quorate/programs/recovery"
)

const temporarySuffix = ".tmp"

// A folder knows which files of an installation belong in a backup. Those are the files that the configuration or the
// database names, and all others in the directories of the state and of the node's keys. The rest of the folder belongs
// to its owner, and may have the root's key.
type folder struct {
	cfg      *installation.Config
	config   string   // the absolute path of the configuration file
	whole    []string // the directories that are copied whole
	excluded []string // the paths in them that are not
}

func newFolder(config string, cfg *installation.Config) (*folder, error) {
	config, err := filepath.Abs(config)
	f := &folder{cfg: cfg, config: config, whole: []string{cfg.Path(installation.StateDir)}, excluded: []string{config}}
	if s := cfg.Service; s != nil {
		f.excluded = append(f.excluded, s.NotBackedUp()...)
	}
	if n := cfg.Node; n != nil {
		f.whole = append(f.whole, n.Keys)
		f.excluded = append(f.excluded, n.Data, n.Data+member.BackupSuffix, n.Data+bootstrap.RecoveringSuffix)
	}
	return f, err
}

// within returns the slash-separated name of an absolute path in a directory, and whether the path is below it.
func within(dir, path string) (name string, ok bool) {
	name, err := filepath.Rel(dir, path)
	return filepath.ToSlash(name), err == nil && name != "." && filepath.IsLocal(name)
}

// copiesAllOf reports whether a path is in a directory that is copied whole.
func (f *folder) copiesAllOf(path string) bool {
	path, _ = filepath.Abs(path) // Writing the file reports the failure.
	return slices.ContainsFunc(f.whole, func(dir string) bool {
		_, ok := within(dir, path)
		return ok
	})
}

// A listing is the result of folder.list.
type listing struct {
	inside   []string // sorted slash-separated names within the folder
	outside  []string // sorted paths
	inModule bool
}

// list finds the files for a backup.
func (f *folder) list(ctx context.Context) (l listing, _ error) {
	paths, err := f.named(ctx)
	for _, dir := range f.whole {
		if err == nil {
			paths, err = f.walk(paths, dir)
		}
	}
	if err != nil {
		return l, err
	}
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
		if err != nil || !info.Mode().IsRegular() || slices.Contains(f.excluded, path) {
			continue // Most strings of a configuration name no file.
		}
		l.inModule = l.inModule || keystore.Reference(path) != ""
		if name, ok := within(f.cfg.Dir, path); ok && restorable(name) {
			l.inside = append(l.inside, name)
		} else {
			l.outside = append(l.outside, path)
		}
	}
	if len(l.inside) > maxFiles {
		return l, fmt.Errorf("%s has more than %d files; move those away that are not Quorate's", f.whole[0], maxFiles)
	}
	return l, nil
}

// named returns every string of the configuration as a path or a KMS URI, so that no new setting can be forgotten. It
// adds the files that have fixed names, or whose names are in the database.
func (f *folder) named(ctx context.Context) ([]string, error) {
	var settings any
	data, err := os.ReadFile(f.config)
	if err == nil {
		err = json.Unmarshal(data, &settings)
	}
	if err != nil {
		return nil, err
	}
	names := appendStrings([]string{installation.RootName}, settings)
	if s := f.cfg.Service; s != nil {
		more, err := s.UnnamedFiles(ctx)
		if err != nil {
			return nil, err
		}
		names = append(names, more...)
	}
	for i, name := range names {
		if !keystore.IsURI(name) {
			names[i] = filepath.Clean(f.cfg.Path(name))
		}
	}
	return names, nil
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
func (f *folder) walk(paths []string, dir string) ([]string, error) {
	entries, err := os.ReadDir(dir)
	if os.IsNotExist(err) {
		return paths, nil
	}
	for _, e := range entries {
		path := filepath.Join(dir, e.Name())
		switch {
		case err != nil:
		case slices.Contains(f.excluded, path), e.Name() == "lost+found",
			strings.Contains(e.Name(), recovery.AsideMark), strings.Contains(e.Name(), temporarySuffix):
		case e.IsDir():
			paths, err = f.walk(paths, path)
		default:
			paths = append(paths, path)
		}
	}
	return paths, err
}
