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

	{"dgc", 4, "lost greeting", everyRun, sameID},

	{"rpc", 5, "other node", everyRun, otherNode},
	{"rpc", 5, "other group", everyRun, foreignFolder},

	{"rpc", 6, "both ways", everyRun, otherServer},
}

// The effects, as docs/guarantees.md shows them.
const (
	manyRounds    = "A commit takes many rounds of the store, together 5 to 11 s."
	otherServer   = "A server of the other group executes the call. Only certificates of different authorities prevent that."
	sameID        = "Until the node hears a peer, a new object can get the ID of a live object. Then the node stops."
	foreignFolder = "The node runs on a folder of another group, and no log says so."
	otherNode     = "The node runs on another node's `Journal`. Only `wal.Config.Owner`, which `Config.Dir` sets, prevents that."
)
