package broadcast

import (
	"encoding/hex"
	"errors"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/greeting"
	"github.com/coterie-go/coterie/internal/testkit/gatetest"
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

// The wiped node would use the number 1 again, and the others would drop its new message as a duplicate.
func TestWipeIsNoticedBesideAPeerThatNeverStarts(t *testing.T) {
	w, err := sim.New(calm)
	require.NoError(t, err)
	for _, id := range []coterie.NodeID{"a", "b"} {
		require.NoError(t, w.Add(id, sim.Node{New: func(uint64) (coterie.Core, sim.App) {
			return newCore(t, FIFO, func(cfg *Config) { cfg.ID, cfg.Seed = id, w.Rand().Uint64()|1 }), nil
		}}))
	}
	broadcast := func() (err error) {
		require.NoError(t, w.Run(time.Second))
		require.NoError(t, w.Do("a", func(now time.Time, core coterie.Core) { _, err = core.(*Core).Broadcast(now, nil) }))
		require.NoError(t, w.Run(time.Second))
		return err
	}
	require.NoError(t, broadcast())
	require.EqualValues(t, 1, w.Core("b").(*Core).metrics.Delivered)
	w.Crash("a")
	w.Crash("b")
	w.Wipe("a")
	w.Restart("a")
	w.Restart("b")
	require.ErrorIs(t, broadcast(), coterie.ErrLostDisk)
}

func TestWrongFirstConfigCanBeCorrected(t *testing.T) {
	wrong := newCore(t, FIFO, func(cfg *Config) { cfg.Peers = []coterie.NodeID{"b", "typo"} })
	wrong.Tick(start)
	record := wrong.Ready().Save[0]
	right := newCore(t, FIFO)
	require.NoError(t, right.Replay(record))
	require.Equal(t, wrong.directory, right.directory)

	require.NoError(t, right.Replay(data(right, 0, 1, nil, 1)))
	require.ErrorContains(t, right.Replay(record), "other peers", "the journal has a message")

	wrong.memory.Add("typo", greeting.Directory{Disk: 1})
	wrong.saveDirectory()
	require.ErrorContains(t, newCore(t, FIFO).Replay(wrong.Ready().Save[0]), "other peers", "the node has met its whole group")
}

func TestJournalWithoutIdentityGetsOne(t *testing.T) {
	c := newCore(t, FIFO)
	require.NoError(t, c.Replay(data(c, 0, 1, nil, 1)))
	c.Tick(start)
	again := newCore(t, FIFO)
	require.NoError(t, again.Replay(c.Ready().Save[0]))
	require.NotZero(t, again.directory.Disk)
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
	c.Tick(start)
	for _, e := range b.Ready().Send {
		if e.To == "c" {
			require.NoError(t, c.Step(start, "b", e.Payload))
		}
	}
	gatetest.Meet(t, start, "b", b, b.gate, "a")
	b.Ready()
	require.NoError(t, b.Step(start, "a", data(b, 0, 1, nil, 1)))
	require.NoError(t, b.Step(start, "c", c.Ready().Send[1].Payload))
	require.Contains(t, said(b), "to c Ack a=1-1 b=1-0 c=1-0 asks")
}
