package tidy

import (
	"go/ast"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// takesResource reports whether an exported Config or function of the package takes a transport, a journal or a replica.
func (p *pkg) takesResource() (found bool) {
	inspect := func(fields *ast.FieldList) {
		for _, field := range fields.List {
			if s, ok := field.Type.(*ast.SelectorExpr); ok && isIdent(s.X, "coterie") {
				found = found || slices.Contains([]string{"Transport", "Journal", "Replica"}, s.Sel.Name)
			}
		}
	}
	for _, f := range p.files {
		ast.Inspect(f, func(n ast.Node) bool {
			switch n := n.(type) {
			case *ast.TypeSpec:
				if s, ok := n.Type.(*ast.StructType); ok && n.Name.IsExported() && strings.HasSuffix(n.Name.Name, "Config") {
					inspect(s.Fields)
				}
			case *ast.FuncDecl:
				if n.Recv == nil && n.Name.IsExported() {
					inspect(n.Type.Params)
				}
			}
			return true
		})
	}
	return found
}

func isIdent(e ast.Expr, name string) bool {
	ident, ok := e.(*ast.Ident)
	return ok && ident.Name == name
}

// belowNodes names the packages that carry or run the Nodes of other packages, and have no protocol of their own.
var belowNodes = []string{"consensus", "transport", "transport/host", "transport/udp", "transport/sim/live"}

// tableOfConditions returns the names of the adapters of internal/checks/conditions.
func tableOfConditions(p *pkg) (joined []string) {
	text := func(e ast.Expr) (s string) {
		if literal, ok := e.(*ast.BasicLit); ok {
			s, _ = strconv.Unquote(literal.Value)
		}
		return s
	}
	names := map[string]string{} // of the packages, by the variable of the adapter
	lists := map[string][]ast.Expr{}
	for _, f := range p.tests {
		ast.Inspect(f, func(n ast.Node) bool {
			spec, ok := n.(*ast.ValueSpec)
			if !ok || len(spec.Values) != 1 {
				return true
			}
			if literal, ok := spec.Values[0].(*ast.CompositeLit); ok {
				lists[spec.Names[0].Name] = literal.Elts
				for _, e := range literal.Elts {
					if field, ok := e.(*ast.KeyValueExpr); ok && isIdent(field.Key, "name") {
						names[spec.Names[0].Name] = text(field.Value)
					}
				}
			}
			return false
		})
	}
	for _, e := range lists["adapters"] {
		joined = append(joined, names[e.(*ast.UnaryExpr).X.(*ast.Ident).Name])
	}
	return joined
}

// listForStudy returns the packages in the section "For study" of docs/packages.md.
func listForStudy(t *testing.T) (paths []string) {
	page, err := os.ReadFile("../../../docs/packages.md")
	if err != nil {
		t.Fatal(err)
	}
	_, section, _ := strings.Cut(string(page), "\n## For study\n")
	section, _, _ = strings.Cut(section, "\n## ")
	for _, row := range regexp.MustCompile("(?m)^\\| `([^`]+)` \\|").FindAllStringSubmatch(section, -1) {
		paths = append(paths, row[1])
	}
	return paths
}

func TestFirstLineOfAPackageAgreesWithTheListForStudy(t *testing.T) {
	forStudy := listForStudy(t)
	for _, p := range load(t) {
		says := false
		for _, f := range p.files {
			first, _, _ := strings.Cut(f.Doc.Text(), "\n")
			says = says || strings.Contains(strings.ToLower(first), "for study")
		}
		if listed := slices.Contains(forStudy, p.path); says != listed {
			t.Errorf(`%s: "for study" in the first line of its comment: %t; in that section of docs/packages.md: %t`, p.path, says, listed)
		}
	}
}

func TestPackagesForServicesJoinTheTableOfConditions(t *testing.T) {
	forStudy := listForStudy(t)
	all := load(t)
	joined := tableOfConditions(all[slices.IndexFunc(all, func(p *pkg) bool { return p.path == "internal/checks/conditions" })])
	for _, p := range all {
		hidden := strings.Contains("/"+p.path, "/internal/") || strings.HasPrefix(p.path, "examples/") || p.isTest()
		if hidden || !p.takesResource() || slices.Contains(forStudy, p.path) || slices.Contains(belowNodes, p.path) {
			continue
		}
		if !slices.Contains(joined, p.path) {
			t.Errorf("%s takes a transport, a journal or a replica, and has no adapter in internal/checks/conditions", p.path)
		}
	}
}
