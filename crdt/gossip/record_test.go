package gossip_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/crdt"
	"github.com/coterie-go/coterie/crdt/gossip"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
	"github.com/coterie-go/coterie/internal/testkit/workload/recordload"
	"github.com/coterie-go/coterie/transport/sim"
	"github.com/coterie-go/coterie/transport/sim/simtest"
)

type room struct {
	Visits crdt.CausalCounter
	Guests crdt.RWSet[string]
	Annex  crdt.Record[room]
}

func TestRecordsConvergeUnderFaults(t *testing.T) {
	testsize.OneGoroutine(t)
	type record = crdt.Record[room]
	rooms := mapOf(func(v *record, by id, e string) record {
		return v.Edit(func(r *room) {
			r.Guests.Add(by, e)
			r.Annex.Edit(func(r *room) { r.Visits.Add(by, 1) })
		})
	}, func(v *record, by id, e string) record {
		return v.Edit(func(r *room) { r.Guests.Remove(by, e) })
	}, func(v record, e string) bool { return v.Value().Guests.Contains(e) })
	simtest.Seeds(t, testsize.N(3, 300), func(t *testing.T, seed uint64) { play(t, seed, swarmTime(), rooms) })
}

// The restart loses the stored delta, so the nodes must find the difference by their digests.
func TestOnlyTheDifferenceOfRecordsTravels(t *testing.T) {
	type record = crdt.Record[recordload.Item]
	w, err := sim.New(sim.Config{Seed: 1})
	require.NoError(t, err)
	lists := map[id]*crdt.ORMap[string, record]{}
	for i, n := range ids[:2] {
		require.NoError(t, w.Add(n, sim.Node{New: func(incarnation uint64) (coterie.Core, sim.App) {
			lists[n] = new(crdt.ORMap[string, record])
			core, err := gossip.NewCore(gossip.Config{ID: n, Peers: []id{ids[1-i]}, State: gossip.State(lists[n]), Seed: incarnation<<8 + uint64(n[0])})
			require.NoError(t, err)
			return core, nil
		}}))
	}
	publish := func(delta crdt.ORMap[string, record]) {
		require.NoError(t, w.Do("a", func(now time.Time, core coterie.Core) {
			require.NoError(t, core.(*gossip.Core).Update(now, encode(t, delta)))
		}))
		require.NoError(t, w.Run(5*time.Second))
	}
	lists["a"].Merge(recordload.Records().Of(recordload.Rows(2000)))
	publish(*lists["a"])
	w.Crash("b")
	publish(lists["a"].Update("item-7", crdt.Edit(func(i *recordload.Item) { i.Note.Set("a", "news") })))
	publish(lists["a"].Remove("item-900"))
	w.Crash("a")
	before := w.Stats().Bytes
	w.Restart("a")
	w.Restart("b")
	require.NoError(t, w.RunUntil(func() bool { return lists["b"].Len() == 1999 }, time.Minute))
	require.Equal(t, encode(t, lists["a"]), encode(t, lists["b"]))
	require.Less(t, int(w.Stats().Bytes-before), len(encode(t, lists["a"]))/20)
}
