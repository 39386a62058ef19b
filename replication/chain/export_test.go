package chain

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/replica"
)

// SnapshotsIn lists a directory without its labels.
func SnapshotsIn(tb testing.TB, files coterie.Snapshots) []string {
	tb.Helper()
	names, err := files.Names()
	require.NoError(tb, err)
	return slices.DeleteFunc(names, replica.IsLabel)
}
