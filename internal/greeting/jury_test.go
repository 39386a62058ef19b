package greeting

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
)

func TestOneLiarEndsNoUpgrade(t *testing.T) {
	source := rand.NewPCG(1, 2)
	j := NewJury("a", []coterie.NodeID{"a", "b", "c", "d"}, 1, source)
	j.Start()
	claim := func(from coterie.NodeID) (records [][]byte) {
		l := letter{Greeting: Greeting{Version: Version, Settings: []Setting{standing{settled: true}.setting()}}}
		l.Start(source)
		_, err := j.Step(from, l.encode(), 0)
		require.NoError(t, err)
		return j.Ready(time.Unix(1, 0)).Save
	}
	require.Empty(t, claim("b"))
	records := claim("c")
	require.Len(t, records, 1)
	require.ErrorContains(t, NewJury("b", nil, 1, source).Replay(records[0]), `belongs to node "a"`)
}
