package databases

import (
	"bytes"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"io"
	"log"
	"log/slog"
	"net"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/go-sql-driver/mysql"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/examples/databases/tempserver"
	"github.com/coterie-go/coterie/txn/twophase/sqltxn"
)

// All tests share two servers, so they run one after another.
var (
	servers = map[string]*tempserver.Server{}
	both    = []string{"east", "west"}

	startServers = sync.OnceValue(func() error {
		for name, create := range map[string]func() (*tempserver.Server, error){"east": tempserver.NewPostgres, "west": newWest} {
			s, err := create()
			if err != nil {
				return err
			}
			servers[name] = s
		}
		return nil
	})
)

func TestMain(m *testing.M) {
	mysql.SetLogger(log.New(io.Discard, "", 0))
	if len(os.Args) == 5 && os.Args[1] == "instance" {
		runInstance(os.Args[2], os.Args[3], os.Args[4])
	}
	m.Run()
	for _, s := range servers {
		s.Remove()
	}
}

const (
	accounts     = 16
	firstBalance = 1000
)

// createTables makes the tables of examples/databases, and resets none.
func createTables(db *sql.DB, accounts int) error {
	err := errors.Join(
		second(db.Exec("CREATE TABLE IF NOT EXISTS accounts (id INT PRIMARY KEY, balance INT NOT NULL CHECK (balance >= 0))")),
		second(db.Exec("CREATE TABLE IF NOT EXISTS transfers (id VARCHAR(40) PRIMARY KEY)")))
	for id := range accounts {
		const insert = "INSERT INTO accounts SELECT %[1]d, %[2]d WHERE NOT EXISTS (SELECT 1 FROM accounts WHERE id = %[1]d)"
		err = errors.Join(err, second(db.Exec(fmt.Sprintf(insert, id, firstBalance))))
	}
	return err
}

// world has empty tables. The Coordinators reach them through proxies.
type world struct {
	testing.TB
	direct, pools map[string]*sql.DB
	proxies       map[string]*proxy
	dir           string
	ordinary      bool // new pools log in as ordinaryRole
}

// requireServer skips the test if a server is not installed, and fails it at any other error.
func requireServer(t testing.TB, err error) {
	if errors.Is(err, tempserver.ErrNotInstalled) && os.Getenv("COTERIE_DATABASES") != "required" {
		t.Skip(err)
	}
	require.NoError(t, err)
}

func newWorld(t testing.TB) *world {
	requireServer(t, startServers())
	w := &world{TB: t, direct: map[string]*sql.DB{}, pools: map[string]*sql.DB{}, proxies: map[string]*proxy{}, dir: t.TempDir()}
	for name, s := range servers {
		w.direct[name] = w.connect(s.Driver, s.Source())
		w.direct[name].SetMaxIdleConns(0) // the servers restart
		w.proxies[name] = newProxy(t, s.Address())
		w.pools[name] = w.connect(s.Driver, w.proxiedSource(name))
		w.exec(name, "DROP TABLE IF EXISTS accounts, transfers")
		require.NoError(t, createTables(w.pools[name], accounts))
	}
	return w
}

func (w *world) connect(driver, source string) *sql.DB {
	db, err := sql.Open(driver, source)
	require.NoError(w, err)
	w.Cleanup(func() { db.Close() })
	return db
}

func (w *world) takeConnections(db *sql.DB, count int) (conns []*sql.Conn) {
	for range count {
		conn, err := db.Conn(w.ctx())
		require.NoError(w, err)
		conns = append(conns, conn)
	}
	return conns
}

// ctx keeps a fault from blocking all later tests.
func (w *world) ctx() context.Context {
	ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
	w.Cleanup(cancel)
	return ctx
}

func (w *world) open(dir string) *sqltxn.Coordinator {
	return w.openConfig(sqltxn.Config{Dir: dir, Databases: w.pools})
}

func (w *world) openConfig(cfg sqltxn.Config) *sqltxn.Coordinator {
	c, err := sqltxn.Open(w.ctx(), cfg)
	require.NoError(w, err)
	w.Cleanup(func() { c.Close() })
	return c
}

// exec runs statements on one connection.
func (w *world) exec(name string, statements ...string) {
	conn, err := w.direct[name].Conn(w.ctx())
	require.NoError(w, err)
	defer conn.Close()
	for _, statement := range statements {
		_, err := conn.ExecContext(w.ctx(), statement)
		require.NoError(w, err, statement)
	}
}

// column returns the last column of a query.
func (w *world) column(name, query string) (values []string) {
	rows, err := w.direct[name].Query(query)
	require.NoError(w, err)
	defer rows.Close()
	names, _ := rows.Columns()
	for rows.Next() {
		var value string
		require.NoError(w, rows.Scan(slices.Repeat([]any{&value}, len(names))...))
		values = append(values, value)
	}
	require.NoError(w, rows.Err())
	slices.Sort(values)
	return values
}

func (w *world) transfers(name string) []string { return w.column(name, "SELECT id FROM transfers") }

func (w *world) prepared() []string {
	return append(w.column("east", "SELECT gid FROM pg_prepared_xacts"), w.column("west", "XA RECOVER")...)
}

// await polls, because a server sends no events. InnoDB renews its list of transactions only after 100 ms without a reader.
func (w *world) await(what string, holds func() bool) {
	w.Helper()
	for ctx := w.ctx(); !holds(); time.Sleep(120 * time.Millisecond) {
		if ctx.Err() != nil {
			w.Fatalf("waited in vain for %s; prepared: %q", what, w.prepared())
		}
	}
}

func (w *world) awaitIdle() {
	w.Helper()
	w.await("the end of all transactions", func() bool {
		open := w.column("east", "SELECT query FROM pg_stat_activity WHERE state LIKE 'idle in transaction%'")
		return len(w.prepared())+len(open)+len(w.column("west", "SELECT trx_id FROM information_schema.innodb_trx")) == 0
	})
}

// endsWith demands that no transaction stays open or prepared, and that both databases have these transfers.
func (w *world) endsWith(ids ...string) {
	w.Helper()
	w.awaitIdle()
	for _, name := range both {
		assert.ElementsMatch(w, ids, w.transfers(name), name)
	}
}

type work = func(context.Context, map[string]*sql.Tx) error

// insert writes one transfer into all databases, and then does more work.
func insert(id string, more ...work) work {
	return func(ctx context.Context, tx map[string]*sql.Tx) (err error) {
		for _, t := range tx {
			err = errors.Join(err, second(t.Exec("INSERT INTO transfers VALUES ('"+id+"')")))
		}
		for _, f := range more {
			err = errors.Join(err, f(ctx, tx))
		}
		return err
	}
}

// transfer moves one unit of account 0 from the east to the west. It locks the rows in one order.
func transfer(id string) work {
	return insert(id, func(ctx context.Context, tx map[string]*sql.Tx) error {
		if _, err := tx["east"].ExecContext(ctx, "UPDATE accounts SET balance = balance - $1 WHERE id = 0", 1); err != nil {
			return err
		}
		return second(tx["west"].ExecContext(ctx, "UPDATE accounts SET balance = balance + ? WHERE id = 0", 1))
	})
}

func requireSoak(t *testing.T) {
	if os.Getenv("COTERIE_SOAK") == "" {
		t.Skip("set COTERIE_SOAK=1 to run this long test")
	}
}

// logbook keeps warnings and errors. It is safe for concurrent use.
type logbook struct {
	mu   sync.Mutex
	text strings.Builder
}

func (l *logbook) logger() *slog.Logger {
	return slog.New(slog.NewTextHandler(l, &slog.HandlerOptions{Level: slog.LevelWarn}))
}

func (l *logbook) Write(line []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(line)
}

// find returns the matches of a pattern, or of its last group, in sorted order.
func (l *logbook) find(pattern string) (found []string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, match := range regexp.MustCompile(pattern).FindAllStringSubmatch(l.text.String(), -1) {
		found = append(found, match[len(match)-1])
	}
	slices.Sort(found)
	return found
}

func second[T any](_ T, err error) error { return err }

// proxy passes connections on to a server.
type proxy struct {
	net.Listener
	trap   atomic.Pointer[trap]
	target atomic.Value // the address for new connections
	down   atomic.Bool  // each connection closes at its next request
	delay  atomic.Int64 // of each request, in nanoseconds

	silences atomic.Int64
}

// silence makes the present connections drop their requests, as if the server's machine were lost. New connections work.
func (p *proxy) silence() { p.silences.Add(1) }

// trap takes over the connection of the next request with a word.
type trap struct {
	word   string
	spring func(caught)
}

// caught is a request that has not reached the server. Both connections close when the trap returns.
type caught struct {
	hangUp  func() // closes the connection to the client
	deliver func() // sends the request, and drops the response
	request []byte
}

func (p *proxy) at(word string, spring func(caught)) { p.trap.Store(&trap{word, spring}) }

func newProxy(t testing.TB, target string) *proxy {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	t.Cleanup(func() { listener.Close() })
	p := &proxy{Listener: listener}
	p.target.Store(target)
	go func() {
		for client, err := p.Accept(); err == nil; client, err = p.Accept() {
			go p.serve(client, p.target.Load().(string))
		}
	}()
	return p
}

func (p *proxy) serve(client net.Conn, target string) {
	defer client.Close()
	upstream, err := net.Dial("tcp", target)
	if err != nil {
		return
	}
	defer upstream.Close()
	silences := p.silences.Load()
	var trapped atomic.Bool
	answered := make(chan struct{})
	go func() {
		defer close(answered)
		buffer := make([]byte, 1<<16)
		for n, err := upstream.Read(buffer); !trapped.Load(); n, err = upstream.Read(buffer) {
			client.Write(buffer[:n])
			if err != nil {
				client.Close()
				return
			}
		}
	}()
	buffer := make([]byte, 1<<16)
	for n, err := client.Read(buffer); err == nil && !p.down.Load(); n, err = client.Read(buffer) {
		if t := p.trap.Load(); t != nil && bytes.Contains(buffer[:n], []byte(t.word)) && p.trap.CompareAndSwap(t, nil) {
			trapped.Store(true)
			t.spring(caught{func() { client.Close() }, func() { upstream.Write(buffer[:n]); <-answered }, buffer[:n]})
			return
		}
		time.Sleep(time.Duration(p.delay.Load()))
		if p.silences.Load() == silences {
			upstream.Write(buffer[:n])
		}
	}
}

// atEachServer runs a test once for each kind of server, with a Coordinator.
func atEachServer(t *testing.T, test func(w *world, c *sqltxn.Coordinator, name string)) {
	for _, name := range both {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t)
			test(w, w.open(w.dir), name)
		})
	}
}

func (w *world) restart(name string, settings ...string) {
	servers[name].Kill()
	assert.NoError(w, servers[name].Start(settings...))
}
