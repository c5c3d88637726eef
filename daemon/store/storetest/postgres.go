//go:build unix

package storetest

import (
	"database/sql"
	"net/url"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"strconv"
	"syscall"
	"testing"
	"time"

	"github.com/quorate-pki/quorate/internal/testtier"
)

// Postgres starts Debian's PostgreSQL server with an empty database, and returns a URL for [servicedb.Open]. The server
// listens only on a Unix socket in a temporary directory, and stops when the test ends.
func Postgres(t testing.TB) string {
	t.Helper()
	found, _ := filepath.Glob("/usr/lib/postgresql/*/bin/initdb")
	if len(found) == 0 {
		testtier.Missing(t, "postgresql")
	}
	bin := filepath.Dir(found[len(found)-1])

	// Another user cannot enter t.TempDir, and its path can be too long for a socket.
	dir, err := os.MkdirTemp("/tmp", "quorate-postgres-")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	attr := &syscall.SysProcAttr{Credential: dropRoot(t, dir)}
	command := func(name string, args ...string) *exec.Cmd {
		cmd := exec.Command(filepath.Join(bin, name), append(args, "-D", filepath.Join(dir, "data"))...)
		cmd.Dir, cmd.SysProcAttr = dir, attr
		return cmd
	}
	initdb := command("initdb", "--no-sync", "--no-locale", "--encoding=UTF8", "--auth=trust", "--username=quorate")
	if out, err := initdb.CombinedOutput(); err != nil {
		t.Fatalf("initdb: %v\n%s", err, out)
	}

	server := command("postgres", "-F", "-k", dir, "-p", "5432", "-c", "listen_addresses=", "-c", "shared_buffers=16MB")
	server.Stderr = t.Output()
	if err := server.Start(); err != nil {
		t.Fatal(err)
	}
	exited := make(chan struct{})
	go func() {
		server.Wait()
		close(exited)
	}()
	t.Cleanup(func() {
		server.Process.Signal(syscall.SIGQUIT) // immediate shutdown
		<-exited
	})
	source := "postgres://quorate@/postgres?" + url.Values{"host": {dir}, "port": {"5432"}}.Encode()
	awaitServer(t, source, exited)
	return source
}

// dropRoot returns the user that the server runs as, and gives it the directory. PostgreSQL refuses to run as root. The
// result is nil if the test does not run as root.
func dropRoot(t testing.TB, dir string) *syscall.Credential {
	t.Helper()
	if os.Geteuid() != 0 {
		return nil
	}
	account, err := user.Lookup("postgres")
	if err != nil {
		if account, err = user.Lookup("nobody"); err != nil {
			t.Fatal(err)
		}
	}
	uid, _ := strconv.Atoi(account.Uid)
	gid, _ := strconv.Atoi(account.Gid)
	if err := os.Chown(dir, uid, gid); err != nil {
		t.Fatal(err)
	}
	return &syscall.Credential{Uid: uint32(uid), Gid: uint32(gid)}
}

// awaitServer returns once the server accepts connections.
func awaitServer(t testing.TB, source string, exited <-chan struct{}) {
	t.Helper()
	db, err := sql.Open("pgx", source)
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	deadline := time.After(2 * time.Minute)
	for {
		if err = db.PingContext(t.Context()); err == nil {
			return
		}
		select {
		case <-exited:
			t.Fatal("PostgreSQL exited before it accepted a connection")
		case <-deadline:
			t.Fatalf("PostgreSQL did not start: %v", err)
		case <-time.After(50 * time.Millisecond):
		}
	}
}
