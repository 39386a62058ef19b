package gossip

import (
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/crdt"
	"github.com/coterie-go/coterie/internal/wire"
)

// newTestCore returns a core of node a with one peer, and its set.
func newTestCore(t require.TestingT, seed uint64, id, peer coterie.NodeID) (*Core, *crdt.ORSet[string]) {
	set := &crdt.ORSet[string]{}
	c, err := NewCore(Config{ID: id, Peers: []coterie.NodeID{peer}, State: State(set), Seed: seed})
	require.NoError(t, err)
	return c, set
}

// messages returns one message of each kind but a rejection.
func messages(t require.TestingT) (all [][]byte) {
	c, set := newTestCore(t, 1, "a", "b")
	now := time.Unix(1, 0)
	c.Tick(now)
	d, err := set.Add("a", "x").MarshalBinary()
	require.NoError(t, err)
	require.NoError(t, c.Update(now, d))
	whole, err := c.cfg.State.AppendBinary(nil)
	require.NoError(t, err)
	for _, short := range []bool{false, true} {
		p := &peer{link: link{id: "b", epoch: 2, view: 1, short: short}}
		c.sendState(p.link, kindState, whole)
		c.sendAck(p.link)
		c.sendDigest(p, kindDigest, 0)
		c.sendDigest(p, kindResponse, 1)
		c.sendDeltas(p)
		c.Send("b", append(c.head(p.link, kindDiff), d...))
		c.Send("b", c.head(p.link, kindWant))
		if short {
			c.Send("b", append(c.head(p.link, kindMore), kindDigest, 1))
			c.Send("b", c.head(p.link, kindTaken))
		}
	}
	for _, e := range c.Ready().Send {
		all = append(all, e.Payload)
	}
	return all
}

func TestMalformedMessagesChangeNothing(t *testing.T) {
	for _, m := range messages(t) {
		for n := range m {
			c, set := newTestCore(t, 2, "b", "a")
			_ = c.Step(time.Unix(1, 0), "a", m[:n]) // some are shorter messages
			require.LessOrEqual(t, set.Len(), 1)
		}
		c, _ := newTestCore(t, 2, "b", "a")
		require.NoError(t, c.Step(time.Unix(1, 0), "a", m))
		var format *coterie.FormatError
		require.ErrorAs(t, c.Step(time.Unix(1, 0), "a", append([]byte{formatShort + 1}, m[1:]...)), &format)
		require.Error(t, c.Step(time.Unix(1, 0), "stranger", m))
		require.NotEmpty(t, c.Describe(m))
	}
}

// Of a batch with a malformed delta none is merged.
func TestBatchIsMergedWhollyOrNotAtAll(t *testing.T) {
	a, set := newTestCore(t, 1, "a", "b")
	d, err := set.Add("a", "x").MarshalBinary()
	require.NoError(t, err)
	batch := wire.AppendUvarint(wire.AppendUvarint(wire.AppendUvarint(a.head(link{}, kindDeltas), 0), 1), 2)
	batch = wire.AppendBytes(wire.AppendBytes(batch, d), d[:len(d)-1])
	into := &crdt.ORSet[string]{}
	c, err := NewCore(Config{ID: "b", Peers: []coterie.NodeID{"a"}, State: State(into), Seed: 2})
	require.NoError(t, err)
	now := time.Unix(1, 0)
	c.Tick(now)
	c.Ready()
	require.Error(t, c.Step(now, "a", batch))
	require.Zero(t, into.Len())
	ready := c.Ready()
	require.Empty(t, ready.Save)
	require.Empty(t, ready.Send)
	require.Empty(t, ready.Events)
}

// Only a peer may tell a node that it was evicted.
func TestStrangerEvictsNobody(t *testing.T) {
	stranger, _ := newTestCore(t, 3, "x", "a")
	rejection, err := stranger.cfg.State.AppendBinary(wire.AppendUvarint(stranger.head(link{}, kindReject), 0))
	require.NoError(t, err)
	c, s := newTestCore(t, 1, "a", "b")
	now := time.Unix(0, 0)
	c.Tick(now)
	require.Error(t, c.Step(now, "x", rejection))
	d, err := s.Add("a", "1").MarshalBinary()
	require.NoError(t, err)
	require.NoError(t, c.Update(now, d))
	require.NoError(t, c.Step(now, "b", rejection))
	require.ErrorIs(t, c.Update(now, nil), ErrEvicted)
}

// A compaction would drop the record that keeps an outdated node stopped.
func TestOutdatedNodeDoesNotCompact(t *testing.T) {
	c, _ := newTestCore(t, 1, "a", "b")
	c.cfg.CompactBytes = 1
	c.outdated(Outdated{By: "b", Known: 1})
	c.Evict(time.Unix(1, 0), "b")
	require.Zero(t, c.Ready().Keep)
}

func TestConfigIsChecked(t *testing.T) {
	good := Config{ID: "a", Peers: []coterie.NodeID{"b"}, State: State(&crdt.GCounter{}), Seed: 1}
	_, err := NewCore(good)
	require.NoError(t, err)
	for field, spoil := range map[string]func(*Config){
		"ID":       func(c *Config) { c.ID = "" },
		"State":    func(c *Config) { c.State = nil },
		"Seed":     func(c *Config) { c.Seed = 0 },
		"Peers":    func(c *Config) { c.Peers = []coterie.NodeID{"a"} },
		"negative": func(c *Config) { c.Resend = -1 },
	} {
		bad := good
		spoil(&bad)
		_, err := NewCore(bad)
		require.ErrorContains(t, err, field)
	}
}

// FuzzStep: a message of whatever bytes gives an error or is taken; the core goes on in either case.
func FuzzStep(f *testing.F) {
	for _, m := range messages(f) {
		f.Add(m)
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		c, set := newTestCore(t, 2, "b", "a")
		now := time.Unix(1, 0)
		c.Tick(now)
		_ = c.Step(now, "a", b)
		c.Ready()
		d, err := set.Add("b", "x").MarshalBinary()
		require.NoError(t, err)
		if err := c.Update(now, d); err != nil {
			require.True(t, errors.Is(err, ErrEvicted) || errors.Is(err, ErrOutdated), err)
		}
		c.Ready()
		require.True(t, set.Contains("x"))
	})
}
