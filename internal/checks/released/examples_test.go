package released

import (
	"bytes"
	"encoding/json"
	"fmt"
	"go/ast"
	"go/doc"
	"go/format"
	"go/parser"
	"go/token"
	"go/types"
	"io/fs"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// TestReleasedExamples runs the godoc Examples of the last release against today's code.
//
// The Examples of each package become an ordinary package in an overlay, and one test binary for each module calls them all.
// Linking a binary for each package would take minutes.
func TestReleasedExamples(t *testing.T) {
	source := checkout(t, editedRelease)
	t.Parallel()
	byModule := map[string][]string{}
	require.NoError(t, fs.WalkDir(os.DirFS(source), ".", func(dir string, entry fs.DirEntry, err error) error {
		if err != nil || !entry.IsDir() {
			return err
		}
		if slices.Contains([]string{"internal", "testdata", "examples", "benchmarks"}, entry.Name()) {
			return fs.SkipDir
		}
		module := moduleOf(source, dir)
		byModule[module] = append(byModule[module], dir)
		return nil
	}))
	for module, dirs := range byModule {
		t.Run(module, func(t *testing.T) { runExamples(t, source, module, dirs) })
	}
}

const exampleAdvice = "For an intended break, add an edit to .ci/api-changes. Add the name of the Example only if no short edit mends it."

func moduleOf(source, dir string) string {
	if _, err := os.Stat(filepath.Join(source, dir, "go.mod")); err == nil || dir == "." {
		return dir
	}
	return moduleOf(source, path.Dir(dir))
}

func runExamples(t *testing.T, source, module string, dirs []string) {
	const directory = "internal/formerexamples" // it exists only in the overlay
	scratch, overlay := t.TempDir(), map[string]string{}
	add := func(name string, content []byte) {
		stored := strconv.Itoa(len(overlay))
		writeFile(t, scratch, stored, content)
		overlay[path.Join(directory, name)] = filepath.Join(scratch, stored)
	}
	var imports, callers strings.Builder
	for _, dir := range dirs {
		files, examples := examplesIn(t, filepath.Join(source, dir))
		if len(examples) == 0 {
			continue
		}
		alias := strings.ReplaceAll(path.Join("coterie", dir), "/", "_")
		for i, file := range files {
			add(fmt.Sprintf("%s/%d.go", alias, i), file)
		}
		fmt.Fprintf(&imports, "import %s %q\n", alias, path.Join("github.com/coterie-go/coterie", module, directory, alias))
		for _, e := range examples {
			name := "Example_" + alias + "_" + e.Name
			fmt.Fprintf(&callers, "func %s() {\n%s.Example%s()\n", name, alias, e.Name)
			if !accepted(t, name) {
				callers.WriteString(outputComment(e))
			}
			callers.WriteString("}\n")
		}
	}
	add("all_test.go", []byte("package formerexamples\n"+imports.String()+callers.String()))
	list, err := json.Marshal(map[string]any{"Replace": overlay})
	require.NoError(t, err)
	writeFile(t, scratch, "overlay.json", list)

	binary := filepath.Join(scratch, "examples.test")
	compile := exec.Command("go", "test", "-c", "-vet=off", "-ldflags=-s -w", "-overlay", filepath.Join(scratch, "overlay.json"), "-o", binary, "./"+directory)
	compile.Dir = filepath.Join(today, module)
	out, err := compile.CombinedOutput()
	require.NoError(t, err, "%s\n"+exampleAdvice, out)
	run := exec.Command(binary, "-test.timeout=5m")
	run.Dir, run.Env = t.TempDir(), []string{"TMPDIR=" + scratch}
	out, err = run.CombinedOutput()
	require.NoError(t, err, "%s\n"+exampleAdvice, out)
	if module == "." {
		require.NotContains(t, string(out), "no tests to run")
	}
	t.Logf("%d Examples have their output", strings.Count(callers.String(), "utput:\n"))
}

// outputComment returns the comment that makes go test run an Example. It is empty for an Example that is only compiled.
func outputComment(e *doc.Example) string {
	if e.Output == "" && !e.EmptyOutput {
		return ""
	}
	title := "// Output:\n"
	if e.Unordered {
		title = "// Unordered output:\n"
	}
	return strings.ReplaceAll(title+e.Output, "\n", "\n// ") + "\n"
}

// examplesIn returns the external test files of a directory, reduced to the Examples and the declarations that they need.
// The other tests may import internal packages, which have no promise.
func examplesIn(t *testing.T, dir string) (texts [][]byte, examples []*doc.Example) {
	names, err := filepath.Glob(filepath.Join(dir, "*_test.go"))
	require.NoError(t, err)
	set := token.NewFileSet()
	var files []*ast.File
	for _, name := range names {
		file, err := parser.ParseFile(set, name, nil, parser.ParseComments)
		require.NoError(t, err)
		if !strings.HasSuffix(file.Name.Name, "_test") {
			require.Empty(t, doc.Examples(file), "%s: an Example must stand in an external test", name)
			continue
		}
		files = append(files, file)
	}
	examples = doc.Examples(files...)
	needed := neededDeclarations(files)
	for _, file := range files {
		used := map[string]bool{}
		var body bytes.Buffer
		for _, d := range file.Decls {
			if needed[d] {
				addReferences(used, file, d)
				require.NoError(t, format.Node(&body, set, d))
				body.WriteByte('\n')
			}
		}
		if body.Len() > 0 {
			texts = append(texts, fmt.Appendf(nil, "package examples\n%s%s", usedImports(file, used), &body))
		}
	}
	return texts, examples
}

// neededDeclarations returns the declarations that an Example or an init function reaches.
func neededDeclarations(files []*ast.File) map[ast.Decl]bool {
	needed, names := map[ast.Decl]bool{}, map[string]bool{"init": true}
	wanted := func(name string) bool { return names[name] || strings.HasPrefix(name, "Example") }
	for before := -1; before < len(needed); {
		before = len(needed)
		for _, file := range files {
			for _, d := range file.Decls {
				if !needed[d] && slices.ContainsFunc(declaredNames(d), wanted) {
					needed[d] = true
					addReferences(names, file, d)
				}
			}
		}
	}
	return needed
}

// declaredNames returns the names of a declaration. A method goes by the name of its type.
func declaredNames(d ast.Decl) (names []string) {
	ast.Inspect(d, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.FuncDecl:
			name := n.Name.Name
			if n.Recv != nil {
				name, _, _ = strings.Cut(strings.TrimPrefix(types.ExprString(n.Recv.List[0].Type), "*"), "[")
			}
			names = append(names, name)
		case *ast.TypeSpec:
			names = append(names, n.Name.Name)
		case *ast.ValueSpec:
			for _, id := range n.Names {
				names = append(names, id.Name)
			}
		}
		_, group := n.(*ast.GenDecl)
		return group
	})
	return names
}

// addReferences adds the names of the imports and of the package's declarations that a declaration uses.
func addReferences(names map[string]bool, file *ast.File, d ast.Decl) {
	for n := range ast.Preorder(d) {
		id, ok := n.(*ast.Ident)
		// The parser's resolution needs no types. If it misses a name, the build fails.
		if ok && (id.Obj != nil && id.Obj == file.Scope.Lookup(id.Name) || slices.Contains(file.Unresolved, id)) {
			names[id.Name] = true
		}
	}
}

// importSuffix is the end of an import path that is not part of the package's name.
var importSuffix = regexp.MustCompile(`(/v\d+|\.go)$`)

func usedImports(file *ast.File, used map[string]bool) (text []byte) {
	for _, spec := range file.Imports {
		name := path.Base(importSuffix.ReplaceAllString(strings.Trim(spec.Path.Value, `"`), ""))
		if spec.Name != nil {
			name = spec.Name.Name
		}
		if used[name] || name == "." || name == "_" {
			text = fmt.Appendf(text, "import %s %s\n", name, spec.Path.Value)
		}
	}
	return text
}
