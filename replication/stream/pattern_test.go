package stream

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/coterie-go/coterie/internal/cputime"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
)

func has(bit int) func(event) bool { return func(e event) bool { return int(e.Value.kind)&bit != 0 } }

var isA, isB, isC = Is(has(1)), Is(has(2)), Is(has(4))

// slowPattern lists all sequences that a pattern accepts. A number is a bit of item.kind, and a negative number is a Not.
type slowPattern struct {
	Pattern[event, string]
	words [][]int
}

func pairs(left, right [][]int, join func(a, b []int) [][]int) (all [][]int) {
	for _, a := range left {
		for _, b := range right {
			all = append(all, join(a, b)...)
		}
	}
	return all
}

func concat(a, b []int) [][]int { return [][]int{slices.Concat(a, b)} }

func shuffles(a, b []int) [][]int {
	if len(a) == 0 || len(b) == 0 {
		return concat(a, b)
	}
	return append(pairs([][]int{a[:1]}, shuffles(a[1:], b), concat), pairs([][]int{b[:1]}, shuffles(a, b[1:]), concat)...)
}

func drawStep(t *rapid.T, depth int, mayForbid bool) (Step[event], [][]int) {
	bit, kind := 1<<rapid.IntRange(0, 2).Draw(t, "bit"), rapid.IntRange(0, 4).Draw(t, "step")
	step, words := Is(has(bit)), [][]int{{bit}}
	if depth > 0 && kind < 4 {
		a, left := drawStep(t, depth-1, mayForbid && kind != 2)
		b, right := drawStep(t, depth-1, mayForbid && kind != 2)
		switch kind {
		case 0:
			step, words = Seq(a, b), pairs(left, right, concat)
		case 1:
			step, words = Any(a, b), append(left, right...)
		case 2:
			step, words = All(a, b), pairs(left, right, shuffles)
		case 3:
			step, words = Times(2, a), pairs(left, left, concat)
		}
	}
	if bit = rapid.SampledFrom([]int{0, 0, 1, 2, 4, 0}).Draw(t, "not"); bit > 0 && mayForbid {
		return Seq(step, Not(has(bit))), pairs(words, [][]int{{-bit}}, concat)
	}
	return step, words
}

func drawPattern(t *rapid.T) (p slowPattern) {
	p.Steps, p.words = drawStep(t, 2, true)
	p.Time, p.Key, p.Overlap = eventTime, eventKey, rapid.Bool().Draw(t, "overlap")
	p.Within, p.Wait = seconds(15-rapid.IntRange(0, 14).Draw(t, "within")), seconds(rapid.IntRange(0, 5).Draw(t, "wait"))
	return p
}

type candidate struct {
	end, last int   // the time of the report, and the index of its event; -1 after a final Not
	indexes   []int // into the sorted events
}

// candidates lists every choice of events that fits a word, in the order of precedence.
func (p slowPattern) candidates(events []event) (all []candidate) {
	var extend func(word, chosen []int)
	extend = func(word, chosen []int) {
		first, last, forbids := events[chosen[0]].Value, chosen[len(chosen)-1], 0
		deadline := first.at + int(p.Within.Seconds())
		if len(word) == 0 {
			all = append(all, candidate{events[last].Value.at, last, chosen})
			return
		}
		for ; len(word) > 0 && word[0] < 0; word = word[1:] {
			forbids |= -word[0]
		}
		for i := last + 1; i < len(events) && events[i].Value.at < deadline; i++ {
			if events[i].Value.key == first.key && len(word) > 0 && has(word[0])(events[i]) {
				extend(word[1:], append(slices.Clip(chosen), i))
			}
			if events[i].Value.key == first.key && has(forbids)(events[i]) {
				return
			}
		}
		if len(word) == 0 {
			all = append(all, candidate{deadline, -1, chosen})
		}
	}
	for i, e := range events {
		for _, word := range p.words {
			if has(word[0])(e) {
				extend(word[1:], []int{i})
			}
		}
	}
	slices.SortFunc(all, candidate.compare)
	return all
}

func (c candidate) compare(d candidate) int {
	return cmp.Or(c.end-d.end, c.last-d.last, c.indexes[0]-d.indexes[0])
}

func TestPatternsAgreeWithTheOracleForEveryOrderThatWaitAllows(t *testing.T) {
	testsize.Checks(t, 1000, 100_000)
	rapid.Check(t, func(t *rapid.T) {
		p := drawPattern(t)
		events := interleave(t, drawSources(t, p.Wait))
		o := must(p.Open())
		o.engine.(*matcher[event, string]).near = rapid.IntRange(0, 2).Draw(t, "near") // treats each key as a busy key
		matches := collect(o.Over(source(events)))
		slices.SortStableFunc(events, func(a, b event) int { return cmp.Or(a.Value.at-b.Value.at, a.Source-b.Source) })
		require.Equal(t, collect(p.Over(source(events))), matches)
		left := p.candidates(events)
		for _, m := range matches {
			var got []int
			for _, e := range m.Events {
				got = append(got, slices.Index(events, e))
			}
			require.True(t, slices.ContainsFunc(left, func(c candidate) bool { return c.compare(left[0]) == 0 && slices.Equal(c.indexes, got) }))
			require.Equal(t, Match[event, string]{eventTime(m.Events[0]), second(left[0].end), eventKey(m.Events[0]), m.Events}, m)
			left = slices.DeleteFunc(left, func(c candidate) bool {
				return c.indexes[0] == got[0] || !p.Overlap && slices.ContainsFunc(got, func(i int) bool { return slices.Contains(c.indexes, i) })
			})
		}
		require.Empty(t, left)
		require.Zero(t, o.Metrics().Keys)
	})
}

// letters makes an event in each second.
func letters(text string) (events []event) {
	for i, letter := range text {
		events = append(events, event{Value: item{at: i, id: i, kind: map[rune]byte{'a': 1, 'b': 2, 'c': 4}[letter]}})
	}
	return events
}

func pattern(within int, steps ...Step[event]) Pattern[event, string] {
	return Pattern[event, string]{Steps: Seq(steps...), Within: seconds(within), Time: eventTime, Key: eventKey}
}

// find returns the times of the matches so far.
func find(p Pattern[event, string], text string) (found string) {
	for _, m := range feed(must(p.Open()), letters(text)...) {
		for _, e := range m.Events {
			found += fmt.Sprint(e.Value.at)
		}
		found += ";"
	}
	return found
}

// siddhi-io/siddhi#1256.
func TestPartialMatchesEndWithWithin(t *testing.T) {
	p := pattern(3, isA, isB)
	require.Equal(t, "46;", find(p, "a..ba.b"))
	o := must(p.Open())
	for i := range 100 {
		feed(o, event{Value: item{at: i, key: fmt.Sprint(i), kind: 1}})
		require.Equal(t, min(i+1, 3), o.Metrics().Keys)
	}
}

// apache/flink#6234.
func TestFinalNotMatchesWhenTheWatermarkPasses(t *testing.T) {
	for text, want := range map[string]string{"a..": "", "a...": "0;", "a..b": "0;", "a.b...": "", "aa...": "0;1;"} {
		require.Equal(t, want, find(pattern(3, isA, Not(has(2))), text), text)
	}
}

func TestMatchesShareEventsOnlyWithOverlap(t *testing.T) {
	p := pattern(10, isA, isB, isC)
	require.Equal(t, "047;258;", find(p, "a.acbb.cc"))
	p.Overlap = true
	require.Equal(t, "047;247;", find(p, "a.acbb.cc"))
}

func TestPatternRejectsEventsBeyondItsLimits(t *testing.T) {
	p, events := pattern(10, isA, isB), letters("a.a.a")
	p.MaxKeys, p.MaxPartial = 1, 2
	require.Equal(t, &LimitError{"", "MaxPartial", 2}, firstError(p.Over(source(events))))
	events[4].Value.key = "other"
	require.EqualError(t, firstError(p.Over(source(events))), `stream: an event of the key "other" is rejected, because MaxKeys is 1`)
	o := must(p.Open())
	feed(o, at(5, 5, 4)...)
	require.Equal(t, OperatorMetrics{Read: 3, Taken: 2, Late: 1, Watermark: 5}, o.Metrics())
}

func TestWrongPatternNamesItsField(t *testing.T) {
	_, err := Pattern[event, string]{MaxKeys: -1, MaxPartial: -1}.Open()
	for _, field := range []string{"Steps", "Within", "Time", "Key", "MaxKeys", "MaxPartial"} {
		require.ErrorContains(t, err, "Pattern."+field)
	}
	var many []Step[event]
	for range 65 {
		many = append(many, Is(has(1)))
	}
	for fault, steps := range map[string][]Step[event]{
		"empty":           {Seq[event](), Any[event](), All[event](), Times(-1, isA)},
		"nil test":        {Is[event](nil)},
		"follows no step": {Seq(Not(has(1)), isB), Seq(isA, Any(isB, Not(has(4))))},
		"Not in an All":   {All(isA, Seq(isB, Not(has(4))))},
		"256 states":      {Times(math.MaxInt, isA), All(many[:60]...), Times(200, Times(200, Times(200, Times(200, isA))))},
		"64 tests":        {Seq(many...)},
	} {
		for _, step := range steps {
			_, err := pattern(1, step).Open()
			require.ErrorContains(t, err, fault)
		}
	}
}

func TestDeadAndExpiredMatchesTakeNoRoom(t *testing.T) {
	p := pattern(4, isA, Not(has(2)))
	p.MaxPartial = 2
	require.Equal(t, "6;8;", find(p, "abababa.a.a.a"))
}

func TestBusyKeyCostsAsMuchAsManyCalmKeys(t *testing.T) {
	testsize.Long(t)
	testsize.OneGoroutine(t)
	const rounds = 6000
	for round, p := range map[string]Pattern[event, string]{
		"aaaaab": pattern(1e6, Times(3, isA), isB),
		"aaabcc": pattern(1e6, isA, isB, isC),
		"aaaabc": pattern(1e6, All(isA, isB, isC)),
		"aaaab":  pattern(1e6, isA, Not(has(4)), isB),
		"aaab":   pattern(1e6, isA, isB, Not(has(4))),
	} {
		cost := func(keys int) time.Duration {
			events := letters(strings.Repeat(round, rounds))
			for i := range events {
				events[i].Value.key = fmt.Sprint(i / len(round) % keys)
			}
			before := cputime.Used()
			require.Len(t, collect(p.Over(source(events))), rounds, round)
			return cputime.Since(before)
		}
		require.Less(t, cost(1), 10*max(cost(rounds/2), 20*time.Millisecond), round)
	}
}

func TestBusyKeyDoesNotStopTheTask(t *testing.T) {
	testsize.Long(t)
	events := letters(strings.Repeat("a", 100_007) + "ab")
	for i := range 100_007 {
		events[i].Value.key = "busy"
	}
	j := newJob(newDisk(), logOf(events, ErrEnd))
	log := j.keepLog()
	j.Build = func(events *Flow[event]) {
		pattern(1e6, isA, isB).On(events, "pattern").Each(func(m Match[event, string]) { j.sink.Emit(fmt.Sprint(m.Start.Unix())) })
	}
	task := must(Start(j.Config))
	<-task.Done()
	require.NoError(t, task.Err())
	require.Equal(t, "[{1 100007}]", j.outputs())
	require.EqualValues(t, 7, task.Metrics().Operators["pattern"].Refused)
	require.Regexp(t, "WARN.*busy.*MaxPartial", log.String())
}
