package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math"
	"math/big"
	"net/netip"
	"reflect"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/consensustest"
	"github.com/coterie-go/coterie/crdt"
)

// fullMachine has the optional methods, which a node finds only at run time.
type fullMachine interface {
	coterie.StateMachine
	consensus.Checker
	consensus.Upgrader
	consensus.Batcher
}

// local is a Caller that runs one state machine without a cluster. It records the commands and queries.
type local struct {
	fullMachine
	commands, queries [][]byte
}

func newMachine(t require.TestingT, v version) fullMachine {
	m, err := v.NewMachine()
	require.NoError(t, err)
	return m.(fullMachine)
}

func newLocal(t require.TestingT, v version) *local { return &local{fullMachine: newMachine(t, v)} }

func (l *local) Propose(_ context.Context, command []byte) ([]byte, error) {
	if err := l.CheckCommand(command); err != nil {
		return nil, err
	}
	l.commands = append(l.commands, command)
	index := uint64(len(l.commands))
	return l.Apply(coterie.Entry{Index: index, Command: command}), l.EndBatch(index, nil)
}

func (l *local) Read(_ context.Context, query []byte) ([]byte, error) {
	l.queries = append(l.queries, query)
	return l.Query(query)
}

func (l *local) switchOn(t require.TestingT) {
	if command := l.Upgrade(); command != nil {
		_, err := l.Propose(context.Background(), command)
		require.NoError(t, err)
	}
}

func snapshotOf(t require.TestingT, m coterie.StateMachine) *bytes.Buffer {
	write, err := m.Snapshot()
	require.NoError(t, err)
	var b bytes.Buffer
	require.NoError(t, write(&b))
	return &b
}

// drawCall returns a call of the bank that gives its result as text.
func drawCall(t *rapid.T) func(Caller) string {
	account := rapid.SampledFrom([]string{"ann", "bob", "cy", "", "\xff"})
	from, to := account.Draw(t, "from"), account.Draw(t, "to")
	cents := rapid.SampledFrom([]int64{1, 2, 50, 0, -1, math.MaxInt64}).Draw(t, "cents")
	ctx, cancel := context.WithCancel(context.Background())
	cancel() // local ignores it, and a call then returns ErrNotYet without a pause
	return rapid.SampledFrom([]func(Caller) string{
		func(c Caller) string { return fmt.Sprint(Deposit(ctx, c, Payment{to, cents})) },
		func(c Caller) string { return fmt.Sprint(Transfer(ctx, c, Move{from, to, cents})) },
		func(c Caller) string { return fmt.Sprint(Balance(ctx, c, from)) },
		func(c Caller) string { return fmt.Sprint(Freeze(ctx, c, from)) },
		func(c Caller) string { return fmt.Sprint(ListFrozen(ctx, c, struct{}{})) },
	}).Draw(t, "call")
}

// Until the switch, each restore may also change the version of the program.
func TestRestoreAtAnyPointGivesTheSameResults(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		steady, restored := newLocal(t, bankSpec), newLocal(t, bankSpec)
		versions := []version{bankSpec, oldSpec()}
		restore := func(t *rapid.T) {
			next := newLocal(t, rapid.SampledFrom(versions).Draw(t, "version"))
			require.NoError(t, next.Restore(snapshotOf(t, restored)))
			restored = next
		}
		call := func(t *rapid.T) {
			call := drawCall(t)
			require.Equal(t, call(steady), call(restored))
		}
		switchAt := rapid.IntRange(0, 40).Draw(t, "switchAt")
		for step := range 40 {
			if step == switchAt {
				versions = versions[:1]
				restore(t)
				steady.switchOn(t)
				restored.switchOn(t)
			}
			if rapid.Bool().Draw(t, "restores") {
				restore(t)
			}
			call(t)
		}
		require.Equal(t, snapshotOf(t, steady).String(), snapshotOf(t, restored).String())
	})
}

func TestBankCanBeReplicated(t *testing.T) {
	t.Parallel()
	ctx, l := t.Context(), newLocal(t, bankSpec)
	Deposit(ctx, l, Payment{"ann", 10})
	Transfer(ctx, l, Move{"ann", "bob", 3})
	l.switchOn(t)
	for _, account := range []string{"ann", "bob", "nobody"} {
		Transfer(ctx, l, Move{account, "cy", 1})
		Freeze(ctx, l, account)
		Transfer(ctx, l, Move{account, "cy", 1})
		Balance(ctx, l, account)
	}
	ListFrozen(ctx, l, struct{}{})
	consensustest.Check(t, consensustest.Config{
		New: func() coterie.StateMachine { return newMachine(t, bankSpec) }, Commands: l.commands, Queries: l.queries,
	})
}

func TestReplicaStopsAtUnknownCommand(t *testing.T) {
	t.Parallel()
	for command, want := range map[string]string{
		`{"Op":{"Name":"steal","Version":1}}`:                              `no "steal" of version 1`,
		`{"Op":{"Name":"deposit","Version":1},"In":{"To":"ann","Fee":1}}`:  `unknown field "Fee"`,
		`{"Op":{"Name":"balance","Version":1,"Query":true},"In":"nobody"}`: "queries to Read",
		`{"Op":{"Version":3}}`:                                             "upgrade this node",
		`{}`:                                                               `no "" of version 0`,
		`deposit`:                                                          "invalid character",
	} {
		m := newMachine(t, bankSpec)
		assert.ErrorContains(t, m.CheckCommand([]byte(command)), want)
		m.Apply(coterie.Entry{Index: 7, Command: []byte(command)})
		m.Apply(coterie.Entry{Index: 8, Command: []byte(`{"Op":{"Name":"deposit","Version":1},"In":{"To":"ann","Cents":1}}`)})
		assert.ErrorContains(t, m.EndBatch(8, nil), want)
		assert.ErrorContains(t, m.EndBatch(8, nil), "entry 7")
		assert.JSONEq(t, `{"Version":1,"State":{}}`, snapshotOf(t, m).String())
	}
}

func TestRestoreRejectsUnknownData(t *testing.T) {
	t.Parallel()
	for stored, want := range map[string]string{
		`{"Version":2,"State":{"Frozen":{}}}`: "upgrade this node",
		`{"Version":1,"State":{"Frozen":{}}}`: `unknown field "Frozen"`,
		`{"Version":1,"State":{"Balances":`:   "unexpected EOF",
	} {
		assert.ErrorContains(t, newMachine(t, oldSpec()).Restore(bytes.NewBufferString(stored)), want)
	}
}

// cell is a state with one value.
type cell[T any] struct {
	Value T `json:",omitzero"`
}

// cellSpec has a command that replaces the value, and a query that returns it.
func cellSpec[T any]() (spec *Spec[cell[T]], set Call[T, bool], get Call[bool, T]) {
	spec = new(Spec[cell[T]])
	set = Command(spec, "set", 1, func(c *cell[T], _ coterie.Entry, value T) (bool, error) {
		c.Value = value
		return true, nil
	})
	get = Query(spec, "get", 1, func(c *cell[T], _ bool) (T, error) { return c.Value, nil })
	return spec, set, get
}

func newCellError[T any]() error {
	spec, _, _ := cellSpec[T]()
	_, err := spec.NewMachine()
	return err
}

func TestNewMachineRejectsBadSpec(t *testing.T) {
	t.Parallel()
	type tree struct {
		Planted  time.Time `json:"planted,omitzero"`
		Children []*tree   `json:",omitzero"`
	}
	type sparse struct {
		Tags map[string]bool `json:",omitempty"`
	}
	assert.NoError(t, newCellError[tree]())
	assert.ErrorContains(t, newCellError[map[string]*struct{ hidden int }](), "the field hidden")
	assert.ErrorContains(t, newCellError[[]struct{ Untagged int }](), "the field Untagged")
	assert.ErrorContains(t, newCellError[sparse](), "the field Tags")
	assert.ErrorContains(t, newCellError[map[string]any](), "the type interface")
	assert.ErrorContains(t, newCellError[map[[2]byte]int](), "the key of map[[2]uint8]int")
	assert.ErrorContains(t, newCellError[map[string]big.Int](), "store the pointer")
	assert.ErrorContains(t, newCellError[struct {
		time.Time
		Note string
	}](), "give that field a name")
	assert.ErrorContains(t, newCellError[struct{ *big.Int }](), "give that field a name")
	assert.NoError(t, newCellError[map[netip.Addr]int]())
	assert.ErrorContains(t, newCellError[*big.Float](), "big.Float has its own encoding")
	assert.ErrorContains(t, newCellError[crdt.GSet[string]](), "Spec.Lossless")
	assert.ErrorContains(t, newCellError[slog.Level](), "Spec.Lossless")
	assert.ErrorContains(t, newCellError[*time.Time](), "omitempty")

	spec, _, _ := cellSpec[int]()
	assert.Panics(t, func() { Query(spec, "get", 1, func(*cell[int], int) (int, error) { return 0, nil }) })
	spec.Errors = []error{errors.New("twice"), errors.New("twice")}
	_, err := spec.NewMachine()
	assert.ErrorContains(t, err, `the text "twice"`)
	_, err = new(Spec[Bank]).NewMachine()
	assert.ErrorContains(t, err, "at least one command")
}

// rich has each kind of value that a snapshot must copy.
type rich struct {
	Lists  map[int][]*cell[int] `json:",omitzero"`
	Pair   [2][]byte            `json:",omitzero"`
	Empty  []string             `json:",omitzero"`
	Large  *big.Int             `json:",omitempty"`
	Ratios []*big.Rat           `json:",omitzero"`
	Never  *time.Time           `json:",omitempty"`
}

func TestSnapshotIsADeepCopy(t *testing.T) {
	t.Parallel()
	spec, set, _ := cellSpec[rich]()
	spec.Lossless = []reflect.Type{reflect.TypeFor[big.Int](), reflect.TypeFor[big.Rat]()}
	change := Command(spec, "change", 1, func(c *cell[rich], _ coterie.Entry, _ bool) (bool, error) {
		r := c.Value
		r.Lists[1][0].Value++
		r.Lists[1][1] = nil
		r.Lists[2] = nil
		r.Pair[1][0]++
		r.Large.SetBit(r.Large, 0, 0)
		r.Ratios[0].Num().SetInt64(5)
		*r.Never = time.Unix(1, 0).UTC()
		return true, nil
	})
	l := newLocal(t, spec)
	_, err := set(t.Context(), l, rich{
		Lists: map[int][]*cell[int]{1: {{1}, {2}}}, Pair: [2][]byte{nil, {1}}, Empty: []string{},
		Large: big.NewInt(7), Ratios: []*big.Rat{big.NewRat(1, 3)}, Never: new(time.Time),
	})
	require.NoError(t, err)
	write, err := l.Snapshot()
	require.NoError(t, err)
	_, err = change(t.Context(), l, true)
	require.NoError(t, err)

	var written bytes.Buffer
	require.NoError(t, write(&written))
	assert.JSONEq(t, `{"Version":1, "State":{"Value":{"Lists":{"1":[{"Value":1},{"Value":2}]}, "Pair":[null,"AQ=="], "Empty":[],
		"Large":7, "Ratios":["1/3"], "Never":"0001-01-01T00:00:00Z"}}}`, written.String())
}

// An ORSet hides its maps behind a pointer, and a GSet has no JSON that could copy it.
func TestSnapshotCopiesStoredCRDTs(t *testing.T) {
	t.Parallel()
	type sets struct {
		Items coterie.Stored[crdt.ORSet[string]] `json:",omitzero"`
		Seen  coterie.Stored[crdt.GSet[string]]  `json:",omitzero"`
	}
	spec := &Spec[sets]{Lossless: []reflect.Type{reflect.TypeOf(sets{}.Items), reflect.TypeOf(sets{}.Seen)}}
	add := Command(spec, "add", 1, func(s *sets, _ coterie.Entry, item string) (bool, error) {
		s.Items.V.Add("cluster", item)
		s.Seen.V.Add(item)
		return true, nil
	})
	l := newLocal(t, spec)
	add(t.Context(), l, "bread")
	want := snapshotOf(t, l).String()
	write, err := l.Snapshot()
	require.NoError(t, err)
	add(t.Context(), l, "milk")
	var written bytes.Buffer
	require.NoError(t, write(&written))
	assert.Equal(t, want, written.String())
}

// label has its own encoding.
type label string

func (l label) MarshalJSON() ([]byte, error)  { return json.Marshal(string(l)) }
func (l *label) UnmarshalJSON(b []byte) error { return json.Unmarshal(b, (*string)(l)) }

func TestHiddenInvalidUTF8FailsTheSnapshot(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]error{"a\xc3": errors.ErrUnsupported, "\\\xc3": errors.ErrUnsupported, "\ufffd": nil, `\ufffd`: nil} {
		spec, _, _ := cellSpec[label]()
		spec.Lossless = []reflect.Type{reflect.TypeFor[label]()}
		store := Command(spec, "store", 1, func(c *cell[label], _ coterie.Entry, raw []byte) (bool, error) {
			c.Value = label(raw)
			return true, nil
		})
		l := newLocal(t, spec)
		store(t.Context(), l, []byte(text))
		_, err := l.Snapshot()
		assert.ErrorIs(t, err, want, "%q", text)
	}
}

func TestPanicOfAQueryIsAnError(t *testing.T) {
	t.Parallel()
	spec, _, _ := cellSpec[[]int]()
	first := Query(spec, "first", 1, func(c *cell[[]int], _ bool) (int, error) { return c.Value[0], nil })
	_, err := first(t.Context(), newLocal(t, spec), true)
	assert.ErrorContains(t, err, "index out of range")
}

func TestValuesThatJSONWouldChangeAreRejected(t *testing.T) {
	t.Parallel()
	spec, set, _ := cellSpec[string]()
	cut := Command(spec, "cut", 1, func(c *cell[string], _ coterie.Entry, in struct{ Bytes, hidden int }) (string, error) {
		c.Value = c.Value[:in.Bytes]
		return c.Value, nil
	})
	ctx, l := t.Context(), newLocal(t, spec)

	_, err := set(ctx, l, "\xff")
	assert.ErrorIs(t, err, errors.ErrUnsupported, "invalid UTF-8 in an argument")
	_, err = cut(ctx, l, struct{ Bytes, hidden int }{hidden: 1})
	assert.ErrorIs(t, err, errors.ErrUnsupported, "an unexported field in an argument")
	assert.Empty(t, l.commands)

	set(ctx, l, "é")
	_, err = cut(ctx, l, struct{ Bytes, hidden int }{Bytes: 1})
	assert.ErrorIs(t, err, coterie.ErrUnknownOutcome, "invalid UTF-8 in a result")
	write, err := l.Snapshot()
	require.NoError(t, err)
	assert.ErrorIs(t, write(io.Discard), errors.ErrUnsupported, "invalid UTF-8 in the state")

	set(ctx, l, "e")
	assert.Contains(t, snapshotOf(t, l).String(), `"e"`, "a command has replaced the value")
}

func TestMapsAreCopiedAndStayNonNil(t *testing.T) {
	t.Parallel()
	spec, set, get := cellSpec[map[string]int]()
	ctx, l := t.Context(), newLocal(t, spec)
	argument := map[string]int{}
	set(ctx, l, argument)
	argument["by the proposer"] = 1
	result, err := get(ctx, l, true)
	require.NoError(t, err)
	result["by the reader"] = 1

	require.NoError(t, l.Restore(snapshotOf(t, l)))
	result, err = get(ctx, l, true)
	require.NoError(t, err)
	assert.Equal(t, map[string]int{}, result)
}

// slow is a number whose encoding waits until release is closed.
type slow int

var release chan struct{}

func (s slow) MarshalJSON() ([]byte, error) {
	<-release
	return json.Marshal(int(s))
}

// If Snapshot or Apply waited for the encoder, synctest would report a deadlock.
func TestApplyGoesOnWhileSnapshotEncodes(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		release = make(chan struct{})
		spec, _, _ := cellSpec[slow]()
		add := Command(spec, "add", 1, func(c *cell[slow], _ coterie.Entry, n int) (int, error) {
			c.Value += slow(n)
			return int(c.Value), nil
		})
		l := newLocal(t, spec)
		add(t.Context(), l, 1)
		write, err := l.Snapshot()
		require.NoError(t, err)
		var written bytes.Buffer
		done := make(chan error)
		go func() { done <- write(&written) }()
		synctest.Wait()

		sum, err := add(t.Context(), l, 1)
		require.NoError(t, err)
		assert.Equal(t, 2, sum)
		close(release)
		require.NoError(t, <-done)
		assert.JSONEq(t, `{"Version":1,"State":{"Value":1}}`, written.String())
	})
}
