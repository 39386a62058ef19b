package tidy

import (
	"errors"
	"go/ast"
	"go/doc"
	"go/doc/comment"
	"go/parser"
	"go/token"
	"go/types"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// page is the documentation of a public package, as pkg.go.dev shows it.
type page struct {
	*pkg
	doc *doc.Package
}

// pages returns the public packages by import path. It parses their files again, because go/doc deletes unexported names.
// The tests share the result, and must not change it.
func pages(t *testing.T) map[string]page {
	t.Helper()
	if parsedPages == nil {
		parsedPages = parsePages(t)
	}
	return parsedPages
}

var parsedPages map[string]page

func parsePages(t *testing.T) map[string]page {
	t.Helper()
	all := map[string]page{}
	for _, p := range load(t) {
		if len(p.files) == 0 || strings.Contains("/"+p.path, "/internal/") || strings.HasPrefix(p.path, "examples/") {
			continue
		}
		fset := token.NewFileSet()
		var files []*ast.File
		for _, base := range slices.Sorted(maps.Keys(p.files)) {
			f, err := parser.ParseFile(fset, filepath.Join("..", "..", "..", p.path, base), nil, parser.ParseComments)
			if err != nil {
				t.Fatal(err)
			}
			files = append(files, f)
		}
		d, err := doc.NewFromFiles(fset, files, strings.TrimSuffix(module+"/"+p.path, "/"))
		if err != nil {
			t.Fatal(err)
		}
		all[d.ImportPath] = page{p, d}
	}
	return all
}

// comments returns the doc comments of the package and of its exported declarations.
func (p page) comments() []string {
	texts := []string{p.doc.Doc}
	values, funcs := slices.Concat(p.doc.Consts, p.doc.Vars), slices.Clone(p.doc.Funcs)
	for _, typ := range p.doc.Types {
		texts = append(texts, typ.Doc)
		values, funcs = slices.Concat(values, typ.Consts, typ.Vars), slices.Concat(funcs, typ.Funcs, typ.Methods)
	}
	for _, v := range values {
		texts = append(texts, v.Doc)
	}
	for _, f := range funcs {
		texts = append(texts, f.Doc)
	}
	return texts
}

// prose returns the text of the paragraphs and lists. Code blocks have no links.
func prose(blocks []comment.Block) (texts []comment.Text) {
	for _, b := range blocks {
		switch b := b.(type) {
		case *comment.Paragraph:
			texts = append(texts, b.Text...)
		case *comment.List:
			for _, item := range b.Items {
				texts = append(texts, prose(item.Content)...)
			}
		}
	}
	return texts
}

// isModule reports whether an import path names a module of this repository. Function pages leaves out the nested modules.
func isModule(path string) bool {
	dir, own := strings.CutPrefix(path, module)
	_, err := os.Stat(filepath.Join("..", "..", "..", dir, "go.mod"))
	return own && err == nil
}

// A link to a package that the files do not import needs the whole import path.
func TestDocLinksResolve(t *testing.T) {
	bracketed := regexp.MustCompile(`(?:^|[^\w\]])(\[\*?(?:[\w./-]+\.)?[A-Z]\w+\]|\[[a-z][\w./-]+\])`)
	all := pages(t)
	for path, p := range all {
		for _, text := range p.comments() {
			for _, part := range prose(p.doc.Parser().Parse(text).Content) {
				switch part := part.(type) {
				case comment.Plain:
					for _, m := range bracketed.FindAllStringSubmatch(string(part), -1) {
						t.Errorf("%s: %s does not become a link", path, m[1])
					}
				case *comment.DocLink:
					if part.Name == "" && isModule(part.ImportPath) {
						continue
					}
					target, ok := all[part.ImportPath]
					own := strings.HasPrefix(part.ImportPath, module) || !strings.Contains(part.ImportPath, ".") && all[module+"/"+part.ImportPath].pkg != nil
					if own && (!ok || part.Name != "" && !target.doc.Parser().LookupSym(part.Recv, part.Name)) {
						t.Errorf("%s: the link %s leads nowhere", path, part.DefaultURL(""))
					}
				}
			}
		}
	}
}

// Sample code may declare a test of the reader, as in "func TestX". An unexported name of one word passes as English.
func TestOverviewsNameOnlyExportedIdentifiers(t *testing.T) {
	test := regexp.MustCompile(`(func )?\b(?:Test|Fuzz|Benchmark)[A-Z]\w*`)
	unexported := regexp.MustCompile(`\b[a-z]+[A-Z]\w*`)
	for path, p := range pages(t) {
		for _, m := range test.FindAllStringSubmatch(p.doc.Doc, -1) {
			if m[1] == "" {
				t.Errorf("%s: the overview names the test %s", path, m[0])
			}
		}
		for _, name := range unexported.FindAllString(p.doc.Doc, -1) {
			for base, f := range p.files {
				if len(nodesOf(f, func(n ast.Node) bool { e, ok := n.(ast.Expr); return ok && isIdent(e, name) })) > 0 {
					t.Errorf("%s: the overview names %s of %s, which its reader cannot see", path, name, base)
				}
			}
		}
	}
}

// namesOnly imports the name of a package alone. Its error makes go/types accept every use of that package.
type namesOnly struct{}

func (namesOnly) Import(path string) (*types.Package, error) {
	return types.NewPackage(path, filepath.Base(strings.TrimSuffix(path, "/v2"))), errors.ErrUnsupported
}

// undeclared returns the names that a program uses and does not declare. If a file has only one Example, go/doc takes the whole
// file as the program and does not check its names.
func undeclared(fset *token.FileSet, program *ast.File) (names []string) {
	config := types.Config{Importer: namesOnly{}, Error: func(err error) {
		if _, name, ok := strings.Cut(err.Error(), "undefined: "); ok {
			names = append(names, name)
		}
	}}
	if _, err := config.Check("main", fset, []*ast.File{program}, nil); err == nil {
		return nil
	}
	return names
}

func isExample(d ast.Decl) bool {
	fn, ok := d.(*ast.FuncDecl)
	return ok && strings.HasPrefix(fn.Name.Name, "Example")
}

// pkg.go.dev shows an Example as a whole program if it stands in a package x_test and uses only declarations of its own file.
func TestGodocExamplesCanBeCopied(t *testing.T) {
	for _, p := range load(t) {
		if strings.Contains("/"+p.path, "/internal/") {
			continue
		}
		for base, parsed := range p.tests {
			if !slices.ContainsFunc(parsed.Decls, isExample) {
				continue
			}
			fset := token.NewFileSet()
			f, err := parser.ParseFile(fset, filepath.Join("..", "..", "..", p.path, base), nil, parser.ParseComments)
			if err != nil {
				t.Fatal(err)
			}
			for _, e := range doc.Examples(f) {
				if e.Play == nil {
					t.Errorf("%s/%s: Example%s is not a whole program; use only declarations of this file", p.path, base, e.Name)
					continue
				}
				for _, name := range undeclared(fset, e.Play) {
					t.Errorf("%s/%s: Example%s uses %s of another file, which a copy lacks", p.path, base, e.Name, name)
				}
				for n := range ast.Preorder(e.Play) {
					if spec, ok := n.(*ast.ImportSpec); ok && strings.Contains(spec.Path.Value, "/internal/") {
						t.Errorf("%s/%s: Example%s imports %s, which a copy cannot import", p.path, base, e.Name, spec.Path.Value)
					}
				}
			}
		}
	}
}
