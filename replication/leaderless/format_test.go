package leaderless

import (
	"encoding/hex"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/clock"
	"github.com/coterie-go/coterie/internal/wire"
)

var update = flag.Bool("update", false, "write the golden file and the corpus again")

func sampleSet() siblings {
	var s clock.DVVSet[string]
	s.Write("a", clock.Vector{}, "v1")
	s.Write("b\x001", clock.Vector{}, "v2")
	return encoded(s)
}

func sampleMessages() []message {
	set, seen := sampleSet(), sampleSet().context()
	from := []origin{{"c", 2}}
	return []message{
		{kind: msgHello, ask: true},
		{kind: msgRejected, incarnation: 3},
		{kind: msgGet, op: 7, key: "k"},
		{kind: msgGot, op: 7, set: set, origins: from},
		{kind: msgMint, op: 8, low: 5, key: "k", target: "d", context: seen, value: []byte("v")},
		{kind: msgMinted, op: 8, set: set},
		{kind: msgStore, op: 9, key: "k", target: "d", more: true, age: time.Second, set: set, origins: from},
		{kind: msgStored, op: 9},
		{kind: msgNack, op: 9, reason: nackOrigin},
		{kind: msgHint, key: "k", target: "d"},
		{kind: msgSync, op: 10, value: []byte("step")},
	}
}

func sampleBatch() []byte {
	b := appendHeader(nil, &header{incarnation: 1, start: 2, clock: 300, echoStart: 4, echoClock: 500, ring: 6, serving: true})
	for _, m := range sampleMessages() {
		b = appendMessage(b, &m)
	}
	return b
}

func sampleRecords() [][]byte {
	m := &meta{node: "a", start: 2, incarnation: 1, epoch: 3, ring: 7, ringEpoch: 2, stale: true, refill: true, at: time.Second, rejected: []origin{{"c", 2}}}
	return [][]byte{
		encodeMeta(recordMeta, m), encodeMeta(recordWipe, m),
		encodeItem(&item{key: "k", set: sampleSet(), actor: 4, deletedAt: 5, origins: []origin{{"c", 2}}}),
		encodeDrop("k"),
		encodeHint(recordHint, &hint{key: "k", target: "d", born: time.Second}),
		encodeHint(recordHintEnded, &hint{key: "k", target: "d"}),
	}
}

func TestGoldenFormats(t *testing.T) {
	lines := []string{fmt.Sprintf("batch %x", sampleBatch()), fmt.Sprintf("context %x", encodeContext("k", sampleSet()))}
	for _, r := range sampleRecords() {
		lines = append(lines, fmt.Sprintf("record %x", r))
	}
	name := filepath.Join("testdata", "format1.golden")
	if *update {
		require.NoError(t, os.MkdirAll("testdata", 0o755))
		require.NoError(t, os.WriteFile(name, []byte(strings.Join(lines, "\n")+"\n"), 0o644))
		corpus(t, "FuzzBatch", sampleBatch(), sampleBatch()[:40], []byte{2})
		corpus(t, "FuzzRecord", sampleRecords()...)
		corpus(t, "FuzzContext", encodeContext("k", sampleSet()), []byte{1, 2}, []byte{2})
	}
	want, err := os.ReadFile(name)
	require.NoError(t, err)
	require.Equal(t, strings.Fields(string(want)), strings.Fields(strings.Join(lines, "\n")))

	h, list, err := decodeBatch(sampleBatch(), limits{key: 10, value: 10}, nil)
	require.NoError(t, err)
	require.Equal(t, header{incarnation: 1, start: 2, clock: 300, echoStart: 4, echoClock: 500, ring: 6, serving: true}, h)
	require.Equal(t, sampleMessages(), list)
	c, err := NewCore(testCore("a"))
	require.NoError(t, err)
	for _, r := range sampleRecords() {
		require.NoError(t, c.Replay(r))
		require.NotContains(t, c.Describe(r), "not leaderless's")
	}
	require.NotContains(t, c.Describe(sampleBatch()), "not leaderless's")
}

func corpus(t *testing.T, name string, inputs ...[]byte) {
	t.Helper()
	dir := filepath.Join("testdata", "fuzz", name)
	require.NoError(t, os.MkdirAll(dir, 0o755))
	for i, in := range inputs {
		text := fmt.Sprintf("go test fuzz v1\n[]byte(%q)\n", in)
		require.NoError(t, os.WriteFile(filepath.Join(dir, fmt.Sprintf("sample%d", i)), []byte(text), 0o644))
	}
}

func testCore(id coterie.NodeID) Config {
	cfg := testConfig()
	cfg.ID, cfg.Seed, cfg.Clock = id, 1, func() time.Time { return time.Unix(1000, 0) }
	cfg.Ring = ring(brittle{}, "a", "b", "c")
	return cfg
}

// brittle is a test that panics.
type brittle struct{ testing.TB }

func (brittle) Helper()               {}
func (brittle) Errorf(string, ...any) { panic("failed") }
func (brittle) FailNow()              { panic("failed") }

// Of a newer format is said that it is newer, by everything that reads one; the journal of another node is rejected.
func TestNewerFormatsAndForeignJournals(t *testing.T) {
	var newer *coterie.FormatError
	_, _, err := decodeBatch([]byte{2}, limits{}, nil)
	require.ErrorAs(t, err, &newer)
	_, err = decodeRecord([]byte{2})
	require.ErrorAs(t, err, &newer)
	_, err = decodeContext("k", []byte{2})
	require.ErrorAs(t, err, &newer)
	c, err := NewCore(testCore("b"))
	require.NoError(t, err)
	require.ErrorContains(t, c.Replay(sampleRecords()[0]), `the journal belongs to "a"`)
}

// A context is good for its key alone, and only as it was given.
func TestContextsAreOfOneKey(t *testing.T) {
	token := encodeContext("k", sampleSet())
	seen, err := decodeContext("k", token)
	require.NoError(t, err)
	require.Equal(t, sampleSet().context(), seen)
	_, err = decodeContext("other", token)
	require.ErrorIs(t, err, ErrContext)
	for i := range token {
		bad := append([]byte{}, token...)
		bad[i] ^= 1
		_, err := decodeContext("k", bad)
		require.Error(t, err)
		_, err = decodeContext("k", token[:i])
		require.True(t, err != nil || i == 0)
	}
}

// Malformed messages and records are errors, and change nothing.
func TestMalformedInputChangesNothing(t *testing.T) {
	c, err := NewCore(testCore("a"))
	require.NoError(t, err)
	c.Tick(time.Unix(2000, 0))
	c.Ready()
	good := sampleBatch()
	for i := range good {
		if _, _, err := decodeBatch(good[:i], limits{key: 10, value: 10}, nil); err == nil {
			continue // the end of a message
		}
		require.ErrorIs(t, c.Step(time.Unix(2000, 0), "b", good[:i]), wire.ErrMalformed)
	}
	long := appendMessage(appendHeader(nil, &header{}), &message{kind: msgGet, op: 1, key: strings.Repeat("k", 2000)})
	require.ErrorIs(t, c.Step(time.Unix(2000, 0), "b", long), wire.ErrMalformed)
	require.Empty(t, c.Ready().Send)
	require.Empty(t, c.items)
	for _, r := range sampleRecords() {
		for i := range r {
			require.Error(t, c.Replay(r[:i]), "%x", r[:i])
		}
	}
	require.Empty(t, c.items)
	require.NoError(t, c.check())
}

func FuzzBatch(f *testing.F) {
	f.Add(sampleBatch())
	f.Fuzz(func(t *testing.T, payload []byte) {
		c, err := NewCore(testCore("a"))
		require.NoError(t, err)
		now := time.Unix(2000, 0)
		c.Tick(now)
		c.Ready()
		if h, list, err := decodeBatch(payload, limits{c.cfg.MaxKey, c.cfg.MaxValue, nil}, nil); err == nil {
			h.echoStart, h.echoClock = c.meta.start, 0 // the node ignores the messages of a batch that is not fresh
			payload = appendHeader(nil, &h)
			for i := range list {
				payload = appendMessage(payload, &list[i])
			}
		}
		if c.Step(now, "b", payload) != nil {
			require.Empty(t, c.items)
		}
		c.Ready()
		require.NoError(t, c.check())
		c.Tick(now.Add(time.Minute))
		c.Ready()
		require.NoError(t, c.check())
	})
}

func FuzzRecord(f *testing.F) {
	for _, r := range sampleRecords() {
		f.Add(r)
	}
	f.Fuzz(func(t *testing.T, p []byte) {
		c, err := NewCore(testCore("a"))
		require.NoError(t, err)
		if c.Replay(p) != nil {
			require.Empty(t, c.items)
			return
		}
		_ = c.Replay(p)
		c.Tick(time.Unix(2000, 0))
		c.Ready()
	})
}

func FuzzContext(f *testing.F) {
	f.Add(encodeContext("k", sampleSet()))
	f.Fuzz(func(t *testing.T, token []byte) {
		seen, err := decodeContext("k", token)
		if err == nil && len(token) > 0 {
			var vector clock.Vector
			require.NoError(t, vector.UnmarshalBinary(seen), hex.EncodeToString(token))
		}
	})
}
