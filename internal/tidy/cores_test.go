package tidy

import (
	"go/ast"
	"testing"
)

// maxCoreFields is the size of the central type of etcd's Raft.
const maxCoreFields = 32

func TestCoresHaveFewFields(t *testing.T) {
	cores := 0
	for _, p := range load(t) {
		structs := structsOf(p)
		if structs["Core"] == nil {
			continue
		}
		cores++
		if n := countFields(structs["Core"], structs); n > maxCoreFields {
			t.Errorf("%s.Core has %d fields, over %d: give a group of them a type with its own methods", p.path, n, maxCoreFields)
		}
	}
	if cores == 0 {
		t.Error("no package has a Core: the test looks for the wrong thing")
	}
}

func structsOf(p *pkg) map[string]*ast.StructType {
	structs := map[string]*ast.StructType{}
	for _, f := range p.files {
		ast.Inspect(f, func(n ast.Node) bool {
			if spec, ok := n.(*ast.TypeSpec); ok {
				structs[spec.Name.Name], _ = spec.Type.(*ast.StructType)
			}
			_, local := n.(*ast.FuncDecl)
			return !local
		})
	}
	return structs
}

// countFields counts each field of an embedded struct of the same package, because embedding hides no state.
func countFields(s *ast.StructType, structs map[string]*ast.StructType) (n int) {
	for _, field := range s.Fields.List {
		typ := field.Type
		if pointer, ok := typ.(*ast.StarExpr); ok {
			typ = pointer.X
		}
		if name, ok := typ.(*ast.Ident); ok && len(field.Names) == 0 && structs[name.Name] != nil {
			n += countFields(structs[name.Name], structs)
		} else {
			n += max(len(field.Names), 1)
		}
	}
	return n
}
