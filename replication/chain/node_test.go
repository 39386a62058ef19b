package chain_test

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/raft"
	"github.com/coterie-go/coterie/replication/chain"
	"github.com/coterie-go/coterie/replication/wal"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/transport/host"
	"github.com/coterie-go/coterie/transport/tcp"
)

// counter is a state machine: each command adds its length to a sum, which is the result.
type counter struct{ sum uint64 }

func (c *counter) Apply(e coterie.Entry) []byte {
	c.sum += uint64(len(e.Command))
	return binary.AppendUvarint(nil, c.sum)
}
func (c *counter) Query([]byte) ([]byte, error) { return binary.AppendUvarint(nil, c.sum), nil }
func (c *counter) Snapshot() (func(io.Writer) error, error) {
	b := binary.AppendUvarint(nil, c.sum)
	return func(w io.Writer) error { _, err := w.Write(b); return err }, nil
}

func (c *counter) Restore(r io.Reader) error {
	b, err := io.ReadAll(r)
	if err != nil {
		return err
	}
	c.sum, _ = binary.Uvarint(b)
	return nil
}

func sum(b []byte) uint64 {
	v, _ := binary.Uvarint(b)
	return v
}

// alone is a Replica of one node without a disk.
type alone struct {
	mu      sync.Mutex
	machine coterie.StateMachine
	index   uint64
}

func (r *alone) Propose(_ context.Context, command []byte) ([]byte, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.index++
	return r.machine.Apply(coterie.Entry{Index: r.index, Command: command}), nil
}

func (r *alone) Read(_ context.Context, query []byte) ([]byte, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.machine.Query(query)
}

func (r *alone) Status() coterie.Status { return coterie.Status{} }
func (r *alone) Close() error           { return nil }

// detector tells what the test says.
type detector struct {
	mu    sync.Mutex
	watch map[int]func(coterie.NodeID, coterie.Liveness)
	next  int
}

func (d *detector) Watch(f func(coterie.NodeID, coterie.Liveness)) (cancel func()) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.watch == nil {
		d.watch = map[int]func(coterie.NodeID, coterie.Liveness){}
	}
	i := d.next
	d.next++
	d.watch[i] = f
	return func() {
		d.mu.Lock()
		defer d.mu.Unlock()
		delete(d.watch, i)
	}
}

func (d *detector) tell(id coterie.NodeID, l coterie.Liveness) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, f := range d.watch {
		f(id, l)
	}
}

// cluster is a chain in memory, whose nodes can be restarted.
type cluster struct {
	t        *testing.T
	network  *transport.Network
	change   func(*chain.Config)
	nodes    map[coterie.NodeID]*chain.Node
	journals map[coterie.NodeID]*host.MemoryJournal
	files    map[coterie.NodeID]*host.MemorySnapshots
}

var view1 = chain.View{Epoch: 1, Chain: []coterie.NodeID{"a", "b", "c"}}

func newCluster(t *testing.T, change func(*chain.Config)) *cluster {
	t.Helper()
	c := &cluster{
		t: t, network: transport.NewNetwork(transport.NetworkConfig{}), change: change, nodes: map[coterie.NodeID]*chain.Node{},
		journals: map[coterie.NodeID]*host.MemoryJournal{}, files: map[coterie.NodeID]*host.MemorySnapshots{},
	}
	for _, id := range view1.Chain {
		c.start(id)
	}
	return c
}

func (c *cluster) start(id coterie.NodeID) {
	c.t.Helper()
	if c.journals[id] == nil {
		c.journals[id], c.files[id] = new(host.MemoryJournal), new(host.MemorySnapshots)
	}
	cfg := chain.Config{
		ID: id, StateMachine: &counter{}, Transport: c.network.Join(id), Journal: c.journals[id], Snapshots: c.files[id],
	}
	for _, member := range view1.Chain {
		if member == id {
			cfg.View = view1
		}
	}
	if c.change != nil {
		c.change(&cfg)
	}
	n, err := chain.Start(cfg)
	require.NoError(c.t, err)
	c.nodes[id] = n
	c.t.Cleanup(func() { _ = cfg.Transport.Close() })
}

func (c *cluster) stop(id coterie.NodeID) {
	c.t.Helper()
	require.NoError(c.t, c.nodes[id].Close())
	delete(c.nodes, id)
}

func (c *cluster) close() {
	for _, n := range c.nodes {
		require.NoError(c.t, n.Close())
		require.NoError(c.t, n.Close())
	}
}

// propose has so long; it returns the sum.
func (c *cluster) propose(id coterie.NodeID, n int) (uint64, error) {
	ctx, cancel := context.WithTimeout(c.t.Context(), 10*time.Second)
	defer cancel()
	result, err := c.nodes[id].Propose(ctx, make([]byte, n))
	return sum(result), err
}

func (c *cluster) read(id coterie.NodeID) (uint64, error) {
	ctx, cancel := context.WithTimeout(c.t.Context(), 10*time.Second)
	defer cancel()
	result, err := c.nodes[id].Read(ctx, nil)
	return sum(result), err
}

func TestEveryNodeProposesAndReads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, nil)
		defer c.close()
		for i := range 30 {
			v, err := c.propose(view1.Chain[i%3], 1)
			require.NoError(t, err)
			require.EqualValues(t, i+1, v)
			for _, id := range view1.Chain {
				v, err := c.read(id)
				require.NoError(t, err)
				require.EqualValues(t, i+1, v, id)
			}
		}
		s := c.nodes["b"].Status()
		require.Equal(t, coterie.Status{ID: "b", Leader: "a", Term: 1, Committed: s.Applied, Applied: s.Applied}, s)
	})
}

func TestConcurrentCallers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, nil)
		defer c.close()
		var wg sync.WaitGroup
		for i := range 60 {
			wg.Go(func() {
				id := view1.Chain[i%3]
				for range 10 {
					v, err := c.propose(id, 1)
					if err != nil {
						t.Error(err)
					}
					if r, err := c.read(id); err != nil || r < v {
						t.Errorf("read %d after %d, %v", r, v, err)
					}
				}
			})
		}
		wg.Wait()
		v, err := c.read("b")
		require.NoError(t, err)
		require.EqualValues(t, 600, v)
	})
}

func TestConfigNamesTheField(t *testing.T) {
	good := func() chain.Config {
		return chain.Config{
			ID: "a", View: view1, StateMachine: &counter{}, Transport: transport.NewNetwork(transport.NetworkConfig{}).Join("a"),
			Journal: new(host.MemoryJournal), Snapshots: new(host.MemorySnapshots),
		}
	}
	key := func([]byte) []byte { return nil }
	for want, change := range map[string]func(*chain.Config){
		"ID":                   func(c *chain.Config) { c.ID = "" },
		"View":                 func(c *chain.Config) { c.View = chain.View{Epoch: 1} },
		"twice":                func(c *chain.Config) { c.View = chain.View{Epoch: 1, Chain: []coterie.NodeID{"a", "a"}} },
		"StateMachine":         func(c *chain.Config) { c.StateMachine = nil },
		"Transport":            func(c *chain.Config) { c.Transport = nil },
		"another node":         func(c *chain.Config) { c.ID = "b" },
		"Journal":              func(c *chain.Config) { c.Journal = nil },
		"Snapshots":            func(c *chain.Config) { c.Snapshots = nil },
		"CommandKey":           func(c *chain.Config) { c.CommandKey = key },
		"Detector":             func(c *chain.Config) { c.Detector = &detector{} },
		"Join":                 func(c *chain.Config) { c.Join = true },
		"Lease":                func(c *chain.Config) { c.Lease = time.Millisecond },
		"Heartbeat":            func(c *chain.Config) { c.Heartbeat = time.Hour },
		"Poll":                 func(c *chain.Config) { c.Poll = -1 },
		"MaxCommandBytes":      func(c *chain.Config) { c.MaxCommandBytes = -1 },
		"not within 1 and 0":   func(c *chain.Config) { c.MaxPendingBytes, c.MaxCommandBytes = 96, 1 },
		"not within 1 and 904": func(c *chain.Config) { c.SnapshotBytes, c.MaxLogBytes, c.MaxCommandBytes = 1000, 2000, 905 },
		"MaxPendingBytes":      func(c *chain.Config) { c.MaxPendingBytes = -1 },
		"SnapshotBytes":        func(c *chain.Config) { c.SnapshotBytes = -1 },
		"MaxLogBytes":          func(c *chain.Config) { c.MaxLogBytes = 5 },
	} {
		cfg := good()
		change(&cfg)
		_, err := chain.Start(cfg)
		require.ErrorContains(t, err, want)
	}
}

// An update that cannot be finished has an unknown outcome; one that never began has none.
func TestCancelledWaits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, nil)
		defer c.close()
		_, err := c.propose("a", 1)
		require.NoError(t, err)
		c.network.Cut("a", "b")
		c.network.Cut("b", "c")
		for _, id := range view1.Chain {
			_, err = c.propose(id, 1)
			require.ErrorIs(t, err, coterie.ErrUnknownOutcome)
			require.ErrorIs(t, err, context.DeadlineExceeded)
			_, err = c.read(id) // no lease any more
			require.ErrorIs(t, err, context.DeadlineExceeded)
			require.NotErrorIs(t, err, coterie.ErrUnknownOutcome)
		}
		over, cancel := context.WithCancel(t.Context())
		cancel()
		_, err = c.nodes["a"].Propose(over, nil)
		require.Equal(t, context.Canceled, err)
		_, err = c.nodes["a"].Read(over, nil)
		require.Equal(t, context.Canceled, err)
		require.ErrorIs(t, c.nodes["a"].Configure(over, view1), context.Canceled)
		c.network.Heal("a", "b")
		c.network.Heal("b", "c")
		v, err := c.read("c")
		require.NoError(t, err)
		require.GreaterOrEqual(t, v, uint64(1))
		require.LessOrEqual(t, v, uint64(4)) // each at most once
	})
}

func TestCloseWithWorkInProgress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, nil)
		_, err := c.propose("a", 1)
		require.NoError(t, err)
		c.network.Cut("a", "b")
		time.Sleep(2 * time.Second)
		errs := make(chan error, 2)
		go func() { _, err := c.nodes["a"].Propose(t.Context(), []byte("x")); errs <- err }()
		synctest.Wait()
		go func() { _, err := c.nodes["a"].Read(t.Context(), nil); errs <- err }()
		synctest.Wait()
		require.Empty(t, errs)
		c.close()
		one, two := <-errs, <-errs
		require.ErrorIs(t, one, coterie.ErrClosed)
		require.ErrorIs(t, two, coterie.ErrClosed)
		require.NotEqual(t, errors.Is(one, coterie.ErrUnknownOutcome), errors.Is(two, coterie.ErrUnknownOutcome))
		_, err = c.nodes["a"].Propose(t.Context(), []byte("x"))
		require.Equal(t, coterie.ErrClosed, err)
		_, err = c.nodes["a"].Read(t.Context(), nil)
		require.Equal(t, coterie.ErrClosed, err)
		require.NoError(t, c.nodes["a"].Err())
	})
}

func TestRejectedProposals(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, func(cfg *chain.Config) {
			cfg.MaxCommandBytes, cfg.MaxPendingBytes = 1000, 5000
			if cfg.ID == "z" {
				cfg.View = chain.View{}
			}
		})
		defer c.close()
		_, err := c.propose("a", 1)
		require.NoError(t, err)
		_, err = c.propose("b", 1001)
		require.ErrorIs(t, err, chain.ErrTooLarge)
		c.start("z")
		_, err = c.propose("z", 1)
		require.ErrorIs(t, err, chain.ErrNotMember)
		_, err = c.read("z")
		require.ErrorIs(t, err, chain.ErrNotMember)
		c.network.Cut("b", "c")
		for _, id := range []coterie.NodeID{"a", "b"} {
			errs := make(chan error, 20)
			for range 20 {
				go func() { _, err := c.propose(id, 900); errs <- err }()
			}
			overloaded := 0
			for range 20 {
				if err := <-errs; errors.Is(err, coterie.ErrOverloaded) {
					overloaded++
				} else {
					require.ErrorIs(t, err, coterie.ErrUnknownOutcome)
				}
			}
			require.GreaterOrEqual(t, overloaded, 15, id)
			require.Less(t, overloaded, 20)
		}
	})
}

// A whole chain is stopped and comes back from journals and snapshots.
func TestRestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		small := func(cfg *chain.Config) { cfg.SnapshotBytes, cfg.MaxLogBytes = 2000, 1<<20 }
		c := newCluster(t, small)
		for i := range 100 {
			_, err := c.propose(view1.Chain[i%3], 1)
			require.NoError(t, err)
		}
		waitFor(t, func() bool {
			for _, f := range c.files {
				if len(chain.SnapshotsIn(t, f)) != 1 { // the old ones are removed
					return false
				}
			}
			return true
		})
		c.close()
		rewrite(t, c.files["a"], "orphan", nil)
		again := newClusterOf(c)
		for i, id := range view1.Chain {
			v, err := again.propose(id, 1)
			require.NoError(t, err)
			require.EqualValues(t, 101+i, v)
		}
		again.close()
		names, err := c.files["a"].Names()
		require.NoError(t, err)
		require.NotContains(t, names, "orphan")
	})
}

// rewrite makes a snapshot another one.
func rewrite(t *testing.T, files *host.MemorySnapshots, name string, content []byte) {
	t.Helper()
	w, err := files.Create(name)
	require.NoError(t, err)
	_, err = w.Write(content)
	require.NoError(t, err)
	require.NoError(t, w.Close())
}

// newClusterOf starts the nodes of a closed cluster again, on a new network.
func newClusterOf(old *cluster) *cluster {
	c := *old
	c.network, c.nodes = transport.NewNetwork(transport.NetworkConfig{}), map[coterie.NodeID]*chain.Node{}
	for _, id := range view1.Chain {
		c.start(id)
	}
	return &c
}

func TestCorruptSnapshotStopsTheNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, func(cfg *chain.Config) { cfg.SnapshotBytes, cfg.MaxLogBytes = 1000, 1<<20 })
		for range 50 {
			_, err := c.propose("a", 1)
			require.NoError(t, err)
		}
		waitFor(t, func() bool { return len(chain.SnapshotsIn(t, c.files["b"])) > 0 })
		time.Sleep(time.Second) // and a record names it
		c.close()
		for _, name := range chain.SnapshotsIn(t, c.files["b"]) {
			r, err := c.files["b"].Open(name)
			require.NoError(t, err)
			content, err := io.ReadAll(r)
			require.NoError(t, err)
			content[0]++
			rewrite(t, c.files["b"], name, content)
		}
		again := newClusterOf(c)
		b := again.nodes["b"]
		<-b.Done()
		require.ErrorIs(t, b.Err(), chain.ErrCorruptSnapshot)
		_, err := b.Read(t.Context(), nil)
		require.ErrorIs(t, err, coterie.ErrClosed)
		require.ErrorIs(t, b.Close(), chain.ErrCorruptSnapshot)
		delete(again.nodes, "b")
		again.close()
	})
}

// waitFor lets time pass until f holds.
func waitFor(t *testing.T, f func() bool) {
	t.Helper()
	for range 3000 {
		if f() {
			return
		}
		time.Sleep(10 * time.Millisecond)
	}
	t.Fatal("waited for too long")
}

// Each node fails in its turn; a detector tells, the master leaves it out, and the rest goes on. A new node joins, is
// given a snapshot, and is the tail.
func TestFailoverByMasterAndDetector(t *testing.T) {
	for _, gone := range view1.Chain {
		synctest.Test(t, func(t *testing.T) {
			master, err := chain.NewMaster(view1.Chain...)
			require.NoError(t, err)
			replica, eyes := &alone{machine: master}, &detector{}
			c := newCluster(t, func(cfg *chain.Config) {
				cfg.Master, cfg.Detector, cfg.SnapshotBytes, cfg.MaxLogBytes = replica, eyes, 2000, 1<<20
				cfg.Join = cfg.ID == "d"
			})
			defer c.close()
			for i := range 60 {
				_, err := c.propose(view1.Chain[i%3], 1)
				require.NoError(t, err)
			}
			c.stop(gone)
			other := view1.Chain[0]
			if gone == other {
				other = view1.Chain[1]
			}
			time.AfterFunc(time.Second, func() { eyes.tell(gone, coterie.Dead) })
			v, err := c.propose(other, 1)
			require.NoError(t, err)
			require.EqualValues(t, 61, v)
			c.start("d")
			waitFor(t, func() bool { return c.nodes["d"].View().Tail() == "d" })
			v, err = c.read("d")
			require.NoError(t, err)
			require.EqualValues(t, 61, v)
			v, err = c.propose("d", 1)
			require.NoError(t, err)
			require.EqualValues(t, 62, v)
			decision, err := chain.ReadDecision(t.Context(), replica)
			require.NoError(t, err)
			require.Len(t, decision.View.Chain, 3)
			require.NotContains(t, decision.View.Chain, gone)
		})
	}
}

// The master is a state machine that consensus/raft keeps, on the nodes of the chain.
func TestRaftIsTheMaster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		raftNetwork := transport.NewNetwork(transport.NetworkConfig{})
		masters := map[coterie.NodeID]*raft.Node{}
		for _, id := range view1.Chain {
			m, err := chain.NewMaster(view1.Chain...)
			require.NoError(t, err)
			n, err := raft.Start(raft.Config{
				ID: id, Voters: map[coterie.NodeID]string{"a": "", "b": "", "c": ""}, StateMachine: m, Transport: raftNetwork.Join(id),
				Journal: new(host.MemoryJournal), Snapshots: new(host.MemorySnapshots), Seed: 1 + uint64(id[0]),
			})
			require.NoError(t, err)
			masters[id] = n
		}
		_, err := masters["b"].WaitLeader(t.Context()) // the bootstrap needs all voters
		require.NoError(t, err)
		eyes := &detector{}
		c := newCluster(t, func(cfg *chain.Config) { cfg.Master, cfg.Detector = masters[cfg.ID], eyes })
		v, err := c.propose("a", 1)
		require.NoError(t, err)
		require.EqualValues(t, 1, v)
		c.stop("b")
		require.NoError(t, masters["b"].Close())
		eyes.tell("b", coterie.Dead)
		v, err = c.propose("a", 1)
		require.NoError(t, err)
		require.EqualValues(t, 2, v)
		require.Equal(t, []coterie.NodeID{"a", "c"}, c.nodes["a"].View().Chain)
		c.close()
		for _, m := range masters {
			require.NoError(t, m.Close())
		}
	})
}

// An operator decides: a node joins as a learner, and is promoted when it has caught up.
func TestOperator(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, nil)
		defer c.close()
		_, err := c.propose("a", 7)
		require.NoError(t, err)
		c.start("d")
		next := chain.View{Epoch: 2, Chain: view1.Chain, Learners: []coterie.NodeID{"d"}}
		require.NoError(t, c.nodes["a"].Configure(t.Context(), next))
		waitFor(t, func() bool { return c.nodes["c"].CaughtUp("d") })
		_, err = c.read("d")
		require.ErrorIs(t, err, chain.ErrNotMember)
		v, err := c.propose("d", 1) // a learner proposes
		require.NoError(t, err)
		require.EqualValues(t, 8, v)
		require.ErrorIs(t, c.nodes["d"].Configure(t.Context(), chain.View{Epoch: 3, Chain: []coterie.NodeID{"d"}}), chain.ErrView)
		next = chain.View{Epoch: 3, Chain: []coterie.NodeID{"b", "c", "d"}}
		require.NoError(t, c.nodes["b"].Configure(t.Context(), next))
		waitFor(t, func() bool { return c.nodes["d"].View().Equal(next) && c.nodes["a"].View().Equal(next) })
		v, err = c.read("d")
		require.NoError(t, err)
		require.EqualValues(t, 8, v)
		_, err = c.read("a")
		require.ErrorIs(t, err, chain.ErrNotMember)
	})
}

// The learner has missed the announcement of its view, and has no master to ask.
func TestLateLearnerAsksForTheView(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, nil)
		defer c.close()
		_, err := c.propose("a", 7)
		require.NoError(t, err)
		time.Sleep(5 * time.Second) // the chain gets its identity
		next := chain.View{Epoch: 2, Chain: view1.Chain, Learners: []coterie.NodeID{"d"}}
		require.NoError(t, c.nodes["a"].Configure(t.Context(), next))
		time.Sleep(time.Minute)
		c.start("d")
		waitFor(t, func() bool { return c.nodes["c"].CaughtUp("d") })
	})
}

// Over TCP and real files, and again.
func TestRealNetworkAndFiles(t *testing.T) {
	dir := t.TempDir()
	for round := range 2 {
		addresses := map[coterie.NodeID]string{}
		transports := map[coterie.NodeID]*tcp.Transport{}
		for _, id := range view1.Chain {
			tr, err := tcp.Start(tcp.Config{ID: id, Listen: "127.0.0.1:0", AcceptUnknown: true})
			require.NoError(t, err)
			defer tr.Close()
			transports[id], addresses[id] = tr, tr.Addr().String()
		}
		var nodes []*chain.Node
		var logs []*wal.Log
		for _, id := range view1.Chain {
			for peer, address := range addresses {
				if peer != id {
					require.NoError(t, transports[id].SetPeer(peer, address))
				}
			}
			log, err := wal.Open(wal.Config{Dir: filepath.Join(dir, string(id), "log"), Owner: id})
			require.NoError(t, err)
			logs = append(logs, log)
			directory, err := wal.OpenSnapshots(filepath.Join(dir, string(id), "snapshots"))
			require.NoError(t, err)
			n, err := chain.Start(chain.Config{
				ID: id, View: view1, StateMachine: &counter{}, Transport: transports[id], Journal: log, Snapshots: directory,
				SnapshotBytes: 2000, MaxLogBytes: 1 << 20, Lease: 300 * time.Millisecond,
			})
			require.NoError(t, err)
			nodes = append(nodes, n)
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		for i := range 50 {
			result, err := nodes[i%3].Propose(ctx, []byte("x"))
			require.NoError(t, err)
			require.EqualValues(t, 50*round+i+1, sum(result))
			result, err = nodes[(i+1)%3].Read(ctx, nil)
			require.NoError(t, err)
			require.EqualValues(t, 50*round+i+1, sum(result), fmt.Sprint(round, i))
		}
		cancel()
		for _, n := range nodes {
			require.NoError(t, n.Close())
		}
		for _, log := range logs {
			require.NoError(t, log.Close())
		}
		for _, tr := range transports {
			require.NoError(t, tr.Close())
		}
	}
}

// unreachable is a master whose reads fail.
type unreachable struct{ alone }

func (*unreachable) Read(context.Context, []byte) ([]byte, error) {
	return nil, errors.New("no route to the master")
}

func TestALastingFailureOfTheMasterIsLogged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log strings.Builder
		c := newCluster(t, func(cfg *chain.Config) {
			if cfg.Lease = 10 * time.Second; cfg.ID == "a" {
				cfg.Master, cfg.Log = new(unreachable), slog.New(slog.NewTextHandler(&log, nil))
			}
		})
		time.Sleep(3 * time.Minute)
		c.close()
		require.Equal(t, 1, strings.Count(log.String(), "no route to the master"), log.String())
	})
}
