package main

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/membership/swim"
	"github.com/coterie-go/coterie/transport"
)

func TestPodWithSilentSeedsDoesNotStartAlone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		link := transport.NewNetwork(transport.NetworkConfig{}).Join("new")
		defer link.Close()
		members, err := swim.Start(swim.Config{ID: "new", Seeds: []coterie.NodeID{"old"}, Transport: link})
		require.NoError(t, err)
		defer members.Close()
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		require.ErrorIs(t, join(ctx, members), context.DeadlineExceeded)
	})
}
