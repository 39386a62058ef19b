package percolator

import (
	"bytes"
	"errors"
	"io"
	"maps"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/coterie-go/coterie/internal/testkit/testsize"
	"github.com/coterie-go/coterie/txn"
)

// model keeps a copy of the whole database after each commit, and never removes one.
type model struct {
	store   MemoryStore
	oracle  MemoryOracle
	level   Level
	clients []*modelClient
	states  []map[string]string
	written []map[string]bool // by the commit that led to each state
	open    []*modelTx
}

// modelClient crashes when its count of steps reaches 0. A step is the begin or the end of a Swap of a row.
type modelClient struct {
	*DB
	steps atomic.Int64
}

type modelTx struct {
	*Tx
	client       int
	state        int
	view         map[string]string
	wrote, reads map[string]bool
}

var modelKeys = []string{"a", "b", "c", "d"}

func (m *model) newClient(t *rapid.T) *modelClient {
	c := new(modelClient)
	c.steps.Store(1 << 60)
	db, err := Open(Config{Oracle: &m.oracle, Level: m.level, Store: hooked{&m.store, rowPrefix, func() error {
		if c.steps.Add(-1) < 0 {
			return io.EOF
		}
		return nil
	}}})
	require.NoError(t, err)
	c.DB = db
	return c
}

func (m *model) begin(t *rapid.T) {
	client, state := rapid.IntRange(0, len(m.clients)-1).Draw(t, "client"), len(m.states)-1
	tx, err := m.clients[client].Begin(ctx)
	require.NoError(t, err)
	m.open = append(m.open, &modelTx{tx, client, state, maps.Clone(m.states[state]), map[string]bool{}, map[string]bool{}})
}

func (m *model) pick(t *rapid.T) *modelTx {
	if len(m.open) == 0 {
		m.begin(t)
	}
	return m.open[rapid.IntRange(0, len(m.open)-1).Draw(t, "transaction")]
}

func (m *model) read(t *rapid.T) {
	tx, key := m.pick(t), rapid.SampledFrom(modelKeys).Draw(t, "key")
	value, err := tx.Get(ctx, key)
	if want, ok := tx.view[key]; ok {
		require.NoError(t, err)
		require.Equal(t, want, string(value))
	} else {
		require.ErrorIs(t, err, ErrNotFound)
	}
	tx.reads[key] = true
}

func (m *model) write(t *rapid.T, tx *modelTx) {
	for _, key := range rapid.SliceOfN(rapid.SampledFrom(modelKeys), 1, 3).Draw(t, "keys") {
		if tx.wrote[key] = true; rapid.Bool().Draw(t, "delete") {
			delete(tx.view, key)
			require.NoError(t, tx.Delete(key))
		} else {
			tx.view[key] = rapid.StringMatching("[a-z]{0,3}").Draw(t, "value")
			require.NoError(t, tx.Put(key, []byte(tx.view[key])))
		}
	}
}

// conflicts applies the rule that the first committer wins.
func (m *model) conflicts(tx *modelTx) bool {
	for _, written := range m.written[tx.state+1:] {
		for key := range written {
			if tx.wrote[key] || m.level == Serializable && tx.reads[key] && len(tx.wrote) > 0 {
				return true
			}
		}
	}
	return false
}

func (m *model) apply(tx *modelTx) map[string]string {
	next := maps.Clone(m.states[len(m.states)-1])
	for key := range tx.wrote {
		if value, ok := tx.view[key]; ok {
			next[key] = value
		} else {
			delete(next, key)
		}
	}
	return next
}

// commit ends a transaction. A failed commit leaves marks, which may abort the older transactions that write its keys.
func (m *model) commit(t *rapid.T, marks map[string]uint64) {
	tx := m.pick(t)
	m.write(t, tx)
	m.open = slices.DeleteFunc(m.open, func(other *modelTx) bool { return other == tx })
	client, marked := m.clients[tx.client], false
	for key := range tx.wrote {
		marked = marked || marks[key] > tx.start
	}
	crashes := rapid.IntRange(0, 3).Draw(t, "crash") == 3
	if crashes {
		client.steps.Store(rapid.Int64Range(0, points).Draw(t, "steps"))
	}
	err := tx.Commit(ctx)
	committed := err == nil
	if crashes {
		m.restart(t, tx.client)
		if errors.Is(err, ErrUnknownOutcome) {
			committed = m.newestCommit(t, slices.Min(slices.Collect(maps.Keys(tx.wrote)))) > tx.start
		}
	}
	if committed {
		require.False(t, m.conflicts(tx))
		m.states, m.written = append(m.states, m.apply(tx)), append(m.written, tx.wrote)
	} else {
		require.True(t, crashes || errors.Is(err, txn.ErrAborted) && (marked || m.conflicts(tx)), "%v", err)
		for key := range tx.wrote {
			marks[key] = max(marks[key], tx.start)
		}
	}
	if crashes { // a reader resolves the locks
		m.backUp(t)
	}
}

func (m *model) newestCommit(t *rapid.T, key string) (commit uint64) {
	require.NoError(t, m.clients[0].withRow(ctx, key, func(r *row) bool {
		for _, v := range r.versions {
			commit = v.commit
		}
		return false
	}))
	return commit
}

func (m *model) restart(t *rapid.T, client int) {
	require.NoError(t, m.clients[client].Close())
	m.clients[client] = m.newClient(t)
	m.open = slices.DeleteFunc(m.open, func(tx *modelTx) bool { return tx.client == client })
}

// backUp compares a restored backup with the newest state.
func (m *model) backUp(t *rapid.T) {
	view, err := m.clients[0].Freeze(ctx)
	require.NoError(t, err)
	var content bytes.Buffer
	_, err = view.Write(ctx, 0, &content)
	require.NoError(t, errors.Join(err, view.Close()))
	db, err := Open(Config{Store: new(MemoryStore), Oracle: new(MemoryOracle)})
	require.NoError(t, err)
	defer db.Close()
	require.NoError(t, db.Restore(ctx, &content, 1))
	require.Equal(t, m.states[len(m.states)-1], contents(t, db, modelKeys...))
}

func contents(t require.TestingT, db *DB, keys ...string) map[string]string {
	all := map[string]string{}
	require.NoError(t, db.View(ctx, func(tx *Tx) error {
		for _, key := range keys {
			if value, err := tx.Get(ctx, key); err == nil {
				all[key] = string(value)
			} else if !errors.Is(err, ErrNotFound) {
				return err
			}
		}
		return nil
	}))
	return all
}

func TestDBIsAListOfCopies(t *testing.T) {
	testsize.Checks(t, 200, 20_000)
	rapid.Check(t, func(t *rapid.T) {
		rapid.SyncTest(t, func(t *rapid.T) {
			m := &model{level: Level(rapid.IntRange(0, 1).Draw(t, "level")), states: []map[string]string{{}}, written: []map[string]bool{nil}}
			m.clients = []*modelClient{m.newClient(t), m.newClient(t)}
			defer func() { m.clients[0].Close(); m.clients[1].Close() }()
			marks := map[string]uint64{}
			t.Repeat(map[string]func(*rapid.T){
				"begin": m.begin, "read": m.read, "read again": m.read, "back up": m.backUp,
				"write":        func(t *rapid.T) { m.write(t, m.pick(t)) },
				"commit":       func(t *rapid.T) { m.commit(t, marks) },
				"commit again": func(t *rapid.T) { m.commit(t, marks) },
				"wait":         func(t *rapid.T) { time.Sleep(rapid.SampledFrom([]time.Duration{2e8, 2e9, 12e9}).Draw(t, "time")) },
			})
			require.Equal(t, m.states[len(m.states)-1], contents(t, m.clients[1].DB, modelKeys...))
		})
	})
}
