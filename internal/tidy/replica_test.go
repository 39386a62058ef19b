package tidy

import (
	"go/ast"
	"go/types"
	"slices"
	"strings"
	"testing"
)

// TestOnePackageAppliesEntries looks for the traces of a second runtime: a coterie.Entry that is made for a state
// machine, a type assertion for an optional method, or the I/O for pieces of snapshots.
func TestOnePackageAppliesEntries(t *testing.T) {
	inRuntime := map[string]bool{}
	for _, p := range load(t) {
		if p.isTest() || strings.HasPrefix(p.path, "examples/") {
			continue
		}
		for base, f := range p.files {
			ast.Inspect(f, func(n ast.Node) bool {
				switch duty := dutyOf(n); {
				case duty == "", duty == "snap.NewPieceIO" && p.path == "consensus" && base == "files.go": // for a user's own loop
				case duty == "coterie.Entry" && p.path == "consensus/embed" && base == "snapshot.go": // a machine hands a setting to its own part
				case p.path == "internal/replica":
					inRuntime[duty] = true
				default:
					t.Errorf("%s: %s is a duty of internal/replica", p.fset.Position(n.Pos()), duty)
				}
				return true
			})
		}
	}
	for _, duty := range []string{"coterie.Entry", "snap.NewPieceIO", "CheckCommand"} {
		if !inRuntime[duty] {
			t.Errorf("internal/replica has no %s: the test looks for the wrong thing", duty)
		}
	}
}

// dutyOf returns the name of the duty that a piece of code performs, or "". A Core may look for a consensus.Setter, because it
// compares the settings without a runtime.
func dutyOf(n ast.Node) (duty string) {
	optional := []string{"CheckCommand", "Checker", "CheckSettle", "SettleChecker", "Settle", "Settler", "MachineKind", "Kinded", "Restorable"}
	switch n := n.(type) {
	case *ast.CompositeLit:
		if n.Type != nil && types.ExprString(n.Type) == "coterie.Entry" {
			return "coterie.Entry"
		}
	case *ast.CallExpr:
		if types.ExprString(n.Fun) == "snap.NewPieceIO" {
			return "snap.NewPieceIO"
		}
	case *ast.TypeAssertExpr:
		if n.Type == nil || !strings.Contains(strings.ToLower(types.ExprString(n.X)), "machine") {
			return ""
		}
		ast.Inspect(n.Type, func(n ast.Node) bool {
			if id, ok := n.(*ast.Ident); ok && (id.Name == "Deadline" || slices.Contains(optional, id.Name)) {
				duty = id.Name
			}
			return true
		})
	}
	return duty
}

// TestOnePackageKnowsTheFolders looks for the traces of a second table of folders: greetings without a Gate, or a map of folders.
func TestOnePackageKnowsTheFolders(t *testing.T) {
	gates := 0
	for _, p := range load(t) {
		for _, f := range p.files {
			ast.Inspect(f, func(n ast.Node) bool {
				var trace string
				switch n := n.(type) {
				case *ast.CallExpr:
					trace = types.ExprString(n.Fun)
				case *ast.MapType:
					trace = strings.TrimPrefix(types.ExprString(n.Value), "*")
				}
				switch trace {
				case "greeting.NewGate":
					gates++
				case "greeting.New", "greeting.Folder":
					t.Errorf("%s: only a greeting.Gate remembers the folders of peers", p.fset.Position(n.Pos()))
				}
				return true
			})
		}
	}
	if gates == 0 {
		t.Error("no package has a Gate: the test looks for the wrong thing")
	}
}

// A Gate has the method Ready of its Peers, which does not greet the senders of dropped messages.
func TestGatesAreFlushed(t *testing.T) {
	bypass := callOf(`(?i)\b(gate|peers)\.Ready\(.+\)`, "Ready")
	for _, p := range load(t) {
		if p.path == "internal/greeting" {
			continue
		}
		for _, f := range p.files {
			for _, n := range nodesOf(f, bypass) {
				t.Errorf("%s: call greeting.Gate.Flush instead", p.fset.Position(n.Pos()))
			}
		}
	}
}
