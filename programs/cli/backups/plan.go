package backups

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate-pki/quorate/client/input"
	"github.com/quorate-pki/quorate/programs/cli"
	"github.com/quorate-pki/quorate/programs/installation/backup"
)

// maxUndone is how many undone revocations the text lists.
const maxUndone = 50

// soleTerms are what only the owner of a sole member can know. A peer that does not answer proves none of them.
const soleTerms = "no other member has joined, the node's keys have not changed since the backup, the organisation has not united with another ledger, and the old machine is off for good"

// confirm prints a plan, and returns an error unless the user agrees. sole is the value of --sole-member.
func confirm(cmd *cobra.Command, p *backup.Plan, sole bool) error {
	cli.PrintLines(cmd.ErrOrStderr(), slices.Concat(aboutFolder(p), aboutLog(p), aboutDatabase(p)))
	switch {
	case p.Step != backup.NewLog || sole:
		return cli.Confirm(cmd, "No other copy of this installation may ever run again.")
	case cli.WillAsk(cmd):
		return cli.Confirm(cmd, "A new log could fork the ledger. Go on only if you know that %s.", soleTerms)
	}
	return input.Usage(errors.New("nothing was restored, because a new log could fork the ledger; pass --sole-member if you know that " + soleTerms + ", or pass --peer if a member has joined"))
}

func timestamp(t time.Time) string { return t.UTC().Format(time.RFC3339) }

func aboutFolder(p *backup.Plan) []string {
	switch when := timestamp(p.BackupTime); {
	case p.BackupTime.IsZero():
		return nil
	case p.NewFolder:
		return []string{"The configuration and the keys come from the backup of " + when + "."}
	default:
		return []string{fmt.Sprintf("The folder keeps its configuration and its keys. It gets %s from the backup of %s.", cli.Count(p.Files, "missing file"), when)}
	}
}

func aboutLog(p *backup.Plan) (lines []string) {
	switch {
	case p.Step == "":
		return nil
	case p.Step == backup.Keep:
		return []string{"The node keeps its data. It fetches newer log entries from other nodes, so none is lost."}
	case p.OneOfTwo:
		return []string{"The node gets new data. One of two members cannot recover from the other, because they cannot elect a leader. So both must then sign a plan, and no log entry is lost."}
	case p.Step == backup.Fetch:
		return []string{"The node gets new data. It fetches the log entries that it lacks from other nodes, so none is lost.", "That needs the node's current keys. If you have rotated them since the backup, the node will wait for ever; see docs/guides/backups.md."}
	case p.Log == backup.FromFolder:
		lines = []string{"The only member keeps the folder's log, with its certificates and revocations, up to " +
			timestamp(p.LogTime) + ". It continues in a new log."}
	default:
		lines = []string{
			"LOST: all log entries after " + timestamp(p.LogTime) + ". Certificates from that time have no valid status, and revocations from that time are undone. Repeat those revocations first.",
			"A gateway or other program that has read lost entries goes stale. Stop it, delete the directory with its copy of the log, and start it again.",
		}
		if p.Database == backup.FromFolder || p.Database == backup.InPostgres {
			lines = append(lines, "The service repeats the publications and revocations that its database has.")
		}
	}
	if p.Doubt != "" {
		lines = append(lines, "WARNING: "+p.Doubt+".")
	}
	return lines
}

func aboutDatabase(p *backup.Plan) (lines []string) {
	switch p.Database {
	case backup.FromFolder:
		return []string{"The folder keeps its database, which has all that the backup has. To go back, pass --replace."}
	case backup.InPostgres:
		lines = append(lines, "The database is in PostgreSQL, so it is not in the backup.")
	case backup.FromBackup:
		lines = append(lines, "LOST: all changes to the database after "+timestamp(p.BackupTime)+". Enrolment credentials, ACME accounts and subscribers that you ended since then work again. End them once more.")
	}
	for i, record := range p.Undone {
		if i == 0 {
			lines = append(lines, "The old database has these actions, which the backup lacks:")
		}
		if i == maxUndone {
			lines = append(lines, fmt.Sprintf("  and %d more", len(p.Undone)-i))
			break
		}
		lines = append(lines, "  "+strings.Join([]string{timestamp(record.Time), record.Action, record.Target}, " "))
	}
	switch {
	case p.EndAccess:
		lines = append(lines, "All logins and offline credentials end, and all admins are removed but "+
			restoredAdmin+", who gets a new token.")
	case p.Database == backup.FromBackup:
		lines = append(lines, "If the service reports database-restored, follow docs/guides/backups.md.")
	}
	return lines
}
