package kv

import (
	"bytes"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/internal/dump"
	"github.com/coterie-go/coterie/internal/testkit"
	"github.com/coterie-go/coterie/internal/wire"
)

func TestFormatsDuringARestoreArePinned(t *testing.T) {
	l, command := newLog(t, Config{}), dump.Chunk{ID: 7, Gap: 9, Data: []byte("piece")}.Append(start(cmdRestore))
	_, _, err := l.apply(command)
	require.NoError(t, err)
	q := query{kind: queryPage, page: page{1, 2, 3, 4, "key"}}
	testkit.EqualGolden(t, "restore-1.golden", fmt.Appendf(nil, "%x\n%x\n%x\n", command, l.snapshot(), q.encode()))
	again := newLog(t, Config{})
	require.NoError(t, again.s.Restore(bytes.NewReader(l.snapshot())))
	require.Equal(t, l.snapshot(), again.snapshot())
}

func TestRestoreRejectsImpossibleKeysAndLeases(t *testing.T) {
	restore := func(k KV, ttls ...int64) error {
		b := appendKV([]byte{1, 0, 0, 1, 1}, &k) // format, clock, sequence, revision, keys
		b = append(b, 0, byte(len(ttls)))        // later revisions, leases
		for _, ttl := range ttls {
			b = append(wire.AppendVarint(append(b, 7), ttl), 0)
		}
		return newLog(t, Config{}).s.Restore(bytes.NewReader(b))
	}
	sound := KV{Mod: 1, Version: 1}
	require.NoError(t, restore(sound, 1))
	require.ErrorContains(t, restore(sound, 0), "lease 7")
	require.ErrorContains(t, restore(sound, 1, 1), "lease 7")
	require.ErrorContains(t, restore(KV{Mod: 1}), "version 0")
	require.ErrorContains(t, restore(KV{Version: 1}), "revision 0")
}
