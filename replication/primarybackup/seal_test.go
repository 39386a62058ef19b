package primarybackup_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/testkit/fakes"
	"github.com/coterie-go/coterie/replication/primarybackup"
	"github.com/coterie-go/coterie/transport/host"
)

// Who gives up waiting for a seal takes no response from another who waits for the same.
func TestSealIsAnsweredToEveryoneWhoWaits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, primarybackup.Config{Initial: primarybackup.View{Primary: "a", Backups: []coterie.NodeID{"b"}}}, "a")
		defer c.stopAll()
		c.journals["b"], c.snapshots["b"] = &fakes.SlowJournal{Sync: time.Second}, &host.MemorySnapshots{}
		b := c.start("b")
		time.Sleep(10 * time.Second)
		patient := make(chan error)
		go func() {
			_, err := b.Seal(within(10*time.Second), 5)
			patient <- err
		}()
		_, err := b.Seal(within(100*time.Millisecond), 5)
		require.ErrorIs(t, err, context.DeadlineExceeded)
		require.NoError(t, <-patient)
	})
}
