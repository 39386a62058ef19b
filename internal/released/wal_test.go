package released

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/replication/wal"
)

// After such a rollback the segments look as if an operator had deleted the oldest ones.
func TestLogOpensAfterAnOlderReleaseHasCompactedAndDied(t *testing.T) {
	program, err := filepath.Abs("testdata/compact/main.go")
	require.NoError(t, err)
	for _, source := range checkoutsSince(t, 1) {
		cfg := wal.Config{Dir: t.TempDir(), SegmentSize: 4 << 10}
		segments := func() []string {
			names, err := filepath.Glob(filepath.Join(cfg.Dir, "*.wal"))
			require.NoError(t, err)
			return names
		}
		fill := func() (found int) {
			log, err := wal.Open(cfg)
			require.NoError(t, err, source.dir)
			require.NoError(t, log.Replay(func([]byte) error { found++; return nil }))
			for range 3 {
				require.NoError(t, log.Append(make([]byte, 3000)))
			}
			require.NoError(t, log.Close())
			return found
		}
		fill()
		out, err := exec.Command(build(t, source.dir, program), cfg.Dir).CombinedOutput()
		require.NoError(t, err, string(out))
		require.Len(t, segments(), 1)
		require.Equal(t, 1, fill())

		require.NoError(t, os.Remove(segments()[0]))
		_, err = wal.Open(cfg)
		require.ErrorAs(t, err, new(*wal.CorruptionError), "the check is back after the upgrade")
	}
}
