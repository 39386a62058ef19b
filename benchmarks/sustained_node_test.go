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

// sustainedVariable makes the test binary a node of BenchmarkRaftSustained. It holds the sustainedSettings as JSON.
const sustainedVariable = "BENCHMARK_SUSTAINED_NODE"

// sustainedSnapshots is how many snapshots each node takes in a sample.
const sustainedSnapshots = 2

type sustainedSettings struct {
	Impl       string
	Rate       float64 // arrivals per second; 0 is a closed loop
	Duration   time.Duration
	StateBytes int
	Addresses  [3]string

	Node    int // this node's index in Addresses; node 0 leads, and makes the load
	Dir     string
	Profile string // the file for a CPU profile; empty is none
}

// sustainedReport is one node's account of a sample.
type sustainedReport struct {
	Load      sustainedFigures // only node 0 has figures
	Snapshots int64            // includes the snapshots that the library took by itself
	Elections uint64           // terms that began
	Remark    string           // about a snapshot that failed or was late
}

// sustainedNode is the main function of a node's process. Each line on the standard input asks for the next response, in JSON:
//  1. true, when the node is ready;
//  2. a sustainedReport, after the node has run the sample;
//  3. a sustainedSummary, any number of times.
//
// It returns only with an error. The process exits when its input closes, so it never outlives its parent.
func sustainedNode(settings string) error {
	asked := make(chan struct{}, 1)
	go func() {
		for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
			asked <- struct{}{}
		}
		os.Exit(0)
	}()
	var s sustainedSettings
	if err := json.Unmarshal([]byte(settings), &s); err != nil {
		return err
	}
	state := newSustainedState(s.StateBytes)
	replica, err := sustainedImpls[s.Impl](s, state)
	if err != nil {
		return err
	}
	if s.Node == 0 {
		replica.awaitLeadership()
	} else {
		go replica.rejectLeadership()
	}

	responses := json.NewEncoder(os.Stdout)
	<-asked
	if err := responses.Encode(true); err != nil {
		return err
	}
	<-asked
	stop, err := sustainedProfile(s.Profile)
	if err != nil {
		return err
	}
	report := replica.sample(s, state)
	if err := stop(); err != nil {
		return err
	}
	for err = responses.Encode(report); err == nil; err = responses.Encode(state.summary()) {
		<-asked
	}
	return err
}

func sustainedProfile(path string) (stop func() error, err error) {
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

// awaitLeadership returns when this node leads, and has committed a command.
func (r sustainedReplica) awaitLeadership() {
	for range time.Tick(sustainedPause) {
		if leads, _ := r.status(); leads && r.propose(sustainedCommand(0)) == nil {
			return
		}
	}
}

// rejectLeadership hands the leadership to the node that makes the load. An election then costs its time, and not the rest of the sample.
func (r sustainedReplica) rejectLeadership() {
	for range time.Tick(10 * sustainedPause) {
		if leads, _ := r.status(); leads {
			_ = r.handBack() // the next tick tries again
		}
	}
}

func (r sustainedReplica) sample(s sustainedSettings, state *sustainedState) sustainedReport {
	_, firstTerm := r.status()
	written := state.written.Load()
	start := time.Now()
	snapshots := make(chan error, 1)
	go func() { snapshots <- r.takeSnapshots(s, start) }()

	var report sustainedReport
	if s.Node == 0 {
		load := sustainedLoad{propose: r.propose, duration: s.Duration}
		report.Load = load.run(s.Rate)
	}
	time.Sleep(time.Until(start.Add(s.Duration)))
	if err := <-snapshots; err != nil {
		report.Remark = err.Error()
	}
	_, lastTerm := r.status()
	report.Elections = lastTerm - firstTerm
	report.Snapshots = state.written.Load() - written
	return report
}

// takeSnapshots follows one timetable for all libraries, because their own triggers count different things: bytes, entries or seconds.
// The nodes share a disk, so they take turns. The last two turns stay free, so that the last snapshot ends under load.
func (r sustainedReplica) takeSnapshots(s sustainedSettings, start time.Time) error {
	ctx, cancel := context.WithDeadline(context.Background(), start.Add(s.Duration+sustainedGrace))
	defer cancel()
	nodes := len(s.Addresses)
	turn := s.Duration / time.Duration(sustainedSnapshots*nodes+2)
	for round := range sustainedSnapshots {
		time.Sleep(time.Until(start.Add(turn * time.Duration(1+round*nodes+s.Node))))
		for err := r.snapshot(ctx); err != nil; err = r.snapshot(ctx) {
			if ctx.Err() != nil {
				return fmt.Errorf("snapshot %d failed: %w", round+1, err)
			}
			time.Sleep(sustainedPause)
		}
	}
	if late := time.Since(start) - s.Duration; late > 0 {
		return fmt.Errorf("the last snapshot ended %v after the load", late)
	}
	return nil
}
