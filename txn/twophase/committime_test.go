package twophase

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/txn"
	"github.com/coterie-go/coterie/txn/internal/txntest"
)

func TestCommitTimeSurvivesEveryCrash(t *testing.T) {
	timed := func(w *world) { w.proposals, w.commitTime = map[coterie.NodeID]uint64{"p2": 9, "p3": 7}, 9 }
	tried := 0
	eachCrash(settings[0].votes, false, timed, 1, func(c crash, w *world) bool {
		tried++
		require.NoError(t, w.check(), "%+v", c)
		return true
	})
	t.Logf("%d crashes tried", tried)
}

func TestCommitTimeFormats(t *testing.T) {
	vote := message{kind: kindVote, id: "a/1/2", vote: txn.Yes, time: 300}
	open := openTxn{"a/1/2", []coterie.NodeID{"b"}, 300}
	commit := record{kind: recordCommit, openTxn: open}
	all := record{kind: recordCheckpoint, node: "a", epoch: 1, committed: []openTxn{open}, prepared: []openTxn{open}, rejected: []txn.ID{}}
	txntest.Golden(t, "golden/format2.txt", vote.encode(), commit.encode(), all.encode())
	got, err := decodeRecord(all.encode())
	require.NoError(t, err)
	require.Equal(t, all, got)
}
