package mq

import (
	"bytes"
	"encoding/hex"
	"errors"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"runtime"
	"slices"
	"strconv"
	"testing"
	"time"
	"weak"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/consensustest"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
)

var update = flag.Bool("update", false, "write the golden file of a new format")

var epoch = time.Unix(1_700_000_000, 0)

func snapshotOf(s *Store) []byte {
	var b bytes.Buffer
	must(0, must(s.Snapshot())(&b))
	return b.Bytes()
}

// sample returns a store with every kind of state, and the commands and responses that led there.
func sample() (s *Store, commands, responses [][]byte) {
	s = must(New(Config{}))
	apply := func(r request) {
		commands = append(commands, r.encode())
		responses = append(responses, s.Apply(coterie.Entry{Time: epoch, Command: r.encode()}))
	}
	apply(request{verb: verbSettle, limits: Config{MaxBytes: 1 << 20, MaxProducers: 1}})
	for _, d := range []Declaration{
		Queue{Name: "q", Topics: []string{"t.*"}, InOrder: true, Filter: Not(Or(Less("n", 1), Prefix("a", "x"), Eq("a", "y")))},
		Log{Name: "l", Topics: []string{">"}, Partitions: 2, Compact: true, MaxAge: time.Minute},
		Group{Name: "g", Log: "l"}, Producer{Name: "old", Last: 4}, Log{Name: "gone"},
	} {
		apply(request{verb: verbDeclare, declaration: d})
	}
	apply(request{verb: verbDelete, name: "gone"})
	apply(request{verb: verbCommit, batch: Batch{Heartbeat: Heartbeat{Group: "g", Member: "m"}, Publish: []Message{
		{Topic: "t.a", Key: "a", ID: "1", Attributes: map[string]string{"a": "b", "n": "2"}, Body: []byte("one"), IfNewest: new(uint64)},
		{Topic: "t.a", Key: "a", Producer: "p", Number: 2, ReplyTo: "r", CorrelationID: "c"},
		{Topic: "t.b", Key: "b", Delay: time.Second, TTL: time.Minute}, {Topic: "t.c"}, {Topic: "u", Priority: 200},
	}}})
	apply(request{verb: verbTake, take: Take{Queue: "q", Max: 2}})
	apply(request{verb: verbCommit, batch: Batch{
		Retry:     []Retry{{Delivery: Delivery{Queue: "q", Token: s.state.lastStamp}, Reason: "bad", Permanent: true}},
		Extend:    []Delivery{{Queue: "q", Token: s.state.lastStamp - 1}},
		Positions: []Claim{{Group: "g", Partition: 1, Token: s.state.lastStamp - 2, Next: 1}},
	}})
	return s, commands, responses
}

// secondSample continues sample under secondRules.
func secondSample() (s *Store, commands, responses [][]byte) {
	s, commands, responses = sample()
	apply := func(at time.Duration, r request) {
		commands = append(commands, r.encode())
		responses = append(responses, s.Apply(coterie.Entry{Time: epoch.Add(at), Command: r.encode()}))
	}
	for _, r := range []request{
		{verb: verbUpgrade}, {verb: verbRedrive, peek: Peek{Queue: "q"}}, {verb: verbDeleteKey, name: "l", key: "b"},
		{verb: verbSeek, claim: Claim{Group: "g", Next: 1}}, {verb: verbPurge, name: "q.dead"},
		{verb: verbDeclare, declaration: Log{Name: "gone", Topics: []string{"v"}}},
		{verb: verbDeclare, declaration: Queue{Name: "brief", Topics: []string{"v"}, AckWait: 1e6, MaxTimeouts: 1, Lifetime: 2e6}},
		{verb: verbDeclare, declaration: Queue{Name: "suspects", Topics: []string{"v"}, AckWait: 1e6, MaxTimeouts: 2}},
		{verb: verbResults, name: "q", batch: Batch{Publish: []Message{{Topic: "v"}}}},
		{verb: verbTake, take: Take{Queue: "brief"}}, {verb: verbTake, take: Take{Queue: "suspects"}},
	} {
		apply(0, r)
	}
	apply(3*time.Millisecond, request{verb: verbDelete, name: "gone"})
	apply(2*longestGap, request{verb: verbCommit, batch: Batch{Publish: []Message{{Topic: "t.a", TTL: time.Minute}}}})
	return s, commands, responses
}

// thirdSample continues secondSample under thirdRules. One message returns after a leap, and one stays hidden.
func thirdSample() (s *Store, commands, responses [][]byte) {
	s, commands, responses = secondSample()
	apply := func(at time.Duration, r request) {
		commands = append(commands, r.encode())
		responses = append(responses, s.Apply(coterie.Entry{Time: epoch.Add(at), Command: r.encode()}))
	}
	apply(0, request{verb: verbThirdRules})
	apply(0, request{verb: verbCommit, batch: Batch{Publish: []Message{{Topic: "v", TTL: 2 * longestGap}, {Topic: "v", TTL: 5 * longestGap}}}})
	apply(8*longestGap, request{verb: verbClockAhead, ahead: uint64(2 * longestGap)})
	return s, commands, responses
}

func secondQueries() [][]byte {
	return append(sampleQueries(), (&request{verb: verbList, name: "l"}).encode(), (&request{verb: verbPeek, peek: Peek{Queue: "q"}}).encode(),
		(&request{verb: verbSettle, limits: Config{MaxBytes: 1, MaxProducers: 1}}).encode())
}

func sampleQueries() [][]byte {
	queries := [][]byte{(&request{verb: verbRead, read: Read{Log: "l", Partition: 1}}).encode()}
	for _, name := range []string{"q", "q.dead", "l", "g"} {
		queries = append(queries, (&request{verb: verbInspect, name: name}).encode())
	}
	return queries
}

func TestGoldenFormats(t *testing.T) {
	requireGolden(t, "testdata/format1.golden", sample, sampleQueries())
	requireGolden(t, "testdata/format2.golden", secondSample, secondQueries())
	requireGolden(t, "testdata/format3.golden", thirdSample, secondQueries())
}

func requireGolden(t *testing.T, file string, sample func() (*Store, [][]byte, [][]byte), queries [][]byte) {
	s, commands, responses := sample()
	for _, query := range queries {
		commands, responses = append(commands, query), append(responses, must(s.Query(query)))
	}
	var got []byte
	for i := range commands {
		require.Equal(t, responseOK, responses[i][0], "%s", responses[i])
		got = fmt.Appendf(got, "request %x\nanswer %x\n", commands[i], responses[i])
	}
	got = fmt.Appendf(got, "filter %x\nsnapshot %x\n", must(Not(Eq("a", "b")).MarshalBinary()), snapshotOf(s))
	if *update {
		require.NoError(t, os.WriteFile(file, got, 0o644))
	}
	want := bytes.Fields(must(os.ReadFile(file)))
	require.Equal(t, want, bytes.Fields(got))
	restored := must(New(Config{}))
	require.NoError(t, restored.Restore(hex.NewDecoder(bytes.NewReader(want[len(want)-1]))))
	require.Equal(t, snapshotOf(s), snapshotOf(restored))
}

func TestNewerFormatsAreRejected(t *testing.T) {
	s, newer := must(New(Config{})), []byte("\x04mq")
	for _, err := range []error{s.CheckCommand(newer), s.Restore(bytes.NewReader(newer)), new(Filter).UnmarshalBinary(newer)} {
		require.ErrorAs(t, err, new(*coterie.FormatError))
	}
	require.PanicsWithError(t, s.CheckCommand(newer).Error(), func() { s.Apply(coterie.Entry{Command: newer}) })
}

func TestStoreCanBeReplicated(t *testing.T) {
	_, commands, _ := thirdSample()
	consensustest.Check(t, consensustest.Config{
		New: func() coterie.StateMachine { return must(New(Config{})) }, Commands: commands, Queries: secondQueries(),
	})
}

// exercise uses a store, and lets its deadlines pass.
func exercise(t *testing.T, s *Store, commands [][]byte) {
	for _, command := range commands {
		s.Apply(coterie.Entry{Time: epoch, Command: command})
	}
	s.Apply(coterie.Entry{Time: epoch.Add(3 * longestGap)})
	require.NoError(t, balanced(s))
}

func FuzzRequest(f *testing.F) {
	_, commands, responses := thirdSample()
	for _, seed := range slices.Concat(commands, responses, secondQueries(), [][]byte{[]byte("garbage")}) {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		s, _, _ := secondSample()
		before := snapshotOf(s)
		s.Query(data)
		readResponse(data, func(c *codec) { c.info(new(Info), new(uint64)) })
		if errors.As(s.CheckCommand(data), new(*coterie.FormatError)) || len(data) > MaxBatchBytes {
			return
		}
		if s.Apply(coterie.Entry{Time: epoch, Command: data})[0] != responseOK {
			require.Equal(t, before, snapshotOf(s))
		}
		require.NoError(t, s.Restore(bytes.NewReader(snapshotOf(s))))
		exercise(t, s, commands)
	})
}

func restoreAnything(t *testing.T, data []byte) {
	s, commands, _ := thirdSample()
	if before := snapshotOf(s); s.Restore(bytes.NewReader(data)) != nil {
		require.Equal(t, before, snapshotOf(s))
	} else {
		exercise(t, s, commands)
	}
}

func FuzzSnapshot(f *testing.F) {
	s, _, _ := sample()
	f.Add(snapshotOf(s))
	s, _, _ = secondSample()
	f.Add(snapshotOf(s))
	s, _, _ = thirdSample()
	f.Add(snapshotOf(s))
	f.Fuzz(restoreAnything)
}

func TestDamagedSnapshotsNeverPanic(t *testing.T) {
	s, _, _ := secondSample()
	data := snapshotOf(s)
	for i := range data {
		require.Error(t, s.Restore(bytes.NewReader(data[:i])))
	}
	for i := 0; i < len(data); i += max(len(data)/testsize.N(20, len(data)), 1) {
		for _, bit := range []byte{1, 2} {
			data[i] ^= bit
			restoreAnything(t, data)
			data[i] ^= bit
		}
	}
}

func TestFilters(t *testing.T) {
	attributes := map[string]string{"city": "Oslo", "total": "9.5"}
	for want, filters := range map[bool][]Filter{
		true: {
			{}, Eq("city", "Oslo"), In("city", "Rome", "Oslo"), Prefix("city", "Os"), Less("total", 10), Not(Eq("missing", "")),
			Or(Or(), And()),
		},
		false: {
			Eq("missing", ""), Prefix("missing", ""), Less("missing", 1), Less("city", 1), Less("total", 9.5), In("city"),
			And(And(), Or()),
		},
	} {
		for _, f := range filters {
			var decoded Filter
			require.NoError(t, decoded.UnmarshalBinary(must(f.MarshalBinary())))
			require.Equal(t, want, decoded.Match(attributes), "%+v", f)
		}
	}
}

func TestBackoffDoublesUpToItsLimit(t *testing.T) {
	for failures, want := range map[int]time.Duration{1: time.Second, 3: 4 * time.Second, 13: time.Hour, 1000: time.Hour} {
		require.Equal(t, want, Queue{}.BackoffAfter(failures))
	}
}

func TestAMillionDroppedProducersBarFewNewNames(t *testing.T) {
	scale := testsize.N(1, 16) // the short form has a sixteenth of the names and of the words
	words, dropped, barred := make([]uint64, scale<<14), scale*62_500, 0
	for i := range dropped + 10_000 {
		word, bits := bloomBits(strconv.Itoa(i))
		if word.major /= uint64(16 / scale); i < dropped {
			words[word.major] |= bits
		} else if words[word.major]&bits == bits {
			barred++
		}
	}
	require.Less(t, barred, 100)
}

func TestSortedAgreesWithAMapAndFrozenCopiesStay(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	var s sorted[int]
	model := map[uint64]int{}
	for round := range 20 {
		frozen, want := s.freeze(), maps.Clone(model)
		for i := range 2000 {
			if key := random.Uint64N(2000); round%10 < 3 {
				putSorted(&s, rank{major: key}, i)
				model[key] = i
			} else {
				deleteSorted(&s, rank{major: key})
				delete(model, key)
			}
		}
		var keys []uint64
		for p := range frozen.from(rank{}) {
			require.True(t, want[p.major] == p.value && model[p.major] == s.get(p.rank))
			keys = append(keys, p.major)
		}
		require.Equal(t, slices.Sorted(maps.Keys(want)), keys)
		require.Equal(t, len(model), s.len)
	}
}

// The size of a chunk bounds the work of a change, also after a snapshot.
func TestSortedKeepsChunksSmallAndFreesThem(t *testing.T) {
	const size = 4 * chunkSize
	var s sorted[int]
	for key := range uint64(size) {
		putSorted(&s, rank{major: key}, 0)
	}
	for i := range uint64(size) {
		require.False(t, slices.ContainsFunc(s.chunks, func(c chunk[int]) bool { return len(c.pairs) > chunkSize }))
		deleteSorted(&s, rank{major: size - 1 - i})
	}
	require.Zero(t, cap(s.chunks))
}

func TestSnapshotIgnoresLaterCommands(t *testing.T) {
	s, commands, _ := secondSample()
	twin, _, _ := secondSample()
	write := must(s.Snapshot())
	exercise(t, s, commands)
	var got bytes.Buffer
	require.NoError(t, write(&got))
	require.Equal(t, snapshotOf(twin), got.Bytes())
}

func TestDeleteFreesTheQueue(t *testing.T) {
	s, _, _ := sample()
	deleted := weak.Make(must(lookup[*queue](s.state, "q")))
	for _, r := range []request{{verb: verbCommit, batch: Batch{Publish: []Message{{Topic: "t.a"}}}}, {verb: verbDelete, name: "q"}} {
		require.NoError(t, readResponse(s.Apply(coterie.Entry{Time: epoch, Command: r.encode()}), func(c *codec) { c.in.Rest() }))
	}
	runtime.GC()
	require.Nil(t, deleted.Value())
	require.NoError(t, balanced(s))
}
