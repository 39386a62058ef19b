package broadcast

import (
	"encoding/hex"
	"errors"
	"fmt"
	"math/bits"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/greeting"
	"github.com/coterie-go/coterie/internal/testkit/gatetest"
	"github.com/coterie-go/coterie/internal/testkit/habittest"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
	"github.com/coterie-go/coterie/internal/wire"
)

var start = time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC)

func newCore(tb testing.TB, order Order, change ...func(*Config)) *Core {
	tb.Helper()
	cfg := Config{ID: "b", Peers: []coterie.NodeID{"c", "a", "b"}, Order: order, Seed: 1}
	for _, f := range change {
		f(&cfg)
	}
	c, err := NewCore(cfg)
	require.NoError(tb, err)
	return c
}

// begin starts a core, and lets it meet its peers.
func begin(tb testing.TB, c *Core) {
	tb.Helper()
	c.Tick(start)
	gatetest.Meet(tb, start, c.cfg.ID, c, c.gate, c.cfg.Peers...)
}

// said is what a core saves, sends and tells, as text.
func said(c *Core) []string {
	ready := c.Ready()
	var lines []string
	for _, record := range ready.Save {
		lines = append(lines, "save "+c.Describe(record))
	}
	for _, e := range ready.Send {
		if !greeting.Is(e.Payload) {
			lines = append(lines, fmt.Sprintf("to %s %s", e.To, c.Describe(e.Payload)))
		}
	}
	for _, e := range ready.Events {
		switch e := e.(type) {
		case Delivered:
			lines = append(lines, fmt.Sprintf("delivered %s/%d %q", e.From, e.Number, e.Payload))
		case greeting.Report:
		default:
			lines = append(lines, fmt.Sprintf("%T%v", e, e))
		}
	}
	return lines
}

// data is messages of one origin as a node sends them, each "x" and its number.
func data(c *Core, origin int, low uint64, after []uint64, numbers ...uint64) []byte {
	b := wire.AppendUvarint(append(c.head(kindData, 0), 1), uint64(origin))
	b = wire.AppendUvarint(wire.AppendUvarint(b, low), uint64(len(numbers)))
	before := low - 1
	for _, n := range numbers {
		b = wire.AppendUvarint(b, n-before-1)
		before = n
		if c.cfg.Order == Causal {
			b = appendVector(b, after)
		}
		b = wire.AppendBytes(b, fmt.Append(nil, "x", n))
	}
	return b
}

// ack is one origin's messages that a node has, all up to a number.
func ack(c *Core, origin int, upTo uint64) []byte {
	b := wire.AppendUvarint(append(c.head(kindAck, 0), 0, 0, 1), uint64(origin))
	return append(wire.AppendUvarint(b, upTo), 0)
}

func step(t *testing.T, c *Core, from coterie.NodeID, payload []byte) []string {
	t.Helper()
	require.NoError(t, c.Step(start, from, payload))
	lines := said(c)
	require.NoError(t, c.invariants())
	return lines
}

// Algorithm 3.5 of the book: deliver when a majority has acknowledged, and not before this node's disk has.
func TestPaperMajorityAck(t *testing.T) {
	c := newCore(t, FIFO, func(cfg *Config) { cfg.Peers = []coterie.NodeID{"a", "b", "c", "d", "e"} })
	begin(t, c)
	said(c)
	payload := data(c, 0, 1, nil, 1, 2)
	require.Equal(t, []string{
		"save Data a low=1 #1(2B) #2(2B)",
		"to b Ack a=1-2", "to a Ack a=1-2", "to c Ack a=1-2", "to d Ack a=1-2", "to e Ack a=1-2",
	}, step(t, c, "a", payload))
	require.Empty(t, step(t, c, "b", ack(c, 0, 2))) // on disk here; two of five have it
	require.Empty(t, step(t, c, "b", ack(c, 0, 2)))
	require.Empty(t, step(t, c, "a", ack(c, 0, 2))) // a was counted
	require.Equal(t, []string{"save Done a=1-1", `delivered a/1 "x1"`}, step(t, c, "d", ack(c, 0, 1)))
	require.Equal(t, []string{"to a Ack a=1-2"}, step(t, c, "a", payload)) // again: it missed the acknowledgement
	require.Equal(t, []string{"save Done a=2-2", "to e Ack a=1-2", `delivered a/2 "x2"`}, step(t, c, "e", data(c, 0, 1, nil, 2)))
	require.Equal(t, 2, c.Metrics().Kept)
	step(t, c, "c", ack(c, 0, 2))
	step(t, c, "d", ack(c, 0, 2))
	step(t, c, "e", ack(c, 0, 2))
	require.Zero(t, c.Metrics().Kept) // stable
}

// Each order waits for what it must, of messages that a majority has.
func TestWhatEachOrderWaitsFor(t *testing.T) {
	for order, want := range map[Order][]string{
		BestEffort: {`delivered a/2 "x2"`},
		Reliable:   {`delivered a/2 "x2"`},
		FIFO:       {},
	} {
		c := newCore(t, order)
		begin(t, c)
		said(c)
		var got []string
		for _, line := range append(step(t, c, "a", data(c, 0, 1, nil, 2)), step(t, c, "b", ackOf(c, 0, 2))...) {
			if strings.HasPrefix(line, "delivered") {
				got = append(got, line)
			}
		}
		require.ElementsMatch(t, want, got, order)
	}
	c := newCore(t, Causal)
	begin(t, c)
	said(c)
	step(t, c, "a", data(c, 0, 1, []uint64{0, 0, 1}, 1)) // comes after c's first
	require.Empty(t, step(t, c, "b", ack(c, 0, 1)))
	step(t, c, "c", data(c, 2, 1, []uint64{0, 0, 0}, 1))
	require.Equal(t, []string{"save Done c=1-1 a=1-1", `delivered c/1 "x1"`, `delivered a/1 "x1"`}, step(t, c, "b", ack(c, 2, 1)))
	_, err := c.Broadcast(start, []byte("y"))
	require.NoError(t, err)
	require.Contains(t, said(c), "to a Data b low=1 #1(1B)after[1 0 1]")
}

// ackOf acknowledges one message after a gap.
func ackOf(c *Core, origin int, number uint64) []byte {
	b := wire.AppendUvarint(append(c.head(kindAck, 0), 0, 0, 1), uint64(origin))
	b = wire.AppendUvarint(append(b, 0, 1), number-1)
	return append(b, 1)
}

// Who is silent is sent to again, ever less, by the sender first; a node that comes back is helped on after one probe.
func TestResendBacksOff(t *testing.T) {
	c := newCore(t, FIFO)
	begin(t, c)
	for range 3000 {
		_, err := c.Broadcast(start, make([]byte, 1000))
		require.NoError(t, err)
	}
	sentTo := func(ready coterie.Ready, id coterie.NodeID) (bytes int) {
		for _, e := range ready.Send {
			if e.To == id && !greeting.Is(e.Payload) {
				bytes += len(e.Payload)
			}
		}
		return bytes
	}
	require.Less(t, sentTo(c.Ready(), "c"), 2*maxChunk, "the others wait for room in the window")
	require.NoError(t, c.Step(start, "b", ack(c, 1, 3000))) // on this disk
	require.NoError(t, c.Step(start, "a", ack(c, 1, 3000)))
	var times []time.Time
	var sizes []int
	now := c.Ready().Wake
	for len(times) < 7 {
		c.Tick(now)
		ready := c.Ready()
		require.Zero(t, sentTo(ready, "a"))
		if bytes := sentTo(ready, "c"); bytes > 100 {
			times, sizes = append(times, now), append(sizes, bytes)
		}
		now = ready.Wake
	}
	require.Greater(t, times[0].Sub(start), time.Second, "the window may still be on a slow link")
	for i := 1; i < len(sizes); i++ {
		require.LessOrEqual(t, sizes[i], max(sizes[i-1]/3, 1200))
	}
	require.Equal(t, 400*time.Millisecond, times[6].Sub(times[5]))
	require.NoError(t, c.Step(now, "c", ack(c, 1, 1)))
	now = now.Add(400 * time.Millisecond)
	c.Tick(now)
	require.NoError(t, c.Step(now, "c", ack(c, 1, 1))) // the response to a probe
	c.Tick(now)
	require.Greater(t, sentTo(c.Ready(), "c"), maxChunk/2)
}

// What a node passes on counts as being on its disk, so that it waits until it is.
func TestOnlyWhatIsOnDiskIsPassedOn(t *testing.T) {
	c := newCore(t, FIFO)
	begin(t, c)
	said(c)
	step(t, c, "a", data(c, 0, 1, nil, 1))
	c.Tick(start.Add(time.Hour))
	require.Empty(t, said(c))
	step(t, c, "b", ack(c, 0, 1))
	c.Tick(start.Add(2 * time.Hour))
	require.Contains(t, said(c), "to c Data a low=1 #1(2B)")
}

// A restarted node keeps its numbers, delivers nothing twice, and asks the others what they have.
func TestRestart(t *testing.T) {
	c := newCore(t, FIFO)
	begin(t, c)
	var records [][]byte
	ready := func() {
		records = append(records, c.Ready().Save...)
	}
	_, err := c.Broadcast(start, []byte("one"))
	require.NoError(t, err)
	ready()
	require.NoError(t, c.Step(start, "b", ack(c, 1, 1)))
	require.NoError(t, c.Step(start, "a", ack(c, 1, 1)))
	ready()
	_, err = c.Broadcast(start, []byte("two"))
	require.NoError(t, err)
	ready()
	again := newCore(t, FIFO)
	for _, record := range records {
		require.NoError(t, again.Replay(record))
	}
	begin(t, again)
	require.Subset(t, said(again), []string{"save Directory of b", "to a Ack a=1-0 b=1-2 c=1-0 asks", "to c Ack a=1-0 b=1-2 c=1-0 asks"})
	require.Equal(t, []string{"save Done b=2-2", `delivered b/2 "two"`}, step(t, again, "c", ack(again, 1, 2)))
	number, err := again.Broadcast(start, []byte("three"))
	require.NoError(t, err)
	require.EqualValues(t, 3, number)
}

// What was forgotten before a restart, somebody may lack still: also if nothing is kept now, and nothing new is sent.
func TestLossIsToldAfterARestart(t *testing.T) {
	c := newCore(t, FIFO)
	begin(t, c)
	for range 5 {
		_, err := c.Broadcast(start, []byte("x"))
		require.NoError(t, err)
	}
	c.Ready()
	for _, from := range []coterie.NodeID{"b", "a", "c"} {
		require.NoError(t, c.Step(start, from, ack(c, 1, 5)))
	}
	c.Ready()
	require.Zero(t, c.Metrics().Kept)
	again := newCore(t, FIFO)
	require.NoError(t, again.Replay(c.encodeState()))
	begin(t, again)
	said(again)
	step(t, again, "a", ack(again, 1, 5))
	require.Empty(t, step(t, again, "c", ack(again, 1, 2)))
	var lines []string
	for now := start; now.Before(start.Add(4 * again.cfg.Resend)); now = now.Add(again.cfg.Resend) {
		again.Tick(now)
		lines = append(lines, said(again)...)
	}
	require.Contains(t, lines, "to c Data b low=6")
	for _, line := range lines {
		require.NotContains(t, line, "to a Data")
	}
	step(t, again, "c", ack(again, 1, 5))
	again.Tick(start.Add(time.Hour))
	require.Empty(t, said(again))
}

func TestConfirm(t *testing.T) {
	for _, order := range []Order{Reliable, FIFO} {
		c := newCore(t, order, func(cfg *Config) { cfg.Confirm = true })
		begin(t, c)
		said(c)
		require.Error(t, c.Confirm(start, "a", 1))
		step(t, c, "a", data(c, 0, 1, nil, 1, 2))
		require.Equal(t, []string{`delivered a/1 "x1"`, `delivered a/2 "x2"`}, step(t, c, "b", ack(c, 0, 2)))
		step(t, c, "c", ack(c, 0, 2))
		require.Equal(t, 2, c.Metrics().Kept)
		require.Error(t, c.Confirm(start, "a", 3))
		require.Error(t, c.Confirm(start, "nobody", 1))
		require.NoError(t, c.Confirm(start, "a", 1))
		require.NoError(t, c.Confirm(start, "a", 1))
		require.Equal(t, []string{"save Done a=1-1"}, said(c))
		require.NoError(t, c.Confirm(start, "a", 2))
		said(c)
		require.Zero(t, c.Metrics().Kept)
	}
	require.Error(t, newCore(t, FIFO).Confirm(start, "a", 1))
}

func TestBroadcastRejects(t *testing.T) {
	c := newCore(t, FIFO, func(cfg *Config) { cfg.MaxMessage, cfg.MaxBytes = 100, 6*228 })
	_, err := c.Broadcast(start, nil)
	require.ErrorContains(t, err, "first Tick")
	begin(t, c)
	_, err = c.Broadcast(start, make([]byte, 101))
	require.ErrorContains(t, err, "Config.MaxMessage")
	_, err = c.Broadcast(start, make([]byte, 100))
	require.NoError(t, err)
	_, err = c.Broadcast(start, nil)
	require.ErrorIs(t, err, coterie.ErrOverloaded)
	require.EqualValues(t, 1, c.number)
	require.NoError(t, c.invariants())
}

// A sender whose first message reaches no majority sends no more after it than the others have room for behind the gap:
// if it dies, that gap is never filled, and those of the later ones that were delivered must still go to everybody.
func TestSenderLeavesRoomBehindAGap(t *testing.T) {
	c := newCore(t, Reliable, func(cfg *Config) { cfg.MaxMessage, cfg.MaxBytes = 100, 10_000 })
	begin(t, c)
	for n := uint64(1); ; n++ {
		if _, err := c.Broadcast(start, make([]byte, 50)); err != nil {
			require.ErrorIs(t, err, coterie.ErrOverloaded)
			break
		}
		said(c)
		if n > 1 {
			step(t, c, "b", ackOf(c, 1, n))
			step(t, c, "a", ackOf(c, 1, n)) // delivered
		}
	}
	require.EqualValues(t, c.number-1, c.Metrics().Delivered)
	require.LessOrEqual(t, c.Metrics().KeptBytes, c.limit()/2)
	step(t, c, "b", ack(c, 1, 1))
	step(t, c, "a", ack(c, 1, 1))
	_, err := c.Broadcast(start, make([]byte, 50))
	require.NoError(t, err)
}

func TestBadInputChangesNothing(t *testing.T) {
	for _, order := range orders {
		c := newCore(t, order)
		begin(t, c)
		said(c)
		good := data(c, 0, 1, make([]uint64, 3), 1)
		require.Error(t, c.Step(start, "nobody", good))
		require.Error(t, c.Step(start, "b", good)) // nobody sends messages to himself
		other := newCore(t, order, func(cfg *Config) { cfg.Peers = append(cfg.Peers, "d") })
		for _, bad := range [][]byte{
			nil, {0}, {1}, {1, kindData}, other.head(kindPrepare, 0), c.head(0, 0), c.head(99, 0), good[:len(good)-1],
			append(slices.Clip(good), 0), data(c, 3, 1, make([]uint64, 3), 1), data(c, 0, 0, make([]uint64, 3), 1),
			data(c, 0, 1, make([]uint64, 3), maxNumber+2), data(c, 1, 1, make([]uint64, 3), 1), // this node sent none
			append(c.head(kindAck, 0), 2), append(c.head(kindAck, 0), 0, 0, 1, 0, 0, 1, 0, 1),
			c.encodeBallot(kindBound, 1), appendSpans(c.head(kindDone, 0), nil), c.encodeState(),
			c.encodeCut(kindPropose, make([]uint64, 3), 2, 0), c.encodeBallot(kindPrepare, 1), c.encodeBallot(kindPrepare, 3),
		} {
			require.ErrorIs(t, c.Step(start, "c", bad), wire.ErrMalformed, "%s %x", order, bad)
		}
		newer := append([]byte{format + 1}, good[1:]...)
		var formatError *coterie.FormatError
		require.ErrorAs(t, c.Step(start, "a", newer), &formatError)
		require.ErrorAs(t, c.Replay(newer), &formatError)
		require.ErrorIs(t, c.Replay(ack(c, 0, 1)), wire.ErrMalformed)
		require.Contains(t, c.Describe(newer), "not broadcast's")
		require.Empty(t, said(c))
		require.Zero(t, c.Metrics())
	}
}

func TestFormatIsPinned(t *testing.T) {
	var lines []string
	add := func(c *Core, b []byte) { lines = append(lines, c.Describe(b)+": "+hex.EncodeToString(b)) }
	c := newCore(t, Total)
	begin(t, c)
	c.agree.promised, c.agree.accepted = 7, accepted{round: 3, ballot: 4, cut: []uint64{1, 300, 3}}
	require.NoError(t, c.Step(start, "a", data(c, 0, 1, nil, 1, 2, 5)))
	add(c, data(c, 0, 1, nil, 1, 2, 5))
	add(newCore(t, Causal), data(newCore(t, Causal), 2, 10, []uint64{1, 2, 300}, 12))
	add(newCore(t, BestEffort), data(newCore(t, BestEffort), 2, 10, nil))
	c.settleAll()
	add(c, c.encodeAck(c.all, true))
	add(c, c.encodeBallot(kindPrepare, 7))
	add(c, c.encodePromise())
	add(c, c.encodeCut(kindPropose, []uint64{1, 300, 3}, 7, 3))
	add(c, c.encodeBallot(kindAccepted, 7, 3))
	add(c, c.encodeBallot(kindReject, 8))
	add(c, c.encodeDecide(2, [][]uint64{{1, 2, 3}, {4, 5, 6}}))
	add(c, c.encodeBallot(kindNeed, 2))
	add(c, c.encodeCut(kindJump, []uint64{1, 300, 3}, 9))
	add(c, appendSpans(c.head(kindDone, 0), []span{{0, 1, 5}, {2, 300, 300}}))
	add(newCore(t, BestEffort), newCore(t, BestEffort).encodeBallot(kindBound, 1025))
	add(c, c.encodeState())
	golden, err := os.ReadFile("testdata/format.golden")
	require.NoError(t, err)
	require.Equal(t, string(golden), strings.Join(lines, "\n")+"\n")
}

func (c *Core) settleAll() {
	for i := range c.ledgers {
		c.ledgers[i].settle(c.majority)
	}
}

// A journal that is begun again says the same as the one before it, also if the end of that one precedes it.
func TestStateReplacesTheJournal(t *testing.T) {
	testsize.Checks(t, 60, 1000)
	rapid.Check(t, func(rt *rapid.T) {
		order := rapid.SampledFrom(orders[1:]).Draw(rt, "order")
		c := newCore(t, order)
		begin(t, c)
		records := slices.Clone(c.Ready().Save)
		for range rapid.IntRange(0, 30).Draw(rt, "steps") {
			from := rapid.IntRange(0, 2).Draw(rt, "origin")
			n := rapid.Uint64Range(1, 12).Draw(rt, "number")
			switch {
			case from == c.self:
				_, err := c.Broadcast(start, []byte("y"))
				require.NoError(rt, err)
			case rapid.Bool().Draw(rt, "ack"):
				require.NoError(rt, c.Step(start, c.peers[from], ack(c, rapid.IntRange(0, 2).Draw(rt, "of"), n)))
			default:
				require.NoError(rt, c.Step(start, c.peers[from], data(c, from, rapid.Uint64Range(1, n).Draw(rt, "low"), make([]uint64, 3), n)))
			}
			require.NoError(rt, c.Step(start, "b", ack(c, from, c.ledgers[from].got)))
			records = append(records, slices.Clone(c.Ready().Save)...)
		}
		whole := newCore(t, order)
		for _, record := range records {
			require.NoError(rt, whole.Replay(record))
		}
		c.journal.Bytes = 1 << 40 // compacts now
		ready := c.Ready()
		fresh := newCore(t, order)
		rest := records[rapid.IntRange(0, len(records)).Draw(rt, "rest"):]
		for _, record := range append(slices.Clone(rest), ready.Save...) {
			require.NoError(rt, fresh.Replay(record))
		}
		require.Equal(rt, len(ready.Save), ready.Keep)
		for _, k := range []*Core{whole, fresh} {
			require.NoError(rt, k.invariants())
			require.Equal(rt, c.number, k.number)
			for i := range c.ledgers {
				was, is := &c.ledgers[i], &k.ledgers[i]
				require.Equal(rt, was.got, is.got)
				require.True(rt, order == Reliable || was.done == max(is.done, was.base)) // there each message counts, below
				for n := was.base + 1; n <= max(was.last(), is.last()); n++ {
					a, b := was.peek(n), is.peek(n)
					held := a != nil && a.held
					require.Equal(rt, held, b != nil && b.held, "%d", n)
					require.True(rt, !held || a.done == b.done, "%d", n)
				}
			}
			require.Equal(rt, c.agree.decided, k.agree.decided)
			require.Equal(rt, c.agree.promised, k.agree.promised)
			require.Equal(rt, c.agree.accepted, k.agree.accepted)
		}
	})
}

// Any bytes, as a message or as a record, are an error that changes nothing, or keep the invariants.
func FuzzStep(f *testing.F) {
	f.Add(byte(FIFO), []byte{1, kindData})
	f.Fuzz(func(t *testing.T, order byte, payload []byte) {
		o := orders[int(order)%len(orders)]
		c := newCore(t, o, func(cfg *Config) { cfg.MaxMessage, cfg.MaxBytes = 100, 10_000 })
		if len(payload) >= 6 {
			payload = append(wire.AppendUint32(slices.Clone(payload[:2]), c.group), payload[6:]...)
		}
		replayed := newCore(t, o)
		_ = replayed.Replay(payload)
		require.NoError(t, replayed.invariants())
		begin(t, c)
		_, err := c.Broadcast(start, []byte("y"))
		require.NoError(t, err)
		require.NoError(t, c.Step(start, "a", data(c, 0, 1, make([]uint64, 3), 1, 3)))
		c.Ready()
		before := c.Metrics()
		_ = c.Describe(payload)
		if err := c.Step(start, "c", payload); err != nil {
			require.Equal(t, before, c.Metrics())
			require.Empty(t, said(c))
		}
		require.NoError(t, c.Step(start, "b", ack(c, 1, 1)))
		c.Tick(start.Add(time.Hour))
		c.Ready()
		require.NoError(t, c.invariants())
	})
}

// However much has come after a gap, there is room for what fills it.
func TestGapIsFilled(t *testing.T) {
	c := newCore(t, FIFO, func(cfg *Config) { cfg.MaxMessage, cfg.MaxBytes = 100, 10_000 })
	begin(t, c)
	said(c)
	for n := uint64(2); n < 200; n++ {
		step(t, c, "a", data(c, 0, 1, nil, n))
	}
	require.Positive(t, c.Metrics().Refused)
	require.LessOrEqual(t, c.Metrics().KeptBytes, c.limit()/2)
	rejected := c.Metrics().Refused
	for n := uint64(1); n < 20; n++ {
		step(t, c, "a", data(c, 0, 1, nil, n))
	}
	require.Equal(t, rejected, c.Metrics().Refused)
	step(t, c, "b", ack(c, 0, 19))
	require.EqualValues(t, 19, c.Metrics().Delivered)
}

// invariants returns an error for a ledger that is out of order.
func (c *Core) invariants() error {
	var errs []error
	for i := range c.ledgers {
		l := &c.ledgers[i]
		bytes, undone, ahead := 0, 0, 0
		for n := l.base + 1; n <= l.last(); n++ {
			e := l.peek(n)
			if e.held {
				bytes += e.size()
				if n > l.got {
					ahead += e.size()
				}
				if n > l.done {
					undone += e.size()
				}
			}
			if n <= l.got && !e.held && n > l.lost || bits.OnesCount64(e.have&^c.all) > 0 {
				errs = append(errs, fmt.Errorf("broadcast: message %d of %s is not here", n, c.peers[i]))
			}
		}
		if bytes != l.bytes || undone != l.undone || ahead != l.ahead || bytes > c.limit() && c.useless(i) || l.base > l.got || l.base > l.ready || l.done > l.delivered {
			errs = append(errs, fmt.Errorf("broadcast: ledger of %s: %d bytes are %d, %d undone are %d, %d ahead are %d, base %d got %d ready %d delivered %d done %d",
				c.peers[i], l.bytes, bytes, l.undone, undone, l.ahead, ahead, l.base, l.got, l.ready, l.delivered, l.done))
		}
	}
	return errors.Join(errs...)
}

func TestDeliveredPayloadHasNoSpareCapacity(t *testing.T) {
	c := newCore(t, Reliable, func(cfg *Config) { cfg.Peers = []coterie.NodeID{"b"} })
	begin(t, c)
	_, err := c.Broadcast(start, habittest.Roomy("v"))
	require.NoError(t, err)
	ready := c.Ready()
	for len(ready.Events) == 0 && len(ready.Send) > 0 {
		for _, m := range slices.Clone(ready.Send) {
			require.NoError(t, c.Step(start, "b", m.Payload))
		}
		ready = c.Ready()
	}
	require.NotEmpty(t, ready.Events)
	habittest.Append(t, ready.Events[0].(Delivered).Payload)
}
