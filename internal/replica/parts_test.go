package replica

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestCatalogSparesTheOnlyCopyUntilAnotherIsInstalled(t *testing.T) {
	var removed []string
	c := catalog{remove: func(name string) { removed = append(removed, name) }}
	c.install("first", 7)
	c.supersede("first")
	require.Empty(t, removed)
	c.install("second", 9)
	require.Equal(t, []string{"first"}, removed)

	require.True(t, c.covers(9))
	c.markDamaged("second", true)
	require.False(t, c.covers(9))
	require.True(t, c.covers(8))
}

func TestTickerProposesOnlyEntriesThatAllMembersKnow(t *testing.T) {
	var k ticker
	require.Equal(t, duties{ticks: true}, k.duties(true, false))
	require.Equal(t, duties{ticks: true, limits: true}, k.duties(true, true))
	k.agree(Agreed{})
	require.Zero(t, k.duties(false, true))
	k.proposed(time.Unix(1, 0), nil)
	require.Zero(t, k.duties(true, true), "one proposal at a time")
	k.answered()
	require.Equal(t, duties{ticks: true, limits: true, rules: true}, k.duties(true, true))
}

func TestSnapshotFollowsLimitsThatCameLate(t *testing.T) {
	var l limitSource
	l.applied(false)
	require.False(t, l.needsSnapshot())
	l.captured()
	l.applied(true)
	require.True(t, l.needsSnapshot())
	l.captured()
	require.False(t, l.needsSnapshot())
}

func TestBatchesResumeBeforeAnInterruptedRestore(t *testing.T) {
	before := batches{database: 7}
	before.record(response{1, 11, []byte("one")})
	before.record(response{2, 22, []byte("two")})
	first := before.takeReceipt(2)
	before.beginRestore()
	newest, stored, err := readReceipts([][]byte{first, before.takeReceipt(9)})
	require.NoError(t, err)
	require.Empty(t, newest.responses)

	var b batches
	b.resume(newest, stored, 99)
	require.EqualValues(t, 7, b.database)
	require.EqualValues(t, 8, b.ended)
	result, _ := b.replay(1, 11)
	require.Equal(t, "one", string(result))
	_, ok := b.replay(2, 23)
	require.False(t, ok, "the entry of another log")
}

func TestTrialNeedsTheResultsOfTheFormerRun(t *testing.T) {
	var previous results
	previous.add(outcome{index: 1}, 1, time.Time{})
	for _, rejected := range []bool{false, true} {
		r := results{previous: &previousRun{hasVerdicts: true, marks: []mark{{1, previous.sum}}}}
		r.beginTrial("a change")
		r.add(outcome{index: 1, hash: 7, rejected: rejected}, 1, time.Time{})
		require.True(t, r.proving())
		require.Equal(t, rejected, r.reach(1) != nil)
		require.False(t, r.complete())
	}
}

func TestComparisonTakesOneDigestOfItsIndex(t *testing.T) {
	c := comparison{index: 8}
	require.False(t, c.awaits(5))
	require.True(t, c.awaits(8))
	c.setTheirs("a", []byte("digest"))
	require.False(t, c.awaits(8))
}

func TestInterruptedGapNamesTheRemedy(t *testing.T) {
	var m Machine
	m.batches.resume(receipt{index: 1, restoring: true}, nil, 7)
	require.ErrorContains(t, m.advance(1), gapRemedy)
}
