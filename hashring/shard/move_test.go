package shard

import (
	"maps"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
)

// store follows the steps of the package comment. An owner has only durable state, so its crash is a time without steps.
type store struct {
	*rand.Rand

	maps         []*Map // all stored maps; the newest is last
	saved        map[coterie.NodeID]*Map
	data         map[coterie.NodeID]map[string]int
	acknowledged map[string]int
	pending      []func() // the next steps of movers; each may come late, twice or never
	switches     int
}

func pick[T any](s *store, from []T) T { return from[max(len(from)-1-s.IntN(9), 0)] }

func (s *store) newest() *Map { return s.maps[len(s.maps)-1] }

func (s *store) put(m *Map, err error) bool {
	if err == nil {
		s.maps = append(s.maps, m)
	}
	return err == nil
}

// accepting returns the nodes that would accept a request for the key.
func (s *store) accepting(key string) (all []coterie.NodeID) {
	for _, node := range nodes {
		if s.saved[node].Check(node, s.saved[node].Locate(key).Ref, key) == nil {
			all = append(all, node)
		}
	}
	return all
}

// copyAndSwitch is a careless mover: it leaves it to Switch to notice that the old owner has not saved the seal.
func (s *store) copyAndSwitch(shard Shard) {
	from, copied := shard.Owners[0], map[string]int{}
	if shard = s.saved[from].Locate(shard.Start); shard.State == Serving || shard.Owners[0] != from {
		return
	}
	to := shard.Targets[0]
	for _, key := range keys {
		if shard.Contains(key) {
			copied[key] = s.data[from][key]
		}
	}
	s.pending = append(s.pending, func() {
		if _, err := s.saved[to].CheckCopy(shard.Ref, from, to); err != nil {
			return
		}
		maps.Copy(s.data[to], copied)
		s.pending = append(s.pending, func() {
			if s.put(s.newest().Switch(shard.Ref)) {
				s.switches++
			}
		})
	})
}

func (s *store) act(value int) {
	m, key, node := s.newest(), pick(s, keys), nodes[s.IntN(3)]
	switch shard, n := m.Locate(key), s.IntN(100); {
	case n < 2:
		s.put(m.Split(key))
	case n < 12:
		s.put(m.Merge(shard.ID, m.Locate(shard.End).ID))
	case n < 13:
		s.put(m.Cancel(shard.ID))
	case n < 20 && shard.State != Sealed:
		s.put(step(m, key, node))
	case n < 35 && shard.State != Serving:
		s.copyAndSwitch(shard)
	case n < 60 && s.pending != nil:
		pick(s, s.pending)()
	case n < 85:
		if m := []*Map{m, pick(s, s.maps)}[n%2]; m.Follows(s.saved[node]) == nil {
			s.saved[node] = m
		}
	default:
		for _, owner := range s.accepting(key) {
			s.data[owner][key], s.acknowledged[key] = value, value
		}
	}
}

// simulate checks a rule for each key after each step. In the end all moves finish.
func simulate(t *testing.T, holds func(s *store, key string) bool) {
	t.Helper()
	for seed := range testsize.Seeds(t, 10, 500) {
		m := must(NewRanges("a"))
		s := &store{
			Rand: rand.New(rand.NewPCG(seed, 0)), maps: []*Map{m}, acknowledged: map[string]int{},
			saved: map[coterie.NodeID]*Map{"a": m, "b": m, "c": m}, data: map[coterie.NodeID]map[string]int{"a": {}, "b": {}, "c": {}},
		}
		for i := range 2000 {
			s.act(i)
			for _, key := range keys {
				require.True(t, holds(s, key), "seed %d, step %d, key %q", seed, i, key)
			}
		}
		require.Positive(t, s.switches)
		for _, key := range keys {
			s.finish(key)
			require.Len(t, s.accepting(key), 1)
			require.True(t, holds(s, key))
		}
	}
}

// finish is a new mover, which knows only the stored map.
func (s *store) finish(key string) {
	spread := func() { s.saved["a"], s.saved["b"], s.saved["c"] = s.newest(), s.newest(), s.newest() }
	s.put(s.newest().Seal(s.newest().Locate(key).Ref))
	if spread(); s.newest().Locate(key).State == Sealed {
		s.pending = nil
		s.copyAndSwitch(s.newest().Locate(key))
		s.pending[0]()
		s.pending[1]()
		spread()
	}
}

func TestAtMostOneOwnerAcceptsAKey(t *testing.T) {
	simulate(t, func(s *store, key string) bool { return len(s.accepting(key)) <= 1 })
}

func TestCrashAtAnyStepOfAMoveLosesNoWrite(t *testing.T) {
	simulate(t, func(s *store, key string) bool {
		owners := s.accepting(key)
		return owners == nil || s.data[owners[0]][key] == s.acknowledged[key]
	})
}

func TestMoveWaitsWhileTheOldOwnerIsUnreachable(t *testing.T) {
	moving := must(must(NewRanges("a")).Move(1, "b")) // the last map that reaches a
	sealed := must(moving.Seal(moving.Locate("x").Ref))
	_, err := sealed.Switch(moving.Locate("x").Ref)
	require.ErrorContains(t, err, "copy again")
	require.NoError(t, moving.Check("a", moving.Locate("x").Ref, "x"))
	for _, m := range []*Map{moving, sealed} {
		require.ErrorContains(t, m.Check("b", m.Locate("x").Ref, "x"), "check the address")
	}
	back := must(sealed.Cancel(1))
	require.NoError(t, back.Check("a", back.Locate("x").Ref, "x"))
	require.Error(t, back.Check("a", moving.Locate("x").Ref, "x"))
}

func TestCopyBelongsToOneMoveAndItsNodes(t *testing.T) {
	m := must(must(NewRanges("a")).Move(1, "a", "b"))
	s := m.Locate("")
	for _, from := range nodes {
		for _, to := range nodes {
			_, err := m.CheckCopy(s.Ref, from, to)
			require.Equal(t, from+to == "ab", err == nil)
		}
	}
	require.Equal(t, s.Move, must(m.Seal(s.Ref)).Locate("").Move)
	again := must(must(m.Cancel(1)).Move(1, "b"))
	require.Greater(t, again.Locate("").Move, s.Move)
	_, err := again.Seal(s.Ref)
	require.ErrorContains(t, err, "copy again")
}
