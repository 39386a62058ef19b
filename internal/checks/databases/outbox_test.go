package databases

import (
	"context"
	"database/sql"
	"fmt"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/mq"
	"github.com/coterie-go/coterie/consensus/raft"
)

// createOutbox runs the DDL of the godoc. For MySQL it replaces the column types.
func (w *world) createOutbox(name string) {
	ddl := strings.Join(documented(w, "consensus/mq/outbox.go", `(?m)^//\t(.*)`), "\n")
	if name == "west" {
		ddl = strings.NewReplacer("BIGSERIAL", "BIGINT AUTO_INCREMENT", "BYTEA", "BLOB").Replace(ddl)
	}
	w.exec(name, "DROP TABLE IF EXISTS outbox, outbox_counter")
	w.exec(name, strings.Split(strings.TrimSuffix(ddl, ";"), ";")...)
}

// startRelays returns the broker of some relays. Its log "all" has the topic "t". A relay that ends early fails the test.
func (w *world) startRelays(count int, outbox mq.SQLOutbox) mq.Broker {
	store, err := mq.New(mq.Config{})
	require.NoError(w, err)
	node, err := raft.Start(raft.Config{ID: "a", Voters: map[coterie.NodeID]string{"a": ""}, StateMachine: store, Dir: w.TempDir()})
	require.NoError(w, err)
	w.Cleanup(func() { node.Close() })
	broker, err := mq.NewClient(mq.ClientConfig{Replica: mq.Watchable(node, store)})
	require.NoError(w, err)
	require.NoError(w, broker.Declare(w.ctx(), mq.Log{Name: "all", Topics: []string{"t"}}))
	var relays sync.WaitGroup
	w.Cleanup(relays.Wait)
	for range count {
		relays.Go(func() { assert.ErrorIs(w, mq.Relay(w.Context(), broker, "shop", outbox), context.Canceled) })
	}
	return broker
}

// published waits for an empty outbox, and returns the key and body of each message.
func (w *world) published(name string, broker mq.Broker) (messages []string) {
	w.await("an empty outbox", func() bool { return w.Failed() || len(w.column(name, "SELECT id FROM outbox")) == 0 })
	records, err := broker.Read(w.ctx(), mq.Read{Log: "all", Max: 256})
	require.NoError(w, err)
	for _, r := range records {
		messages = append(messages, r.Key+string(r.Body))
	}
	return messages
}

// defaultToSerializable changes the isolation level of the sessions that start later in this test.
func (w *world) defaultToSerializable() {
	w.exec("east", "ALTER DATABASE postgres SET default_transaction_isolation = serializable")
	w.exec("west", "SET GLOBAL TRANSACTION ISOLATION LEVEL SERIALIZABLE")
	w.Cleanup(func() {
		w.exec("east", "ALTER DATABASE postgres RESET default_transaction_isolation")
		w.exec("west", "SET GLOBAL TRANSACTION ISOLATION LEVEL REPEATABLE READ")
	})
}

// openTransaction runs one statement, and leaves its transaction open.
func (w *world) openTransaction(name, statement string) *sql.Tx {
	tx, err := w.direct[name].BeginTx(w.ctx(), nil)
	require.NoError(w, err)
	require.NoError(w, second(tx.Exec(statement)))
	return tx
}

func TestOutboxPublishesEachRowOnceBesideASecondRelay(t *testing.T) {
	inEachDeployment(t, "transaction", func(t *testing.T, w *world) {
		w.createOutbox("east")
		slow := w.openTransaction("east", "INSERT INTO outbox (topic) VALUES ('t')") // it takes the first id, and commits last
		w.exec("east", `INSERT INTO outbox (topic, message_key, body) SELECT 't', n, '\x00ff' FROM generate_series(1, 250) n`)
		broker := w.startRelays(2, mq.SQLOutbox{DB: w.pools["east"], Table: "public.outbox"})
		require.Len(t, w.published("east", broker), 250)
		require.NoError(t, slow.Commit())
		messages := w.published("east", broker)
		require.Len(t, messages, 251)
		for i, message := range messages[:250] {
			require.Equal(t, fmt.Sprint(i+1, "\x00\xff"), message)
		}
	})
}

func TestRelaysOnASerializableDatabase(t *testing.T) {
	for _, c := range []struct {
		label, name string
		connect     func(*world) *sql.DB
	}{
		{"east", "east", func(w *world) *sql.DB { return w.pools["east"] }},
		{"pgbouncer", "east", func(w *world) *sql.DB { return w.pgBouncer("transaction", 2) }},
		{"west", "west", func(w *world) *sql.DB { return w.pools["west"] }},
		{"no autocommit", "west", func(w *world) *sql.DB { return w.connect("mysql", w.proxiedSource("west")+"?autocommit=0") }},
	} {
		t.Run(c.label, func(t *testing.T) {
			w := newWorld(t)
			w.defaultToSerializable()
			w.useOrdinaryRoles()
			w.createOutbox(c.name)
			broker := w.startRelays(3, mq.SQLOutbox{DB: c.connect(w), Table: "outbox"})
			var keys, inserts []string
			for i := range 200 {
				keys = append(keys, fmt.Sprint(i))
				inserts = append(inserts, fmt.Sprintf("INSERT INTO outbox (topic, message_key) VALUES ('t', '%d')", i))
			}
			w.exec(c.name, inserts...)
			require.Equal(t, keys, w.published(c.name, broker))
		})
	}
}

// A serializable poll would come after the update and before the order. PostgreSQL would then abort the order, which precedes the update.
func TestPollOfTheOutboxAbortsNoSerializableTransaction(t *testing.T) {
	w := newWorld(t)
	w.defaultToSerializable()
	w.createOutbox("east")
	order := w.openTransaction("east", "SELECT balance FROM accounts")
	w.exec("east", "UPDATE accounts SET balance = 1")
	require.NoError(t, second(mq.SQLOutbox{DB: w.direct["east"], Table: "outbox"}.Pending(w.ctx())))
	require.NoError(t, second(order.Exec("INSERT INTO outbox (topic) VALUES ('t')")))
	require.NoError(t, order.Commit())
}

func TestRemoveLocksTheCounterBeforeAnyRow(t *testing.T) {
	w := newWorld(t)
	w.createOutbox("east")
	w.exec("east", "INSERT INTO outbox (topic, number) VALUES ('t', 1)")
	other := w.openTransaction("east", "UPDATE outbox_counter SET number = 1")
	removed := make(chan error, 1)
	go func() { removed <- mq.SQLOutbox{DB: w.pools["east"], Table: "outbox"}.Remove(w.Context(), 1) }()
	w.await("Remove", func() bool {
		return len(removed)+len(w.column("east", "SELECT pid FROM pg_locks WHERE NOT granted")) > 0
	})
	require.Len(t, w.column("east", "SELECT id FROM outbox FOR UPDATE NOWAIT"), 1)
	require.NoError(t, other.Commit())
	require.NoError(t, <-removed)
}

func TestOutboxWithABinaryLogOfStatements(t *testing.T) {
	w := newWorld(t)
	w.restart("west", "--log-bin", "--binlog-format=STATEMENT")
	t.Cleanup(func() {
		w.exec("west", "FLUSH ENGINE LOGS") // otherwise the crash recovery needs the binary log
		w.restart("west")
	})
	w.createOutbox("west")
	w.exec("west", "INSERT INTO outbox (topic, message_key) VALUES ('t', 'x')")
	require.Equal(t, []string{"x"}, w.published("west", w.startRelays(1, mq.SQLOutbox{DB: w.direct["west"], Table: "outbox"})))
}
