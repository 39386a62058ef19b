package embed

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/internal/callopt"
	"github.com/coterie-go/coterie/internal/testkit"
)

func TestOnlyLargeReadsOfAGoClientWaitForRoom(t *testing.T) {
	t.Parallel()
	ctx, peers := soon(t), map[id]string{"a": testkit.Address(t)}
	node := must(Start(Config{ID: "a", Dir: t.TempDir(), Peers: peers, Found: true, ElectionTimeout: 100 * time.Millisecond}))
	defer func() { require.NoError(t, node.Shutdown(ctx)) }()
	client := must(Dial(ctx, ClientConfig{Peers: peers}))
	defer client.Close()
	must(client.KV().Put(ctx, "large", largeValue))
	must(client.KV().Put(ctx, "small", []byte("x")))

	node.responses.shrink(0)
	large := make(chan []byte, 1)
	go func() {
		got, _ := client.KV().Get(ctx, "large")
		large <- got.Value
	}()
	require.Eventually(t, func() bool {
		node.responses.mu.Lock()
		defer node.responses.mu.Unlock()
		return node.responses.freed != nil
	}, time.Minute, time.Millisecond, "the large read waits")
	require.Equal(t, "x", string(must(client.KV().Get(ctx, "small")).Value))
	require.Len(t, must(node.KV().Get(ctx, "large")).Value, len(largeValue), "a call within the process needs no room")
	require.Empty(t, large)
	node.responses.reserve(-responseRoomBytes)
	require.Len(t, <-large, len(largeValue))
}

type responder struct{ sent func() }

func (r *responder) AfterSent(f func()) { r.sent = f }

func TestResponseToAGoClientCountsUntilItIsSentOrStalled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		room, quick, slow := newResponseRoom(), new(responder), new(responder)
		room.holdUntilSent(context.WithValue(t.Context(), callopt.ResponderKey{}, quick), 1000)
		each := room.used()
		room.holdUntilSent(context.WithValue(t.Context(), callopt.ResponderKey{}, slow), 1000)
		quick.sent()
		require.Positive(t, each)
		require.Equal(t, each, room.used())
		time.Sleep(stalledAfter + time.Millisecond)
		require.Zero(t, room.used())
		slow.sent()
		require.Zero(t, room.used())
	})
}
