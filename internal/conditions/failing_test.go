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
	{"percolator", 1, "writes", someRuns, manyRounds},

	{"epaxos", 3, "deaf leader, deaf follower", everyRun, deafProposer},

	{"abd", 4, "empty, empty writer, empty halfway, lost greeting", everyRun, staleCounts},
	{"broadcast", 4, "empty, empty halfway", everyRun, ownWritesLost},
	{"dgc", 4, "lost greeting", everyRun, sameID},

	{"abd", 5, "other group", everyRun, foreignFolder},
	{"broadcast", 5, "other group", everyRun, foreignFolder},
	{"epaxos", 5, "other group", everyRun, foreignFolder},
	{"pbft", 5, "other node", everyRun, otherNode},
	{"pbft", 5, "other group", everyRun, foreignFolder},
	{"rpc", 5, "other node", everyRun, otherNode},
	{"rpc", 5, "other group", everyRun, foreignFolder},

	{"abd", 6, "one way, both ways", everyRun, groupsMix},
	{"broadcast", 6, "one way, both ways", everyRun, groupsMix},
	{"rpc", 6, "both ways", everyRun, otherServer},

	{"abd", 7, "one System", everyRun, otherQuorums},

	{"abd", 9, "procedure", everyRun, neverCounts},
	{"broadcast", 9, "procedure", everyRun, noNewName},
}

// The effects, as docs/guarantees.md shows them.
const (
	manyRounds    = "A commit takes many rounds of the store, together 5 to 11 s."
	otherServer   = "A server of the other group executes the call. Only certificates of different authorities prevent that."
	deafProposer  = "A replica that hears nobody delays each conflicting write by about one time-out."
	staleCounts   = "The node counts as if it had its data, and reads miss acknowledged writes."
	ownWritesLost = "The node acknowledges writes that the other nodes never get."
	sameID        = "Until the node hears a peer, a new object can get the ID of a live object. Then the node stops."
	foreignFolder = "The node runs on a folder of another group, and no log says so."
	otherNode     = "The node runs on another node's `Journal`. Only `wal.Config.Owner`, which `Config.Dir` sets, prevents that."
	groupsMix     = "The nodes accept the other group's messages. Data mixes, or nodes stop working."
	otherQuorums  = "A node with other quorums acknowledges a write that the other nodes miss."
	neverCounts   = "While another member is down, the node with the new disk never counts again."
	noNewName     = "The sound nodes do not start with a new name in `Peers`."
)
