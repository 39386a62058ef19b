package fleet

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/transport/sim"
)

// hangNextJob makes the next job of the world take an hour.
func (w *world) hangNextJob() {
	quick := w.jobTime
	w.jobTime = func() time.Duration {
		w.jobTime = quick
		return time.Hour
	}
}

func TestTheCallsOfASlowKeyLeaveRoomForOtherKeys(t *testing.T) {
	for op, calls := range map[kind]int{kindGet: maxPending, kindSet: maxPendingBytes >> 20} {
		w := newWorld(t, sim.Config{}, CoreConfig{})
		slow, other, value := w.keyAt("a"), w.keyAt("a"), ""
		if w.watched = nil; op == kindSet {
			value = string(make([]byte, 1<<20))
		}
		w.hangNextJob()
		for range calls {
			w.start("b", op, slow, value, func(Result) { t.Error("the job hangs") })
		}
		w.run(lease / 20)
		r, _ := w.call("b", op, slow, value)
		require.ErrorIs(t, r.Err, coterie.ErrOverloaded)
		require.Less(t, w.write("b", kindSet, other, "1"), lease/20)
		w.expect(other, "1", "b", "c")
	}
}

func TestASlowWriteStopsNoOtherWritesAndKeepsFewReplies(t *testing.T) {
	w := newWorld(t, sim.Config{}, CoreConfig{})
	slow, other := w.keyAt("a"), w.keyAt("a")
	w.watched = nil
	w.hangNextJob()
	w.start("b", kindSet, slow, "1", func(Result) { t.Error("the job hangs") })
	w.run(lease / 20)
	w.write("b", kindSet, other, "1")
	a, b := w.node("a"), w.node("b")
	repeated := message{kind: kindSet, id: b.lastID, key: other, value: []byte("1")}
	for range 5 {
		open := maxPending / 2
		for range open {
			w.start("b", kindDelete, other, "", func(Result) { open-- })
		}
		w.run(lease)
		require.Zero(t, open)
	}
	w.write("b", kindSet, other, "2")
	require.LessOrEqual(t, len(a.sessions[b.self].replies), maxPending+1)
	require.Less(t, len(b.calls.writeIDs), 10)
	w.Do("a", func(now time.Time, c coterie.Core) {
		require.NoError(t, c.Step(now, "b", repeated.append(header{b.fleet, b.epoch, b.self.incarnation}.encode())))
	})
	w.run(lease / 10)
	w.expect(other, "2", "c")
}
