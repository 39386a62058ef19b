package conditions

import (
	"context"
	"flag"
	"fmt"
	"path"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
)

var (
	logs = flag.Bool("logs", false, "print the logs of the nodes and the steps of the scenarios")
	full = flag.Bool("full", false, "also run the scenarios that fill the default sizes, replace members in every package, and sabotage every package")
)

// The scenarios make much short-lived garbage beside a small heap.
func TestMain(m *testing.M) {
	debug.SetGCPercent(800)
	debug.SetMemoryLimit(6 << 30) // for the flag -full
	m.Run()
}

// feature is a thing that a row names, and that a package may lack.
type feature uint

const (
	peers     feature = 1 << iota // nodes that exchange messages
	journal                       // a directory
	snapshots                     // snapshots in files, which nodes send to each other
	machine                       // a state machine of the user: node.propose
	kinds                         // a directory that another kind of store could open: options.otherMachine
	state                         // data that a late node gets from its peers
	values                        // writes that carry bytes of the user
	bounded                       // a store with a limit: node.remove, and the setting "MaxBytes"
	wallClock                     // a Config that takes a wall clock
	leases                        // keys that expire: node.lease
	waits                         // calls that can wait forever by design: node.wait
	eventual                      // reads that may lack an acknowledged write for a while
	regular                       // two reads during a write may see the new value, and then the old value
	direct                        // only the writer sends a write to the other nodes
	further                       // calls beside write and read: node.calls
	procedure                     // a procedure in the manual for a lost disk: adapter.replace
	remote                        // node.api is a replica of a kv.Store, and its package has a remote client
	timeouts                      // an election timeout that may differ between nodes: options.electionTimeout
	leads                         // a leader, a primary or a head: node.leader
	stores                        // the journal gets the bytes of the values, although the package lacks the feature values
	forgets                       // with the tuning aged, the package drops a key that has not been used for long
)

// adapter joins one package to the table.
type adapter struct {
	name            string // the import path below the module
	variant         string // tells two adapters of one package apart
	largest         int    // bytes of the longest value; default 512 KiB
	pastMemberBytes int    // the traffic that each past member may add to a write; the limits of row 20 state the cause
	capacity        int    // bytes of all values, if the package holds fewer than row 21 offers
	compactBytes    int    // the growth of the journal that makes a compaction due, if no setting lowers it to smallLog
	historyBytes    int    // the state that the package keeps beside the newest values
	valueCopies     int    // the copies of its value that a write stores; default 1; the limits of row 24 state the cause
	hops            int    // the links that a value crosses one after another; default 2: to the leader, and on to a follower
	size            int    // of a group; default 3
	has             feature
	settings        []string // fields that options.setting can change
	adminCalls      []adminCall
	start           func(*process) (*node, error)
	// replace does the steps of the manual for a stopped node whose disk is lost. By default the node only starts.
	replace func(g *group, lost id) error
	// restore does the steps of the manual for stopped nodes on copies of different times. The newest copy is the last one.
	// By default the nodes start once with the tuning restored.
	restore func(g *group, oldestFirst []id) error
	// swap starts a member under a new name, and takes another member out of the group. It is nil if the members are fixed.
	swap func(*group, replacement) error
}

// node is a running Node. The fields write, read and close are required.
type node struct {
	write func(ctx context.Context, key string, value []byte) error
	read  func(ctx context.Context, key string) (string, error) // all reads return the result of brief
	close func() error

	err     func() error                                                   // the reason why the node has stopped by itself
	leader  func() id                                                      // as far as this node knows
	list    func(context.Context) (map[string]string, error)               // reads all keys by one call, which saves time
	holds   func(key string) string                                        // looks into the node's own copy; default read
	alive   func() []id                                                    // the members that the node takes for alive
	rejects func(context.Context) ([]id, error)                            // the members whose data the node no longer takes
	propose func(ctx context.Context, command []byte) error                // passes raw bytes to the state machine
	remove  func(ctx context.Context, key string) error                    // default: a write of a tombstone
	lease   func(ctx context.Context, key string, ttl time.Duration) error // writes a key that expires
	wait    func(ctx context.Context) error                                // waits for a client or a handler that never answers
	calls   map[string]func(context.Context) error                         // further calls, which succeed in a healthy group
	api     any                                                            // the Node itself, for the procedures of the adapter

	watchable consensus.Replica // the replica for remote clients that watch
}

// scenario is one way to bring about the condition of a row. It runs for the packages that have all its needs.
type scenario struct {
	name  string
	needs feature
	run   func(*group)
}

// row is one condition.
type row struct {
	number            int
	title             string
	tunings           tuning // that its scenarios use beside usual; named is set for all of them
	condition, demand string
	scenarios         func(*adapter) []scenario
}

func always(all ...scenario) func(*adapter) []scenario {
	return func(*adapter) []scenario { return all }
}

// of lists the scenarios that apply to a package.
func (r row) of(a *adapter) []scenario {
	return slices.DeleteFunc(slices.Clone(r.scenarios(a)), func(s scenario) bool { return s.needs&^a.has != 0 })
}

// failure is the panic by which a scenario ends early.
type failure string

func fail(format string, args ...any) { panic(failure(fmt.Sprintf(format, args...))) }

// trial is one run of a scenario.
type trial struct {
	t       *testing.T
	ctx     context.Context // ends after the scenario
	groups  []*group
	first   tuning // of each new group
	tunings tuning // of all starts

	mu     sync.Mutex
	faults []string
}

// wrong records a wrong result. Any goroutine may call it.
func (r *trial) wrong(format string, args ...any) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.faults = append(r.faults, fmt.Sprintf(format, args...))
}

func (r *trial) print(line string) {
	if *logs {
		r.t.Log(time.Now().Format("04:05.000"), strings.TrimSpace(line))
	}
}

// newGroup returns a group in which no node runs yet. All groups use the same names for their nodes.
func (r *trial) newGroup(a *adapter, name string) *group {
	g := &group{
		adapter: a, network: newNetwork(), trial: r, name: name, ids: []id{"a", "b", "c"},
		directories: map[id]directory{}, rejected: map[id]error{}, running: map[id]*process{}, away: map[id]bool{},
		excused: map[id]bool{}, history: newHistory(), options: options{tuning: r.first},
	}
	if a.size > 0 {
		g.resize(a.size)
	}
	r.groups = append(r.groups, g)
	return g
}

func (g *group) resize(size int) { g.ids = []id{"a", "b", "c", "d", "e", "f", "g"}[:size] }

// play runs a scenario in virtual time, and returns its first fault, or "".
func play(t *testing.T, a *adapter, s scenario, tunings tuning) (fault string) {
	r := &trial{t: t, first: usual | tunings&named}
	// A goroutine that never waits stops virtual time. Nothing can end it, so only the name of the scenario can be saved.
	defer time.AfterFunc(10*time.Minute, func() { debug.SetTraceback("all"); panic(t.Name() + " spins") }).Stop()
	defer func() {
		// synctest.Test panics if goroutines remain in the bubble.
		if p := recover(); p != nil {
			r.wrong("a goroutine stays after Close: %v", p)
		}
		if len(r.faults) > 0 {
			fault = r.faults[0]
		}
	}()
	synctest.Test(t, func(*testing.T) {
		ctx, cancel := context.WithCancel(context.Background())
		r.ctx = ctx
		defer func() {
			p := recover()
			if f, ok := p.(failure); ok {
				r.wrong("%s", f)
			} else if p != nil {
				panic(p)
			}
			cancel()
			for _, g := range r.groups {
				g.kill(g.up()...)
			}
			time.Sleep(time.Minute) // calls and messages in flight end
		}()
		g := r.newGroup(a, "ours")
		s.run(g)
		g.conclude()
	})
	if r.tunings&^(usual|tunings) != 0 {
		t.Error("the scenario uses a tuning that its row does not list, so the page lacks its settings")
	}
	return ""
}

// check compares the result of a scenario with the list of failing scenarios.
func check(t *testing.T, r row, a *adapter, s scenario) {
	known, listed := knownFault(a, r.number, s.name)
	switch fault := play(t, a, s, r.tunings); {
	case fault != "" && !listed:
		t.Errorf("%s, row %d, %q fails: %s", a.shortName(), r.number, s.name, fault)
	case fault == "" && listed && known.mode != someRuns:
		t.Errorf("%s, row %d, %q holds now: delete it from failing_test.go, and run the tests with -run Page -update", a.shortName(), r.number, s.name)
	case fault != "":
		t.Logf("%s, row %d, %q fails, as listed: %s", a.shortName(), r.number, s.name, fault)
	}
}

// runRow runs all cells of a row. The rows run one after the other, so that a row can measure the heap.
func runRow(t *testing.T, r row, parallel bool) {
	for i, a := range adapters {
		if testsize.Race() && (i+r.number)%raceShare != 0 {
			continue
		}
		t.Run(a.shortName(), func(t *testing.T) {
			if parallel {
				t.Parallel()
			}
			for k, s := range r.of(a) {
				t.Run(s.name, func(t *testing.T) {
					if s.name == defaultSizes && !*full {
						t.Skip("needs -full")
					}
					sample(t, a, i+k+r.number)
					if r.number == saturationRow.number {
						sampleSaturation(t, a, i+k)
					}
					check(t, r, a, s)
				})
			}
		})
	}
}

// sample leaves most scenarios to the full run.
func sample(t *testing.T, a *adapter, number int) {
	t.Helper()
	const share = 17
	signs := a == &pbftAdapter || a == &hotstuffAdapter || a == &tendermintAdapter // they cost more than all other packages
	if !testsize.Race() && (signs || number%share != 0) {
		testsize.Long(t)
	}
}

// raceShare says that one of so many cells runs under the race detector.
const raceShare = 10

// shortName names the subtest of a package. A slash would begin another level of subtests.
func (a *adapter) shortName() string {
	name := path.Base(a.name)
	if name == "gossip" {
		name = path.Base(path.Dir(a.name)) + "-gossip"
	}
	return name + pick(a.variant != "", "-"+a.variant)
}
