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
	today   = "../../.." // the checkout under test
	command = "./consensus/embed/cmd/coterie"
)

// The checkouts that .ci/run released makes, as directories below COTERIE_RELEASED_SOURCE.
const (
	lastRelease     = "last"     // release 7
	editedRelease   = "edited"   // release 7 after the edits in .ci/api-changes; its programs run with today's library
	rejectedRelease = "rejected" // release 6, whose nodes are too old
)

// checkout returns the directory of a checkout. Without checkouts it skips the test.
func checkout(t *testing.T, name string) string {
	dir := os.Getenv("COTERIE_RELEASED_SOURCE")
	if dir == "" {
		t.Skip("COTERIE_RELEASED_SOURCE names no directory with checkouts; .ci/run released makes them")
	}
	return filepath.Join(dir, name)
}

// buildBoth builds a program of today's testdata with the library of a checkout, and with today's library.
func buildBoth(t *testing.T, name, dir string) (older, newer string) {
	source := checkout(t, name)
	t.Parallel()
	program, err := filepath.Abs(filepath.Join("testdata", dir, "main.go"))
	require.NoError(t, err)
	return build(t, source, program), build(t, today, program)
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
