package explore_test

import (
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"
	"unsafe"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/transport/sim/explore"
)

// box is a Core that keeps one value for the last message. No view shows the value.
type box struct {
	coterie.Outbox
	content any
}

func (*box) Replay([]byte) error                          { return nil }
func (*box) Tick(time.Time)                               {}
func (b *box) Ready() coterie.Ready                       { return b.Take() }
func (*box) Step(time.Time, coterie.NodeID, []byte) error { return nil }

// filled is a box that makes its value by a function of the test.
type filled struct {
	box
	fill func(i int) any
}

func (f *filled) Step(_ time.Time, _ coterie.NodeID, payload []byte) error {
	f.content = f.fill(int(payload[0]))
	return nil
}

// boxes is a model in which b gets the messages 0 and 1 in any order. It has 6 states if the two values of fill differ,
// and 5 states if they are equal.
func boxes(fill func(i int) any) explore.Model[bool] {
	return explore.Model[bool]{
		Nodes: toyIDs[:2], Ignore: []string{"filled.fill"},
		New: func(coterie.NodeID, uint64) coterie.Core { return &filled{fill: fill} },
		Calls: []explore.Call{{Node: "a", Do: func(_ time.Time, core coterie.Core) bool {
			core.(*filled).Send("b", []byte{0})
			core.(*filled).Send("b", []byte{1})
			return true
		}}},
		View:    func(coterie.Core, bool, []any) bool { return false },
		Finally: func([]bool) error { return nil },
	}
}

func TestStatesThatDifferAreToldApart(t *testing.T) {
	for name, fill := range map[string]func(i int) any{
		"atomic.Pointer":        func(i int) any { p := new(atomic.Pointer[int]); p.Store(&i); return p },
		"atomic.Value":          func(i int) any { v := new(atomic.Value); v.Store(i); return v },
		"pointer to an element": func(i int) any { list := make([]int, 2); return []any{list, &list[i]} },
		"part of a slice":       func(i int) any { list := make([]byte, 2); return []any{list, list[i : i+1]} },
		"shared map": func(i int) any {
			maps := []map[int]int{{}, {}}
			return append(maps, maps[i])
		},
		"pointer keys": func(i int) any {
			keys := []*int{new(0), new(0)}
			return []any{map[*int]int{keys[0]: 0, keys[1]: 1}, keys[i]}
		},
		"closed channel": func(i int) any {
			c := make(chan struct{})
			if i == 1 {
				close(c)
			}
			return (<-chan struct{})(c)
		},
		"nil slice":    func(i int) any { return [][]byte{nil, {}}[i] },
		"dynamic type": func(i int) any { return []any{int32(1), int64(1)}[i] },
		"inner Outbox": func(i int) any { out := new(coterie.Outbox); out.Emit(i); return out },
		"time zone":    func(i int) any { return newYear.In(time.FixedZone(strings.Repeat("z", i), i*3600)) },
		"func":         func(i int) any { return []func(string) string{strings.ToLower, strings.ToUpper}[i] },
	} {
		require.Equal(t, 6, explore.Run(t, boxes(fill)).States, name)
	}
}

func TestEqualStatesAreMerged(t *testing.T) {
	type link struct{ n int }
	for name, fill := range map[string]func(i int) any{
		"atomic.Pointer": func(int) any { p := new(atomic.Pointer[int]); p.Store(new(1)); return p },
		"pointer keys": func(int) any {
			set := map[*link]bool{}
			for n := range 20 {
				set[&link{n / 2}] = true
			}
			return set
		},
		"equal keys that another map tells apart": func(int) any {
			set, ranks := map[*link]bool{}, map[any]int{}
			for n := range 20 {
				key := new(link)
				set[key], ranks[key] = true, n
			}
			return []any{set, ranks}
		},
		"circles": func(int) any {
			m, list := map[int]any{}, []any{nil}
			m[0], list[0] = m, list
			return []any{m, list}
		},
		"used Outbox": func(i int) any {
			out := new(coterie.Outbox)
			for range 2 * i {
				out.Emit(i)
				out.Take()
			}
			return out
		},
		"sync.Pool": func(i int) any { p := new(sync.Pool); p.Put(&i); return p },
	} {
		require.Equal(t, 5, explore.Run(t, boxes(fill)).States, name)
	}
}

func TestMapWithoutOneOrderIsNoFault(t *testing.T) {
	result := explore.Run(t, boxes(func(int) any {
		next, nodes := map[*int]*int{}, make([]*int, 12)
		for i := range nodes {
			nodes[i] = new(0)
		}
		for i, node := range nodes {
			next[node] = nodes[(i+1)%len(nodes)]
		}
		return next
	}))
	require.Contains(t, []int{5, 6}, result.States)
}

func TestStateThatCannotBeComparedIsRejected(t *testing.T) {
	type secret struct{ hidden any }
	for what, fill := range map[string]func(i int) any{
		"an unsafe.Pointer":     func(i int) any { return secret{unsafe.Pointer(&i)} },
		"a sync.Map":            func(i int) any { m := new(sync.Map); m.Store(0, i); return secret{m} },
		"a channel with values": func(i int) any { c := make(chan int, 1); c <- i; return secret{c} },
	} {
		m := boxes(fill)
		result, err := explore.Check(m)
		require.ErrorContains(t, err, "the field secret.hidden holds "+what)
		require.False(t, result.Complete())
		require.ErrorContains(t, explore.Replay(m, "0. 1<0.1"), "secret.hidden")
		m.Ignore = append(m.Ignore, "secret.hidden")
		explore.Run(t, m)
	}
}

func TestResultNamesTheFieldsThatHoldFuncs(t *testing.T) {
	type hooks struct {
		unset func()
		list  []func() int
	}
	m := boxes(func(i int) any { return hooks{nil, []func() int{func() int { return i }}} })
	m.Ignore = nil
	require.Equal(t, "5 states, complete; funcs not compared: filled.fill, hooks.list", explore.Run(t, m).String())
	m.Ignore = []string{"filled.fill", "hooks.list"}
	require.Equal(t, "5 states, complete", explore.Run(t, m).String())
}

// sundial tells the absolute time when it is asked. None of its fields shows that time.
type sundial struct {
	box
	next  time.Time
	spare time.Duration
}

func (s *sundial) Tick(now time.Time)   { s.next = now.Add(time.Second) }
func (s *sundial) Ready() coterie.Ready { s.Wake(s.next); return s.Take() }

func TestStatesAtDifferentTimesAreDifferent(t *testing.T) {
	m := explore.Model[int]{
		Nodes: toyIDs[:1], Timers: 3,
		New:   func(coterie.NodeID, uint64) coterie.Core { return &sundial{spare: 1 << 62} },
		Calls: []explore.Call{{Node: "a", Do: func(now time.Time, core coterie.Core) bool { core.(*sundial).Emit(now.Second()); return true }}},
		View: func(_ coterie.Core, before int, events []any) int {
			if len(events) > 0 {
				return events[0].(int)
			}
			return before
		},
		Always:    func([]int) error { return nil },
		Sometimes: func(seconds []int) bool { return seconds[0] == 3 },
	}
	explore.Run(t, m)
	m.Times = []string{"sundial.spare"}
	_, err := explore.Check(m)
	require.ErrorContains(t, err, "the Core uses the absolute time")
}
