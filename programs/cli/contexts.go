package cli

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/internal/durable"
)

// maxUserConfig is the size limit of the user's configuration file, in bytes.
const maxUserConfig = 1 << 20

var errNoConfigDir = input.Usage(errors.New("there is no user configuration directory; set HOME or QUORATE_CONFIG"))

// A savedContext is a named set of defaults for --node, --policy, --service and --key-dir. Its paths are absolute.
type savedContext struct {
	Nodes   []string `json:"nodes,omitempty"`
	Policy  string   `json:"policy,omitempty"`
	Service string   `json:"service,omitempty"`
	KeyDir  string   `json:"key_dir,omitempty"`
}

// valueFor returns the context's value for a flag in the syntax of the flag's environment variable, or "".
func (c savedContext) valueFor(flag string) string {
	return map[string]string{
		"node": strings.Join(c.Nodes, ","), "policy": c.Policy, "service": c.Service, "key-dir": c.KeyDir,
	}[flag]
}

// userConfig is the user's configuration file.
type userConfig struct {
	Current  string                  `json:"current,omitempty"` // the context that applies without --context
	Contexts map[string]savedContext `json:"contexts"`

	path string // empty if the user has no configuration directory
}

// configDirKey is the context key of the user's configuration directory. Only [Main] sets it, so a command that runs
// inside a test never reads the developer's own file.
type configDirKey struct{}

// withUserConfigDir lets commands use the user's configuration directory, if there is one.
func withUserConfigDir(ctx context.Context) context.Context {
	dir, err := os.UserConfigDir()
	if err != nil {
		return ctx
	}
	return context.WithValue(ctx, configDirKey{}, dir)
}

// userConfigPath returns the file that QUORATE_CONFIG names, or else quorate/config.json in the user's configuration
// directory. It returns "" if there is neither.
func userConfigPath(ctx context.Context) string {
	path := os.Getenv("QUORATE_CONFIG")
	if dir, ok := ctx.Value(configDirKey{}).(string); ok && path == "" {
		return filepath.Join(dir, "quorate", "config.json")
	}
	return path
}

// readUserConfig reads the user's configuration. A missing file is an empty configuration.
func readUserConfig(ctx context.Context) (*userConfig, error) {
	c := &userConfig{path: userConfigPath(ctx)}
	// A service that runs under sudo or runuser may inherit a home directory that it cannot enter.
	if _, err := os.Stat(c.path); err != nil && os.Getenv("QUORATE_CONFIG") == "" {
		return c, nil
	}
	data, err := input.ReadSmall(c.path, maxUserConfig)
	if errors.Is(err, os.ErrNotExist) {
		return c, nil
	}
	if err != nil {
		return nil, err
	}
	if err := input.StrictJSON(data, c); err != nil {
		return nil, input.Usage(fmt.Errorf("%s is invalid: %w; fix or delete the file", c.path, err))
	}
	return c, nil
}

// write replaces the configuration file atomically. Only its owner can read it, because a node's URL may have a
// password.
func (c *userConfig) write() error {
	if c.path == "" {
		return errNoConfigDir
	}
	data, err := json.MarshalIndent(c, "", "  ")
	if err != nil {
		return err
	}
	if err := durable.MkdirAll(filepath.Dir(c.path), 0o700); err != nil {
		return input.Usage(err)
	}
	path := c.path
	if target, err := filepath.EvalSymlinks(path); err == nil {
		path = target
	}
	if err := durable.WriteFile(path, append(data, '\n'), 0o600); err != nil {
		return input.Usage(err)
	}
	return nil
}

// add adds or replaces a context. It becomes the current context if there is none.
func (c *userConfig) add(name string, saved savedContext) {
	if c.Contexts == nil {
		c.Contexts = map[string]savedContext{}
	}
	c.Contexts[name] = saved
	c.Current = cmp.Or(c.Current, name)
}

// names returns the names of the contexts in alphabetical order.
func (c *userConfig) names() []string { return slices.Sorted(maps.Keys(c.Contexts)) }

// named returns the context with the given name, or a usage error.
func (c *userConfig) named(name string) (savedContext, error) {
	if len(c.Contexts) == 0 {
		return savedContext{}, input.Usage(fmt.Errorf("there is no context %q; create it with quorate context add",
			name))
	}
	return input.Named("context", name, c.Contexts)
}
