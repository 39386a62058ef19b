package bully

import (
	"testing"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/election/internal/reign"
	"github.com/coterie-go/coterie/internal/wire"
	"github.com/stretchr/testify/require"
)

// A follower that remembers a greater epoch, of a leader that is gone, tells the leader to take one above it.
func TestLeaderTakesAnEpochAboveAllOthers(t *testing.T) {
	leader := newTestCore(t, "n02")
	claim := leader.Ready()
	b, err := NewCore(Config{ID: "n01", Peers: ids(3)})
	require.NoError(t, err)
	const known = 9 << 32 // of n00, which has place 0
	require.NoError(t, b.Replay(wire.AppendUvarint([]byte{1}, known)))
	b.Tick(start)
	b.Ready()
	require.NoError(t, b.Step(start, "n02", claim.Send[1].Payload))
	stale := b.Ready().Send
	require.Len(t, stale, 1)
	require.Equal(t, "Stale epoch=38654705664", b.Describe(stale[0].Payload))
	require.NoError(t, leader.Step(start, "n01", stale[0].Payload))
	require.NoError(t, b.Step(start, "n02", leader.Ready().Send[1].Payload))
	id, epoch := b.Leader()
	require.Equal(t, coterie.NodeID("n02"), id)
	require.Greater(t, epoch, uint64(known))
	require.Equal(t, uint64(2), epoch%256)
}

// A greater node that has answered and then is gone is waited for one timeout, not forever.
func TestAsksAgainWhenWhoAnsweredIsGone(t *testing.T) {
	a := newTestCore(t, "n00")
	a.Ready()
	require.NoError(t, a.Step(start, "n01", a.Encode(reign.Message{Kind: reign.Answer})))
	require.Equal(t, start.Add(time.Second), a.Ready().Wake)
	a.Tick(start.Add(time.Second))
	require.Len(t, a.Ready().Send, 2, "asks both again")
	a.Tick(start.Add(1250 * time.Millisecond))
	a.Tick(start.Add(1500 * time.Millisecond))
	require.True(t, a.Leads())
}

// A leader that hears a smaller one lead by a greater epoch takes office again, above it.
func TestLeaderBulliesASmallerOne(t *testing.T) {
	leader := newTestCore(t, "n02")
	leader.Ready()
	require.NoError(t, leader.Step(start, "n01", leader.Encode(reign.Message{Kind: reign.Coordinator, Epoch: 9<<32 + 1})))
	id, epoch := leader.Leader()
	require.Equal(t, coterie.NodeID("n02"), id)
	require.Greater(t, epoch, uint64(9<<32+1))
	require.Equal(t, uint64(2), epoch%256)
}
