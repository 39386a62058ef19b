package txn_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/backoff"
	"github.com/coterie-go/coterie/internal/testkit"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/transport/host"
	"github.com/coterie-go/coterie/txn"
)

// database records the state of each transaction. A cancelled Prepare has its effect, and a cancelled Commit or Abort has none.
type database struct {
	prepareTime time.Duration
	failure     error // of Commit and Abort
	states      sync.Map
}

func (d *database) Prepare(ctx context.Context, id txn.ID) (txn.Vote, error) {
	d.states.Store(id, "prepared")
	return txn.Yes, backoff.Sleep(ctx, d.prepareTime)
}

func (d *database) Commit(ctx context.Context, id txn.ID) error { return d.end(ctx, id, "committed") }
func (d *database) Abort(ctx context.Context, id txn.ID) error  { return d.end(ctx, id, "aborted") }

func (d *database) end(ctx context.Context, id txn.ID, state string) error {
	if err := errors.Join(d.failure, backoff.Sleep(ctx, 5*time.Millisecond)); err != nil {
		return fmt.Errorf("%s: %w", id, err)
	}
	d.states.CompareAndSwap(id, "prepared", state)
	return nil
}

func (d *database) count(state string) (n int) {
	for _, s := range d.states.Range {
		if s == state {
			n++
		}
	}
	return n
}

// databasePair has the coordinator a, and the databases of a and b.
type databasePair struct {
	a, b                     database
	coordinator, participant closingNode
	link                     coterie.Transport // the participant's transport
	log                      testkit.Log
}

func withDatabases(t *testing.T, f func(*testing.T, *databasePair)) {
	t.Helper()
	for name, start := range closingProtocols {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				network := transport.NewNetwork(transport.NetworkConfig{})
				p := &databasePair{link: &queuedLink{Transport: network.Join("b")}}
				p.coordinator = start(t, network.Join("a"), new(host.MemoryJournal), &p.a, nil)
				p.participant = start(t, p.link, new(host.MemoryJournal), &p.b, p.log.Logger())
				f(t, p)
			})
		})
	}
}

func (p *databasePair) run() error {
	return p.coordinator.run(context.Background(), []coterie.NodeID{"a", "b"}, func(context.Context, txn.ID) error { return nil })
}

func TestCloseUnderLoadLeavesNothingPrepared(t *testing.T) {
	for _, prepareTime := range []time.Duration{3 * time.Millisecond, 300 * time.Millisecond, time.Hour} {
		withDatabases(t, func(t *testing.T, p *databasePair) {
			p.b.prepareTime = prepareTime
			var callers sync.WaitGroup
			for range 16 {
				time.Sleep(7 * time.Millisecond)
				callers.Go(func() {
					for p.run() == nil {
						continue
					}
				})
			}
			began := time.Now()
			require.NoError(t, errors.Join(p.participant.Close(), p.link.Close()))
			require.LessOrEqual(t, time.Since(began), time.Second)
			callers.Wait()
			time.Sleep(time.Second)
			require.Zero(t, p.a.count("prepared")+p.b.count("prepared"))
			require.Equal(t, p.a.count("committed"), p.b.count("committed"))
		})
	}
}

func TestClosingParticipantVotesNo(t *testing.T) {
	for _, prepareTime := range []time.Duration{101 * time.Millisecond, time.Hour} {
		withDatabases(t, func(t *testing.T, p *databasePair) {
			p.b.prepareTime = prepareTime
			time.AfterFunc(110*time.Millisecond, func() { p.participant.Close(); p.link.Close() })
			began := time.Now()
			require.ErrorContains(t, p.run(), "is closing")
			if prepareTime == time.Hour { // the first Prepare keeps Close waiting
				require.ErrorContains(t, p.run(), "is closing")
			}
			require.Less(t, time.Since(began), 200*time.Millisecond)
			time.Sleep(2 * time.Second)
		})
	}
}

func TestClosingParticipantKeepsItsYes(t *testing.T) {
	withDatabases(t, func(t *testing.T, p *databasePair) {
		p.a.prepareTime = 3 * time.Second
		time.AfterFunc(100*time.Millisecond, func() { p.participant.Close() })
		require.NoError(t, p.run())
		require.Equal(t, 1, p.b.count("prepared"))
	})
}

func TestFailingCommitsAreLoggedRarely(t *testing.T) {
	withDatabases(t, func(t *testing.T, p *databasePair) {
		p.b.failure = errors.New("tablespace is offline")
		for range 10 {
			require.NoError(t, p.run())
		}
		time.Sleep(15 * time.Minute)
		require.Equal(t, 3, strings.Count(p.log.String(), "tablespace is offline"), "at once, when it lasts, and after ten minutes")
		require.Contains(t, p.log.String(), "method=Commit")
	})
}
