package fleet

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/internal/testkit"
)

func TestAHangingLoadOrStoreIsLogged(t *testing.T) {
	testkit.Overdue(t, "node=a callback=Load key=k", func(t *testing.T, block func()) {
		load := func(context.Context, string) (string, error) { block(); return "v", nil }
		node := startFleet(t, Config[string]{Load: load}, "a")[0]
		_, _ = node.Get(t.Context(), "k") // it may time out
		require.NoError(t, node.Close())
	})
	testkit.Overdue(t, "node=a callback=Store key=k", func(t *testing.T, block func()) {
		store := func(context.Context, string, string) error { block(); return nil }
		node := startFleet(t, Config[string]{Store: store}, "a")[0]
		_ = node.Set(t.Context(), "k", "v") // it may time out
		require.NoError(t, node.Close())
	})
}
