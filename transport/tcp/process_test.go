package tcp

import (
	"bytes"
	"log/slog"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/transport/internal/frame"
	"github.com/stretchr/testify/require"
)

// journal is a log that tests read.
type journal struct {
	mu  sync.Mutex
	buf bytes.Buffer
}

func (j *journal) Write(b []byte) (int, error) {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.buf.Write(b)
}

func (j *journal) String() string {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.buf.String()
}

func (j *journal) logger() *slog.Logger {
	return slog.New(slog.NewTextHandler(j, &slog.HandlerOptions{Level: slog.LevelInfo}))
}

// events collects what WatchPeers tells.
type events struct {
	mu   sync.Mutex
	seen map[transport.PeerEvent][]coterie.NodeID
}

func (e *events) add(peer coterie.NodeID, event transport.PeerEvent) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.seen == nil {
		e.seen = make(map[transport.PeerEvent][]coterie.NodeID)
	}
	e.seen[event] = append(e.seen[event], peer)
}

func (e *events) of(event transport.PeerEvent) []coterie.NodeID {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.seen[event]
}

// Two running processes that use one name replace each other's connection again and again. The peer tells them apart by
// the numbers in their pings, and all three log the mistake once.
func TestTwoProcessesWithOneName(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var p pipes
		var atB, at1, at2 journal
		var seenByB, seenBy1 events
		b := p.start(t, Config{ID: "b", Peers: peers("a"), Log: atB.logger()})
		defer b.Close()
		b.WatchPeers(seenByB.add)
		first := p.start(t, Config{ID: "a", Peers: peers("b"), Log: at1.logger()})
		defer first.Close()
		first.WatchPeers(seenBy1.add)
		second := p.start(t, Config{ID: "a", Peers: peers("b"), Log: at2.logger(), Listener: p.listen("elsewhere:1")})
		defer second.Close()
		for range 60 {
			require.NoError(t, first.Send("b", []byte("1")))
			require.NoError(t, second.Send("b", []byte("2")))
			time.Sleep(time.Second)
		}
		require.NotZero(t, b.Metrics().Duplicates)
		require.Contains(t, seenByB.of(transport.PeerDuplicated), coterie.NodeID("a"))
		require.Contains(t, seenBy1.of(transport.PeerDuplicated), coterie.NodeID("a"))
		for _, log := range []*journal{&atB, &at1, &at2} {
			require.Equal(t, 1, bytes.Count([]byte(log.String()), []byte("give each process its own Config.ID")), log)
		}
	})
}

// A node that restarts, or only connects again, is no duplicate.
func TestRestartIsNoDuplicate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var p pipes
		var seen events
		b := p.start(t, Config{ID: "b", Peers: peers("a")})
		defer b.Close()
		b.WatchPeers(seen.add)
		for range 10 {
			a := p.start(t, Config{ID: "a", Peers: peers("b")})
			for _, address := range []string{"b:1", "b:2", "b:1"} { // moves, which breaks the connection
				require.NoError(t, a.SetPeer("b", address))
				require.NoError(t, a.Send("b", nil))
				time.Sleep(10 * time.Second)
			}
			require.NoError(t, a.Close())
		}
		require.Zero(t, b.Metrics().Duplicates)
		require.Empty(t, seen.of(transport.PeerDuplicated))
	})
}

func TestProcessThatReturnsIsADuplicate(t *testing.T) {
	var l lineage
	for _, n := range []uint64{1, 1, 2, 3, 3} {
		require.False(t, l.add(n))
	}
	require.True(t, l.add(1))
	require.False(t, l.add(1))
	require.True(t, l.add(2))
	for n := range uint64(100) {
		require.False(t, l.add(10+n))
	}
	require.Len(t, l, maxLineage)
}

// A closed connection is reported at once and once, after the last payload. A newer connection, removal of the handler
// and Close are not reported.
func TestClosedConnectionIsReported(t *testing.T) {
	v := newVictim(t, Config{})
	var seen events
	v.WatchPeers(func(peer coterie.NodeID, event transport.PeerEvent) {
		require.Equal(t, "enemy:last", <-v.got)
		seen.add(peer, event)
	})
	older, newer := v.attack(t), v.attack(t)
	require.Empty(t, enter(t, older, "enemy", "victim").rejection)
	require.Empty(t, enter(t, newer, "enemy", "victim").rejection)
	requireCutOff(t, older)
	_, err := newer.Write(frame.New(kindData, []byte("last")))
	require.NoError(t, err)
	require.NoError(t, newer.Close())
	eventually(t, "the event comes", func() bool { return len(seen.of(transport.PeerClosed)) > 0 })
	require.Equal(t, []coterie.NodeID{"enemy"}, seen.of(transport.PeerClosed))

	third := v.attack(t)
	require.Empty(t, enter(t, third, "enemy", "victim").rejection)
	require.NoError(t, v.Close())
	require.Len(t, seen.of(transport.PeerClosed), 1)
}
