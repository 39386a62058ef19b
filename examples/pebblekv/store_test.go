package main

import (
	"bytes"
	"math/rand/v2"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/consensustest"
)

func TestStoreSurvivesACrashAtEachStep(t *testing.T) {
	for _, survives := range []int{0, 50, 100} { // percent of the data without a sync
		disks := map[coterie.StateMachine]*vfs.MemFS{}
		open := func(disk *vfs.MemFS) coterie.StateMachine {
			s, err := openStore("", &pebble.Options{FS: disk, Logger: quiet{pebble.DefaultLogger}})
			require.NoError(t, err)
			t.Cleanup(func() { require.NoError(t, s.db.Close()) })
			disks[s] = disk
			return s
		}
		consensustest.Check(t, consensustest.Config{
			New: func() coterie.StateMachine { return open(vfs.NewCrashableMem()) },
			Crash: func(m coterie.StateMachine) coterie.StateMachine {
				return open(disks[m].CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: survives, RNG: rand.New(rand.NewPCG(1, 2))}))
			},
			Commands: bytes.Fields([]byte("a=1 b=2 a=3 nonsense =4 c= d=5=6 a=7 b=8 e=9 a=10 c=11")),
			Queries:  append(bytes.Fields([]byte("a b c d e missing")), nil),
		})
	}
}
