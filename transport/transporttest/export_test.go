package transporttest

import (
	"slices"
	"testing"
)

// RunTest runs one test of the suite without a subtest, which a bubble of synctest forbids.
func RunTest(t *testing.T, name string, factory Factory) {
	t.Helper()
	tests[slices.IndexFunc(tests, func(test test) bool { return test.name == name })].run(t, factory)
}
