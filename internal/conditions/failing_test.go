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
var failing = []fault{}
