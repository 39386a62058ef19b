package shard

import (
	"encoding/json"
	"fmt"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/testkit"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
)

var (
	keys  = []string{"", "\x00", "a", "a\x00", "ab", "c", "d", "e", "\xff"}
	nodes = []coterie.NodeID{"a", "b", "c"}
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// step takes the next step of the move of a key's shard.
func step(m *Map, key string, to coterie.NodeID) (*Map, error) {
	switch s := m.Locate(key); s.State {
	case Serving:
		return m.Move(s.ID, to)
	case Moving:
		return m.Seal(s.Ref)
	default:
		return m.Switch(s.Ref)
	}
}

func moved(m *Map, key string, to coterie.NodeID) *Map {
	return must(step(must(step(must(step(m, key, to)), key, to)), key, to))
}

// row is the oracle's entry for one of the sorted keys. Keys with the same group share a shard.
type row struct {
	group int
	owner coterie.NodeID
}

// history draws changes, and returns each map with its oracle. The last key is never split off, so in a list it stays in the default shard.
func history(t *rapid.T, list bool) (maps []*Map, oracles [][]row) {
	m, rows := must(create(list, []Shard{{Owners: nodes[:1]}})), slices.Repeat([]row{{0, "a"}}, len(keys))
	for n := range rapid.IntRange(1, 40).Draw(t, "changes") {
		maps, oracles = append(maps, m), append(oracles, slices.Clone(rows))
		i, j := rapid.IntRange(0, len(keys)-2).Draw(t, "i"), rapid.IntRange(0, len(keys)-1).Draw(t, "j")
		old, to, legal := oracles[n], row{n + 1, rows[i].owner}, true
		changes := func(k int) bool { return old[k] == old[i] }
		var err error
		switch rapid.IntRange(0, 3).Draw(t, "change") {
		case 0:
			to.owner = map[coterie.NodeID]coterie.NodeID{"a": "b", "b": "a"}[to.owner]
			m = moved(m, keys[i], to.owner)
		case 1:
			changes = func(k int) bool { return old[k] == old[i] || old[k] == old[j] }
			legal = old[i] != old[j] && old[i].owner == old[j].owner && (list || len(slices.Compact(slices.Clone(old[min(i, j):max(i, j)+1]))) == 2)
			m, err = m.Merge(m.Locate(keys[i]).ID, m.Locate(keys[j]).ID)
		default:
			changes = func(k int) bool { return k == i || !list && k > i && old[k] == old[i] }
			legal = slices.Contains(old[:i], old[i]) || list && slices.Contains(old[i+1:], old[i])
			m, err = m.Split(keys[i])
		}
		require.Equal(t, legal, err == nil, "%v", err)
		require.Equal(t, legal, m.Epoch() > maps[n].Epoch())
		for k := range rows {
			if legal && changes(k) {
				rows[k] = to
			}
		}
	}
	return maps, oracles
}

func TestShardsCoverEveryKeyOnce(t *testing.T) {
	testsize.Checks(t, 100, 5000)
	rapid.Check(t, func(t *rapid.T) {
		maps, oracles := history(t, rapid.Bool().Draw(t, "list"))
		for n, m := range maps {
			for i, key := range keys {
				s := m.Locate(key)
				require.Equal(t, []Shard{s}, slices.DeleteFunc(m.Shards(), func(s Shard) bool { return !s.Contains(key) }))
				require.Equal(t, []coterie.NodeID{oracles[n][i].owner}, s.Owners)
				for j, other := range keys {
					require.Equal(t, oracles[n][i] == oracles[n][j], m.Check(s.Owners[0], s.Ref, other) == nil)
				}
			}
		}
	})
}

func TestNoIDIsUsedAgain(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		maps, _ := history(t, rapid.Bool().Draw(t, "list"))
		bounds, lastSeen := map[ID]string{}, map[ID]int{}
		for n, m := range maps {
			for _, s := range m.Shards() {
				now := fmt.Sprintf("%q", []any{s.Start, s.End, s.Values, s.Except})
				require.True(t, bounds[s.ID] == "" || bounds[s.ID] == now && lastSeen[s.ID] == n-1)
				bounds[s.ID], lastSeen[s.ID] = now, n
			}
			decoded := new(Map)
			require.NoError(t, json.Unmarshal(must(json.Marshal(m)), decoded))
			require.Equal(t, m, decoded, "a decoded map continues with the same IDs")
			require.NoError(t, maps[len(maps)-1].Follows(decoded))
		}
	})
}

func sampleRanges() *Map { // IDs: 2 ["",c), 3 [c,e) at b, 4 [e,g), 5 [g,) moving
	m := must(must(NewRanges("a")).Split("c", "e", "g"))
	return must(moved(m, "c", "b").Move(5, "b", "c"))
}

func sampleList() *Map {
	return must(NewList(Shard{Values: []string{"fr", "de"}, Owners: nodes[:1]}, Shard{Owners: nodes[1:]}))
}

func TestBadChangesLeaveTheMapUnchanged(t *testing.T) {
	m := sampleRanges()
	rejected := func(got *Map, err error) error {
		require.Same(t, m, got)
		return err
	}
	for want, errs := range map[string][]error{
		"needs a key":      {rejected(m.Split())},
		"out of order":     {rejected(m.Split("b", "a")), rejected(m.Split("a", "a")), rejected(m.Split("a", ""))},
		"already":          {rejected(m.Split("")), rejected(m.Split("c")), rejected(m.Move(2, "a"))},
		"different shards": {rejected(m.Split("a", "d"))},
		"not found":        {rejected(m.Merge(1, 2)), rejected(m.Merge(2, 0)), rejected(m.Move(1, "b")), rejected(m.Seal(Ref{}))},
		"do not touch":     {rejected(m.Merge(2, 4)), rejected(m.Merge(2, 2))},
		"different owners": {rejected(m.Merge(2, 3))},
		"is moving":        {rejected(m.Split("h")), rejected(m.Merge(4, 5)), rejected(m.Merge(5, 4)), rejected(m.Move(5, "c")), rejected(m.Switch(m.Locate("g").Ref))},
		"is serving":       {rejected(m.Seal(m.Locate("").Ref)), rejected(m.Cancel(2))},
		"targets":          {rejected(m.Move(2)), rejected(m.Move(2, "")), rejected(m.Move(2, "b", "b"))},
	} {
		for _, err := range errs {
			require.ErrorContains(t, err, want)
		}
	}
}

func TestBadShardsMakeNoMap(t *testing.T) {
	span := func(start, end string) Shard { return Shard{Start: start, End: end, Owners: nodes} }
	all, de := span("", ""), Shard{Values: []string{"de"}, Owners: nodes}
	for _, shards := range [][]Shard{
		nil, {{}}, {{Owners: []coterie.NodeID{""}}}, {{Owners: nodes, Targets: nodes, Move: 1, State: Sealed + 1}},
		{all, all}, {de}, {de, de, all}, {span("", "a")}, {span("a", "")},
		{span("", "b"), span("a", "")}, {span("", "a"), span("b", "")}, {span("", "a"), span("a", "a"), span("a", "")},
	} {
		for _, build := range []func(...Shard) (*Map, error){FromRanges, NewList} {
			_, err := build(shards...)
			require.Error(t, err, "%v", shards)
		}
	}
}

func TestMapOfAnotherHistoryIsRejected(t *testing.T) {
	m := sampleRanges()
	forks := []*Map{must(m.Split("a")), must(m.Split("b")), must(m.Move(2, "b")), must(m.Move(2, "c")), must(m.Cancel(5)), must(step(m, "g", ""))}
	for i, current := range forks {
		for _, other := range forks[i+1:] {
			require.ErrorIs(t, other.Follows(current), ErrForeign)
		}
		require.ErrorIs(t, moved(m, "c", "a").Follows(current), ErrForeign)
	}
	m = sampleList()
	require.ErrorIs(t, must(m.Split("es")).Follows(must(m.Split("es", "it"))), ErrForeign)
}

func TestMapSharesNoSliceWithItsCaller(t *testing.T) {
	owners, values := slices.Clone(nodes), []string{"it", "es"}
	m := must(must(NewList(Shard{Owners: owners})).Split(values...))
	clear(owners)
	clear(values)
	require.Equal(t, Shard{Ref: Ref{m.store, 3, 2}, Values: []string{"es", "it"}, Owners: nodes}, m.Locate("it"))
}

func TestCheckEqualsItsDefinition(t *testing.T) {
	for _, m := range []*Map{sampleRanges(), sampleList()} {
		for range 4 {
			for _, s := range append(m.Shards(), Shard{Ref: Ref{Store: m.store}}) {
				for _, self := range []coterie.NodeID{"", "a", "b", "c"} {
					for _, key := range append([]string{"fr"}, keys...) {
						want := m.Locate(key).Ref == s.Ref && s.State != Sealed && slices.Contains(s.Owners, self)
						require.Equal(t, want, m.Check(self, s.Ref, key) == nil)
					}
				}
			}
			m, _ = step(m, "x", "a")
		}
	}
}

func TestLocateAndCheckAllocateNothing(t *testing.T) {
	for _, m := range []*Map{sampleRanges(), sampleList()} {
		require.Zero(t, testing.AllocsPerRun(10, func() { require.NoError(t, m.Check("a", m.Locate("fr").Ref, "fr")) }))
	}
}

func samples() [][]byte {
	stale := &StaleError{sampleRanges().Shards()[:1], true}
	all := [][]byte{must(sampleRanges().MarshalBinary()), must(sampleList().MarshalBinary()), must(stale.MarshalBinary())}
	for _, data := range all {
		copy(data[3:], "identity")
	}
	return all
}

func TestFormat(t *testing.T) {
	all := samples()
	testkit.EqualGolden(t, "format-1.golden", fmt.Appendf(nil, "%x\n", all))
	require.ErrorAs(t, new(Map).UnmarshalBinary([]byte{format + 1}), new(*coterie.FormatError))
	require.ErrorContains(t, new(Map).UnmarshalBinary(all[2]), "kind")
	require.ErrorContains(t, sampleList().UnmarshalBinary(all[0]), "immutable")
	twice := sampleRanges().Shards()
	twice[1].ID = twice[0].ID
	require.ErrorContains(t, new(Map).UnmarshalBinary(encode('M', false, twice)), "repeated")
	twice[1].ID = 1 << 63
	require.ErrorContains(t, new(Map).UnmarshalBinary(encode('M', false, twice)), "too high")
}

func FuzzDecode(f *testing.F) {
	for _, data := range samples() {
		f.Add(data)
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		m, stale := new(Map), new(StaleError)
		if m.UnmarshalBinary(data) != nil {
			require.Equal(t, new(Map), m)
			require.NoError(t, m.UnmarshalBinary(samples()[len(data)%2]))
		}
		m, _ = m.Split("d")
		r := routerOf(&m)
		if stale.UnmarshalBinary(data) == nil {
			r.Learn(stale.Shards)
		}
		for _, key := range keys {
			require.True(t, r.Locate(key).Contains(key))
		}
	})
}
