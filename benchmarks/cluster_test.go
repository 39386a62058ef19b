package benchmarks

import (
	"flag"
	"fmt"
	"testing"
	"time"
)

// BenchmarkCluster runs three processes with TCP and fsync. Each caller has one proposal in progress, and the leader's process
// makes the load. In the column coterie-follower, a follower makes the load through a consensus.Proposer.
//
// The unit cpu-us/op is the processor time of all three processes for one commit, with the load.
func BenchmarkCluster(b *testing.B) {
	for _, work := range []struct{ size, callers int }{{1024, 1}, {1024, 64}, {1024, clusterMostCallers}, {128, 64}} {
		s := clusterClosedLoop(work.size, work.callers)
		name := fmt.Sprintf("size=%d/callers=%d/impl=", work.size, work.callers)
		for _, s.Impl = range []string{"coterie", "coterie-paxos", "etcd", "hashicorp", "dragonboat", "floor"} {
			clusterRow(b, name+s.Impl, s)
		}
		if work.size == 1024 && work.callers == 64 {
			s.Impl = "coterie-follower"
			s.LoadNode = 1
			clusterRow(b, name+s.Impl, s)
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
	duration, err := time.ParseDuration(flag.Lookup("test.benchtime").Value.String())
	if err != nil { // the flag is a count
		duration = 200 * time.Millisecond
	}
	return clusterSettings{Groups: 1, StateBytes: 4 << 20, CommandBytes: size, Callers: callers, WarmUp: duration / 4, Duration: duration}
}
