package raft

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
)

func entryIDs(l *entryLog, after, through uint64) (ids []uint64) {
	for run := range l.runs(after, through) {
		for i := range run {
			ids = append(ids, run[i].ID)
		}
	}
	return ids
}

// TestPagesActAsOneSlice compares the log with one slice of ids. The term of each entry is its id.
func TestPagesActAsOneSlice(t *testing.T) {
	testsize.Checks(t, 100, 1000)
	rapid.Check(t, func(t *rapid.T) {
		var l entryLog
		model, next := []uint64{0}, uint64(1) // by index
		index := func(t *rapid.T, from uint64) uint64 {
			if len(l.full) > 0 && rapid.Bool().Draw(t, "near the end of a page") {
				end := l.full[rapid.IntRange(0, len(l.full)-1).Draw(t, "page")].last()
				return min(max(end+rapid.Uint64Range(0, 2).Draw(t, "beside")-1, from), l.last())
			}
			return rapid.Uint64Range(from, l.last()).Draw(t, "index")
		}
		size := rapid.SampledFrom([]int{1, 7, pageEntries / 2, pageEntries, pageEntries + 1})
		t.Repeat(map[string]func(*rapid.T){
			"append": func(t *rapid.T) {
				room := l.room(size.Draw(t, "entries"))
				for i := range room {
					room[i] = consensus.Entry{ID: next, Term: next}
					model, next = append(model, next), next+1
				}
				l.extend(len(room))
			},
			"unused room": func(t *rapid.T) {
				l.room(size.Draw(t, "entries"))
				l.tidy()
			},
			"truncate": func(t *rapid.T) {
				last := index(t, l.start)
				l.truncate(last)
				model = model[:last+1]
			},
			"compact": func(t *rapid.T) { l.compact(index(t, l.start)) },
			"": func(t *rapid.T) {
				require.EqualValues(t, len(model)-1, l.last())
				require.Equal(t, model[l.last()], l.lastTerm())
				require.Equal(t, int(l.last()-l.start)*costOf(&consensus.Entry{}), l.size)
				after := index(t, l.start)
				through := index(t, after)
				require.True(t, l.matches(after, model[after]))
				require.True(t, slices.Equal(model[after+1:through+1], entryIDs(&l, after, through)))
			},
		})
	})
}

func TestLongLogGrowsWithoutACopy(t *testing.T) {
	var l entryLog
	for range pageEntries {
		l.append(consensus.Entry{})
	}
	first := l.at(1)
	for range 10 * pageEntries {
		l.append(consensus.Entry{})
	}
	require.Same(t, first, l.at(1))
}

func TestFullPageKeepsNoDroppedCommand(t *testing.T) {
	var l entryLog
	room := l.room(pageEntries)
	for i := range room {
		room[i].Command = []byte("x")
	}
	l.extend(pageEntries)
	l.truncate(pageEntries - 1)
	l.room(2)
	require.Len(t, l.full, 1)
	require.Nil(t, room[pageEntries-1].Command)
}
