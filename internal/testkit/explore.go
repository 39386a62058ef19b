package testkit

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/internal/testkit/testsize"
)

// MaxStates returns the value for explore.Model.MaxStates. It is small in a reduced run, and otherwise 0, the default.
func MaxStates() int {
	if testsize.Reduced() {
		return 1_000
	}
	return 0
}

// PinExploration logs the result of an exploration, and requires the line "TEST: RESULT" in testdata/explore.golden.
// A changed result shows that a change of a protocol has added or removed runs. In a reduced run the exploration
// is incomplete, and the result is only logged.
func PinExploration(t *testing.T, result fmt.Stringer) {
	t.Helper()
	t.Log(result)
	if testsize.Reduced() {
		return
	}
	golden, err := os.ReadFile("testdata/explore.golden")
	require.NoError(t, err)
	lines := strings.FieldsFunc(string(golden), func(r rune) bool { return r == '\n' || r == '\r' })
	require.Contains(t, lines, t.Name()+": "+result.String(), "if the protocol has changed, correct testdata/explore.golden")
}
