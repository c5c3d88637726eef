package reason

// Failures of an operator's audit trail, backups and restores. They are never on the log.
const (
	TrailBroken       Code = 1620
	DatabaseRestored  Code = 1621
	RestoreNotPending Code = 1622
	BackupUnusable    Code = 1623
	DatabaseInUse     Code = 1624
)

var trail = []Reason{
	{TrailBroken, "audit-trail-broken", "Records of the audit trail were changed or removed."},
	{DatabaseRestored, "database-restored", "The service's database is older than the ledger says. An admin must accept the restore."},
	{RestoreNotPending, "restore-not-pending", "The service is not waiting for the acceptance of this restore."},
	{BackupUnusable, "backup-unusable", "The backup cannot be made or restored."},
	{DatabaseInUse, "database-in-use", "A running service uses the database. Stop it first."},
}
