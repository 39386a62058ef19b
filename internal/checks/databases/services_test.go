package databases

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

	"github.com/coterie-go/coterie/examples/databases/tempserver"
)

// mysqld is the path of a MySQL server that replaces MariaDB, or empty.
var mysqld = os.Getenv("COTERIE_MYSQLD")

func newWest() (*tempserver.Server, error) {
	if mysqld == "" {
		return tempserver.NewMariaDB()
	}
	return newMySQL(mysqld)
}

func newMySQL(program string) (*tempserver.Server, error) {
	s := &tempserver.Server{Driver: "mysql", Pattern: "root@tcp(%s)/test", Crash: syscall.SIGKILL}
	if err := s.MakeRoom(); err != nil {
		return nil, err
	}
	script := filepath.Join(s.Dir, "init.sql")
	if err := os.WriteFile(script, []byte("CREATE DATABASE test;\n"), 0o644); err != nil {
		s.Remove()
		return nil, err
	}
	common := []string{"--no-defaults", "--datadir=" + s.Dir + "/data"}
	listen := []string{"--bind-address=127.0.0.1", "--port=" + s.Port, "--socket=" + s.Dir + "/socket", "--loose-mysqlx=OFF"}
	s.Args = slices.Concat([]string{program}, common, listen)
	return s, s.Create(program, append(common, "--initialize-insecure", "--init-file="+script)...)
}

const ordinaryRole = "service"

// sourcePattern makes a data source name with the current role from an address.
func (w *world) sourcePattern(name string) string {
	if !w.ordinary {
		return servers[name].Pattern
	}
	return strings.NewReplacer("postgres@", ordinaryRole+"@", "root@", ordinaryRole+"@").Replace(servers[name].Pattern)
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
		w.pools[name] = w.connect(s.Driver, w.proxiedSource(name))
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
	program, err := tempserver.Find("pgbouncer", "/usr/sbin", "pgbouncer")
	requireServer(w, err)
	// Before version 1.21, PgBouncer does not track the named statements that pgx prepares by default.
	pattern := w.sourcePattern("east") + "&default_query_exec_mode=exec"
	s := &tempserver.Server{Driver: "pgx", Pattern: pattern, Crash: syscall.SIGKILL, Args: []string{program, "settings"}}
	require.NoError(w, s.MakeRoom())
	w.Cleanup(s.Remove)
	for file, content := range map[string]string{
		"settings": fmt.Sprintf(pgBouncerSettings, w.proxies["east"].Addr().(*net.TCPAddr).Port, s.Port, mode, size),
		"users":    fmt.Sprintf("%q \"\"\n%q \"\"\n", "postgres", ordinaryRole),
	} {
		require.NoError(w, os.WriteFile(filepath.Join(s.Dir, file), []byte(content), 0o644))
	}
	require.NoError(w, s.Start())
	return w.connect(s.Driver, s.Source())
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
