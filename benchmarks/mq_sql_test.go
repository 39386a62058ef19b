package benchmarks

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/jackc/pgx/v5/stdlib"
	_ "github.com/mattn/go-sqlite3"
	"github.com/riverqueue/river"
	"github.com/riverqueue/river/riverdriver/riverpgxv5"
	"github.com/riverqueue/river/rivermigrate"
	"golang.org/x/sync/errgroup"
	"maragu.dev/goqite"

	"github.com/coterie-go/coterie/consensus/mq"
)

// mqPostgres connects to a temporary schema in the database of COTERIE_POSTGRES.
func mqPostgres(tb testing.TB) *pgxpool.Pool {
	url := os.Getenv("COTERIE_POSTGRES")
	if url == "" {
		tb.Skip("set COTERIE_POSTGRES to the URL of a PostgreSQL database")
	}
	cfg, err := pgxpool.ParseConfig(url)
	mqCheck(tb, err)
	schema := fmt.Sprint("coterie_", rand.Uint32())
	cfg.MaxConns, cfg.ConnConfig.RuntimeParams["search_path"] = 32, schema
	pool, err := pgxpool.NewWithConfig(context.Background(), cfg)
	mqCheck(tb, err)
	tb.Cleanup(pool.Close)
	_, err = pool.Exec(tb.Context(), "CREATE SCHEMA "+schema)
	mqCheck(tb, err)
	tb.Cleanup(func() { pool.Exec(context.Background(), "DROP SCHEMA "+schema+" CASCADE") })
	return pool
}

// mqSQLite opens a database with a write-ahead log. If synchronous is FULL, each commit syncs.
// With NORMAL, the driver's default, only checkpoints sync.
func mqSQLite(tb testing.TB, synchronous string) *sql.DB {
	db, err := sql.Open("sqlite3", filepath.Join(tb.TempDir(), "db")+"?_journal=WAL&_sync="+synchronous)
	mqCheck(tb, err)
	tb.Cleanup(func() { db.Close() })
	db.SetMaxOpenConns(1)
	if err := db.Ping(); err != nil && strings.Contains(err.Error(), "CGO_ENABLED") {
		tb.Skip(err)
	}
	return db
}

type mqRiverJob struct{ Body []byte }

func (mqRiverJob) Kind() string { return "job" }

func mqRiver(b *testing.B) float64 {
	driver, silent := riverpgxv5.New(mqPostgres(b)), slog.New(slog.DiscardHandler)
	migrator, err := rivermigrate.New(driver, &rivermigrate.Config{Logger: silent})
	mqCheck(b, err)
	_, err = migrator.Migrate(b.Context(), rivermigrate.DirectionUp, nil)
	mqCheck(b, err)
	workers := river.NewWorkers()
	river.AddWorker(workers, river.WorkFunc(func(context.Context, *river.Job[mqRiverJob]) error { return nil }))
	client, err := river.NewClient(driver, &river.Config{
		Workers: workers, Logger: silent, Queues: map[string]river.QueueConfig{river.QueueDefault: {MaxWorkers: mqClients}},
		FetchCooldown: 2 * time.Millisecond, FetchPollInterval: 20 * time.Millisecond, // the defaults would cap the rate
	})
	mqCheck(b, err)
	completed, unsubscribe := client.SubscribeConfig(&river.SubscribeConfig{
		ChanSize: 1 << 14, Kinds: []river.EventKind{river.EventKindJobCompleted},
	})
	mqCheck(b, client.Start(b.Context()))
	defer client.Stop(b.Context())
	defer unsubscribe()
	return mqJobs(b, func() error {
		_, err := client.Insert(b.Context(), mqRiverJob{mqBody}, nil)
		return err
	}, func(ctx context.Context, done func()) error {
		for {
			select {
			case <-completed:
				done()
			case <-ctx.Done():
				return nil
			}
		}
	})
}

func mqGoqite(b *testing.B) float64        { return mqGoqiteOn(b, mqSQLite(b, "FULL")) }
func mqGoqiteDefault(b *testing.B) float64 { return mqGoqiteOn(b, mqSQLite(b, "NORMAL")) }

func mqGoqiteOn(b *testing.B, db *sql.DB) float64 {
	// Only the columns and the index that the statements of goqite need.
	_, err := db.Exec(`CREATE TABLE goqite (
		id TEXT PRIMARY KEY DEFAULT (hex(randomblob(16))), created REAL DEFAULT (julianday()),
		queue TEXT, body BLOB, timeout TEXT, received INTEGER DEFAULT 0, priority INTEGER);
		CREATE INDEX next ON goqite (queue, priority DESC, created)`)
	mqCheck(b, err)
	q := goqite.New(goqite.NewOpts{DB: db, Name: "jobs", Timeout: time.Minute})
	publish := func() error { return q.Send(b.Context(), goqite.Message{Body: mqBody}) }
	return mqJobs(b, publish, func(ctx context.Context, done func()) error {
		return mqPool(ctx, done, func(ctx context.Context) (func() error, error) {
			m, err := q.Receive(ctx)
			if m == nil && err == nil {
				m, err = q.ReceiveAndWait(ctx, time.Millisecond)
			}
			return func() error { return q.Delete(ctx, m.ID) }, err
		})
	})
}

// The test of mq.SQLOutbox is in this module, because the root module has no SQL driver.
func TestMQTwoRelaysPublishEachRowOnce(t *testing.T) {
	t.Run("sqlite", func(t *testing.T) { mqRelayRows(t, mqSQLite(t, "FULL"), "INTEGER", "BLOB") })
	t.Run("postgres", func(t *testing.T) { mqRelayRows(t, stdlib.OpenDBFromPool(mqPostgres(t)), "BIGSERIAL", "BYTEA") })
}

func mqRelayRows(t *testing.T, db *sql.DB, idType, bodyType string) {
	const rows = 50
	_, err := db.Exec(fmt.Sprintf(`
		CREATE TABLE outbox (id %s PRIMARY KEY, topic TEXT NOT NULL, message_key TEXT, body %s, number BIGINT UNIQUE);
		CREATE TABLE outbox_counter (number BIGINT NOT NULL);
		INSERT INTO outbox_counter VALUES (0)`, idType, bodyType))
	mqCheck(t, err)
	broker, _ := mqStart(t, 1, mqEventLog)
	ctx, stop := context.WithTimeout(t.Context(), time.Minute)
	defer stop()
	relays, ctx := errgroup.WithContext(ctx)
	for range 2 {
		relays.Go(func() error { return mq.Relay(ctx, broker, "shop", mq.SQLOutbox{DB: db, Table: "outbox"}) })
	}
	for id := rows; id > 0; id-- { // Falling ids stand for transactions that commit late.
		_, err := db.Exec("INSERT INTO outbox (id, topic, body) VALUES ($1, $2, $3)", id, mqTopic, []byte{byte(id)})
		mqCheck(t, err)
	}
	for left := rows; left > 0 && ctx.Err() == nil; {
		mqCheck(t, db.QueryRow("SELECT COUNT(*) FROM outbox").Scan(&left))
	}
	if stop(); !errors.Is(relays.Wait(), context.Canceled) {
		t.Fatal(relays.Wait())
	}
	records, err := broker.Read(t.Context(), mq.Read{Log: "events"})
	mqCheck(t, err)
	distinct := map[string]bool{}
	for _, r := range records {
		distinct[string(r.Body)] = true
	}
	if len(records) != rows || len(distinct) != rows {
		t.Fatalf("%d rows became %d records with %d different bodies", rows, len(records), len(distinct))
	}
}
