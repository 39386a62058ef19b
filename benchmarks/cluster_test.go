package benchmarks

import (
	"flag"
	"fmt"
	"testing"
	"time"
)

// BenchmarkCluster runs three processes with TCP and fsync. Each caller has one proposal in progress, and the leader's process
// makes the load.
//
// The unit cpu-us/op is the processor time of all three processes for one commit, with the load.
func BenchmarkCluster(b *testing.B) {
	for _, work := range []struct{ size, callers int }{{1024, 1}, {1024, 64}, {1024, clusterMostCallers}, {128, 64}} {
		s := clusterClosedLoop(work.size, work.callers)
		name := fmt.Sprintf("size=%d/callers=%d/impl=", work.size, work.callers)
		for _, s.Impl = range []string{"coterie", "coterie-snapshots", "coterie-paxos", "etcd", "hashicorp", "dragonboat", "floor"} {
			clusterRow(b, name+s.Impl, s)
		}
	}
}

// BenchmarkClusterFollower is BenchmarkCluster with the load at a follower. Each library forwards the commands by itself.
// Only coterie has a session, through a consensus.Proposer. The peers could apply a repeated command twice.
func BenchmarkClusterFollower(b *testing.B) {
	for _, work := range []struct {
		name    string
		callers int
		rate    float64
	}{{"callers=1", 1, 0}, {"callers=64", 64, 0}, {"rate=2000", clusterMostCallers, 2000}} {
		s := clusterClosedLoop(1024, work.callers)
		s.LoadNode = 1
		s.Rate = work.rate
		for _, s.Impl = range []string{"coterie", "etcd", "dragonboat"} {
			clusterRow(b, fmt.Sprintf("size=1024/%s/impl=%s", work.name, s.Impl), s)
		}
	}
}

// BenchmarkClusterGroups runs 64 busy Raft groups in three processes with TCP and fsync. The groups of a process share one
// transport and one log. One process leads all groups, and its 512 callers propose commands of 1 KiB to the groups in turn.
func BenchmarkClusterGroups(b *testing.B) {
	s := clusterClosedLoop(1024, 512)
	s.Groups = 64
	s.StateBytes /= s.Groups
	for _, s.Impl = range []string{"coterie", "dragonboat"} {
		clusterRow(b, fmt.Sprintf("groups=%d/impl=%s", s.Groups, s.Impl), s)
	}
}

// clusterClosedLoop is a sample of the length of -benchtime, without snapshots.
func clusterClosedLoop(size, callers int) clusterSettings {
	duration := clusterDuration()
	return clusterSettings{Groups: 1, StateBytes: 4 << 20, CommandBytes: size, Callers: callers, WarmUp: duration / 4, Duration: duration}
}

// clusterDuration returns the value of -benchtime.
func clusterDuration() time.Duration {
	duration, err := time.ParseDuration(flag.Lookup("test.benchtime").Value.String())
	if err != nil { // the flag is a count
		duration = 200 * time.Millisecond
	}
	return duration
}
