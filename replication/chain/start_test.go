package chain_test

import (
	"bytes"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/replication/chain"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/transport/host"
)

func TestHeadWithoutAViewSaysSoAlsoAfterARestartWithOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		machine, err := chain.NewMaster("a", "b")
		require.NoError(t, err)
		network, master := transport.NewNetwork(transport.NetworkConfig{}), &alone{machine: machine}
		view := chain.View{Epoch: 1, Chain: []coterie.NodeID{"a", "b"}}
		config := func(id coterie.NodeID) chain.Config {
			link := network.Join(id)
			t.Cleanup(func() { link.Close() })
			return chain.Config{
				ID: id, View: view, Master: master, StateMachine: new(counter),
				Transport: link, Journal: new(host.MemoryJournal), Snapshots: new(host.MemorySnapshots),
			}
		}
		b, err := chain.Start(config("b"))
		require.NoError(t, err)
		defer b.Close()
		head := config("a")
		for _, head.View = range []chain.View{{}, view} {
			var log bytes.Buffer
			head.Log = slog.New(slog.NewTextHandler(&log, nil))
			a, err := chain.Start(head)
			require.NoError(t, err)
			require.Zero(t, a.View().Epoch, "the journal counts, not Config.View")
			time.Sleep(5 * time.Second)
			require.NoError(t, a.Close())
			require.Contains(t, log.String(), "Config.View and an empty directory")
		}
	})
}
