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
	{"chain", 3, "cut, from the leader, to the leader", someRuns, viewChurn},
	{"chain", 3, "deaf leader, deaf follower", everyRun, deafMember},
	{"epaxos", 3, "deaf leader, deaf follower", everyRun, deafProposer},
	{"primarybackup", 3, "deaf leader, deaf follower", everyRun, deafMember},

	{"abd", 4, "empty, empty writer, empty halfway, lost greeting", everyRun, staleCounts},
	{"broadcast", 4, "empty, empty halfway", everyRun, ownWritesLost},
	{"bully", 4, "empty writer, older writer", everyRun, oldToken},
	{"centralized", 4, "empty writer, older writer", everyRun, oldToken},
	{"chain", 4, "empty, empty writer, empty halfway, lost greeting", everyRun, staleCounts},
	{"crdt-gossip", 4, "empty, empty writer, empty halfway, older, older writer, former, lost greeting, peer restarts", everyRun, ownWritesLost},
	{"dgc", 4, "empty, empty writer, empty halfway, older, older writer, former, lost greeting, peer restarts", everyRun, sameID},
	{"leaderless", 4, "empty, empty writer, empty halfway, older, older writer, former, lost greeting, peer restarts", everyRun, staleCounts},
	{"paxoscommit", 4, "empty writer, empty halfway", everyRun, split},
	{"primarybackup", 4, "older, former, lost greeting, peer restarts", everyRun, staleCounts},
	{"twophase", 4, "empty writer", everyRun, inDoubt},

	{"abd", 5, "other group", everyRun, foreignFolder},
	{"broadcast", 5, "other group", everyRun, foreignFolder},
	{"bully", 5, "other node", everyRun, otherNode},
	{"bully", 5, "other group", everyRun, foreignFolder},
	{"centralized", 5, "other node", everyRun, otherNode},
	{"centralized", 5, "other group", everyRun, foreignFolder},
	{"crdt-gossip", 5, "other node", everyRun, otherNode},
	{"crdt-gossip", 5, "other group", everyRun, foreignFolder},
	{"epaxos", 5, "other group", everyRun, foreignFolder},
	{"kv", 5, "other node", everyRun, otherNode},
	{"leaderless", 5, "other group", everyRun, foreignFolder},
	{"leased", 5, "other node", everyRun, otherNode},
	{"mq", 5, "other node", everyRun, otherNode},
	{"paxos", 5, "other node", everyRun, otherNode},
	{"paxoscommit", 5, "other group", everyRun, foreignFolder},
	{"pbft", 5, "other node", everyRun, otherNode},
	{"pbft", 5, "other group", everyRun, foreignFolder},
	{"raft", 5, "other node", everyRun, otherNode},
	{"ring", 5, "other node", everyRun, otherNode},
	{"ring", 5, "other group", everyRun, foreignFolder},
	{"twophase", 5, "other group", everyRun, foreignFolder},

	{"abd", 6, "one way, both ways", everyRun, groupsMix},
	{"broadcast", 6, "one way, both ways", everyRun, groupsMix},
	{"broadcast-gossip", 6, "both ways", everyRun, groupsMix},
	{"bully", 6, "both ways", everyRun, noRefusal},
	{"centralized", 6, "both ways", everyRun, noRefusal},
	{"crdt-gossip", 6, "one way, both ways", everyRun, groupsMix},
	{"leaderless", 6, "both ways", everyRun, groupsMix},
	{"paxoscommit", 6, "both ways", everyRun, mixedVotes},
	{"ring", 6, "both ways", everyRun, noRefusal},
	{"twophase", 6, "both ways", everyRun, mixedVotes},

	{"abd", 7, "one System", everyRun, otherQuorums},
	{"broadcast-gossip", 7, "one MaxMessage", everyRun, dropsLong},
	{"bully", 7, "one Peers", everyRun, otherPeers},
	{"centralized", 7, "one Peers", everyRun, otherPeers},
	{"chain", 7, "one ValidateVersion", everyRun, otherValidate},
	{"chain", 7, "all ValidateVersion", everyRun, replayValidate},
	{"epaxos", 7, "all ValidateVersion", everyRun, replayValidate},
	{"hotstuff", 7, "one MaxBytes, all MaxBytes", everyRun, otherLimit},
	{"hotstuff", 7, "one ValidateVersion", everyRun, otherValidate},
	{"hotstuff", 7, "all ValidateVersion", everyRun, replayValidate},
	{"kv", 7, "all ValidateVersion", everyRun, replayValidate},
	{"leaderless", 7, "one N", everyRun, otherQuorums},
	{"paxos", 7, "all ValidateVersion", everyRun, replayValidate},
	{"pbft", 7, "one MaxBytes, all MaxBytes", everyRun, otherLimit},
	{"pbft", 7, "one ValidateVersion", everyRun, otherValidate},
	{"pbft", 7, "all ValidateVersion", everyRun, replayValidate},
	{"primarybackup", 7, "one ValidateVersion", everyRun, otherValidate},
	{"primarybackup", 7, "all ValidateVersion", everyRun, replayValidate},
	{"raft", 7, "all ValidateVersion", everyRun, replayValidate},
	{"ring", 7, "one Peers", everyRun, otherPeers},
	{"tendermint", 7, "one MaxBytes, all MaxBytes", everyRun, otherLimit},
	{"tendermint", 7, "one ValidateVersion", everyRun, otherValidate},
	{"tendermint", 7, "all ValidateVersion", everyRun, replayValidate},

	{"abd", 9, "procedure", everyRun, neverCounts},
	{"broadcast", 9, "procedure", everyRun, noNewName},
	{"epaxos", 9, "short messages", everyRun, longPieces},
	{"hotstuff", 9, "short messages", everyRun, longPieces},
	{"pbft", 9, "short messages", everyRun, longPieces},
	{"primarybackup", 9, "procedure", everyRun, refilledStalls},
	{"tendermint", 9, "short messages", everyRun, longPieces},

	{"hotstuff", 10, "damaged, gone", everyRun, noNewSnapshot},
	{"tendermint", 10, "damaged, gone", everyRun, noNewSnapshot},

	{"crdt-gossip", 12, "disk", everyRun, notDurable},

	{"chain", 13, "lease", everyRun, leaseStays},
	{"primarybackup", 13, "lease", everyRun, leaseStays},
}

// The effects, as docs/guarantees.md shows them.
const (
	viewChurn      = "The two ends of the link have each other removed again and again, and writes fail."
	deafMember     = "A node that hears nobody stays in the view, and all writes wait."
	deafProposer   = "A replica that hears nobody delays each conflicting write by about one time-out."
	staleCounts    = "The node counts as if it had its data, and reads miss acknowledged writes."
	ownWritesLost  = "The node acknowledges writes that the other nodes never get."
	oldToken       = "A token or an epoch is given out twice, or goes back."
	sameID         = "A new object gets the ID of a live object."
	split          = "An acceptor with an empty journal votes, and a decision splits."
	inDoubt        = "After the coordinator loses its journal, a participant never commits an acknowledged transaction."
	foreignFolder  = "The node runs on a folder of another group, and no log says so."
	otherNode      = "The node runs on another node's `Journal`. Only `wal.Config.Owner`, which `Config.Dir` sets, prevents that."
	groupsMix      = "The nodes accept the other group's messages. Data mixes, or nodes stop working."
	noRefusal      = "The nodes take the other group's messages, and no log says so. Tokens can go back, and a lock can block."
	mixedVotes     = "The nodes take the other group's messages, and a decision splits."
	otherQuorums   = "A node with other quorums acknowledges a write that the other nodes miss."
	dropsLong      = "A node with a lower `MaxMessage` drops longer messages, and its application gets no error."
	otherPeers     = "A node with other `Peers` gets no clear refusal. Tokens go back, calls wait for ever, or the start fails with \"malformed input\"."
	otherLimit     = "A node with a lower `MaxBytes` drops acknowledged writes, also in a replay."
	otherValidate  = "A node with another `ValidateVersion` goes on, and its reads miss acknowledged writes."
	replayValidate = "After a restart of all nodes with another `Validate`, the replay drops acknowledged writes."
	neverCounts    = "While another member is down, the node with the new disk never counts again."
	noNewName      = "The sound nodes do not start with a new name in `Peers`."
	longPieces     = "The newcomer stays behind if a message may have at most 64 KiB."
	refilledStalls = "If the refilled backup becomes the primary, it acknowledges no write."
	noNewSnapshot  = "The sender writes no new snapshot, and the newcomer stays behind."
	notDurable     = "Update returns nil before the journal fails, and the change is lost."
	leaseStays     = "The log's clock stands still for a month, so no lease ends."
)
