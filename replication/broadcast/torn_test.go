package broadcast

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/coterie-go/coterie/internal/testkit/testsize"
)

// A crash may leave any beginning of the records that begin the journal again, and all of the journal before them, for
// that is forgotten only afterwards. The node still has every message that it acknowledged, and what it delivered stays
// delivered: the others send it none of them again (ALICE, Pillai et al., OSDI 2014: replacing a file must be atomic).
func TestCrashWhileTheJournalIsBegunAgain(t *testing.T) {
	testsize.Checks(t, 60, 2000)
	rapid.Check(t, func(rt *rapid.T) {
		order := rapid.SampledFrom(orders[1:]).Draw(rt, "order")
		c := newCore(t, order)
		begin(t, c)
		records := slices.Clone(c.Ready().Save)
		for n := range rapid.Uint64Range(1, 9).Draw(rt, "messages") {
			for origin, id := range c.peers {
				if origin == c.self {
					_, err := c.Broadcast(start, []byte("own"))
					require.NoError(rt, err)
				} else {
					require.NoError(rt, c.Step(start, id, data(c, origin, 1, make([]uint64, 3), n+1)))
				}
			}
			records = append(records, c.Ready().Save...)
			for origin := range c.peers { // a has acknowledged some of them
				require.NoError(rt, c.Step(start, "b", ack(c, origin, n+1)))
				if rapid.Bool().Draw(rt, "acknowledged") {
					require.NoError(rt, c.Step(start, "a", ack(c, origin, n+1)))
				}
			}
			records = append(records, c.Ready().Save...)
		}
		c.journal.Bytes = 1 << 40 // compacts now
		fresh := c.Ready().Save
		records = append(records, fresh[:rapid.IntRange(0, len(fresh)).Draw(rt, "written")]...)

		again := newCore(t, order)
		for _, record := range records {
			require.NoError(rt, again.Replay(record))
		}
		require.NoError(rt, again.invariants())
		for i := range c.ledgers {
			was, is := &c.ledgers[i], &again.ledgers[i]
			require.Equal(rt, was.got, is.got)
			for number := was.base + 1; number <= was.last(); number++ {
				e := is.peek(number)
				require.True(rt, e != nil && e.held, "message %d of %s is lost", number, c.peers[i])
				require.Equal(rt, was.peek(number).done, e.done)
			}
		}
	})
}

// What there was no room for when the old journal was read is not waited for, though its head alone says that it is here;
// and others who may lack it are told.
func TestForgottenBeforeATornJournal(t *testing.T) {
	large := newCore(t, FIFO)
	small := newCore(t, FIFO, func(cfg *Config) { cfg.MaxMessage, cfg.MaxBytes = 100, 10_000 })
	for n := uint64(1); n <= 50; n++ {
		for _, c := range []*Core{large, small} {
			require.NoError(t, c.Replay(data(c, 0, 1, nil, n)))
			require.NoError(t, c.Replay(appendSpans(c.head(kindDone, 0), []span{{0, n, n}})))
		}
	}
	forgotten := small.ledgers[0].base
	require.Positive(t, forgotten)
	require.NoError(t, small.Replay(large.encodeState()))
	require.Equal(t, forgotten, small.ledgers[0].shed)
	begin(t, small)
	said(small)
	step(t, small, "a", data(small, 0, 1, nil, 51))
	require.Contains(t, step(t, small, "b", ack(small, 0, 51)), `delivered a/51 "x51"`)
	small.Tick(start.Add(time.Hour))
	require.Contains(t, strings.Join(said(small), "; "), "to c Data a low=")
}

// What a sender has forgotten was delivered, so that who has it need not hear of a majority.
func TestForgottenByOthersIsDelivered(t *testing.T) {
	c := newCore(t, Reliable, func(cfg *Config) { cfg.Peers = append(cfg.Peers, "d", "e") })
	begin(t, c)
	said(c)
	step(t, c, "a", data(c, 0, 1, nil, 2))
	require.Contains(t, step(t, c, "a", data(c, 0, 3, nil, 3)), `delivered a/2 "x2"`)
}
