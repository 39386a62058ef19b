package tidy

import (
	"go/ast"
	"slices"
	"strings"
	"testing"
)

func TestPackagesForServicesHaveABenchmark(t *testing.T) {
	forStudy := listForStudy(t)
	parents := []string{"", "replication", "txn", "consensus/election"} // they hold contracts or compare their children
	isBenchmark := func(d ast.Decl) bool {
		fn, ok := d.(*ast.FuncDecl)
		return ok && fn.Recv == nil && strings.HasPrefix(fn.Name.Name, "Benchmark")
	}
	for _, p := range load(t) {
		hidden := strings.Contains("/"+p.path, "/internal/") || strings.HasPrefix(p.path, "examples") || p.isTest()
		if hidden || p.name == "main" || slices.Contains(forStudy, p.path) || slices.Contains(parents, p.path) {
			continue
		}
		found := false
		for _, f := range p.tests {
			found = found || slices.ContainsFunc(f.Decls, isBenchmark)
		}
		if !found {
			t.Errorf("%s has no benchmark; measure its main calls in bench_test.go", p.path)
		}
	}
}
