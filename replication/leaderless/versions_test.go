package leaderless

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/clock"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
)

// encoded is a clock.DVVSet as this package has it.
func encoded(s clock.DVVSet[string]) siblings {
	if s.Context().Len() == 0 {
		return nil
	}
	b, _ := s.AppendBinaryFunc(nil, func(b []byte, v string) ([]byte, error) { return append(b, v...), nil })
	return b
}

func (s siblings) values() (list [][]byte) {
	var room few
	s.parts(&room).each(func(value []byte) { list = append(list, value) })
	return list
}

func (s siblings) context() []byte {
	var room few
	return s.parts(&room).appendContext(nil)
}

// Encoded sets are joined, compared, written and cleared as clock.DVVSet does it.
func TestVersionsAgreeWithDVVSet(t *testing.T) {
	testsize.Checks(t, 200, 50_000)
	ids := []coterie.NodeID{"a", "a\x001", "b"}
	rapid.Check(t, func(t *rapid.T) {
		sets := make([]clock.DVVSet[string], 3)
		for range rapid.IntRange(1, 30).Draw(t, "steps") {
			at := rapid.IntRange(0, 2).Draw(t, "at")
			from := rapid.IntRange(0, 2).Draw(t, "from")
			x, y := encoded(sets[at]), encoded(sets[from])
			lacks, has := x.against(y)
			want := map[[2]bool]clock.Ordering{
				{false, false}: clock.Equal, {true, false}: clock.Before, {false, true}: clock.After, {true, true}: clock.Concurrent,
			}
			require.Equal(t, want[[2]bool{lacks, has}], sets[at].Compare(sets[from]))
			require.Equal(t, sets[at].Len(), x.len())
			vector, _ := sets[at].Context().MarshalBinary()
			require.Equal(t, vector, x.context())
			var room, other few
			list := x.parts(&room)
			switch rapid.IntRange(0, 2).Draw(t, "what") {
			case 0:
				sets[at].Merge(sets[from])
				all, more := x.joined(y)
				require.Equal(t, encoded(sets[at]), all)
				require.Equal(t, lacks, more)
				continue
			case 1:
				seen := sets[from].Context()
				sets[at].Discard(seen)
				vector, _ := seen.MarshalBinary()
				context, err := parseParts(other[:0], vector, true)
				require.NoError(t, err)
				list.join(context)
			default:
				sets[at].Write(ids[at], clock.Vector{}, "v")
				p := list.of([]byte(ids[at]))
				p.n++
				p.added = []byte("v")
			}
			if sets[at].Context().Len() > 0 {
				require.Equal(t, encoded(sets[at]), list.appendTo(nil))
			}
		}
	})
}

// A context can be made up by who makes its checksum too. One that has seen as many writes of a node as there can be numbers
// leaves a key that can be written, read by others, and replayed.
func TestContextAtTheEndOfItsNumbers(t *testing.T) {
	now := time.Unix(5000, 0)
	cfg := testCore("a")
	cfg.W, cfg.R = 1, 1
	c, err := NewCore(cfg)
	require.NoError(t, err)
	c.Tick(now)
	var made clock.DVVSet[string]
	made.Discard(clock.VectorOf(map[coterie.NodeID]uint64{"a": clock.MaxTime - 1, "a\x001": clock.MaxTime - 1}))
	require.NoError(t, c.Put(now, 1, "k", []byte("v"), encodeContext("k", encoded(made)), Quorum{}))
	again, err := NewCore(cfg)
	require.NoError(t, err)
	for _, record := range c.Ready().Save {
		require.NoError(t, again.Replay(record))
	}
	require.Equal(t, "v", texts(again.items["k"].set.values()))
	require.NoError(t, c.Put(now, 2, "k", []byte("w"), encodeContext("k", again.items["k"].set), Quorum{}))
	require.Equal(t, "w", texts(c.items["k"].set.values()))
}
