package registry

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/membership"
	"github.com/coterie-go/coterie/membership/swim"
	"github.com/coterie-go/coterie/transport"
)

func TestARemovalOutlivesAllMembersThatKnewTheInstance(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := transport.NewNetwork(transport.NetworkConfig{})
		start := func(id coterie.NodeID) (process, func()) {
			link := network.Join(id)
			node, err := swim.Start(swim.Config{ID: id, Group: "test", Transport: link, Seeds: []coterie.NodeID{"a", "b", "c"}})
			require.NoError(t, err)
			g, err := New(Config{Group: node})
			require.NoError(t, err)
			stop := func() { require.NoError(t, errors.Join(g.Close(t.Context()), node.Close(), link.Close())) }
			t.Cleanup(stop)
			return process{g, t, node, id, network}, stop
		}
		a, stopA := start("a")
		owner, _ := start("b")
		c, stopC := start("c")
		mine := owner.register(instance("x"))
		settle()
		owner.links((*transport.Network).Cut)
		settle()
		require.NoError(t, Remove(t.Context(), a.Gossip, "orders", "x"))
		for range 3 {
			settle()
			stopA()
			a, stopA = start("a")
			settle()
			stopC()
			c, stopC = start("c")
		}
		owner.links((*transport.Network).Heal)
		settle()
		settle()
		require.ErrorIs(t, mine.Err(), ErrRemoved)
		require.Empty(t, a.sees()+owner.sees()+c.sees())
	})
}

// hear shows a registry the metadata of a member.
func (g *Gossip) hear(id coterie.NodeID, state membership.State, m metadata) {
	g.observe(membership.Event[[]byte]{Member: membership.Member[[]byte]{ID: id, State: state, Meta: m.encode()}})
}

func TestTheNewestRemovalsGetTheRoomThatInstancesLeave(t *testing.T) {
	registrar, _ := NewRegistrar(Options{})
	g := newGossip(nil, registrar)
	var tokens []uint64
	for token := range uint64(keptRemovals + 10) {
		tokens = append(tokens, ^token)
	}
	g.hear("gone", membership.Dead, metadata{tombstones: tokens})
	next, err := g.edited(func(*metadata) error { return nil })
	require.NoError(t, err)
	require.Equal(t, tokens[10:], next.tombstones)

	next, err = g.edited(func(m *metadata) error {
		m.records = []record{{instance: strings.Repeat("x", maxMetadata-100)}}
		return nil
	})
	require.NoError(t, err)
	require.LessOrEqual(t, len(next.encode()), maxMetadata)
	require.Equal(t, tokens[len(tokens)-10:], next.tombstones)
}

func TestATombstoneAfterTheOwnersGoodbyeIsNotPassedOn(t *testing.T) {
	registrar, _ := NewRegistrar(Options{})
	g := newGossip(nil, registrar)
	encoded, _ := instance("x").MarshalBinary()
	g.hear("owner", membership.Alive, metadata{records: []record{{1, 1, string(encoded)}}})
	g.hear("owner", membership.Alive, metadata{})
	g.hear("remover", membership.Alive, metadata{tombstones: []uint64{1}})
	require.Empty(t, g.removals.order)
}
