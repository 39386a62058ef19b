package main

import (
	"errors"
	"os"
	"os/exec"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/hashring/shard"
	"github.com/coterie-go/coterie/replication/wal"
)

func TestMain(m *testing.M) {
	if slices.Contains(os.Args, "-ranges") {
		main()
		return
	}
	m.Run()
}

func TestRanges(t *testing.T) {
	dir := t.TempDir()
	program := exec.CommandContext(t.Context(), os.Args[0], "-ranges")
	program.Env = append(os.Environ(), "TMPDIR="+dir)
	output, err := program.CombinedOutput() // also waits for the children, which share the standard error
	out := string(output)
	// A planted bug can name the subtest of its verdict.
	for name, verdict := range map[string]string{"writes": "writes are lost", "scans": "wrong scan", "owners": "two owners"} {
		t.Run(name, func(t *testing.T) { require.NotContains(t, out, verdict) })
	}
	t.Run("steps", func(t *testing.T) {
		require.NoError(t, err, out)
		require.NotContains(t, out, "DATA RACE")
		require.Regexp(t, `(?s)epoch 1:.*epoch 2:.*epoch 3:.*-9 b.*-9 c.*epoch 4:.*-9 mover.*-9 a.*epoch 5:.*z" of epoch 3 at a`, out)
		left, err := os.ReadDir(dir)
		require.NoError(t, err)
		require.Empty(t, left)
	})
}

func TestOnlyTheNextChunkCounts(t *testing.T) {
	log, err := wal.Open(wal.Config{Dir: t.TempDir()})
	require.NoError(t, err)
	defer log.Close()
	m, _ := shard.NewRanges("a")
	m, _ = m.Move(m.Locate("").ID, "b")
	ref := m.Locate("").Ref
	o := &owner{id: "b", log: log, shards: m, data: map[string]entry{"left over": {}}, cursors: map[uint64]int{}}
	send := func(after, upto int) error {
		_, err := o.handle(t.Context(), "import", message{Ref: ref, From: "a", After: after, Upto: upto, Entries: []entry{{"k", upto, upto}}})
		return err
	}
	require.NoError(t, errors.Join(send(0, 2), send(0, 1), send(3, 4)))
	o.shards, _ = m.Seal(ref)
	require.Error(t, send(2, 3))
	require.Equal(t, map[string]entry{"k": {"k", 2, 1}}, o.data)
}

func TestNodeWithAnEmptyDiskTakesNoShard(t *testing.T) {
	m, _ := shard.NewRanges("a")
	m, _ = m.Move(m.Locate("").ID, "b")
	m, _ = m.Seal(m.Locate("").Ref)
	for _, id := range []coterie.NodeID{"a", "b"} {
		require.ErrorIs(t, (&owner{id: id}).adopt(m, false), coterie.ErrLostDisk)
	}
}
