package hashring

import (
	"encoding"
	"errors"
	"fmt"
	"math"
	"reflect"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/coterie-go/coterie/internal/testkit/testsize"
)

// scheme is one row of the tests that all schemes share.
type scheme struct {
	name      string
	orderFree bool // the owner depends on the set alone
	exact     bool // no stray keys when a node joins or leaves
	weights   bool
	promotes  int // how many of LocateN move up when the first is removed
	make      func(cfg Config[string], nodes ...string) (locator, error)
}

type locator interface {
	Locator[string]
	Set(nodes ...string) error
	encoding.BinaryAppender
	encoding.BinaryUnmarshaler
}

// small keeps tables small where their statistics do not matter.
func small(cfg Config[string]) Config[string] {
	if cfg.Partitions == 0 {
		cfg.Partitions = 1 << 10
	}
	if cfg.TableSize == 0 {
		cfg.TableSize = 1021
	}
	if cfg.VirtualNodes == 0 {
		cfg.VirtualNodes = 32
	}
	return cfg
}

var schemes = []scheme{
	{"table", true, true, true, 3, func(c Config[string], n ...string) (locator, error) { return NewTable(c, n...) }},
	{"ring", true, true, true, 99, func(c Config[string], n ...string) (locator, error) { return NewRing(c, n...) }},
	{"rendezvous", true, true, true, 99, func(c Config[string], n ...string) (locator, error) { return NewRendezvous(c, n...) }},
	{"maglev", true, false, true, 0, func(c Config[string], n ...string) (locator, error) { return NewMaglev(c, n...) }},
	{"jump", false, true, false, 0, func(c Config[string], n ...string) (locator, error) { return NewJump(c, n...) }},
	{"anchor", false, true, false, 0, func(c Config[string], n ...string) (locator, error) { return NewAnchor(c, n...) }},
}

func forEach(t *testing.T, f func(t *testing.T, s scheme)) {
	t.Helper()
	for _, s := range schemes {
		t.Run(s.name, func(t *testing.T) { f(t, s) })
	}
}

func names(n int) []string {
	nodes := make([]string, n)
	for i := range nodes {
		nodes[i] = fmt.Sprintf("node-%d", i)
	}
	return nodes
}

// owners is the owner of each of some hashes.
func owners(l Locator[string], n int) []string {
	all := make([]string, n)
	for i := range all {
		all[i] = l.LocateHash(mix(uint64(i)))
	}
	return all
}

func collect(l Locator[string]) []string { return slices.Collect(l.Nodes()) }

// More weight takes keys from others only; less gives only its own.
func TestWeightMovesOnlyItsOwnKeys(t *testing.T) {
	forEach(t, func(t *testing.T, s scheme) {
		if !s.exact || !s.weights {
			t.Skip("has no weights, or stray keys")
		}
		l, err := s.make(Config[string]{Partitions: 1 << 14}, names(10)...)
		require.NoError(t, err)
		for _, weight := range []float64{2, 0.5, 1} {
			old := l.Weight("node-3")
			before := owners(l, 5000)
			require.NoError(t, l.SetWeight("node-3", weight))
			moved := 0
			for i, owner := range owners(l, 5000) {
				if owner != before[i] {
					moved++
					require.Equal(t, "node-3", map[bool]string{true: owner, false: before[i]}[weight > old])
				}
			}
			require.NotZero(t, moved)
		}
	})
}

func TestLocateNIsDistinctStableAndPromotes(t *testing.T) {
	forEach(t, func(t *testing.T, s scheme) {
		l, err := s.make(small(Config[string]{}), names(9)...)
		require.NoError(t, err)
		for k := range 100 {
			key := fmt.Sprintf("key-%d", k)
			all := l.LocateN(key, 20)
			require.Len(t, all, 9)
			require.Equal(t, l.Locate(key), all[0])
			require.ElementsMatch(t, names(9), all)
			for n := range 10 {
				got := l.LocateN(key, n)
				require.Len(t, got, n)
				require.Equal(t, all[:n], append([]string{}, got...))
			}
			if s.promotes == 0 {
				continue
			}
			require.NoError(t, l.Remove(all[0]))
			up := min(s.promotes, 9) - 1
			require.Equal(t, all[1:1+up], l.LocateN(key, up))
			require.NoError(t, l.Add(all[0]))
		}
		require.Nil(t, l.LocateN("key", -1))
	})
}

func TestLocateNSpreadsOverDomains(t *testing.T) {
	forEach(t, func(t *testing.T, s scheme) {
		cfg := small(Config[string]{Domains: func(node string) []string {
			var i int
			_, err := fmt.Sscanf(node, "node-%d", &i)
			require.NoError(t, err)
			return []string{fmt.Sprint("zone-", i%3), fmt.Sprint("rack-", i/3%2)}
		}})
		l, err := s.make(cfg, names(12)...)
		require.NoError(t, err)
		for k := range 50 {
			key := fmt.Sprintf("key-%d", k)
			got := l.LocateN(key, 6)
			require.Equal(t, l.Locate(key), got[0])
			zones, racks := map[string]bool{}, map[string]bool{}
			for i, node := range got {
				d := l.Domains(node)
				zones[d[0]] = true
				racks[d[0]+d[1]] = true
				require.Len(t, zones, min(i+1, 3), "every zone before any twice")
				require.Len(t, racks, min(i+1, 6), "every rack before any twice")
			}
			require.Equal(t, got[:4], l.LocateN(key, 4))
		}
	})
}

func TestEmptyAndImpossible(t *testing.T) {
	forEach(t, func(t *testing.T, s scheme) {
		l, err := s.make(small(Config[string]{}))
		require.NoError(t, err)
		require.Equal(t, "", l.Locate("key"))
		require.Empty(t, l.LocateN("key", 3))
		require.Empty(t, collect(l))
		require.ErrorIs(t, l.Remove("a"), ErrUnknown)
		require.ErrorIs(t, l.SetWeight("a", 1), ErrUnknown)
		require.NoError(t, l.Add())
		require.NoError(t, l.Remove())
		require.ErrorIs(t, l.Add("a", "a"), ErrDuplicate)
		require.Zero(t, l.Len())
		require.NoError(t, l.Add("a"))
		require.ErrorIs(t, l.Add("b", "a"), ErrDuplicate)
		require.ErrorIs(t, l.Remove("a", "b"), ErrUnknown)
		require.ErrorIs(t, l.Remove("a", "a"), ErrUnknown)
		require.Equal(t, []string{"a"}, collect(l))
		for _, w := range []float64{0, -1, math.NaN(), math.Inf(1), MaxWeight + 1, MinWeight / 2} {
			require.ErrorIs(t, l.SetWeight("a", w), ErrWeight, "%v", w)
		}
		require.Equal(t, 1.0, l.Weight("a"))
		require.NoError(t, l.SetWeight("a", 1))
		require.Equal(t, "a", l.Locate("key"))
		require.NoError(t, l.Remove("a"))
		require.Equal(t, "", l.Locate("key"))
		require.NoError(t, l.Add("b"))
		require.Equal(t, "b", l.Locate("key"))
		_, err = s.make(small(Config[string]{}), "x", "x")
		require.ErrorIs(t, err, ErrDuplicate)
	})
	for field, cfg := range map[string]Config[string]{
		"Partitions": {Partitions: 3}, "Replicas": {Replicas: -1}, "VirtualNodes": {VirtualNodes: -1},
		"TableSize": {TableSize: 1024}, "Capacity": {Capacity: -1},
		"TableSize 2": {TableSize: 2}, "TableSize 268435459": {TableSize: 1<<28 + 3}, "VirtualNodes 2097152": {VirtualNodes: 2 << 20},
	} {
		failed := 0
		for _, s := range schemes {
			if _, err := s.make(cfg); err != nil {
				failed++
				require.ErrorContains(t, err, "Config."+field)
			}
		}
		require.Equal(t, 1, failed, field)
	}
	_, err := New(Config[struct{ x int }]{})
	require.ErrorContains(t, err, "Config.Name")
	_, err = Config[bool]{}.naming()
	require.ErrorContains(t, err, "Config.Name")
}

// The last jump of a key can lead beyond the largest int. With 32 bits, the hash 0 does so in its first jump.
func TestJumpBucketIsInRangeWhenAJumpOverflows(t *testing.T) {
	for _, n := range []int{1, 9, 1 << 20, math.MaxInt32, math.MaxInt} {
		for hash := range uint64(5000) {
			if b := JumpBucket(hash, n); b < 0 || b >= n {
				t.Fatalf("hash %d is in bucket %d of %d", hash, b, n)
			}
		}
	}
}

func TestJumpRemovesOnlyTheLast(t *testing.T) {
	j, err := NewJump(Config[string]{}, "a", "b", "c")
	require.NoError(t, err)
	require.ErrorIs(t, j.Remove("a"), ErrNotLast)
	require.NoError(t, j.Remove("c", "b"))
	require.ErrorIs(t, j.SetWeight("a", 2), ErrWeight)
}

// peakToMean counts hashes on n equal nodes.
func peakToMean(l Locator[string], n, keys int) float64 {
	count := map[string]int{}
	most := 0
	for i := range keys {
		node := l.LocateHash(mix(uint64(i) + 1<<40))
		count[node]++
		most = max(most, count[node])
	}
	return float64(most) * float64(n) / float64(keys)
}

// skipUnderRace leaves out what is statistics of millions of keys, and has no concurrency.
func skipUnderRace(t *testing.T) {
	t.Helper()
	if testsize.Race() {
		t.Skip("statistics")
	}
}

// Bounds of the busiest of 100 nodes with 1M keys, of which the keys' own noise is 1.03: with no more than a chance of
// 1 in 1,000 for another set of names to exceed them, by the normal bound of the greatest of 100 shares.
func TestBalanceAtHundredNodes(t *testing.T) {
	testsize.Long(t)
	for _, c := range []struct {
		scheme string
		cfg    Config[string]
		limit  float64
	}{
		{"table", Config[string]{}, 1.10},
		{"ring", Config[string]{}, 1.25},
		{"ring", Config[string]{VirtualNodes: 1200}, 1.12},
		{"rendezvous", Config[string]{}, 1.045},
		{"jump", Config[string]{}, 1.045},
		{"anchor", Config[string]{}, 1.045},
		{"anchor", Config[string]{Capacity: 300}, 1.045},
		{"maglev", Config[string]{}, 1.05},
	} {
		s := schemes[slices.IndexFunc(schemes, func(s scheme) bool { return s.name == c.scheme })]
		l, err := s.make(c.cfg, names(100)...)
		require.NoError(t, err)
		got := peakToMean(l, 100, 1_000_000)
		t.Logf("%s %+v: %.3f", c.scheme, c.cfg.VirtualNodes, got)
		require.LessOrEqual(t, got, c.limit, c.scheme)
	}
}

func TestAnchorStaysEvenAfterGrowthAndRemovals(t *testing.T) {
	skipUnderRace(t)
	a, err := NewAnchor(Config[string]{}, names(20)...)
	require.NoError(t, err)
	require.NoError(t, a.Add(names(150)[20:]...)) // grows beyond its first capacity
	for i := range 50 {
		require.NoError(t, a.Remove(fmt.Sprintf("node-%d", 3*i)))
	}
	require.LessOrEqual(t, peakToMean(a, 100, 1_000_000), 1.045)
}

func TestWeightedSharesFollowWeights(t *testing.T) {
	testsize.Long(t)
	forEach(t, func(t *testing.T, s scheme) {
		if !s.weights {
			t.Skip("has no weights")
		}
		l, err := s.make(Config[string]{VirtualNodes: 20_000}, names(5)...)
		require.NoError(t, err)
		weights := map[string]float64{"node-0": 1, "node-1": 2, "node-2": 0.5, "node-3": 3.5, "node-4": 3}
		for node, w := range weights {
			require.NoError(t, l.SetWeight(node, w))
		}
		const keys = 1_000_000
		count := map[string]int{}
		for i := range keys {
			count[l.LocateHash(mix(uint64(i)))]++
		}
		for node, w := range weights {
			require.InEpsilon(t, w/10, float64(count[node])/keys, 0.03, node)
		}
	})
}

// Maglev's price, measured: what moves between nodes that stay, beside the share of the one that leaves.
func TestMaglevStrayKeysAreFew(t *testing.T) {
	skipUnderRace(t)
	m, err := NewMaglev(Config[string]{}, names(100)...)
	require.NoError(t, err)
	before := owners(m, 200_000)
	require.NoError(t, m.Remove("node-7"))
	stray := 0
	for i, owner := range owners(m, 200_000) {
		if before[i] != "node-7" && owner != before[i] {
			stray++
		}
	}
	t.Logf("stray: %.2f%%", float64(stray)/2000)
	require.Less(t, stray, 200_000/50)
}

func TestLocateAllocatesNothing(t *testing.T) {
	forEach(t, func(t *testing.T, s scheme) {
		l, err := s.make(small(Config[string]{}), names(50)...)
		require.NoError(t, err)
		require.Zero(t, testing.AllocsPerRun(100, func() { l.Locate("some key of 21 bytes.") }))
	})
}

func TestStateTravels(t *testing.T) {
	forEach(t, func(t *testing.T, s scheme) {
		cfg := small(Config[string]{Domains: func(node string) []string { return []string{"zone-" + node[len(node)-1:]} }})
		l, err := s.make(cfg, names(20)...)
		require.NoError(t, err)
		require.NoError(t, l.Remove("node-19", "node-18"))
		if s.name != "jump" {
			require.NoError(t, l.Remove("node-3", "node-9", "node-4"))
			require.NoError(t, l.Add("late"))
		}
		if s.weights {
			require.NoError(t, l.SetWeight("node-1", 2.5))
		}
		data, err := l.AppendBinary([]byte("prefix"))
		require.NoError(t, err)
		data = data[len("prefix"):]
		o, err := s.make(small(Config[string]{}))
		require.NoError(t, err)
		require.NoError(t, o.UnmarshalBinary(data))
		for round := range 2 { // also after further changes
			require.Equal(t, owners(l, 500), owners(o, 500))
			require.Equal(t, collect(l), collect(o))
			require.Equal(t, l.Domains("node-1"), o.Domains("node-1"))
			require.Equal(t, l.Weight("node-1"), o.Weight("node-1"))
			for _, x := range []locator{l, o} {
				for i := range 6 {
					require.NoError(t, x.Add(fmt.Sprint("n", round, i)))
				}
				if s.name != "jump" {
					require.NoError(t, x.Remove(fmt.Sprint("node-", 7+round), fmt.Sprint("n", round, 4)))
				}
			}
		}
	})
}

func FuzzState(f *testing.F) {
	for _, s := range schemes {
		l, err := s.make(small(Config[string]{}), names(5)...)
		require.NoError(f, err)
		data, err := l.AppendBinary(nil)
		require.NoError(f, err)
		f.Add(data)
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		if len(data) < 2 {
			data = []byte{format, schemeTable}
		}
		s := schemes[int(data[1])%len(schemes)]
		cfg := small(Config[string]{})
		cfg.VirtualNodes = 2
		l, err := s.make(cfg, "a", "b")
		require.NoError(t, err)
		before := owners(l, 20)
		if err := l.UnmarshalBinary(data); err != nil {
			require.Equal(t, before, owners(l, 20), "an error changes nothing")
			return
		}
		again, err := l.AppendBinary(nil)
		require.NoError(t, err)
		o, err := s.make(cfg)
		require.NoError(t, err)
		require.NoError(t, o.UnmarshalBinary(again))
		require.Equal(t, owners(l, 50), owners(o, 50))
	})
}

// Most schemes have a mutex, so vet reports such an assignment. It must still do no damage.
func TestOriginalSeesAllChangesOfAnAssignedSchemeOrNone(t *testing.T) {
	forEach(t, func(t *testing.T, s scheme) {
		rapid.Check(t, func(t *rapid.T) {
			nodes := names(rapid.IntRange(2, 6).Draw(t, "nodes"))
			cfg := Config[string]{Partitions: 64, TableSize: 61, VirtualNodes: 4, Capacity: 8}
			original, err := s.make(cfg, nodes...)
			require.NoError(t, err)
			want, err := s.make(cfg, nodes...)
			require.NoError(t, err)
			assigned := reflect.New(reflect.TypeOf(original).Elem())
			assigned.Elem().Set(reflect.ValueOf(original).Elem())
			require.NoError(t, assigned.Interface().(locator).Add("new"))
			if original.Weight("new") > 0 {
				require.NoError(t, want.Add("new"))
			}
			require.NoError(t, errors.Join(original.Add("next"), want.Add("next")))
			require.Equal(t, owners(want, 50), owners(original, 50))
		})
	})
}
