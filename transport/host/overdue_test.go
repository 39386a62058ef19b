package host_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/internal/testkit"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/transport/host"
)

func TestAHandlerThatHangsIsLogged(t *testing.T) {
	testkit.Overdue(t, "callback=Handle node=a", func(t *testing.T, block func()) {
		link := transport.NewNetwork(transport.NetworkConfig{}).Join("a")
		defer link.Close()
		h, err := host.Start(&script{diary: new(diary)}, host.Config{Transport: link, Handle: func(time.Time, any) { block() }})
		require.NoError(t, err)
		require.NoError(t, h.Post(func(_ time.Time, s *script) { s.Emit("an event") }))
		synctest.Wait()
		require.NoError(t, h.Do(t.Context(), func(time.Time, *script) {}))
		require.NoError(t, h.Close())
	})
}
