package released

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

const (
	today = "../.." // the checkout under test

	nodeProgram = "./internal/released/testdata/node"
	command     = "./consensus/embed/cmd/coterie" // since release 3
)

// checkouts returns the directories with the sources of the releases, oldest first. Without them it skips the test.
func checkouts(t *testing.T) []string {
	sources := filepath.SplitList(os.Getenv("COTERIE_RELEASED_SOURCE"))
	if len(sources) == 0 {
		t.Skip("COTERIE_RELEASED_SOURCE lists checkouts of the releases, as PATH does; .ci/run released makes them")
	}
	return sources
}

// sinceRelease3 runs a subtest with the sources of release 3, and of each later release.
func sinceRelease3(t *testing.T, test func(t *testing.T, source string)) {
	sources := checkouts(t)[2:]
	t.Parallel()
	for _, source := range sources {
		t.Run(filepath.Base(source), func(t *testing.T) { test(t, source) })
	}
}

// build makes a program with the library in the given checkout.
func build(t *testing.T, source, program string) (binary string) {
	t.Helper()
	binary = filepath.Join(t.TempDir(), "program")
	cmd := exec.Command("go", "build", "-ldflags=-s -w", "-o", binary, program)
	cmd.Dir = source
	out, err := cmd.CombinedOutput()
	require.NoError(t, err, string(out))
	return binary
}

// accepted reports whether .ci/api-changes has a line for a difference.
func accepted(t *testing.T, difference string) bool {
	return slices.Contains(strings.Split(string(readFile(t, today, ".ci/api-changes")), "\n"), difference)
}
