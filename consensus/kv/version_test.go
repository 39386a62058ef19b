package kv

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/internal/wire"
)

var (
	_ consensus.Checker = (*Store)(nil)
	_ consensus.Settler = (*Store)(nil)
	_ consensus.Setter  = (*Store)(nil)
)

func TestCommandOfANewerVersionStopsTheStore(t *testing.T) {
	known := Txn{Then: []Op{Put{Key: "k"}}}.encode()
	for name, c := range map[string]struct {
		command []byte
		newer   bool
	}{
		"known":         {known, false},
		"next format":   {append([]byte{format + 1}, known[1:]...), true},
		"next kind":     {[]byte{format, cmdCompact + 1, 0}, true},
		"another kind":  {[]byte{format, cmdSettle + 1, 0}, true},
		"a text":        {[]byte("hello"), false},
		"a kind of 200": {[]byte{format, 200, 0}, false},
		"one byte":      {[]byte{format + 1}, false},
		"malformed":     {known[:len(known)-1], false},
	} {
		l := newLog(t, Config{})
		if err := l.s.CheckCommand(c.command); c.newer {
			var format *coterie.FormatError
			require.ErrorAs(t, err, &format, name)
			require.Panics(t, func() { _, _, _ = l.apply(c.command) }, name)
		} else {
			require.NoError(t, err, name)
			require.NotPanics(t, func() { _, _, _ = l.apply(c.command) }, name)
		}
	}
}

// Replicas have different Configs, and stay equal: the bounds of the leader are in the log, and in snapshots.
func TestBoundsTravelInTheLog(t *testing.T) {
	small, large := newLog(t, Config{MaxBytes: 10_000, HistorySize: 5}), newLog(t, Config{MaxBytes: 1_000_000, HistorySize: 7})
	settle := large.s.Settle()
	require.NotNil(t, settle)
	fill := func(l *log) (full int) {
		for i := range 100 {
			if _, err := l.txn(Txn{Then: []Op{Put{Key: string(rune('a' + i)), Value: make([]byte, 1000)}}}); err != nil {
				require.ErrorIs(t, err, ErrFull)
				full++
			}
		}
		return full
	}
	for _, l := range []*log{small, large} {
		_, _, err := l.apply(settle)
		require.NoError(t, err)
		require.Zero(t, fill(l))
	}
	require.Nil(t, large.s.Settle())
	require.NotNil(t, small.s.Settle(), "its Config says otherwise")
	require.Equal(t, large.snapshot(), small.snapshot())

	restored := newLog(t, Config{MaxBytes: 10})
	require.NoError(t, restored.s.Restore(bytes.NewReader(large.snapshot())))
	restored.index, restored.now = large.index, large.now
	require.Zero(t, fill(restored))
	require.Zero(t, fill(large))
	require.Equal(t, large.snapshot(), restored.snapshot())

	_, _, err := small.apply(newLog(t, Config{MaxBytes: 10}).s.Settle())
	require.NoError(t, err)
	_, err = small.txn(Txn{Then: []Op{Put{Key: "new"}}})
	require.ErrorIs(t, err, ErrFull)
}

func TestGoldenBounds(t *testing.T) {
	l := sampleStore(t)
	settle := l.s.Settle()
	_, _, err := l.apply(settle)
	require.NoError(t, err)
	got := wire.AppendBytes(wire.AppendBytes(nil, settle), l.snapshot())
	path := filepath.Join("testdata", "bounds.golden")
	if *update {
		require.NoError(t, os.WriteFile(path, got, 0o644))
	}
	want, err := os.ReadFile(path)
	require.NoError(t, err)
	require.Equal(t, want, got)
}

// The id of a lease is the unique number of its entry, which a restored cluster does not give again.
func TestLeaseIsNamedByItsEntry(t *testing.T) {
	l := newLog(t, Config{})
	grant := wire.AppendVarint(start(cmdGrant), int64(time.Minute))
	for _, unique := range []uint64{0, 1 << 50, 1 << 50} {
		l.index++
		r, _, err := readReply(l.s.Apply(coterie.Entry{Index: l.index, Time: l.now, Command: grant, Unique: unique}))
		require.NoError(t, err)
		id := r.Uvarint()
		require.True(t, l.s.leases.has(id))
		require.Len(t, l.s.leases.byID, int(l.index), "no lease replaces another one")
		if unique == 0 {
			require.Equal(t, l.index, id)
		} else {
			require.GreaterOrEqual(t, id, unique)
		}
	}
}

func TestChecksLeaveOtherCommandsToApply(t *testing.T) {
	s := newLog(t, Config{}).s
	for _, command := range [][]byte{nil, {format}, {0, lastKind}, Txn{}.encode(), s.Settle()} {
		require.NoError(t, s.CheckCommand(command), "%x", command)
		require.NoError(t, s.CheckSettle(command), "%x", command)
	}
	require.ErrorIs(t, s.CheckSettle(newLog(t, Config{MaxBytes: 1}).s.Settle()), ErrInvalid)
}
