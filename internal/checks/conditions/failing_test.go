package conditions

import (
	"slices"
	"strings"
)

// mode says how the test treats a listed scenario.
type mode int

const (
	everyRun    mode = iota // it must fail
	someRuns                // the order of goroutines decides, so either result passes
	beyondLimit             // it must fail, because it exceeds a limit that the godoc states
)

// fault is a known fault of some packages in one row.
type fault struct {
	packages  string // the names of their subtests, with spaces between them
	row       int
	scenarios string // with commas between them
	mode      mode
	effect    string // for the user
}

func knownFault(a *adapter, row int, scenario string) (fault, bool) {
	scenario = strings.TrimSuffix(scenario, " on a Mux")
	i := slices.IndexFunc(failing, func(f fault) bool {
		return slices.Contains(strings.Fields(f.packages), a.shortName()) && f.row == row && slices.Contains(strings.Split(f.scenarios, ", "), scenario)
	})
	if i < 0 {
		return fault{}, false
	}
	return failing[i], true
}

const (
	eachRestore = "running, running leader last, stopped, stopped leader last"
)

// failing lists the scenarios that fail. Delete a scenario, or its line, when it holds.
var failing = []fault{
	{"epaxos", 18, eachRestore, everyRun, "The older copies stop with `ErrDiskLost`, and there is no way back. The package is for study."},
	{"dgc", 18, eachRestore, everyRun, "New objects get the IDs of live objects. The package is for study."},
	{
		"dgc", 19, "one Method, half Method, absent Method", someRuns,
		"A node with another `Method` may create objects before it is rejected, and loses them. The package is for study.",
	},
	{"broadcast", 20, "all members, one stays", beyondLimit, "A group can use only 64 names in its lifetime. `Start` rejects the next one."},
	{
		"hotstuff tendermint", 21, "64 at all nodes", everyRun,
		"A link must carry the longest block in a tenth of `Timeout`, or copies fill it. The packages are for study.",
	},
	{
		"pbft", 21, "reads of a remote client", beyondLimit,
		"Set the client's `TryTimeout` above the time that its responses need. " +
			"Otherwise the client asks all replicas, and each of them sends the response.",
	},
	{"epaxos", 21, "64 at all nodes", everyRun, "Commands that wait in a queue are sent again, until copies fill the link. The package is for study."},
	{
		"chain", 25, "start and stop, start and stop with stalls, start and stop on slow disks", beyondLimit,
		"A node that starts alone has the others removed. It warns, because it cannot tell whether its disk is intact. " +
			"Set `RestartWait` to twice the time that all nodes need to start.",
	},
}

// limits has the cases beside the scenarios of a row in which its demand does not hold. The godocs of the packages state them.
var limits = map[int][]string{
	4: {
		"`paxoscommit` notices only the loss of an acceptor. An empty node of `dgc` can use IDs again before a peer answers.",
	},
	7: {
		"Limits such as `MaxBytes` reach the log when all members have run together. Each replay decides earlier writes by its own Config.",
		"Do not restart a node of an election with only itself in `Peers`. " +
			"If its former peers do not respond, it becomes the leader, even though they may have another leader behind a partition.",
	},
	11: {"A dead client keeps its locks until their time ends, in `leased` and `percolator`."},
	12: {"The scenario of a full store runs on `kv.Store` and `mq.Store`. With `percolator` a full store can reject a delete too."},
	13: {"While the clock of the leader is ahead, leases and the deadlines of messages can end early."},
	17: {"Raft and Paxos take a node for a copy only if its Config and its log agree on no address."},
	18: {
		"Without the gap of `UnsafeRecover`, fencing tokens from after the copies come again. A transaction from after the first copy can split.",
		"`chain` and `primarybackup` do not work with a master that is older than their newest copy.",
	},
	19: {"Nodes compare their settings only when they meet. A node whose own `Peers` or quorums need nobody else works alone until then."},
	20: {
		"With a `consensus.Durable`, compaction pauses for up to a minute after a transfer. So `paxos-durable` has 30 s between replacements.",
		"A key of `leaderless` keeps one version entry for each replica that has written it. The test allows a write 16 more bytes for each past member.",
		"A counter or vector of `crdt` keeps one entry for each past writer.",
		"Without `Dynamic`, nodes of `crdt-gossip` exchange such vectors to collect tombstones. The test allows 100 bytes a second for each past member.",
		"`twophase` runs without `Peers` here. Its coordinator waits forever for a participant that crashes for good before its acknowledgement.",
		"Each new member of `broadcast-gossip` keeps a message for `Keep` again. While members join more often than that, only `MaxBytes` bounds the messages.",
		"With `swim`, `scuttlebutt` and both broadcasts, the application copies its data to a new member.",
		"With `swim`, each replacement waits until the members have noticed the departure. If members crash faster than that, news can take over 30 s.",
	},
	21: {
		"One message must cross a link within the election timeout, or within `Timeout` with `leaderless`. At 1 MiB/s, keep values below about 700 KiB, or raise the timeout.",
		"`pbft`, both gossips, the relays of `broadcast` and the repairs of `chain` cannot tell a lost long message from a queued one. On a link that they have not measured, they wait 4 to 8 s more for each MiB before they repeat it.",
		"While long values are in flight, a Paxos leader that hears nobody resigns up to one election timeout later.",
		"A Raft witness gets all results from the leader. Many long results at once can then time out.",
		"A follower gets all results of up to 4 KiB from the leader, so hundreds of them at once can delay its heartbeats.",
		"The kernel of a hung node still sends the rest of its socket buffer. A remote client that receives a long response fails over only after that.",
		"Remote clients that share one saturated link may repeat their writes: use one client for each process.",
		"After an idle time, a sender begins with 256 KiB in flight, and doubles that in each round trip. So a burst takes a few round trips also on a free link.",
		"The large value of a single writer crosses its links in turn: two links through a follower, and up to three in a chain.",
		"The messages of locks, elections, commit protocols, `merkle` and the membership packages are too short to fill a link.",
	},
	22: {
		"`SetPeers` of `crdt-gossip` and `Found` of `raft` last for one process. After a crash, `broadcast` delivers a message again if its `Confirm` was not yet saved.",
		"A cancelled saga is still `Done` if its last step is already running, and succeeds.",
	},
	23: {"`View` of `chain` and `primarybackup` is the group's configuration, and stays as it was. Ask `Status` whether a node leads."},
	24: {
		"A commit of `percolator` writes its key twice, each time with all versions that a snapshot may need. The test allows it 32 times the changes.",
		"The old versions of `percolator` count as 256 KiB of state.",
		"A write of `saga` stores its value as an input and as a result. The test allows it 16 times the changes.",
		"The history of `ot`, up to 2 MiB, counts as state. So its load stays below the limit of the disk.",
		"The records of `leased`, `centralized`, `dgc`, `stream`, the elections and the commit protocols are too short to reach the limit of the disk here.",
		"The heap is not judged across restarts. A state of 2 MiB does not show how the writes of a package with a threshold of 4 MiB grow.",
	},
}
