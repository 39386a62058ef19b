package tidy

import (
	"go/ast"
	"go/types"
	"regexp"
	"slices"
	"strings"
	"testing"
)

var formatVerb = regexp.MustCompile(`%[^a-zA-Z%]*[a-zA-Z]`)

// wrappedBy returns the arguments that a call of fmt.Errorf or errors.Join wraps.
func wrappedBy(call *ast.CallExpr) (wrapped []string) {
	switch types.ExprString(call.Fun) {
	case "errors.Join":
		for _, arg := range call.Args {
			wrapped = append(wrapped, types.ExprString(arg))
		}
	case "fmt.Errorf":
		for i, verb := range formatVerb.FindAllString(types.ExprString(call.Args[0]), len(call.Args)-1) {
			if verb == "%w" {
				wrapped = append(wrapped, types.ExprString(call.Args[i+1]))
			}
		}
	}
	return wrapped
}

// An unknown outcome must not wrap a rejection, such as coterie.ErrNotLeader. The caller would repeat an operation that was done.
func TestOnlyPackageErrkindGivesAnUnknownOutcomeACause(t *testing.T) {
	isUnknown := func(arg string) bool { return strings.HasSuffix(arg, "ErrUnknownOutcome") }
	mayReject := func(arg string) bool {
		harmless := arg == "coterie.ErrClosed" || strings.HasSuffix(strings.ToLower(arg), "ctx.err()")
		return !isUnknown(arg) && !harmless && !strings.HasPrefix(arg, "errkind.HideRejection(")
	}
	for _, p := range load(t) {
		if p.path == "internal/errkind" || strings.HasPrefix(p.path, "examples/") {
			continue
		}
		for _, f := range p.files {
			for n := range ast.Preorder(f) {
				if call, ok := n.(*ast.CallExpr); ok {
					if wrapped := wrappedBy(call); slices.ContainsFunc(wrapped, isUnknown) && slices.ContainsFunc(wrapped, mayReject) {
						t.Errorf("%s: use errkind.Unknown, which hides a rejection in the cause", p.fset.Position(n.Pos()))
					}
				}
			}
		}
	}
}
