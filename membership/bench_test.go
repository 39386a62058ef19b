package membership_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/membership"
)

// BenchmarkPublish tells one watcher that the state of a member has changed.
func BenchmarkPublish(b *testing.B) {
	var feed membership.Feed[int]
	defer feed.Close()
	told := 0
	feed.Watch(func() []membership.Member[int] { return nil }, func(coterie.NodeID, coterie.Liveness) { told++ })
	events := [2]membership.Event[int]{
		{Kind: membership.EventJoin, Member: membership.Member[int]{ID: "a", State: membership.Alive}},
		{Kind: membership.EventDead, Member: membership.Member[int]{ID: "a", State: membership.Dead}},
	}
	b.ReportAllocs()
	for i := 0; b.Loop(); i++ {
		feed.Publish(events[i%2])
	}
	require.Equal(b, b.N, told)
}
