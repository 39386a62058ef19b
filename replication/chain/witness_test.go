package chain_test

import (
	"log/slog"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/replication/chain"
	"github.com/coterie-go/coterie/transport/host"
)

// outage is a chain with a master, a detector and Join, whose nodes all stop.
type outage struct {
	*cluster
	master   *alone
	eyes     *detector
	machines map[coterie.NodeID]*counter
	links    map[coterie.NodeID]coterie.Transport
	total    uint64        // the sum of the acknowledged commands
	wait     time.Duration // Config.RestartWait of the nodes that start next

	mu  sync.Mutex
	log strings.Builder
}

// runOutage gives f a running chain with one update.
func runOutage(t *testing.T, name string, snapshotBytes int, f func(t *testing.T, o *outage)) {
	t.Helper()
	t.Run(name, func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			machine, err := chain.NewMaster(view1.Chain...)
			require.NoError(t, err)
			o := &outage{
				master: &alone{machine: machine}, eyes: &detector{}, wait: 30 * time.Second,
				machines: map[coterie.NodeID]*counter{}, links: map[coterie.NodeID]coterie.Transport{},
			}
			o.cluster = newCluster(t, func(cfg *chain.Config) {
				cfg.Master, cfg.Detector, cfg.Join = o.master, o.eyes, true
				cfg.RestartWait = o.wait
				cfg.SnapshotBytes, cfg.MaxLogBytes = snapshotBytes, 1<<30
				cfg.Log = slog.New(slog.NewTextHandler(o, nil))
				o.machines[cfg.ID], o.links[cfg.ID] = cfg.StateMachine.(*counter), cfg.Transport
			})
			defer o.close()
			time.Sleep(3 * time.Second)
			o.write("a", 1)
			f(t, o)
		})
	})
}

func (o *outage) Write(line []byte) (int, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.log.Write(line)
}

func (o *outage) logged() string {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.log.String()
}

func (o *outage) write(at coterie.NodeID, commands int) {
	o.t.Helper()
	for range commands {
		_, err := o.propose(at, 1)
		require.NoError(o.t, err)
		o.total++
	}
}

// copyDisk takes a volume snapshot, and returns the function that restores it.
func (o *outage) copyDisk(id coterie.NodeID) (restore func()) {
	synctest.Wait()
	journal, files := new(host.MemoryJournal), new(host.MemorySnapshots)
	require.NoError(o.t, o.journals[id].Replay(func(record []byte) error { return journal.Append(record) }))
	require.Empty(o.t, chain.SnapshotsIn(o.t, o.files[id]))
	return func() { o.journals[id], o.files[id] = journal, files }
}

func (o *outage) down(ids ...coterie.NodeID) {
	for _, id := range ids {
		o.stop(id)
		require.NoError(o.t, o.links[id].Close())
	}
}

// up starts nodes. A second later, the detector tells which nodes run.
func (o *outage) up(ids ...coterie.NodeID) {
	for _, id := range ids {
		o.start(id)
	}
	time.Sleep(time.Second)
	for _, id := range view1.Chain {
		if o.nodes[id] == nil {
			o.eyes.tell(id, coterie.Dead)
		} else {
			o.eyes.tell(id, coterie.Alive)
		}
	}
}

func (o *outage) view() chain.View {
	d, err := chain.ReadDecision(o.t.Context(), o.master)
	require.NoError(o.t, err)
	return d.View
}

// requireWhole requires that all nodes come into the chain, with every acknowledged update.
func (o *outage) requireWhole() {
	o.t.Helper()
	time.Sleep(15 * time.Second)
	for _, id := range view1.Chain {
		got, err := o.read(id)
		require.NoError(o.t, err, id)
		require.Equal(o.t, o.total, got, id)
	}
}

// lose stops all nodes after 20 updates, and gives one node an empty disk or a copy from before these updates.
func (o *outage) lose(id coterie.NodeID, disk string) {
	restore := o.copyDisk(id)
	if disk == "earlier run" {
		o.down(id)
		o.up(id)
	}
	o.write(id, 20)
	time.Sleep(time.Second)
	o.down(view1.Chain...)
	if restore(); disk == "empty" {
		delete(o.journals, id)
	}
}

func others(id coterie.NodeID) []coterie.NodeID {
	return map[coterie.NodeID][]coterie.NodeID{"a": {"b", "c"}, "b": {"a", "c"}, "c": {"a", "b"}}[id]
}

func eachLostDisk(t *testing.T, f func(t *testing.T, o *outage, lost coterie.NodeID)) {
	t.Helper()
	for _, id := range view1.Chain {
		for _, disk := range []string{"last run", "earlier run", "empty"} {
			runOutage(t, string(id)+"/"+disk, 0, func(t *testing.T, o *outage) {
				o.lose(id, disk)
				f(t, o, id)
			})
		}
	}
}

// The detector learns of the returning nodes a second late. Their handshakes alone must not end the wait.
func TestNodeThatStartsFirstWaitsForTheOthers(t *testing.T) {
	eachLostDisk(t, func(t *testing.T, o *outage, lost coterie.NodeID) {
		o.up(lost)
		time.Sleep(10 * time.Second)
		require.NotContains(t, o.logged(), `WARN msg="this node waits`)
		time.Sleep(15 * time.Second)
		o.up(others(lost)...)
		o.requireWhole()
		require.Contains(t, o.logged(), `WARN msg="this node waits for another node`)
	})
}

// This is the procedure of the package comment. It holds with the default Config, however late the other nodes start.
func TestIntactNodeThatStartsFirstLosesNothing(t *testing.T) {
	eachLostDisk(t, func(t *testing.T, o *outage, lost coterie.NodeID) {
		intact := others(lost)
		o.wait = 0
		o.up(intact[1])
		time.Sleep(time.Second)
		require.Equal(t, intact[1:], o.view().Chain)
		require.Contains(t, o.logged(), "goes on alone")
		o.write(intact[1], 1)
		o.up(lost, intact[0])
		o.requireWhole()
	})
}

func TestNodeWithAWitnessOrWithWorkDoesNotWait(t *testing.T) {
	runOutage(t, "two nodes restart", 0, func(t *testing.T, o *outage) {
		o.down(view1.Chain...)
		o.start("b")
		synctest.Wait()
		o.eyes.tell("a", coterie.Dead)
		synctest.Wait()
		o.up("c")
		o.write("b", 1)
		require.NotContains(t, o.logged(), "waits for another node")
	})
	runOutage(t, "the others fail", 0, func(_ *testing.T, o *outage) {
		o.down("a", "b")
		o.up()
		o.write("c", 1)
	})
}

func TestLateNodeWarnsOfALostDiskThatItRecognises(t *testing.T) {
	for disk, warning := range map[string]string{"earlier run": "peer runs on an older copy", "empty": "peer refused"} {
		runOutage(t, disk, 0, func(t *testing.T, o *outage) {
			o.lose("a", disk)
			o.up("a")
			time.Sleep(35 * time.Second)
			o.up("b", "c")
			time.Sleep(15 * time.Second)
			require.Contains(t, o.logged(), warning)
			if disk == "empty" {
				require.Equal(t, "3:[a]", o.view().String())
			}
		})
	}
}

// The chain's new history is shorter than the returning node's snapshot, or longer.
func TestLateNodeThatProvesALossKeepsItsDisk(t *testing.T) {
	for name, later := range map[string]int{"shorter": 0, "longer": 40} {
		runOutage(t, name, 1500, func(t *testing.T, o *outage) {
			o.lose("a", "last run")
			configure := o.change
			o.change = func(cfg *chain.Config) { configure(cfg); cfg.SnapshotBytes = 0 }
			o.up("a")
			time.Sleep(35 * time.Second)
			o.write("a", later)
			for range 2 {
				o.eyes.tell("b", coterie.Alive)
				o.up("b")
				time.Sleep(5 * time.Second)
				require.ErrorContains(t, o.nodes["b"].Err(), "has lost acknowledged updates")
				require.Regexp(t, "ERROR.*has lost acknowledged updates", o.logged())
				require.Error(t, o.nodes["b"].Close())
				require.NoError(t, o.links["b"].Close())
				delete(o.nodes, "b")
				o.up()
				time.Sleep(5 * time.Second)
				require.Equal(t, []coterie.NodeID{"a"}, o.view().Chain)
				require.Greater(t, o.machines["b"].sum, uint64(5), "the snapshot has lost updates")
			}
			delete(o.journals, "b")
			delete(o.journals, "c")
			o.up("b", "c")
			o.total -= 20
			o.requireWhole()
		})
	}
}

// The head holds updates that were never committed, and returns when the chain has gone far beyond them.
func TestDroppedUpdatesAreNoLoss(t *testing.T) {
	for name, later := range map[string]int{"soon": 0, "after snapshots": 60} {
		runOutage(t, name, 1500, func(t *testing.T, o *outage) {
			o.write("a", 20)
			o.down("b", "c")
			for range 3 {
				_, err := o.propose("a", 1)
				require.ErrorIs(t, err, coterie.ErrUnknownOutcome)
			}
			o.down("a")
			o.up("b", "c")
			o.write("b", 1+later)
			o.up("a")
			o.requireWhole()
		})
	}
}
