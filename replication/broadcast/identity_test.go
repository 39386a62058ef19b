package broadcast

import (
	"encoding/hex"
	"errors"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/greeting"
	"github.com/coterie-go/coterie/transport/sim"
)

// A journal belongs to one node. Another node that is given it says so, and does not start.
func TestJournalOfAnotherNodeIsRejected(t *testing.T) {
	c := newWorld(t, 3, calm, Config{Order: Total})
	require.NoError(t, c.Run(time.Second))
	b, err := NewCore(Config{ID: c.ids[1], Peers: c.ids, Order: Total, Seed: 9})
	require.NoError(t, err)
	rejected := error(nil)
	for _, record := range c.Records(c.ids[0]) {
		if rejected = b.Replay(record); rejected != nil {
			break
		}
	}
	require.ErrorContains(t, rejected, `the journal belongs to node "n00", not to "n01"`)
}

// A node that comes back with an empty disk, or with an older copy, would use its numbers a second time. The others hear
// it no more, and go on.
func TestNodeThatHasForgottenIsNotHeard(t *testing.T) {
	for _, wiped := range []bool{true, false} {
		for _, order := range orders[1:] {
			c := newWorld(t, 3, calm, Config{Order: order})
			require.NoError(t, c.Run(time.Second))
			older := c.CopyDisk(c.ids[2])
			c.Crash(c.ids[2]) // a start later the copy is an older one
			c.Restart(c.ids[2])
			require.NoError(t, c.Run(time.Second))
			require.True(t, c.broadcast(c.ids[2]))
			require.NoError(t, c.Run(time.Second))
			c.Crash(c.ids[2])
			if wiped {
				c.Wipe(c.ids[2])
			} else {
				c.RestoreDisk(c.ids[2], older)
			}
			c.Restart(c.ids[2])
			require.NoError(t, c.Run(time.Second))
			before := len(c.logs[c.ids[0]].delivered)
			require.NoError(t, c.Do(c.ids[2], func(now time.Time, core coterie.Core) {
				_, err := core.(*Core).Broadcast(now, make([]byte, 8))
				require.ErrorIs(t, err, errExpelled)
			}))
			require.NoError(t, c.Run(time.Second))
			require.Len(t, c.logs[c.ids[0]].delivered, before, "wiped %v, %v", wiped, order)
			require.False(t, c.cores[c.ids[0]].gate.Counts(c.ids[2]))
			require.True(t, c.broadcast(c.ids[0]))
			require.NoError(t, c.RunUntil(func() bool { return len(c.logs[c.ids[1]].delivered) > before }, 10*time.Second))
		}
	}
}

// The least Config.MaxMessage of all nodes counts, so that no message stops at one of them.
func TestLongestMessageIsAgreed(t *testing.T) {
	w, err := sim.New(calm)
	require.NoError(t, err)
	for i, id := range ids(3) {
		require.NoError(t, w.Add(id, sim.Node{New: func(uint64) (coterie.Core, sim.App) {
			c, err := NewCore(Config{ID: id, Peers: ids(3), Order: FIFO, Seed: 1, MaxMessage: 1000 * (i + 1)})
			require.NoError(t, err)
			return c, nil
		}}))
	}
	require.NoError(t, w.Run(time.Second))
	require.NoError(t, w.Do("n02", func(now time.Time, core coterie.Core) {
		_, err := core.(*Core).Broadcast(now, make([]byte, 1001))
		require.ErrorIs(t, err, coterie.ErrTooLarge)
		require.ErrorContains(t, err, "1001 bytes, over the 1000")
		_, err = core.(*Core).Broadcast(now, make([]byte, 1000))
		require.NoError(t, err)
	}))
}

// A message that the smallest node has no room for would stop there forever, and all behind it.
func TestSmallestMaxBytesCounts(t *testing.T) {
	w, err := sim.New(calm)
	require.NoError(t, err)
	for i, id := range ids(3) {
		require.NoError(t, w.Add(id, sim.Node{New: func(uint64) (coterie.Core, sim.App) {
			c, err := NewCore(Config{ID: id, Peers: ids(3), Order: FIFO, Seed: 1, MaxMessage: 1000, MaxBytes: 30_000 << (4 * i)})
			require.NoError(t, err)
			return c, nil
		}}))
	}
	require.NoError(t, w.Run(time.Second))
	sent := 0
	require.NoError(t, w.Do("n02", func(now time.Time, core coterie.Core) {
		for err := error(nil); err == nil; sent++ {
			_, err = core.(*Core).Broadcast(now, make([]byte, 1000))
			require.True(t, err == nil || errors.Is(err, coterie.ErrOverloaded))
		}
	}))
	require.Less(t, sent, 10)
}

// The record of the identities, whose kind is newer than those of format.golden.
func TestGoldenDirectoryRecord(t *testing.T) {
	const path = "testdata/folder.golden"
	c := newCore(t, FIFO)
	c.directory = greeting.Directory{Disk: 1, Starts: 2, Incarnations: []greeting.ID{4, 3}}
	c.memory.Add("a", greeting.Directory{Disk: 5, Starts: 1, Incarnations: []greeting.ID{6}})
	c.saveDirectory()
	record := c.out.Take().Save[0]
	if os.Getenv("COTERIE_UPDATE") == "1" {
		require.NoError(t, os.WriteFile(path, []byte(hex.EncodeToString(record)+"\n"), 0o644))
	}
	want, err := os.ReadFile(path)
	require.NoError(t, err)
	require.Equal(t, strings.TrimSpace(string(want)), hex.EncodeToString(record))
	again := newCore(t, FIFO)
	require.NoError(t, again.Replay(record))
	require.Equal(t, c.directory, again.directory)
	require.Equal(t, c.memory.Known("a"), again.memory.Known("a"))
}

// earlier makes a Core look like release 1 or 2, which read no envelopes.
type earlier struct {
	*Core
	t     *testing.T
	peers *greeting.Peers // nil for release 1
	out   coterie.Outbox
}

func (e *earlier) Step(now time.Time, from coterie.NodeID, payload []byte) (err error) {
	switch e.now = now; {
	case !greeting.Is(payload):
		require.EqualValues(e.t, format, payload[0])
		err = e.Core.Step(now, from, payload)
	case e.peers != nil:
		_, err = e.peers.Step(from, payload, &e.out)
	}
	return err
}

func (e *earlier) Ready() coterie.Ready {
	if e.peers != nil {
		e.peers.Ready(e.now, &e.out)
	}
	r := e.Core.Ready()
	r.Send = append(slices.DeleteFunc(r.Send, func(m coterie.Envelope) bool { return greeting.Is(m.Payload) }), e.out.Take().Send...)
	return r
}

// Node b is upgraded, and forms a majority with a, which is not.
func TestNodesOfEarlierReleasesTakePart(t *testing.T) {
	for release := 1; release <= 2; release++ {
		w, err := sim.New(calm)
		require.NoError(t, err)
		old, cores := &earlier{t: t}, map[coterie.NodeID]*Core{}
		if release == 2 {
			old.peers = greeting.New(greeting.Config{ID: "a", Peers: []coterie.NodeID{"b", "c"}})
			old.peers.Say(greeting.Directory{Disk: 1, Starts: 1, Incarnations: []greeting.ID{1}})
		}
		for _, id := range []coterie.NodeID{"a", "b", "c"} {
			require.NoError(t, w.Add(id, sim.Node{New: func(incarnation uint64) (coterie.Core, sim.App) {
				cores[id] = newCore(t, Total, func(cfg *Config) { cfg.ID, cfg.Seed = id, uint64(id[0])<<8+incarnation })
				if id == "a" {
					old.Core = cores[id]
					return old, nil
				}
				return cores[id], nil
			}}))
		}
		require.NoError(t, w.Run(time.Second))
		w.Crash("c")
		w.Crash("b")
		w.Restart("b")
		require.NoError(t, w.Run(time.Second))
		for _, id := range []coterie.NodeID{"a", "b"} {
			require.NoError(t, w.Do(id, func(now time.Time, _ coterie.Core) {
				_, err := cores[id].Broadcast(now, nil)
				require.NoError(t, err)
			}))
		}
		require.NoError(t, w.RunUntil(func() bool { return cores["a"].metrics.Delivered+cores["b"].metrics.Delivered == 4 }, time.Minute))
		require.Equal(t, release == 2, slices.ContainsFunc(w.Records("b"), func(r []byte) bool { return r[1] == kindDirectory }))
	}
}

// The node with the empty disk hears a peer that does not hear it. The peer's acknowledgement is for number 1 of the lost disk.
func TestAcknowledgementsCountOnlyAfterTheVerdict(t *testing.T) {
	c := newWorld(t, 3, calm, Config{Order: FIFO})
	require.NoError(t, c.Run(time.Second))
	require.True(t, c.broadcast("n02"))
	require.NoError(t, c.Run(time.Second))
	c.Crash("n02")
	c.Wipe("n02")
	c.Cut("n02", "n00")
	c.Cut("n02", "n01")
	c.Crash("n00")
	c.Restart("n00")
	c.Restart("n02")
	require.NoError(t, c.Run(2*time.Second))
	victim, peer := c.cores["n02"], c.cores["n00"]
	require.NoError(t, c.Do("n02", func(now time.Time, _ coterie.Core) {
		_, err := victim.Broadcast(now, make([]byte, 8))
		require.NoError(t, err)
		require.NoError(t, victim.Step(now, "n00", append(peer.gate.Envelope(nil), peer.encodeAck(peer.origins(), false)...)))
	}))
	require.NoError(t, c.Run(time.Second))
	require.Zero(t, victim.metrics.Delivered)
}

// A batch may bring a message and then a handshake. The ledger is not ready for an acknowledgement before the end of the batch.
func TestAcknowledgementForANewWitnessIsWellFormed(t *testing.T) {
	b, c := newCore(t, FIFO), newCore(t, FIFO, func(cfg *Config) { cfg.ID, cfg.Seed = "c", 2 })
	b.Tick(start)
	b.Ready()
	c.Tick(start)
	require.NoError(t, b.Step(start, "a", data(b, 0, 1, nil, 1)))
	require.NoError(t, b.Step(start, "c", c.Ready().Send[0].Payload))
	require.Contains(t, said(b), "to c Ack a=1-1 b=1-0 c=1-0 asks")
}
