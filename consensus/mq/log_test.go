package mq

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestReadBoundsItsResponse(t *testing.T) {
	d := newDirect(Config{})
	d.declare(Log{Name: "l", Topics: []string{"l"}})
	require.NoError(t, d.publish(sized("l", MaxBodyBytes), sized("l", 1)))
	require.Len(t, must(d.Read(t.Context(), Read{Log: "l"})), 1)
}

func TestRetentionKeepsUpWithAWideBatch(t *testing.T) {
	d := newDirect(Config{})
	for i := range 11 {
		d.declare(Log{Name: fmt.Sprint(i), Topics: []string{"l"}, MaxMessages: 1})
	}
	require.NoError(t, d.publish(slices.Repeat([]Message{{Topic: "l"}}, MaxBatch/10)...))
	require.Equal(t, 1, d.info("0").Depth)
	require.Less(t, cap(d.store.state.plan.copies)+cap(d.store.state.changed), 100, "the store keeps no buffer of that width")
}

// A store without deadlines gets no ticks, so a long pause is not a leap of the clock.
func TestIdleTimeCountsForANewMaxAge(t *testing.T) {
	d := newDirect(Config{})
	d.declare(Log{Name: "l", Topics: []string{"l"}})
	d.put("l")
	d.pass(3 * longestGap)
	d.declare(Log{Name: "l", MaxAge: 2 * longestGap})
	require.Zero(t, d.info("l").Depth)
}

func TestRepeatedDeclareAndSeekHideNoLaterLossFromAGroup(t *testing.T) {
	d, g := newDirect(Config{}), Group{Name: "g", Log: "l"}
	d.declare(Log{Name: "l", Topics: []string{"l"}, MaxMessages: 1}, g)
	d.put("l")
	d.declare(g)
	require.NoError(t, d.Seek(t.Context(), "g", 0, 0))
	d.put("l")
	require.Equal(t, []PartitionInfo{{Next: 1, Oldest: 2, End: 3}}, d.info("g").Partitions)
}

func TestOneEntryRebalancesABoundedNumberOfPartitions(t *testing.T) {
	d := newDirect(Config{})
	d.declare(Log{Name: "l", Partitions: MaxBatch / 10})
	for i := range 11 {
		d.declare(Group{Name: fmt.Sprint(i), Log: "l"})
		require.NoError(t, d.try(Batch{Heartbeat: Heartbeat{Group: fmt.Sprint(i), Member: "m"}}))
	}
	require.Equal(t, 2, d.pass(time.Minute))
}

func TestPositionsRiseAfterTooManyDeletedLogs(t *testing.T) {
	d, l := newDirect(Config{}), Log{Name: "l", Topics: []string{"l"}}
	for i := range uint64(maxRetired) { // stands for so many deleted logs of seven records
		putSorted(&d.store.state.retired, rank{major: i}, 7)
	}
	d.declare(l)
	require.NoError(t, d.Delete(t.Context(), "l"))
	d.declare(l)
	require.EqualValues(t, 1, d.info("l").Partitions[0].End, "a log without records does not count")
	d.put("l")
	require.NoError(t, d.Delete(t.Context(), "l"))
	d.declare(Log{Name: "new"})
	require.EqualValues(t, 8, d.info("new").Partitions[0].End)
}
