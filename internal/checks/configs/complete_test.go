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
	module := os.DirFS("../../..")
	require.NoError(t, fs.WalkDir(module, ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if entry.IsDir() && name != "." && !isLibrary(module, name) {
			return fs.SkipDir
		}
		if !strings.HasSuffix(name, ".go") || strings.HasSuffix(name, "_test.go") {
			return nil
		}
		file, err := parser.ParseFile(token.NewFileSet(), path.Join("../../..", name), nil, parser.SkipObjectResolution)
		if err != nil {
			return err
		}
		for node := range ast.Preorder(file) {
			if spec, ok := node.(*ast.TypeSpec); ok && isConfigWithSlice(spec) {
				found = append(found, path.Dir(name)+"."+spec.Name.Name)
			}
		}
		return nil
	}))
	require.Contains(t, found, "replication/merkle.SyncConfig", "the search is broken")
	for _, name := range found {
		if !slices.ContainsFunc(rows, func(r row) bool { return r.name() == name }) {
			t.Errorf("%s has a slice; give it a row in rows_test.go", name)
		}
	}
}

// isLibrary is false for examples, internal packages, test kits, testdata and nested modules.
func isLibrary(module fs.FS, dir string) bool {
	base := path.Base(dir)
	if slices.Contains([]string{"examples", "internal", "testdata"}, base) || strings.HasPrefix(base, ".") || strings.HasSuffix(base, "test") {
		return false
	}
	_, err := fs.Stat(module, path.Join(dir, "go.mod"))
	return err != nil
}

// isConfigWithSlice reads only the syntax, so it knows no named slice type but the private key.
func isConfigWithSlice(spec *ast.TypeSpec) bool {
	config, ok := spec.Type.(*ast.StructType)
	if !ok || !spec.Name.IsExported() || !strings.HasSuffix(spec.Name.Name, "Config") {
		return false
	}
	return slices.ContainsFunc(config.Fields.List, func(field *ast.Field) bool {
		kind := types.ExprString(field.Type)
		isSlice := strings.HasPrefix(kind, "[]") || kind == "ed25519.PrivateKey"
		return isSlice && slices.ContainsFunc(field.Names, (*ast.Ident).IsExported)
	})
}
