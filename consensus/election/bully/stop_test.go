package bully_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/election"
	"github.com/coterie-go/coterie/consensus/election/bully"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/transport/host"
)

func TestCloseReturnsWhateverTheLastWatcherDoes(t *testing.T) {
	for name, react := range map[string]func(*testing.T, *bully.Node) error{
		"nothing": func(*testing.T, *bully.Node) error { return nil },
		"close":   func(_ *testing.T, n *bully.Node) error { return n.Close() },
		"block":   func(t *testing.T, _ *bully.Node) error { <-t.Context().Done(); return nil },
		"panic":   func(*testing.T, *bully.Node) error { panic("send on closed channel") },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				link := transport.NewNetwork(transport.NetworkConfig{}).Join("a")
				defer link.Close()
				n, err := bully.Start(bully.Config{ID: "a", Peers: []coterie.NodeID{"a"}, Transport: link, Journal: new(host.MemoryJournal)})
				require.NoError(t, err)
				time.Sleep(time.Minute)
				results := make(chan election.Elected, 3)
				cancel := n.Watch(func(e election.Elected) {
					results <- e
					if e.Leader == "" {
						assert.NoError(t, react(t, n))
					}
				})
				others := make(chan election.Elected, 3)
				n.Watch(func(e election.Elected) { others <- e })
				elected := <-results
				require.NoError(t, n.Close())
				require.Len(t, results, 1)
				require.Equal(t, election.Elected{Epoch: elected.Epoch}, <-results)
				synctest.Wait()
				cancel()
				require.Len(t, others, 2)
				leader, epoch := n.Leader()
				require.Empty(t, leader)
				require.Equal(t, elected.Epoch, epoch)
			})
		})
	}
}

func TestCancelDoesNotWaitForOtherWatchers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		link := transport.NewNetwork(transport.NetworkConfig{}).Join("a")
		defer link.Close()
		n, err := bully.Start(bully.Config{ID: "a", Peers: []coterie.NodeID{"a"}, Transport: link, Journal: new(host.MemoryJournal)})
		require.NoError(t, err)
		time.Sleep(time.Minute)
		for range 10 {
			n.Watch(func(e election.Elected) {
				if e.Leader == "" {
					<-t.Context().Done()
				}
			})
		}
		cancel := n.Watch(func(e election.Elected) { assert.NotEmpty(t, e.Leader, "a call after cancel") })
		require.NoError(t, n.Close())
		closed := time.Now()
		cancel()
		require.Zero(t, time.Since(closed))
		time.Sleep(time.Minute)
	})
}
