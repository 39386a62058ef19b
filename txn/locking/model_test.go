package locking

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/coterie-go/coterie/internal/testkit/testsize"
	"github.com/coterie-go/coterie/transport/host"
	"github.com/coterie-go/coterie/txn"
)

const letters = "abcde" // the keys of the model

// modelLock lists the keys of a lock, present or not.
type modelLock struct {
	keys      string
	exclusive bool
}

func (l modelLock) conflicts(o modelLock) bool {
	return (l.exclusive || o.exclusive) && strings.ContainsAny(l.keys, o.keys)
}

// modelCall is a read or a write in progress.
type modelCall struct {
	modelLock
	write *string // nil for a read; empty for a Delete
	seen  map[string]string
	done  chan error
}

type modelTx struct {
	*Tx
	held     []modelLock
	buffered map[string]string // an empty value deletes
	call     *modelCall
	promised bool
}

// model is strict two-phase locking by its definition: a map, and a list of locks for each transaction.
type model struct {
	cfg       Config
	store     *Store
	committed map[string]string
	open      []*modelTx // oldest first
	discarded []txn.ID
	serial    int
}

func overlay(base, writes map[string]string) map[string]string {
	all := maps.Clone(base)
	maps.Copy(all, writes)
	maps.DeleteFunc(all, func(_, value string) bool { return value == "" })
	return all
}

// pick draws a transaction that does not wait. One exists unless there is a deadlock.
func (m *model) pick(t *rapid.T) *modelTx {
	if len(m.open) == 0 {
		m.begin(t)
	}
	return rapid.SampledFrom(slices.DeleteFunc(slices.Clone(m.open), func(tx *modelTx) bool { return tx.call != nil })).Draw(t, "tx")
}

func (m *model) drop(tx *modelTx) {
	m.open = slices.DeleteFunc(m.open, func(o *modelTx) bool { return o == tx })
}

func (m *model) begin(t *rapid.T) {
	m.serial++
	time.Sleep(time.Millisecond) // gives each transaction its own age
	tx := m.store.Begin()
	if rapid.Bool().Draw(t, "joined") {
		var err error
		tx, err = m.store.JoinAt(txn.ID(fmt.Sprint(m.serial)), time.Now())
		require.NoError(t, err)
	}
	m.open = append(m.open, &modelTx{Tx: tx, buffered: map[string]string{}})
}

func (m *model) access(t *rapid.T) {
	tx := m.pick(t)
	if tx.promised {
		require.ErrorIs(t, put(tx.Tx, "a"), ErrPrepared)
		return
	}
	m.serial++
	first := rapid.IntRange(0, len(letters)-1).Draw(t, "key")
	key, value := letters[first:first+1], fmt.Sprint(m.serial)
	c := &modelCall{modelLock: modelLock{key, true}, seen: map[string]string{}, done: make(chan error, 1)}
	var call func() error
	switch kind := rapid.SampledFrom([]string{"put", "delete", "get", "scan"}).Draw(t, "kind"); kind {
	case "put":
		c.write, call = &value, func() error { return tx.Put(ctx, key, []byte(value)) }
	case "delete":
		c.write, call = new(string), func() error { return tx.Delete(ctx, key) }
	case "get":
		c.exclusive = rapid.Bool().Draw(t, "for update")
		call = func() error {
			value, found, err := either(c.exclusive, tx.GetForUpdate, tx.Get)(ctx, key)
			if found {
				c.seen[key] = string(value)
			}
			return err
		}
	default:
		end := rapid.IntRange(first, len(letters)).Draw(t, "end")
		c.modelLock = modelLock{letters[first:end], rapid.Bool().Draw(t, "for update")}
		call = func() error { return c.scan(tx.Tx, key, letters[end:min(end+1, len(letters))]) }
	}
	tx.call = c
	go func() { c.done <- call() }()
}

func either[F any](first bool, a, b F) F {
	if first {
		return a
	}
	return b
}

func (c *modelCall) scan(tx *Tx, from, to string) error {
	entries, err := either(c.exclusive, tx.ScanForUpdate, tx.Scan)(ctx, from, to)
	if err != nil {
		return err
	}
	previous := ""
	for key, value := range entries {
		if key <= previous {
			return errors.New("the keys are out of order")
		}
		previous, c.seen[key] = key, string(value)
	}
	return nil
}

// advance takes a transaction one step towards its commit.
func (m *model) advance(t *rapid.T) {
	tx := m.pick(t)
	switch {
	case tx.id == "":
		require.NoError(t, tx.Commit(ctx))
	case tx.promised:
		require.NoError(t, m.store.Commit(ctx, tx.id))
	default:
		vote, err := m.store.Prepare(ctx, tx.id)
		require.NoError(t, err)
		tx.promised = len(tx.buffered) > 0
		require.Equal(t, either(tx.promised, txn.Yes, txn.ReadOnly), vote)
		if tx.promised {
			return
		}
	}
	m.committed = overlay(m.committed, tx.buffered)
	m.drop(tx)
}

func (m *model) abort(tx *modelTx) (err error) {
	if m.drop(tx); tx.id == "" {
		tx.Abort()
		return nil
	}
	m.discarded = append(m.discarded, tx.id)
	return m.store.Abort(ctx, tx.id)
}

func (m *model) restart(t *rapid.T) {
	require.NoError(t, m.store.Close())
	var err error
	m.store, err = Open(m.cfg)
	require.NoError(t, err)
	for _, tx := range slices.Clone(m.open) {
		if tx.promised {
			tx.Tx = m.store.joined[tx.id]
			require.NotNil(t, tx.Tx)
		} else if m.drop(tx); tx.id != "" {
			m.discarded = append(m.discarded, tx.id)
		}
	}
}

// rivals reports whether another transaction holds a lock that conflicts with l, or waits for such a lock.
func (m *model) rivals(tx *modelTx, l modelLock) (holds, waits bool) {
	for _, o := range m.open {
		holds = holds || o != tx && slices.ContainsFunc(o.held, l.conflicts)
		waits = waits || o != tx && o.call != nil && o.call.conflicts(l)
	}
	return holds, waits
}

// dropVictims checks that only a conflict aborts a transaction, and never the oldest or a prepared transaction.
func (m *model) dropVictims(t *rapid.T) {
	victims := slices.DeleteFunc(slices.Clone(m.open), func(tx *modelTx) bool { return !errors.Is(tx.Err(), ErrConflict) })
	for _, tx := range victims {
		wanted := false
		for _, l := range tx.held {
			_, waits := m.rivals(tx, l)
			wanted = wanted || waits
		}
		if tx.call != nil {
			holds, waits := m.rivals(tx, tx.call.modelLock)
			wanted = wanted || holds || waits
			require.ErrorIs(t, <-tx.call.done, ErrConflict)
		}
		require.True(t, wanted, "aborted without a conflict")
		require.False(t, tx.promised || tx == m.open[0], "the oldest or a prepared transaction has lost")
	}
	for _, tx := range victims {
		require.NoError(t, m.abort(tx))
	}
}

func (m *model) check(t *rapid.T) {
	synctest.Wait()
	m.dropVictims(t)
	for _, tx := range m.open {
		c := tx.call
		if c == nil || len(c.done) == 0 {
			continue
		}
		require.NoError(t, <-c.done)
		holds, _ := m.rivals(tx, c.modelLock)
		require.False(t, holds, "two transactions hold conflicting locks")
		if tx.held, tx.call = append(tx.held, c.modelLock), nil; c.write != nil {
			tx.buffered[c.keys] = *c.write
			continue
		}
		want := overlay(m.committed, tx.buffered)
		maps.DeleteFunc(want, func(key, _ string) bool { return !strings.Contains(c.keys, key) })
		require.Equal(t, want, c.seen)
	}
	running := len(m.open) == 0
	for _, tx := range m.open {
		if running = running || tx.call == nil; tx.call != nil {
			holds, waits := m.rivals(tx, tx.call.modelLock)
			require.True(t, holds || waits, "a transaction waits without a conflict")
		}
	}
	require.True(t, running, "deadlock")
	require.Equal(t, len(m.committed), m.store.Metrics().Keys)
	require.True(t, len(m.open) > 0 || m.store.Metrics().Locked == 0)
	for _, id := range m.discarded {
		_, err := m.store.Join(id)
		require.ErrorIs(t, err, txn.ErrUnknown)
	}
}

func TestStoreAgreesWithTheModel(t *testing.T) {
	testsize.Checks(t, 1000, 50_000)
	rapid.Check(t, func(t *rapid.T) {
		rapid.SyncTest(t, func(t *rapid.T) {
			m := &model{committed: map[string]string{}, cfg: Config{
				Policy:  rapid.SampledFrom([]Policy{WoundWait, WaitDie, Detect}).Draw(t, "policy"),
				Journal: new(host.MemoryJournal), CheckpointBytes: rapid.IntRange(0, 1).Draw(t, "checkpoint bytes"),
			}}
			var err error
			m.store, err = Open(m.cfg)
			require.NoError(t, err)
			defer func() { m.store.Close() }()
			abort := func(t *rapid.T) { require.NoError(t, m.abort(m.pick(t))) }
			steps := []func(*rapid.T){m.access, m.begin, m.access, m.access, m.advance, m.access, m.access, m.begin, m.advance, abort, m.restart}
			for range rapid.IntRange(20, 80).Draw(t, "steps") {
				steps[rapid.IntRange(0, len(steps)-1).Draw(t, "step")](t)
				m.check(t)
			}
		})
	})
}

// The search of the ranges enters no subtree without a match, so the depth bounds its time.
func TestRangeTreeStaysShallow(t *testing.T) {
	var depth func(*rangeTree) int
	depth = func(n *rangeTree) int {
		if n == nil {
			return 0
		}
		return 1 + max(depth(n.left), depth(n.right))
	}
	s := open(t, Config{})
	tx := s.Begin()
	for i := range 1 << 14 {
		_, err := tx.Scan(ctx, fmt.Sprintf("%06d/", i), fmt.Sprintf("%06d/z", i))
		require.NoError(t, err)
	}
	require.Less(t, depth(s.locks.ranges), 4*14)
	tx.Abort()
	require.Nil(t, s.locks.ranges)
}

// A request takes time for the locks that overlap it.
func TestGrowingScanLocksOnlyItsNewKeys(t *testing.T) {
	tx := open(t, Config{}).Begin()
	defer tx.Abort()
	for _, r := range [][2]string{{"k", "m"}, {"k", "p"}, {"l", "n"}, {"n", ""}, {"c", ""}, {"", "z"}, {"", ""}} {
		_, err := tx.Scan(ctx, r[0], r[1])
		require.NoError(t, err)
	}
	_, err := tx.ScanForUpdate(ctx, "d", "q")
	require.NoError(t, err)
	var held []claim
	for _, r := range tx.locks {
		held = append(held, r.claim)
	}
	require.Equal(t, []claim{
		{"k", "m", true, false}, {"m", "p", true, false}, {"p", "", true, false}, {"c", "k", true, false}, {"", "c", true, false},
		{"d", "q", true, true},
	}, held)
}
