package consistencytest_test

import (
	"context"
	"math/rand/v2"
	"os"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/testkit"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
	"github.com/coterie-go/coterie/replication/consistency"
	"github.com/coterie-go/coterie/replication/consistency/consistencytest"
)

func TestRightServicesPass(t *testing.T) {
	for name, start := range protocols {
		t.Run(name, func(t *testing.T) {
			cfg := mistakes{}.service(start)
			cfg.Seeds = testsize.N(20, 1000)
			consistencytest.RunService(t, cfg)
		})
		t.Run(name+" on five nodes", func(t *testing.T) {
			cfg := mistakes{}.service(start)
			cfg.Nodes, cfg.Seeds = 5, testsize.N(5, 200)
			consistencytest.RunService(t, cfg)
		})
	}
	for _, quirk := range []string{"plain", "only writes", "closes its resources"} {
		t.Run("own node/"+quirk, func(t *testing.T) {
			cfg := cellService(quirk)
			cfg.Seeds = testsize.N(20, 1000)
			consistencytest.RunService(t, cfg)
		})
	}
}

func TestExampleOfRunService(t *testing.T) {
	if !testsize.Soak() {
		t.Setenv(testsize.SeedVariable, "1")
	}
	testTickets(t)
}

// defaultSeeds makes RunService use its default seeds. A search for a known bug must not depend on luck.
func defaultSeeds(t *testing.T) {
	t.Helper()
	t.Setenv(testsize.SeedVariable, "")
	t.Setenv(testsize.FirstSeedVariable, "")
}

func TestRunServiceFindsMistakesWithItsDefaults(t *testing.T) {
	if testsize.Race() {
		t.Skip("most of the time goes into the check, which has one goroutine")
	}
	defaultSeeds(t)
	for name, m := range map[string]mistakes{
		"local read at the leader":    {localRead: true},
		"retry without a session":     {plainRetry: true},
		"retry around a Proposer":     {outerRetry: true},
		"side effect in Apply":        {sideEffect: true},
		"snapshot that drops a field": {dropsField: true},
		"Restore that keeps old keys": {keepsOldKeys: true}, // only a snapshot from a peer shows it
	} {
		for protocol, start := range protocols {
			t.Run(name+"/"+protocol, func(t *testing.T) {
				if protocol != "raft" {
					testsize.Long(t)
				}
				output := testkit.SuiteFailure(t, "", func(t *testing.T) { consistencytest.RunService(t, m.service(start)) })
				require.Contains(t, output, "linearizable counter: violated")
				if m.dropsField {
					require.Contains(t, output, "snapshots opened")
				}
			})
		}
	}
}

func TestFailureShowsSeedFaultsOperationsAndDiagram(t *testing.T) {
	defaultSeeds(t)
	output := testkit.SuiteFailure(t, "", func(t *testing.T) { consistencytest.RunService(t, cellService("saves only in Close")) })
	require.Regexp(t, `the service fails with COTERIE_SEED=\d+\n`, output)
	require.NotContains(t, output, "replay")
	require.Contains(t, output, "clients: 10 to 19 at a, 20 to 29 at b, 30 to 39 at c")

	operations := regexp.MustCompile(`client 1\d +(\S+) to (\S+):`).FindAllStringSubmatch(output, -1)
	require.Len(t, operations, 2, "a write, and the read that misses it:\n%s", output)
	// The faults are on the clock of the operations.
	inBetween := false
	for _, crash := range regexp.MustCompile(`(\S+) to (\S+): crash \[a`).FindAllStringSubmatch(output, -1) {
		inBetween = inBetween || parse(t, operations[0][2]) < parse(t, crash[1]) && parse(t, crash[2]) < parse(t, operations[1][1])
	}
	require.True(t, inBetween, "no crash lies between the operations:\n%s", output)

	page, err := os.ReadFile(regexp.MustCompile(`picture: (\S+)`).FindStringSubmatch(output)[1])
	require.NoError(t, err)
	require.Contains(t, string(page), "violated")
}

func parse(t *testing.T, text string) time.Duration {
	t.Helper()
	d, err := time.ParseDuration(text)
	require.NoError(t, err)
	return d
}

func TestRunServiceNamesEachMistakeOfANode(t *testing.T) {
	defaultSeeds(t)
	for quirk, want := range map[string][]string{
		"responds before the sync": {"linearizable: violated"},
		"denies a write":           {"linearizable: violated"},
		"only reads":               {"before the first fault, the service is idle"},
		"dead writes":              {"before the first fault, too few calls succeed: 0 writes"},
		"dead reads":               {"before the first fault, too few calls succeed: 0 reads"},
		"dead after a restart":     {"after the last fault, too few calls succeed", "crash [a"},
		"no restart":               {"Start fails at node a: the journal is not empty"},
		"Request panics":           {"ServiceConfig.Request", "no request"},
		"Call panics":              {"ServiceConfig.Call", "no call", "(*cell).call"},
		"Close panics":             {"the Close of node", "no close"},
		"Close hangs":              {"has not returned", "(*cell).Close"},
		"leaks a goroutine":        {"goroutines are left after the last Close", "consistencytest_test.leak"},
	} {
		t.Run(quirk, func(t *testing.T) {
			output := testkit.SuiteFailure(t, "", func(t *testing.T) { consistencytest.RunService(t, cellService(quirk)) })
			for _, text := range append(want, "COTERIE_SEED=") {
				require.Contains(t, output, text)
			}
		})
	}
}

func TestRunServiceExplainsWhyTimeStandsStill(t *testing.T) {
	defaultSeeds(t)
	output := testkit.SuiteFailure(t, "", func(t *testing.T) {
		consistencytest.RunServiceWithin(t, cellService("mutex around Append"), time.Second, time.Minute)
	})
	require.Contains(t, output, "virtual time has stood still")
	require.Contains(t, output, "[sync.Mutex.Lock")
}

// No state explains a read, but the search learns that only after all choices of about 100 earlier writes.
func TestUndecidedHistoryFails(t *testing.T) {
	defaultSeeds(t)
	cfg := cellService("plain")
	cfg.Model.Step = nil
	cfg.Model.Choices = func(state, in int64, out *int64) []int64 {
		if in == 0 && out != nil {
			return nil
		}
		return []int64{in, state + 1, state * 2, state * 3}
	}
	requests := int64(0)
	cfg.Request = func(*rand.Rand) int64 {
		requests++
		if requests > 300 {
			return requests % 2 * requests
		}
		return requests
	}
	output := testkit.SuiteFailure(t, "", func(t *testing.T) { consistencytest.RunServiceWithin(t, cfg, time.Minute, 100*time.Millisecond) })
	require.Contains(t, output, "An undecided history is no pass")
}

func TestRunServiceRejectsAWrongConfig(t *testing.T) {
	output := testkit.SuiteFailure(t, "", func(t *testing.T) { consistencytest.RunService(t, cellConfig{Nodes: 10, Seeds: -1}) })
	for _, text := range []string{"Start is required", "Request is required", "Call is required", "has no Init", "Nodes is 10", "Seeds is -1"} {
		require.Contains(t, output, text)
	}
}

// watcher is a node that notes what its environment does.
type watcher struct {
	env      consistencytest.Env
	observed *observed
}

type observed struct {
	mu                   sync.Mutex
	called               map[coterie.NodeID]bool
	restarts, deliveries int
	slowest              time.Duration // of the syncs
	worksInClose         []string
}

func (w watcher) note(f func(*observed)) {
	w.observed.mu.Lock()
	defer w.observed.mu.Unlock()
	f(w.observed)
}

func (w watcher) call(context.Context, int64) (int64, error) {
	for peer := range w.env.Voters {
		_ = w.env.Transport.Send(peer, []byte("hello"))
	}
	began := time.Now()
	file, err := w.env.Snapshots.Create("state")
	if err == nil {
		err = file.Close()
	}
	w.note(func(o *observed) {
		o.called[w.env.ID] = true
		o.slowest = max(o.slowest, time.Since(began))
	})
	return 0, err
}

func (w watcher) Close() error {
	file, _ := w.env.Snapshots.Create("last words")
	for name, err := range map[string]error{
		"Send":   w.env.Transport.Send("a", []byte("take over")),
		"Append": w.env.Journal.Append([]byte("last words")),
		"Keep":   w.env.Journal.Keep(0),
		"Create": file.Close(),
		"Remove": w.env.Snapshots.Remove("state"),
	} {
		if err == nil {
			w.note(func(o *observed) { o.worksInClose = append(o.worksInClose, name) })
		}
	}
	return nil
}

func TestNodesGetTheEnvironmentThatTheCommentsPromise(t *testing.T) {
	defaultSeeds(t)
	o := &observed{called: map[coterie.NodeID]bool{}}
	consistencytest.RunService(t, consistencytest.ServiceConfig[watcher, int64, int64, int64]{
		Start: func(env consistencytest.Env) (watcher, error) {
			w := watcher{env, o}
			env.Transport.Receive(func(coterie.NodeID, []byte) { w.note(func(o *observed) { o.deliveries++ }) })
			names, err := env.Snapshots.Names()
			require.NoError(t, err)
			files, err := os.ReadDir(env.Dir)
			require.NoError(t, err)
			require.Len(t, files, len(names), "Dir and Snapshots begin empty, and both survive a crash")
			if len(files) > 0 {
				require.Equal(t, "state", strings.Join(names, ","))
				w.note(func(o *observed) { o.restarts++ })
			}
			return w, os.WriteFile(env.Dir+"/own", nil, 0o600)
		},
		Request: func(*rand.Rand) int64 { return 1 },
		Call:    func(ctx context.Context, w watcher, in int64) (int64, error) { return w.call(ctx, in) },
		Model:   cellModel, Nodes: 2, Seeds: 15,
	})
	require.Equal(t, map[coterie.NodeID]bool{"a": true, "b": true}, o.called)
	require.Positive(t, o.restarts)
	require.Positive(t, o.deliveries)
	require.Greater(t, o.slowest, time.Second, "a disk hangs")
	require.Empty(t, o.worksInClose)
}

// A struct without a name hides the hint by which the Journal shortens the log.
func TestRunServiceLogsThatNoSnapshotWasOpened(t *testing.T) {
	for name, wrapped := range map[string]bool{"plain": false, "wrapped": true} {
		t.Run(name, func(t *testing.T) {
			defaultSeeds(t)
			cfg := mistakes{}.service(func(env consistencytest.Env, m coterie.StateMachine) (replica, error) {
				if wrapped {
					env.Journal = struct{ coterie.Journal }{env.Journal}
				}
				return onRaft(env, m)
			})
			cfg.Seeds = 4
			output := testkit.SuiteFailure(t, "", func(t *testing.T) {
				consistencytest.RunService(t, cfg)
				t.Error("this failure shows the log")
			})
			require.Contains(t, output, "this failure shows the log")
			require.Equal(t, wrapped, strings.Contains(output, "no node has opened a snapshot"), output)
		})
	}
}

// The comment of RunService names this mistake: no response shows the lost votes.
func TestRunServiceCannotSeeAStateThatNoResponseShows(t *testing.T) {
	cfg := mistakes{dropsField: true}.service(onRaft)
	cfg.Request = func(*rand.Rand) consistency.CounterIn {
		return consistency.CounterIn{Kind: consistency.CounterAdd, Key: "tea", Delta: 1}
	}
	cfg.Seeds = testsize.N(10, 100)
	consistencytest.RunService(t, cfg)
}
