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

// shelves is the running nodes a and b, each with a set.
type shelves struct {
	t        *testing.T
	network  *transport.Network
	journals map[id]*host.MemoryJournal
	nodes    map[id]*gossip.Node
	links    map[id]coterie.Transport
	sets     map[id]*crdt.ORSet[string]
}

func newShelves(t *testing.T) *shelves {
	s := &shelves{
		t: t, network: transport.NewNetwork(transport.NetworkConfig{}), journals: map[id]*host.MemoryJournal{"a": {}, "b": {}},
		nodes: map[id]*gossip.Node{}, links: map[id]coterie.Transport{}, sets: map[id]*crdt.ORSet[string]{},
	}
	for _, n := range []id{"a", "b"} {
		s.links[n] = s.network.Join(n)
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
		ID: n, Peers: slices.DeleteFunc([]id{"a", "b"}, func(p id) bool { return p == n }), State: gossip.State(s.sets[n]),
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
			s := newShelves(t)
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
