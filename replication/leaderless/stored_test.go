package leaderless

import (
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/hashring"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
)

// anyTable varies each setting of a table. With its Name function, b and B have the same name.
var anyTable = rapid.Custom(func(t *rapid.T) *hashring.Table[coterie.NodeID] {
	cfg := hashring.Config[coterie.NodeID]{Partitions: 8 << rapid.IntRange(0, 1).Draw(t, "size"), Replicas: rapid.IntRange(2, 3).Draw(t, "replicas")}
	if rapid.Bool().Draw(t, "named") {
		cfg.Name = func(id coterie.NodeID) string { return fmt.Sprint('z' - strings.ToLower(string(id))[0]) }
	}
	if rapid.Bool().Draw(t, "zones") {
		cfg.Domains = func(id coterie.NodeID) []string { return []string{fmt.Sprint(id[0] % 2)} }
	}
	ids := rapid.SampledFrom([][]coterie.NodeID{{"a", "b", "c"}, {"a", "B", "c"}, {"e", "d", "c", "b", "a"}}).Draw(t, "nodes")
	table, err := hashring.New(cfg, ids...)
	require.NoError(t, err)
	require.NoError(t, table.SetWeight("c", float64(rapid.IntRange(1, 2).Draw(t, "weight"))))
	return table
})

// describe lists the settings of a placement, and the replicas of some keys.
func describe(p Placement) (text string) {
	for _, table := range []*hashring.Table[coterie.NodeID]{p.Ring, p.Also} {
		if table != nil {
			text += fmt.Sprintln(table.AppendBinary(nil))
			for key := range 20 {
				text += fmt.Sprint(table.LocateN(fmt.Sprint(key), 3))
			}
		}
	}
	return text
}

// restartable is a Core with its journal.
type restartable struct {
	*Core
	journal [][]byte
}

// restart returns the lines that the start logs.
func (r *restartable) restart(t require.TestingT, ring *hashring.Table[coterie.NodeID]) string {
	cfg := testCore("a")
	cfg.Ring = ring
	var err error
	r.Core, err = NewCore(cfg)
	require.NoError(t, err)
	for _, record := range r.journal {
		require.NoError(t, r.Replay(record))
	}
	r.Tick(time.Unix(5000, 0))
	r.sync()
	var lines strings.Builder
	r.logPlacement(slog.New(slog.NewTextHandler(&lines, nil)))
	return lines.String()
}

func (r *restartable) sync() {
	ready := r.Ready()
	r.journal = append(r.journal, ready.Save...)
	if ready.Keep > 0 {
		r.journal = r.journal[len(r.journal)-ready.Keep:]
	}
}

func TestPlacementLastsUntilConfigRingChanges(t *testing.T) {
	testsize.Checks(t, 60, 3000)
	rapid.Check(t, func(t *rapid.T) {
		tables := rapid.SampledFrom(rapid.SliceOfN(anyTable, 3, 3).Draw(t, "tables"))
		configured := Placement{Ring: tables.Draw(t, "first")}
		want := configured
		var node restartable
		require.Empty(t, node.restart(t, configured.Ring))
		set := func(t *rapid.T) Placement {
			p := Placement{Ring: tables.Draw(t, "ring")}
			if rapid.Bool().Draw(t, "changing") {
				p.Also = tables.Draw(t, "also")
			}
			require.NoError(t, node.SetPlacement(node.now, p))
			return p
		}
		t.Repeat(map[string]func(*rapid.T){
			"set": func(t *rapid.T) { want = set(t) },
			"crash before the meta record": func(t *rapid.T) {
				before := node.meta.ring
				if p := set(t); node.meta.ring == before {
					want = p // only the IDs can differ, so the meta record is not needed
				}
				node.journal = append(node.journal, node.Ready().Save[0])
				node.restart(t, configured.Ring)
			},
			"restart": func(t *rapid.T) {
				logged := node.restart(t, configured.Ring)
				require.Equal(t, describe(want) != describe(configured), strings.Contains(logged, "overrides Config.Ring"), logged)
				require.NotContains(t, logged, "replaces")
			},
			"change the Config": func(t *rapid.T) {
				next := Placement{Ring: tables.Draw(t, "ring")}
				if describe(next) != describe(configured) {
					configured, want = next, next
				}
				before := node.meta.ring
				if logged := node.restart(t, configured.Ring); node.meta.ring != before {
					require.Contains(t, logged, "replaces the last placement")
				}
			},
			"rebuild": func(t *rapid.T) { require.NoError(t, node.Rebuild(node.now)) },
			"compact": func(*rapid.T) {
				for range slack + 10 {
					node.saveMeta()
				}
			},
			"": func(t *rapid.T) {
				node.sync()
				require.Equal(t, describe(want), describe(Placement{node.read, node.also}))
			},
		})
	})
}

func TestStoredPlacementHasAFormat(t *testing.T) {
	record := storedPlacement{configured: 7, stepBefore: 9, tables: []storedTable{{[]byte("state"), []coterie.NodeID{"a"}}}}.encode()
	require.Equal(t, "\x01\x05\x26\x00placement\x00\x01\x00\x00\x00\x00\x00\x00\x00\x07\x00\x00\x00\x00\x00\x00\x00\x09\x01\x05state\x01\x01a\x00", string(record))
	c, err := NewCore(testCore("a"))
	require.NoError(t, err)
	require.NoError(t, c.Replay(record))
	require.Error(t, c.Replay(storedPlacement{}.encode()))
	newer := slices.Clone(record)
	newer[3+len(placementMark)]++
	require.ErrorAs(t, c.Replay(newer), new(*coterie.FormatError))
}
