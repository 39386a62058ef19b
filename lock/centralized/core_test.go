package centralized

import (
	"encoding/hex"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
	"github.com/coterie-go/coterie/internal/wire"
	"github.com/coterie-go/coterie/lock"
)

var start = time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC)

func newCore(tb rapid.TB, id coterie.NodeID, change ...func(*Config)) *Core {
	tb.Helper()
	cfg := Config{ID: id, Peers: []coterie.NodeID{"c", "a", "b"}}
	for _, f := range change {
		f(&cfg)
	}
	c, err := NewCore(cfg)
	require.NoError(tb, err)
	c.Tick(start)
	return c
}

// said is what a core sends, saves and tells, as text.
func said(c *Core) []string {
	ready := c.Ready()
	var lines []string
	for _, record := range ready.Save {
		lines = append(lines, "save "+c.Describe(record))
	}
	for _, e := range ready.Send {
		lines = append(lines, fmt.Sprintf("to %s %s", e.To, c.Describe(e.Payload)))
	}
	for _, e := range ready.Events {
		switch e := e.(type) {
		case lock.Entered:
			lines = append(lines, fmt.Sprintf("entered %s %#x", e.Name, e.Token))
		case lock.Forfeited:
			lines = append(lines, "forfeited "+e.Name)
		}
	}
	return lines
}

func step(tb rapid.TB, c *Core, from coterie.NodeID, m message) {
	tb.Helper()
	require.NoError(tb, c.Step(start, from, m.encode()))
	require.NoError(tb, c.check())
}

// first is the number of the first request of a node that never restarted.
const first = 1<<requestBits | 2

// newCoordinator is node a of a, b and c, which grants in epoch 3.
func newCoordinator(tb rapid.TB) *Core {
	tb.Helper()
	a := newCore(tb, "a")
	a.Follow(start, "a")
	require.Equal(tb, []string{
		"save State incarnation=1 promised=0", "save State incarnation=1 promised=3",
		`to a Claim epoch=3 from="" over=false`, `to b Claim epoch=3 from="" over=false`, `to c Claim epoch=3 from="" over=false`,
	}, said(a))
	for _, from := range []coterie.NodeID{"a", "b", "c"} {
		_, open := a.Coordinates()
		require.False(tb, open)
		step(tb, a, from, message{kind: kindPromise, epoch: 3, number: first})
	}
	epoch, open := a.Coordinates()
	require.True(tb, open)
	require.EqualValues(tb, 3, epoch)
	require.Empty(tb, said(a))
	return a
}

// newFollower is node b, which obeys a in epoch 3.
func newFollower(tb testing.TB, change ...func(*Config)) *Core {
	tb.Helper()
	b := newCore(tb, "b", change...)
	step(tb, b, "a", message{kind: kindClaim, epoch: 3})
	require.Equal(tb, []string{
		"save State incarnation=1 promised=0", "save State incarnation=1 promised=3",
		`to a Promise epoch=3 from="" held=0 more=false over=false`,
	}, said(b))
	return b
}

func asks(number uint64) message {
	return message{kind: kindRequest, epoch: 3, name: "x", number: number}
}

func leaves(number uint64) message {
	return message{kind: kindRelease, epoch: 3, name: "x", number: number}
}

func grants(number, token uint64) message {
	return message{kind: kindGrant, epoch: 3, name: "x", number: number, token: token}
}

// The coordinator grants in the order in which requests come; what is repeated or late changes nothing.
func TestCoordinatorGrantsInOrder(t *testing.T) {
	a := newCoordinator(t)
	step(t, a, "c", asks(first))
	require.Equal(t, []string{`to c Grant "x" epoch=3 number=0x10000000002 token=0x300000001`}, said(a))
	step(t, a, "b", asks(first))
	step(t, a, "a", asks(first))
	step(t, a, "b", asks(first)) // keeps its place
	step(t, a, "b", leaves(first-1))
	require.Empty(t, said(a))
	step(t, a, "c", asks(first)) // its grant was lost
	require.Equal(t, []string{`to c Grant "x" epoch=3 number=0x10000000002 token=0x300000001`}, said(a))
	step(t, a, "c", asks(first-1))   // late
	step(t, a, "c", leaves(first-1)) // late
	require.Empty(t, said(a))
	step(t, a, "c", leaves(first))
	require.Equal(t, []string{`to b Grant "x" epoch=3 number=0x10000000002 token=0x300000002`}, said(a))
	step(t, a, "c", leaves(first)) // repeated
	require.Empty(t, said(a))
	step(t, a, "b", asks(first+1)) // its release was lost, or is late: it is at the end of the queue
	require.Equal(t, []string{`to a Grant "x" epoch=3 number=0x10000000002 token=0x300000003`}, said(a))
	step(t, a, "b", leaves(first))
	step(t, a, "a", leaves(first))
	require.Equal(t, []string{`to b Grant "x" epoch=3 number=0x10000000003 token=0x300000004`}, said(a))
	step(t, a, "c", asks(first+1))
	step(t, a, "c", leaves(first+1)) // taken back
	step(t, a, "b", leaves(first+1))
	require.Empty(t, said(a))
	require.Empty(t, a.desk.names, "nobody wants it any more")
	require.Empty(t, a.desk.waited)
}

// What an earlier incarnation of a node held and asked for is over when it is heard of again.
func TestCoordinatorHearsOfARestart(t *testing.T) {
	a := newCoordinator(t)
	step(t, a, "b", asks(first))
	step(t, a, "c", asks(first))
	said(a)
	step(t, a, "b", message{kind: kindRequest, epoch: 3, name: "y", number: 2 << requestBits})
	require.Equal(t, []string{
		`to c Grant "x" epoch=3 number=0x10000000002 token=0x300000002`,
		`to b Grant "y" epoch=3 number=0x20000000000 token=0x300000003`,
	}, said(a))
	step(t, a, "b", asks(first)) // of before
	step(t, a, "c", leaves(first))
	require.Empty(t, said(a))
	require.NotContains(t, a.desk.names, "x")
}

// A grant counts only for the request that waits, by its number and in the epoch promised; to every other one the
// response is that it is over.
func TestFollowerTakesItsOwnGrant(t *testing.T) {
	b := newFollower(t)
	b.Request(start, "x")
	b.Request(start, "x") // once is enough
	require.Equal(t, []string{`to a Request "x" epoch=3 number=0x10000000002`}, said(b))
	step(t, b, "a", grants(first-1, 3<<entryBits|1))
	require.Equal(t, []string{`to a Release "x" epoch=3 number=0x10000000001`}, said(b))
	step(t, b, "a", grants(first, 2<<entryBits|1)) // a token of another epoch
	require.Empty(t, said(b))
	step(t, b, "a", grants(first, 3<<entryBits|2))
	require.Equal(t, []string{"entered x 0x300000002"}, said(b))
	step(t, b, "a", grants(first, 3<<entryBits|2)) // is it still held?
	require.Equal(t, []string{`to a Holding "x" epoch=3 number=0x10000000002`}, said(b))
	token, held := b.Holding("x")
	require.True(t, held)
	require.EqualValues(t, 3<<entryBits|2, token)
	b.Release(start, "x")
	b.Release(start, "x")
	b.Release(start, "unknown")
	require.Equal(t, []string{`to a Release "x" epoch=3 number=0x10000000002`}, said(b))
	step(t, b, "a", grants(first, 3<<entryBits|2)) // was the release lost?
	require.Equal(t, []string{`to a Release "x" epoch=3 number=0x10000000002`}, said(b))
	_, held = b.Holding("x")
	require.False(t, held)
}

// Who has promised a higher epoch rejects the lower ones, holds on, and reports what it holds.
func TestFollowerChangesEpoch(t *testing.T) {
	b := newFollower(t)
	for _, name := range []string{"x", "y", "z"} {
		b.Request(start, name)
	}
	for i, name := range []string{"x", "y"} {
		step(t, b, "a", message{kind: kindGrant, epoch: 3, name: name, number: first + uint64(i), token: 3<<entryBits | uint64(1+i)})
	}
	said(b)
	step(t, b, "c", message{kind: kindClaim, epoch: 5})
	require.Equal(t, []string{
		"save State incarnation=1 promised=5",
		`to c Promise epoch=5 from="" held=2 more=false over=false`,
		`to c Request "z" epoch=5 number=0x10000000004`,
	}, said(b))
	step(t, b, "a", grants(first+2, 3<<entryBits|9))
	step(t, b, "a", message{kind: kindClaim, epoch: 3})
	require.Equal(t, []string{"to a Refusal epoch=5", "to a Refusal epoch=5"}, said(b))
	b.Release(start, "x")
	require.Equal(t, []string{`to c Release "x" epoch=5 number=0x10000000002`}, said(b))
	step(t, b, "c", message{kind: kindClaim, epoch: 5, over: true})
	step(t, b, "c", message{kind: kindClaim, epoch: 5, over: true})
	require.Equal(t, []string{
		`to c Promise epoch=5 from="" held=0 more=false over=true`, `to c Promise epoch=5 from="" held=0 more=false over=true`,
		"forfeited y",
	}, said(b))
	step(t, b, "c", message{kind: kindGrant, epoch: 8, name: "z", number: first + 2, token: 8 << entryBits})
	require.Empty(t, said(b), "nobody grants to who has not promised")
}

// What was entered in the batch in which it was lost is asked for again: nobody was told of it.
func TestLostWithinTheBatch(t *testing.T) {
	b := newFollower(t, func(cfg *Config) { cfg.MaxNames = 2 })
	for _, name := range []string{"x", "told", "queued"} {
		b.Request(start, name)
	}
	step(t, b, "a", message{kind: kindGrant, epoch: 3, name: "told", number: first + 1, token: 3<<entryBits | 1})
	require.Contains(t, said(b), "entered told 0x300000001")
	step(t, b, "a", grants(first, 3<<entryBits|2))
	step(t, b, "c", message{kind: kindClaim, epoch: 5, over: true})
	require.Equal(t, []string{
		"save State incarnation=1 promised=5",
		`to c Request "x" epoch=5 number=0x10000000004`, `to c Request "queued" epoch=5 number=0x10000000005`,
		`to c Promise epoch=5 from="" held=0 more=false over=true`,
		`to c Request "x" epoch=5 number=0x10000000004`, `to c Request "queued" epoch=5 number=0x10000000005`,
		"forfeited told",
	}, said(b))
	require.NoError(t, b.check())
}

// What a batch enters and leaves again is not told; the entry after it is.
func TestLeftWithinTheBatch(t *testing.T) {
	b := newFollower(t)
	b.Request(start, "x")
	step(t, b, "a", grants(first, 3<<entryBits|1))
	b.Release(start, "x")
	b.Request(start, "x")
	step(t, b, "a", grants(first+1, 3<<entryBits|2))
	require.Equal(t, []string{"entered x 0x300000002"}, said(b)[3:])
}

// A long report comes in pages, each of which is asked for, and the desk opens when all are there.
func TestReportInPages(t *testing.T) {
	b := newFollower(t)
	long := strings.Repeat("n", pageBytes/2)
	names := []string{"", long + "1", long + "2", long + "3", strings.Repeat("o", 2*pageBytes), "p"}
	for i, name := range names {
		b.Request(start, name)
		step(t, b, "a", message{kind: kindGrant, epoch: 3, name: name, number: first + uint64(i), token: 3<<entryBits | uint64(1+i)})
	}
	said(b)
	c := newCore(t, "c")
	step(t, c, "a", message{kind: kindClaim, epoch: 3})
	c.Follow(start, "c")
	pages := 0
	for busy := true; busy; {
		busy = false
		for _, pair := range [][2]*Core{{b, c}, {c, b}, {c, c}} {
			for _, e := range pair[0].Ready().Send {
				switch e.To {
				case pair[1].cfg.ID:
					busy = true
					require.NoError(t, pair[1].Step(start, pair[0].cfg.ID, e.Payload))
					if m, _ := decode(e.Payload); m.kind == kindPromise && pair[0] == b {
						require.LessOrEqual(t, len(e.Payload), 3*pageBytes)
						pages++
						require.NoError(t, c.Step(start, "b", e.Payload)) // twice changes nothing
					}
				case c.cfg.ID:
					require.NoError(t, c.Step(start, pair[0].cfg.ID, e.Payload))
				}
			}
		}
	}
	require.Equal(t, 5, pages, "the first with the empty name, each long one, the last")
	require.Len(t, c.desk.names, len(names))
	for i, name := range names {
		require.Equal(t, 1, c.desk.names[name].holder)
		require.EqualValues(t, 3<<entryBits|1+i, c.desk.names[name].token)
	}
	require.True(t, c.desk.followers[1].answered)
}

// Of two that report one name, after both sides of a split granted it, the one with the older token is told.
func TestReportedTwice(t *testing.T) {
	for _, older := range []coterie.NodeID{"a", "b"} {
		c := newCore(t, "c")
		c.Follow(start, "c")
		said(c)
		step(t, c, "c", message{kind: kindPromise, epoch: 2, number: first})
		for _, from := range []coterie.NodeID{"a", "b"} {
			held := holding{name: "x", number: first, token: 1<<entryBits | 1}
			if from == older {
				held.token = 1
			}
			step(t, c, from, message{kind: kindPromise, epoch: 2, number: first, held: []holding{held}})
		}
		said(c)
		c.Tick(start.Add(100 * time.Millisecond))
		require.Equal(t, []string{fmt.Sprintf(`to %s Claim epoch=2 from="" over=true`, older)}, said(c))
		_, open := c.Coordinates()
		require.False(t, open)
		step(t, c, older, message{kind: kindPromise, epoch: 2, number: first, over: true})
		_, open = c.Coordinates()
		require.True(t, open)
		require.NotEqual(t, older, c.peers[c.desk.names["x"].holder])
	}
}

// Two that are both named by an election hinder each other less and less.
func TestDuelSlowsDown(t *testing.T) {
	a := newCoordinator(t)
	now, epoch := start, uint64(3)
	for _, pause := range []int{100, 200, 400, 800, 1600, 1600} {
		require.NoError(t, a.Step(now, "b", message{kind: kindClaim, epoch: epoch + 1}.encode()))
		_, open := a.Coordinates()
		require.False(t, open)
		require.Equal(t, now.Add(time.Duration(pause)*time.Millisecond), a.claimAt)
		now, epoch = a.claimAt, epoch+3
		a.Tick(now.Add(-1))
		require.Nil(t, a.desk)
		require.False(t, a.Ready().Wake.After(now))
		a.Tick(now)
		require.Equal(t, epoch, a.desk.epoch)
		require.NoError(t, a.check())
	}
	require.NoError(t, a.Step(now, "c", message{kind: kindRejection, epoch: epoch + 2}.encode()))
	a.Follow(now, "b") // the election has decided
	a.Tick(now.Add(time.Hour))
	require.Nil(t, a.desk)
}

// When the tokens of an epoch are used up its coordinator claims another one, and those who wait keep their places.
func TestTokensUsedUp(t *testing.T) {
	a := newCoordinator(t)
	a.desk.entries = maxEntries - 1
	step(t, a, "b", asks(first))
	require.Equal(t, []string{`to b Grant "x" epoch=3 number=0x10000000002 token=0x3ffffffff`}, said(a))
	step(t, a, "c", asks(first))
	step(t, a, "a", asks(first))
	step(t, a, "b", leaves(first))
	require.Len(t, said(a), 4)
	require.EqualValues(t, 6, a.desk.epoch)
	for _, from := range []coterie.NodeID{"a", "b", "c"} {
		step(t, a, from, message{kind: kindPromise, epoch: 3, number: first}) // of before
		step(t, a, from, message{kind: kindPromise, epoch: 6, number: first})
	}
	require.Contains(t, said(a), `to c Grant "x" epoch=6 number=0x10000000002 token=0x600000001`)
}

// A node that comes back while the tokens run out has promised the epoch that is over, not the next one.
func TestPromiseOfTheEpochBefore(t *testing.T) {
	a := newCoordinator(t)
	step(t, a, "b", asks(first))
	step(t, a, "c", asks(first))
	a.desk.entries = maxEntries
	step(t, a, "b", message{kind: kindPromise, epoch: 3, number: 2 << requestBits})
	require.EqualValues(t, 6, a.desk.epoch)
	require.False(t, a.desk.followers[1].answered)
}

// What a node that is given up had reported, or waited for, is given to others.
func TestGivenUp(t *testing.T) {
	a := newCoordinator(t)
	for _, id := range []coterie.NodeID{"c", "b", "a"} {
		step(t, a, id, asks(first))
	}
	a.claim(start)
	step(t, a, "a", message{kind: kindPromise, epoch: 6, number: first})
	step(t, a, "c", message{kind: kindPromise, epoch: 6, number: first})
	step(t, a, "b", message{
		kind: kindPromise, epoch: 6, number: first, more: true, held: []holding{{"w", first, 3<<entryBits | 9}},
	})
	step(t, a, "c", message{kind: kindRequest, epoch: 6, name: "w", number: first + 1})
	said(a)
	a.Tick(start.Add(4999 * time.Millisecond))
	require.NotContains(t, strings.Join(said(a), " "), "Grant")
	a.Tick(start.Add(5000 * time.Millisecond))
	require.Equal(t, []string{
		`to c Grant "w" epoch=6 number=0x10000000003 token=0x600000001`, `to a Grant "x" epoch=6 number=0x10000000002 token=0x600000002`,
	}, said(a))
	require.NoError(t, a.check())
	require.EqualValues(t, 1, a.Stats().GivenUp)
	// Until it confirms, b is told in every epoch of this node; it is not waited for again.
	a.Tick(start.Add(5100 * time.Millisecond))
	require.Contains(t, said(a), `to b Claim epoch=6 from="w\x00" over=true`)
	a.claim(start.Add(6 * time.Second))
	require.Contains(t, said(a), `to b Claim epoch=9 from="" over=true`)
	for _, from := range []coterie.NodeID{"a", "c"} {
		require.NoError(t, a.Step(start.Add(6*time.Second), from, message{kind: kindPromise, epoch: 9, number: first}.encode()))
	}
	_, open := a.Coordinates()
	require.True(t, open)
	step(t, a, "b", message{kind: kindPromise, epoch: 9, number: first, over: true})
	a.Tick(start.Add(7 * time.Second))
	require.NotContains(t, strings.Join(said(a), " "), "Claim")
}

// A holder that keeps others waiting is asked whether it is there: ever less while it answers, steadily while it does not.
func TestHolderIsAsked(t *testing.T) {
	a := newCoordinator(t)
	step(t, a, "b", asks(first))
	require.Empty(t, a.desk.waited)
	step(t, a, "c", asks(first))
	said(a)
	now := start
	for _, pause := range []int{100, 200, 400, 800, 1600, 1600} {
		now = now.Add(time.Duration(pause) * time.Millisecond)
		a.Tick(now.Add(-1))
		require.Empty(t, said(a))
		a.Tick(now)
		require.Equal(t, []string{`to b Grant "x" epoch=3 number=0x10000000002 token=0x300000001`}, said(a))
		require.NoError(t, a.Step(now, "b", message{kind: kindHolding, epoch: 3, name: "x", number: first}.encode()))
	}
	now = now.Add(1600 * time.Millisecond)
	for range 25 { // for half of Lost
		a.Tick(now)
		require.Len(t, said(a), 1)
		now = now.Add(100 * time.Millisecond)
	}
	require.EqualValues(t, 1, a.Stats().Claims)
	a.Tick(now)
	require.EqualValues(t, 2, a.Stats().Claims)
}

// Who was asked once, and did not have to answer, is not taken for silent later.
func TestSilenceIsForgotten(t *testing.T) {
	a := newCoordinator(t)
	now := start
	do := func(from coterie.NodeID, m message) {
		t.Helper()
		require.NoError(t, a.Step(now, from, m.encode()))
		require.NoError(t, a.check())
	}
	do("b", asks(first))
	do("c", asks(first))
	now = now.Add(100 * time.Millisecond)
	a.Tick(now) // b is asked, and its response lost
	do("c", leaves(first))
	do("c", message{kind: kindPromise, epoch: 1, number: first}) // late: it is asked to promise, and its response lost
	now = now.Add(time.Hour)
	do("a", asks(first))
	now = now.Add(100 * time.Millisecond)
	a.Tick(now)
	require.EqualValues(t, 1, a.Stats().Claims)
	said(a)
	now = now.Add(2500 * time.Millisecond)
	a.Tick(now)
	require.EqualValues(t, 2, a.Stats().Claims)
	do("a", message{kind: kindPromise, epoch: 6, number: first})
	do("b", message{kind: kindPromise, epoch: 6, number: first})
	_, open := a.Coordinates()
	require.False(t, open, "c has its time")
	now = now.Add(4999 * time.Millisecond)
	a.Tick(now)
	_, open = a.Coordinates()
	require.False(t, open)
	now = now.Add(time.Millisecond)
	a.Tick(now)
	_, open = a.Coordinates()
	require.True(t, open)
}

// A coordinator whose clients obey a higher epoch stops.
func TestOvertaken(t *testing.T) {
	for _, m := range []message{
		{kind: kindRequest, epoch: 5, name: "x", number: first}, {kind: kindRejection, epoch: 5}, {kind: kindClaim, epoch: 5},
	} {
		a := newCoordinator(t)
		step(t, a, "c", m)
		require.Nil(t, a.desk)
		require.EqualValues(t, 5, a.seen)
		a.Tick(start.Add(time.Second))
		require.EqualValues(t, 6, a.desk.epoch)
		step(t, a, "c", message{kind: kindRejection, epoch: 5}) // late
		require.NotNil(t, a.desk)
	}
}

// At the end of epochs nothing is granted and nothing breaks.
func TestEpochsUsedUp(t *testing.T) {
	a := newCoordinator(t)
	step(t, a, "a", asks(first))
	a.see(maxEpoch - 1) // maxEpoch is a multiple of 3, and so a's
	a.claim(start)
	require.EqualValues(t, maxEpoch, a.desk.epoch)
	a.claim(start)
	require.Nil(t, a.desk)
	said(a)
	a.Request(start, "x")
	a.Tick(start.Add(time.Hour))
	require.NoError(t, a.check())
	a.Release(start, "x")
	require.NotContains(t, strings.Join(said(a), " "), "Claim")
}

// A restarted node holds nothing, asks for nothing, coordinates nothing, and obeys what it promised.
func TestRestart(t *testing.T) {
	again, err := NewCore(newCoordinator(t).cfg)
	require.NoError(t, err)
	require.NoError(t, again.Replay(state{incarnation: 1, promised: 3}.encode()))
	require.NoError(t, again.Replay(state{incarnation: 1}.encode())) // more than was kept may come
	again.Tick(start)
	require.Equal(t, []string{"save State incarnation=2 promised=3"}, said(again))
	step(t, again, "b", asks(first))
	require.Empty(t, said(again))
	again.Request(start, "x")
	require.Equal(t, []string{`to a Request "x" epoch=3 number=0x20000000002`}, said(again))
	again.Follow(start, "a")
	ready := again.Ready()
	require.Equal(t, 1, ready.Keep)
	require.Equal(t, "State incarnation=2 promised=6", again.Describe(ready.Save[len(ready.Save)-1]))
}

// A request is repeated at growing intervals, to the coordinator and to whom the election names.
func TestRepeats(t *testing.T) {
	b := newFollower(t)
	b.Follow(start, "c")
	b.Request(start, "x")
	now := b.Ready().Wake
	require.Equal(t, start.Add(100*time.Millisecond), now)
	for _, next := range []int{200, 400, 800, 1600, 1600} {
		b.Tick(now.Add(-1)) // early: nothing
		require.Empty(t, said(b))
		b.Tick(now)
		ready := b.Ready()
		require.Len(t, ready.Send, 2)
		require.Equal(t, coterie.NodeID("a"), ready.Send[0].To)
		require.Equal(t, coterie.NodeID("c"), ready.Send[1].To)
		require.Equal(t, now.Add(time.Duration(next)*time.Millisecond), ready.Wake)
		now = ready.Wake
	}
	require.EqualValues(t, 10, b.Stats().Repeats)
	step(t, b, "a", grants(first, 3<<entryBits|1))
	b.Tick(now)
	require.Zero(t, b.Ready().Wake)
}

func TestMaxNames(t *testing.T) {
	b := newFollower(t, func(cfg *Config) { cfg.MaxNames = 1 })
	for _, name := range []string{"x", "y", "gone", "z"} {
		b.Request(start, name)
		b.Request(start, name)
	}
	require.Len(t, said(b), 1)
	b.Release(start, "gone")
	b.Release(start, "x")
	require.Equal(t, []string{`to a Release "x" epoch=3 number=0x10000000002`, `to a Request "y" epoch=3 number=0x10000000003`}, said(b))
	require.NoError(t, b.check())
}

// messages are one of each kind.
var messages = []message{
	asks(300),
	{kind: kindRequest, number: first},
	grants(1, 3<<entryBits|7),
	leaves(2),
	{kind: kindHolding, epoch: 3, name: "a name", number: 2},
	{kind: kindClaim, epoch: 3, name: "m", over: true},
	{kind: kindPromise, epoch: 3, name: "m", number: first, more: true, held: []holding{{"m", 1, 2}, {"n", 3, 1 << 33}}},
	{kind: kindPromise, epoch: maxEpoch, over: true},
	{kind: kindRejection, epoch: 5},
}

func TestFormatIsPinned(t *testing.T) {
	var lines strings.Builder
	c := newCore(t, "a")
	for _, m := range messages {
		b := m.encode()
		fmt.Fprintf(&lines, "%s: %s\n", c.Describe(b), hex.EncodeToString(b))
		back, err := decode(b)
		require.NoError(t, err)
		require.Equal(t, m, back)
	}
	b := state{incarnation: 2, promised: 300}.encode()
	fmt.Fprintf(&lines, "%s: %s\n", c.Describe(b), hex.EncodeToString(b))
	if os.Getenv("COTERIE_UPDATE") == "1" {
		require.NoError(t, os.WriteFile("testdata/format.golden", []byte(lines.String()), 0o644))
	}
	golden, err := os.ReadFile("testdata/format.golden")
	require.NoError(t, err)
	require.Equal(t, string(golden), lines.String())
}

func TestBadInputChangesNothing(t *testing.T) {
	a := newCoordinator(t)
	require.Error(t, a.Step(start, "stranger", asks(first).encode()))
	require.Error(t, a.Step(start, "b", grants(first, 9).encode())) // the epoch is of a
	require.Error(t, a.Step(start, "c", message{kind: kindClaim, epoch: 4}.encode()))
	for _, m := range messages {
		b := m.encode()
		for cut := range b {
			require.Error(t, a.Step(start, "b", b[:cut]))
		}
		require.ErrorIs(t, a.Step(start, "b", append(slices.Clip(b), 0)), wire.ErrMalformed)
		require.ErrorIs(t, a.Replay(b), wire.ErrMalformed)
		newer := append([]byte{format + 1}, b[1:]...)
		var formatError *coterie.FormatError
		require.ErrorAs(t, a.Step(start, "b", newer), &formatError)
		require.ErrorAs(t, a.Replay(newer), &formatError)
	}
	for _, m := range []message{
		{kind: kindRequest, epoch: maxEpoch + 1}, {kind: kindRelease}, {kind: kindGrant, epoch: 3}, {kind: kindClaim}, {kind: 99, epoch: 1},
		{kind: kindPromise, epoch: 3, more: true},
		{kind: kindPromise, epoch: 3, name: "b", held: []holding{{"a", 1, 1}}},
		{kind: kindPromise, epoch: 3, held: []holding{{"a", 1, 1}, {"a", 2, 2}}},
		{kind: kindPromise, epoch: 3, held: []holding{{"a", 1, 0}}},
	} {
		require.ErrorIs(t, a.Step(start, "b", m.encode()), wire.ErrMalformed)
	}
	require.Error(t, a.Step(start, "b", state{incarnation: 1, promised: 1}.encode()))
	for _, s := range []state{{}, {incarnation: 1 << 24}, {incarnation: 1, promised: maxEpoch + 1}} {
		require.ErrorIs(t, a.Replay(s.encode()), wire.ErrMalformed)
	}
	require.Empty(t, said(a))
	require.Empty(t, a.desk.names)
	require.EqualValues(t, 3, a.seen)
}

func corpus(f *testing.F) {
	f.Helper()
	for _, m := range messages {
		f.Add(uint8(1), m.encode())
	}
	f.Add(uint8(0), state{incarnation: 2, promised: 3}.encode())
}

// Any bytes from anybody, to a coordinator that holds a name, and to a node that holds one and waits for another, are
// an error that changes nothing, or keep the invariants.
func FuzzStep(f *testing.F) {
	corpus(f)
	f.Fuzz(func(t *testing.T, from uint8, payload []byte) {
		a, b := newCoordinator(t), newFollower(t)
		step(t, a, "a", asks(first))
		step(t, a, "c", asks(first))
		b.Request(start, "x")
		b.Request(start, "y")
		step(t, b, "a", grants(first, 3<<entryBits|1))
		for _, c := range []*Core{a, b} {
			c.Ready()
			_ = c.Describe(payload)
			if c.Step(start, c.peers[from%3], payload) != nil {
				ready := c.Ready()
				require.Empty(t, ready.Send)
				require.Empty(t, ready.Save)
			}
			require.NoError(t, c.check())
			c.Tick(start.Add(time.Minute))
			require.NoError(t, c.check())
			require.LessOrEqual(t, len(c.Ready().Send), 12)
		}
		if m, err := decode(payload); err == nil {
			back, err := decode(m.encode())
			require.NoError(t, err)
			require.Equal(t, m, back)
		}
	})
}

func FuzzReplay(f *testing.F) {
	f.Add(state{incarnation: 2, promised: 3}.encode())
	f.Add([]byte{format + 1, kindState, 1, 1})
	f.Fuzz(func(t *testing.T, record []byte) {
		c, err := NewCore(Config{ID: "a", Peers: []coterie.NodeID{"a", "b"}})
		require.NoError(t, err)
		if c.Replay(record) != nil {
			require.Zero(t, c.promised+c.seen+c.incarnation)
		}
		c.Tick(start)
		c.Follow(start, "a")
		require.NoError(t, c.check())
		for _, b := range c.Ready().Save {
			_, err := decodeState(b)
			require.NoError(t, err)
		}
	})
}

// The desk agrees with a list for each name: its head holds, the others wait, in the order in which they came, whatever
// is repeated.
func TestDeskAgreesWithLists(t *testing.T) {
	testsize.Checks(t, 300, 20_000)
	rapid.Check(t, func(t *rapid.T) {
		a := newCoordinator(t)
		type place struct {
			from coterie.NodeID
			name string
		}
		lists, numbers, last := map[string][]coterie.NodeID{}, map[coterie.NodeID]uint64{}, map[place]message{}
		token := uint64(3 << entryBits)
		for range rapid.IntRange(1, 60).Draw(t, "steps") {
			p := place{
				rapid.SampledFrom([]coterie.NodeID{"a", "b", "c"}).Draw(t, "from"), rapid.SampledFrom([]string{"x", "y"}).Draw(t, "name"),
			}
			list := lists[p.name]
			i := slices.Index(list, p.from)
			switch repeated := rapid.IntRange(0, 3).Draw(t, "repeated") == 0; {
			case repeated && last[p].kind == 0:
				continue
			case repeated:
			case i < 0:
				numbers[p.from]++
				last[p] = message{kind: kindRequest, epoch: 3, name: p.name, number: first + numbers[p.from]}
				lists[p.name] = append(slices.Clone(list), p.from)
			default:
				last[p] = message{kind: kindRelease, epoch: 3, name: p.name, number: last[p].number}
				lists[p.name] = slices.Delete(slices.Clone(list), i, i+1)
			}
			require.NoError(t, a.Step(start, p.from, last[p].encode()))
			require.NoError(t, a.check())
			for _, e := range a.Ready().Send {
				m, err := decode(e.Payload)
				require.NoError(t, err)
				require.Equal(t, kindGrant, m.kind)
				require.Equal(t, lists[m.name][0], e.To)
				require.Equal(t, a.desk.names[m.name].token, m.token)
				if last[p].kind == kindRelease { // else it may be granted again
					require.Greater(t, m.token, token)
				}
				token = max(token, m.token)
			}
			for name, list := range lists {
				e := a.desk.names[name]
				require.Equal(t, len(list) > 0, e != nil)
				if e == nil {
					continue
				}
				got := []coterie.NodeID{a.peers[e.holder]}
				for _, w := range e.queue {
					got = append(got, a.peers[w.place])
				}
				require.Equal(t, list, got)
			}
		}
	})
}

// check returns an error for each broken invariant.
func (c *Core) check() error {
	var errs []error
	if c.seen < c.promised {
		errs = append(errs, fmt.Errorf("centralized: epoch %d promised, %d seen", c.promised, c.seen))
	}
	if len(c.names) > c.cfg.MaxNames || len(c.queued) > 0 && len(c.names) < c.cfg.MaxNames {
		errs = append(errs, fmt.Errorf("centralized: %d names and %d queued", len(c.names), len(c.queued)))
	}
	for name, r := range c.names {
		if r.name != name || r.token>>entryBits > c.promised {
			errs = append(errs, fmt.Errorf("centralized: %q is held by token %#x, epoch %d promised", name, r.token, c.promised))
		}
	}
	if c.desk == nil {
		return errors.Join(errs...)
	}
	if c.desk.epoch != c.promised || c.owner(c.promised) != c.self {
		errs = append(errs, fmt.Errorf("centralized: a desk of epoch %d, %d promised", c.desk.epoch, c.promised))
	}
	return errors.Join(append(errs, c.desk.check())...)
}

func (d *desk) check() error {
	var errs []error
	for name, e := range d.names {
		switch {
		case e.name != name || e.holder == nobody && e.token != 0:
			errs = append(errs, fmt.Errorf("centralized: entry %q is %+v", name, e))
		case e.holder == nobody && d.open:
			errs = append(errs, fmt.Errorf("centralized: nobody holds %q, and %d wait", name, len(e.queue)))
		case (d.waited[name] == e) != (d.open && e.holder != nobody && len(e.queue) > 0):
			errs = append(errs, fmt.Errorf("centralized: %q is waited for by %d, and not watched so", name, len(e.queue)))
		case e.token>>entryBits == d.epoch && (!d.open || e.token&maxEntries > d.entries):
			errs = append(errs, fmt.Errorf("centralized: %q has token %#x after %d entries", name, e.token, d.entries))
		}
	}
	if len(d.waited) > len(d.names) {
		errs = append(errs, errors.New("centralized: more names waited for than known"))
	}
	return errors.Join(errs...)
}
