package clock

import (
	"encoding"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/testkit/habittest"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
)

// Each test runs a clock beside its definition, which is in oracle_test.go.

// recode sends a value through one of its encodings.
func recode(t *rapid.T, from encoding.BinaryMarshaler, to encoding.BinaryUnmarshaler) {
	encode, decode := from.MarshalBinary, to.UnmarshalBinary
	if rapid.Bool().Draw(t, "as JSON") {
		encode = func() ([]byte, error) { return json.Marshal(from) }
		decode = func(b []byte) error { return json.Unmarshal(b, to) }
	}
	b, err := encode()
	require.NoError(t, err)
	require.NoError(t, decode(b))
	habittest.Reuse(b)
}

func TestPropertyLamport(t *testing.T) {
	check(t, func(t *rapid.T) {
		l, model := new(Lamport), uint64(0)
		t.Repeat(map[string]func(*rapid.T){
			"Tick": func(t *rapid.T) {
				model++
				require.Equal(t, model, l.Tick())
			},
			"Witness": func(t *rapid.T) {
				sent := rapid.Uint64Range(0, 2*model).Draw(t, "sent") % (MaxTime / 2)
				model = max(model, sent) + 1
				got, err := l.Witness(sent)
				require.NoError(t, err)
				require.Equal(t, model, got)
			},
			"restart": func(t *rapid.T) {
				text, err := json.Marshal(l)
				require.NoError(t, err)
				l = new(Lamport)
				require.NoError(t, json.Unmarshal(text, l))
			},
			"": func(t *rapid.T) {
				require.Equal(t, model, l.Now())
				require.Equal(t, fmt.Sprint(model), l.String())
			},
		})
	})
}

func TestPropertyVector(t *testing.T) {
	node := rapid.SampledFrom([]coterie.NodeID{"a", "b", "m", "zz"})
	check(t, func(t *rapid.T) {
		var v, other Vector
		model, otherModel := counts{}, counts{}
		set := func(id coterie.NodeID, n uint64) {
			v.Set(id, n)
			model[id] = n
		}
		tick := func(id coterie.NodeID) {
			ticked := v.Ticked(id)
			model[id]++
			require.Equal(t, model[id], v.Tick(id))
			require.Equal(t, Equal, ticked.Compare(v))
		}
		t.Repeat(map[string]func(*rapid.T){
			"Tick": func(t *rapid.T) { tick(node.Draw(t, "node")) },
			"Set":  func(t *rapid.T) { set(node.Draw(t, "node"), rapid.Uint64Range(0, MaxTime/2).Draw(t, "n")) },
			"VectorOf": func(t *rapid.T) {
				otherModel = drawCounts(t, "other")
				other = VectorOf(otherModel)
			},
			"Clone": func(*rapid.T) { other, otherModel = v.Clone(), maps.Clone(model) },
			"swap": func(*rapid.T) {
				v, other = other, v
				model, otherModel = otherModel, model
			},
			"CopyFrom": func(*rapid.T) {
				v.CopyFrom(other)
				model = maps.Clone(otherModel)
			},
			"Merge": func(*rapid.T) {
				v.Merge(other)
				v.Merge(v)
				model = mergeCounts(model, otherModel)
			},
			"range": func(t *rapid.T) {
				maps.DeleteFunc(model, func(_ coterie.NodeID, n uint64) bool { return n == 0 })
				habittest.Range(t, habittest.Loop[coterie.NodeID]{
					Keys: slices.Sorted(maps.Keys(model)), All: habittest.Keys(v.All()),
					Remove: func(id coterie.NodeID) { set(id, 0) }, Update: tick,
				})
			},
			"encode": func(t *rapid.T) {
				decoded := other.Clone()
				recode(t, v, &decoded)
				v = decoded
			},
			"": func(t *rapid.T) {
				requireCounts(t, mergeCounts(model, otherModel), v.Merged(other))
				requireCounts(t, model, v)
				requireCounts(t, otherModel, other)
				order := compareCounts(model, otherModel)
				require.Equal(t, order, v.Compare(other))
				require.Equal(t, order.Inverse(), other.Compare(v))
				require.Equal(t, order == Equal || order == After, v.Covers(other))
			},
		})
	})
}

// dotSetMachine changes one set. The other set is the argument of the methods that take two.
type dotSetMachine struct {
	set, other        DotSet
	model, otherModel dotModel
}

func TestPropertyDotSet(t *testing.T) {
	check(t, func(t *rapid.T) {
		m := &dotSetMachine{otherModel: dotModel{}}
		m.set, m.model = drawDots(t, "start")
		t.Repeat(rapid.StateMachineActions(m))
	})
}

func (m *dotSetMachine) AddRun(t *rapid.T) {
	first, last := anyDot.Draw(t, "first"), rapid.Uint64Range(0, 14).Draw(t, "last")
	first.Seq-- // 0 is no event
	m.set.AddRun(first, last)
	for seq := max(first.Seq, 1); seq <= last; seq++ {
		m.model[Dot{first.Node, seq}] = true
	}
}

func (m *dotSetMachine) Next(t *rapid.T) {
	id := anyDot.Draw(t, "node").Node
	want := Dot{id, m.set.Max(id) + 1}
	require.Equal(t, want, m.set.Next(id))
	m.model[want] = true
}

func (m *dotSetMachine) Remove(t *rapid.T) { m.remove(t, anyDot.Draw(t, "dot")) }

func (m *dotSetMachine) remove(t *rapid.T, d Dot) {
	require.Equal(t, m.model[d], m.set.Remove(d))
	delete(m.model, d)
}

func (m *dotSetMachine) Other(t *rapid.T) { m.other, m.otherModel = drawDots(t, "other") }

func (m *dotSetMachine) Clone(*rapid.T) { m.other, m.otherModel = m.set.Clone(), maps.Clone(m.model) }

func (m *dotSetMachine) Swap(*rapid.T) {
	m.set, m.other = m.other, m.set
	m.model, m.otherModel = m.otherModel, m.model
}

func (m *dotSetMachine) Merge(*rapid.T) {
	m.set.Merge(m.other)
	m.set.Merge(m.set)
	maps.Copy(m.model, m.otherModel)
}

func (m *dotSetMachine) Subtract(*rapid.T) {
	m.set.Subtract(m.other)
	maps.DeleteFunc(m.model, func(d Dot, _ bool) bool { return m.otherModel[d] })
}

func (m *dotSetMachine) Range(t *rapid.T) {
	habittest.Range(t, habittest.Loop[Dot]{
		Keys: m.model.sorted(), All: m.set.All(),
		Remove: func(d Dot) { m.remove(t, d) },
		Update: func(d Dot) { require.False(t, m.set.Add(d)) },
	})
}

func (m *dotSetMachine) RangeOverRuns(t *rapid.T) {
	habittest.Range(t, habittest.Loop[Dot]{
		Keys: slices.DeleteFunc(m.model.sorted(), func(d Dot) bool { return m.model[Dot{d.Node, d.Seq - 1}] }),
		All:  habittest.Keys(m.set.Runs()),
		Remove: func(d Dot) {
			for ; m.model[d]; d.Seq++ {
				m.remove(t, d)
			}
		},
		Update: func(first Dot) { m.remove(t, Dot{first.Node, first.Seq + 1}) }, // splits the run
	})
}

func (m *dotSetMachine) Encode(t *rapid.T) {
	decoded := m.other.Clone()
	recode(t, m.set, &decoded)
	m.set = decoded
}

func (m *dotSetMachine) Check(t *rapid.T) {
	requireDots(t, m.model, m.set)
	require.Equal(t, m.otherModel.sorted(), slices.Collect(m.other.All()))
	require.Equal(t, ordering(!m.model.covers(m.otherModel), !m.otherModel.covers(m.model)), m.set.Compare(m.other))
	require.Equal(t, m.model.covers(m.otherModel), m.set.Covers(m.other))
}

// siblingMachine has three replicas of one key, and the contexts that clients have read from them.
type siblingMachine struct {
	sets     [4]DVVSet[[]byte] // the replicas, and a spare set that no action changes
	models   [4]*history
	contexts []Vector
}

var anyReplica = rapid.IntRange(0, 2)

func TestPropertyDVVSet(t *testing.T) {
	check(t, func(t *rapid.T) {
		m := &siblingMachine{models: [4]*history{newHistory(), newHistory(), newHistory(), newHistory()}, contexts: []Vector{{}}}
		t.Repeat(rapid.StateMachineActions(m))
	})
}

func (m *siblingMachine) Context(t *rapid.T) {
	m.contexts = append(m.contexts, m.sets[anyReplica.Draw(t, "replica")].Context())
}

func (m *siblingMachine) Clone(t *rapid.T) {
	const spare = 3
	i := anyReplica.Draw(t, "replica")
	m.sets[spare], m.models[spare] = m.sets[i].Clone(), newHistory()
	m.models[spare].merge(m.models[i])
	if rapid.Bool().Draw(t, "go on with the clone") {
		m.sets[i], m.sets[spare] = m.sets[spare], m.sets[i]
	}
}

func (m *siblingMachine) Write(t *rapid.T) {
	for range rapid.IntRange(1, 3).Draw(t, "writes") {
		m.write(t, anyReplica.Draw(t, "replica"), rapid.SampledFrom(m.contexts).Draw(t, "context"))
	}
}

func (m *siblingMachine) write(t *rapid.T, i int, context Vector) {
	model := m.models[i]
	value := fmt.Append(nil, i, len(model.known))
	d := m.sets[i].Write([]coterie.NodeID{"", "a", "b"}[i], context, value)
	model.discard(context)
	require.False(t, model.known[d])
	model.known[d], model.values[d] = true, slices.Clone(value)
	habittest.Reuse(value)
}

func (m *siblingMachine) Discard(t *rapid.T) {
	m.discard(anyReplica.Draw(t, "replica"), rapid.SampledFrom(m.contexts).Draw(t, "context"))
}

func (m *siblingMachine) discard(i int, context Vector) {
	m.sets[i].Discard(context)
	m.models[i].discard(context)
}

func (m *siblingMachine) Merge(t *rapid.T) {
	to, from := anyReplica.Draw(t, "to"), anyReplica.Draw(t, "from")
	m.sets[to].Merge(m.sets[from])
	m.models[to].merge(m.models[from])
}

// Range differs from habittest.Range, because an update gives a value a new dot.
func (m *siblingMachine) Range(t *rapid.T) {
	i := anyReplica.Draw(t, "replica")
	missed, visited := m.models[i].siblings(), dotModel{}
	limit := 2 * len(missed)
	action := rapid.SampledFrom([]string{"discard", "discard all", "write"}).Draw(t, "action")
	for d, value := range m.sets[i].All() {
		require.Equal(t, m.models[i].siblings()[d], value)
		require.False(t, visited[d])
		require.Less(t, len(visited), limit, "the loop chases its own writes")
		visited[d] = true
		delete(missed, d)
		switch action {
		case "discard":
			m.discard(i, VectorOf(counts{d.Node: d.Seq}))
		case "discard all":
			m.discard(i, m.sets[i].Context())
			clear(missed)
		case "write":
			m.write(t, i, VectorOf(counts{d.Node: d.Seq}))
		}
	}
	require.Empty(t, missed)
}

func (m *siblingMachine) Encode(t *rapid.T) {
	set := &m.sets[anyReplica.Draw(t, "replica")]
	text, err := json.Marshal(set.Clone())
	require.NoError(t, err)
	require.NoError(t, json.Unmarshal(text, set))
	b, err := set.AppendBinaryFunc(nil, func(b, value []byte) ([]byte, error) { return append(b, value...), nil })
	require.NoError(t, err)
	require.NoError(t, set.UnmarshalBinaryFunc(b, func(value []byte) ([]byte, error) { return value, nil }))
	habittest.Reuse(b)
}

func (m *siblingMachine) Check(t *rapid.T) {
	for i, set := range m.sets {
		model := m.models[i]
		want := model.siblings()
		require.Equal(t, want, maps.Collect(set.All()))
		require.ElementsMatch(t, slices.Collect(maps.Values(want)), set.Values())
		require.Equal(t, len(want), set.Len())
		require.Equal(t, model.known.sorted(), slices.Collect(DotSetOf(set.Context()).All()))
		for j, other := range m.models {
			require.Equal(t, ordering(!other.within(model), !model.within(other)), set.Compare(m.sets[j]))
		}
	}
}

// hybridMachine runs an HLC or a WideHLC through restarts, clock jumps and a failing disk. Times are nanoseconds.
type hybridMachine struct {
	start func(*rapid.T, HLCConfig) hybrid
	clock hybrid
	cfg   HLCConfig
	wall  *fakeWall
	disk  disk

	habits habittest.Callback // the habits of Persist

	last    WideTimestamp // the newest timestamp of all incarnations
	outside int64         // the greatest wall time and received time
	steps   int64
}

func TestPropertyHLC(t *testing.T) {
	for name, start := range map[string]func(*rapid.T, HLCConfig) hybrid{
		"packed": func(t *rapid.T, cfg HLCConfig) hybrid { return packedHybrid{mustHLC(t, cfg)} },
		"wide":   func(t *rapid.T, cfg HLCConfig) hybrid { return mustWide(t, cfg) },
	} {
		t.Run(name, func(t *testing.T) {
			check(t, func(t *rapid.T) {
				m := &hybridMachine{start: start, wall: newFakeWall(), outside: epoch.UnixNano()}
				window := rapid.SampledFrom([]time.Duration{DefaultWindow, time.Millisecond, time.Hour}).Draw(t, "window")
				m.cfg = HLCConfig{Now: m.wall.now, Window: window}
				m.cfg.Persist = func(upper Timestamp) error {
					require.GreaterOrEqual(t, upper.Time, m.disk.upper.Time, "the bound goes back")
					m.habits.Run()
					return m.disk.persist(upper)
				}
				m.Restart(t)
				t.Repeat(rapid.StateMachineActions(m))
			})
		})
	}
}

// call makes a call of the clock in which Persist may read the clock or panic. It reports whether the call has returned.
func (m *hybridMachine) call(t *rapid.T, f func()) bool {
	last, err := m.clock.String(), m.clock.Err()
	m.habits.Read = func() {
		require.Equal(t, last, m.clock.String())
		require.Equal(t, err, m.clock.Err())
	}
	if m.habits.Do(t, f) {
		m.habits.Read()
		return false
	}
	return true
}

func (m *hybridMachine) Now(t *rapid.T) {
	var ts WideTimestamp
	if m.call(t, func() { ts = m.clock.Now() }) {
		m.issued(t, ts)
	}
}

func (m *hybridMachine) Update(t *rapid.T) {
	ahead := rapid.SampledFrom([]time.Duration{-time.Hour, 0, 600 * time.Millisecond, 1900 * time.Millisecond, time.Hour}).Draw(t, "ahead")
	remote := WideTimestamp{Wall: m.wall.now().Add(ahead).UnixNano()}
	before := m.clock.String()
	var got WideTimestamp
	var err error
	if !m.call(t, func() { got, err = m.clock.Update(remote) }) {
		return
	}
	switch {
	case ahead > DefaultMaxOffset:
		require.ErrorIs(t, err, ErrOffset)
	case err != nil:
		require.ErrorIs(t, err, ErrNotPersisted)
		require.ErrorIs(t, err, m.disk.fail)
		require.ErrorIs(t, m.clock.Err(), m.disk.fail)
	default:
		require.True(t, remote.Before(got))
		m.outside = max(m.outside, remote.Wall)
		m.issued(t, got)
		return
	}
	require.Equal(t, before, m.clock.String(), "an error changes nothing")
}

func (m *hybridMachine) issued(t *rapid.T, ts WideTimestamp) {
	require.True(t, m.last.Before(ts), "%v is not after %v", ts, m.last)
	require.Greater(t, ts.Wall, int64(m.cfg.Floor.Time))
	require.LessOrEqual(t, ts.Wall, int64(m.disk.upper.Time))
	require.LessOrEqual(t, ts.Wall, max(m.outside, int64(m.cfg.Floor.Time))+m.steps, "each event adds at most a nanosecond")
	if m.disk.fail == nil {
		require.GreaterOrEqual(t, ts.Wall, int64(m.wall.packed()))
	}
	m.last = ts
}

func (m *hybridMachine) MoveWall(t *rapid.T) {
	unit := rapid.SampledFrom([]time.Duration{100 * time.Millisecond, 100 * time.Microsecond, 24 * time.Hour}).Draw(t, "unit")
	m.wall.move(unit * time.Duration(rapid.IntRange(-4, 10).Draw(t, "units")))
	m.outside = max(m.outside, m.wall.ns.Load())
}

func (m *hybridMachine) Disk(t *rapid.T) {
	m.disk.fail = rapid.SampledFrom([]error{nil, errors.New("disk full")}).Draw(t, "error")
}

func (m *hybridMachine) Restart(t *rapid.T) {
	m.disk.fail = nil
	m.cfg.Floor = m.disk.upper
	if floor := int64(m.cfg.Floor.Time); floor > int64(m.wall.packed())+int64(m.cfg.Window+DefaultMaxOffset) { // the wall clock went back
		m.outside = max(m.outside, floor)
	}
	m.clock = m.start(t, m.cfg)
}

func (m *hybridMachine) Check(t *rapid.T) {
	m.steps++
	require.LessOrEqual(t, int64(m.disk.upper.Time), m.outside+int64(m.cfg.Window)+m.steps*int64(step+1), "restarts add up")
}

func TestPropertyHLCMetricsCountAWallClockThatIsBehind(t *testing.T) {
	check(t, func(t *rapid.T) {
		wall := newFakeWall()
		h := mustWide(t, HLCConfig{Now: wall.now})
		last, want := h.Now(), HLCMetrics{}
		for _, halves := range rapid.SliceOf(rapid.IntRange(-3, 3)).Draw(t, "moves") {
			wall.move(time.Duration(halves) * time.Millisecond / 2)
			if behind := time.Duration(last.Wall - wall.ns.Load()); behind >= time.Millisecond {
				want.Behind++
				want.MaxBehind = max(want.MaxBehind, behind)
			}
			last = h.Now()
			require.Equal(t, want, h.Metrics())
		}
	})
}

// The wall clock is right, so the time of an id stays within one Window of it, through any restarts.
func TestPropertyIDs(t *testing.T) {
	testsize.Checks(t, 20, 2000)
	rapid.Check(t, func(t *rapid.T) {
		rapid.SyncTest(t, func(t *rapid.T) {
			time.Sleep(time.Until(epoch))
			var ids *IDs
			var last ID
			saved := new(disk)
			var hlc *HLC
			newIDs := func(t *rapid.T) {
				var err error
				ids, err = NewIDs(IDsConfig{Worker: 7, Clock: hlc})
				require.NoError(t, err)
			}
			restart := func(t *rapid.T) {
				time.Sleep(time.Duration(rapid.IntRange(5, 100).Draw(t, "down")) * time.Millisecond)
				hlc = mustHLC(t, HLCConfig{Persist: saved.persist, Floor: saved.upper})
				newIDs(t)
			}
			restart(t)
			t.Repeat(map[string]func(*rapid.T){
				"restart":   restart,
				"NewIDs":    newIDs, // the clock is still in the millisecond of the last id
				"days pass": func(*rapid.T) { time.Sleep(48 * time.Hour) },
				"Next": func(t *rapid.T) {
					for range rapid.SampledFrom([]int{1, idMaxCounter + 2}).Draw(t, "ids") {
						id, err := ids.Next()
						if err != nil || id <= last || id.Worker() != 7 {
							t.Fatalf("id %v after %v: %v", id, last, err)
						}
						last = id
					}
					require.WithinRange(t, last.Time(), time.Now().Add(-2*time.Millisecond), time.Now().Add(DefaultWindow+2*time.Millisecond))
				},
			})
		})
	})
}
