package live_test

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/transport/host"
	"github.com/coterie-go/coterie/transport/sim"
	"github.com/coterie-go/coterie/transport/sim/live"
)

var errSick = errors.New("sick")

// during returns a fault between two times in seconds.
func during(kind sim.FaultKind, nodes string, from, to int) sim.Fault {
	return sim.Fault{Kind: kind, Nodes: ids(nodes), At: time.Duration(from) * time.Second, Duration: time.Duration(to-from) * time.Second}
}

// supervised returns a Config that logs the calls of Crash and Restart.
func supervised(log *[]string) live.Config {
	start := time.Now()
	callback := func(name string) func(context.Context, coterie.NodeID) error {
		return func(ctx context.Context, node coterie.NodeID) error {
			*log = append(*log, fmt.Sprintf("%s %s %v", name, node, time.Since(start)))
			return ctx.Err()
		}
	}
	return live.Config{Crash: callback("crash"), Restart: callback("restart")}
}

func TestHealthyMustHoldBeforeTheFirstFault(t *testing.T) {
	for at := range 2 {
		synctest.Test(t, func(t *testing.T) {
			fault, start := during(sim.FaultPartition, "c", at, 5), time.Now()
			c := newCluster(t, live.Config{CheckInterval: time.Hour, Healthy: func() error {
				if time.Since(start) >= fault.At {
					return errSick
				}
				return nil
			}}, "c")
			report, err := c.Run(t.Context(), sim.Schedule{fault})
			require.ErrorIs(t, err, live.ErrUnhealthy)
			require.ErrorIs(t, err, errSick)
			require.Empty(t, report.Played)
		})
	}
}

// See chaos-mesh/chaos-mesh#4433 and #4392.
func TestNoFaultIsLeftAfterRun(t *testing.T) {
	for want, ending := range map[string]struct {
		healthy func(ctx context.Context, cancel func()) error
		after   string
	}{
		"<nil>":               {func(context.Context, func()) error { return nil }, "1m0s"},
		"sick":                {func(context.Context, func()) error { return errSick }, "1s"},
		"context canceled":    {func(_ context.Context, cancel func()) error { cancel(); return nil }, "1s"},
		"recovered":           {func(context.Context, func()) error { panic("bug") }, "1s"},
		"ended its goroutine": {func(context.Context, func()) error { runtime.Goexit(); return nil }, "1s"},
		"CallbackTimeout":     {func(ctx context.Context, _ func()) error { <-ctx.Done(); return nil }, "31s"},
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			var log []string
			cfg, start := supervised(&log), time.Now()
			cfg.MaxDown, cfg.Healthy = 2, func() error {
				if time.Since(start) < time.Second {
					return nil
				}
				return ending.healthy(ctx, cancel)
			}
			c := newCluster(t, cfg, "abc")
			journal := c.Journal(new(host.MemoryJournal))
			run := func() (err error) {
				defer func() {
					if recover() != nil {
						err = errors.New("recovered")
					}
				}()
				_, err = c.Run(ctx, sim.Schedule{
					during(sim.FaultPartition, "c", 0, 60), during(sim.FaultStall, "c", 0, 60), during(sim.FaultCrash, "b", 0, 60),
				})
				return err
			}
			require.Contains(t, fmt.Sprint(run()), want)
			require.Equal(t, []string{"crash b 0s", "restart b " + ending.after}, log)
			require.Empty(t, c.Active())
			require.Empty(t, c.probe())
			require.NoError(t, journal.Append([]byte("x")))
		})
	}
}

func TestOverlappingCrashesRestartOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log []string
		schedule := sim.Schedule{during(sim.FaultCrash, "c", 1, 3), during(sim.FaultCrash, "c", 2, 4), during(sim.FaultCrash, "b", 4, 4)}
		report, err := newCluster(t, supervised(&log), "").Run(t.Context(), schedule)
		require.NoError(t, err)
		require.Equal(t, schedule, report.Played)
		require.Equal(t, []string{"crash c 1s", "restart c 4s", "crash b 4s", "restart b 4s"}, log)
	})
}

func TestFailedRestartEndsTheRun(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log []string
		cfg := supervised(&log)
		cfg.Restart = func(context.Context, coterie.NodeID) error { return errSick }
		schedule := sim.Schedule{during(sim.FaultCrash, "c", 0, 1), during(sim.FaultCrash, "b", 1, 2)}
		report, err := newCluster(t, cfg, "").Run(t.Context(), schedule)
		require.EqualError(t, err, "live: Config.Restart of c: sick")
		require.Equal(t, ids("c"), report.Down)
		require.Equal(t, []string{"crash c 0s"}, log)
	})
}

func TestRunRejectsABadScheduleBeforeTheFirstFault(t *testing.T) {
	for want, bad := range map[string]sim.Fault{
		`unknown node ["x"]`:             during(sim.FaultPartition, "x", 5, 6),
		`(partition): it touches ["a"]`:  during(sim.FaultPartition, "a", 5, 6),
		`(cut): it touches ["a"]`:        during(sim.FaultCut, "", 5, 6),
		`["b" "c"], over Config.MaxDown`: during(sim.FaultCut, "b", 1, 3),
		"stays down after a full disk":   during(sim.FaultCut, "b", 5, 6),
		"(jump): only the simulator":     during(sim.FaultJump, "c", 5, 6),
		"(drift): only the simulator":    during(sim.FaultDrift, "c", 5, 6),
		"needs Config.Crash":             during(sim.FaultCrash, "c", 5, 6),
		"no wrapped Journal":             during(sim.FaultStall, "b", 5, 6),
		"Nodes is empty":                 during(sim.FaultStall, "", 5, 6),
		"Link is nil":                    during(sim.FaultLink, "c", 5, 6),
		"Duration -1s":                   during(sim.FaultCut, "c", 5, 4),
		"Disk.Crash":                     {Kind: sim.FaultDisk, Nodes: ids("c"), Disk: &sim.Disk{Crash: 1}},
	} {
		c := newCluster(t, live.Config{}, "abc")
		c.Journal(new(host.MemoryJournal))
		_, err := c.Run(t.Context(), sim.Schedule{during(sim.FaultFull, "c", 0, 2), bad})
		require.ErrorContains(t, err, want)
		require.Zero(t, c.Metrics())
	}
}

func TestRemoteTargetsNeedNoWrapperAndRunsDoNotOverlap(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, live.Config{Remote: ids("b")}, "c")
		defer c.hold(sim.Fault{Kind: sim.FaultStall, Nodes: ids("b")})()
		_, err := c.Run(t.Context(), nil)
		require.ErrorContains(t, err, "another Run")
		require.Len(t, c.Active(), 1)
	})
}

func TestNewFaultsNamesEachBadField(t *testing.T) {
	_, err := live.NewFaults(live.Config{Targets: ids("xx"), MaxDown: -1, CheckInterval: -1, Crash: supervised(nil).Crash})
	require.Regexp(t, "(?s)Nodes is required.*repeated.*unknown node.*MaxDown.*CheckInterval.*Restart", err)
}

// The package comment recommends these settings.
func TestRunPlaysRandomSchedulesWithTheLimitsOfTheOverview(t *testing.T) {
	nodes := ids("abc")
	limits := sim.Limits{Nodes: nodes, MaxDown: 1, Kinds: []sim.FaultKind{
		sim.FaultCrash, sim.FaultStall, sim.FaultFull, sim.FaultPartition, sim.FaultCut, sim.FaultLink, sim.FaultFar,
	}}
	for seed := range testsize.Seeds(t, 200, 10_000) {
		synctest.Test(t, func(t *testing.T) {
			down := 0
			crash := func(context.Context, coterie.NodeID) error {
				if down++; down > limits.MaxDown {
					return errors.New("too many nodes are down")
				}
				return nil
			}
			restart := func(context.Context, coterie.NodeID) error {
				down--
				return nil
			}
			faults, err := live.NewFaults(live.Config{Nodes: nodes, Targets: nodes, MaxDown: len(nodes), Crash: crash, Restart: restart})
			require.NoError(t, err)
			network := transport.NewNetwork(transport.NetworkConfig{})
			for _, id := range nodes {
				defer faults.Transport(network.Join(id)).Close()
				faults.JournalOf(id, &host.MemoryJournal{})
			}
			schedule := sim.DrawSchedule(seed, limits)
			report, err := faults.Run(t.Context(), schedule)
			require.NoError(t, err, "seed %d", seed)
			require.Len(t, report.Played, len(schedule))
		})
	}
}
