package tidy

import (
	"go/ast"
	"go/types"
	"regexp"
	"testing"
)

// A Gate has the method Ready of its Peers, which sends no handshake to the senders of dropped messages.
func TestGatesAreFlushed(t *testing.T) {
	bypass := regexp.MustCompile(`(?i)\b(gate|peers)\.Ready$`)
	isBypass := func(n ast.Node) bool {
		call, ok := n.(*ast.CallExpr)
		return ok && len(call.Args) > 0 && bypass.MatchString(types.ExprString(call.Fun))
	}
	for _, p := range load(t) {
		if p.path == "internal/greeting" {
			continue
		}
		for _, f := range p.files {
			for _, n := range nodesOf(f, isBypass) {
				t.Errorf("%s: call greeting.Gate.Flush instead", p.fset.Position(n.Pos()))
			}
		}
	}
}

func nodesOf(root ast.Node, match func(ast.Node) bool) (found []ast.Node) {
	for n := range ast.Preorder(root) {
		if match(n) {
			found = append(found, n)
		}
	}
	return found
}
