package primarybackup_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/kv"
	"github.com/coterie-go/coterie/consensus/raft"
	"github.com/coterie-go/coterie/internal/replica"
	"github.com/coterie-go/coterie/replication/primarybackup"
	"github.com/coterie-go/coterie/replication/wal"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/transport/host"
)

// detector tells every watcher what the test says.
type detector struct {
	mu       sync.Mutex // guards what follows
	opinions map[coterie.NodeID]coterie.Liveness
	watchers map[int]func(coterie.NodeID, coterie.Liveness)
	next     int
}

func newDetector() *detector {
	return &detector{opinions: map[coterie.NodeID]coterie.Liveness{}, watchers: map[int]func(coterie.NodeID, coterie.Liveness){}}
}

func (d *detector) Watch(f func(coterie.NodeID, coterie.Liveness)) (cancel func()) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.next++
	number := d.next
	d.watchers[number] = f
	for id, l := range d.opinions {
		f(id, l)
	}
	return func() {
		d.mu.Lock()
		defer d.mu.Unlock()
		delete(d.watchers, number)
	}
}

func (d *detector) say(id coterie.NodeID, l coterie.Liveness) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.opinions[id] = l
	for _, f := range d.watchers {
		f(id, l)
	}
}

// cluster is a few nodes over a network in memory, with journals that outlive them.
type cluster struct {
	t         *testing.T
	network   *transport.Network
	cfg       primarybackup.Config
	nodes     map[coterie.NodeID]*primarybackup.Node
	links     map[coterie.NodeID]coterie.Transport
	journals  map[coterie.NodeID]coterie.Journal
	snapshots map[coterie.NodeID]*host.MemorySnapshots
}

func newCluster(t *testing.T, cfg primarybackup.Config, ids ...coterie.NodeID) *cluster {
	c := &cluster{
		t: t, network: transport.NewNetwork(transport.NetworkConfig{}), cfg: cfg, nodes: map[coterie.NodeID]*primarybackup.Node{},
		links: map[coterie.NodeID]coterie.Transport{}, journals: map[coterie.NodeID]coterie.Journal{},
		snapshots: map[coterie.NodeID]*host.MemorySnapshots{},
	}
	for _, id := range ids {
		c.journals[id], c.snapshots[id] = &host.MemoryJournal{}, &host.MemorySnapshots{}
		c.start(id)
	}
	return c
}

func (c *cluster) start(id coterie.NodeID) *primarybackup.Node {
	c.t.Helper()
	c.links[id] = c.network.Join(id)
	cfg := c.cfg
	cfg.ID, cfg.Transport, cfg.Journal, cfg.Snapshots, cfg.StateMachine = id, c.links[id], c.journals[id], c.snapshots[id], &ledger{}
	n, err := primarybackup.Start(cfg)
	require.NoError(c.t, err)
	c.nodes[id] = n
	return n
}

func (c *cluster) stop(id coterie.NodeID) {
	c.t.Helper()
	require.NoError(c.t, c.nodes[id].Close())
	require.NoError(c.t, c.links[id].Close())
	delete(c.nodes, id)
}

func (c *cluster) stopAll() {
	c.t.Helper()
	for _, id := range slices.Sorted(maps.Keys(c.nodes)) {
		c.stop(id)
	}
}

// local is a node's own state.
func (c *cluster) local(id coterie.NodeID) string {
	c.t.Helper()
	text, _, err := c.nodes[id].ReadLocal(within(time.Second), nil)
	require.NoError(c.t, err)
	return string(text)
}

func (c *cluster) isolate(id coterie.NodeID) {
	for other := range c.links {
		if other != id {
			c.network.Cut(id, other)
		}
	}
}

func (c *cluster) rejoin(id coterie.NodeID) {
	for other := range c.links {
		c.network.Heal(id, other)
	}
}

func within(d time.Duration) context.Context {
	ctx, cancel := context.WithTimeout(context.Background(), d)
	context.AfterFunc(ctx, cancel)
	return ctx
}

func pair(mode primarybackup.Mode) primarybackup.View {
	return primarybackup.View{Primary: "a", Backups: []coterie.NodeID{"b", "c"}, Mode: mode}
}

// A wait that is cancelled tells nothing: the write is not visible, and it may come or be lost. The database of
// patroni/patroni#1412 shows such a write at once, and tells nobody when a failover then loses it.
func TestCancelledSyncWriteIsUnknownInvisibleAndMayBeLost(t *testing.T) {
	for name, lost := range map[string]bool{"comes": false, "is lost": true} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newCluster(t, primarybackup.Config{Initial: pair(primarybackup.Sync)}, "a", "b", "c")
				defer c.stopAll()
				_, err := c.nodes["a"].Propose(within(time.Second), []byte("x"))
				require.NoError(t, err)
				c.isolate("a")
				_, err = c.nodes["a"].Propose(within(time.Second), []byte("y"))
				require.ErrorIs(t, err, coterie.ErrUnknownOutcome)
				require.ErrorIs(t, err, context.DeadlineExceeded)
				local, _, err := c.nodes["a"].ReadLocal(within(time.Second), nil)
				require.NoError(t, err)
				require.Equal(t, "x", string(local), "what is not acknowledged is not visible")
				_, err = c.nodes["a"].Read(within(time.Second), nil)
				require.ErrorIs(t, err, context.DeadlineExceeded, "nobody confirms that the primary still is")

				now := c.nodes["a"]
				if lost {
					now = c.nodes["b"]
					require.NoError(t, now.Install(within(time.Second), primarybackup.View{Epoch: 2, Primary: "b", Backups: []coterie.NodeID{"c"}, Learners: []coterie.NodeID{"a"}}))
				}
				c.rejoin("a")
				time.Sleep(time.Second)
				_, err = now.Propose(within(time.Second), []byte("z"))
				require.NoError(t, err)
				want := map[bool]string{false: "xyz", true: "xz"}[lost]
				got, err := now.Read(within(time.Second), nil)
				require.NoError(t, err)
				require.Equal(t, want, string(got))
				time.Sleep(time.Second)
				for id, n := range c.nodes { // the deposed primary too has gone back to the common point
					got, _, err := n.ReadLocal(within(time.Second), nil)
					require.NoError(t, err)
					require.Equal(t, want, string(got), id)
				}
			})
		})
	}
}

// A write that waits when its primary is deposed ends at once, unknown and fenced; later ones are told where to go.
func TestDeposedPrimaryIsFencedBeforeItAnswers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, primarybackup.Config{Initial: pair(primarybackup.Sync)}, "a", "b", "c")
		defer c.stopAll()
		_, err := c.nodes["a"].Propose(within(time.Second), []byte("x"))
		require.NoError(t, err)
		c.isolate("a")
		waiting := make(chan error, 1)
		go func() {
			_, err := c.nodes["a"].Propose(within(time.Hour), []byte("y"))
			waiting <- err
		}()
		time.Sleep(time.Second)
		require.NoError(t, c.nodes["b"].Install(within(time.Second), primarybackup.View{Epoch: 2, Primary: "b", Backups: []coterie.NodeID{"c"}}))
		_, err = c.nodes["b"].Propose(within(time.Second), []byte("z"))
		require.NoError(t, err)
		require.Empty(t, waiting)
		c.rejoin("a")
		err = <-waiting
		require.ErrorIs(t, err, primarybackup.ErrFenced)
		require.ErrorIs(t, err, coterie.ErrUnknownOutcome)
		var elsewhere *coterie.NotLeaderError
		_, err = c.nodes["a"].Propose(within(time.Second), []byte("y"))
		require.ErrorAs(t, err, &elsewhere)
		require.Equal(t, coterie.NodeID("b"), elsewhere.Leader)
		_, err = c.nodes["a"].Read(within(time.Second), nil)
		require.ErrorIs(t, err, coterie.ErrNotLeader)
	})
}

// An Async primary that is cut off acknowledges its window and no more, in records, in bytes and in time; what it so
// acknowledged is lost by a failover, and its state goes back.
func TestAsyncLosesNoMoreThanItsWindow(t *testing.T) {
	for name, x := range map[string]struct {
		window primarybackup.Window
		pause  time.Duration
		want   int
	}{
		"records": {primarybackup.Window{Records: 5}, time.Millisecond, 5},
		"bytes":   {primarybackup.Window{Bytes: 7}, time.Millisecond, 7},
		"age":     {primarybackup.Window{Age: 55 * time.Millisecond}, 10 * time.Millisecond, 6},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newCluster(t, primarybackup.Config{Initial: pair(primarybackup.Async), Window: x.window}, "a", "b", "c")
				defer c.stopAll()
				for range 20 { // not cut off, all are acknowledged
					_, err := c.nodes["a"].Propose(within(time.Second), []byte("x"))
					require.NoError(t, err)
				}
				time.Sleep(time.Second)
				c.isolate("a")
				acked := 0
				for {
					_, err := c.nodes["a"].Propose(within(time.Second), []byte("y"))
					if err != nil {
						require.ErrorIs(t, err, coterie.ErrUnknownOutcome)
						break
					}
					acked++
					time.Sleep(x.pause)
				}
				require.Equal(t, x.want, acked)
				require.Equal(t, acked, c.nodes["a"].Metrics().LagRecords)
				require.Equal(t, acked, c.nodes["a"].Metrics().LagBytes)
				require.NoError(t, c.nodes["b"].Install(within(time.Second), primarybackup.View{
					Epoch: 2, Primary: "b", Backups: []coterie.NodeID{"c"}, Learners: []coterie.NodeID{"a"}, Mode: primarybackup.Async,
				}))
				_, err := c.nodes["b"].Propose(within(time.Second), []byte("z"))
				require.NoError(t, err)
				c.rejoin("a")
				time.Sleep(5 * time.Second)
				got, _, err := c.nodes["a"].ReadLocal(within(time.Second), nil)
				require.NoError(t, err)
				require.Equal(t, "xxxxxxxxxxxxxxxxxxxxz", string(got), "the primary's snapshot took the place of what was lost")
			})
		})
	}
}

// With a master and a detector the group governs itself: a dead primary is replaced, a dead backup taken out, and both
// come back.
func TestFailoverByDetectorAndMaster(t *testing.T) {
	for _, mode := range []primarybackup.Mode{primarybackup.Sync, primarybackup.SemiSync, primarybackup.Async} {
		t.Run(mode.String(), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { governItself(t, mode) })
		})
	}
}

func governItself(t *testing.T, mode primarybackup.Mode) {
	masters := transport.NewNetwork(transport.NetworkConfig{})
	link := masters.Join("m")
	master, err := raft.Start(raft.Config{
		ID: "m", Voters: map[coterie.NodeID]string{"m": ""}, StateMachine: &primarybackup.Views{}, Transport: link,
		Journal: &host.MemoryJournal{}, Snapshots: &host.MemorySnapshots{},
	})
	require.NoError(t, err)
	defer link.Close()
	defer master.Close()
	d := newDetector()
	view := pair(mode)
	if mode == primarybackup.SemiSync {
		view.Acks = 1
	}
	c := newCluster(t, primarybackup.Config{Initial: view, Master: master, Detector: d, Group: "g"}, "a", "b", "c")
	defer c.stopAll()
	put := func(id coterie.NodeID, what string) {
		t.Helper()
		require.Eventually(t, func() bool {
			_, err := c.nodes[id].Propose(within(time.Second), []byte(what))
			require.NotErrorIs(t, err, coterie.ErrUnknownOutcome)
			return err == nil
		}, time.Minute, 100*time.Millisecond)
	}
	put("a", "1")
	time.Sleep(time.Second)
	c.stop("a")
	d.say("a", coterie.Dead)
	time.Sleep(5 * time.Second)
	primary := c.nodes["b"].View().Primary
	require.Contains(t, []coterie.NodeID{"b", "c"}, primary)
	put(primary, "2")

	c.start("a")
	d.say("a", coterie.Alive)
	time.Sleep(10 * time.Second)
	require.Contains(t, c.nodes[primary].View().Backups, coterie.NodeID("a"))
	require.Len(t, c.nodes[primary].View().Backups, 2)
	require.Equal(t, "12", c.local("a"))

	c.stop("a") // a backup now; writes wait until it is out, but in SemiSync and Async
	d.say("a", coterie.Dead)
	put(primary, "3")
	time.Sleep(5 * time.Second)
	require.Equal(t, []coterie.NodeID{"a"}, c.nodes[primary].View().Learners)
	v, err := primarybackup.ReadView(within(time.Second), master, "g")
	require.NoError(t, err)
	require.Equal(t, c.nodes[primary].View(), v)
	got, err := c.nodes[primary].Read(within(time.Second), nil)
	require.NoError(t, err)
	require.Equal(t, "123", string(got))
}

// A node that was away for long, and one that is new, get a snapshot in chunks and then the log.
func TestCatchUpFromSnapshot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		view := primarybackup.View{Primary: "a", Backups: []coterie.NodeID{"b"}}
		c := newCluster(t, primarybackup.Config{Initial: view, ChunkBytes: 100, RetainBytes: 50, SnapshotBytes: 500}, "a", "b")
		defer c.stopAll()
		for range 200 {
			_, err := c.nodes["a"].Propose(within(time.Second), []byte("0123456789"))
			require.NoError(t, err)
		}
		time.Sleep(time.Second)
		require.NotZero(t, c.nodes["a"].Metrics().Snapshots)
		c.journals["c"], c.snapshots["c"] = &host.MemoryJournal{}, &host.MemorySnapshots{}
		c.cfg.Initial = primarybackup.View{}
		c.start("c")
		require.NoError(t, c.nodes["a"].Install(within(time.Second), primarybackup.View{Epoch: 2, Primary: "a", Backups: []coterie.NodeID{"b"}, Learners: []coterie.NodeID{"c"}}))
		require.NoError(t, c.nodes["a"].Install(within(time.Minute), primarybackup.View{Epoch: 3, Primary: "a", Backups: []coterie.NodeID{"b", "c"}}))
		_, err := c.nodes["a"].Propose(within(time.Second), []byte("."))
		require.NoError(t, err)
		time.Sleep(time.Second)
		require.Equal(t, c.local("a"), c.local("c"))
		require.EqualValues(t, 1, c.nodes["c"].Metrics().Installs)
		require.ErrorIs(t, c.nodes["a"].Install(within(time.Second), primarybackup.View{Epoch: 2, Primary: "b"}), primarybackup.ErrOldView)

		c.stop("c") // and from its own snapshot and journal
		c.start("c")
		time.Sleep(time.Second)
		require.Equal(t, c.local("a"), c.local("c"))
	})
}

// A deposed primary whose log begins after the end of the new one's goes back too, though nothing more is written.
func TestLongerLogGoesBackToThatOfAnIdlePrimary(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, primarybackup.Config{Initial: pair(primarybackup.Async), RetainBytes: 1}, "a", "b", "c")
		defer c.stopAll()
		_, err := c.nodes["a"].Propose(within(time.Second), []byte("x"))
		require.NoError(t, err)
		time.Sleep(time.Second)
		c.isolate("a")
		for range 20 {
			_, err := c.nodes["a"].Propose(within(time.Second), []byte("y"))
			require.NoError(t, err)
		}
		require.NoError(t, c.nodes["a"].Snapshot(within(time.Second)))
		require.NoError(t, c.nodes["b"].Install(within(time.Second), primarybackup.View{
			Epoch: 2, Primary: "b", Backups: []coterie.NodeID{"c"}, Learners: []coterie.NodeID{"a"}, Mode: primarybackup.Async,
		}))
		c.rejoin("a")
		time.Sleep(5 * time.Second)
		require.Equal(t, "x", c.local("a"))
	})
}

// The operator's failover in SemiSync: seal as many as the mode asks for, and take the one that has most.
func TestOperatorSealsAndPromotes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		view := pair(primarybackup.SemiSync)
		view.Acks = 1
		c := newCluster(t, primarybackup.Config{Initial: view}, "a", "b", "c")
		defer c.stopAll()
		c.isolate("c")
		_, err := c.nodes["a"].Propose(within(time.Second), []byte("x")) // on a and b alone
		require.NoError(t, err)
		c.stop("a")
		c.rejoin("c")
		var seals []primarybackup.Position
		for _, id := range []coterie.NodeID{"b", "c"} {
			p, err := c.nodes[id].Seal(within(time.Second), 2)
			require.NoError(t, err)
			require.Equal(t, id, p.Node)
			seals = append(seals, p)
		}
		require.Greater(t, seals[0].Index, seals[1].Index)
		_, err = c.nodes["b"].Seal(within(time.Second), 1)
		require.ErrorIs(t, err, primarybackup.ErrOldView)
		c.start("a")                // the old primary is back, and nobody obeys it
		time.Sleep(5 * time.Second) // it asks its backups for entries first
		_, err = c.nodes["a"].Propose(within(time.Second), []byte("y"))
		require.ErrorIs(t, err, coterie.ErrUnknownOutcome)
		next := primarybackup.View{Epoch: 2, Primary: "b", Backups: []coterie.NodeID{"a", "c"}, Mode: primarybackup.SemiSync, Acks: 1}
		require.NoError(t, c.nodes["b"].Install(within(time.Second), next))
		got, err := c.nodes["b"].Read(within(time.Second), nil)
		require.NoError(t, err)
		require.Equal(t, "x", string(got))
	})
}

// Waits end when the node does, and say what is known.
func TestCloseWithWorkInProgress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, primarybackup.Config{Initial: pair(primarybackup.Sync)}, "a") // no backup runs
		n := c.nodes["a"]
		errs := make(chan error, 2)
		go func() { _, err := n.Propose(context.Background(), []byte("x")); errs <- err }()
		go func() { _, err := n.Read(context.Background(), nil); errs <- err }()
		synctest.Wait()
		ctx, cancel := context.WithCancel(context.Background())
		cancel()
		_, err := n.Propose(ctx, nil)
		require.Equal(t, context.Canceled, err)
		_, err = n.Read(ctx, nil)
		require.Equal(t, context.Canceled, err)
		c.stop("a")
		unknown := 0
		for range 2 {
			err := <-errs
			require.ErrorIs(t, err, coterie.ErrClosed)
			if errors.Is(err, coterie.ErrUnknownOutcome) {
				unknown++
			}
		}
		require.Equal(t, 1, unknown, "of the write nobody knows, the read was not done")
		_, err = n.Propose(context.Background(), []byte("x"))
		require.ErrorIs(t, err, coterie.ErrClosed)
		_, _, err = n.ReadLocal(context.Background(), nil)
		require.ErrorIs(t, err, coterie.ErrClosed)
		require.ErrorIs(t, n.Snapshot(context.Background()), coterie.ErrClosed)
		require.NoError(t, n.Close())
		require.NoError(t, n.Err())
	})
}

// More than may wait is rejected, and nothing of it is done.
func TestBoundsOfWhatWaits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, primarybackup.Config{Initial: pair(primarybackup.Sync), MaxPending: 3, MaxPendingBytes: 10, MaxCommandBytes: 8}, "a")
		defer c.stopAll()
		n := c.nodes["a"]
		_, err := n.Propose(within(time.Second), []byte("123456789"))
		require.ErrorIs(t, err, primarybackup.ErrTooLarge)
		go func() { _, _ = n.Propose(within(time.Minute), []byte("12345678")) }()
		synctest.Wait()
		_, err = n.Propose(within(time.Second), []byte("123"))
		require.ErrorIs(t, err, coterie.ErrOverloaded)
		require.NotErrorIs(t, err, coterie.ErrUnknownOutcome)
		go func() { _, _ = n.Read(within(time.Minute), nil) }()
		go func() { _, _ = n.Read(within(time.Minute), nil) }()
		synctest.Wait()
		_, err = n.Read(within(time.Second), nil)
		require.ErrorIs(t, err, coterie.ErrOverloaded)
		time.Sleep(2 * time.Minute)
	})
}

// A primary that is cut off cannot answer reads. Those whose callers have given up burden nobody.
func TestReadsThatWereGivenUpAreForgotten(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, primarybackup.Config{Initial: pair(primarybackup.Sync), MaxPending: 3, MaxPendingBytes: 10}, "a", "b", "c")
		defer c.stopAll()
		n := c.nodes["a"]
		_, err := n.Propose(within(time.Second), []byte("x"))
		require.NoError(t, err)
		c.isolate("a")
		for range 20 {
			var reads errgroup.Group
			for range 3 {
				reads.Go(func() error {
					_, err := n.Read(within(10*time.Millisecond), []byte("abc"))
					return err
				})
			}
			require.ErrorIs(t, reads.Wait(), context.DeadlineExceeded)
		}
		response := make(chan error, 1)
		go func() { _, err := n.Read(within(time.Minute), nil); response <- err }()
		_, err = n.Read(within(time.Second), nil) // of the same batch, perhaps
		require.ErrorIs(t, err, context.DeadlineExceeded)
		c.rejoin("a")
		require.NoError(t, <-response)
		_, err = n.Propose(within(time.Second), []byte("y"))
		require.NoError(t, err)
	})
}

// kv.Store's leases expire on an idle log: the primary proposes an empty entry when a deadline has come.
func TestDeadlineOfTheStateMachine(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := &alarm{}
		network := transport.NewNetwork(transport.NetworkConfig{})
		link := network.Join("a")
		defer link.Close()
		n, err := primarybackup.Start(primarybackup.Config{
			ID: "a", Initial: primarybackup.View{Primary: "a"}, Transport: link, Journal: &host.MemoryJournal{}, Snapshots: &host.MemorySnapshots{},
			StateMachine: m,
		})
		require.NoError(t, err)
		defer n.Close()
		_, err = n.Propose(within(time.Second), []byte("in a while"))
		require.NoError(t, err)
		time.Sleep(time.Hour)
		got, err := n.Read(within(time.Second), nil)
		require.NoError(t, err)
		require.Equal(t, "rang after 1m0s", string(got))
	})
	var _ interface{ Deadline() time.Time } = (*kv.Store)(nil)
}

// alarm rings a minute after a command.
type alarm struct {
	ledger
	set, at time.Time
}

func (a *alarm) Apply(e coterie.Entry) []byte {
	switch {
	case len(e.Command) > 0:
		a.set, a.at = e.Time, e.Time.Add(time.Minute)
	case !a.at.IsZero() && !e.Time.Before(a.at):
		a.text = fmt.Append(a.text, "rang after ", e.Time.Sub(a.set))
		a.at = time.Time{}
	}
	return nil
}

func (a *alarm) Deadline() time.Time { return a.at }

// On real files: what was acknowledged is there after a restart of all, and a broken snapshot stops a start.
func TestRestartFromDisk(t *testing.T) {
	dir := t.TempDir()
	network := transport.NewNetwork(transport.NetworkConfig{})
	open := func() (*primarybackup.Node, func(), error) {
		log, err := wal.Open(wal.Config{Dir: dir + "/log", Owner: "a"})
		require.NoError(t, err)
		directory, err := wal.OpenSnapshots(dir + "/snapshots")
		require.NoError(t, err)
		link := network.Join("a")
		n, err := primarybackup.Start(primarybackup.Config{
			ID: "a", Initial: primarybackup.View{Primary: "a"}, Transport: link, Journal: log, Snapshots: directory, StateMachine: &ledger{}, SnapshotBytes: 40,
		})
		return n, func() {
			if n != nil {
				require.NoError(t, n.Close())
			}
			require.NoError(t, link.Close())
			require.NoError(t, log.Close())
		}, err
	}
	want := ""
	for range 3 {
		n, stop, err := open()
		require.NoError(t, err)
		for i := range 10 {
			want += fmt.Sprint("w", i)
			_, err := n.Propose(within(30*time.Second), fmt.Append(nil, "w", i))
			require.NoError(t, err)
		}
		require.NoError(t, n.Snapshot(within(30*time.Second)))
		_, err = n.Propose(within(30*time.Second), []byte("."))
		require.NoError(t, err)
		want += "."
		got, err := n.Read(within(30*time.Second), nil)
		require.NoError(t, err)
		require.Equal(t, want, string(got))
		stop()
	}
	directory, err := wal.OpenSnapshots(dir + "/snapshots")
	require.NoError(t, err)
	names, err := directory.Names()
	require.NoError(t, err)
	names = slices.DeleteFunc(names, replica.IsLabel)
	require.Len(t, names, 1, "those that no record names are removed")
	f, err := directory.Create(names[0])
	require.NoError(t, err)
	_, err = f.Write([]byte("something else"))
	require.NoError(t, err)
	require.NoError(t, f.Close())
	_, stop, err := open()
	require.ErrorIs(t, err, primarybackup.ErrCorruptSnapshot)
	stop()
}

func TestStartNamesTheFault(t *testing.T) {
	network := transport.NewNetwork(transport.NetworkConfig{})
	link := network.Join("a")
	defer link.Close()
	good := primarybackup.Config{ID: "a", Transport: link, Journal: &host.MemoryJournal{}, Snapshots: &host.MemorySnapshots{}, StateMachine: &ledger{}}
	for want, spoil := range map[string]func(*primarybackup.Config){
		"Config.ID":           func(c *primarybackup.Config) { c.ID = "" },
		"Config.Transport is": func(c *primarybackup.Config) { c.Transport = nil },
		`Config.ID is "b"`:    func(c *primarybackup.Config) { c.ID = "b" },
		"Config.Journal":      func(c *primarybackup.Config) { c.Journal = nil },
		"Config.Snapshots":    func(c *primarybackup.Config) { c.Snapshots = nil },
		"Config.StateMachine": func(c *primarybackup.Config) { c.StateMachine = nil },
	} {
		cfg := good
		spoil(&cfg)
		_, err := primarybackup.Start(cfg)
		require.ErrorContains(t, err, want)
	}
}

func TestRestartedPrimaryLogsOnceThatItWaitsForItsBackup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var logged bytes.Buffer
		opinions := newDetector()
		c := newCluster(t, primarybackup.Config{
			Initial:  primarybackup.View{Primary: "a", Backups: []coterie.NodeID{"b"}},
			Detector: opinions, Log: slog.New(slog.NewTextHandler(&logged, nil)),
		}, "a", "b")
		time.Sleep(time.Second)
		c.stopAll()
		opinions.say("b", coterie.Dead)
		a := c.start("a")
		time.Sleep(5 * time.Minute)
		_, err := a.Propose(within(time.Second), []byte("x"))
		c.stopAll()
		require.Equal(t, context.DeadlineExceeded, err, "the command has not left the node")
		require.Equal(t, 1, bytes.Count(logged.Bytes(), []byte("the primary waits for a dead backup")))
	})
}

func TestWaitingPrimaryServesSoonAfterItsBackupStarts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		opinions := newDetector()
		c := newCluster(t, primarybackup.Config{Initial: pair(primarybackup.Sync), Detector: opinions}, "a", "b", "c")
		defer c.stopAll()
		time.Sleep(time.Second)
		c.stopAll()
		opinions.say("b", coterie.Dead)
		opinions.say("c", coterie.Dead)
		a := c.start("a")
		time.Sleep(time.Minute)
		c.start("b")
		c.start("c")
		time.Sleep(50 * time.Millisecond) // one heartbeat
		_, err := a.Propose(within(60*time.Millisecond), []byte("x"))
		require.NoError(t, err)
	})
}
