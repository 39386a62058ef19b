package main

import (
	"cmp"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// These paths are relative to the root of the repository.
const (
	dataFile    = "benchmarks/results.txt"
	resultsFile = "benchmarks/RESULTS.md"
	pictureFile = "benchmarks/sustained.svg"
	readmeFile  = "README.md"
)

const (
	ours         = "coterie"
	rounds       = 5                        // samples of each implementation in a headline
	maxRepeats   = 3                        // further attempts after a broken sample
	repeatGrowth = 4                        // each attempt is so many times longer than the previous attempt
	sustained    = "BenchmarkRaftSustained" // alternates by itself, and runs last and without a time limit
)

// A plan says what to measure, and for how long.
type plan struct {
	root        string                   // the repository
	directories []string                 // the packages with benchmarks, relative to root
	headlines   []headline               // in the order of the table
	plainTime   time.Duration            // the length of the one sample of an ordinary row
	plainTimes  map[string]time.Duration // replaces plainTime for these families
	roundTime   time.Duration            // the length of each sample of a headline
	roundTimes  map[string]time.Duration // replaces roundTime for these families
	counts      map[string]string        // the -benchtime of the families for which plainTime does not fit
	limit       time.Duration            // ends a process that hangs
}

func (p plan) path(file string) string { return filepath.Join(p.root, filepath.FromSlash(file)) }

func coteriePlan(root string) plan {
	directories := []string{"benchmarks"}
	nested, _ := filepath.Glob(filepath.Join(root, "benchmarks", "*", "go.mod")) // only a malformed pattern is an error
	for _, file := range nested {
		directories = append(directories, "benchmarks/"+filepath.Base(filepath.Dir(file)))
	}
	return plan{
		root:        root,
		directories: append(directories, "examples/db", "examples/files", "examples/gateway", "examples/mapreduce", "replication/stream/onbeam"),
		headlines:   headlines,
		plainTime:   200 * time.Millisecond,
		plainTimes:  map[string]time.Duration{"BenchmarkByzantineDisks": 3 * time.Second},
		roundTime:   time.Second,
		roundTimes: map[string]time.Duration{
			"BenchmarkCluster": 2 * time.Second, "BenchmarkClusterFollower": 2 * time.Second, "BenchmarkClusterGroups": 2 * time.Second,
			"BenchmarkEmbedWatch":     4 * time.Second, // its p99 needs some hundred writes
			"BenchmarkTunnel":         2 * time.Second,
			"BenchmarkTunnelFailover": 7 * time.Second, // about five kills
		},
		counts: map[string]string{"BenchmarkCurl": "3x", "BenchmarkTunnelFailover": "11x", sustained: "1x"},
		limit:  10 * time.Minute,
	}
}

// A headline is a row that is measured in alternating rounds, and shown as ratios.
// Headlines with the same family and work share their rounds, in which each of their columns runs once.
type headline struct {
	primitive, label   string
	family, work, unit string
	secondUnit         string   // optional; the tables show it below unit
	subject            string   // the column that is compared; default "coterie"
	peers              []string // libraries, baselines or other columns of coterie
	readme             bool     // the README also shows the row, with its best peer; the label must name the set-up
}

// own returns the subject, or its default.
func (h headline) own() string { return cmp.Or(h.subject, ours) }

func (h headline) impls() []string { return append([]string{h.own()}, h.peers...) }

var headlines = slices.Concat(
	clusterHeadlines("1 KiB, 1 caller", "size=1024/callers=1", true),
	clusterHeadlines("1 KiB, 64 callers", "size=1024/callers=64", true),
	clusterHeadlines("1 KiB, 2,048 callers", "size=1024/callers=2048", true),
	clusterHeadlines("128 B, 64 callers", "size=128/callers=64", false),
	otherHeadlines,
	tunnelHeadlines("1 KiB, 1 caller", tunnelRate("size=1024/callers=1")),
	tunnelHeadlines("1 KiB, 64 callers", tunnelRate("size=1024/callers=64")),
	tunnelHeadlines("pause of writes after a kill of the leader", headline{
		family: "BenchmarkTunnelFailover", work: "cause=kill", unit: "p50-us", peers: []string{"coterie-tcp"},
	}),
)

// clusterHeadlines returns three rows for one work of BenchmarkCluster: the rate of Raft, its processor time, and the rate of Paxos.
func clusterHeadlines(load, work string, readme bool) []headline {
	rate := headline{
		primitive: "consensus", label: "Raft, three processes, TCP, fsync, " + load,
		family: "BenchmarkCluster", work: work, unit: "commits/s", peers: []string{"etcd", "hashicorp", "dragonboat", "floor"},
	}
	cpu, paxos := rate, rate
	rate.readme = readme
	cpu.label = "the same: processor time of all nodes for each commit"
	cpu.unit = "cpu-us/op"
	paxos.label = "the same with Paxos, beside Raft; both take a snapshot after each 64 MiB"
	paxos.subject = "coterie-paxos"
	paxos.peers = []string{"coterie-snapshots"}
	return []headline{rate, cpu, paxos}
}

// tunnelHeadlines returns the row h once for each tunnel.
// The row of gRPC comes first, because the list of wins compares the peer with the first column.
func tunnelHeadlines(load string, h headline) []headline {
	h.primitive = "transport"
	grpc, http := h, h
	grpc.label = "Raft inside a gRPC server, three processes, TLS, fsync, " + load
	grpc.subject = "coterie-grpctunnel"
	http.label = "the same inside an HTTP server"
	http.subject = "coterie-httptunnel"
	return []headline{grpc, http}
}

func tunnelRate(work string) headline {
	return headline{family: "BenchmarkTunnel", work: work, unit: "commits/s", secondUnit: "cpu-us/op", peers: []string{"coterie-tcp", "hashicorp-grpc"}}
}

var otherHeadlines = []headline{
	{
		primitive: "consensus", label: "64 Raft groups on one log, three processes, TCP, fsync, 1 KiB, 512 callers",
		family: "BenchmarkClusterGroups", work: "groups=64", unit: "commits/s", peers: []string{"dragonboat"},
	},
	{
		primitive: "consensus", label: "Raft, three processes, TCP, fsync, 1 KiB, 64 callers at a follower", readme: true,
		family: "BenchmarkClusterFollower", work: "size=1024/callers=64", unit: "commits/s", peers: []string{"etcd", "dragonboat"},
	},
	{
		primitive: "consensus", label: "Raft in memory, 1 KiB, 512 proposers",
		family: "BenchmarkRaftMemory", work: "size=1024/proposers=512", unit: "commits/s", peers: []string{"etcd", "hashicorp"},
	},
	{
		primitive: "consensus", label: "Raft in memory, 16 B, 1 proposer",
		family: "BenchmarkRaftMemory", work: "size=16/proposers=1", unit: "commits/s", peers: []string{"etcd"},
	},
	{
		primitive: "consensus", readme: true,
		label:  "Raft, three processes, TCP, fsync, 1 KiB, 60 s with snapshots, at half the best peer's top rate; beside hashicorp and dragonboat, not etcd",
		family: sustained, work: "load=50%", unit: "p50-us", secondUnit: "p99-us", peers: []string{"hashicorp", "dragonboat"},
	},
	{
		primitive: "consensus", label: "put, three processes of `coterie serve`, TCP, fsync, 256 B, 64 callers", readme: true,
		family: "BenchmarkEmbed", work: "work=put/callers=64", unit: "calls/s", peers: []string{"etcd"},
	},
	{
		primitive: "consensus", label: "get, three processes of `coterie serve`, TCP, 256 B, 64 callers",
		family: "BenchmarkEmbed", work: "work=get/callers=64", unit: "calls/s", peers: []string{"etcd"},
	},
	{
		primitive: "consensus", label: "put by HTTP and JSON, three processes of `coterie serve`, TCP, fsync, 256 B, 64 callers",
		family: "BenchmarkEmbed", work: "work=put-json/callers=64", unit: "calls/s", peers: []string{"etcd"},
	},
	{
		primitive: "consensus", label: "1,000 watchers of one prefix under writes, three processes of `coterie serve`, TCP, fsync",
		family: "BenchmarkEmbedWatch", work: "watchers=1000", unit: "events/s", peers: []string{"etcd"},
	},
	{
		primitive: "consensus", label: "the same: latency of unrelated writes",
		family: "BenchmarkEmbedWatch", work: "watchers=1000", unit: "p99-us", peers: []string{"etcd"},
	},
	{
		primitive: "consensus", label: "queue, three nodes and their clients in one process, TCP between nodes, fsync, 100 B; JetStream's default does not sync",
		family: "BenchmarkMQ", work: "work=queue/nodes=3", unit: "msgs/s", peers: []string{"jetstream", "jetstream-default"},
	},
	{
		primitive: "clock", label: "a Lamport clock witnesses a time",
		family: "BenchmarkLamport", work: "op=witness/procs=1", unit: "ns/op", peers: []string{"serf"},
	},
	{
		primitive: "clock", label: "the same on all cores at once; serf does not count a late time",
		family: "BenchmarkLamport", work: "op=witness/procs=all", unit: "ns/op", peers: []string{"serf"},
	},
	{
		primitive: "crdt", label: "a replica applies an edit of a record",
		family: "BenchmarkRecord", work: "work=apply", unit: "ns/edit", peers: []string{"yjs"},
	},
	{
		primitive: "replication", label: "write-ahead log, fsync, 64 appenders; tidwall has no checksums",
		family: "BenchmarkWALAppendSync", work: "appenders=64", unit: "records/s", peers: []string{"tidwall", "raft-wal"},
	},
	{
		primitive: "quorum", label: "a tally of five votes; etcd only evaluates votes that are already recorded",
		family: "BenchmarkTally", work: "system=majority/n=5", unit: "ns/op", peers: []string{"etcd"},
	},
	{
		primitive: "membership", label: "32 nodes join until all see all",
		family: "BenchmarkJoin", work: "nodes=32", unit: "all-ms", peers: []string{"memberlist"},
	},
	{
		primitive: "hashring", label: "a lookup on a ring of 100 nodes, with 20 points for each node",
		family: "BenchmarkLocate", work: "scheme=ring20/nodes=100", unit: "ns/op", peers: []string{"buraksezer"},
	},
	{
		primitive: "hashring", label: "one node joins or leaves the default table of 100",
		family: "BenchmarkUpdate", work: "scheme=default/nodes=100", unit: "ns/update", peers: []string{"rebuild"},
	},
	{
		primitive: "lock", label: "16 callers contend for a lock on three nodes in their own process; each peer has one node, behind TCP",
		family: "BenchmarkLock", work: "callers=16", unit: "calls/s", peers: []string{"etcd", "redsync", "redsync-default"},
	},
	{
		primitive: "txn", label: "two-phase commit, fsync, four resources that take 400 µs for a call, 64 clients",
		family: "BenchmarkTwoPhase", work: "resource=400us/clients=64", unit: "commits/s", peers: []string{"floor"},
	},
	{
		primitive: "txn", label: "two-phase commit, fsync, four resources that return at once, 512 clients",
		family: "BenchmarkTwoPhase", work: "clients=512", unit: "commits/s", peers: []string{"floor"},
	},
	{
		primitive: "txn", label: "transactions, one process, in memory, 16 B, 16 callers", readme: true,
		family: "BenchmarkMVCC", work: "op=txn/keys=disjoint", unit: "txns/s", peers: []string{"badger"},
	},
	{
		primitive: "transport", label: "RPC, both ends in one process, TCP, 64 B, 64 callers; a message on an open gRPC stream has no deadline or status", readme: true,
		family: "BenchmarkEcho", work: "size=64/callers=64", unit: "calls/s", peers: []string{"grpc-stream", "nats", "netrpc"},
	},
}

// ownColumns are parts of this library whose names do not begin with "coterie".
var ownColumns = []string{"hotstuff", "maps", "mvcc", "ot", "paxoscommit", "raft", "tendermint", "text", "view", "wal"}

// baselines are columns that no user would choose instead of this library. benchmarks/README.md explains each one.
var baselines = []string{
	"aes-gcm", "alternating", "atomic", "bare-tcp", "by-hand", "disk", "floor", "floor-redo", "goroutines", "hash", "loop", "map", "mod",
	"mutex", "mux", "raw", "rebuild", "scan", "shardmap", "slice", "store-alone", "timenow", "unwrapped",
}

func isOwn(impl string) bool {
	return strings.HasPrefix(impl, ours) || slices.Contains(ownColumns, impl)
}

// isPeer is true for an unknown column, so that a new library's wins are never hidden.
func isPeer(impl string) bool { return !isOwn(impl) && !slices.Contains(baselines, impl) }
