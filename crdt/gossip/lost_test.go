package gossip_test

import (
	"encoding"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/crdt"
	"github.com/coterie-go/coterie/crdt/gossip"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/transport/host"
)

// shelves is running nodes, each with a set.
type shelves struct {
	t        *testing.T
	ids      []id
	network  *transport.Network
	journals map[id]*host.MemoryJournal
	nodes    map[id]*gossip.Node
	links    map[id]coterie.Transport
	sets     map[id]*crdt.ORSet[string]
}

func newShelves(t *testing.T, ids ...id) *shelves {
	s := &shelves{
		t: t, network: transport.NewNetwork(transport.NetworkConfig{}), ids: ids, journals: map[id]*host.MemoryJournal{},
		nodes: map[id]*gossip.Node{}, links: map[id]coterie.Transport{}, sets: map[id]*crdt.ORSet[string]{},
	}
	for _, n := range ids {
		s.links[n], s.journals[n] = s.network.Join(n), new(host.MemoryJournal)
		s.restart(n)
		t.Cleanup(func() { _, _ = s.nodes[n].Close(), s.links[n].Close() })
	}
	time.Sleep(time.Second)
	return s
}

func (s *shelves) restart(n id) {
	if s.nodes[n] != nil {
		require.NoError(s.t, s.nodes[n].Close())
	}
	s.sets[n] = new(crdt.ORSet[string])
	node, err := gossip.Start(gossip.Config{
		ID: n, Peers: slices.DeleteFunc(slices.Clone(s.ids), func(p id) bool { return p == n }), State: gossip.State(s.sets[n]),
		Transport: s.links[n], Journal: s.journals[n],
	})
	require.NoError(s.t, err)
	s.nodes[n] = node
}

// backUp stops a node, copies its journal, and starts it again.
func (s *shelves) backUp(n id) *host.MemoryJournal {
	require.NoError(s.t, s.nodes[n].Close())
	backup := new(host.MemoryJournal)
	require.NoError(s.t, s.journals[n].Replay(func(record []byte) error { return backup.Append(record) }))
	s.restart(n)
	time.Sleep(time.Second)
	return backup
}

func (s *shelves) add(n id, element string) {
	require.NoError(s.t, s.nodes[n].Update(s.t.Context(), func() (encoding.BinaryMarshaler, error) { return s.sets[n].Add(n, element), nil }))
	time.Sleep(time.Second)
}

func (s *shelves) has(n id, element string) (found bool) {
	require.NoError(s.t, s.nodes[n].View(s.t.Context(), func() { found = s.sets[n].Contains(element) }))
	return found
}

// The restored node makes new changes without a peer, and restarts. Then its count of changes is no sign of a loss.
func TestRestoredNodeCannotHideALostChange(t *testing.T) {
	for _, complete := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			s := newShelves(t, "a", "b")
			s.add("a", "saved")
			backup := s.backUp("a")
			if s.add("b", "missed"); !complete {
				s.add("a", "lost")
			}
			s.network.Cut("a", "b")
			s.journals["a"] = backup
			for _, element := range []string{"first", "second"} {
				s.restart("a")
				s.add("a", element)
			}
			s.network.Heal("a", "b")
			time.Sleep(time.Minute)
			require.Equal(t, complete, s.has("b", "second"))
			if complete {
				require.True(t, s.has("a", "missed"))
			} else {
				require.ErrorIs(t, s.nodes["a"].Err(), gossip.ErrOutdated)
			}
		})
	}
}

// Only c has met a's empty volume. Its verdict comes after b has taken a new change of a.
func TestLateVerdictStopsNoSoundNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newShelves(t, "a", "b", "c")
		own := s.journals["a"]
		s.network.Cut("a", "b")
		s.journals["a"] = new(host.MemoryJournal)
		s.restart("a")
		time.Sleep(time.Second)
		s.network.Cut("a", "c")
		s.journals["a"] = own
		s.restart("a")
		s.network.Heal("a", "b")
		time.Sleep(5 * time.Second)
		s.add("a", "first")
		s.network.Heal("a", "c")
		time.Sleep(time.Minute)
		s.add("a", "second")
		require.True(t, s.has("c", "second"))
	})
}
