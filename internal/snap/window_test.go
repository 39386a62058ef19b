package snap

import (
	"bytes"
	"container/heap"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/coterie-go/coterie/internal/testkit/testsize"
	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"
)

// link is a simulated connection: one message after the other at a bandwidth, then the latency, with loss and repetition.
type link struct {
	latency   time.Duration
	bandwidth int // bytes a second
	loss      float64
	busy      time.Duration // until then earlier messages are being sent
	queue     time.Duration // the longest that a message has waited
}

type delivery struct {
	at   time.Duration
	turn int
	do   func()
}

type deliveries []delivery

func (d *deliveries) Len() int { return len(*d) }
func (d *deliveries) Less(i, j int) bool {
	a, b := (*d)[i], (*d)[j]
	return a.at < b.at || a.at == b.at && a.turn < b.turn
}
func (d *deliveries) Swap(i, j int) { (*d)[i], (*d)[j] = (*d)[j], (*d)[i] }
func (d *deliveries) Push(x any)    { *d = append(*d, x.(delivery)) }
func (d *deliveries) Pop() any {
	last := (*d)[len(*d)-1]
	*d = (*d)[:len(*d)-1]
	return last
}

// world carries one snapshot from a sender to a receiver, in virtual time.
type world struct {
	t         require.TestingT
	now       time.Duration
	turn      int
	coming    deliveries
	rand      *rand.Rand
	there     link
	back      link
	writeTime time.Duration
	pushed    bool // the sender has the Window; else the receiver has it, and asks
	window    Window
	receiver  Receiver
	data      []byte
	got       []byte
	sent      int // bytes of chunks
}

func (w *world) after(d time.Duration, do func()) {
	w.turn++
	heap.Push(&w.coming, delivery{w.now + d, w.turn, do})
}

func (w *world) send(l *link, size int, arrive func()) {
	begin := max(l.busy, w.now)
	l.queue = max(l.queue, begin-w.now)
	l.busy = begin + time.Duration(float64(size)/float64(l.bandwidth)*float64(time.Second))
	for w.rand.Float64() >= l.loss {
		w.after(l.busy-w.now+l.latency, arrive)
		if l.loss == 0 || w.rand.IntN(20) > 0 {
			return
		}
	}
}

// pump sends what the Window allows.
func (w *world) pump() {
	for {
		offset, length, ok := w.window.Next(w.now)
		if !ok {
			return
		}
		carry := func() {
			chunk := w.data[offset : offset+int64(length)]
			w.sent += length
			w.send(&w.there, length+100, func() { w.take(offset, chunk) })
		}
		if w.pushed {
			carry()
		} else {
			w.send(&w.back, 50, carry)
		}
	}
}

func (w *world) take(offset int64, chunk []byte) {
	if !w.receiver.Add(w.now, offset, chunk) {
		w.report()
		return
	}
	w.write()
}

func (w *world) write() {
	offset, data, ok := w.receiver.Next()
	if !ok {
		return
	}
	w.after(w.writeTime, func() {
		require.EqualValues(w.t, len(w.got), offset)
		w.got = append(w.got, data...)
		w.receiver.Wrote(w.now, nil)
		w.report()
		w.write()
	})
}

// report tells the side that has the Window how much is written.
func (w *world) report() {
	written := w.receiver.Written()
	arrived := func() {
		w.window.Arrived(w.now, written)
		w.pump()
	}
	if w.pushed {
		w.send(&w.back, 50, arrived)
	} else {
		arrived()
	}
}

// run returns how long the transfer takes.
func (w *world) run(limit time.Duration) time.Duration {
	w.pump()
	for w.window.Offset() < int64(len(w.data)) {
		require.Less(w.t, w.now, limit, "%d of %d bytes have arrived", w.window.Offset(), len(w.data))
		at, ok := w.window.Due()
		require.True(w.t, ok, "nothing is in flight, and nothing is sent")
		if len(w.coming) > 0 && w.coming[0].at <= at {
			next := heap.Pop(&w.coming).(delivery)
			w.now = next.at
			next.do()
			continue
		}
		w.now = max(at, w.now)
		require.True(w.t, w.window.Expired(w.now))
		w.pump()
	}
	require.True(w.t, bytes.Equal(w.data, w.got), "the content differs")
	return w.now
}

func newWorld(t require.TestingT, size, chunk int, l link, pushed bool, seed uint64) *world {
	w := &world{t: t, there: l, back: l, pushed: pushed, data: make([]byte, size), got: make([]byte, 0, size), rand: rand.New(rand.NewPCG(seed, 0))}
	for i := range w.data {
		w.data[i] = byte(i * 7 / 5)
	}
	w.receiver = Receiver{Size: int64(size), Most: 1 << 20}
	w.window = NewWindow(0, int64(size), chunk, 4<<20, 500*time.Millisecond)
	return w
}

// TestWindowFillsTheLink: chunks in flight make a transfer as fast as the link, near and far. One chunk at a time takes a
// round trip each. They do not make other messages wait for long.
func TestWindowFillsTheLink(t *testing.T) {
	testsize.OneGoroutine(t)
	const chunk = 256 << 10
	for name, tc := range map[string]struct {
		link
		size    int
		least   float64       // part of the bandwidth
		longest time.Duration // in the queue
	}{
		"near":           {link{latency: 100 * time.Microsecond, bandwidth: 1 << 30}, 16 << 20, 0.8, 30 * time.Millisecond},
		"100 MB/s, far":  {link{latency: 15 * time.Millisecond, bandwidth: 100 << 20}, 32 << 20, 0.7, 100 * time.Millisecond},
		"20 MB/s, 50 ms": {link{latency: 50 * time.Millisecond, bandwidth: 20 << 20}, 16 << 20, 0.6, 250 * time.Millisecond},
		"1 MB/s, 100 ms": {link{latency: 100 * time.Millisecond, bandwidth: 1 << 20}, 8 << 20, 0.9, time.Second},
	} {
		for _, pushed := range []bool{true, false} {
			w := newWorld(t, tc.size, chunk, tc.link, pushed, 1)
			took := w.run(time.Hour)
			rate := float64(tc.size) / took.Seconds() / float64(tc.bandwidth)
			t.Logf("%s, pushed %t: %.0f%% of the bandwidth, a message waited for up to %v, %d bytes sent for %d", name, pushed, 100*rate, w.there.queue, w.sent, tc.size)
			require.Greater(t, rate, tc.least, name)
			require.Less(t, w.there.queue, tc.longest, name)
			require.Equal(t, tc.size, w.sent, "%s: no chunk is sent twice where none is lost", name)
		}
	}
}

// A path gets slower without a queue when a node begins to wait for its disk between messages.
func TestWindowFillsAPathThatHasBecomeSlower(t *testing.T) {
	const size, chunk, latency = 32 << 20, 64 << 10, 25 * time.Millisecond
	w := newWorld(t, size, chunk, link{latency: 100 * time.Microsecond, bandwidth: 100 << 20}, true, 1)
	w.after(5*time.Millisecond, func() { w.there.latency, w.back.latency = latency, latency })
	oneByOne := size / chunk * 2 * latency
	require.Less(t, w.run(time.Hour), oneByOne/8)
	require.Less(t, w.there.queue, 4*latency)
}

// TestWindowSendsAgain: whatever is lost, repeated or overtaken, the snapshot arrives whole.
func TestWindowSendsAgain(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		l := link{
			latency:   time.Duration(rapid.IntRange(0, 200_000).Draw(t, "latency in us")) * time.Microsecond,
			bandwidth: rapid.IntRange(100_000, 1<<30).Draw(t, "bandwidth"),
			loss:      rapid.Float64Range(0, 0.3).Draw(t, "loss"),
		}
		size := rapid.IntRange(1, 4<<20).Draw(t, "size")
		chunk := rapid.IntRange(max(size/50, 1), 1<<20).Draw(t, "piece")
		w := newWorld(t, size, chunk, l, rapid.Bool().Draw(t, "pushed"), rapid.Uint64().Draw(t, "seed"))
		w.writeTime = time.Duration(rapid.IntRange(0, 100).Draw(t, "write time in ms")) * time.Millisecond
		w.run(24 * time.Hour)
	})
}

// TestWindowToAPeerThatTakesOneChunkAtATime: a receiver that drops each chunk that comes while it writes another, as
// older versions do, gets the snapshot without waiting for timeouts.
func TestWindowToAPeerThatTakesOneChunkAtATime(t *testing.T) {
	w := newWorld(t, 8<<20, 256<<10, link{latency: time.Millisecond, bandwidth: 100 << 20}, true, 1)
	w.writeTime = 5 * time.Millisecond
	written, writing := int64(0), false
	var report, pump func()
	pump = func() {
		for {
			offset, length, ok := w.window.Next(w.now)
			if !ok {
				return
			}
			w.send(&w.there, length, func() {
				switch {
				case writing:
				case offset != written:
					report()
				default:
					writing = true
					w.after(w.writeTime, func() { writing, written = false, written+int64(length); report() })
				}
			})
		}
	}
	report = func() {
		at := written
		w.send(&w.back, 50, func() { w.window.Arrived(w.now, at); pump() })
	}
	pump()
	for w.window.Offset() < int64(len(w.data)) {
		at, _ := w.window.Due()
		if len(w.coming) > 0 && w.coming[0].at <= at {
			next := heap.Pop(&w.coming).(delivery)
			w.now = next.at
			next.do()
			continue
		}
		w.now = max(at, w.now)
		w.window.Expired(w.now)
		pump()
	}
	t.Logf("%v for 32 chunks", w.now)
	require.Less(t, w.now, 2*time.Second)
}

func TestWindowOfASilentPeer(t *testing.T) {
	w := NewWindow(0, 100, 10, 100, time.Second)
	var sent []time.Duration
	for now := time.Duration(0); now < time.Minute; {
		offset, length, ok := w.Next(now)
		require.True(t, ok)
		require.Zero(t, offset)
		require.Equal(t, 10, length)
		sent = append(sent, now/time.Second)
		_, _, ok = w.Next(now)
		require.False(t, ok, "one chunk finds out whether the peer answers")
		at, ok := w.Due()
		require.True(t, ok)
		require.False(t, w.Expired(at-1))
		require.True(t, w.Expired(at))
		now = at
	}
	require.Equal(t, []time.Duration{0, 1, 3, 7, 15, 23, 31, 39, 47, 55}, sent)
	require.False(t, w.Arrived(time.Minute, 101), "beyond the end")
	require.True(t, w.Arrived(time.Minute, 30), "the peer may have more than this side knows")
	offset, _, _ := w.Next(time.Minute)
	require.EqualValues(t, 30, offset)
	require.False(t, w.Arrived(time.Minute, 0))
	require.EqualValues(t, 30, w.Offset(), "a late response")
	at, _ := w.Due()
	require.True(t, w.Expired(at))
	require.False(t, w.Arrived(at, 0))
	require.Zero(t, w.Offset(), "the peer has lost what it had")
}

// TestWindowCountsFromTheSending: the time that a file takes is not part of the round trip, and a chunk that is sent again is
// not sent twice.
func TestWindowCountsFromTheSending(t *testing.T) {
	w := NewWindow(0, 100, 10, 100, time.Second)
	_, _, _ = w.Next(0)
	require.True(t, w.Sent(time.Minute, 0))
	require.False(t, w.Expired(time.Minute+time.Second-1))
	require.True(t, w.Expired(time.Minute+time.Second))
	require.False(t, w.Sent(time.Hour, 0), "Next returns it again")
}
