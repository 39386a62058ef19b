package tidy

import (
	"go/ast"
	"slices"
	"strings"
	"testing"
)

// encoding/json skips unexported fields without an error. A type that has an encoding is data, so users put it into their requests.
func TestDataComesBackFromJSONOrRejectsIt(t *testing.T) {
	for _, p := range load(t) {
		if strings.Contains(p.path, "internal") {
			continue
		}
		methods, opaque := map[string][]string{}, map[string]bool{}
		for _, f := range p.files {
			for n := range ast.Preorder(f) {
				switch n := n.(type) {
				case *ast.FuncDecl:
					if n.Recv != nil {
						name := firstName(n.Recv.List[0].Type)
						methods[name] = append(methods[name], n.Name.Name)
					}
				case *ast.TypeSpec:
					s, ok := n.Type.(*ast.StructType)
					opaque[n.Name.Name] = opaque[n.Name.Name] || ok && slices.ContainsFunc(s.Fields.List, func(f *ast.Field) bool {
						return !ast.IsExported(firstName(f))
					})
				}
			}
		}
		for name, has := range methods {
			lossy := slices.Contains(has, "MarshalJSON") || opaque[name] && slices.Contains(has, "UnmarshalBinary")
			if ast.IsExported(name) && lossy && !slices.Contains(has, "UnmarshalJSON") {
				t.Errorf("%s.%s needs an UnmarshalJSON; see wire.RefuseJSON and wire.SkipJSON", p.path, name)
			}
		}
	}
}

func firstName(n ast.Node) string {
	for n := range ast.Preorder(n) {
		if id, ok := n.(*ast.Ident); ok {
			return id.Name
		}
	}
	return ""
}
