package benchmarks

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"runtime/pprof"
	"time"
)

// clusterVariable makes the test binary one node of a cluster of three. It holds the clusterSettings as JSON.
const clusterVariable = "BENCHMARK_CLUSTER_NODE"

type clusterSettings struct {
	Impl         string
	Groups       int
	StateBytes   int // of each group
	CommandBytes int
	Callers      int     // the most proposals in flight
	Rate         float64 // arrivals per second; 0 is a closed loop
	WarmUp       time.Duration
	Duration     time.Duration
	Snapshots    int // how many each node takes in the sample
	LoadNode     int // the node that makes the load
	Addresses    [3]string
	Certificates tunnelCertificates // only for the columns with TLS

	Node    int // this node's index in Addresses; node 0 leads all groups
	Dir     string
	Profile string // the file for a CPU profile; empty is none
}

// clusterReport is one node's account of a sample.
type clusterReport struct {
	Load      clusterFigures // only the node that makes the load has figures
	CPU       time.Duration  // user and system time of the process
	Snapshots int64          // includes the snapshots that the library took by itself
	Elections uint64         // terms that began
	Remark    string         // about a snapshot that failed or was late
}

// clusterMember is a node with one replica and one state for each group.
type clusterMember struct {
	clusterSettings
	replicas []clusterReplica
	states   []*clusterState
}

// clusterNode is the main function of a node's process. Each line on the standard input asks for the next response, in JSON:
//  1. true, when the node is ready;
//  2. true, after the warm-up;
//  3. a clusterReport, after the node has run the sample;
//  4. the clusterSummary of each group, any number of times.
//
// It returns only with an error. The process exits when its input closes, so it never outlives its parent.
func clusterNode(settings string) error {
	asked := make(chan struct{}, 1)
	go func() {
		for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
			asked <- struct{}{}
		}
		os.Exit(0)
	}()
	m, err := startClusterMember(settings)
	if err != nil {
		return err
	}
	responses := json.NewEncoder(os.Stdout)
	<-asked
	if err := responses.Encode(true); err != nil {
		return err
	}
	<-asked
	m.load(m.WarmUp)
	if err := responses.Encode(true); err != nil {
		return err
	}
	<-asked
	stop, err := clusterProfile(m.Profile)
	if err != nil {
		return err
	}
	report := m.sample()
	if err := stop(); err != nil {
		return err
	}
	for err = responses.Encode(report); err == nil; err = responses.Encode(m.summaries()) {
		<-asked
	}
	return err
}

// startClusterMember returns when the node can take the load.
func startClusterMember(settings string) (*clusterMember, error) {
	m := new(clusterMember)
	err := json.Unmarshal([]byte(settings), &m.clusterSettings)
	if err != nil {
		return nil, err
	}
	for range m.Groups {
		m.states = append(m.states, newClusterState(m.StateBytes))
	}
	if m.replicas, err = clusterImpls[m.Impl](m.clusterSettings, m.states); err != nil {
		return nil, err
	}
	if m.Node == 0 {
		m.awaitLeadership()
	} else {
		go m.rejectLeadership()
	}
	return m, nil
}

func clusterProfile(path string) (stop func() error, err error) {
	if path == "" {
		return func() error { return nil }, nil
	}
	f, err := os.Create(path)
	if err != nil {
		return nil, err
	}
	if err := pprof.StartCPUProfile(f); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return func() error {
		pprof.StopCPUProfile()
		return f.Close()
	}, nil
}

// awaitLeadership returns when this node leads each group, and has committed a command there.
func (m *clusterMember) awaitLeadership() {
	for group, r := range m.replicas {
		for {
			if leads, _ := r.status(); leads && m.propose(uint64(group)) == nil {
				break
			}
			time.Sleep(clusterPause)
		}
	}
}

// rejectLeadership hands the leadership to node 0. An election then costs its time, and not the rest of the sample.
func (m *clusterMember) rejectLeadership() {
	for range time.Tick(10 * clusterPause) {
		for _, r := range m.replicas {
			if leads, _ := r.status(); leads {
				_ = r.handBack() // the next tick tries again
			}
		}
	}
}

// propose deals the commands out to the groups in turn.
func (m *clusterMember) propose(number uint64) error {
	return m.replicas[number%uint64(m.Groups)].propose(clusterCommand(number, m.CommandBytes))
}

// load returns after the duration, also on a node that makes no load.
func (m *clusterMember) load(duration time.Duration) (figures clusterFigures) {
	end := time.Now().Add(duration)
	if m.Node == m.LoadNode && duration > 0 {
		load := clusterLoad{propose: m.propose, inFlight: m.Callers, duration: duration}
		figures = load.run(m.Rate)
	}
	time.Sleep(time.Until(end))
	return figures
}

func (m *clusterMember) sample() clusterReport {
	before := m.counters()
	snapshots := make(chan error, 1)
	go func() { snapshots <- m.takeSnapshots(time.Now()) }()
	report := clusterReport{Load: m.load(m.Duration)}
	if err := <-snapshots; err != nil {
		report.Remark = err.Error()
	}
	after := m.counters()
	report.CPU = after.CPU - before.CPU
	report.Elections = after.Elections - before.Elections
	report.Snapshots = after.Snapshots - before.Snapshots
	return report
}

// counters is the report of the node's whole life.
func (m *clusterMember) counters() clusterReport {
	report := clusterReport{CPU: raftCPU()}
	for group, r := range m.replicas {
		_, term := r.status()
		report.Elections += term
		report.Snapshots += m.states[group].written.Load()
	}
	return report
}

func (m *clusterMember) summaries() (all []clusterSummary) {
	for _, state := range m.states {
		all = append(all, state.summary())
	}
	return all
}

// takeSnapshots follows one timetable for all libraries, because their own triggers count different things: bytes, entries or seconds.
// The nodes share a disk, so they take turns. The last two turns stay free, so that the last snapshot ends under load.
func (m *clusterMember) takeSnapshots(start time.Time) error {
	ctx, cancel := context.WithDeadline(context.Background(), start.Add(m.Duration+clusterGrace))
	defer cancel()
	nodes := len(m.Addresses)
	turn := m.Duration / time.Duration(m.Snapshots*nodes+2)
	snapshot := m.replicas[0].snapshot // no benchmark has both groups and snapshots
	for round := range m.Snapshots {
		time.Sleep(time.Until(start.Add(turn * time.Duration(1+round*nodes+m.Node))))
		for err := snapshot(ctx); err != nil; err = snapshot(ctx) {
			if ctx.Err() != nil {
				return fmt.Errorf("snapshot %d failed: %w", round+1, err)
			}
			time.Sleep(clusterPause)
		}
	}
	if late := time.Since(start) - m.Duration; late > 0 {
		return fmt.Errorf("the last snapshot ended %v after the load", late)
	}
	return nil
}
