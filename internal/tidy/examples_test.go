package tidy

import (
	"go/ast"
	"go/types"
	"maps"
	"strings"
	"testing"
)

func TestExamplesCanBeCopied(t *testing.T) {
	for _, p := range load(t) {
		if !strings.HasPrefix(p.path, "examples/") {
			continue
		}
		whole := pkg{files: maps.Clone(p.tests)}
		maps.Copy(whole.files, p.files)
		whole.imports(func(file, imported string) {
			if strings.Contains(imported, "/internal/") {
				t.Errorf("%s/%s imports %s, which a copy in another module cannot import", p.path, file, imported)
			}
		})
		if p.name != "main" {
			continue
		}
		main := p.files["main.go"]
		if strings.HasPrefix(p.path, "examples/start/") {
			if lines := p.fset.File(main.Pos()).LineCount(); len(p.files) > 1 || lines > 80 {
				t.Errorf("%s has %d files, and %d lines in main.go; a starter is one file of at most 80 lines", p.path, len(p.files), lines)
			}
		} else if !setsUsage(main) {
			t.Errorf("%s: its -h explains nothing; set flag.Usage in main.go", p.path)
		}
	}
}

func setsUsage(f *ast.File) bool {
	for n := range ast.Preorder(f) {
		if assign, ok := n.(*ast.AssignStmt); ok && types.ExprString(assign.Lhs[0]) == "flag.Usage" {
			return true
		}
	}
	return false
}
