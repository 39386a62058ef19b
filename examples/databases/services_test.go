package main

import (
	"database/sql"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/jackc/pgx/v5/stdlib"
	"github.com/stretchr/testify/require"
)

// mysqld is the path of a MySQL server that replaces MariaDB, or empty.
var mysqld = os.Getenv("COTERIE_MYSQLD")

func newWest() (*server, error) {
	if mysqld == "" {
		return newMariaDB()
	}
	return newMySQL(mysqld)
}

func newMySQL(program string) (*server, error) {
	s := &server{driver: "mysql", pattern: "root@tcp(%s)/test", crash: syscall.SIGKILL}
	if err := s.makeRoom(); err != nil {
		return nil, err
	}
	script := filepath.Join(s.dir, "init.sql")
	if err := os.WriteFile(script, []byte("CREATE DATABASE test;\n"), 0o644); err != nil {
		s.remove()
		return nil, err
	}
	common := []string{"--no-defaults", "--datadir=" + s.dir + "/data"}
	listen := []string{"--bind-address=127.0.0.1", "--port=" + s.port, "--socket=" + s.dir + "/socket", "--loose-mysqlx=OFF"}
	s.args = slices.Concat([]string{program}, common, listen)
	return s, s.create(program, append(common, "--initialize-insecure", "--init-file="+script)...)
}

const ordinaryRole = "service"

// sourcePattern makes a data source name with the current role from an address.
func (w *world) sourcePattern(name string) string {
	if !w.ordinary {
		return servers[name].pattern
	}
	return strings.NewReplacer("postgres@", ordinaryRole+"@", "root@", ordinaryRole+"@").Replace(servers[name].pattern)
}

// proxiedSource returns the data source name that reaches a server through its proxy, with the current role.
func (w *world) proxiedSource(name string) string {
	return fmt.Sprintf(w.sourcePattern(name), w.proxies[name].Addr())
}

// useOrdinaryRoles replaces both pools. Their role is not a superuser. It may read and write all tables, also later ones.
func (w *world) useOrdinaryRoles() {
	if !slices.Contains(w.column("east", "SELECT rolname FROM pg_roles"), ordinaryRole) {
		w.exec("east", "CREATE ROLE "+ordinaryRole+" LOGIN IN ROLE pg_read_all_data, pg_write_all_data")
	}
	w.exec("west", "CREATE USER IF NOT EXISTS "+ordinaryRole, "GRANT SELECT, INSERT, UPDATE, DELETE ON test.* TO "+ordinaryRole)
	if mysqld != "" {
		w.exec("west", "GRANT XA_RECOVER_ADMIN ON *.* TO "+ordinaryRole)
	}
	w.ordinary = true
	for name, s := range servers {
		w.pools[name] = w.connect(s.driver, w.proxiedSource(name))
	}
}

// usePgxpool replaces the pool of east by a pgxpool with the current role.
func (w *world) usePgxpool(size int) {
	pool, err := pgxpool.New(w.ctx(), fmt.Sprintf("%s&pool_max_conns=%d", w.proxiedSource("east"), size))
	require.NoError(w, err)
	db := stdlib.OpenDBFromPool(pool)
	w.Cleanup(func() {
		db.Close()
		pool.Close()
	})
	w.pools["east"] = db
}

// With server_round_robin, a client's next transaction gets another session whenever one is idle.
const pgBouncerSettings = `[databases]
postgres = host=127.0.0.1 port=%d
[pgbouncer]
listen_addr = 127.0.0.1
listen_port = %s
unix_socket_dir =
auth_type = trust
auth_file = users
pool_mode = %s
default_pool_size = %d
server_round_robin = 1
server_login_retry = 0.1
`

// pgBouncer starts a PgBouncer with at most size connections to the proxy of east. The returned pool has the current role.
// The mode is "session", "transaction" or "statement".
func (w *world) pgBouncer(mode string, size int) *sql.DB {
	program, err := find("pgbouncer", "/usr/sbin", "pgbouncer")
	requireServer(w, err)
	// Before version 1.21, PgBouncer does not track the named statements that pgx prepares by default.
	pattern := w.sourcePattern("east") + "&default_query_exec_mode=exec"
	s := &server{driver: "pgx", pattern: pattern, crash: syscall.SIGKILL, args: []string{program, "settings"}}
	require.NoError(w, s.makeRoom())
	w.Cleanup(s.remove)
	for file, content := range map[string]string{
		"settings": fmt.Sprintf(pgBouncerSettings, w.proxies["east"].Addr().(*net.TCPAddr).Port, s.port, mode, size),
		"users":    fmt.Sprintf("%q \"\"\n%q \"\"\n", "postgres", ordinaryRole),
	} {
		require.NoError(w, os.WriteFile(filepath.Join(s.dir, file), []byte(content), 0o644))
	}
	require.NoError(w, s.start())
	return w.connect(s.driver, s.source())
}

// inEachDeployment runs a test as a superuser. It repeats it as an ordinary role: directly, through pgxpool, and behind PgBouncer.
func inEachDeployment(t *testing.T, pgBouncerMode string, test func(*testing.T, *world)) {
	t.Run("superuser", func(t *testing.T) { test(t, newWorld(t)) })
	for _, deployment := range []string{"ordinary", "pgxpool", "pgbouncer"} {
		t.Run(deployment, func(t *testing.T) {
			w := newWorld(t)
			w.useOrdinaryRoles()
			switch deployment {
			case "pgxpool":
				w.usePgxpool(4)
			case "pgbouncer":
				w.pools["east"] = w.pgBouncer(pgBouncerMode, 4)
			}
			test(t, w)
		})
	}
}
