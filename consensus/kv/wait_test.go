package kv

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/raft"
	"github.com/coterie-go/coterie/internal/callopt"
	"github.com/coterie-go/coterie/internal/testkit"
	"github.com/coterie-go/coterie/internal/wire"
)

// scripted is a replica whose responses come from the test.
type scripted struct {
	plain
	answer func(q query) ([]byte, error)
}

func (s scripted) Read(_ context.Context, b []byte) ([]byte, error) {
	q, err := readQuery(b)
	if err != nil {
		return nil, err
	}
	return s.answer(q)
}

func TestReadOutlastsAnOutageWithinLeaderTimeout(t *testing.T) {
	for timeout, want := range map[time.Duration]error{0: nil, time.Minute: nil, time.Second: coterie.ErrNotLeader} {
		synctest.Test(t, func(t *testing.T) {
			l, began := newLog(t, Config{}), time.Now()
			c, err := NewClient(ClientConfig{LeaderTimeout: timeout, Replica: scripted{answer: func(q query) ([]byte, error) {
				if time.Since(began) < 5*time.Second {
					return nil, coterie.ErrNotLeader
				}
				return l.s.Query(q.encode())
			}}})
			require.NoError(t, err)
			_, err = c.Status(t.Context())
			require.ErrorIs(t, err, want, timeout)
		})
	}
}

// A linearizable read costs a round of the cluster. Await needs it only if the key may be missing because a replica lags.
func TestAwaitReadsLinearizablyOnlyInDoubt(t *testing.T) {
	reply := func(revision uint64, there, turn bool) []byte {
		return wire.AppendBool(wire.AppendBool(answer(revision), there), turn)
	}
	behind, gone, queued, first := reply(1, true, false), reply(5, false, false), reply(5, true, false), reply(5, true, true)
	for name, test := range map[string]struct {
		created      uint64
		replies      [][]byte
		linearizable []bool
		there        bool
	}{
		"in the queue":       {0, [][]byte{queued, first}, []bool{false, false}, true},
		"gone":               {5, [][]byte{gone}, []bool{false}, false},
		"perhaps gone":       {0, [][]byte{gone, gone}, []bool{false, true}, false},
		"the replica lags":   {5, [][]byte{behind, queued, first}, []bool{false, true, false}, true},
		"the store is young": {5, [][]byte{behind, behind}, []bool{false, true}, false},
	} {
		var asked []bool
		there, err := newClient(t, scripted{answer: func(q query) ([]byte, error) {
			asked = append(asked, q.wait == 0)
			require.LessOrEqual(t, len(asked), len(test.replies), name)
			return test.replies[len(asked)-1], nil
		}}).Await(t.Context(), Turn{Key: "k", Revision: test.created})
		require.NoError(t, err, name)
		require.Equal(t, test.there, there, name)
		require.Equal(t, test.linearizable, asked, name)
	}
}

func TestWatchEndsWhenTheReplicaRejectsItsQuery(t *testing.T) {
	asked := 0
	c := newClient(t, scripted{answer: func(query) ([]byte, error) {
		asked++
		return appendFault(0, ErrBadCommand), nil
	}})
	for _, err := range c.Watch(t.Context(), Span{}, 1) {
		require.ErrorIs(t, err, ErrBadCommand)
	}
	require.Equal(t, 1, asked)
}

func TestPollingWatchIsQuickAgainAfterAnEvent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newLog(t, Config{})
		time.AfterFunc(time.Minute, func() { l.put("k", "") })
		var last time.Time
		for e, err := range l.client().Watch(t.Context(), Span{}, 1) {
			require.NoError(t, err)
			require.True(t, last.IsZero() || time.Since(last) < maxPoll/10, time.Since(last))
			if last = time.Now(); e.Revision() == 5 {
				break
			}
			time.AfterFunc(time.Microsecond, func() { l.put("k", "") })
		}
	})
}

// The store remembers only the latest deletions. A waiting watch must move on before it needs the others.
func TestWaitingWatchOutlastsForgottenDeletions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newClient(t, Watchable(startNodes(t, "a")))
		write(t, c, "k", "1")
		seen := collect(c.Watch(t.Context(), Key("k"), 1))
		for range 2 * maxLate {
			ops := make([]Op, bulkKeys)
			for i := range ops {
				ops[i] = Put{Key: fmt.Sprint("x", i)}
			}
			status, err := c.Txn(t.Context(), Txn{Then: append(ops, Delete{Span: Prefix("x")})})
			require.NoError(t, err)
			require.NoError(t, c.Compact(t.Context(), status.Revision))
			synctest.Wait()
		}
		write(t, c, "k", "2")
		values, err := seen()
		require.NoError(t, err)
		require.Equal(t, "12", values)
	})
}

func TestQuestionEndsWithAQueryFromTheNewestRevision(t *testing.T) {
	l := newLog(t, Config{})
	asked := query{kind: queryFollow, wait: time.Second, span: Key("k"), from: position{revision: 1}, digest: digestOf(0)}
	question := l.s.Ask(asked.encode())
	_, done, _ := question.Look()
	require.False(t, done)
	asked.wait, asked.from.revision = 0, l.put("other", "")+1
	require.Equal(t, asked.encode(), question.Query())
}

func TestLostLeaseClosesWithoutTheStore(t *testing.T) {
	bubble(t, func(t *testing.T, node *raft.Node, _ *Store) {
		c := newClient(t, node)
		lease, err := c.KeepAlive(t.Context(), LeaseConfig{})
		require.NoError(t, err)
		require.NoError(t, c.Revoke(t.Context(), lease.ID()))
		<-lease.Lost()
		require.NoError(t, node.Close())
		require.ErrorIs(t, lease.Close(t.Context()), ErrNoLease)
	})
}

func TestWatchersDoNotQueueBeforeApply(t *testing.T) {
	s := newLog(t, Config{}).s
	watch := query{kind: queryFollow, from: position{revision: 1}, wait: time.Second}
	testkit.RequireCrowdWaitsApart(t, &s.mu, func() { s.Ask(watch.encode()).Look() })
	loan := &callopt.Loan{Store: s, Admit: func() error { return nil }}
	testkit.RequireCrowdWaitsApart(t, &s.mu, func() { _, _ = (&watcher{query: watch, loan: loan}).borrow() })
}
