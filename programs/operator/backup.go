package operator

import (
	"context"

	"github.com/quorate-pki/quorate/daemon/store/servicedb"
)

// Backup writes a consistent copy of a service's SQLite database to a new file. The service may be running. The copy
// has none of the keys in the service's directory, so its secrets stay encrypted.
func Backup(ctx context.Context, cfg *Config, to string) error {
	return servicedb.Backup(ctx, cfg.databaseSource(), to)
}

// Restore replaces the SQLite database of a stopped service with a backup. It returns the name under which it has kept
// the old database, or "" if there was none.
func Restore(ctx context.Context, cfg *Config, from string) (kept string, _ error) {
	return servicedb.Restore(ctx, cfg.databaseSource(), from, cfg.Audit.name())
}
