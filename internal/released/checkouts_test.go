package released

import (
	"math"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

const (
	today = "../.." // the checkout under test

	nodeProgram = "./internal/released/testdata/node"
	command     = "./consensus/embed/cmd/coterie" // since release 3
)

// A checkout has the sources of a release.
type checkout struct {
	release int
	dir     string
}

// checkouts returns the listed checkouts of the releases from first to last. If there is none, it skips the test.
func checkouts(t *testing.T, first, last int) (found []checkout) {
	for _, dir := range filepath.SplitList(os.Getenv("COTERIE_RELEASED_SOURCE")) {
		release, err := strconv.Atoi(strings.TrimPrefix(filepath.Base(dir), "release"))
		require.NoError(t, err, "the name of a checkout is release1, release2, and so on")
		if first <= release && release <= last {
			found = append(found, checkout{release, dir})
		}
	}
	if len(found) == 0 {
		t.Skip("COTERIE_RELEASED_SOURCE, a list as PATH is, has no checkout for this test; .ci/run released older_releases makes them")
	}
	return found
}

// checkoutsSince returns the listed checkouts of a release and of all later releases.
func checkoutsSince(t *testing.T, release int) []checkout { return checkouts(t, release, math.MaxInt) }

// sourceOf returns the directory with the sources of one release.
func sourceOf(t *testing.T, release int) string { return checkouts(t, release, release)[0].dir }

// sinceRelease3 runs a subtest with the sources of release 3, and of each later release.
func sinceRelease3(t *testing.T, test func(t *testing.T, source string)) {
	sources := checkoutsSince(t, 3)
	t.Parallel()
	for _, source := range sources {
		t.Run(filepath.Base(source.dir), func(t *testing.T) { test(t, source.dir) })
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
