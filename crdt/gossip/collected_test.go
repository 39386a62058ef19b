package gossip_test

import (
	"encoding"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/crdt"
	"github.com/coterie-go/coterie/crdt/gossip"
	"github.com/coterie-go/coterie/transport/host"
)

type settings = crdt.LWWMap[string, int]

// collector is a node whose application collects the deletions of its map. Its clock stands still.
type collector struct {
	*gossip.Node
	t   *testing.T
	cfg gossip.Config
	m   *settings
}

func (g *pods) collector(m settings, cfg gossip.Config) *collector {
	cfg.State = gossip.State(&m)
	return &collector{g.start(cfg), g.t, cfg, &m}
}

func (g *pods) restart(c *collector) *collector {
	require.NoError(g.t, c.Close())
	return g.collector(settings{}, c.cfg)
}

func (c *collector) update(change func() settings) {
	require.NoError(c.t, c.Update(c.t.Context(), func() (encoding.BinaryMarshaler, error) { return change(), nil }))
}

func (c *collector) put(key string) {
	c.update(func() settings { return c.m.Put(c.m.NextTime(c.Writer(), time.Time{}), key, 1) })
}

func (c *collector) collect() {
	c.update(func() settings { c.m.Stable(c.m.Context()); return settings{} })
}

func (c *collector) reject() {
	rejected := errors.New("rejected")
	require.ErrorIs(c.t, c.Update(c.t.Context(), func() (encoding.BinaryMarshaler, error) { return nil, rejected }), rejected)
}

func requireAgreement(t *testing.T, keys int, all ...*collector) {
	t.Helper()
	time.Sleep(time.Minute)
	for _, c := range all {
		var got int
		require.NoError(t, c.View(t.Context(), func() { got = c.m.Len() }))
		require.Equal(t, keys, got, "keys of %s", c.cfg.ID)
		m, err := c.Metrics(t.Context())
		require.NoError(t, err)
		require.Equal(t, len(all)-1, m.Agreed, "peers that agree with %s", c.cfg.ID)
	}
}

// endsWithDeletion returns a map with n keys, whose latest write is the deletion of another key.
func endsWithDeletion(n int) (m settings) {
	for i := range n + 1 {
		m.Put(m.NextTime("a", time.Time{}), fmt.Sprint("key", i), i)
	}
	m.Delete(m.NextTime("a", time.Time{}), "key0")
	return m
}

func TestPeersDoNotGetACollectedDeletion(t *testing.T) {
	for _, dynamic := range []bool{false, true} {
		withPods(t, func(t *testing.T, g *pods) {
			m := endsWithDeletion(20)
			m.Stable(m.Context())
			a := g.collector(m, gossip.Config{ID: "a", Peers: []id{"b"}, Group: "test", Dynamic: dynamic, Journal: &host.MemoryJournal{}})
			b := g.collector(settings{}, gossip.Config{ID: "b", Peers: []id{"a"}, Group: "test", Dynamic: dynamic, Journal: &host.MemoryJournal{}})
			requireAgreement(t, 20, a, b)
			a.reject()
			requireAgreement(t, 20, a, b)
			require.NoError(t, b.View(t.Context(), func() { m = b.m.Clone() }))
			require.Zero(t, m.Stable(m.Context()))
			a.put("later")
			requireAgreement(t, 21, a, b)
		})
	}
}

func TestJournalKeepsTheTimeOfACollectedDeletion(t *testing.T) {
	withPods(t, func(t *testing.T, g *pods) {
		a := g.collector(settings{}, gossip.Config{ID: "a", Peers: []id{"b"}, Journal: &host.MemoryJournal{}, CompactBytes: 1})
		b := g.collector(settings{}, gossip.Config{ID: "b", Peers: []id{"a"}, Journal: &host.MemoryJournal{}})
		a.update(func() settings { a.m.Merge(endsWithDeletion(1)); return a.m.Clone() })
		requireAgreement(t, 1, a, b)
		b.collect()
		for range 2 { // the second compaction must pass on the time from the first
			for range 100 { // fills the journal
				a.collect()
			}
			a.reject()
			a = g.restart(a)
			a.reject()
			requireAgreement(t, 1, a, b)
		}
		a.put("later")
		requireAgreement(t, 2, a, b)
	})
}

func TestStableAfterALoadEndsTheDisagreement(t *testing.T) {
	withPods(t, func(t *testing.T, g *pods) {
		m := endsWithDeletion(1)
		m.Stable(m.Context())
		var loaded settings
		require.NoError(t, loaded.UnmarshalBinary(encode(t, m)))
		a := g.collector(loaded, gossip.Config{ID: "a", Peers: []id{"b"}, Journal: &host.MemoryJournal{}})
		b := g.collector(m, gossip.Config{ID: "b", Peers: []id{"a"}, Journal: &host.MemoryJournal{}})
		time.Sleep(time.Minute)
		a.collect()
		a.put("later")
		requireAgreement(t, 2, a, b)
	})
}
