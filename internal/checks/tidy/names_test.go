package tidy

import (
	"go/ast"
	"go/types"
	"strings"
	"testing"
)

// A field may have another name only if the usual name is taken.
func TestConfigsGiveOneIdeaOneName(t *testing.T) {
	usual := map[string]string{"*slog.Logger": "Log", "*transport.Identity": "TLS"}
	for _, p := range load(t) {
		for _, f := range p.files {
			for n := range ast.Preorder(f) {
				spec, ok := n.(*ast.TypeSpec)
				if !ok || !spec.Name.IsExported() || !strings.HasSuffix(spec.Name.Name, "Config") {
					continue
				}
				config, ok := spec.Type.(*ast.StructType)
				if !ok {
					continue
				}
				typeOf := map[string]string{}
				for _, field := range config.Fields.List {
					typeOf[firstName(field)] = types.ExprString(field.Type)
				}
				for _, field := range config.Fields.List {
					name, kind := firstName(field), types.ExprString(field.Type)
					want := usual[kind]
					taken := typeOf[want] != "" && typeOf[want] != kind
					if want != "" && name != want && ast.IsExported(name) && !taken {
						t.Errorf("%s.%s.%s: name a %s %s", p.path, spec.Name, name, kind, want)
					}
				}
			}
		}
	}
}
