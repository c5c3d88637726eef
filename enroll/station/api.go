package station

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/quorate-pki/quorate/daemon/admin"
	"github.com/quorate-pki/quorate/daemon/store"
	"github.com/quorate-pki/quorate/enroll/batch"
	"github.com/quorate-pki/quorate/reason"
)

// newAPI returns the handler of the API.
func (s *Station) newAPI() http.Handler {
	api := admin.New(admin.Config{Title: "API of quorate batch station", OpenAPIPath: "/v1/openapi.json", Log: s.Log,
		Authenticate: s.authenticate, Record: func(context.Context, ...admin.Event) error { return nil }})
	route := func(pattern, action string, role admin.Role, summary string) admin.Route {
		return admin.Route{Pattern: pattern, Action: action, Role: role, Summary: summary}
	}
	admin.Add(api, route("POST /v1/certificates", "certificate.add", RoleLine,
		"Sign a CSR, or accept a self-issued certificate."), s.accept)
	admin.Add(api, route("POST /v1/certificates/show", "certificate.show", RoleLine,
		"Show a device's state, and its receipt once it is published."), s.show)
	admin.Add(api, route("POST /v1/certificates/list", "certificate.list", RoleLine,
		"List the certificates, oldest first."), s.list)
	admin.Add(api, route("POST /v1/certificates/retry", "certificate.retry", RoleSupervisor,
		"Upload the refused certificates again."), s.retry)
	admin.Add(api, route("POST /v1/certificates/release", "certificate.release", RoleSupervisor,
		"Stop holding a device back."), s.release)
	admin.Add(api, route("POST /v1/certificates/remove", "certificate.remove", RoleSupervisor,
		"Forget a device, and save its certificate for the admins to revoke."), s.remove)
	admin.Add(api, route("GET /v1/status", "station.status", RoleLine, "Count the certificates that wait."), s.status)
	return api
}

func (s *Station) authenticate(r *http.Request) (context.Context, admin.Admin, error) {
	caller := admin.Admin{Roles: []admin.Role{RoleLine, ""}}
	scheme, token, _ := strings.Cut(r.Header.Get("Authorization"), " ")
	found, err := store.Found(s.reader.QueryRowContext(r.Context(), `SELECT name, role FROM clients WHERE token = $1`,
		hashOf([]byte(strings.TrimSpace(token)))), &caller.Name, &caller.Roles[1])
	if err != nil {
		return r.Context(), caller, err
	}
	if !found || !strings.EqualFold(scheme, "Bearer") {
		return r.Context(), caller,
			reason.New(reason.StationTokenRefused, "send the header Authorization: Bearer TOKEN")
	}
	return r.Context(), caller, nil
}

// A Record is what the station knows about a device.
type Record struct {
	Answer
	// State is queued, then batched, and then published or refused. If another device has the same key, it is held, or
	// revoke if the certificate was in a batch file and so may be on the log. It is recalled once the station has seen
	// that the ledger has revoked the certificate or stopped the board.
	State    string      `json:"state"`
	Client   string      `json:"client"`
	Accepted time.Time   `json:"accepted"`
	Batch    string      `json:"batch,omitempty"`
	Code     reason.Code `json:"code,omitempty"` // why it is refused or held back
	Detail   string      `json:"detail,omitempty"`
	LogIndex uint64      `json:"log_index,omitempty"`
	Receipt  string      `json:"receipt,omitempty"`   // a C2SP tlog-proof; lists leave it out
	NextStep string      `json:"next_step,omitempty"` // after a removal: what the admins must do
}

// openStates returns the states of certificates that wait for the ledger or for a person.
func openStates() []string { return []string{"queued", "batched", "refused", "held", "revoke"} }

const countState = `SELECT COUNT(*) FROM certificates WHERE state = $1`

// A row is a row of the table certificates. One more state exists: a blocked row keeps a repeated key, without a
// serial.
type row struct {
	Record           // without the certificates in PEM
	id, profile      uint64
	key, der, issuer []byte
	label            string // the name of the certificate in its receipts file
}

// rows returns the certificates that match an SQL condition, which may end with ORDER BY and LIMIT.
func (s *Station) rows(ctx context.Context, condition string, args ...any) ([]row, error) {
	return store.Collect(ctx, s.reader, func(r *row) []any {
		return []any{
			&r.id, &r.Serial, &r.key, &r.der, &r.issuer, &r.profile, &r.Client, store.Millis(&r.Accepted), &r.State,
			&r.Batch, &r.Code, &r.Detail, &r.LogIndex, &r.label,
		}
	},
		`SELECT id, COALESCE(serial, ''), key, der, (SELECT der FROM issuers WHERE issuers.id = issuer), profile,
			client, accepted, state,
		batch, code, detail, log_index, label FROM certificates WHERE `+condition, args...)
}

func (r row) record() Record {
	r.Answer = newAnswer(r.Serial, r.der, r.issuer)
	return r.Record
}

// A Device names a device.
type Device struct {
	Serial string `json:"serial"`
}

func (s *Station) find(ctx context.Context, in Device) (row, error) {
	rows, err := s.rows(ctx, `serial = $1`, in.Serial)
	if err != nil {
		return row{}, err
	} else if len(rows) == 0 {
		return row{}, reason.New(reason.NotFound, "the station has no device %q", in.Serial)
	}
	return rows[0], nil
}

func (s *Station) show(ctx context.Context, in Device) (Record, error) {
	r, err := s.find(ctx, in)
	if err != nil {
		return Record{}, err
	}
	if err := s.noticeRecall(ctx, &r); err != nil {
		return Record{}, err
	}
	if r.State != "published" {
		return r.record(), nil
	}
	f, err := os.Open(s.batchPath(r.Batch, ".receipts"))
	if err != nil {
		return Record{}, err
	}
	defer f.Close()
	err = batch.FindReceipts(f, []string{r.label}, func(_ string, found batch.Receipt) error {
		r.Receipt = string(found.Proof)
		return nil
	})
	if err != nil {
		return Record{}, err
	}
	return r.record(), nil
}

// A Search selects certificates. An empty field matches all.
type Search struct {
	admin.PageRequest
	State  string `json:"state,omitempty"`
	Client string `json:"client,omitempty"`
}

func (s *Station) list(ctx context.Context, in Search) (admin.Page[Record], error) {
	after, _ := strconv.ParseInt(in.After, 10, 64)
	state := `state = $1`
	if in.State == "" {
		state = `$1 = '' AND serial IS NOT NULL`
	}
	rows, err := s.rows(ctx, state+` AND $2 IN ('', client) AND id > $3 ORDER BY id LIMIT $4`, in.State, in.Client,
		after, in.Size())
	if err != nil {
		return admin.Page[Record]{}, err
	}
	records := make([]Record, len(rows))
	for i, r := range rows {
		records[i] = r.record()
		after = int64(r.id)
	}
	return admin.NewPage(in.PageRequest, records, func(Record) string { return fmt.Sprint(after) }), nil
}

// retry queues the refused certificates again, and ends a pause of the uploads.
func (s *Station) retry(ctx context.Context, _ struct{}) (Status, error) {
	s.failure.Store(nil)
	_, err := s.writer.Exec(ctx,
		`UPDATE certificates SET state = 'queued', code = 0, detail = '' WHERE state = 'refused'`)
	if err != nil {
		return Status{}, err
	}
	return s.status(ctx, struct{}{})
}

// release undoes holdBack. The station cannot tell a second board from a replayed CSR, so a person decides.
func (s *Station) release(ctx context.Context, in Device) (Record, error) {
	s.Log.Info("releasing a device", "serial", in.Serial, "client", admin.Caller(ctx).Name)
	if _, err := s.writer.Exec(ctx,
		`UPDATE certificates SET state = IIF(log_index > 0, 'published', 'queued'), code = 0, detail = ''
		WHERE serial = $1 AND state IN ('held', 'revoke')`, in.Serial); err != nil {
		return Record{}, err
	}
	r, err := s.find(ctx, in)
	if err != nil {
		return Record{}, err
	}
	return r.record(), nil
}

// remove frees a serial, and returns its last record. A repeated key stays blocked.
func (s *Station) remove(ctx context.Context, in Device) (Record, error) {
	r, err := s.find(ctx, in)
	if err != nil {
		return Record{}, err
	}
	if r.State != "recalled" {
		dir := s.cfg.statePath(removedDir)
		if err := batch.KeepRemoved(dir, batch.Item{Serial: r.Serial, DER: r.der}); err != nil {
			return Record{}, reason.New(reason.NotStored, "%v", err)
		}
		r.NextStep = "The board can still use its certificate. To stop it for ever, the admins run: quorate cert revoke --scope key --signer KEY... " + dir
	}
	s.Log.Info("removing a device", "serial", in.Serial, "state", r.State, "client", admin.Caller(ctx).Name)
	return r.record(), store.Transact(ctx, s.db, func(tx *store.Tx) error {
		markStale(tx, in.Serial)
		tx.Change(`UPDATE certificates SET serial = NULL, state = 'blocked'
			WHERE serial = $1 AND state IN ('held', 'revoke')`, in.Serial)
		tx.Change(`DELETE FROM certificates WHERE serial = $1`, in.Serial)
		return nil
	})
}

// Status says what waits at a station.
type Status struct {
	Certificates map[string]int `json:"certificates"`           // by state, without the published ones
	UploadError  string         `json:"upload_error,omitempty"` // why the last upload failed
}

func (s *Station) status(ctx context.Context, _ struct{}) (Status, error) {
	status := Status{Certificates: map[string]int{}}
	if failure := s.failure.Load(); failure != nil {
		status.UploadError = failure.Error()
	}
	for _, state := range openStates() {
		var n int
		if err := s.reader.QueryRowContext(ctx, countState, state).Scan(&n); err != nil {
			return status, err
		}
		status.Certificates[state] = n
	}
	return status, nil
}
