package conditions

import (
	"slices"
	"strings"
)

// mode says how the test treats a listed scenario.
type mode int

const (
	everyRun mode = iota // it must fail
	someRuns             // the order of goroutines decides, so either result passes
	notRun               // it would panic or spin in a goroutine of the package
)

// fault is a known fault of one package in one row.
type fault struct {
	pkg       string // the name of its subtest
	row       int
	scenarios string // with commas between them
	mode      mode
	effect    string // for the user
}

func knownFault(pkg string, row int, scenario string) (fault, bool) {
	i := slices.IndexFunc(failing, func(f fault) bool {
		return f.pkg == shortName(pkg) && f.row == row && slices.Contains(strings.Split(f.scenarios, ", "), scenario)
	})
	if i < 0 {
		return fault{}, false
	}
	return failing[i], true
}

// failing lists the scenarios that fail. Delete a scenario, or its line, when it holds.
var failing = []fault{
	{"centralized", 1, "other calls", everyRun, tryBusy},
	{"maekawa", 1, "other calls", everyRun, tryBusy},
	{"ricart", 1, "other calls", everyRun, tryBusy},
	{"suzuki", 1, "other calls", everyRun, tryBusy},
	{"tokenring", 1, "other calls", everyRun, tryBusy},

	{"maekawa", 2, "leader, follower, slow leader", everyRun, needsAll},
	{"ricart", 2, "leader, follower, slow leader", everyRun, needsAll},
	{"suzuki", 2, "leader, follower, slow leader", someRuns, tokenStaysLost},

	{"centralized", 3, "from the leader, deaf leader", everyRun, lockBlocked},
	{"chain", 3, "cut, from the leader, to the leader", everyRun, viewChurn},
	{"chain", 3, "deaf leader, deaf follower", everyRun, deafMember},
	{"epaxos", 3, "deaf leader, deaf follower", everyRun, deafProposer},
	{"leaderless", 3, "deaf leader, deaf follower", everyRun, deafReplica},
	{"maekawa", 3, "cut, from the leader, to the leader, deaf leader, deaf follower", everyRun, linkBlocks},
	{"primarybackup", 3, "deaf leader, deaf follower", everyRun, deafMember},
	{"ricart", 3, "cut, from the leader, to the leader, deaf leader, deaf follower", everyRun, linkBlocks},
	{"suzuki", 3, "deaf leader, deaf follower", everyRun, lockBlocked},
	{"swim", 3, "large values", everyRun, noMetadata},
	{"tokenring", 3, "from the leader", everyRun, slowRing},
	{"tokenring", 3, "deaf leader, deaf follower", everyRun, lockBlocked},

	{"abd", 4, "empty, empty writer, empty halfway, lost greeting", everyRun, staleCounts},
	{"broadcast", 4, "empty, empty halfway", everyRun, ownWritesLost},
	{"bully", 4, "empty writer, older writer", everyRun, oldToken},
	{"centralized", 4, "empty writer, older writer", everyRun, oldToken},
	{"chain", 4, "empty, empty writer, empty halfway, lost greeting", everyRun, staleCounts},
	{"crdt-gossip", 4, "empty, empty writer, empty halfway, older, older writer, former, lost greeting, peer restarts", everyRun, ownWritesLost},
	{"dgc", 4, "empty, empty writer, empty halfway, older, older writer, former, lost greeting, peer restarts", everyRun, sameID},
	{"kv", 4, "former, lost greeting, peer restarts", everyRun, staleCounts},
	{"leaderless", 4, "empty, empty writer, empty halfway, older, older writer, former, lost greeting, peer restarts", everyRun, staleCounts},
	{"leased", 4, "former, lost greeting, peer restarts", everyRun, oldToken},
	{"maekawa", 4, "empty, empty writer, empty halfway, older, older writer, former, lost greeting, peer restarts", someRuns, oldToken},
	{"mq", 4, "former, lost greeting, peer restarts", everyRun, staleCounts},
	{"paxos", 4, "lost greeting", everyRun, staleCounts},
	{"paxoscommit", 4, "empty writer, empty halfway", everyRun, split},
	{"primarybackup", 4, "empty, empty writer, empty halfway, older, older writer, former, lost greeting, peer restarts", notRun, staleSpins},
	{"raft", 4, "former, lost greeting, peer restarts", everyRun, staleCounts},
	{"ricart", 4, "empty, empty writer, empty halfway, older, older writer, former, lost greeting, peer restarts", someRuns, oldToken},
	{"suzuki", 4, "empty, empty writer, empty halfway, older, older writer, former, lost greeting, peer restarts", someRuns, oldToken},
	{"twophase", 4, "empty writer", everyRun, inDoubt},

	{"abd", 5, "other group", everyRun, foreignFolder},
	{"broadcast", 5, "other group", everyRun, foreignFolder},
	{"bully", 5, "other node", everyRun, otherNode},
	{"bully", 5, "other group", everyRun, foreignFolder},
	{"centralized", 5, "other node", everyRun, otherNode},
	{"centralized", 5, "other group", everyRun, foreignFolder},
	{"chain", 5, "other machine", everyRun, otherKind},
	{"chain", 5, "no journal", everyRun, noJournal},
	{"crdt-gossip", 5, "other node", everyRun, otherNode},
	{"crdt-gossip", 5, "other group", everyRun, foreignFolder},
	{"epaxos", 5, "other group", everyRun, foreignFolder},
	{"epaxos", 5, "other machine", everyRun, otherKind},
	{"hotstuff", 5, "other machine", everyRun, otherKind},
	{"kv", 5, "other node", everyRun, otherNode},
	{"kv", 5, "other machine", everyRun, otherKind},
	{"leaderless", 5, "other group", everyRun, foreignFolder},
	{"leased", 5, "other node", everyRun, otherNode},
	{"maekawa", 5, "other node", everyRun, otherNode},
	{"maekawa", 5, "other group", everyRun, foreignFolder},
	{"mq", 5, "other node", everyRun, otherNode},
	{"mq", 5, "other machine", everyRun, otherKind},
	{"paxos", 5, "other node", everyRun, otherNode},
	{"paxos", 5, "other machine", everyRun, otherKind},
	{"paxoscommit", 5, "other group", everyRun, foreignFolder},
	{"pbft", 5, "other node", everyRun, otherNode},
	{"pbft", 5, "other group", everyRun, foreignFolder},
	{"pbft", 5, "other machine", everyRun, otherKind},
	{"primarybackup", 5, "other machine", everyRun, otherKind},
	{"primarybackup", 5, "no journal", everyRun, noJournal},
	{"raft", 5, "other node", everyRun, otherNode},
	{"raft", 5, "other machine", everyRun, otherKind},
	{"ricart", 5, "other node", everyRun, otherNode},
	{"ricart", 5, "other group", everyRun, foreignFolder},
	{"ring", 5, "other node", everyRun, otherNode},
	{"ring", 5, "other group", everyRun, foreignFolder},
	{"suzuki", 5, "other node", everyRun, otherNode},
	{"suzuki", 5, "other group", everyRun, foreignFolder},
	{"tendermint", 5, "other machine", everyRun, otherKind},
	{"tokenring", 5, "other node", everyRun, otherNode},
	{"tokenring", 5, "other group", everyRun, foreignFolder},
	{"twophase", 5, "other group", everyRun, foreignFolder},

	{"abd", 6, "one way, both ways", everyRun, groupsMix},
	{"broadcast", 6, "one way, both ways", everyRun, groupsMix},
	{"broadcast-gossip", 6, "both ways", everyRun, groupsMix},
	{"bully", 6, "both ways", everyRun, noRefusal},
	{"centralized", 6, "both ways", everyRun, noRefusal},
	{"crdt-gossip", 6, "one way, both ways", everyRun, groupsMix},
	{"kv", 6, "both ways", everyRun, forwarded},
	{"leaderless", 6, "both ways", everyRun, groupsMix},
	{"leased", 6, "both ways", everyRun, forwarded},
	{"maekawa", 6, "both ways", everyRun, noRefusal},
	{"paxoscommit", 6, "both ways", everyRun, mixedVotes},
	{"raft", 6, "both ways", everyRun, forwarded},
	{"ricart", 6, "both ways", everyRun, noRefusal},
	{"ring", 6, "both ways", everyRun, noRefusal},
	{"suzuki", 6, "both ways", everyRun, noRefusal},
	{"tokenring", 6, "both ways", everyRun, noRefusal},
	{"twophase", 6, "both ways", everyRun, mixedVotes},

	{"abd", 7, "one System", everyRun, otherQuorums},
	{"broadcast-gossip", 7, "one MaxMessage", everyRun, dropsLong},
	{"bully", 7, "one Peers", everyRun, otherPeers},
	{"centralized", 7, "one Peers", everyRun, otherPeers},
	{"chain", 7, "one MaxBytes, all MaxBytes", everyRun, otherLimit},
	{"chain", 7, "one ValidateVersion", everyRun, otherValidate},
	{"chain", 7, "all ValidateVersion", everyRun, replayValidate},
	{"epaxos", 7, "all ValidateVersion", everyRun, replayValidate},
	{"hotstuff", 7, "one MaxBytes, all MaxBytes", everyRun, otherLimit},
	{"hotstuff", 7, "one ValidateVersion", everyRun, otherValidate},
	{"hotstuff", 7, "all ValidateVersion", everyRun, replayValidate},
	{"kv", 7, "one ValidateVersion", everyRun, otherValidate},
	{"kv", 7, "all ValidateVersion", everyRun, replayValidate},
	{"leaderless", 7, "one N", everyRun, otherQuorums},
	{"maekawa", 7, "one Peers", everyRun, otherPeers},
	{"paxos", 7, "one Quorums", everyRun, otherQuorums},
	{"paxos", 7, "all ValidateVersion", everyRun, replayValidate},
	{"pbft", 7, "one MaxBytes, all MaxBytes", everyRun, otherLimit},
	{"pbft", 7, "one ValidateVersion", everyRun, otherValidate},
	{"pbft", 7, "all ValidateVersion", everyRun, replayValidate},
	{"primarybackup", 7, "one MaxBytes, all MaxBytes", everyRun, otherLimit},
	{"primarybackup", 7, "one ValidateVersion", everyRun, otherValidate},
	{"primarybackup", 7, "all ValidateVersion", everyRun, replayValidate},
	{"raft", 7, "one ValidateVersion", everyRun, otherValidate},
	{"raft", 7, "all ValidateVersion", everyRun, replayValidate},
	{"ricart", 7, "one Peers", everyRun, otherPeers},
	{"ring", 7, "one Peers", everyRun, otherPeers},
	{"suzuki", 7, "one Peers", everyRun, otherPeers},
	{"tendermint", 7, "one MaxBytes, all MaxBytes", everyRun, otherLimit},
	{"tendermint", 7, "one ValidateVersion", everyRun, otherValidate},
	{"tendermint", 7, "all ValidateVersion", everyRun, replayValidate},
	{"tokenring", 7, "one Peers", everyRun, otherPeers},

	{"abd", 8, "log", everyRun, flood},
	{"broadcast", 8, "log", everyRun, flood},
	{"broadcast-gossip", 8, "log", everyRun, flood},
	{"bully", 8, "log", everyRun, flood},
	{"centralized", 8, "log", everyRun, flood},
	{"chain", 8, "log", everyRun, flood},
	{"chain", 8, "command", everyRun, newerCommand},
	{"crdt-gossip", 8, "log", everyRun, flood},
	{"dgc", 8, "log", everyRun, flood},
	{"epaxos", 8, "log", everyRun, flood},
	{"hotstuff", 8, "log", everyRun, flood},
	{"hotstuff", 8, "command", everyRun, newerCommand},
	{"kv", 8, "log", everyRun, flood},
	{"leaderless", 8, "log", everyRun, flood},
	{"leased", 8, "log", everyRun, flood},
	{"maekawa", 8, "log", everyRun, flood},
	{"mq", 8, "log", everyRun, flood},
	{"paxos", 8, "log", everyRun, flood},
	{"paxoscommit", 8, "log", everyRun, flood},
	{"pbft", 8, "log", everyRun, flood},
	{"pbft", 8, "command", everyRun, newerCommand},
	{"primarybackup", 8, "log", everyRun, flood},
	{"primarybackup", 8, "command", everyRun, newerCommand},
	{"raft", 8, "log", everyRun, flood},
	{"ricart", 8, "log", everyRun, flood},
	{"ring", 8, "log", everyRun, flood},
	{"scuttlebutt", 8, "log", everyRun, flood},
	{"suzuki", 8, "log", everyRun, flood},
	{"swim", 8, "log", everyRun, flood},
	{"tendermint", 8, "log", everyRun, flood},
	{"tendermint", 8, "command", everyRun, newerCommand},
	{"tokenring", 8, "log", everyRun, flood},
	{"twophase", 8, "log", everyRun, flood},

	{"abd", 9, "procedure", everyRun, neverCounts},
	{"broadcast", 9, "procedure", everyRun, noNewName},
	{"crdt-gossip", 9, "short messages", everyRun, longPieces},
	{"epaxos", 9, "short messages", everyRun, longPieces},
	{"hotstuff", 9, "short messages", everyRun, longPieces},
	{"maekawa", 9, "procedure", everyRun, needsAll},
	{"paxos", 9, "procedure", everyRun, neverCounts},
	{"pbft", 9, "short messages", everyRun, longPieces},
	{"primarybackup", 9, "procedure", everyRun, refilledStalls},
	{"tendermint", 9, "short messages", everyRun, longPieces},

	{"chain", 10, "damaged, gone", everyRun, noNewSnapshot},
	{"epaxos", 10, "damaged, gone", everyRun, noNewSnapshot},
	{"hotstuff", 10, "damaged, gone", everyRun, noNewSnapshot},
	{"primarybackup", 10, "damaged, gone", everyRun, noNewSnapshot},
	{"tendermint", 10, "damaged, gone", everyRun, noNewSnapshot},

	{"maekawa", 11, "peer", everyRun, needsAll},
	{"ricart", 11, "peer", everyRun, needsAll},
	{"suzuki", 11, "peer", someRuns, tokenStaysLost},

	{"crdt-gossip", 12, "disk", everyRun, notDurable},

	{"chain", 13, "lease", everyRun, leaseStays},
	{"primarybackup", 13, "lease", everyRun, leaseStays},
}

// The effects, as docs/guarantees.md shows them.
const (
	tryBusy        = "TryAcquire calls a free name busy."
	needsAll       = "A node that is down or silent blocks the lock."
	tokenStaysLost = "A lost token is not replaced while each caller waits for less than `Config.Lost`."
	lockBlocked    = "A node that can send but not receive blocks the lock for all nodes."
	viewChurn      = "The two ends of the link have each other removed again and again, and writes fail."
	deafMember     = "A node that hears nobody stays in the view, and all writes wait."
	deafProposer   = "A replica that hears nobody delays each conflicting write by about one time-out."
	deafReplica    = "A replica that hears nobody fails writes of its keys at other nodes."
	linkBlocks     = "One broken link blocks the lock for other nodes too."
	noMetadata     = "Long metadata does not reach a member that has no link to its owner."
	slowRing       = "The token waits for a time-out at the broken link in each round."
	staleCounts    = "The node counts as if it had its data, and reads miss acknowledged writes."
	ownWritesLost  = "The node acknowledges writes that the other nodes never get."
	oldToken       = "A token or an epoch is given out twice, or goes back."
	sameID         = "A new object gets the ID of a live object."
	split          = "An acceptor with an empty journal votes, and a decision splits."
	inDoubt        = "After the coordinator loses its journal, a participant never commits an acknowledged transaction."
	foreignFolder  = "The node runs on a folder of another group, and no log says so."
	otherNode      = "The node runs on another node's `Journal`. Only `wal.Config.Owner`, which `Config.Dir` sets, prevents that."
	otherKind      = "The node runs on the folder of another kind of state machine."
	noJournal      = "The node starts with snapshots and an empty journal."
	groupsMix      = "The nodes accept the other group's messages. Data mixes, or nodes stop working."
	noRefusal      = "The nodes take the other group's messages, and no log says so. Tokens can go back, and a lock can block."
	mixedVotes     = "The nodes take the other group's messages, and a decision splits."
	forwarded      = "A follower forwards a write to the other group's leader, which applies it."
	otherQuorums   = "A node with other quorums acknowledges a write that the other nodes miss."
	dropsLong      = "A node with a lower `MaxMessage` drops longer messages, and its application gets no error."
	otherPeers     = "A node with other `Peers` gets no clear refusal. Tokens go back, calls wait for ever, or the start fails with \"malformed input\"."
	otherLimit     = "A node with a lower `MaxBytes` drops acknowledged writes, also in a replay."
	otherValidate  = "A node with another `ValidateVersion` goes on, and its reads miss acknowledged writes."
	replayValidate = "After a restart of all nodes with another `Validate`, the replay drops acknowledged writes."
	flood          = "Each bad message causes a line of log."
	newerCommand   = "A command of a newer format reaches the log, and stops or crashes each replica."
	neverCounts    = "While another member is down, the node with the new disk never counts again."
	noNewName      = "The sound nodes do not start with a new name in `Peers`."
	longPieces     = "The newcomer stays behind if a message may have at most 64 KiB."
	refilledStalls = "If the refilled backup becomes the primary, it acknowledges no write."
	noNewSnapshot  = "The sender writes no new snapshot, and the newcomer stays behind."
	notDurable     = "Update returns nil before the journal fails, and the change is lost."
	leaseStays     = "The log's clock stands still for a month, so no lease ends."
	staleSpins     = "An older copy becomes the primary, and reads miss acknowledged writes. An outdated node can spin."
)
