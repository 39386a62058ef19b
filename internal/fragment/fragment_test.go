package fragment

import (
	"bytes"
	"encoding/hex"
	"fmt"
	"math"
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
	"github.com/coterie-go/coterie/transport"
)

// weather describes a poor transport. It also reorders and repeats.
type weather struct {
	limit, queue int
	loss         float64
	delay        time.Duration
}

type poorLink struct {
	coterie.Transport
	weather
	mu            sync.Mutex
	random        *rand.Rand
	queued, bytes int
}

func (l *poorLink) Send(to coterie.NodeID, payload []byte) error {
	if len(payload) > l.limit {
		return transport.ErrTooLarge
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.bytes += len(payload)
	if l.queued == l.queue || l.random.Float64() < l.loss {
		return nil
	}
	l.queued++
	copies := 1 + l.random.IntN(10)/9
	time.AfterFunc(l.delay+time.Duration(l.random.IntN(2e6)), func() {
		l.mu.Lock()
		l.queued--
		l.mu.Unlock()
		for range copies {
			_ = l.Transport.Send(to, payload)
		}
	})
	return nil
}

// pair returns the nodes a and b, and the payloads that b gets.
func pair(t interface{ Cleanup(func()) }, w weather) (a, b *Transport, got chan []byte) {
	network := transport.NewNetwork(transport.NetworkConfig{})
	got = make(chan []byte, 1000)
	join := func(id coterie.NodeID) *Transport {
		node := New(&poorLink{Transport: network.Join(id), weather: w, random: rand.New(rand.NewPCG(uint64(w.limit), uint64(id[0])))})
		node.Receive(func(_ coterie.NodeID, payload []byte) { got <- payload })
		t.Cleanup(func() { _ = node.Close() })
		return node
	}
	return join("a"), join("b"), got
}

func payloadOf(size int) []byte {
	payload := make([]byte, size)
	_, _ = rand.NewChaCha8([32]byte{byte(size)}).Read(payload[1:])
	return payload
}

func Example() {
	network := transport.NewNetwork(transport.NetworkConfig{MaxPayload: 1400})
	a, b := New(network.Join("a")), New(network.Join("b"))
	defer a.Close()
	defer b.Close()
	sizes := make(chan int, 1)
	a.Receive(func(coterie.NodeID, []byte) {})
	b.Receive(func(_ coterie.NodeID, payload []byte) { sizes <- len(payload) })
	fmt.Println(a.Send("b", make([]byte, 100_000)), <-sizes)
	// Output: <nil> 100000
}

func TestPayloadsArriveWholeOverAPoorTransport(t *testing.T) {
	testsize.Checks(t, 60, 3000)
	rapid.Check(t, func(t *rapid.T) {
		w := weather{
			limit: rapid.IntRange(200, 2000).Draw(t, "limit"), queue: rapid.IntRange(4, 32).Draw(t, "queue"),
			loss: rapid.Float64Range(0, 0.02).Draw(t, "loss"),
		}
		sizes := rapid.SliceOfNDistinct(rapid.IntRange(w.limit+1, 40*w.limit), 1, 4, rapid.ID).Draw(t, "sizes") // a copy may be dropped
		rapid.SyncTest(t, func(t *rapid.T) {
			a, _, got := pair(t, w)
			for _, size := range sizes {
				require.NoError(t, a.Send("b", payloadOf(size)))
				select {
				case payload := <-got:
					require.True(t, bytes.Equal(payloadOf(size), payload))
				case <-time.After(time.Minute):
					t.Fatalf("the payload of %d bytes has not arrived", size)
				}
			}
		})
	})
}

func TestFarPeerGetsEachByteAboutOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, _, got := pair(t, weather{limit: 1000, queue: 64, delay: 200 * time.Millisecond})
		require.NoError(t, a.Send("b", payloadOf(300_000)))
		require.Len(t, <-got, 300_000)
		require.NoError(t, a.Close())
		require.Less(t, a.Transport.(*poorLink).bytes, 330_000)
	})
}

func TestCopyOfASlowPayloadIsDroppedUntilTheAcknowledgement(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, _, got := pair(t, weather{limit: 1000, queue: 64, delay: 100 * time.Millisecond})
		payload := payloadOf(5000)
		require.NoError(t, a.Send("b", payload))
		<-got
		require.NoError(t, a.Send("b", payload))
		time.Sleep(time.Second)
		require.Empty(t, got)
		require.NoError(t, a.Send("b", payload))
		require.Len(t, <-got, len(payload))
	})
}

func TestRestartedReceiverGetsTheWholePayload(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b, got := pair(t, weather{limit: 1000, queue: 32, delay: 10 * time.Millisecond})
		require.NoError(t, a.Send("b", payloadOf(100_000)))
		time.Sleep(50 * time.Millisecond)
		b.Receive(nil)
		require.Empty(t, got)
		b.Receive(func(_ coterie.NodeID, payload []byte) { got <- payload })
		require.True(t, bytes.Equal(payloadOf(100_000), <-got))
	})
}

func TestSilentPeerCostsLittleAndIsReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, _, _ := pair(t, weather{limit: 1000, loss: 1})
		stalls := make(chan error, 1)
		a.Stalled = func(_ coterie.NodeID, err error) { stalls <- err }
		payload := make([]byte, queueBytes/8)
		for range 100 {
			require.NoError(t, a.Send("b", payload))
		}
		synctest.Wait()
		a.mu.Lock()
		require.LessOrEqual(t, a.senders["b"].queued, queueBytes)
		a.mu.Unlock()
		require.ErrorIs(t, <-stalls, coterie.ErrTooLarge)
		synctest.Wait()
		require.Empty(t, a.senders)
	})
}

// recorder is a transport that keeps the payloads and the handler, so that the test delivers.
type recorder struct {
	coterie.Transport
	limit   int
	sent    [][]byte
	deliver func(coterie.NodeID, []byte)
}

func (r *recorder) LocalID() coterie.NodeID { return "a" }

func (r *recorder) Receive(handle func(coterie.NodeID, []byte)) { r.deliver = handle }

func (r *recorder) Send(_ coterie.NodeID, payload []byte) error {
	if len(payload) > r.limit {
		return transport.ErrTooLarge
	}
	r.sent = append(r.sent, payload)
	return nil
}

func TestOnlyMalformedMessagesReachTheProtocol(t *testing.T) {
	link, got := &recorder{limit: 1000}, 0
	New(link).Receive(func(coterie.NodeID, []byte) { got++ })
	require.False(t, Fits(link, "b", 1001))
	require.True(t, Fits(link, "b", 1000))
	for _, payload := range [][]byte{link.sent[0], {mark, burstFormat, 1, 2, 0, 9}, {mark}, {mark, streamFormat + 1}, message{kind: kindProbe + 1}.encode()} {
		link.deliver("a", payload)
	}
	require.Equal(t, 3, got)
}

func TestSettingMustFitIntoFragmentsOrIntoOnePayload(t *testing.T) {
	narrow, wide := &recorder{limit: 1000}, &recorder{limit: MaxPayload + headBytes}
	require.Equal(t, 5000, Longest(narrow, 5000))
	require.Equal(t, MaxPayload-headBytes, Longest(narrow, MaxPayload))
	require.Equal(t, MaxPayload, Longest(wide, MaxPayload))
	require.Equal(t, MaxPayload-headBytes, Longest(wide, math.MaxInt))
}

func TestFormat(t *testing.T) {
	m := message{kind: kindLast, stream: 0x0707070707070707, number: 300, done: 2, data: []byte("x")}
	require.Equal(t, "f702020707070707070707ac020278", hex.EncodeToString(m.encode()))
}

func FuzzJoin(f *testing.F) {
	f.Add([]byte{burstFormat, 1, 2, 0, 9})
	f.Add(message{kind: kindLast, stream: 1, data: []byte("x")}.encode()[1:])
	f.Fuzz(func(t *testing.T, payload []byte) {
		whole, _ := New(&recorder{limit: 100}).take("a", append([]byte{mark}, payload...))
		require.True(t, bytes.HasSuffix(payload, bytes.Join(whole, nil)))
	})
}

func BenchmarkSplit(b *testing.B) {
	network := transport.NewNetwork(transport.NetworkConfig{MaxPayload: 64 << 10})
	from, to := New(network.Join("a")), New(network.Join("b"))
	defer from.Close()
	defer to.Close()
	arrived, payload := make(chan struct{}, 1), make([]byte, 1<<20)
	from.Receive(func(coterie.NodeID, []byte) {})
	to.Receive(func(coterie.NodeID, []byte) { arrived <- struct{}{} })
	b.SetBytes(int64(len(payload)))
	for b.Loop() {
		require.NoError(b, from.Send("b", payload))
		<-arrived
	}
}
