package servicedb_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/daemon/store/servicedb"
	"github.com/quorate-pki/quorate/daemon/store/storetest"
	"github.com/quorate-pki/quorate/internal/testkit"
	"github.com/quorate-pki/quorate/internal/testtier"
)

func TestCorrectDates(t *testing.T) { checkCorrectDates(t, storetest.SQLiteFile(t)) }

func TestCorrectDatesInPostgres(t *testing.T) {
	testtier.Slow(t)
	checkCorrectDates(t, storetest.Postgres(t))
}

func checkCorrectDates(t *testing.T, source string) {
	const day = 24 * time.Hour
	db := testkit.Must(servicedb.Open(t.Context(), source))
	defer db.Close()
	now := time.Date(2030, 1, 1, 12, 0, 0, 0, time.UTC)
	wrong := now.Add(200 * day)

	const request = "id, state, created, requester, template, names, device, device_key, confirm_within, "
	// Each row is dated as far ahead of its writer's clock as the service ever dates it.
	rows := []struct {
		table, column  string
		ahead          time.Duration
		others, values string
	}{
		{"enroll_requests", "retry_at", time.Minute, request + "refusal", "'a', '', 0, '', '', '', '', '', 0, 0"},
		{"enroll_requests", "retry_at", 10 * time.Minute, request + "log_index, revoke_for", "'b', '', 0, '', '', '', '', '', 0, 1, 1"},
		{"enroll_compromised_keys", "sweep_at", time.Minute, "key_id, device, created", "'', '', 0"},
		{"foreign_crls", "fetch_at", time.Hour, "ca, url", "'', ''"},
		{"foreign_devices", "check_at", 15 * time.Minute,
			"id, ca, serial, alias, key_id, certificate, anchor, link1, link2, link3, link4",
			"'', '', '', '', '', '', '', '', '', '', ''"},
		{"webhook_events", "next_at", 10 * time.Minute,
			"id, lane, sender, type, body, held, created_at, expires", "'', '', '', '', '', 0, 0, 0"},
		{"oidc_logouts", "next_at", 10 * time.Minute, "id, recipient, data, purge_at", "'', '', '', 0"},
		{"match_membership", "built_at", 0, "id, client_key", "1, ''"},
		{"match_keys", "epoch", 0, "membership, seed", "1, ''"},
		{"app_proofs", "due_at", day, "id, name, operator, problem, checked_at",
			fmt.Sprint("'', '', '', '', ", wrong.UnixMilli())},
		{"oidc_keys", "active_from", day, "generation, jwks", "1, ''"},
		{"credential_keys", "active_from", 7 * day, "generation, private_key", "1, ''"},
		{"oidc_sessions", "purge_at", 30 * day, "id, version, data", "'a', 0, ''"},
		{"oidc_sessions", "purge_at", day, "id, version, data, sender", "'b', 0, '', 'app'"},
		{"issuer_instances", "seen", 0, "name, signs, open_keys", "'', '', ''"},
	}
	for _, r := range rows {
		insert := fmt.Sprintf(`INSERT INTO %s (%s, %s) VALUES ($1, %s)`, r.table, r.column, r.others, r.values)
		testkit.Must(db.ExecContext(t.Context(), insert, wrong.Add(r.ahead).UnixMilli()))
	}
	correct := func(now time.Time, confirmed bool) []string {
		return testkit.Must(servicedb.CorrectDates(t.Context(), db, now, func() bool { return confirmed }))
	}
	if tables := correct(wrong.Add(-10*time.Minute), true); len(tables) > 0 {
		t.Errorf("an instance whose clock is ten minutes slow changed %v", tables)
	}
	if tables := correct(now, false); len(tables) > 0 {
		t.Errorf("an instance whose clock the ledger does not confirm changed %v", tables)
	}
	correct(now, true)
	for _, r := range rows {
		wantAnswer(t, source, fmt.Sprintf(`SELECT COUNT(*) FROM %s WHERE %s > %d`, r.table, r.column, now.UnixMilli()), "0")
	}
	wantAnswer(t, source, `SELECT active_from FROM credential_keys`, fmt.Sprint(now.Truncate(day).UnixMilli()))
}
