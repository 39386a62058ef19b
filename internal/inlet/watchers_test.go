package inlet_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/inlet"
)

type handler = func(coterie.NodeID, int)

func TestWatchLeavesTheHandlerOfTheUser(t *testing.T) {
	var watchers inlet.Watchers[int]
	var ofUser, ofLibrary []int
	watchers.Set(func(_ coterie.NodeID, event int) { ofUser = append(ofUser, event) })
	watchPeers := func(handle handler) bool {
		watchers.Set(handle)
		return true
	}
	_, stop := inlet.Watch(watchPeers, func(_ coterie.NodeID, event int) { ofLibrary = append(ofLibrary, event) })
	watchers.Deliver("b", 1)
	stop()
	watchers.Deliver("b", 2)
	watchers.Set(nil)
	watchers.Deliver("b", 3)
	require.Equal(t, []int{1, 2}, ofUser)
	require.Equal(t, []int{1}, ofLibrary)
}

// Such a transport may run a health check for as long as it has a handler.
func TestWatchEndsWithNilOnAnotherTransport(t *testing.T) {
	var current handler
	watchPeers := func(handle handler) bool {
		current = handle
		return true
	}
	_, stop := inlet.Watch(watchPeers, func(coterie.NodeID, int) {})
	require.NotNil(t, current)
	stop()
	require.Nil(t, current)
}
