package servicedb

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/stdlib"

	"github.com/quorate-pki/quorate/daemon/store"
)

// This file keeps either end of a PostgreSQL connection from waiting for a machine that is gone. No statement has a
// time limit here, because a migration or an import may rightly take long.

const (
	// defaultPatience applies if the URL has no connect_timeout. It limits a new connection, and it is how long a
	// connection may be silent before the service asks the server about it.
	defaultPatience = 5 * time.Second

	// lockTimeout must be shorter than idleTimeout. Several transactions of a lost instance may wait for one row, and
	// each would otherwise get the lock in turn, and keep it for another idleTimeout.
	lockTimeout   = "10s"
	noLockTimeout = "0"
	idleTimeout   = "20s" // between two statements of a transaction

	readOnlyTransaction = "25006" // an SQLSTATE; see appendix A of the PostgreSQL manual
)

// setLimits makes the server end the transactions of a lost instance. The limits of TCP cover an instance that is lost
// in the middle of a message, when its session does not count as idle. A value that the URL, the role or the database
// has set stays. This is a statement because PgBouncer refuses these settings as startup parameters.
const setLimits = `SELECT set_config(name, value, false) FROM (VALUES
		('lock_timeout', $1), ('idle_in_transaction_session_timeout', $2), ('tcp_user_timeout', '30s'),
		('tcp_keepalives_idle', '15'), ('tcp_keepalives_interval', '5'), ('tcp_keepalives_count', '3')
	) AS limits (name, value)
	WHERE name IN (SELECT name FROM pg_settings WHERE source NOT IN ('client', 'user', 'database', 'database user'))`

// errSilent is the error of a connection that the service has given up.
var errSilent = errors.New("the database does not answer on this connection")

// configure sets up one connection. Each reads the URL again, because the password file and the certificates that it
// names may have changed.
func configure(watched *pgx.ConnConfig, source string) error {
	plain, err := pgx.ParseConfig(source)
	if err != nil {
		return err
	}
	if plain.ConnectTimeout == 0 {
		plain.ConnectTimeout = defaultPatience
	}
	*watched = *plain.Copy()
	watched.DialFunc = func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := plain.DialFunc(ctx, network, address)
		if err != nil {
			return nil, err
		}
		return &socket{Conn: conn, server: plain}, nil
	}
	// After a switchover, the old primary still answers, but only a new connection can reach the new one.
	watched.OnPgError = func(conn *pgconn.PgConn, err *pgconn.PgError) (keep bool) {
		return err.Code != readOnlyTransaction && plain.OnPgError(conn, err)
	}
	return nil
}

// openPostgres returns a pool whose statements wait for a lock for at most lockWait, a value of lock_timeout.
func openPostgres(source, lockWait string) *store.DB {
	connected, disconnect := context.WithCancel(context.Background())
	before := func(_ context.Context, cfg *pgx.ConnConfig) error { return configure(cfg, source) }
	after := func(ctx context.Context, conn *pgx.Conn) error {
		s := socketOf(conn)
		if err := s.startSession(ctx, conn, lockWait); err != nil {
			_ = s.Close() // The driver would leave it open.
			return err
		}
		go s.watch(connected, conn.PgConn().CleanupDone())
		return nil
	}
	db := stdlib.OpenDB(pgx.ConnConfig{}, stdlib.OptionBeforeConnect(before), stdlib.OptionAfterConnect(after))
	db.SetMaxOpenConns(16)
	db.SetMaxIdleConns(16)
	db.SetConnMaxIdleTime(time.Minute) // Unused connections to a lost server would delay the next burst of requests.
	return &store.DB{DB: db, Readers: db, Disconnect: disconnect}
}

// A socket is a connection to PostgreSQL that closes itself if it waits for a server that is not working for it.
type socket struct {
	net.Conn
	server *pgx.ConnConfig

	// These identify the session. Another server may have given the same process id to another session.
	process int32
	started time.Time

	begun, ended atomic.Uint64 // calls of Read and Write
	silent       atomic.Bool   // set when watch gives up
}

func socketOf(conn *pgx.Conn) *socket {
	raw := conn.PgConn().Conn()
	if encrypted, ok := raw.(*tls.Conn); ok {
		raw = encrypted.NetConn()
	}
	return raw.(*socket)
}

// startSession sets the limits of a new session, and notes its identity.
func (s *socket) startSession(ctx context.Context, conn *pgx.Conn, lockWait string) error {
	ctx, cancel := context.WithTimeout(ctx, s.server.ConnectTimeout)
	defer cancel()
	if _, err := conn.Exec(ctx, setLimits, lockWait, idleTimeout); err != nil {
		return fmt.Errorf("setting the session's time limits: %w", err)
	}
	row := conn.QueryRow(ctx, `SELECT pid, COALESCE(backend_start, 'epoch') FROM pg_stat_activity
		WHERE pid = pg_backend_pid()`)
	return store.Wrap("identifying the session", row.Scan(&s.process, &s.started))
}

func (s *socket) Read(p []byte) (int, error) { return s.transfer(s.Conn.Read, p) }

func (s *socket) Write(p []byte) (int, error) { return s.transfer(s.Conn.Write, p) }

func (s *socket) transfer(call func([]byte) (int, error), p []byte) (int, error) {
	s.begun.Add(1)
	defer s.ended.Add(1)
	n, err := call(p)
	if err != nil && s.silent.Load() {
		return n, errSilent
	}
	return n, err
}

// watch closes the socket once it waits in vain, or when ctx ends. The driver closes done when it has finished with it.
func (s *socket) watch(ctx context.Context, done <-chan struct{}) {
	defer s.Close()
	const looks = 5 // at a waiting socket, before the server is asked
	ticker := time.NewTicker(s.server.ConnectTimeout / looks)
	defer ticker.Stop()
	var ended uint64
	waited := 0
	for {
		select {
		case <-ctx.Done():
			return
		case <-done:
			return
		case <-ticker.C:
		}
		before := ended
		ended = s.ended.Load()
		if ended != before || s.begun.Load() == ended {
			waited = 0
			continue
		}
		waited++
		if waited%looks != 0 || s.serverWorks(ctx) {
			continue
		}
		if s.ended.Load() == ended { // The answer may have come meanwhile.
			s.silent.Store(true)
			return
		}
	}
}

// serverWorks asks over a new connection whether the server is busy with this session's statement. A session that
// waits for its client is not, unless it has only just finished, in which case its answer may be on the way.
func (s *socket) serverWorks(ctx context.Context) bool {
	conn, err := pgx.ConnectConfig(ctx, s.server)
	if err != nil {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, s.server.ConnectTimeout)
	defer cancel()
	defer conn.Close(ctx)
	var works bool
	err = conn.QueryRow(ctx, `SELECT EXISTS (SELECT 1 FROM pg_stat_activity WHERE pid = $1 AND backend_start = $2
		AND (wait_event_type IS DISTINCT FROM 'Client' OR state_change > now() - interval '2 seconds'))`,
		s.process, s.started).Scan(&works)
	return err == nil && works
}
