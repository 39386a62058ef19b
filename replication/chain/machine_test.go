package chain

import (
	"bytes"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/compaction"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
)

// counting counts how often each command is applied.
type counting struct {
	registers
	times map[string]int
}

func (c counting) Apply(e coterie.Entry) []byte {
	c.times[string(e.Command)]++
	return c.registers.Apply(e)
}

// Each request is applied once, in whatever order and however often its copies stand in the history, across snapshots;
// those of an earlier incarnation never after one of a later. Two machines of one history are equal.
func TestSessionsApplyEachRequestOnce(t *testing.T) {
	testsize.Checks(t, 300, 20_000)
	rapid.Check(t, func(t *rapid.T) {
		sm := counting{registers{}, map[string]int{}}
		m, again := newMachine(sm, compaction.Spacing{}), newMachine(registers{}, compaction.Spacing{})
		type origin struct {
			boot, next uint64
			open       map[uint64]bool // asked for, not answered
		}
		nodes := map[coterie.NodeID]*origin{"a": {boot: 1, next: 1, open: map[uint64]bool{}}, "b": {boot: 1, next: 1, open: map[uint64]bool{}}}
		var flying []Entry // copies on their way
		seq, told := uint64(0), map[string]int{}
		for range rapid.IntRange(1, 80).Draw(t, "steps") {
			id := rapid.SampledFrom([]coterie.NodeID{"a", "b"}).Draw(t, "node")
			o := nodes[id]
			switch rapid.IntRange(0, 9).Draw(t, "do") {
			case 0, 1, 2:
				o.open[o.next] = true
				o.next++
				fallthrough
			case 3: // send all that is open
				floor := o.next
				for i := range o.open {
					floor = min(floor, i)
				}
				for i := floor; i < o.next; i++ {
					if o.open[i] {
						flying = append(flying, Entry{Origin: id, Boot: o.boot, ID: i, Floor: floor, Command: []byte{id[0], byte(o.boot), byte(i)}})
					}
				}
			case 4: // a restart forgets
				*o = origin{boot: o.boot + 1, next: 1, open: map[uint64]bool{}}
			case 5: // a snapshot goes to another machine
				write, err := m.snapshot()
				if err != nil {
					t.Fatal(err)
				}
				var b bytes.Buffer
				if err := write(&b); err != nil {
					t.Fatal(err)
				}
				fresh := newMachine(sm, compaction.Spacing{})
				if err := fresh.restore(&b); err != nil {
					t.Fatal(err)
				}
				m = fresh
			default:
				if len(flying) == 0 {
					continue
				}
				e := flying[rapid.IntRange(0, len(flying)-1).Draw(t, "which")]
				seq++
				tell := func(e *Entry, _ []byte) {
					told[string(e.Command)]++
					if o := nodes[e.Origin]; e.Boot == o.boot {
						delete(o.open, e.ID)
					}
				}
				require.NoError(t, m.apply(seq, []Entry{e}, tell))
				require.NoError(t, again.apply(seq, []Entry{e}, func(*Entry, []byte) {}))
			}
		}
		for command, n := range sm.times {
			if n != 1 || told[command] != 1 {
				t.Fatalf("%q was applied %d times, told %d times", command, n, told[command])
			}
		}
		for _, e := range flying { // a response never comes for what was not applied
			if o := nodes[e.Origin]; e.Boot == o.boot && !o.open[e.ID] && sm.times[string(e.Command)] == 0 {
				t.Fatalf("%q is over and was not applied", e.Command)
			}
		}
		one, two := m.sessions, again.sessions
		if len(one) != len(two) {
			t.Fatalf("%d sessions and %d", len(one), len(two))
		}
	})
}

// A session's memory is bounded by what is in progress.
func TestSessionsForget(t *testing.T) {
	m := newMachine(registers{}, compaction.Spacing{})
	for id := uint64(1); id <= 10_000; id++ {
		require.NoError(t, m.apply(id, []Entry{{Origin: "a", Boot: 1, ID: id, Floor: max(id, 10) - 9, Command: []byte("x=1")}}, func(*Entry, []byte) {}))
	}
	require.LessOrEqual(t, len(m.sessions["a"].done), 2*minDone)
	require.NoError(t, m.apply(10_001, []Entry{{Command: appendNodes(nil, []coterie.NodeID{"b"})}}, nil))
	require.Empty(t, m.sessions)
}

// An object is dirty exactly while an update of it stands in the history and was not applied.
func TestDirtyAgreesWithLooking(t *testing.T) {
	testsize.Checks(t, 300, 20_000)
	rapid.Check(t, func(t *rapid.T) {
		d := newDirty(func(command []byte) []byte {
			if command[0] == '*' {
				return nil
			}
			return command
		})
		var history []Entry // the oracle
		applied := uint64(0)
		for range rapid.IntRange(1, 60).Draw(t, "steps") {
			if rapid.Bool().Draw(t, "append") {
				first := applied + 1 + uint64(rapid.IntRange(0, len(history)-int(applied)).Draw(t, "first"))
				history = history[:first-1]
				for range rapid.IntRange(1, 4).Draw(t, "entries") {
					e := Entry{Origin: "a", Command: []byte{rapid.SampledFrom([]byte("xyz*")).Draw(t, "key")}}
					if rapid.IntRange(0, 5).Draw(t, "own") == 0 {
						e = Entry{}
					}
					history = append(history, e)
				}
				d.append(first, history[first-1:])
			} else {
				applied += uint64(rapid.IntRange(0, len(history)-int(applied)).Draw(t, "apply"))
				d.applied(applied)
			}
			for _, key := range []string{"x", "y", "z", ""} {
				want := true
				for i := int(applied); i < len(history); i++ {
					if c := string(history[i].Command); key == "" || c == key || c == "*" {
						want = false
					}
				}
				var k []byte
				if key != "" {
					k = []byte(key)
				}
				if got := d.clean(k, applied); got != want {
					t.Fatalf("%q clean %v, want %v", key, got, want)
				}
			}
		}
	})
}

// An empty command, which lets the time of a deadline come, may change any object, and has no key.
func TestEmptyCommandIsOfAllObjects(t *testing.T) {
	d := newDirty(func(command []byte) []byte { return command[:1] })
	d.append(1, []Entry{{Origin: "a", Command: []byte("x=1")}, {Origin: "a"}})
	require.False(t, d.clean([]byte("y"), 1))
	d.applied(2)
	require.True(t, d.clean([]byte("y"), 2))
}
