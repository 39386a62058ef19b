package released

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/crdt/ot"
)

func TestTextOfRelease3TakesItsEditorsAndRejectsOthers(t *testing.T) {
	dir := t.TempDir()
	unpack(t, "testdata/d3b0922/ot.tar.gz", dir)
	on(t, readingDay, dir, func(t *testing.T, dir string) {
		server := new(ot.Server)
		node := alone(t, dir, server)
		require.Eventually(t, func() bool { return server.Upgrade() == nil }, time.Minute, time.Millisecond)
		edit := func(doc ot.Doc, op ot.Op) error {
			client := ot.NewClient(doc)
			require.NoError(t, client.Edit(op))
			e, _ := client.Outgoing()
			_, err := ot.Propose(t.Context(), node, e)
			return err
		}
		require.ErrorIs(t, edit(ot.Doc{Rev: 2, Text: "hot milk"}, ot.Delete(0, 4)), ot.ErrBehind)
		require.NoError(t, edit(ot.Doc{Rev: 1, Text: "tea"}, ot.Insert(3, "pot")))
		require.NoError(t, edit(ot.Doc{Rev: 2, Text: "green tea"}, ot.Insert(0, "a ")))
		require.Equal(t, ot.Doc{Rev: 4, Text: "a green teapot"}, server.Doc())
	})
}
