package leased

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/notice"
	"github.com/coterie-go/coterie/internal/testkit"
	"github.com/coterie-go/coterie/lock"
)

func TestLostLockCausesARareWarningByDefault(t *testing.T) {
	logged := testkit.DefaultLog(t)
	runCluster(t, 1, false, func(t *testing.T, c *cluster) {
		a, link := c.client(Config{})
		defer a.Close()
		loseLease := func() {
			link.cut.Store(true)
			time.Sleep(2 * a.cfg.TTL)
			link.cut.Store(false)
		}
		lockOnce(t, a, lock.Options{})
		loseLease()
		require.NotContains(t, logged.String(), "leased:", "the lease had no locks")
		for range 2 {
			mustAcquire(t, a, "x", lock.Options{})
			loseLease()
		}
		require.Regexp(t, `WARN.*its locks are lost.*locks=1.*the last renewal has failed`, logged.String())
		require.Equal(t, 1, strings.Count(logged.String(), "leased:"))
	})
}

// rejecting is a replica without sessions that rejects commands on demand.
type rejecting struct {
	coterie.Replica
	cause atomic.Pointer[error]
}

func (r *rejecting) Propose(ctx context.Context, command []byte) ([]byte, error) {
	if cause := r.cause.Load(); cause != nil {
		return nil, *cause
	}
	return r.Replica.Propose(ctx, command)
}

func TestFailuresInTheBackgroundAreLoggedByDefault(t *testing.T) {
	logged := testkit.DefaultLog(t)
	runCluster(t, 1, false, func(t *testing.T, c *cluster) {
		replica := &rejecting{Replica: &follower{c: c}}
		a, err := New(Config{Replica: replica})
		require.NoError(t, err)
		defer a.Close()
		time.Sleep(5 * time.Second) // the election
		l := mustAcquire(t, a, "x", lock.Options{})
		replica.cause.Store(new(fmt.Errorf("no space: %w", coterie.ErrNoQuorum)))
		require.Error(t, l.Release(t.Context()))

		ctx, cancel := context.WithTimeout(t.Context(), 2*notice.Grace)
		defer cancel()
		require.Error(t, a.Lead(ctx, "leader", nil, func(context.Context, uint64) error { return nil }))
		require.Regexp(t, `WARN.*a release has failed.*no space`, logged.String())
		require.Regexp(t, `WARN.*a campaign has failed.*no space`, logged.String())
	})
}
