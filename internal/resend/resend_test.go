package resend

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/coterie-go/coterie/internal/testkit/testsize"
)

var start = time.Unix(1e9, 0)

const (
	first = 50 * time.Millisecond
	delay = 250 * time.Millisecond
)

// sender uses a Link as its comment says, over a link with a rate and a queue.
type sender struct {
	link      *Link
	now       time.Time
	rate      int // bytes a second
	roundTrip time.Duration
	loses     func() bool

	free      time.Time // when the queue is empty
	responses []arrival
	open      map[uint64]int // the sizes of the requests without a response
	copies    int
	losses    int
	longest   time.Duration // the longest wait in the queue
}

type arrival struct {
	at time.Time
	id uint64
}

func newSender(rate int, roundTrip time.Duration) *sender {
	return &sender{link: NewLink(first, delay), now: start, rate: rate, roundTrip: roundTrip, loses: func() bool { return false }}
}

func (s *sender) transmit(id uint64, bytes int) {
	if s.free.Before(s.now) {
		s.free = s.now
	}
	s.longest = max(s.longest, s.free.Sub(s.now))
	s.free = s.free.Add(time.Duration(bytes+overhead) * time.Second / time.Duration(s.rate))
	if !s.loses() {
		s.responses = append(s.responses, arrival{s.free.Add(s.roundTrip), id})
	} else if !IsProbe(id) {
		s.losses++
	}
}

func (s *sender) offer(id uint64) {
	if bytes, open := s.open[id]; open && s.link.Offer(s.now, id, bytes) {
		s.copies++
		s.transmit(id, bytes)
	}
	if probe, due := s.link.Probe(s.now); due {
		s.transmit(probe, 0)
	}
}

// run offers requests at once, and returns the time until the last response.
func (s *sender) run(t require.TestingT, sizes []int) time.Duration {
	began := s.now
	s.open = map[uint64]int{}
	for id, bytes := range sizes {
		s.open[uint64(id)] = bytes
	}
	for look := s.now; len(s.open) > 0; {
		require.Less(t, s.now.Sub(began), time.Hour, "%d requests are stuck", len(s.open))
		if len(s.responses) > 0 && s.responses[0].at.Before(look) {
			s.respond()
			continue
		}
		s.now = look
		look = look.Add(first)
		for id := range sizes {
			s.offer(uint64(id))
		}
	}
	return s.now.Sub(began)
}

func (s *sender) respond() {
	a := s.responses[0]
	s.responses = s.responses[1:]
	s.now = a.at
	delete(s.open, a.id)
	s.link.Responded(s.now, a.id)
	for id := range s.link.Due() {
		s.offer(id)
	}
}

func TestLinkSendsOneCopyForEachLoss(t *testing.T) {
	testsize.Checks(t, 100, 5000)
	rapid.Check(t, func(t *rapid.T) {
		s := newSender(rapid.IntRange(64<<10, 1<<30).Draw(t, "rate"), time.Duration(rapid.IntRange(0, 600).Draw(t, "ms"))*time.Millisecond)
		random, loss := rand.New(rand.NewPCG(rapid.Uint64().Draw(t, "seed"), 0)), rapid.IntRange(0, 40).Draw(t, "loss")
		s.loses = func() bool { return random.IntN(100) < loss }
		sizes := rapid.SliceOfN(rapid.IntRange(0, 1<<20), 1, 20).Draw(t, "sizes")
		s.run(t, sizes)
		require.Equal(t, len(sizes)+s.losses, s.copies)
	})
}

func TestWindowFillsTheLinkAndKeepsItsQueueShort(t *testing.T) {
	const size = 32 << 10
	for _, rate := range []int{1 << 20, 12 << 20} {
		for _, roundTrip := range []time.Duration{time.Millisecond, 100 * time.Millisecond} {
			s := newSender(rate, roundTrip)
			took := s.run(t, slices.Repeat([]int{size}, 5*rate/size))
			require.Less(t, took, 5600*time.Millisecond, "%d bytes a second, %v", rate, roundTrip)
			require.Less(t, s.longest, 2*delay, "%d bytes a second, %v", rate, roundTrip)
		}
	}
}

func TestWindowDoublesOnAFastLinkWithALongRoundTrip(t *testing.T) {
	const roundTrip = 300 * time.Millisecond
	took := newSender(1<<30, roundTrip).run(t, slices.Repeat([]int{64 << 10}, 256))
	require.Less(t, took, 8*roundTrip, "16 MiB need six doublings")
}

func TestWindowShrinksOnASlowerLinkAndAfterAPause(t *testing.T) {
	grown := func() *Window {
		w := &Window{Delay: delay}
		for range 10 {
			w.Passed(start, w.Sent(start, w.Room()))
		}
		require.Equal(t, largestWindow, w.Room())
		return w
	}
	w := grown()
	w.Passed(start.Add(4*time.Second), w.Sent(start, 8<<20))
	require.InDelta(t, 512<<10, w.Room(), 100, "the bytes of Delay at 2 MiB/s")

	w = grown()
	w.Sent(start.Add(time.Minute), 0)
	require.Equal(t, leastWindow-overhead, w.Room())
}

func TestDeadPeerGetsOnlyProbesAndCostsBoundedMemory(t *testing.T) {
	l, now := NewLink(first, delay), start
	var sent, probes int
	for id := range uint64(100_000) {
		now = now.Add(time.Millisecond)
		if l.Offer(now, id, 1000) {
			sent++
		}
		if _, due := l.Probe(now); due {
			probes++
		}
		l.Withdraw(id)
	}
	require.Equal(t, leastWindow/(1000+overhead)+1, sent)
	require.InDelta(t, 100*time.Second/(first<<maxDoublings), probes, 50)
	require.Less(t, len(l.queue), 10)

	id, due := l.Probe(now.Add(time.Second))
	require.True(t, due)
	l.Responded(now, id)
	require.Equal(t, leastWindow, l.window.Room(), "the peer is back")
}

func TestOvertakenRequestIsNotDueBeforeFirst(t *testing.T) {
	for age, want := range map[time.Duration]int{first - 1: 0, first: 1} {
		l := NewLink(first, delay)
		l.Offer(start, 1, 10)
		l.Offer(start, 2, 10)
		l.Responded(start.Add(age), 2)
		due := 0
		for id, lost := range l.Due() {
			require.Equal(t, uint64(1), id)
			require.True(t, lost)
			due++
		}
		require.Equal(t, want, due)
	}
}

func TestResponseToAProbeThatWasNeverSentChangesNothing(t *testing.T) {
	l := NewLink(first, delay)
	l.Offer(start, 1, 10)
	l.Responded(start, probeBit|2)
	require.True(t, l.InFlight(1))
}

func TestTimerAdaptsAndBacksOff(t *testing.T) {
	timer := Timer{First: first}
	for repeats, factor := range []time.Duration{1, 2, 4, 4} {
		require.Equal(t, factor*first, timer.Timeout(bulk-1, repeats))
	}
	require.Equal(t, first+firstPace, timer.Timeout(1<<20, 0))
	for range 20 {
		timer.Observe(1<<20, 10*time.Millisecond)
	}
	require.InDelta(t, margin*10*time.Millisecond, timer.Transfer(1<<20), float64(time.Millisecond), "a fast link")
	for range 20 {
		timer.Expired(1 << 20)
	}
	require.Equal(t, firstPace, timer.Transfer(1<<20), "a silent peer")
	timer.Observe(1<<20, time.Hour)
	require.Equal(t, LongestTransfer(1<<20), timer.Transfer(1<<20), "the end of an outage")

	timer.Observe(0, time.Hour)
	require.Equal(t, first, timer.Timeout(0, 0), "one late response is no long round trip")
	for range 10 {
		timer.Observe(0, 300*time.Millisecond)
	}
	require.Equal(t, 300*time.Millisecond*9/8, timer.Timeout(0, 0))
}

func TestStreamReleasesWholeMessages(t *testing.T) {
	s := NewStream(first, delay)
	s.SentThrough(start, 3, 100)
	s.SentThrough(start, 7, 200)
	s.AckedThrough(start, 6)
	require.Equal(t, 200+overhead, s.InFlight())
	s.Restart()
	require.Zero(t, s.InFlight()+s.Messages())
}

func TestConnectionTimeoutIsFourElectionTimeoutsWithinBounds(t *testing.T) {
	for election, want := range map[time.Duration]time.Duration{
		0: 0, time.Millisecond: 4 * time.Second, 2 * time.Second: 8 * time.Second, 1 << 62: 15 * time.Second,
	} {
		require.Equal(t, want, ConnectionTimeout(election))
	}
}

func ExampleLink() {
	now := time.Now()
	link := NewLink(100*time.Millisecond, time.Second)
	fmt.Println("send:", link.Offer(now, 7, 500_000))

	now = now.Add(100 * time.Millisecond) // no response yet
	fmt.Println("send again:", link.Offer(now, 7, 500_000))
	probe, _ := link.Probe(now)

	link.Responded(now, probe) // the probe has overtaken the request
	for id, lost := range link.Due() {
		fmt.Println(id, "is lost:", lost)
	}
	// Output:
	// send: true
	// send again: false
	// 7 is lost: true
}

// One operation is a request and its response.
func BenchmarkLink(b *testing.B) {
	l := NewLink(first, delay)
	for id := uint64(0); b.Loop(); id++ {
		l.Offer(start, id, 100)
		l.Responded(start, id)
	}
}

func TestLossesDoNotRaiseTheTimeoutWithoutBound(t *testing.T) {
	const first = 100 * time.Millisecond
	s := NewStream(first, first)
	now := start
	for n := range uint64(20) {
		s.SentThrough(now, n, 10)
	}
	for n := range uint64(20) {
		now = now.Add(s.Timeout(0, 0))
		s.AckedThrough(now, n)
	}
	require.Equal(t, first, s.Timeout(0, 0), "one repair in many steps")

	for n := range uint64(20) {
		s.SentThrough(now, 20+n, 10)
		now = now.Add(2 * s.Timeout(0, 0))
		s.AckedThrough(now, 20+n)
	}
	require.Less(t, s.Timeout(0, 0), 2*time.Second, "each message is lost twice")
}

func TestTheLongestFirstIntervalDoesNotOverflow(t *testing.T) {
	timer := Timer{First: math.MaxInt64}
	require.GreaterOrEqual(t, timer.Timeout(1<<20, maxDoublings), 10*365*24*time.Hour)
}
