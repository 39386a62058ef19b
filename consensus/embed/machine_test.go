package embed

import (
	"bytes"
	"context"
	"encoding/binary"
	"io"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/consensustest"
	"github.com/coterie-go/coterie/consensus/kv"
	"github.com/coterie-go/coterie/consensus/mq"
	"github.com/coterie-go/coterie/internal/replica"
	"github.com/coterie-go/coterie/internal/testkit"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
	"github.com/coterie-go/coterie/internal/wire"
)

// counter is a state machine of a user. Each command adds its length.
type counter struct{ sum uint64 }

func (c *counter) Apply(e coterie.Entry) []byte {
	c.sum += uint64(len(e.Command))
	return strconv.AppendUint(nil, c.sum, 10)
}
func (c *counter) Query([]byte) ([]byte, error) { return strconv.AppendUint(nil, c.sum, 10), nil }
func (c *counter) Restore(r io.Reader) error    { return binary.Read(r, binary.BigEndian, &c.sum) }
func (c *counter) Snapshot() (func(io.Writer) error, error) {
	sum := c.sum
	return func(w io.Writer) error { return binary.Write(w, binary.BigEndian, sum) }, nil
}

// direct is a replica that applies each command at once. It lets the usual clients drive a machine, and keeps the log.
type direct struct {
	consensus.Waiter // nil; for the methods that no test calls
	*machine
	log [][]byte
	now time.Time
}

func newDirect(custom coterie.StateMachine) (*direct, stores) {
	d := &direct{machine: must(newMachine(Config{StateMachine: custom})), now: time.Unix(1_800_000_000, 0)}
	d.apply(d.Settle())
	return d, newStores(d, nil)
}

func (d *direct) apply(command []byte) []byte {
	d.log = append(d.log, command)
	return d.Apply(coterie.Entry{Index: uint64(len(d.log)), Time: d.now, Command: command})
}

func (d *direct) OpenSession(context.Context) (uint64, error)          { return 1, nil }
func (d *direct) Read(_ context.Context, query []byte) ([]byte, error) { return d.Query(query) }
func (d *direct) ProposeAs(_ context.Context, _ consensus.Tag, command []byte) ([]byte, error) {
	if err := d.CheckCommand(command); err != nil {
		return nil, err
	}
	return d.apply(command), nil
}

func snapshotOf(m *machine) []byte {
	var b bytes.Buffer
	if err := must(m.Snapshot())(&b); err != nil {
		panic(err)
	}
	return b.Bytes()
}

// The model is a set of keys and a count of jobs. The keys or the queue reject some commits.
func TestCommitChangesBothStoresOrNone(t *testing.T) {
	testsize.Checks(t, 100, 1000)
	rapid.Check(t, func(t *rapid.T) {
		const room = 4
		ctx := t.Context()
		d, s := newDirect(nil)
		require.NoError(t, s.Queues().Declare(ctx, mq.Queue{Name: "orders", Topics: orders.Topics, MaxMessages: room}))
		keys, jobs, done := map[string]bool{}, 0, map[int]Result{}
		t.Repeat(map[string]func(*rapid.T){
			"order": func(t *rapid.T) {
				number := rapid.IntRange(0, 7).Draw(t, "order")
				key := strconv.Itoa(number)
				txn, batch := order(key)
				ctx, keyed := ctx, number%2 == 0
				if keyed {
					ctx = withOnce(ctx, key)
				}
				res, err := s.Commit(ctx, txn, batch)
				switch first, repeated := done[number]; {
				case keyed && repeated:
					require.NoError(t, err)
					require.Equal(t, first, res)
				case jobs == room:
					require.ErrorIs(t, err, coterie.ErrOverloaded)
				case keys[key]:
					require.ErrorIs(t, err, ErrCondition)
				default:
					require.NoError(t, err)
					keys[key], jobs, done[number] = true, jobs+1, res
				}
			},
			"work": func(t *rapid.T) {
				taken := must(s.Queues().Take(ctx, mq.Take{Queue: "orders"}))
				if len(taken) == 0 {
					return
				}
				key := string(taken[0].Body)
				result := kv.Txn{Then: []kv.Op{kv.Delete{Span: kv.Key(key)}}}
				_, err := s.Commit(ctx, kv.Txn{Then: []kv.Op{result.Then[0], kv.Put{Key: "x", Lease: 1 << 40}}}, mq.Batch{Ack: taken})
				require.ErrorIs(t, err, kv.ErrNoLease)
				must(s.Commit(ctx, result, mq.Batch{Ack: taken}))
				delete(keys, key)
				jobs--
				_, err = s.Commit(ctx, kv.Txn{Then: []kv.Op{kv.Put{Key: "late"}}}, mq.Batch{Ack: taken})
				require.ErrorIs(t, err, mq.ErrStale)
			},
			"restore": func(t *rapid.T) {
				saved := snapshotOf(d.machine)
				d.machine = must(newMachine(Config{}))
				require.NoError(t, d.Restore(bytes.NewReader(saved)))
				require.Equal(t, saved, snapshotOf(d.machine))
			},
			"": func(t *rapid.T) {
				require.Equal(t, len(keys), must(s.KV().Status(ctx)).Keys)
				require.Equal(t, jobs, must(s.Queues().Inspect(ctx, "orders")).Depth)
			},
		})
	})
}

func TestElseRunsWithoutTheBatch(t *testing.T) {
	_, s := newDirect(nil)
	require.NoError(t, s.Queues().Declare(t.Context(), orders))
	place(t, &s, "7")
	txn, batch := order("7")
	txn.Else = []kv.Op{kv.Put{Key: "repeats", Sequential: true}}
	for range 2 {
		res, err := s.Commit(withOnce(t.Context(), "one request"), txn, batch)
		require.NoError(t, err)
		require.False(t, res.Succeeded)
		require.Empty(t, res.Published)
	}
	require.Equal(t, 2, must(s.KV().Status(t.Context())).Keys)
	require.Equal(t, 1, must(s.Queues().Inspect(t.Context(), "orders")).Depth)
}

func TestIdempotencyKeysAreBounded(t *testing.T) {
	var table onceTable
	begun, runs := time.Unix(1_800_000_000, 0), 0
	apply := func(key byte, command string, after time.Duration) byte {
		return table.apply(onceKey{key}, []byte(command), begun.Add(after), func(int64) ([]byte, error) { runs++; return make([]byte, onceBytes/4), nil })[0]
	}
	for key := range byte(4) {
		require.Equal(t, onceAnswered, apply(key, "put", 0))
	}
	require.Equal(t, onceReused, apply(0, "delete", 0))
	require.Equal(t, onceFull, apply(4, "put", onceShortest-1))
	require.Equal(t, onceAnswered, apply(0, "put", onceShortest-1))
	require.Equal(t, 4, runs)

	require.Equal(t, onceAnswered, apply(3, "put", onceLongest-1), "a full table drops the oldest key only")
	require.Equal(t, 4, runs)
	require.Len(t, table.byKey, 3)
	require.Equal(t, onceAnswered, apply(3, "delete", onceLongest))
	require.Len(t, table.byKey, 1)
}

// everyKind returns a machine whose log has each kind of command.
func everyKind(tb testing.TB) *direct {
	tb.Helper()
	ctx := tb.Context()
	d, s := newDirect(new(counter))
	require.NoError(tb, s.Queues().Declare(ctx, orders))
	must(s.KV().Grant(ctx, time.Minute))
	txn, batch := order("7")
	must(s.Commit(withOnce(ctx, "key"), txn, batch))
	must(s.Commit(ctx, kv.Txn{Then: []kv.Op{kv.Put{Key: "alone"}}}, mq.Batch{}))
	must(s.StateMachine().Propose(ctx, []byte("five!")))
	return d
}

func TestMachineCanBeReplicated(t *testing.T) {
	consensustest.Check(t, consensustest.Config{
		New:      func() coterie.StateMachine { return must(newMachine(Config{StateMachine: new(counter)})) },
		Commands: append(everyKind(t).log, []byte{kindCommit, 9}, []byte{kindOnce}),
		Queries:  [][]byte{{kindCustom}, {kindCommit}},
	})
}

func TestStoredFormats(t *testing.T) {
	d := everyKind(t)
	var log []byte
	for _, command := range d.log {
		log = wire.AppendBytes(log, command)
	}
	replayed := &direct{machine: must(newMachine(Config{StateMachine: new(counter)})), now: d.now}
	for r := wire.NewReader(testkit.ReadGolden(t, "commands-1.golden", log)); r.Len() > 0; {
		replayed.apply(r.Bytes())
	}
	testkit.EqualGolden(t, "snapshot-1.golden", snapshotOf(replayed.machine))

	restored, s := newDirect(new(counter))
	require.NoError(t, restored.Restore(bytes.NewReader(testkit.ReadGolden(t, "snapshot-1.golden", nil))))
	txn, batch := order("7")
	require.True(t, must(s.Commit(withOnce(t.Context(), "key"), txn, batch)).Succeeded)
	require.Equal(t, 1, must(s.Queues().Inspect(t.Context(), "orders")).Depth)
	require.Equal(t, "5", string(must(s.StateMachine().Read(t.Context(), nil))))
}

func TestCutOrNewerSnapshotIsRejected(t *testing.T) {
	whole := snapshotOf(everyKind(t).machine)
	restore := func(b []byte) error {
		return must(newMachine(Config{StateMachine: new(counter)})).Restore(bytes.NewReader(b))
	}
	for cut := range whole {
		require.Error(t, restore(whole[:cut]), "after %d bytes", cut)
	}
	require.ErrorAs(t, restore(slices.Concat([]byte{snapshotFormat + 1}, whole[1:])), new(*coterie.FormatError))
	require.ErrorContains(t, must(newMachine(Config{})).Restore(bytes.NewReader(whole)), "Config.StateMachine")
}

func TestSnapshotOfManyChunks(t *testing.T) {
	for _, size := range []int{chunkBytes - 100, 5 * chunkBytes} {
		d, s := newDirect(nil)
		for extra := range 60 { // one of them ends a section with a full chunk
			must(s.KV().Put(t.Context(), "key", make([]byte, size+extra)))
			require.NoError(t, s.KV().Compact(t.Context(), must(s.KV().Status(t.Context())).Revision))
			saved, other := snapshotOf(d.machine), must(newMachine(Config{}))
			require.NoError(t, other.Restore(bytes.NewReader(saved)))
			require.True(t, bytes.Equal(saved, snapshotOf(other)), "%d bytes", size+extra)
		}
	}
}

func TestUnknownCommandStopsTheMachine(t *testing.T) {
	m := must(newMachine(Config{}))
	for _, command := range [][]byte{{kindCustom}, {kindRules + 1}, {kindEach, 1, kindCustom}} {
		require.ErrorAs(t, m.CheckCommand(command), new(*coterie.FormatError))
		require.Panics(t, func() { m.Apply(coterie.Entry{Command: command}) })
	}
}

func FuzzMachine(f *testing.F) {
	d := everyKind(f)
	for _, command := range append(d.log, snapshotOf(d.machine)) {
		f.Add(command)
	}
	f.Fuzz(func(t *testing.T, input []byte) {
		m := must(newMachine(Config{}))
		if m.CheckCommand(input) == nil {
			m.Apply(coterie.Entry{Index: 1, Time: d.now, Command: input})
		}
		_, _ = m.Query(input)
		require.NoError(t, m.Restore(bytes.NewReader(snapshotOf(m))))
		_ = m.Restore(bytes.NewReader(input))
	})
}

func TestOnlyAMachineWithoutAUsersPartIsComparedUnasked(t *testing.T) {
	require.False(t, replica.Find(must(newMachine(Config{}))).SnapshotsVary)
	require.True(t, replica.Find(must(newMachine(Config{StateMachine: new(counter)}))).SnapshotsVary)
}
