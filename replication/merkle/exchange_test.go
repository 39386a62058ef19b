package merkle

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/coterie-go/coterie/internal/testkit/habittest"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
	"github.com/coterie-go/coterie/internal/wire"
)

// exchange runs an exchange over a perfect link.
func exchange(t require.TestingT, a, b *Tree) (map[string]Side, Stats) {
	x := NewExchange(a, 7)
	found := map[string]Side{}
	var want Stats
	for !x.Done() {
		require.True(t, IsRequest(x.Request()))
		reply, err := Answer(b, x.Request())
		require.NoError(t, err)
		require.False(t, IsRequest(reply))
		require.LessOrEqual(t, len(reply), maxMessage)
		require.LessOrEqual(t, len(x.Request()), maxMessage)
		want.Rounds++
		want.BytesSent += len(x.Request())
		want.BytesReceived += len(reply)
		taken, err := x.Receive(reply)
		require.NoError(t, err)
		require.True(t, taken)
		for key, side := range x.Differences() {
			_, twice := found[key]
			require.False(t, twice)
			found[key] = side
		}
	}
	require.NoError(t, x.Err())
	want.Differences = len(found)
	require.Equal(t, want, x.Stats())
	return found, want
}

// naive is the difference by definition.
func naive(a, b map[string]string) map[string]Side {
	d := map[string]Side{}
	for k, v := range a {
		if w, ok := b[k]; !ok {
			d[k] = Left
		} else if v != w {
			d[k] = Both
		}
	}
	for k := range b {
		if _, ok := a[k]; !ok {
			d[k] = Right
		}
	}
	return d
}

func TestExchangeFindsTheNaiveDifference(t *testing.T) {
	testsize.Checks(t, 200, 5000)
	rapid.Check(t, func(t *rapid.T) {
		n := rapid.SampledFrom([]int{0, 1, 10, 100, 3000}).Draw(t, "common")
		d := rapid.SampledFrom([]int{0, 1, 2, 10, 50, 1000}).Draw(t, "differing")
		seed := rapid.Uint64().Draw(t, "seed")
		a, b := draw(seed, n, d)
		left, err := New(Config{})
		require.NoError(t, err)
		for k, v := range a {
			left.Set(k, []byte(v))
		}
		right, err := New(Config{})
		require.NoError(t, err)
		for k, v := range b {
			right.Set(k, []byte(v))
		}
		want := naive(a, b)
		got, stats := exchange(t, left, right)
		require.Equal(t, want, got)
		require.Equal(t, len(want), stats.Differences)
		require.Equal(t, want, maps.Collect(Diff(left, right)))
	})
}

// draw makes two maps with n keys in common and d that differ, each in one of the three ways.
func draw(seed uint64, n, d int) (a, b map[string]string) {
	r := rand.New(rand.NewPCG(seed, 1))
	a, b = map[string]string{}, map[string]string{}
	for i := range n {
		k := fmt.Sprintf("key-%012d", i)
		a[k], b[k] = "1", "1"
	}
	kind := r.IntN(4)
	for i := range d {
		k := fmt.Sprintf("dif-%012d", i+int(seed%1000)*100_000)
		way := kind
		if kind == 3 {
			way = r.IntN(3)
		}
		switch way {
		case 0:
			a[k] = "1"
		case 1:
			b[k] = "1"
		default:
			a[k], b[k] = "1", "2"
		}
	}
	return a, b
}

// An exchange costs as much as the two sides differ by: at most 64 bytes for a key of 16 bytes and 2 kB, whatever way
// it differs, and few rounds; and two messages of one fingerprint each if nothing does.
func TestCost(t *testing.T) {
	for _, d := range []int{0, 1, 2, 5, 10, 20, 40, 80, 200, 1000, 5000} {
		for kind := range 4 {
			a, b := draw(seedOf(kind), testsize.N(20_000, 200_000), d)
			_, stats := exchange(t, build(t, Config{}, a), build(t, Config{}, b))
			bytes := stats.BytesSent + stats.BytesReceived
			require.LessOrEqual(t, bytes, 64*d+2000, "%d, kind %d: %+v", d, kind, stats)
			require.LessOrEqual(t, stats.Rounds, 24, "%d, kind %d: %+v", d, kind, stats)
			switch d {
			case 0:
				require.Equal(t, 1, stats.Rounds)
				require.Less(t, bytes, 80)
			case 1:
				require.Less(t, bytes, 700)
			}
			if d == 0 {
				break
			}
		}
	}
}

// Equal trees take one message each way, of a length that does not grow with them.
func TestCostOfNoDifference(t *testing.T) {
	for _, n := range []int{0, 1, 100, testsize.N(20_000, 1_000_000)} {
		contents, _ := draw(1, n, 0)
		for _, cfg := range []Config{{}, {Hash: SHA256, Secret: []byte("x")}} {
			_, stats := exchange(t, build(t, cfg, contents), build(t, cfg, contents))
			require.Equal(t, 1, stats.Rounds)
			require.Less(t, stats.BytesSent+stats.BytesReceived, 75, "%d keys", n)
		}
	}
}

// A replica that has nothing is told everything, in messages of bounded size, and one that has everything needs no
// message for what the other lacks.
func TestOneSideIsEmpty(t *testing.T) {
	contents, _ := draw(seedOf(0), 20_000, 0)
	full, empty := build(t, Config{}, contents), build(t, Config{}, nil)
	got, stats := exchange(t, empty, full)
	require.Equal(t, naive(nil, contents), got)
	require.Less(t, stats.BytesReceived, 20_000*(16+1+8)+100*stats.Rounds)
	got, stats = exchange(t, full, empty)
	require.Equal(t, naive(contents, nil), got)
	require.Equal(t, 1, stats.Rounds)
}

// Keys longer than a message go alone, and what does not fit into a message comes in the next one.
func TestLongKeys(t *testing.T) {
	long := func(i int) string { return strings.Repeat(fmt.Sprint(i), 1+9000*(i%9)) }
	for _, test := range []struct{ short, long, common int }{{1, 1, 0}, {1, 9, 0}, {1, 27, 9}, {1000, 27, 9}} {
		a, b := map[string]string{}, map[string]string{}
		for i := range test.short {
			k := fmt.Sprint("short", i)
			a[k], b[k] = "1", "1"
		}
		a["x"] = "1"
		longest := 0
		for i := range test.long {
			b[long(i)] = "1"
			if i < test.common {
				a[long(i)] = "1"
			}
			longest = max(longest, len(long(i)))
		}
		left, right := build(t, Config{}, a), build(t, Config{}, b)
		x := NewExchange(left, 1)
		got := map[string]Side{}
		for !x.Done() {
			reply, err := Answer(right, x.Request())
			require.NoError(t, err)
			require.LessOrEqual(t, len(reply), max(maxMessage, longest+64))
			taken, err := x.Receive(reply)
			require.NoError(t, err)
			require.True(t, taken)
			for k, side := range x.Differences() {
				_, twice := got[k]
				require.False(t, twice)
				got[k] = side
			}
		}
		require.Equal(t, naive(a, b), got)
	}
}

// What seemed to differ is no more there, or has company at its place, when the peer is asked for its key.
func TestGuessesOvertaken(t *testing.T) {
	a, b := draw(seedOf(1), 500, 10) // ten keys that the peer alone has
	for _, test := range []struct {
		name  string
		write func(right *Tree, b map[string]string)
	}{
		{"gone", func(right *Tree, b map[string]string) {
			for k := range naive(a, b) {
				right.Delete(k)
				delete(b, k)
			}
		}},
		{"crowded", func(right *Tree, b map[string]string) {
			for k := range naive(a, b) {
				other := keyAt(right.Place(k), 1)
				right.Set(other, []byte("1"))
				b[other] = "1"
			}
		}},
	} {
		t.Run(test.name, func(t *testing.T) {
			b := maps.Clone(b)
			left, right := build(t, Config{}, a), build(t, Config{}, b)
			x := NewExchange(left, 1)
			got := map[string]Side{}
			for written := false; !x.Done(); {
				if x.asked.kind == kindNames && !written {
					test.write(right, b)
					written = true
				}
				reply, err := Answer(right, x.Request())
				require.NoError(t, err)
				taken, err := x.Receive(reply)
				require.NoError(t, err)
				require.True(t, taken)
				maps.Insert(got, x.Differences())
			}
			require.NoError(t, x.Err())
			require.Equal(t, naive(a, b), got)
		})
	}
}

// Whatever is written meanwhile, on either side, the exchange ends, every message is well-formed, and of the keys that
// nobody touched none is told that does not differ. The next one, undisturbed, finds exactly what differs.
func TestWritesDuringAnExchange(t *testing.T) {
	testsize.Checks(t, 60, 5000)
	rapid.Check(t, func(t *rapid.T) {
		seed := rapid.Uint64().Draw(t, "seed")
		d := rapid.SampledFrom([]int{1, 10, 100, 1000}).Draw(t, "differing")
		a, b := draw(seed, 2000, d)
		left, err := Build(Config{}, bytesOf(a))
		require.NoError(t, err)
		right, err := Build(Config{}, bytesOf(b))
		require.NoError(t, err)
		before := naive(a, b)
		r := rand.New(rand.NewPCG(seed, 2))
		touched := map[string]bool{}
		disturb := func(tree *Tree, contents map[string]string) {
			for range r.IntN(10) {
				k := fmt.Sprintf("key-%012d", r.IntN(3000))
				touched[k] = true
				if r.IntN(2) == 0 {
					tree.Delete(k)
					delete(contents, k)
				} else {
					contents[k] = fmt.Sprint(r.IntN(3))
					tree.Set(k, []byte(contents[k]))
				}
			}
		}
		// A key that vanishes when its name is requested makes the guess wrong. Its range is then split later, out of order.
		vanishing := rapid.Bool().Draw(t, "requested keys vanish")
		vanish := func(place uint64) {
			if items := right.at(place); vanishing && len(items) > 0 {
				k := items[0].key
				touched[k] = true
				right.Delete(k)
				delete(b, k)
			}
		}
		x := NewExchange(left, 1)
		for !x.Done() {
			for _, place := range x.asked.places {
				vanish(place)
			}
			disturb(right, b)
			reply, err := Answer(right, x.Request())
			require.NoError(t, err)
			disturb(left, a)
			taken, err := x.Receive(reply)
			require.NoError(t, err)
			require.True(t, taken)
			for k, side := range x.Differences() {
				if !touched[k] {
					require.Equal(t, before[k], side, k)
				}
			}
		}
		got, _ := exchange(t, left, right)
		require.Equal(t, naive(a, b), got)
	})
}

// A reply counts once, for its own request and its own exchange, whatever comes late or twice.
func TestLateAndRepeatedReplies(t *testing.T) {
	a, b := draw(3, 3000, 300)
	left, right := build(t, Config{}, a), build(t, Config{}, b)
	var replies [][]byte
	got := map[string]Side{}
	x, other := NewExchange(left, 1), NewExchange(left, 2)
	foreign, err := Answer(right, other.Request())
	require.NoError(t, err)
	for !x.Done() {
		reply, err := Answer(right, x.Request())
		require.NoError(t, err)
		request := x.Request()
		for _, stale := range append(replies, foreign) {
			taken, err := x.Receive(stale)
			require.NoError(t, err)
			require.False(t, taken)
			require.Equal(t, request, x.Request())
		}
		taken, err := x.Receive(reply)
		require.NoError(t, err)
		require.True(t, taken)
		replies = append(replies, reply)
		for key, side := range x.Differences() {
			_, twice := got[key]
			require.False(t, twice)
			got[key] = side
		}
	}
	for _, stale := range replies {
		taken, err := x.Receive(stale)
		require.NoError(t, err)
		require.False(t, taken)
	}
	require.Empty(t, maps.Collect(x.Differences()))
	require.Equal(t, naive(a, b), got)
	_, err = x.Receive(other.Request())
	require.ErrorIs(t, err, wire.ErrMalformed)
	_, err = Answer(right, replies[0])
	require.ErrorIs(t, err, wire.ErrMalformed)
}

// Taking some differences and leaving the loop, by a break or a panic, loses none, also of those that are only known by their range.
func TestDifferencesInPortions(t *testing.T) {
	contents, _ := draw(seedOf(0), 3000, 0)
	for i := range 100 {
		contents[keyAt(1<<57, i)] = "1"
	}
	few := map[string]string{}
	for i := range 40 {
		k := fmt.Sprintf("key-%012d", i)
		few[k] = contents[k]
	}
	left, right := build(t, Config{}, contents), build(t, Config{}, few)
	x := NewExchange(left, 1)
	got := map[string]Side{}
	for !x.Done() || len(x.found)+len(x.lefts) > 0 {
		if !x.Done() {
			reply, err := Answer(right, x.Request())
			require.NoError(t, err)
			_, err = x.Receive(reply)
			require.NoError(t, err)
		}
		for range 3 {
			habittest.Survive(func() {
				for k, side := range x.Differences() {
					_, twice := got[k]
					require.False(t, twice)
					got[k] = side
					if len(got)%7 == 0 {
						break
					}
					if len(got)%11 == 0 {
						panic(habittest.ErrPanic)
					}
				}
			})
		}
	}
	require.Equal(t, naive(contents, few), got)
	require.Equal(t, len(got), x.Stats().Differences)
}

func TestTreesOfOtherHashes(t *testing.T) {
	configs := []Config{{}, {Hash: SHA256}, {Hash: SHA256, Secret: []byte("a")}, {Hash: SHA256, Secret: []byte("b")}}
	for i, c := range configs {
		for j, d := range configs {
			left, right := build(t, c, map[string]string{"x": "1"}), build(t, d, map[string]string{"x": "1"})
			if i == j {
				require.Equal(t, left.Root(), right.Root())
				continue
			}
			require.NotEqual(t, left.Root(), right.Root())
			require.Panics(t, func() { Diff(left, right) })
			x := NewExchange(left, 1)
			reply, err := Answer(right, x.Request())
			require.NoError(t, err)
			_, err = x.Receive(reply)
			require.NoError(t, err)
			require.True(t, x.Done())
			require.ErrorIs(t, x.Err(), ErrIncompatible)
		}
	}
}

// seedOf returns a seed that makes draw take a kind of difference: the sides in order, or 3 for all of them.
func seedOf(kind int) (seed uint64) {
	for rand.New(rand.NewPCG(seed, 1)).IntN(4) != kind {
		seed++
	}
	return seed
}
