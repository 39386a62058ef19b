package tidy

import (
	"go/ast"
	"go/types"
	"slices"
	"strings"
	"testing"
)

// loggersIn returns the names of the fields and parameters below a node that have the type *slog.Logger.
func loggersIn(root ast.Node) (names []string) {
	for n := range ast.Preorder(root) {
		if field, ok := n.(*ast.Field); ok && types.ExprString(field.Type) == "*slog.Logger" {
			for _, name := range field.Names {
				names = append(names, name.Name)
			}
		}
	}
	return names
}

// resolvesLog reports whether a node compares a logger with nil, or names a default of its own. It knows the loggers by the
// names of the package's fields, and of the function's parameters.
func resolvesLog(n ast.Node, fields, parameters []string) bool {
	switch n := n.(type) {
	case *ast.SelectorExpr:
		return isIdent(n.X, "slog") && slices.Contains([]string{"Default", "DiscardHandler", "Info", "Warn", "Error"}, n.Sel.Name)
	case *ast.BinaryExpr:
		if field, ok := n.X.(*ast.SelectorExpr); ok {
			return isIdent(n.Y, "nil") && slices.Contains(fields, field.Sel.Name)
		}
		return isIdent(n.Y, "nil") && slices.Contains(parameters, types.ExprString(n.X))
	}
	return false
}

func TestOnlyPackageNoticeResolvesANilLog(t *testing.T) {
	for _, p := range load(t) {
		if p.path == "internal/notice" || strings.HasPrefix(p.path, "examples/") || strings.HasPrefix(p.path, "internal/testkit") {
			continue
		}
		var fields []string
		var declarations []ast.Decl
		for _, f := range p.files {
			fields = append(fields, loggersIn(f)...)
			declarations = append(declarations, f.Decls...)
		}
		for _, d := range declarations {
			parameters := loggersIn(d)
			for n := range ast.Preorder(d) {
				if resolvesLog(n, fields, parameters) {
					t.Errorf("%s: use notice.Log for a logger that may be nil", p.fset.Position(n.Pos()))
				}
			}
		}
	}
}
