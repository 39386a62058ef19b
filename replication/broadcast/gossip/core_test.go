package gossip

import (
	"encoding/hex"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/testkit/habittest"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
	"github.com/coterie-go/coterie/internal/wire"
	"github.com/coterie-go/coterie/transport/sim"
)

var start = time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC)

func newCore(tb testing.TB, mode Mode, change ...func(*Config)) *Core {
	tb.Helper()
	cfg := Config{ID: "a", Peers: []coterie.NodeID{"a", "b", "c", "d"}, Mode: mode, Seed: 1}
	cfg.UnsafeAcceptUnnamed = true // the messages of these tests have no name
	for _, f := range change {
		f(&cfg)
	}
	c, err := NewCore(cfg)
	require.NoError(tb, err)
	c.Tick(start)
	return c
}

// said is what a core sends and tells, as text.
func said(c *Core) []string {
	ready := c.Ready()
	var lines []string
	for _, e := range ready.Send {
		lines = append(lines, fmt.Sprintf("to %s %s", e.To, c.Describe(e.Payload)))
	}
	for _, e := range ready.Events {
		d := e.(Delivered)
		lines = append(lines, fmt.Sprintf("delivered %s/%d %q", d.From, d.Number, d.Payload))
	}
	return lines
}

func rumorOf(node coterie.NodeID, number uint64, body string) *rumor {
	return &rumor{id: id{source{node, 7}, number}, body: []byte(body)}
}

// The procedures of the tree (Leitão et al. 2007, Algorithms 1 to 3), one after the other.
func TestPaperTree(t *testing.T) {
	c := newCore(t, Lazy, func(cfg *Config) { cfg.Interval = time.Hour })
	require.Equal(t, []coterie.NodeID{"b", "c", "d"}, c.tree.all)
	step := func(from coterie.NodeID, payload []byte) []string {
		t.Helper()
		require.NoError(t, c.Step(start, from, payload))
		return said(c)
	}
	x := rumorOf("x", 1, "hello")
	eager := encodeRumors(kindEager, []*rumor{x})
	require.Equal(t, []string{"to c Eager x/1 hops=1(5B)", "to d Eager x/1 hops=1(5B)", `delivered x/1 "hello"`}, step("b", eager))
	require.Empty(t, step("b", eager)) // repeated by the network: no cycle
	require.Equal(t, []string{"to c Prune"}, step("c", eager))
	require.Equal(t, []string{"to c Prune"}, step("c", eager)) // it may have been lost
	require.Empty(t, step("d", []byte{format, kindPrune}))
	y := rumorOf("x", 2, "")
	require.Equal(t, []string{"to c IHave x/2", "to d IHave x/2", `delivered x/2 ""`}, step("b", encodeRumors(kindEager, []*rumor{y})))
	require.Equal(t, []string{"to d Give x/2 hops=1(0B)"}, step("d", encodeIDs(kindGraft, []id{y.id, {source{"x", 7}, 99}})))
	require.True(t, c.tree.eager["d"])

	// What is announced and does not come is asked for, of one after the other.
	z := id{source{"x", 7}, 3}
	require.Empty(t, step("c", encodeIDs(kindIHave, []id{z, y.id})))
	require.Empty(t, step("e", encodeIDs(kindIHave, []id{z})))
	c.Tick(start.Add(99 * time.Millisecond))
	require.Empty(t, said(c))
	c.Tick(start.Add(100 * time.Millisecond))
	require.Equal(t, []string{"to c Graft x/3"}, said(c))
	require.True(t, c.tree.eager["c"])
	c.Tick(start.Add(150 * time.Millisecond))
	require.Equal(t, []string{"to e Graft x/3"}, said(c))
	require.NotContains(t, c.tree.all, coterie.NodeID("e")) // for all this node knows it is not up
	c.Up(start, "e")
	c.tree.all = []coterie.NodeID{"b"}
	require.Equal(t, []string{"to b Eager x/3 hops=1(0B)", `delivered x/3 ""`}, step("e", encodeRumors(kindEager, []*rumor{rumorOf("x", 3, "")})))
	require.True(t, c.tree.eager["e"]) // it counts this node as a neighbour
	c.Tick(start.Add(200 * time.Millisecond))
	require.Empty(t, c.tree.missing)
}

func TestUpAndDown(t *testing.T) {
	c := newCore(t, Lazy)
	c.Down(start, "c")
	require.Equal(t, []coterie.NodeID{"b", "d"}, c.tree.all)
	require.NotContains(t, c.tree.eager, coterie.NodeID("c"))
	for _, id := range []coterie.NodeID{"b", "a", "", "e"} {
		c.Up(start, id)
		c.Up(start, id)
		c.Down(start, "nobody")
	}
	require.Equal(t, []coterie.NodeID{"b", "d", "e"}, c.peers)
	alone := newCore(t, Lazy, func(cfg *Config) { cfg.Peers = nil })
	_, err := alone.Broadcast(start, []byte("x"))
	require.NoError(t, err)
	alone.Tick(start.Add(time.Second))
	require.Equal(t, []string{`delivered a/1 "x"`}, said(alone))
}

// The neighbours of n nodes are mutual, few, and connect all of them, also when a part of them is taken out.
func TestNeighboursConnect(t *testing.T) {
	testsize.Checks(t, 30, 300)
	rapid.Check(t, func(t *rapid.T) {
		all := ids(rapid.IntRange(2, 120).Draw(t, "nodes"))
		fanout := rapid.IntRange(2, 4).Draw(t, "fanout")
		gone := rapid.SliceOfNDistinct(rapid.SampledFrom(all), 0, len(all)-2, rapid.ID).Draw(t, "gone")
		all = slices.DeleteFunc(all, func(id coterie.NodeID) bool { return slices.Contains(gone, id) })
		links := map[coterie.NodeID][]coterie.NodeID{}
		for _, id := range all {
			c, err := NewCore(Config{ID: id, Group: "test", Peers: all, Mode: Lazy, Seed: 1, Fanout: fanout})
			require.NoError(t, err)
			links[id] = c.tree.all
			require.LessOrEqual(t, len(c.tree.all), 2*fanout)
		}
		reached := map[coterie.NodeID]bool{all[0]: true}
		for queue := all[:1]; len(queue) > 0; queue = queue[1:] {
			for _, id := range links[queue[0]] {
				require.Contains(t, links[id], queue[0])
				if !reached[id] {
					reached[id] = true
					queue = append(slices.Clip(queue), id)
				}
			}
		}
		require.Len(t, reached, len(all))
	})
}

// What is remembered of a source is the set of the numbers that came, as long as the gaps are few.
func TestHeardAgreesWithASet(t *testing.T) {
	testsize.Checks(t, 100, 2000)
	rapid.Check(t, func(t *rapid.T) {
		var h heard
		set := map[uint64]bool{}
		for range rapid.IntRange(0, 200).Draw(t, "n") {
			n := rapid.Uint64Range(1, 60).Draw(t, "number")
			require.Equal(t, set[n], h.has(n))
			if !set[n] {
				h.add(n)
				set[n] = true
			}
		}
		for n := range uint64(65) {
			require.Equal(t, set[n], h.has(n))
		}
		for i := 1; i < len(h.spans); i++ {
			require.Greater(t, h.spans[i].first, h.spans[i-1].last+1)
		}
		m, err := decode(encodeDigest(true, share{}, []*heard{{source: source{"x", 1}, spans: h.spans}}))
		require.NoError(t, err)
		require.True(t, slices.Equal(h.spans, m.digests[0].spans))
	})
}

// Messages kept, gaps and sources remembered are bounded, whatever comes.
func TestBounds(t *testing.T) {
	c := newCore(t, Push, func(cfg *Config) { cfg.MaxMessage, cfg.MaxBytes, cfg.Remember = 100, 1000, 10 })
	for i := range uint64(2000) {
		from := coterie.NodeID(fmt.Sprint("n", i%50))
		r := rumorOf(from, 1+2*i, strings.Repeat("x", int(i%101)))
		require.NoError(t, c.Step(start.Add(time.Duration(i)), "b", encodeRumors(kindTell, []*rumor{r})))
		c.Ready()
		m := c.Metrics()
		require.LessOrEqual(t, m.KeptBytes, 1000)
		require.LessOrEqual(t, len(c.store.heard), 10)
		require.LessOrEqual(t, len(c.hot), 2*len(c.store.kept())+16)
		require.LessOrEqual(t, len(c.store.all), 2*len(c.store.kept())+2)
		require.Len(t, c.store.order, len(c.store.heard))
		require.Len(t, c.store.byID, len(c.store.kept()))
	}
	require.Positive(t, c.Metrics().Evicted)
	c.cool()
	require.LessOrEqual(t, len(c.hot), len(c.store.kept()))
	// The limit of the sender counts.
	delivered := c.Metrics().Delivered
	both := encodeRumors(kindGive, []*rumor{rumorOf("x", 1, strings.Repeat("x", 101)), rumorOf("x", 2, "short")})
	require.NoError(t, c.Step(start, "b", both))
	require.NoError(t, c.Step(start, "b", both))
	require.Equal(t, delivered+2, c.Metrics().Delivered)
	require.EqualValues(t, 1, c.Metrics().TooLarge)
	_, err := c.Broadcast(start, make([]byte, 101))
	require.ErrorContains(t, err, "Config.MaxMessage")

	one := newCore(t, Pull, func(cfg *Config) { cfg.Remember = 1 })
	for _, node := range []coterie.NodeID{"x", "y", "x", "y"} { // what is kept is remembered all the same
		require.NoError(t, one.Step(start, "b", encodeRumors(kindGive, []*rumor{rumorOf(node, 1, "")})))
	}
	require.EqualValues(t, 2, one.Metrics().Delivered)

	lazy := newCore(t, Lazy)
	for i := range uint64(2 * maxMissing) {
		require.NoError(t, lazy.Step(start, "b", encodeIDs(kindIHave, []id{{source{"x", 7}, i + 1}})))
	}
	require.Len(t, lazy.tree.missing, maxMissing)
}

// Who was away finds what it missed as long as others keep it, and no longer.
func TestKeep(t *testing.T) {
	for _, away := range []time.Duration{3 * time.Second, 20 * time.Second} {
		c := newWorld(t, 5, sim.Config{Seed: 1}, Config{Mode: Pull, Keep: 10 * time.Second})
		c.Partition(c.ids[:1])
		m := c.broadcast(c.ids[1])
		require.NoError(t, c.Run(away))
		c.HealAll()
		require.NoError(t, c.Run(30*time.Second))
		require.Equal(t, away < 10*time.Second, c.told[c.ids[0]][m])
		require.Zero(t, c.sum(func(m Metrics) uint64 { return uint64(m.Kept) }))
	}
}

func TestBadInputChangesNothing(t *testing.T) {
	c := newCore(t, Lazy)
	good := encodeRumors(kindEager, []*rumor{rumorOf("x", 1, "hello")})
	require.Error(t, c.Step(start, "a", good))
	require.Error(t, c.Step(start, "", good))
	require.Error(t, c.Replay(good))
	nobody := rumorOf("", 1, "")
	for _, bad := range [][]byte{
		nil, {0}, {1}, {1, 0}, {1, 9}, {1, kindEager, 200}, {1, kindPrune, 0}, good[:len(good)-1], append(slices.Clip(good), 0),
		encodeRumors(kindTell, []*rumor{nobody}), encodeIDs(kindIHave, []id{{source{"x", 1}, 0}}),
		encodeIDs(kindIHave, []id{{source{"x", 1}, maxNumber + 1}}),
		encodeDigest(true, share{}, []*heard{{source: source{"x", 1}, spans: []span{{5, 6}, {7, 8}}}}), // touch
		encodeDigest(true, share{}, []*heard{{source: source{"x", 1}, spans: []span{{0, 6}}}}),
		encodeDigest(true, share{2, 2}, nil),
		encodeDigest(true, share{2, 1 << 31}, nil),
		encodeDigest(true, share{}, []*heard{{source: source{"x", 1}, spans: []span{{5, 1 << 63}}}}),
	} {
		require.ErrorIs(t, c.Step(start, "b", bad), wire.ErrMalformed, "%x", bad)
	}
	newer := append([]byte{format + 1}, good[1:]...)
	var formatError *coterie.FormatError
	require.ErrorAs(t, c.Step(start, "b", newer), &formatError)
	require.Contains(t, c.Describe(newer), "not gossip's")
	require.Empty(t, said(c))
	require.Zero(t, c.Metrics())
}

func TestFormatIsPinned(t *testing.T) {
	c := newCore(t, Push)
	one, two := rumorOf("x", 1, "hello"), rumorOf("a node", 300, "")
	one.hops = 200
	var lines []string
	for _, b := range [][]byte{
		encodeRumors(kindTell, []*rumor{one, two}), encodeRumors(kindGive, nil), encodeRumors(kindEager, []*rumor{two}),
		encodeIDs(kindKnown, []id{one.id}), encodeIDs(kindIHave, []id{one.id, two.id}), encodeIDs(kindGraft, nil),
		encodeDigest(true, share{}, []*heard{{source: one.source, spans: []span{{1, 5}, {7, 7}, {1000, 2000}}}, {source: two.source}}),
		encodeDigest(false, share{}, nil), {format, kindPrune},
		encodeDigest(true, share{2, 3}, []*heard{{source: two.source, spans: []span{{4, 5}}}}),
	} {
		lines = append(lines, c.Describe(b)+": "+hex.EncodeToString(b))
	}
	got := strings.Join(lines, "\n") + "\n"
	golden, err := os.ReadFile("testdata/format.golden")
	require.NoError(t, err)
	require.Equal(t, string(golden), got)
}

// Any bytes are an error that changes nothing, or keep what is kept within bounds; what is decoded is encoded alike.
func FuzzStep(f *testing.F) {
	f.Add([]byte{1, kindPrune})
	f.Fuzz(func(t *testing.T, payload []byte) {
		for _, mode := range []Mode{Push, Lazy} {
			c := newCore(t, mode, func(cfg *Config) { cfg.MaxMessage, cfg.MaxBytes, cfg.Remember = 100, 1000, 4 })
			require.NoError(t, c.Step(start, "b", encodeRumors(kindEager, []*rumor{rumorOf("x", 1, "hello"), rumorOf("x", 3, "")})))
			c.Ready()
			before := c.Metrics()
			_ = c.Describe(payload)
			if err := c.Step(start, "c", payload); err != nil {
				require.Equal(t, before, c.Metrics())
				require.Empty(t, said(c))
			}
			c.Tick(start.Add(time.Second))
			c.Ready()
			require.LessOrEqual(t, c.Metrics().KeptBytes, 1000)
			require.LessOrEqual(t, len(c.store.heard), 4)
		}
		m, err := decode(payload)
		if err != nil {
			return
		}
		switch m.kind {
		case kindTell, kindGive, kindEager:
			var rumors []*rumor
			for i := range m.rumors {
				rumors = append(rumors, &m.rumors[i])
			}
			again, err := decode(encodeRumors(m.kind, rumors))
			require.NoError(t, err)
			require.Equal(t, m, again)
		case kindDigest:
			var all []*heard
			for _, d := range m.digests {
				all = append(all, &heard{source: d.source, spans: d.spans})
			}
			again, err := decode(encodeDigest(m.asks, m.share, all))
			require.NoError(t, err)
			require.Equal(t, m, again)
		}
	})
}

// A digest of many sources is of a part of them, so that no message is too long for a transport; in some rounds all parts
// have had their turn, and nothing that is known is sent.
func TestDigestIsBounded(t *testing.T) {
	testsize.Long(t)
	const sources = 40_000
	a, b := newCore(t, PushPull), newCore(t, PushPull, func(cfg *Config) { cfg.ID, cfg.Peers, cfg.Seed = "b", []coterie.NodeID{"a"}, 7 })
	now := start
	for i := range sources {
		r := rumorOf(coterie.NodeID(fmt.Sprintf("sensor-%06d", i)), 1, "reading")
		payload := encodeRumors(kindGive, []*rumor{r})
		require.NoError(t, a.Step(now, "x", payload))
		if i%100 > 0 {
			require.NoError(t, b.Step(now, "x", payload))
		}
	}
	a.Ready()
	require.Len(t, b.Ready().Events, sources-sources/100)
	came, rounds := 0, 0
	for ; came < sources/100; rounds++ {
		require.Less(t, rounds, 100)
		payload := b.digest(false)
		require.Less(t, len(payload), maxChunk)
		require.NoError(t, a.Step(now, "b", payload))
		for _, e := range a.Ready().Send {
			require.NoError(t, b.Step(now, "a", e.Payload))
			came += len(b.Ready().Events)
		}
	}
	require.Greater(t, rounds, 3, "one message held all")
	require.Zero(t, b.Metrics().Duplicates)
}

// A message of any length that Config allows is kept for others, by default too.
func TestLongestMessageIsKept(t *testing.T) {
	core, err := NewCore(Config{ID: "a", Group: "test", Peers: []coterie.NodeID{"b"}, Mode: PushPull, Seed: 1, MaxMessage: 65 << 20})
	require.NoError(t, err)
	_, err = core.Broadcast(time.Unix(1, 0), make([]byte, 65<<20))
	require.NoError(t, err)
	require.Equal(t, 1, core.Metrics().Kept)
}

// A message that is kept no more is remembered, and not delivered again.
func TestOldMessageIsNoNews(t *testing.T) {
	c := newCore(t, Pull, func(cfg *Config) { cfg.Keep = time.Second })
	old := encodeRumors(kindGive, []*rumor{rumorOf("x", 1, "")})
	require.NoError(t, c.Step(start, "b", old))
	c.Tick(start.Add(time.Minute))
	require.Zero(t, c.Metrics().Kept)
	require.NoError(t, c.Step(start.Add(time.Minute), "b", old))
	require.EqualValues(t, 1, c.Metrics().Delivered)
}

// Who brings news is on the tree from then on (Leitão et al. 2007, Algorithm 1).
func TestBringerJoinsTheTree(t *testing.T) {
	c := newCore(t, Lazy)
	require.NoError(t, c.Step(start, "d", []byte{format, kindPrune}))
	require.False(t, c.tree.eager["d"])
	require.NoError(t, c.Step(start, "d", encodeRumors(kindEager, []*rumor{rumorOf("x", 1, "")})))
	require.True(t, c.tree.eager["d"])
}

// Who tells only nodes that are gone hears nothing back, and stops all the same.
func TestPushStopsWithoutFeedback(t *testing.T) {
	c := newCore(t, Push, func(cfg *Config) { cfg.Keep = time.Hour })
	_, err := c.Broadcast(start, nil)
	require.NoError(t, err)
	c.Ready()
	told := 0
	for i := range 100 {
		c.Tick(start.Add(time.Duration(i+1) * time.Second))
		told += len(c.Ready().Send)
	}
	require.Positive(t, told)
	require.Empty(t, c.hot)
}

// Of the sources the one that was silent for longest is forgotten first.
func TestSilentSourceIsForgotten(t *testing.T) {
	c := newCore(t, Pull, func(cfg *Config) { cfg.Remember = 2 })
	for i, r := range []*rumor{rumorOf("x", 1, ""), rumorOf("y", 1, ""), rumorOf("x", 2, ""), rumorOf("z", 1, "")} {
		require.NoError(t, c.Step(start.Add(time.Duration(i)), "b", encodeRumors(kindGive, []*rumor{r})))
	}
	require.Contains(t, c.store.heard, source{"x", 7})
	require.NotContains(t, c.store.heard, source{"y", 7})
}

func TestDeliveredPayloadHasNoSpareCapacity(t *testing.T) {
	c := newCore(t, Push)
	_, err := c.Broadcast(start, habittest.Roomy("v"))
	require.NoError(t, err)
	ready := c.Ready()
	require.NotEmpty(t, ready.Events)
	habittest.Append(t, ready.Events[0].(Delivered).Payload)
}
