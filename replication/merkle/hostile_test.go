package merkle

import (
	"bytes"
	"encoding/hex"
	"fmt"
	"maps"
	"math/rand/v2"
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
)

// A peer that damages some of its replies gets an error and no change, or is believed; whatever it says the exchange
// ends, and of the own keys none is told to be the peer's alone.
func TestLyingPeer(t *testing.T) {
	testsize.Checks(t, 50, 20_000)
	rapid.Check(t, func(t *rapid.T) {
		seed := rapid.Uint64().Draw(t, "seed")
		a, b := draw(seed, rapid.SampledFrom([]int{0, 100, 3000}).Draw(t, "n"), rapid.SampledFrom([]int{1, 20, 500}).Draw(t, "d"))
		left, err := Build(Config{}, bytesOf(a))
		require.NoError(t, err)
		right, err := Build(Config{}, bytesOf(b))
		require.NoError(t, err)
		x := NewExchange(left, 1)
		x.most = 300
		r := rand.New(rand.NewPCG(seed, 3))
		for !x.Done() {
			reply, err := Answer(right, x.Request())
			require.NoError(t, err)
			lie := slices.Clone(reply)
			for range r.IntN(4) {
				if at := 11 + r.IntN(len(lie)-11); r.IntN(4) > 0 {
					lie[at] ^= byte(1 << r.IntN(8))
				} else {
					lie = slices.Delete(lie, at, min(at+1+r.IntN(20), len(lie)))
				}
				if len(lie) <= 12 {
					lie = slices.Clone(reply)
				}
			}
			before := fmt.Sprintf("%+v", *x)
			if taken, err := x.Receive(lie); err != nil || !taken {
				require.Equal(t, before, fmt.Sprintf("%+v", *x))
				_, err = x.Receive(reply)
				require.NoError(t, err)
			}
			for key, side := range x.Differences() {
				_, own := left.Get(key)
				require.Equal(t, side != Right, own)
			}
		}
		check(t, left, a)
	})
}

// A peer that tells of ever more differences is heard for so long, and costs no more memory than what waits of its
// latest replies.
func TestEndlessPeer(t *testing.T) {
	testsize.Long(t)
	most := 0
	for _, test := range []struct {
		own, count int
		goesOn     bool
		err        error
	}{{5000, 5, true, ErrEndless}, {5000, 1 << 30, true, ErrEndless}, {80_000, 1 << 30, false, nil}} {
		a, _ := draw(1, test.own, 0)
		x := NewExchange(build(t, Config{}, a), 1)
		if test.err != nil {
			x.most = 400
		}
		r := rand.New(rand.NewPCG(1, 1))
		for !x.Done() {
			q, err := decodeRequest(x.Request())
			require.NoError(t, err)
			_, err = x.Receive(lieTo(q, r, test.count, test.goesOn))
			require.NoError(t, err)
			for range x.Differences() {
			}
			most = max(most, x.waiting)
			require.Less(t, x.waiting, manyParts+2*room/17)
			require.LessOrEqual(t, len(x.guesses), manyPlaces+room/17+maxPlaces)
			require.LessOrEqual(t, len(x.lists), manyPlaces+room/17+maxPlaces)
		}
		require.Equal(t, test.err, x.Err())
		require.Zero(t, x.waiting+len(x.guesses)+len(x.lists))
	}
	require.Greater(t, most, manyParts)
}

// lieTo answers a request by random fingerprints of a count, and lists that are empty, and perhaps go on.
func lieTo(q *request, r *rand.Rand, count int, goesOn bool) []byte {
	h := q.header
	h.kind |= replyBit
	b := h.append(nil)
	random := func() Fingerprint { return Fingerprint{count, r.Uint64N(prime), r.Uint64N(prime)} }
	switch q.kind {
	case kindProbe:
		root := random()
		root.Count = max(count, 1<<30)
		b = appendFingerprint(append(b, 0, 0, 0, 0), root)
		b = append(b, 1)
		for range firstCells {
			b = appendCell(b, cell{random(), r.Uint64()})
		}
		for range sampleDepths(root.Count) {
			b = appendFingerprint(b, random())
		}
	case kindSketch:
		for range q.to - q.from {
			b = appendCell(b, cell{random(), r.Uint64()})
		}
	case kindSplit:
		for range len(q.prefixes) * (1<<q.width - 1) {
			b = appendFingerprint(b, random())
		}
	case kindNames:
		b = append(b, 1, 0)
	case kindList:
		next := uint64(0)
		if goesOn {
			next = min(q.spans[0].low+1+r.Uint64N(1000), places-1)
		}
		b = append(wire.AppendUvarint(b, next), 0)
	}
	return b
}

// A request of some bytes gets a reply of up to 64 KiB. A peer that sends very many at one time gets only so many
// replies, lest they take all memory before they are sent, and takes nothing from another peer.
func TestFloodOfRequests(t *testing.T) {
	a, _ := draw(1, 5000, 0)
	core, err := NewCore(SyncConfig{Tree: build(t, Config{}, a), Seed: 1})
	require.NoError(t, err)
	now := time.Unix(1, 0)
	core.Tick(now)
	flood := request{header: header{kindSplit, 1, 1}, width: maxWidth, prefixes: []uint64{0}}
	honest := NewExchange(build(t, Config{}, nil), 2)
	for range 2 {
		for range 1000 {
			require.NoError(t, core.Step(now, "flood", flood.encode()))
		}
		require.NoError(t, core.Step(now, "honest", honest.Request()))
		bytes := map[coterie.NodeID]int{}
		for _, e := range core.Ready().Send {
			bytes[e.To] += len(e.Payload)
		}
		require.Positive(t, bytes["honest"])
		require.Greater(t, bytes["flood"], maxReplies-maxMessage)
		require.Less(t, bytes["flood"], maxReplies+maxMessage)
	}
}

func TestMalformed(t *testing.T) {
	tree := build(t, Config{}, map[string]string{"x": "1"})
	h := header{kind: kindProbe, exchange: 1, number: 1}
	of := func(kind byte, rest ...byte) []byte {
		h.kind = kind
		return append(h.append(nil), rest...)
	}
	for name, payload := range map[string][]byte{
		"empty":             nil,
		"format 0":          {0, 1},
		"short":             {1, 1, 0, 0},
		"kind 0":            of(0),
		"kind 6":            of(6),
		"left over":         append(NewExchange(tree, 1).Request(), 0),
		"sketch empty":      of(kindSketch, 4, 4),
		"sketch over":       of(kindSketch, 0, 65),
		"width 0":           of(kindSplit, 0, 0, 0),
		"width 12":          of(kindSplit, 0, 12, 0),
		"too deep":          of(kindSplit, 59, 2, 0),
		"prefix over":       of(kindSplit, 1, 1, 1, 2),
		"prefixes over":     of(kindSplit, 1, 1, 2, 1, 0),
		"hostile count":     of(kindSplit, 1, 1, 0xff, 0xff, 0xff, 0xff, 0x7f),
		"place over":        of(kindNames, 1, 0x80, 0x80, 0x80, 0x80, 0x80, 0x80, 0x80, 0x80, 0x10),
		"span of no size":   of(kindList, 1, 0, 0),
		"span over":         of(kindList, 1, 1, 0x80, 0x80, 0x80, 0x80, 0x80, 0x80, 0x80, 0x80, 0x10),
		"no residue":        append(of(kindProbe, 0, 0, 0, 0, 1, 0x1f, 255, 255, 255, 255, 255, 255, 255), make([]byte, 8)...),
		"places over":       append(of(kindNames, 0x81, 0x20), make([]byte, 4097)...),
		"spans over":        append(of(kindList, 0x81, 0x20), bytes.Repeat([]byte{0, 1}, 4097)...),
		"split for no room": of(kindSplit, append([]byte{30, 11, 2}, 1, 1)...),
	} {
		_, err := Answer(tree, payload)
		require.Error(t, err, name)
	}
	_, err := Answer(tree, []byte{format + 1, 1})
	var newer *coterie.FormatError
	require.ErrorAs(t, err, &newer)
	_, err = NewExchange(tree, 1).Receive([]byte{format + 1, 1})
	require.ErrorAs(t, err, &newer)
}

// A reply that is well-formed by itself may still be none to what was asked.
func TestRepliesToNothingAsked(t *testing.T) {
	_, b := draw(seedOf(1), 0, 20)
	left, right := build(t, Config{}, nil), build(t, Config{}, b)
	x := NewExchange(left, 1)
	step := func() []byte {
		reply, err := Answer(right, x.Request())
		require.NoError(t, err)
		_, err = x.Receive(reply)
		require.NoError(t, err)
		return reply
	}
	step()
	require.Equal(t, byte(kindList), x.asked.kind)
	rejected := func(body []byte) {
		t.Helper()
		taken, err := x.Receive(append(header{kindList | replyBit, 1, 2}.append(nil), body...))
		require.ErrorIs(t, err, wire.ErrMalformed)
		require.False(t, taken)
	}
	entry := func(b []byte, key string) []byte { return wire.AppendUint64(wire.AppendString(b, key), 1) }
	low, high := keyAt(1000, 1), keyAt(2000, 1)
	rejected(entry(entry([]byte{0, 2}, high), low))                 // in disorder
	rejected(entry(entry([]byte{0, 2}, low), low))                  // twice
	rejected(entry(append(wire.AppendUvarint(nil, 2000), 1), high)) // after where it goes on
	rejected(append(wire.AppendUvarint(nil, places), 0))            // goes on nowhere
	x.asked.spans = []span{{500, 1500}, {1800, 1900}}               // as if asked for so little
	rejected(entry(entry([]byte{0, 2}, low), high))                 // not asked for
	rejected(append(wire.AppendUvarint(nil, 500), 0))               // goes on where it began
	taken, err := x.Receive(entry(append(header{kindList | replyBit, 1, 2}.append(nil), 0, 1), low))
	require.NoError(t, err)
	require.True(t, taken)
	require.Equal(t, map[string]Side{low: Right}, maps.Collect(x.Differences()))
}

// A key that does not stand at the place that was asked for is not a response.
func TestNameOfAnotherPlace(t *testing.T) {
	x := NewExchange(build(t, Config{}, nil), 1)
	x.guesses = []guess{{place: 1000}}
	x.askNames()
	reply := header{kindNames | replyBit, 1, x.asked.number}.append(nil)
	_, err := x.Receive(wire.AppendString(append(slices.Clip(reply), 1, 1), keyAt(1001, 1)))
	require.ErrorIs(t, err, wire.ErrMalformed)
	taken, err := x.Receive(wire.AppendString(append(slices.Clip(reply), 1, 1), keyAt(1000, 1)))
	require.NoError(t, err)
	require.True(t, taken)
}

// A silent peer is asked in one background exchange at a time.
func TestOneBackgroundExchangeWithAPeer(t *testing.T) {
	core, err := NewCore(SyncConfig{Tree: build(t, Config{}, nil), Seed: 1, Peers: []coterie.NodeID{"b"}, Interval: time.Second})
	require.NoError(t, err)
	for i := range 9 {
		core.Tick(time.Unix(int64(i), 0))
	}
	require.Len(t, core.under, 1)
}

// transcript is all messages of an exchange, one a line.
func transcript(t *testing.T, a, b *Tree) (lines []string) {
	t.Helper()
	x := NewExchange(a, 0x0102030405060708)
	for !x.Done() {
		reply, err := Answer(b, x.Request())
		require.NoError(t, err)
		lines = append(lines, "> "+hex.EncodeToString(x.Request()), "< "+hex.EncodeToString(reply))
		_, err = x.Receive(reply)
		require.NoError(t, err)
	}
	return lines
}

// The formats of messages, the digests and the cells of the sketch are what other versions of the library know.
func TestGolden(t *testing.T) {
	var lines []string
	for _, c := range []Config{{}, {Hash: SHA256}, {Hash: SHA256, Secret: []byte("secret")}} {
		tree := build(t, c, nil)
		lines = append(lines, fmt.Sprintf("%v %q %08x", c.Hash, c.Secret, tree.hasher.id()))
		for _, key := range []string{"", "x", strings.Repeat("long key ", 30)} {
			lines = append(lines, fmt.Sprintf("%.10q %d %d %d", key, tree.Place(key), tree.Digest(key, nil), tree.Digest(key, []byte("1"))))
		}
	}
	for _, place := range []uint64{0, 1, 1 << 59, 0x123456789abcdef} {
		lines = append(lines, fmt.Sprintf("cells of %d: %064b", place, cellsOf(place)))
	}
	for _, d := range []int{0, 1, 14, 60} {
		for kind := range 4 {
			a, b := draw(seedOf(kind), 60, d)
			lines = append(lines, fmt.Sprintf("%d differences, kind %d", d, kind))
			lines = append(lines, transcript(t, build(t, Config{}, a), build(t, Config{}, b))...)
		}
	}
	a, b := draw(seedOf(3), 0, 40)
	lines = append(lines, "few keys")
	lines = append(lines, transcript(t, build(t, Config{}, a), build(t, Config{}, b))...)
	got := strings.Join(lines, "\n") + "\n"
	if os.Getenv("UPDATE_GOLDEN") == "1" {
		require.NoError(t, os.WriteFile("testdata/format.golden", []byte(got), 0o644))
	}
	golden, err := os.ReadFile("testdata/format.golden")
	require.NoError(t, err)
	require.Equal(t, string(golden), got)
	for _, kind := range []byte{kindProbe, kindSketch, kindSplit, kindNames, kindList} {
		require.Contains(t, got, fmt.Sprintf("> 01%02x0102030405060708", kind), "no request of kind %d", kind)
	}
}

// Any bytes get an error, or a reply that is no longer than it may be.
func FuzzAnswer(f *testing.F) {
	a, b := draw(seedOf(3), 300, 40)
	left, right := mustBuild(a), mustBuild(b)
	x := NewExchange(left, 1)
	for !x.Done() {
		f.Add(x.Request())
		reply, _ := Answer(right, x.Request())
		_, _ = x.Receive(reply)
	}
	f.Fuzz(func(t *testing.T, payload []byte) {
		reply, err := Answer(right, payload)
		if err != nil {
			require.Nil(t, reply)
			return
		}
		require.LessOrEqual(t, len(reply), maxMessage)
		require.False(t, IsRequest(reply))
		q, err := decodeRequest(payload)
		require.NoError(t, err)
		again, err := decodeRequest(q.encode())
		require.NoError(t, err)
		require.Equal(t, q, again)
	})
}

// Any bytes in place of the nth reply get an error and change nothing, or the exchange goes on and ends.
func FuzzReceive(f *testing.F) {
	a, b := draw(seedOf(3), 300, 60)
	left, right := mustBuild(a), mustBuild(b)
	x := NewExchange(left, 1)
	for n := byte(0); !x.Done(); n++ {
		reply, _ := Answer(right, x.Request())
		f.Add(n, reply[11:])
		_, _ = x.Receive(reply)
	}
	f.Fuzz(func(t *testing.T, n byte, body []byte) {
		x := NewExchange(left, 1)
		x.most = 200
		for i := byte(0); !x.Done(); i++ {
			reply, err := Answer(right, x.Request())
			require.NoError(t, err)
			if i == n {
				before := fmt.Sprintf("%+v", *x)
				taken, err := x.Receive(append(slices.Clone(reply[:11]), body...))
				require.Equal(t, taken, err == nil)
				if err == nil {
					continue
				}
				require.Equal(t, before, fmt.Sprintf("%+v", *x))
			}
			_, err = x.Receive(reply)
			require.NoError(t, err)
		}
		for key, side := range x.Differences() {
			_, own := a[key]
			require.Equal(t, side != Right, own)
		}
	})
}

func mustBuild(contents map[string]string) *Tree {
	tree, err := Build(Config{}, bytesOf(contents))
	if err != nil {
		panic(err)
	}
	return tree
}

func TestBackgroundExchangesKeepTheirIntervalAndTheirLimit(t *testing.T) {
	peers := []coterie.NodeID{"b", "c", "d"}
	core, err := NewCore(SyncConfig{Tree: new(Tree), Seed: 1, Peers: peers, GiveUp: time.Hour, MaxExchanges: 2})
	require.NoError(t, err)
	for second := range 200 { // the default is one exchange in 15 to 45 s
		core.Tick(time.Unix(int64(second), 0))
		require.LessOrEqual(t, len(core.under), min(second/15, 2))
		require.GreaterOrEqual(t, len(core.under), min(second/45, 2))
	}
}

func TestFingerprintMustBeAResidue(t *testing.T) {
	for _, f := range []Fingerprint{{Sum: prime}, {Moment: prime}} {
		r := wire.NewReader(appendFingerprint(nil, f))
		readFingerprint(&r)
		require.Error(t, r.Err())
	}
}
