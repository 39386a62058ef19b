package dgc

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/transport/host"
)

func TestDoneWaitsForClose(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		link := transport.NewNetwork(transport.NetworkConfig{}).Join("a")
		defer link.Close()
		n, err := Start(Config{ID: "a", Members: []coterie.NodeID{"a"}, Transport: link, Journal: new(host.MemoryJournal), Handle: func(any) {}})
		require.NoError(t, err)
		began := time.Now()
		time.AfterFunc(time.Second, func() { n.Close() })
		<-n.Done()
		require.Equal(t, time.Second, time.Since(began))
		require.NoError(t, n.Err())
	})
}
