package wal

import (
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/internal/testkit/testsize"
)

// inspected returns the results of an inspection.
func inspected(t *testing.T, dir string) (in *Inspection, records []string, fault error) {
	t.Helper()
	in, err := Inspect(dir)
	require.NoError(t, err)
	fault = in.Replay(func(record []byte) error {
		records = append(records, string(record))
		return nil
	})
	require.NoError(t, in.Close())
	return in, records, fault
}

// Open is the oracle. The logs have several segments, a second stream, and dropped records.
func TestInspectAgreesWithOpen(t *testing.T) {
	for seed := range testsize.Seeds(t, 40, 2000) {
		r := rand.New(rand.NewPCG(seed, 0))
		cfg := Config{Dir: t.TempDir(), Owner: "a", SegmentSize: minSegmentSize, NoSync: true}
		l := mustOpen(t, cfg)
		var all []string
		for i := range 1 + r.IntN(60) {
			all = append(all, fmt.Sprintf("%0*d", 1+r.IntN(400), i))
			require.NoError(t, errors.Join(l.Append([]byte(all[i])), l.Stream("other").Append([]byte("x"))))
			if r.IntN(20) == 0 {
				require.NoError(t, errors.Join(l.Keep(r.IntN(10)), l.Stream("other").Keep(1)))
			}
		}
		require.NoError(t, l.Close())
		segments, _ := filepath.Glob(filepath.Join(cfg.Dir, "*.wal"))
		path := segments[r.IntN(len(segments))]
		content, err := os.ReadFile(path)
		require.NoError(t, err)
		if at := r.IntN(len(content)); seed%3 == 0 {
			content[at] ^= 1
		} else if seed%3 == 1 {
			content = content[:at]
		}
		require.NoError(t, os.WriteFile(path, content, 0o644))

		in, records, fault := inspected(t, cfg.Dir)
		if l, err = Open(cfg); err != nil {
			require.EqualError(t, fault, err.Error(), "seed %d", seed)
			if len(records) > 0 {
				require.Equal(t, all[slices.Index(all, records[0]):][:len(records)], records, "seed %d", seed)
			}
			continue
		}
		require.NoError(t, fault, "seed %d", seed)
		require.Equal(t, cfg.Owner, in.Owner)
		require.Equal(t, replay(t, l), records, "seed %d", seed)
		require.Equal(t, l.Recovery().Torn != nil, in.TornBytes > 0, "seed %d", seed)
		require.NoError(t, l.Close())
	}
}

func TestInspectAndOpenExcludeEachOther(t *testing.T) {
	cfg := Config{Dir: t.TempDir()}
	_, err := Inspect(cfg.Dir)
	require.ErrorIs(t, err, fs.ErrNotExist)
	l := mustOpen(t, cfg)
	_, err = Inspect(cfg.Dir)
	require.ErrorIs(t, err, ErrLocked)
	require.NoError(t, l.Close())

	in, err := Inspect(cfg.Dir)
	require.NoError(t, err)
	_, err = Open(cfg)
	require.ErrorIs(t, err, ErrLocked)
	inspected(t, cfg.Dir) // a second reader is welcome
	require.NoError(t, in.Close())
	require.NoError(t, mustOpen(t, cfg).Close())
}

func TestInspectedSnapshotsRejectChanges(t *testing.T) {
	dir := t.TempDir()
	require.NoError(t, os.WriteFile(filepath.Join(dir, "old"), nil, 0o644))
	files := InspectSnapshots(dir)
	_, err := files.Create("new")
	require.ErrorIs(t, err, fs.ErrPermission)
	require.ErrorIs(t, files.Remove("old"), fs.ErrPermission)
	names, err := files.Names()
	require.NoError(t, err)
	require.Equal(t, []string{"old"}, names)
}
