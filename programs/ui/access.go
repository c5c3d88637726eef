package ui

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/quorate-pki/quorate/ca"
	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/console/view"
	"github.com/quorate-pki/quorate/daemon/admin"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/record"
	"github.com/quorate-pki/quorate/programs/operator/accounts"
	"github.com/quorate-pki/quorate/reason"
)

const (
	accessLifetime = 10 * time.Second // after which the roles are asked for again, and the keys are looked for again
	accessTimeout  = 10 * time.Second
	maxKeyDepth    = 2    // levels of directories in which keys are found
	maxKeyFiles    = 1000 // files that are looked at
)

// Access is what the admin can reach and do. It must not be modified. It decides only what the pages show. The service
// and the ledger enforce the rights.
type Access struct {
	Service *admin.Client  // nil without an admin file
	Ledger  *client.Client // nil without nodes
	Admin   admin.Admin    // zero if the service has never answered, or refuses the admin file
	KeyDir  string
	Keys    []Key // the registered keys in KeyDir
}

// A Key is a key file whose key is registered on the ledger.
type Key struct {
	Path         string
	ID           ledger.Hash
	Organisation client.Organisation // its owner
	record.RegisteredKey
}

// Label names the key for a person, by its organisation and its file.
func (k Key) Label() string { return view.Clean(k.Organisation.Name + " · " + filepath.Base(k.Path)) }

// Has reports whether the admin has a role at the service.
func (a *Access) Has(role admin.Role) bool { return a.Admin.Name != "" && a.Admin.Has(role) }

// KeysWith returns the keys that have one of the roles, such as record.KeyRoleAdmin.
func (a *Access) KeysWith(roles ...uint64) []Key {
	return slices.DeleteFunc(slices.Clone(a.Keys), func(k Key) bool { return !slices.Contains(roles, k.Role) })
}

// An accessCache has the last Access. Its zero value has none.
type accessCache struct {
	mu   sync.Mutex
	last Access
	at   time.Time
}

// forget makes the next request read the access again, because a command may have changed it.
func (c *accessCache) forget() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.at = time.Time{}
}

// currentAccess keeps what it knew of a service or a ledger that does not answer, so that their pages stay and say so.
func (s *Server) currentAccess() *Access {
	c := &s.access
	cfg := &s.cfg
	c.mu.Lock()
	defer c.mu.Unlock()
	if cfg.Now().Sub(c.at) < accessLifetime {
		return new(c.last)
	}
	ctx, cancel := context.WithTimeout(s.ctx, accessTimeout)
	defer cancel()
	a := &c.last
	a.Service = reopened(cmp.Or(a.Service, cfg.Service))
	a.Ledger = cfg.Ledger
	a.KeyDir = cfg.KeyDir
	var asking sync.WaitGroup
	if a.Service != nil {
		asking.Go(func() {
			caller, err := admin.Post[admin.Admin](ctx, a.Service, accounts.Path+"show", nil)
			if code, _ := reason.CodeOf(err); err == nil || code == reason.AdminTokenRefused {
				a.Admin = caller
			}
		})
	}
	if a.Ledger != nil && a.KeyDir != "" {
		if keys, err := registeredKeys(ctx, a.Ledger, findKeys(a.KeyDir)); err == nil {
			a.Keys = keys
		}
	}
	asking.Wait()
	c.at = cfg.Now()
	return new(c.last)
}

// reopened returns a new client if the admin file has changed, as it does when the admin rotates their token.
func reopened(service *admin.Client) *admin.Client {
	if service != nil {
		if fresh, err := admin.Open(service.Path()); err == nil && fresh.File() != service.File() {
			return fresh
		}
	}
	return service
}

// findKeys returns the key files in a directory and in those just below it, with only Path and ID. The directory may
// be absent, as it is while the keys are in a safe.
func findKeys(dir string) (keys []Key) {
	seen := 0
	_ = fs.WalkDir(os.DirFS(dir), ".", func(name string, entry fs.DirEntry, err error) error {
		seen++
		switch {
		case seen > maxKeyFiles:
			return fs.SkipAll
		case err != nil:
		case entry.IsDir() && strings.Count(name, "/")+1 >= maxKeyDepth:
			return fs.SkipDir
		case strings.HasSuffix(name, ".key"):
			path := filepath.Join(dir, filepath.FromSlash(name))
			if spki, err := publicHalf(path); err == nil {
				keys = append(keys, Key{Path: path, ID: ledger.Sum(spki)})
			}
		}
		return nil
	})
	return keys
}

// publicHalf returns the SubjectPublicKeyInfo of NAME.key from NAME.pub, so that the private key stays unread. Only
// the trial keys of "quorate up" have no such file. It knows those by their names.
func publicHalf(path string) ([]byte, error) {
	spki, err := input.ReadPublic(strings.TrimSuffix(path, ".key") + ".pub")
	trial := slices.ContainsFunc([]string{"governance", "admin-", "line"}, func(prefix string) bool {
		return strings.HasPrefix(filepath.Base(path), prefix)
	})
	if !errors.Is(err, fs.ErrNotExist) || !trial {
		return spki, err
	}
	data, err := input.ReadSmall(path, 64<<10)
	if err != nil {
		return nil, err
	}
	return ca.CanonicalKeyFile(data)
}

// registeredKeys returns those of the keys that the ledger knows, with their records.
func registeredKeys(ctx context.Context, c *client.Client, found []Key) (keys []Key, _ error) {
	ctx = client.WithAnnounced(ctx) // The records only select the pages, and the ledger checks each signer.
	get := record.GetterOf(ctx, c)
	for _, k := range found {
		known, err := get.Into(record.KindRegistry, k.ID[:], &k.RegisteredKey)
		if err != nil {
			return nil, err
		}
		if !known {
			continue
		}
		k.Organisation.ID = k.Owner
		known, err = get.Into(record.KindOrg, k.Owner[:], &k.Organisation.Org)
		if err != nil {
			return nil, err
		}
		if known && k.Role != record.KeyRoleRetired && k.Role != record.KeyRoleCA {
			keys = append(keys, k)
		}
	}
	return keys, nil
}
