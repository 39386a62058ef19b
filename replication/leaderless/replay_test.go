package leaderless

import (
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/testkit/fakes"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
)

// state is what a node remembers, as text.
func (c *Core) state() string {
	s := fmt.Sprintf("life %d stale %v refill %v rejected %v\n", c.meta.incarnation, c.meta.stale, c.meta.refill, c.meta.rejected)
	for _, key := range slices.Sorted(maps.Keys(c.items)) {
		it := c.items[key]
		s += fmt.Sprintf("%s %x %d %v\n", key, it.set, it.actor, it.deletedAt)
	}
	for _, id := range c.hints.targets() {
		for _, key := range slices.Sorted(maps.Keys(c.hints.queues[id].keys)) {
			s += fmt.Sprintf("%s is owed %s since %v\n", id, key, c.hints.queues[id].keys[key].born)
		}
	}
	return s
}

// Whatever a node did, and wherever its journal begins that was made shorter all the time, replay ends in the state that it
// was in; and the journal stays short.
func TestReplayEndsInTheSameState(t *testing.T) {
	testsize.Checks(t, 60, 5000)
	rapid.Check(t, func(t *rapid.T) {
		cfg := testCore("a")
		cfg.W, cfg.R, cfg.Grace, cfg.HintTTL = 1, 1, time.Hour, 10*time.Minute
		c, err := NewCore(cfg)
		require.NoError(t, err)
		now := time.Unix(5000, 0)
		var journal [][]byte
		kept, id := 0, uint64(0)
		take := func() {
			ready := c.Ready()
			journal = append(journal, ready.Save...)
			if ready.Keep > 0 {
				require.LessOrEqual(t, ready.Keep, len(journal)-kept)
				kept = len(journal) - ready.Keep
			}
		}
		c.Tick(now)
		steps := rapid.IntRange(10, 3000).Draw(t, "steps")
		rng := rapid.SliceOfN(rapid.IntRange(0, 99), 50, 50).Draw(t, "choices")
		for i := range steps {
			choice := (rng[i%50] + i*7) % 100
			key := fmt.Sprint(choice % 13)
			id++
			switch {
			case choice < 60:
				var context []byte
				if it := c.items[key]; it != nil {
					context = encodeContext(key, it.set)
				}
				_ = c.Put(now, id, key, []byte{byte(i)}, context, Quorum{})
			case choice < 80:
				if it := c.items[key]; it != nil {
					_ = c.Delete(now, id, key, encodeContext(key, it.set), Quorum{})
				}
			case choice < 90:
				if it := c.items[key]; it != nil {
					c.storeHint(key, coterie.NodeID([]string{"b", "c"}[choice%2]))
				}
			case choice < 92 && rng[(i+1)%50] == 0:
				_ = c.Rebuild(now)
			default:
				now = now.Add(time.Duration(rng[(i+3)%50]) * time.Second)
				c.Tick(now)
			}
			if i%3 == 0 {
				take()
			}
		}
		take()
		require.NoError(t, c.check())
		require.Less(t, len(journal)-kept, 2*slack, "the journal is made shorter") // of some 40 things at most
		for _, from := range []int{0, kept / 2, kept} {
			again, err := NewCore(cfg)
			require.NoError(t, err)
			for _, r := range journal[from:] {
				require.NoError(t, again.Replay(r))
			}
			require.Equal(t, c.state(), again.state(), "from %d of %d", from, len(journal))
		}
	})
}

// Two truncations in a row leave a journal that may begin at any record up to the oldest kept one.
func TestReplayFromEveryRecordAfterTwoTruncations(t *testing.T) {
	cfg := testCore("a")
	cfg.W = 1
	now := time.Unix(5000, 0)
	for name, truncate := range map[string]func(*Core){
		"rebuilds": func(c *Core) { require.NoError(t, c.Rebuild(now)) },
		"rewrites": func(c *Core) { // of the oldest records, which come due when the journal is long enough
			c.ledger.end.records += 2 * slack
			c.ledger.fresh.records += c.ledger.live.records
		},
	} {
		t.Run(name, func(t *testing.T) {
			c, err := NewCore(cfg)
			require.NoError(t, err)
			var journal [][]byte
			oldest, truncations := 0, 0
			for i := range uint64(30) {
				key := fmt.Sprint(i % 7)
				require.NoError(t, c.Put(now, i, key, []byte{byte(i)}, nil, Quorum{}))
				c.storeHint(key, "b")
				if i%5 == 4 {
					c.settle(c.hints.find("b", key))
				}
				if i == 20 || i == 21 {
					truncate(c)
				}
				ready := c.Ready()
				if journal = append(journal, ready.Save...); ready.Keep > 0 {
					oldest, truncations = len(journal)-ready.Keep, truncations+1
				}
			}
			require.Equal(t, 2, truncations)
			require.Greater(t, oldest, 20)
			for first := range oldest + 1 {
				again, err := NewCore(cfg)
				require.NoError(t, err)
				for _, record := range journal[first:] {
					require.NoError(t, again.Replay(record))
				}
				require.Equal(t, c.state(), again.state(), "from record %d", first)
				again.Tick(now)
				require.NoError(t, again.check(), "from record %d", first)
			}
		})
	}
}

// disk runs one node that holds all keys, and counts the bytes of its journal.
type disk struct {
	t       *testing.T
	core    *Core
	journal fakes.Tape
	largest int // bytes of the largest batch
}

// restart replays the journal into a new Core.
func (d *disk) restart() {
	cfg := testCore("a")
	cfg.Ring, cfg.N, cfg.R, cfg.W, cfg.MaxValue = ring(d.t, "a"), 1, 1, 1, 1<<20
	core, err := NewCore(cfg)
	require.NoError(d.t, err)
	require.NoError(d.t, d.journal.Replay(core.Replay))
	if d.core != nil {
		require.Equal(d.t, len(d.core.items), len(core.items))
	}
	d.core = core
	core.Tick(time.Unix(5000, 0))
	d.save()
}

// put replaces the value of a key by one of the given size.
func (d *disk) put(key string, size int) {
	var seen []byte
	if it := d.core.items[key]; it != nil {
		seen = it.set.context()
	}
	it, _ := d.core.mint(key, seen, make([]byte, size))
	require.Equal(d.t, 1, it.set.len())
	d.save()
}

func (d *disk) save() {
	before := d.journal.Written
	d.journal.Save(d.core.Ready())
	d.largest = max(d.largest, d.journal.Written-before)
}

// One long value is overwritten beside keys that stay. The bytes of the journal and of the rewrites follow the sizes.
func TestJournalIsBoundedInBytes(t *testing.T) {
	const long, writes = 64 << 10, 400
	for name, c := range map[string]struct{ keys, size, restartEvery int }{
		"alone":                    {0, 0, writes},
		"alone, with restarts":     {0, 0, 5},
		"short keys":               {5000, 10, writes},
		"short keys with restarts": {5000, 10, 20},
		"long keys":                {64, long, writes},
		"long keys with restarts":  {64, long, 5},
	} {
		t.Run(name, func(t *testing.T) {
			d := &disk{t: t}
			d.restart()
			for i := range c.keys {
				d.put(fmt.Sprint(i), c.size)
			}
			state := d.journal.Held + long
			d.journal.Written = 0
			for i := 1; i <= writes; i++ {
				d.put("hot", long)
				if i%c.restartEvery == 0 {
					d.restart()
				}
				require.Less(t, d.journal.Held, 3*state+slackBytes)
			}
			require.Less(t, d.journal.Written, writes*long*21/10)
			require.Less(t, d.largest, 5*long, "one write pays for a whole compaction")
		})
	}
}

// Each start saves the node's own record again. So no live record ever grows old, and none has to be moved.
func TestJournalIsTruncatedWhenAllRecordsAreYoung(t *testing.T) {
	d := &disk{t: t}
	for range 30 {
		d.restart()
		for range 100 {
			d.put("hot", 1)
		}
	}
	require.Less(t, len(d.journal.Records)-d.journal.First, slack+10)
}
