package cli

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/daemon/admin"
	"github.com/quorate-pki/quorate/internal/durable"
)

// maxContextName is the length of the longest name of a context.
const maxContextName = 32

// A FolderContext is the context of a folder that a command has just created.
type FolderContext struct {
	Name    string // the preferred name
	Nodes   []string
	Policy  string // the path of the trust policy
	Service string // the path of the admin file; it may be empty
	KeyDir  string // the directory of the keys that people hold, which the context does not copy; it may be empty
}

// SaveContext saves a context with its own copies of the files, so that it keeps working when the folder moves or gets
// another owner. It never changes an earlier context: if the name is taken it appends a number, and the new context
// becomes the current one only if there is none, or if its owner is starting over. It returns the name, and that of the
// current context. If it fails, it leaves nothing behind.
func SaveContext(ctx context.Context, f FolderContext) (name, current string, err error) {
	c, err := readUserConfig(ctx)
	if err != nil {
		return "", "", err
	}
	saved := savedContext{Nodes: f.Nodes}
	if f.KeyDir != "" {
		if saved.KeyDir, err = filepath.Abs(f.KeyDir); err != nil {
			return "", "", err
		}
	}
	name, dir, err := c.reserve(f.Name)
	if err != nil {
		return "", "", err
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, os.RemoveAll(dir))
		}
	}()

	saved.Policy, err = copyInto(dir, f.Policy)
	if err != nil {
		return "", "", err
	}
	if f.Service != "" {
		saved.Service, err = copyInto(dir, f.Service)
		if err != nil {
			return "", "", err
		}
	}
	if c.startsOver(f) {
		c.Current = name
	}
	c.add(name, saved)
	if err := c.write(); err != nil {
		return "", "", err
	}
	return name, c.Current, nil
}

// RedirectContexts gives other nodes and another trust policy to the saved contexts whose policy covers the log with
// the given origin. It returns the name of one of them, or "" if there is none.
func RedirectContexts(ctx context.Context, origin string, nodes []string, policy string) (last string, _ error) {
	c, err := readUserConfig(ctx)
	if err != nil {
		return "", err
	}
	for _, name := range c.names() {
		saved := c.Contexts[name]
		if old, err := input.ParsePolicyFile(saved.Policy); err != nil || !old.Covers(origin) {
			continue
		}
		// The old policy may be the user's own file, so the new one gets a new path.
		dir, err := filepath.Abs(filepath.Join(filepath.Dir(c.path), "contexts", name, "united"))
		if err != nil {
			return "", err
		}
		if err := durable.MkdirAll(dir, 0o700); err != nil {
			return "", err
		}
		if saved.Policy, err = copyInto(dir, policy); err != nil {
			return "", err
		}
		saved.Nodes = nodes
		c.Contexts[name] = saved
		last = name
	}
	if last == "" {
		return "", nil
	}
	return last, c.write()
}

// SetAdminFile gives a saved context that has no admin file a new one, and returns its path.
func SetAdminFile(ctx context.Context, name string, file admin.File) (string, error) {
	c, err := readUserConfig(ctx)
	if err != nil {
		return "", err
	}
	saved, err := c.named(name)
	if err != nil {
		return "", err
	}
	saved.Service, err = filepath.Abs(filepath.Join(filepath.Dir(c.path), "contexts", name, "admin.json"))
	if err != nil {
		return "", err
	}
	if err := durable.MkdirAll(filepath.Dir(saved.Service), 0o700); err != nil {
		return "", err
	}
	if err := file.Write(saved.Service); err != nil {
		return "", err
	}
	c.Contexts[name] = saved
	return saved.Service, c.write()
}

// startsOver reports whether a new folder takes the place of the current context's: it has the same name, apart from an
// appended number, and the same nodes. The old context stays, because it may have the only admin file of a folder that
// is merely stopped.
func (c *userConfig) startsOver(f FolderContext) bool {
	sameName := c.Current == f.Name || strings.TrimRight(c.Current, "0123456789") == f.Name+"-"
	return sameName && slices.Equal(c.Contexts[c.Current].Nodes, f.Nodes)
}

// reserve returns a name that no context has, and creates the directory for that context's files.
func (c *userConfig) reserve(preferred string) (name, dir string, _ error) {
	if c.path == "" {
		return "", "", errNoConfigDir
	}
	parent, err := filepath.Abs(filepath.Join(filepath.Dir(c.path), "contexts"))
	if err != nil {
		return "", "", err
	}
	if err := durable.MkdirAll(parent, 0o700); err != nil {
		return "", "", err
	}
	name = preferred
	for n := 2; ; n++ {
		if _, taken := c.Contexts[name]; !taken {
			dir = filepath.Join(parent, name)
			if err := os.Mkdir(dir, 0o700); !errors.Is(err, fs.ErrExist) {
				return name, dir, err
			}
		}
		suffix := fmt.Sprint("-", n)
		name = preferred[:min(len(preferred), maxContextName-len(suffix))] + suffix
	}
}

// copyInto copies a small file into a directory, and returns the path of the copy. Only its owner can read the copy.
func copyInto(dir, file string) (string, error) {
	data, err := os.ReadFile(file)
	if err != nil {
		return "", err
	}
	path := filepath.Join(dir, filepath.Base(file))
	return path, durable.WriteFile(path, data, 0o600)
}

// removeOwnFiles deletes the copies that SaveContext made for a context that is gone, unless another one uses them.
func (c *userConfig) removeOwnFiles(name string) error {
	dir, err := filepath.Abs(filepath.Join(filepath.Dir(c.path), "contexts", name))
	if err != nil {
		return err
	}
	if !filepath.IsLocal(name) {
		return nil
	}
	for _, other := range c.Contexts {
		if filepath.Dir(other.Policy) == dir || filepath.Dir(other.Service) == dir {
			return nil
		}
	}
	if err := durable.RefuseRoot(dir); err != nil {
		return err
	}
	return os.RemoveAll(dir)
}

// SavedContexts returns all saved contexts, with the current one first.
func SavedContexts(ctx context.Context) (all []FolderContext, _ error) {
	c, err := readUserConfig(ctx)
	if err != nil {
		return nil, err
	}
	for _, name := range c.names() {
		saved := c.Contexts[name]
		all = append(all, FolderContext{Name: name, Nodes: saved.Nodes, Policy: saved.Policy, Service: saved.Service})
		if name == c.Current {
			last := len(all) - 1
			all[0], all[last] = all[last], all[0]
		}
	}
	return all, nil
}

// SavedNodes returns the URLs of the nodes of all saved contexts.
func SavedNodes(ctx context.Context) (urls []string, _ error) {
	contexts, err := SavedContexts(ctx)
	if err != nil {
		return nil, err
	}
	for _, c := range contexts {
		urls = append(urls, c.Nodes...)
	}
	return urls, nil
}
