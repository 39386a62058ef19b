package mq

import (
	"bytes"
	"math"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/replication/backup"
)

func TestRestoredBackupReusesNoTokenAndNoPosition(t *testing.T) {
	onOneNode(t, func(lost *cluster) {
		lost.queue(Queue{Name: "q"})
		lost.NoError(lost.Declare(lost.ctx, Log{Name: "l", Topics: []string{"q"}}))
		lost.NoError(lost.Declare(lost.ctx, Group{Name: "g", Log: "l"}))
		lost.publish(Message{Topic: "q", Key: "saved"})
		var saved bytes.Buffer
		must(must(lost.node.Freeze(lost.ctx)).Write(lost.ctx, 0, &saved))
		lost.publish(Message{Topic: "q", Key: "lost"})
		earlier := lost.take("q")

		const gap = 1000
		c := newCluster(lost.t, "a")
		c.NoError(c.try(Batch{}))
		restore := func() error { return c.node.Restore(c.ctx, bytes.NewReader(saved.Bytes()), gap) }
		c.NoError(restore())
		c.ErrorIs(restore(), backup.ErrNotEmpty)
		d := c.take("q")
		c.Equal("saved", d.Key)
		c.Greater(d.Token, earlier.Token)
		c.restart()
		c.Equal(1, c.info("g").Depth, "the gap is no backlog")

		begun := time.Now()
		time.AfterFunc(time.Second, func() { Publish(c.ctx, c, Message{Topic: "q"}) })
		records := must(c.Read(c.ctx, Read{Log: "l", From: 3, Wait: time.Minute})) // this reader has seen the lost record
		c.Len(records, 1)
		c.EqualValues(2+gap, records[0].Position)
		c.Equal(time.Second, time.Since(begun), "a reader in the gap waits without polling")
	})
}

func TestRestoreKeepsTokensAtTheClock(t *testing.T) {
	onOneNode(t, func(lost *cluster) {
		lost.queue(Queue{Name: "q"})
		var saved bytes.Buffer
		must(must(lost.node.Freeze(lost.ctx)).Write(lost.ctx, 0, &saved))

		c := newCluster(lost.t, "a")
		c.NoError(c.try(Batch{}))
		c.NoError(c.node.Restore(c.ctx, &saved, uint64(time.Hour)))
		c.publish(Message{Topic: "q"})
		c.WithinDuration(time.Now(), time.Unix(0, int64(c.take("q").Token)), 2*time.Second)
	})
}

func TestHugeGapLeavesAReadableSnapshot(t *testing.T) {
	s, _, _ := sample()
	s.Restored(epoch, math.MaxUint64)
	require.NoError(t, s.Restore(bytes.NewReader(snapshotOf(s))))
}
