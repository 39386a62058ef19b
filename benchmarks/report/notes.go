package main

// notes stand above the table of their family. They name each difference between the work of two columns, and other
// facts without which a figure would mislead.
var notes = map[string][]string{
	"BenchmarkAccessEcho": {"The ratio varies from 0.72 to 0.85 between runs."},
	"BenchmarkAccessToken": {
		"For a new token, coterie calls golang-jwt and also caches the result.",
		"coterie finds a known token in its cache. The peer has no cache, and verifies an HMAC, its fastest algorithm.",
	},
	"BenchmarkBackup": {"An incremental backup also verifies the files that it builds on."},
	"BenchmarkBuild":  {ringPoints},
	"BenchmarkCacheHitRatio": {
		"The rules of the default policy were chosen on these traces and on similar generated traces.",
		"Do not compare the times, because otter and theine wait for their evictions here.",
	},
	"BenchmarkClosest": {"A place has 64 bits in coterie, and 256 bits in libp2p."},
	"BenchmarkCluster": {
		"Only `coterie-paxos` and `coterie-snapshots` take snapshots, so compare Paxos with that column of Raft. " +
			"Paxos needs its snapshots to bound the log in memory.",
		bareEtcd,
	},
	"BenchmarkClusterFollower": {"Only coterie has a session. The peers could apply a repeated command twice.", bareEtcd},
	"BenchmarkCurl": {
		"coterie's three nodes share the cores, sync three copies, and hash each chunk. `webdav` keeps one copy, without a sync or a checksum.",
		"A row is the median of three files.",
	},
	"BenchmarkEcho": {
		"`grpc-stream` does less than a call: each caller sends messages on one open stream. " +
			"A message has no method, deadline or status of its own. `grpc-unary` makes whole calls.",
		"`nats` does more: each call passes through a broker.",
	},
	"BenchmarkEmbed": {
		etcdOnDisk,
		"In the row `put-json`, the handler of `coterie serve` takes a sixth of the processor time. The HTTP client takes almost a third.",
	},
	"BenchmarkEmbedWatch": {
		etcdOnDisk,
		"The processors are the limit. A watch of coterie that is behind gets all its events in one response, so the ratio shrinks with fewer writes.",
	},
	"BenchmarkFailover": {
		"A sample has one round, so its two percentiles are equal.",
		"After a kill, coterie notices the closed connection. The peers wait for their election timeout.",
	},
	"BenchmarkKVMemory":     {etcdOnDisk},
	"BenchmarkLinearizable": {"porcupine gives up after 10 s, so such a time is a lower bound."},
	"BenchmarkLocate":       {ringPoints, "buraksezer looks a key up in a table of partitions, and searches no ring."},
	"BenchmarkLock": {
		"coterie syncs on three nodes, and etcd and Redis on one.",
		"The peers' clients use TCP. coterie's nodes and clients talk in memory, apart from the clients of the rows `client=tcp`.",
		"redsync has no queue and no fencing token. Its waiters poll each millisecond.",
	},
	"BenchmarkMQ": {
		"`work=queue/nodes=1`: JetStream confirms an acknowledgement before it is on the disk, also in the column `jetstream`.",
		"`work=append`: coterie confirms a batch of messages at once, and JetStream confirms each message.",
		"`work=read`: coterie reads from memory. JetStream reads its file store, through the NATS protocol.",
	},
	"BenchmarkMVCC": {"In the rows `op=read`, coterie calls `Store.Get`. Badger has no such call, and opens a transaction for each read."},
	"BenchmarkOTApply": {
		"Most time of `Apply` goes to the new string. `coterie-append` reuses a buffer, as `ot.Server` does.",
		"Nothing reads the result in Node.js, so it need not copy the text.",
		warmNode,
	},
	"BenchmarkOTTransform": {warmNode},
	"BenchmarkPercolator":  {"`tikv` is TiKV's client on a mock for tests. The row says nothing about a TiKV cluster."},
	"BenchmarkRaftDurable": {oneProcess},
	"BenchmarkRaftMemory":  {oneProcess},
	"BenchmarkRecord": {
		warmNode,
		"The build of Yjs makes no deltas, while coterie makes one for each record.",
		"The column `maps` is an `ORMap` of `ORMap`s of string registers.",
	},
	"BenchmarkRedis": {
		"coterie's three nodes share the cores and sync three copies, while Redis keeps one copy. The figures come from three alternating pairs.",
		"coterie sends each `op=get` through its Raft group, while Redis only reads its memory.",
		"Many keys spread a pipeline over 16 Raft groups, so each batch is smaller.",
	},
	"BenchmarkResilience": {"`gobreaker` is only a breaker. The other columns also have a retry and a rate limiter."},
	"BenchmarkRingMemory": {ringPoints},
	"BenchmarkShard":      {"Check runs at the first owner of a range. At another owner, or in a list, it reads more memory."},
	"BenchmarkSort":       {"`sort` is one process, and does not sync. coterie passes files between processes, and syncs its output."},
	"BenchmarkStream": {
		"A task with batches of 1 beats one appender, because its waiting batches share a sync. A task also encodes its panes and sends them to a sink.",
	},
	"BenchmarkTally": {"coterie records each vote, and knows the outcome after each. etcd evaluates a map of recorded votes once."},
	"BenchmarkTunnel": {
		"Each column has one layer of mutual TLS 1.3. The servers carry no other calls.",
		"`hashicorp-grpc` is hashicorp/raft on Jille/raft-grpc-transport. It has the same gRPC options as `coterie-grpctunnel`.",
	},
	"BenchmarkTunnelFailover": {
		"One caller at each follower writes through a `consensus.Proposer`. The pause is the longest time between two commits of a caller.",
		"A write fails after 1 s, which is the election timeout. A failed write in a row `cause=close` fails the family.",
		"A sample has about five kills, or eleven graceful stops. Each of them has a new cluster.",
	},
	"BenchmarkTwoPhase": {
		"`floor` calls the same resources as `coterie` and `paxoscommit`, and `floor-redo` those of `coterie-redo`. " +
			"A floor has both phases and the syncs of two-phase commit, but encodes no message and can recover nothing.",
		"With `resource=400us`, each Prepare and each Commit sleeps. A tick each 100 µs keeps Go from stretching that sleep to 1 ms.",
		"Badger commits in one store, without a protocol. The other columns have five nodes, each with a synced log.",
		"With 512 clients the processors are the limit, and not the disk.",
	},
	"BenchmarkUpdate":          {ringPoints},
	"BenchmarkWALAppendNoSync": {noChecksums},
	"BenchmarkWALAppendSync":   {noChecksums, "raft-wal and tidwall get their batches from the same group commit as `loop`."},
	"BenchmarkWALReplay": {
		"tidwall does less: it has no checksums, and reads each file once. coterie verifies the records in `Open`, and again in `Replay`.",
		"raft-wal reads a tenth of the records, from a log that is already open. So compare the rates, and not the times.",
	},
}

// Several families share these notes.
const (
	bareEtcd    = "`etcd` sends its messages on a bare TCP connection, without checksums."
	etcdOnDisk  = "etcd also keeps its keys and revisions in a database on disk. coterie keeps them in memory, beside its journal."
	noChecksums = "tidwall writes no checksums."
	oneProcess  = "The three nodes share one process. `etcd` and `hashicorp` pass their messages as structs, while coterie encodes them. Only dragonboat uses TCP."
	ringPoints  = "`ring20` has 20 points for each node, as the peers have. `ring` has coterie's default of 256 points, which spreads the keys more evenly."
	warmNode    = "Node.js warms up first, because its first run is much slower."
)
