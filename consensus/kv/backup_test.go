package kv

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/dump"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
	"github.com/coterie-go/coterie/internal/wire"
	"github.com/coterie-go/coterie/replication/backup"
)

func (l *log) freeze() *frozen {
	view, err := l.client().Freeze(context.Background())
	require.NoError(l.t, err)
	return view.(*frozen)
}

// backUp appends the changes after a revision to a chain of backups.
func (l *log) backUp(chain io.Writer, since uint64) (through uint64) {
	view := l.freeze()
	defer view.Close()
	through, err := view.Write(context.Background(), since, chain)
	require.NoError(l.t, err)
	return through
}

// requireRestores requires that a chain gives a new store the keys, the leases and the sequence of this store.
func (l *log) requireRestores(chain io.Reader) {
	const gap = 100
	restored := newLog(l.t, Config{})
	require.NoError(l.t, restored.client().Restore(context.Background(), chain, gap))
	require.Equal(l.t, slices.Collect(l.s.View().All(Span{})), slices.Collect(restored.s.View().All(Span{})))
	require.Equal(l.t, l.s.View().Revision()+gap, restored.s.View().Revision())
	for id, lease := range l.s.leases.byID {
		info, err := restored.client().Lease(context.Background(), id)
		require.NoError(l.t, err)
		require.Equal(l.t, LeaseInfo{TTL: lease.ttl, Left: lease.ttl, Keys: lease.keys.len()}, info)
	}
	require.Equal(l.t, sequential("", l.s.sequence+gap+1), restored.do(Put{Sequential: true})[0].Key)
}

func TestChainOfBackupsRestoresTheStore(t *testing.T) {
	testsize.Checks(t, 50, 10_000)
	rapid.Check(t, func(t *rapid.T) {
		l := newLog(t, Config{HistorySize: rapid.SampledFrom([]int{1, 100}).Draw(t, "history")})
		l.put("a", "")
		var chain bytes.Buffer
		var through uint64
		for range 3 {
			runCommands(t, l, nil)
			through = l.backUp(&chain, through)
		}
		l.requireRestores(&chain)
	})
}

func TestBackupSpansManyPages(t *testing.T) {
	const n = pageBytes / 5
	l := newLog(t, Config{})
	for range n {
		l.grant(time.Hour)
	}
	l.fill(n, 1)
	var chain bytes.Buffer
	through := l.backUp(&chain, 0)
	l.do(Delete{Span: Span{To: fmt.Sprintf("many/%07d", n-1)}}, Put{Key: "new", Value: []byte("overwritten")})
	l.put("new", "kept")
	l.backUp(&chain, through)
	require.False(t, bytes.Contains(chain.Bytes(), []byte("overwritten")))
	l.requireRestores(&chain)
}

func TestLifetimeOfAFrozenView(t *testing.T) {
	l := newLog(t, Config{})
	write := func(v backup.View) error {
		_, err := v.Write(t.Context(), 0, io.Discard)
		return err
	}
	wait := func(d time.Duration) {
		l.put("k", "")
		l.now = l.now.Add(d)
		l.put("k", "")
	}
	view := l.freeze()
	for range 2 * maxPins {
		other := l.freeze()
		require.Equal(t, view.Origin(), other.Origin())
		require.NoError(t, other.Close())
		require.ErrorIs(t, write(other), coterie.ErrClosed)
	}
	require.NotEqual(t, view.Origin(), newLog(t, Config{}).freeze().Origin())
	for range 2 {
		wait(pinFor)
		require.NoError(t, write(view), "closed views take no place, and each use starts the time again")
	}
	wait(pinFor + 1)
	require.ErrorContains(t, write(view), "take the backup again")

	view = l.freeze()
	for range maxPins {
		l.freeze()
	}
	require.ErrorContains(t, write(view), "take the backup again")
}

func TestRestoreRejectsAnImpossibleBackup(t *testing.T) {
	lease := func(id uint64, ttl time.Duration) []byte {
		return wire.AppendVarint(wire.AppendUvarint([]byte{tagLease}, id), int64(ttl))
	}
	key := func(k KV) []byte { return appendKV([]byte{tagKV}, &k) }
	for reason, frame := range map[string][]byte{
		"lease 0 of":              lease(0, time.Second),
		"lease 1 of 0s":           lease(1, 0),
		"lease 1 of 87600h":       lease(1, MaxTTL+1),
		"lease 1 of 2s":           append(lease(1, time.Second), lease(1, 2*time.Second)...),
		"version 0 at revision 1": key(KV{Mod: 1}),
		"version 1 at revision 0": key(KV{Version: 1}),
		"version 1 at revision 6": key(KV{Version: 1, Mod: 6}),
		"has lease 3":             key(KV{Version: 1, Mod: 1, Lease: 3}),
		"out of order":            bytes.Repeat(key(KV{Version: 1, Mod: 1}), 2),
	} {
		var b bytes.Buffer
		require.NoError(t, dump.Write(&b, dump.Header{Kind: dumpKind, Through: 5}, func(frames io.Writer) error {
			_, err := frames.Write(frame)
			return err
		}))
		l := newLog(t, Config{})
		require.ErrorContains(t, l.client().Restore(t.Context(), &b, 1), reason)
		require.True(t, l.s.Empty(), reason)
	}
}

func TestRestoredLeaseHasItsFullTTL(t *testing.T) {
	l := newLog(t, Config{})
	l.grant(time.Minute)
	l.s.Restored(l.now.Add(time.Hour), 1)
	require.Equal(t, l.now.Add(time.Hour+time.Minute), l.s.Deadline())
}
