package inlet_test

import (
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/inlet"
)

type handler = func(coterie.NodeID, int)

func TestWatchersHearInTheOrderOfAdd(t *testing.T) {
	var watchers inlet.Watchers[int]
	heard := ""
	add := func(name string) func() { return watchers.Add(func(coterie.NodeID, int) { heard += name }) }
	add("a")
	stop := add("b")
	add("c")
	watchers.Deliver("x", 1)
	stop()
	stop()
	add("d")
	watchers.Deliver("x", 2)
	watchers.Close()
	add("e")
	watchers.Deliver("x", 3)
	require.Equal(t, "abc"+"acd", heard)
}

func TestStopAndCloseWaitForTheWatcher(t *testing.T) {
	for _, closes := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			var watchers inlet.Watchers[int]
			release := make(chan struct{})
			defer close(release)
			end := watchers.Add(func(coterie.NodeID, int) { <-release })
			if closes {
				end = watchers.Close
			}
			go watchers.Deliver("x", 1)
			synctest.Wait()
			var ended atomic.Bool
			go func() { end(); ended.Store(true) }()
			synctest.Wait()
			require.False(t, ended.Load())
		})
	}
}

func TestSourceIsWatchedOnceAndOnlyWhileNeeded(t *testing.T) {
	watches := 0
	watchers := inlet.Watchers[int]{Source: func(handler) func() {
		watches++
		return func() { watches-- }
	}}
	ignore := func(coterie.NodeID, int) {}
	first, second := watchers.Add(ignore), watchers.Add(ignore)
	first()
	require.Equal(t, 1, watches)
	second()
	require.Zero(t, watches)
	watchers.Add(ignore)
	require.Equal(t, 1, watches)
	watchers.Close()
	require.Zero(t, watches)
}

func TestNoWatcherRunsAfterItsStop(t *testing.T) {
	var source inlet.Watchers[int]
	watchers := inlet.Watchers[int]{Source: source.Add}
	var all sync.WaitGroup
	for range 4 {
		all.Go(func() {
			for range 500 {
				var stopped atomic.Bool
				stop := watchers.Add(func(coterie.NodeID, int) {
					if stopped.Load() {
						t.Error("a watcher runs after its stop")
					}
				})
				source.Deliver("x", 1)
				stop()
				stopped.Store(true)
			}
		})
	}
	all.Wait()
}

func TestNilWatcherPanicsWithTheRemedy(t *testing.T) {
	defer func() { require.Contains(t, recover(), "call the function that WatchPeers has returned") }()
	new(inlet.Watchers[int]).Add(nil)
}
