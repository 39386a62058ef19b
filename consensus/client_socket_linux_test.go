package consensus

import (
	"context"
	"net/http"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
)

// The replica responds to probes, so only the connection can end the attempt within minutes.
func TestLongWriteLeavesAConnectionThatTakesNoBytes(t *testing.T) {
	url, _ := serve(t, http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/propose" {
			<-t.Context().Done()
		}
	}))
	c := mustDial(t, ClientConfig{Addrs: map[coterie.NodeID]string{"a": url}, TryTimeout: 300 * time.Millisecond})
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	_, err := c.ProposeAs(ctx, Tag{Session: 1, Seq: 1, Low: 1}, make([]byte, 16<<20))
	require.ErrorIs(t, err, coterie.ErrUnknownOutcome)
	require.NoError(t, ctx.Err())
}
