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
		if strings.HasPrefix(p.path, "examples/start/") {
			checkStarterSize(t, p)
		} else if !setsUsage(p.files["main.go"]) {
			t.Errorf("%s: its -h explains nothing; set flag.Usage in main.go", p.path)
		}
	}
}

func checkStarterSize(t *testing.T, p *pkg) {
	t.Helper()
	if len(p.files) > 1 && p.path != "examples/start/membership" { // that starter also runs as a pod
		t.Errorf("%s has %d files; a starter has one", p.path, len(p.files))
	}
	for name, file := range p.files {
		if lines := p.fset.File(file.Pos()).LineCount(); lines > 80 {
			t.Errorf("%s/%s has %d lines; a starter's file has at most 80", p.path, name, lines)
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
