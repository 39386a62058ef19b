package chain

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/transport/host"
)

// A history is like one slice of entries from behind its base, and what it handed out stays as it was.
func TestHistoryIsLikeOneSlice(t *testing.T) {
	testsize.Checks(t, 10, 5000)
	rapid.Check(t, func(t *rapid.T) {
		var (
			h      history
			oracle []Entry // from the beginning
			id     uint64
		)
		type handedOut struct{ entries, were []Entry }
		var given []handedOut
		size := rapid.SampledFrom([]int{0, 1, 3, 100, segmentEntries - 1, segmentEntries, segmentEntries + 1, 3 * segmentEntries})
		place := func(t *rapid.T, from uint64) uint64 {
			return rapid.Uint64Range(from, uint64(len(oracle))).Draw(t, "place")
		}
		t.Repeat(map[string]func(*rapid.T){
			"append": func(t *rapid.T) {
				var entries []Entry
				for range size.Draw(t, "n") {
					id++
					entries = append(entries, Entry{ID: id, Command: make([]byte, id%3), term: term{epoch: id / 50}})
				}
				h.append(entries...)
				oracle = append(oracle, entries...)
			},
			"truncate": func(t *rapid.T) {
				seq := place(t, h.base)
				h.truncate(seq)
				oracle = oracle[:seq]
			},
			"trim": func(t *rapid.T) {
				before := h.base
				h.trim(place(t, h.base))
				if h.base > before {
					require.Equal(t, oracle[h.base-1].term, h.baseTerm)
				}
			},
			"between": func(t *rapid.T) {
				after := place(t, h.base)
				upTo := place(t, after)
				entries := h.between(after, upTo)
				require.True(t, slices.EqualFunc(oracle[after:upTo], entries, sameEntry))
				require.Equal(t, len(entries), cap(entries))
				given = append(given, handedOut{entries, slices.Clone(entries)})
			},
			"": func(t *rapid.T) {
				require.Equal(t, uint64(len(oracle)), h.last())
				bytes := 0
				for seq := h.base + 1; seq <= h.last(); seq++ {
					bytes += oracle[seq-1].size()
					require.True(t, sameEntry(oracle[seq-1], *h.at(seq)), seq)
				}
				require.Equal(t, bytes, h.bytes)
				held := 0
				for i, s := range h.segments {
					require.True(t, len(s) == segmentEntries || i == len(h.segments)-1 && len(s) <= segmentEntries)
					held += len(s)
				}
				require.Equal(t, h.skip+h.count, held)
				require.Less(t, h.skip, segmentEntries)
				if h.skip > 0 {
					require.Nil(t, h.segments[0][h.skip-1].Command, "what was trimmed is held")
				}
				_, beyond := h.termAt(h.last() + 1)
				require.False(t, beyond)
				for _, g := range given {
					require.True(t, slices.EqualFunc(g.were, g.entries, sameEntry), "what was handed out has changed")
				}
			},
		})
	})
}

func sameEntry(a, b Entry) bool {
	return a.ID == b.ID && a.term == b.term && len(a.Command) == len(b.Command)
}

// A caller may use the array of his command for the next one: the history, which later nodes are fed from, has its own.
func TestACallerKeepsTheArrayOfHisCommand(t *testing.T) {
	ctx := context.Background()
	network := transport.NewNetwork(transport.NetworkConfig{})
	n, err := Start(Config{
		ID: "a", View: View{Epoch: 1, Chain: []coterie.NodeID{"a"}}, StateMachine: registers{}, Transport: network.Join("a"),
		Journal: new(host.MemoryJournal), Snapshots: new(host.MemorySnapshots),
	})
	require.NoError(t, err)
	defer func() { require.NoError(t, n.Close()) }()
	var commands []string
	for i := range 3 {
		for _, size := range []int{1, 100, arenaBytes / 4, arenaBytes/4 + 1, 2 * arenaBytes} {
			commands = append(commands, fmt.Sprintf("x=%0*d", size, i))
		}
	}
	array := make([]byte, 3*arenaBytes)
	for _, c := range commands {
		_, err := n.Propose(ctx, array[:copy(array, c)])
		require.NoError(t, err)
	}
	clear(array)
	var got []string
	require.NoError(t, n.host.Do(ctx, func(_ time.Time, core *Core) {
		for _, e := range core.hist.between(core.hist.base, core.hist.last()) {
			if e.Origin != "" {
				got = append(got, string(e.Command))
			}
		}
	}))
	require.Equal(t, commands, got)
}
