package membership

import (
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
)

func TestStalledReaderDropsForgottenMembers(t *testing.T) {
	var f Feed[int]
	r := f.subscribe(func() []Member[int] { return []Member[int]{{ID: "stays"}} })
	for i := range 100 {
		m := Member[int]{ID: coterie.NodeID(strconv.Itoa(i))}
		f.Publish(Event[int]{EventJoin, m}, Event[int]{EventForget, m})
	}
	require.Equal(t, []coterie.NodeID{"stays"}, r.order)
	require.Len(t, r.changed, 1)
}
