package paxos

import (
	"fmt"
	"runtime"
	"testing"
	"weak"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/coterie-go/coterie/consensus"
)

func TestLogAgreesWithAMap(t *testing.T) {
	type held struct {
		ballot  Ballot
		command string
	}
	rapid.Check(t, func(t *rapid.T) {
		var l slotLog
		var start, last uint64
		model := map[uint64]held{}
		t.Repeat(map[string]func(*rapid.T){
			"extend": func(t *rapid.T) {
				b := Ballot{rapid.Uint64Range(1, 5).Draw(t, "round"), "a"}
				entries := make([]consensus.Entry, rapid.IntRange(1, 5).Draw(t, "count"))
				for i := range entries {
					last++
					entries[i].Command = fmt.Append(nil, last)
					model[last] = held{b, fmt.Sprint(last)}
				}
				l.extend(entries, l.ballotRef(b))
			},
			"grow": func(t *rapid.T) {
				through := rapid.Uint64Range(0, last+5).Draw(t, "through")
				l.grow(through)
				last = max(last, through)
			},
			"compact": func(t *rapid.T) {
				through := rapid.Uint64Range(0, last+2).Draw(t, "through")
				l.compact(through)
				start, last = max(start, through), max(last, through)
			},
			"": func(t *rapid.T) {
				for i := start; i <= last+1; i++ {
					s, e := l.get(i)
					if (s != nil) != (i > start && i <= last) {
						t.Fatalf("slot %d is %v in a log after %d through %d", i, s, start, last)
					}
					var got held
					if s != nil && s.state != empty {
						got = held{l.ballot(s.ballot), string(e.Command)}
					}
					if s != nil && got != model[i] {
						t.Fatalf("slot %d holds %v, not %v", i, got, model[i])
					}
				}
			},
		})
	})
}

func TestLogReleasesItsMemoryOnceHalfOfItIsCompacted(t *testing.T) {
	var l slotLog
	l.grow(10)
	_, e := l.at(1)
	first := weak.Make(e)
	l.compact(3)
	l.compact(6)
	runtime.GC()
	require.Nil(t, first.Value())
	require.EqualValues(t, 10, l.last())
}
