package maekawa

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
	"github.com/coterie-go/coterie/lock/internal/peertest"
	"github.com/coterie-go/coterie/transport/sim"
	"github.com/coterie-go/coterie/transport/sim/simtest"
)

// An eighth peer is added by restarting one node after the other while all want the same name. The world checks at each
// event that one node holds it.
func TestPeersChangeOneNodeAfterTheOther(t *testing.T) {
	entered := 0 // with the old list
	simtest.Seeds(t, testsize.N(12, 1000), func(t *testing.T, seed uint64) {
		grown := map[coterie.NodeID]bool{"n07": true}
		w := peertest.New(t, 8, sim.Config{Seed: seed}, func(id coterie.NodeID, peers []coterie.NodeID) (*Core, error) {
			if !grown[id] {
				peers = peers[:7]
			}
			return NewCore(Config{ID: id, Peers: peers})
		})
		w.Hold = func() time.Duration { return time.Duration(w.Rand().Int64N(int64(300 * time.Millisecond))) }
		for _, i := range w.Rand().Perm(7) {
			for _, id := range w.IDs {
				w.Request(id, "a")
			}
			require.NoError(t, w.Run(time.Duration(w.Rand().Int64N(int64(time.Second)))))
			require.NotContains(t, w.Order, coterie.NodeID("n07"), "not all have restarted")
			grown[w.IDs[i]] = true
			w.Crash(w.IDs[i])
			w.Restart(w.IDs[i])
		}
		entered += len(w.Order)
		require.NoError(t, w.Each(time.Minute, "a", "b"))
		require.Contains(t, w.Order, coterie.NodeID("n07"))
	})
	if testsize.FixedSample() {
		require.Positive(t, entered)
	}
}

// Disks are lost while all want the same names. The world checks at each event that one node holds a name, and that tokens rise.
// The package comment has the exception: the token of a holder that loses its journal.
func TestArbiterThatLostItsDisk(t *testing.T) {
	simtest.Seeds(t, testsize.N(60, 2000), func(t *testing.T, seed uint64) {
		w := newWorld(t, []int{3, 4, 7}[seed%3], sim.Config{Seed: seed, Link: sim.Link{Loss: 0.02, Duplicate: 0.02}}, Config{})
		w.Hold = func() time.Duration { return time.Duration(w.Rand().Int64N(int64(time.Second))) }
		settled(t, w)
		for range 5 {
			for _, id := range w.IDs {
				w.Request(id, "a")
				w.Request(id, "b")
			}
			require.NoError(t, w.Run(time.Duration(w.Rand().Int64N(int64(600*time.Millisecond)))))
			lost := w.IDs[w.Rand().IntN(len(w.IDs))]
			w.Crash(lost)
			w.Wipe(lost)
			w.ForgetTokens(lost)
			w.Restart(lost)
		}
		require.NoError(t, w.Each(time.Minute, "a", "b"))
	})
}

// A node that has its journal, and the list that it had, asks nobody: the others may be down.
func TestSameListNeedsNoAgreement(t *testing.T) {
	w := newWorld(t, 3, sim.Config{Seed: 1}, Config{})
	settled(t, w)
	w.Crash("n02")
	w.Crash("n00")
	w.Restart("n00")
	w.Request("n00", "a")
	require.NoError(t, w.RunUntil(func() bool { return len(w.Order) == 1 }, time.Second))
	old, err := NewCore(Config{ID: "a", Peers: []coterie.NodeID{"a", "b"}})
	require.NoError(t, err)
	require.NoError(t, old.Replay(record{incarnation: 3}.append(nil)), "as release 1 has written it")
	old.Tick(time.Unix(1, 0))
	require.Empty(t, old.untold)
	require.Equal(t, uint64(1), restarts(old.incarnation))
	require.Greater(t, old.incarnation, uint64(3))
}

func TestOtherListsAreReported(t *testing.T) {
	now := time.Unix(1, 0)
	a, err := NewCore(Config{ID: "a", Peers: []coterie.NodeID{"a", "b"}})
	require.NoError(t, err)
	b, err := NewCore(Config{ID: "b", Peers: []coterie.NodeID{"a", "b", "c"}})
	require.NoError(t, err)
	a.Tick(now)
	b.Tick(now)
	question := a.Ready().Send
	require.Len(t, question, 1)
	require.ErrorContains(t, b.Step(now, "a", question[0].Payload), "Config.Peers or Config.Quorums of a and b differ")
	request := message{kind: kindRequest, name: "n", id: requestID{1<<restartShift | a.list()<<listShift, 1}, clock: 1}
	require.ErrorContains(t, b.Step(now, "a", request.append(nil)), "request of a, whose Config.Peers")
	require.Empty(t, b.arbiters)
}
