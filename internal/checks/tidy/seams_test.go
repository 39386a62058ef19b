package tidy

import (
	"cmp"
	"fmt"
	"go/ast"
	"go/build"
	"go/importer"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"maps"
	"os"
	"os/exec"
	"path"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"
)

// seams lists the interfaces that users wrap, by the directory of their package.
var seams = map[string][]string{"": {"Transport", "Journal", "Snapshots", "StateMachine"}, "txn": {"Participant"}}

// carryData lists the optional methods that coterie.As must not find, because their data would pass a wrapper by.
var carryData = []string{"SendParts", "Side", "Seek"}

// A type assertion does not see the methods behind a wrapper, so a wrapper for metrics would switch them off.
func TestNoTypeAssertionOnASeam(t *testing.T) {
	all := load(t)
	c := checkerOf(t)
	for _, p := range all {
		for _, at := range c.assertionsOnSeams(t, p) {
			t.Errorf("%s: a type assertion on this seam misses the methods behind a wrapper; use coterie.As", at)
		}
	}
}

const seamSample = `package sample

import (
	"io"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/txn"
)

type config struct{ journals []coterie.Journal }
type alias = coterie.Snapshots

func generic[S coterie.StateMachine](s S) { _ = any(s).(io.Closer) } // rejected

func closes(v any)         { _ = v.(io.Closer) }
func closesAny[S any](s S) { _ = any(s).(io.Closer) }

func f(t coterie.Transport, parts transport.PartsSender, c config, s alias, p func() txn.Participant, r io.Reader, event any) {
	_, _ = t.(transport.PeerSetter)                   // rejected
	_, _ = any(t).(transport.PeerSetter)              // rejected
	_, _ = (interface{})((io.Closer(t))).(io.Reader)  // rejected
	_, _ = parts.(transport.Listener)                 // rejected
	_ = c.journals[0].(interface{ Volatile() bool })  // rejected
	_ = s.(io.Closer)                                 // rejected
	_ = p().(txn.Recoverer)                           // rejected
	_ = t.(struct{ coterie.Transport })               // rejected
	_ = t.(interface{ transport.SideCarrier; Log() }) // rejected
	closes(t)                                         // rejected
	closesAny(t)                                      // rejected
	closes(r)
	switch t.(type) {
	case transport.PeerLocator: // rejected
	case transport.SideCarrier, nil:
	}
	_, _ = t.(transport.PartsSender)
	_, _ = r.(io.Seeker)
	_, _ = event.(coterie.Journal)
	_, _ = coterie.As[transport.PeerSetter](t)
}
`

func TestRuleForSeamsOnASample(t *testing.T) {
	load(t)
	sample := &pkg{path: "sample", fset: token.NewFileSet()}
	file, err := parser.ParseFile(sample.fset, "sample.go", seamSample, 0)
	require.NoError(t, err)
	sample.files = map[string]*ast.File{"sample.go": file}
	var want, got []int
	for i, line := range strings.Split(seamSample, "\n") {
		if strings.HasSuffix(line, "// rejected") {
			want = append(want, i+1)
		}
	}
	for _, at := range checkerOf(t).assertionsOnSeams(t, sample) {
		got = append(got, at.Line)
	}
	require.Equal(t, want, got)
}

// assertionsOnSeams finds the type assertions on a seam, except for the interfaces that only carry data. It also finds a seam
// that is passed to a function which asserts on that parameter. It does not follow a value through other variables of type any.
func (c *checker) assertionsOnSeams(t *testing.T, p *pkg) (found []token.Position) {
	checked, err := c.check(p)
	require.NoError(t, err)
	judge := func(operand ast.Expr, asserted types.Type, at ast.Node) {
		if seam := c.seamOf(checked.info, operand); seam != nil && !onlyCarriesData(asserted, seam) {
			found = append(found, p.fset.Position(at.Pos()))
		}
	}
	for operand, asserted := range checked.assertions {
		judge(operand, checked.info.TypeOf(asserted), asserted)
	}
	for argument, parameter := range checked.arguments {
		if parameter.Pkg() != nil && parameter.Pkg().Path() == module+"/internal/seam" { // it knows of wrappers
			continue
		}
		for _, asserted := range c.asserted[parameter] {
			judge(argument, asserted, argument)
		}
	}
	slices.SortFunc(found, func(a, b token.Position) int { return cmp.Or(cmp.Compare(a.Filename, b.Filename), a.Offset-b.Offset) })
	return slices.Compact(found)
}

// assertions yields the operand and the type of each type assertion, and of each case of a type switch.
func (p *checkedPackage) assertions(yield func(operand, asserted ast.Expr) bool) {
	for _, f := range p.files {
		for n := range ast.Preorder(f) {
			if a, ok := n.(*ast.TypeAssertExpr); ok && a.Type != nil && !yield(a.X, a.Type) {
				return
			}
			s, ok := n.(*ast.TypeSwitchStmt)
			if !ok {
				continue
			}
			guard := nodesOf(s.Assign, func(n ast.Node) bool { _, ok := n.(*ast.TypeAssertExpr); return ok })[0]
			for _, clause := range s.Body.List {
				for _, e := range clause.(*ast.CaseClause).List {
					if !p.info.Types[e].IsNil() && !yield(guard.(*ast.TypeAssertExpr).X, e) {
						return
					}
				}
			}
		}
	}
}

// arguments yields the arguments of all calls, each with its parameter as the function declares it.
func (p *checkedPackage) arguments(yield func(ast.Expr, types.Object) bool) {
	for _, f := range p.files {
		for n := range ast.Preorder(f) {
			call, ok := n.(*ast.CallExpr)
			if !ok {
				continue
			}
			signature, ok := p.info.TypeOf(call.Fun).(*types.Signature)
			for i := 0; ok && i < min(len(call.Args), signature.Params().Len()); i++ {
				if !yield(call.Args[i], signature.Params().At(i).Origin()) {
					return
				}
			}
		}
	}
}

// unconverted returns the x of any(x), or another expression unchanged.
func unconverted(info *types.Info, e ast.Expr) ast.Expr {
	e = ast.Unparen(e)
	if call, ok := e.(*ast.CallExpr); ok && info.Types[call.Fun].IsType() {
		return unconverted(info, call.Args[0])
	}
	return e
}

// seamOf returns the seam that the type of an expression implements, before or after its conversions, or nil.
func (c *checker) seamOf(info *types.Info, e ast.Expr) *types.Interface {
	for _, seam := range c.seams {
		if types.Implements(info.TypeOf(e), seam) || types.Implements(info.TypeOf(unconverted(info, e)), seam) {
			return seam
		}
	}
	return nil
}

// onlyCarriesData reports whether a type is an interface that adds methods to a seam, all of which carry data.
func onlyCarriesData(asserted types.Type, seam *types.Interface) (carries bool) {
	methods, ok := asserted.Underlying().(*types.Interface)
	if !ok {
		return false
	}
	for method := range methods.Methods() {
		if slices.Contains(carryData, method.Name()) {
			carries = true
		} else if types.NewMethodSet(seam).Lookup(nil, method.Name()) == nil {
			return false
		}
	}
	return carries
}

// checker finds the types in the packages of this module from their source, which is faster than compiling them.
// It reads other packages from the export data of the compiler. It skips the files for other platforms.
type checker struct {
	sources  map[string]*pkg // by import path
	checked  map[*pkg]*checkedPackage
	foreign  types.Importer
	seams    []*types.Interface
	asserted map[types.Object][]types.Type // the types that are asserted on a variable which is not a seam itself
}

type checkedPackage struct {
	types *types.Package
	info  *types.Info
	files []*ast.File
}

func checkerOf(t *testing.T) *checker {
	c, err := checkerOnce()
	require.NoError(t, err)
	return c
}

var checkerOnce = sync.OnceValues(func() (*checker, error) {
	all, err := loadOnce()
	if err != nil {
		return nil, err
	}
	c := &checker{sources: map[string]*pkg{}, checked: map[*pkg]*checkedPackage{}, asserted: map[types.Object][]types.Type{}}
	for _, p := range all {
		c.sources[path.Join(module, p.path)] = p
	}
	if c.foreign, err = c.importerOfExports(); err != nil {
		return nil, err
	}
	for dir, names := range seams {
		declaring, err := c.Import(path.Join(module, dir))
		if err != nil {
			return nil, err
		}
		for _, name := range names {
			c.seams = append(c.seams, declaring.Scope().Lookup(name).Type().Underlying().(*types.Interface))
		}
	}
	return c, nil
})

// importerOfExports returns the importer of the packages outside this module.
func (c *checker) importerOfExports() (types.Importer, error) {
	exports := map[string]string{}
	for _, p := range c.sources {
		p.imports(func(_, imported string) {
			if c.sources[imported] == nil {
				exports[imported] = ""
			}
		})
	}
	list := exec.Command("go", "list", "-e", "-export", "-f", "{{.ImportPath}} {{.Export}}")
	list.Args = slices.AppendSeq(list.Args, maps.Keys(exports))
	list.Stderr = os.Stderr
	out, err := list.Output()
	if err != nil {
		return nil, fmt.Errorf("go list: %w", err)
	}
	for line := range strings.Lines(string(out)) {
		imported, file, _ := strings.Cut(strings.TrimSpace(line), " ")
		exports[imported] = file
	}
	return importer.ForCompiler(token.NewFileSet(), "gc", func(imported string) (io.ReadCloser, error) { return os.Open(exports[imported]) }), nil
}

// Import implements types.Importer.
func (c *checker) Import(imported string) (*types.Package, error) {
	p := c.sources[imported]
	if p == nil {
		return c.foreign.Import(imported)
	}
	checked, err := c.check(p)
	return checked.types, err
}

func (c *checker) check(p *pkg) (checked *checkedPackage, err error) {
	if known := c.checked[p]; known != nil {
		return known, nil
	}
	checked = &checkedPackage{info: &types.Info{Types: map[ast.Expr]types.TypeAndValue{}, Uses: map[*ast.Ident]types.Object{}}}
	for _, base := range slices.Sorted(maps.Keys(p.files)) {
		// A file that cannot be read, such as the sample, counts.
		if builds, err := build.Default.MatchFile(path.Join("../../..", p.path), base); builds || err != nil {
			checked.files = append(checked.files, p.files[base])
		}
	}
	cfg := types.Config{Importer: c}
	checked.types, err = cfg.Check(path.Join(module, p.path), p.fset, checked.files, checked.info)
	if err != nil {
		return checked, err
	}
	c.checked[p] = checked
	for operand, asserted := range checked.assertions {
		if name, ok := unconverted(checked.info, operand).(*ast.Ident); ok && c.seamOf(checked.info, operand) == nil {
			variable := checked.info.Uses[name]
			c.asserted[variable] = append(c.asserted[variable], checked.info.TypeOf(asserted))
		}
	}
	return checked, nil
}
