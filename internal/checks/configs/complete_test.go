package configs

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"io/fs"
	"os"
	"path"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/internal/testkit/testsize"
)

func TestEachConfigWithASliceHasARow(t *testing.T) {
	testsize.OneGoroutine(t)
	var found []string
	eachStruct(t, func(dir, name string, fields []*ast.Field) {
		if strings.HasSuffix(name, "Config") && slices.ContainsFunc(fields, isExportedSlice) && !isNestedModule(dir) {
			found = append(found, dir+"."+name)
		}
	})
	require.Contains(t, found, "replication/merkle.SyncConfig", "the search is broken")
	for _, name := range found {
		if !slices.ContainsFunc(rows, func(r row) bool { return r.name() == name }) {
			t.Errorf("%s has a slice; give it a row in rows_test.go", name)
		}
	}
}

const root = "../../.."

// eachStruct visits the exported structs of the library and its adapters.
func eachStruct(t *testing.T, visit func(dir, name string, fields []*ast.Field)) {
	require.NoError(t, fs.WalkDir(os.DirFS(root), ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if entry.IsDir() && name != "." && !isLibrary(entry.Name()) {
			return fs.SkipDir
		}
		if !strings.HasSuffix(name, ".go") || strings.HasSuffix(name, "_test.go") {
			return nil
		}
		file, err := parser.ParseFile(token.NewFileSet(), path.Join(root, name), nil, parser.SkipObjectResolution)
		if err != nil {
			return err
		}
		for node := range ast.Preorder(file) {
			if spec, ok := node.(*ast.TypeSpec); ok && spec.Name.IsExported() {
				if declared, ok := spec.Type.(*ast.StructType); ok {
					visit(path.Dir(name), spec.Name.Name, declared.Fields.List)
				}
			}
		}
		return nil
	}))
}

// isLibrary is false for examples, benchmarks, internal packages, test kits and testdata.
func isLibrary(base string) bool {
	others := []string{"examples", "benchmarks", "internal", "testdata"}
	return !slices.Contains(others, base) && !strings.HasPrefix(base, ".") && !strings.HasSuffix(base, "test")
}

func isNestedModule(dir string) bool {
	for ; dir != "."; dir = path.Dir(dir) {
		if _, err := os.Stat(path.Join(root, dir, "go.mod")); err == nil {
			return true
		}
	}
	return false
}

// isExportedSlice reads only the syntax, so it knows no named slice type but the private key.
func isExportedSlice(field *ast.Field) bool {
	kind := types.ExprString(field.Type)
	isSlice := strings.HasPrefix(kind, "[]") || kind == "ed25519.PrivateKey"
	return isSlice && slices.ContainsFunc(field.Names, (*ast.Ident).IsExported)
}
