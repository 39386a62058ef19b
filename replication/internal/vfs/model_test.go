package vfs

import (
	"io/fs"
	"maps"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/coterie-go/coterie/internal/testkit/testsize"
)

// A crash in this test loses all unsynced changes, or none.
func TestMemAgreesWithAMapOfStrings(t *testing.T) {
	type file struct{ seen, synced string }
	pad := func(s string, size int) string { return s + strings.Repeat("\x00", max(0, size-len(s))) }
	names, sizes := rapid.SampledFrom([]string{"a", "b"}), rapid.IntRange(0, 12)
	testsize.Checks(t, 50, 10000)
	rapid.Check(t, func(t *rapid.T) {
		m, seen, synced := NewMem(), map[string]*file{}, map[string]*file{}
		m.SectorSize = 4
		require.NoError(t, m.MkdirAll("."))
		t.Repeat(map[string]func(*rapid.T){
			"change a file": func(t *rapid.T) {
				name := names.Draw(t, "name")
				f, err := m.Open(name)
				if seen[name] == nil {
					require.ErrorIs(t, err, fs.ErrNotExist)
					f, err = m.Create(name, 5)
					seen[name] = &file{seen: pad("", 5)}
				}
				require.NoError(t, err)
				for _, op := range rapid.SliceOf(rapid.SampledFrom([]string{"write", "truncate", "sync"})).Draw(t, "ops") {
					switch model, at := seen[name], sizes.Draw(t, "at"); op {
					case "write":
						_, err = f.WriteAt([]byte("xyz"), int64(at))
						model.seen = pad(model.seen, at)[:at] + "xyz" + pad(model.seen, at+3)[at+3:]
					case "truncate":
						err, model.seen = f.Truncate(int64(at)), pad(model.seen, at)[:at]
					case "sync":
						err, model.synced = f.Sync(), model.seen
					}
					require.NoError(t, err)
				}
			},
			"rename": func(t *rapid.T) {
				from, to := names.Draw(t, "from"), names.Draw(t, "to")
				require.Equal(t, seen[from] != nil, m.Rename(from, to) == nil)
				if model := seen[from]; model != nil {
					delete(seen, from)
					seen[to] = model
				}
			},
			"remove": func(t *rapid.T) {
				name := names.Draw(t, "name")
				require.Equal(t, seen[name] != nil, m.Remove(name) == nil)
				delete(seen, name)
			},
			"sync the directory": func(t *rapid.T) { require.NoError(t, m.SyncDir(".")); synced = maps.Clone(seen) },
			"": func(t *rapid.T) {
				want, durable := map[string]string{}, map[string]string{}
				for name, model := range seen {
					want[name] = model.seen
				}
				for name, model := range synced {
					durable[name] = model.synced
				}
				kept, lost := m.Clone(), m.Clone()
				kept.Crash(func() bool { return true })
				lost.Crash(func() bool { return false })
				require.Equal(t, []any{want, want, durable}, []any{contents(m), contents(kept), contents(lost)})
			},
		})
	})
}

func contents(m *Mem) map[string]string {
	all := map[string]string{}
	names, _ := m.List(".")
	for _, name := range names {
		var b [32]byte
		f, _ := m.Open(name)
		n, _ := f.ReadAt(b[:], 0)
		all[name] = string(b[:n])
	}
	return all
}
