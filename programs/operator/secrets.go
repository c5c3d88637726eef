package operator

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/quorate-pki/quorate/daemon/admin"
	"github.com/quorate-pki/quorate/daemon/audittrail"
	"github.com/quorate-pki/quorate/daemon/store/secrets"
	"github.com/quorate-pki/quorate/daemon/store/servicedb"
	"github.com/quorate-pki/quorate/programs/operator/accounts"
	"github.com/quorate-pki/quorate/reason"
)

// SecretsPath starts the admin routes list, rotate and rotate-signing-keys.
const SecretsPath = "/admin/secrets/"

// SecretKeys are the keys that encrypt the secrets in the database.
type SecretKeys struct {
	Keys []secrets.KeyUse `json:"keys"`
}

// ReplacedKeys names the components whose signing keys were replaced.
type ReplacedKeys struct {
	Components []string `json:"components"`
}

func (s *Service) mountSecrets() {
	env := &s.Env
	env.ReplaceKeys = map[string]func(context.Context) error{}
	list := func(ctx context.Context, _ struct{}) (out SecretKeys, err error) {
		out.Keys, err = env.Secrets.Keys(ctx)
		return out, err
	}
	admin.Add(env.Admin, admin.Route{
		Pattern: "POST " + SecretsPath + "list",
		Role:    admin.RoleAdmins,
		Action:  "secret.list",
		Summary: "List the keys that encrypt the secrets in the database.",
	}, list)
	admin.Add(env.Admin, admin.Route{
		Pattern: "POST " + SecretsPath + "rotate",
		Role:    admin.RoleAdmins,
		Action:  "secret.rotate",
		Summary: "Encrypt all secrets under the last key of the key file.",
	}, func(ctx context.Context, in struct{}) (SecretKeys, error) {
		if err := env.Secrets.Rotate(ctx); err != nil {
			return SecretKeys{}, err
		}
		return list(ctx, in)
	})
	admin.Add(env.Admin, admin.Route{
		Pattern: "POST " + SecretsPath + "rotate-signing-keys",
		Role:    admin.RoleAdmins,
		Revokes: true,
		Action:  "secret.rotate-signing-keys",
		Summary: "Replace all signing keys in the database, and withdraw the old ones.",
	}, s.replaceKeys)
}

// replaceKeys goes on after a failure, so that an unreachable ledger keeps no leaked key in use.
func (s *Service) replaceKeys(ctx context.Context, _ struct{}) (ReplacedKeys, error) {
	names := slices.Sorted(maps.Keys(s.Env.ReplaceKeys))
	var failed []string
	for _, name := range names {
		if err := s.Env.ReplaceKeys[name](context.WithoutCancel(ctx)); err != nil {
			s.Log.Error("cannot replace the signing keys", "component", name, "error", err)
			failed = append(failed, name)
		}
	}
	if failed != nil {
		return ReplacedKeys{}, reason.New(reason.ServiceFailed,
			"the old keys of %s may still be valid; see the service's log and try again",
			strings.Join(failed, ", "))
	}
	return ReplacedKeys{names}, nil
}

// AddSecretKey appends a new key to this instance's key file. Nothing uses the key until the secrets are rotated.
func AddSecretKey(ctx context.Context, cfg *Config) (id string, err error) {
	err = locally(ctx, cfg, time.Now, &audittrail.Event{Action: "secret.add"}, func(c accounts.Config) error {
		id, err = c.Secrets.AddKey()
		return err
	})
	return id, err
}

// RemoveSecretKeys moves the keys that are older than the current one out of this instance's key file.
func RemoveSecretKeys(ctx context.Context, cfg *Config) (ids []string, err error) {
	err = locally(ctx, cfg, time.Now, &audittrail.Event{Action: "secret.remove"}, func(c accounts.Config) error {
		ids, err = c.Secrets.RemoveOldKeys(ctx)
		return err
	})
	return ids, err
}

// checkDatabase checks that this build and the key file fit the database. It changes nothing.
func (c *Config) checkDatabase() error {
	cfg := secrets.Config{File: c.Path(c.SecretKey)}
	if _, err := os.Stat(c.databaseSource()); strings.Contains(c.Database, "://") || !errors.Is(err, fs.ErrNotExist) {
		if cfg.DB, err = servicedb.Connect(c.databaseSource()); err != nil {
			return err
		}
		defer cfg.DB.Close()
	}
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	if cfg.DB != nil {
		if err := servicedb.CheckVersion(ctx, cfg.DB); err != nil {
			return fmt.Errorf("database: %w", err)
		}
	}
	if err := secrets.Verify(ctx, cfg); err != nil {
		return fmt.Errorf("secret_key: %w", err)
	}
	return nil
}
