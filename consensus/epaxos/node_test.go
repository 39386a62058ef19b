package epaxos

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/internal/testkit"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/transport/host"
)

func memoryConfigs(t *testing.T, n int) (configs []Config) {
	t.Helper()
	network := transport.NewNetwork(transport.NetworkConfig{Direct: true})
	for i := range n {
		link := network.Join(coterie.NodeID(rune('a' + i)))
		t.Cleanup(func() { link.Close() })
		configs = append(configs, Config{
			ID: link.LocalID(), Peers: peersOf(n), Transport: link, Journal: new(host.MemoryJournal), Snapshots: new(host.MemorySnapshots),
			SnapshotBytes: 4000,
		})
	}
	return configs
}

func startAll(t *testing.T, configs ...Config) (nodes []*Node) {
	t.Helper()
	for _, cfg := range configs {
		if cfg.StateMachine == nil {
			cfg.StateMachine = newRegisters()
		}
		n, err := Start(cfg)
		require.NoError(t, err)
		t.Cleanup(func() { n.Close() })
		nodes = append(nodes, n)
	}
	return nodes
}

// requireCounts writes one key from all nodes at once. The results must be the next numbers after before, each once.
func requireCounts(t *testing.T, nodes []*Node, before, each int) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	got, want := make([]string, each*len(nodes)), make([]string, each*len(nodes))
	var wg sync.WaitGroup
	for i, n := range nodes {
		session, err := n.NewSession(ctx)
		require.NoError(t, err)
		wg.Go(func() {
			for k := i * each; k < (i+1)*each; k++ {
				result, err := session.Propose(ctx, []byte("x"))
				assert.NoError(t, err)
				got[k], want[k] = string(result), fmt.Sprint(before+k+1)
			}
		})
	}
	wg.Wait()
	require.ElementsMatch(t, want, got)
}

func TestNodesRestartAndCatchUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		configs := memoryConfigs(t, 3)
		nodes := startAll(t, configs[:2]...)
		requireCounts(t, nodes, 0, 40)
		synctest.Wait()
		require.NoError(t, errors.Join(nodes[0].Close(), nodes[1].Close()))
		nodes = startAll(t, configs...)
		requireCounts(t, nodes, 80, 20)
		m, err := nodes[2].Metrics(t.Context())
		require.NoError(t, err)
		require.NotZero(t, m.Installs)
	})
}

func TestNodesOverTCPAndFiles(t *testing.T) {
	peers := peersOf(3)
	var configs []Config
	for id := range peers {
		peers[id] = testkit.Address(t)
		configs = append(configs, Config{ID: id, Peers: peers, Dir: t.TempDir(), SnapshotBytes: 2000})
	}
	requireCounts(t, startAll(t, configs...), 0, 4)
}

func TestSingleNodeRestartsFromItsDirectory(t *testing.T) {
	cfg := Config{ID: "a", Peers: peersOf(1), Dir: t.TempDir(), SnapshotBytes: 1000}
	for round := range 2 {
		nodes := startAll(t, cfg)
		requireCounts(t, nodes, 5*round, 5)
		require.NoError(t, nodes[0].Close())
	}
}

type checkedRegisters struct{ *registers }

func (checkedRegisters) CheckCommand(command []byte) error {
	if len(command) == 0 {
		return errors.ErrUnsupported
	}
	return nil
}

func TestCallsWithoutAMajority(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg := memoryConfigs(t, 3)[0]
		cfg.MaxCommandBytes, cfg.MaxPendingBytes, cfg.StateMachine = 8, 300, checkedRegisters{newRegisters()}
		n := startAll(t, cfg)[0]
		propose := func(command string) error {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			_, err := n.Propose(ctx, []byte(command))
			return err
		}
		require.ErrorIs(t, propose("ninebytes"), coterie.ErrTooLarge)
		require.ErrorIs(t, propose(""), errors.ErrUnsupported)
		require.ErrorIs(t, propose("x"), coterie.ErrUnknownOutcome)
		waiting := make(chan error)
		go func() { waiting <- propose("x") }()
		synctest.Wait()
		require.ErrorIs(t, propose("x"), coterie.ErrOverloaded)

		session, err := n.NewSession(t.Context())
		require.NoError(t, errors.Join(err, session.Close(t.Context())))
		_, err = session.Propose(t.Context(), []byte("x"))
		require.ErrorIs(t, err, coterie.ErrClosed)

		require.NoError(t, n.Close())
		err = <-waiting
		require.ErrorIs(t, err, coterie.ErrClosed)
		require.ErrorIs(t, err, coterie.ErrUnknownOutcome)
		require.EqualError(t, propose("x"), "epaxos: coterie: closed")
	})
}

func TestOtherSettingsAreRejected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		configs := memoryConfigs(t, 2)
		configs[1].MaxCommandBytes = 100
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		_, err := startAll(t, configs...)[0].Read(ctx, []byte("x"))
		require.Equal(t, context.DeadlineExceeded, err)
	})
}

func TestDamagedDisksAreRejected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		configs := memoryConfigs(t, 3)
		nodes := startAll(t, configs...)
		synctest.Wait()
		requireCounts(t, nodes, 0, 20)
		synctest.Wait()
		require.NoError(t, nodes[0].Close())
		cfg := configs[0]
		cfg.StateMachine, cfg.Peers = newRegisters(), map[coterie.NodeID]string{"a": "", "b": "", "z": ""}
		_, err := Start(cfg)
		require.ErrorContains(t, err, "the members cannot change")

		cfg.Peers = peersOf(3)
		names, _ := cfg.Snapshots.Names()
		for _, name := range names {
			w, _ := cfg.Snapshots.Create(name)
			require.NoError(t, w.Close())
		}
		_, err = Start(cfg)
		require.ErrorIs(t, err, consensus.ErrCorruptSnapshot)

		cfg.Journal = new(host.MemoryJournal)
		_, err = Start(cfg)
		require.ErrorIs(t, err, consensus.ErrLogMissing)

		cfg.Snapshots = new(host.MemorySnapshots)
		wiped := startAll(t, cfg)[0]
		<-wiped.Done()
		require.ErrorIs(t, wiped.Close(), ErrDiskLost)
		requireCounts(t, nodes[1:], 60, 2)
	})
}

func TestFailedJournalStopsTheNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg := memoryConfigs(t, 1)[0]
		n := startAll(t, cfg)[0]
		require.NoError(t, n.host.Do(t.Context(), func(time.Time, *Core) { cfg.Journal.Close() }))
		_, err := n.Propose(t.Context(), []byte("x"))
		require.ErrorIs(t, err, coterie.ErrClosed)
		require.Error(t, n.Err())
	})
}

func TestConfigErrorsNameTheirFields(t *testing.T) {
	_, err := Start(Config{ID: "z", Peers: peersOf(16), Timeout: -1, MaxCommandBytes: 5 << 20, MaxPendingBytes: -1, SnapshotBytes: -1})
	for _, field := range []string{
		"ID", "Peers has 16", "Peers has no address", "Timeout", "MaxCommandBytes", "MaxPendingBytes", "SnapshotBytes", "StateMachine", "Dir",
	} {
		require.ErrorContains(t, err, "epaxos: Config."+field)
	}
}

// The commands exceed the limits for instances in flight, for unapplied commands, and for one Fetch.
func TestLargestCommandsReachALateNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		configs := memoryConfigs(t, 3)
		for i := range configs {
			configs[i].SnapshotBytes = 1 << 30
		}
		first, command := startAll(t, configs[:2]...)[0], bytes.Repeat([]byte("x"), 1<<20)
		var wg sync.WaitGroup
		for range 18 {
			wg.Go(func() {
				_, err := first.Propose(t.Context(), command)
				assert.NoError(t, err)
			})
		}
		wg.Wait()
		requireCounts(t, startAll(t, configs[2]), 18, 1)
	})
}

type kinded struct {
	*registers
	kind string
}

func (k kinded) MachineKind() string { return k.kind }

func TestDirectoryThatHoldsOnlyASnapshotGetsItsKind(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg := memoryConfigs(t, 1)[0]
		cfg.SnapshotBytes = 1
		nodes := startAll(t, cfg)
		requireCounts(t, nodes, 0, 1)
		synctest.Wait()
		require.NoError(t, nodes[0].Close())

		cfg.StateMachine = kinded{newRegisters(), "first"}
		require.NoError(t, startAll(t, cfg)[0].Close())
		cfg.StateMachine = kinded{newRegisters(), "second"}
		n, err := Start(cfg)
		if err == nil {
			defer n.Close()
		}
		require.ErrorContains(t, err, "wrong directory")
	})
}
