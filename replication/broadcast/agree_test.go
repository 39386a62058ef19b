package broadcast

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
	"github.com/coterie-go/coterie/internal/wire"
	"github.com/coterie-go/coterie/transport/sim"
)

// A leader that learns how another one has decided the round that it proposed itself proposes nothing more under its
// ballot: who accepted its proposal would take the next one for the news that it was decided.
func TestLeaderThatWasOverruledProposesNoMore(t *testing.T) {
	c := newWorld(t, 5, calm, Config{Order: Total})
	old, follower, next := c.ids[0], c.ids[1], c.ids[2]
	for _, id := range c.ids {
		if id != next {
			c.cores[id].cfg.ElectionTimeout = time.Hour
		}
	}
	require.NoError(t, c.Run(time.Second))

	// The old leader's proposal reaches one follower only.
	require.True(t, c.broadcast(old))
	require.NoError(t, c.Run(1500*time.Microsecond))
	for _, other := range c.ids[2:] {
		c.Cut(old, other)
	}
	require.NoError(t, c.RunUntil(func() bool { return c.cores[follower].agree.accepted.cut != nil }, time.Second))
	for _, id := range c.ids[:2] {
		for _, other := range c.ids[2:] {
			c.Cut(id, other)
			c.Cut(other, id)
		}
	}

	// The others elect a new one, which decides something else. Of that the old one hears the end only.
	require.True(t, c.broadcast(next))
	require.NoError(t, c.RunUntil(func() bool { return c.cores[next].agree.proposal != nil }, time.Minute))
	require.Equal(t, []uint64{1, 0, 1, 0, 0}, c.cores[next].agree.proposal)
	require.NoError(t, c.Run(1500*time.Microsecond))
	c.Join(next, old)
	require.NoError(t, c.RunUntil(func() bool { return c.cores[old].agree.decided == 1 }, 10*time.Millisecond))

	// The old one's next message reaches a majority.
	c.Join(old, next)
	require.True(t, c.broadcast(old))
	require.NoError(t, c.RunUntil(func() bool { return c.cores[old].ledgers[0].ready == 2 }, 10*time.Millisecond))
	require.NoError(t, c.Run(2*time.Millisecond))

	c.HealAll()
	require.NoError(t, c.RunUntil(c.settled, time.Minute))
	require.NoError(t, c.Run(time.Second))
	require.NoError(t, c.agreed())
}

// Rounds that are forgotten before a node knows them are told of as its messages are: it will miss what they decided.
func TestForgottenRoundsAreToldOf(t *testing.T) {
	c := newWorld(t, 3, calm, Config{Order: Total, MaxMessage: 64, MaxBytes: 27_000})
	require.NoError(t, c.Run(time.Second))
	c.Partition(c.ids[2:], c.ids[:2])
	for i := range 300 {
		require.True(t, c.broadcast(c.ids[i%2]))
		require.NoError(t, c.Run(10*time.Millisecond))
	}
	c.HealAll()
	require.NoError(t, c.RunUntil(c.settled, time.Minute))
	require.NoError(t, c.Run(time.Second))
	require.Positive(t, c.missed)
	require.Equal(t, 2, c.behind[c.ids[2]])

	require.True(t, c.broadcast(c.ids[0]))
	require.NoError(t, c.Run(time.Second))
	c.Partition(c.ids[2:], c.ids[:2]) // it has caught up, and falls behind again
	for i := range 300 {
		require.True(t, c.broadcast(c.ids[i%2]))
		require.NoError(t, c.Run(10*time.Millisecond))
	}
	require.Equal(t, 4, c.behind[c.ids[2]])
}

// A node that takes its messages is not told of as behind, be they ever so many.
func TestNobodyIsBehindWhoTakesAll(t *testing.T) {
	testsize.Long(t)
	testsize.OneGoroutine(t)
	c := newWorld(t, 3, sim.Config{Seed: 1}, Config{Order: Total, MaxMessage: 64, MaxBytes: 27_000})
	require.NoError(t, c.Run(time.Second)) // the gates drop some messages while the nodes meet
	c.busy = true
	for _, id := range c.ids {
		c.client(id, 3*time.Millisecond)
	}
	require.NoError(t, c.Run(time.Duration(max(testsize.N(3, 10), 3))*time.Second))
	require.Empty(t, c.behind)
}

// The longest message has room in the smallest Config.MaxBytes, whatever stands beside it, and in that of the default.
func TestLongestMessageHasRoom(t *testing.T) {
	for _, order := range orders {
		few, many := ids(9), ids(64)
		cfg := Config{ID: few[0], Peers: few, Order: order, Seed: 1, MaxMessage: 16}
		for cfg.MaxBytes = 1; cfg.validate() != nil; {
			cfg.MaxBytes++
		}
		requireRoom(t, cfg)
		requireRoom(t, Config{ID: many[0], Peers: many, Order: order, Seed: 1, MaxMessage: 1 << 20})
	}
}

func requireRoom(t *testing.T, cfg Config) {
	t.Helper()
	core, err := NewCore(cfg)
	require.NoError(t, err)
	core.Tick(time.Unix(1, 0))
	_, err = core.Broadcast(time.Unix(1, 0), make([]byte, cfg.MaxMessage))
	require.NoError(t, err, cfg.Order)
}

// Promises and votes count nodes, not messages, and only for the ballot and round that they are of.
func TestVotesCountNodes(t *testing.T) {
	five := func(cfg *Config) { cfg.ID, cfg.Peers = "a", []coterie.NodeID{"a", "b", "c", "d", "e"} }
	c := newCore(t, Total, five)
	begin(t, c)
	_, err := c.Broadcast(start, []byte("x"))
	require.NoError(t, err)
	said(c)
	for _, from := range []coterie.NodeID{"a", "b", "c"} {
		step(t, c, from, ack(c, 0, 1))
	}
	require.NotNil(t, c.agree.proposal)
	accepted := func(from coterie.NodeID, ballot, round uint64) {
		step(t, c, from, c.encodeBallot(kindAccepted, ballot, round))
	}
	for range 5 {
		accepted("b", 0, 1)
		accepted("a", 0, 1)
		accepted("c", 5, 1)
		accepted("d", 0, 2)
	}
	require.Zero(t, c.agree.decided)
	accepted("e", 0, 1)
	require.EqualValues(t, 1, c.agree.decided)

	c.now = start
	c.elect()
	require.EqualValues(t, 5, c.agree.promised)
	said(c)
	promise := func(from coterie.NodeID, ballot uint64) {
		b := append(wire.AppendUvarint(c.head(kindPromise, 0), ballot), 0, 0)
		step(t, c, from, b)
	}
	for range 5 {
		promise("a", 5)
		promise("b", 5)
		promise("c", 0)
		promise("d", 10)
	}
	require.False(t, c.agree.leading)
	promise("e", 5)
	require.True(t, c.agree.leading)
}

// A promise and an acceptance are on disk before they are told, and bind the next incarnation.
func TestPromiseSurvivesRestart(t *testing.T) {
	c := newCore(t, Total)
	begin(t, c)
	var records [][]byte
	take := func(from coterie.NodeID, payload []byte) {
		require.NoError(t, c.Step(start, from, payload))
		ready := c.Ready()
		require.NotEmpty(t, ready.Save)
		for _, e := range ready.Send {
			require.False(t, e.Early)
		}
		records = append(records, ready.Save...)
	}
	cut := []uint64{1, 0, 0}
	take("a", c.encodeCut(kindPropose, cut, 3, 1))
	take("c", c.encodeBallot(kindPrepare, 8))
	again := newCore(t, Total)
	for _, record := range records {
		require.NoError(t, again.Replay(record))
	}
	begin(t, again)
	said(again)
	require.Equal(t, []string{"to a Refuse ballot=8"}, step(t, again, "a", c.encodeBallot(kindPrepare, 6)))
	require.Equal(t, []string{"to a Refuse ballot=8"}, step(t, again, "a", c.encodeCut(kindPropose, cut, 3, 1)))
	require.Equal(t, []string{"to c Promise ballot=8 decided=0 accepted=1/3[1 0 0]"}, step(t, again, "c", c.encodeBallot(kindPrepare, 8)))
}

// A ballot is on disk before it asks for promises: after a restart a node would else propose something new under one that
// it had used (Lamport 2001, §2.5).
func TestBallotIsNotUsedTwice(t *testing.T) {
	c := newCore(t, Total)
	begin(t, c)
	c.elect()
	again := newCore(t, Total)
	for _, record := range c.Ready().Save {
		require.NoError(t, again.Replay(record))
	}
	begin(t, again)
	require.False(t, again.agree.leading, "it leads under its old ballot")
	again.elect()
	require.Greater(t, again.agree.promised, c.agree.promised)
}

// A node that lacks a message delivers no round after it, and bounds what it learns of them; it neither leads nor
// elects meanwhile. Once it has the message it asks for the rest.
func TestRoundsAreBounded(t *testing.T) {
	c := newCore(t, Total, func(cfg *Config) { cfg.MaxMessage, cfg.MaxBytes = 64, 4000 })
	begin(t, c)
	said(c)
	for round := uint64(1); round <= 200; round++ {
		step(t, c, "a", c.encodeDecide(round, [][]uint64{{round, 0, 0}}))
		step(t, c, "a", c.encodeCut(kindPropose, []uint64{round, 0, 0}, 0, round))
		require.LessOrEqual(t, c.agree.bytes(), 1000+48)
	}
	decided := c.agree.decided
	require.Less(t, decided, uint64(30))
	step(t, c, "a", data(c, 0, 1, nil, 2, 3, 4)) // not the first
	step(t, c, "b", ack(c, 0, 0))
	c.Tick(start.Add(time.Hour))
	require.Zero(t, c.Metrics().Elections)
	said(c)

	for n := uint64(1); n <= decided; n++ {
		step(t, c, "a", data(c, 0, 1, nil, n))
	}
	require.Equal(t, decided, c.Metrics().Delivered)
	step(t, c, "a", data(c, 0, 1, nil, decided+1))
	step(t, c, "b", ack(c, 0, decided+1))
	now := start.Add(time.Hour + time.Minute)
	c.agree.suspectAt = now.Add(time.Hour)
	c.Tick(now)
	require.Contains(t, said(c), fmt.Sprintf("to a Need decided=%d", decided))
}

// Of what the promises report as accepted in a round, that of the highest ballot is proposed again (Lamport 2001, §2.2).
func TestHighestBallotIsProposedAgain(t *testing.T) {
	for _, ballots := range [][2]uint64{{3, 2}, {2, 3}} {
		c := newCore(t, Total, func(cfg *Config) { cfg.Peers = append(cfg.Peers, "d", "e") })
		begin(t, c)
		c.elect()
		said(c)
		for i, from := range []coterie.NodeID{"a", "c", "d"} {
			b := append(wire.AppendUvarint(c.head(kindPromise, 0), c.agree.promised), 0)
			if i < 2 {
				b = appendAccepted(b, accepted{round: 1, ballot: ballots[i], cut: []uint64{ballots[i], 0, 0, 0, 0}})
			} else {
				b = append(b, 0)
			}
			step(t, c, from, b)
		}
		require.Equal(t, []uint64{3, 0, 0, 0, 0}, c.agree.proposal)
	}
}
