package twophase

import (
	"context"
	"encoding/hex"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/greeting"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/transport/host"
	"github.com/coterie-go/coterie/txn"
)

// forgetful is a resource in memory that votes Yes on whatever work it has, also on a half.
type forgetful struct {
	mu        sync.Mutex
	work      map[txn.ID]int
	committed int
}

func (f *forgetful) Add(id txn.ID) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.work[id]++
}

func (f *forgetful) Prepare(_ context.Context, id txn.ID) (txn.Vote, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.work[id] == 0 {
		return txn.No, txn.ErrUnknown
	}
	return txn.Yes, nil
}

func (f *forgetful) Commit(_ context.Context, id txn.ID) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.committed += f.work[id]
	delete(f.work, id)
	return nil
}

func (f *forgetful) Abort(_ context.Context, id txn.ID) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	delete(f.work, id)
	return nil
}

// site is a node that can be restarted, with a resource that then forgets its work.
type site struct {
	t       *testing.T
	net     *transport.Network
	id      coterie.NodeID
	journal host.MemoryJournal
	port    coterie.Transport
	node    *Node
	*forgetful
}

func newSite(t *testing.T, net *transport.Network, id coterie.NodeID) *site {
	s := &site{t: t, net: net, id: id, forgetful: &forgetful{work: map[txn.ID]int{}}}
	s.start()
	return s
}

func (s *site) start() {
	s.port = s.net.Join(s.id)
	var err error
	s.node, err = Start(Config{ID: s.id, Transport: s.port, Journal: &s.journal, Resource: s.forgetful})
	require.NoError(s.t, err)
}

func (s *site) stop() {
	require.NoError(s.t, s.node.Close())
	require.NoError(s.t, s.port.Close())
	s.mu.Lock()
	clear(s.work)
	s.mu.Unlock()
}

// A participant that restarts between two parts of the work votes No, although its resource has the second part. A restart
// before the work, however short ago, does no harm.
func TestRestartBetweenTwoPartsOfTheWork(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		net := transport.NewNetwork(transport.NetworkConfig{})
		c, p := newSite(t, net, "c"), newSite(t, net, "p")
		defer c.stop()
		defer func() { p.stop() }()
		run := func(restart bool) error {
			return c.node.Run(t.Context(), []coterie.NodeID{"p"}, func(_ context.Context, id txn.ID) error {
				p.Add(id)
				if restart {
					p.stop()
					p.start()
				}
				p.Add(id)
				return nil
			})
		}
		require.NoError(t, run(false))
		require.NoError(t, c.node.Settle(t.Context())) // this resource would forget prepared work too
		err := run(true)
		require.ErrorIs(t, err, txn.ErrAborted)
		require.ErrorContains(t, err, "restarted")
		p.stop()
		p.start()
		require.NoError(t, run(false), "a restart before the work")
		require.NoError(t, c.node.Settle(t.Context()))
		require.Equal(t, 4, p.committed)
	})
}

// A participant that could not be asked for its incarnation may have lost a part of the work unnoticed.
func TestIncarnationThatWasNotKnownInTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		net := transport.NewNetwork(transport.NetworkConfig{})
		c, p := newSite(t, net, "c"), newSite(t, net, "p")
		defer c.stop()
		defer func() { p.stop() }()
		work := func(_ context.Context, id txn.ID) error {
			p.Add(id)
			net.Heal("c", "p")
			return nil
		}
		net.Cut("c", "p")
		begun := time.Now()
		err := c.node.Run(t.Context(), []coterie.NodeID{"p"}, work)
		require.ErrorContains(t, err, "did not respond before the work began")
		require.Less(t, time.Since(begun), time.Second)
		require.NoError(t, c.node.Run(t.Context(), []coterie.NodeID{"p"}, work))
		net.Cut("c", "p")
		require.NoError(t, c.node.Run(t.Context(), []coterie.NodeID{"p"}, work), "its last known incarnation is still right")
	})
}

// older is the transport of a node that does not know incarnations: a message of a new kind is an error there.
type older struct {
	coterie.Transport
	t *testing.T
}

func (o older) Receive(handle func(coterie.NodeID, []byte)) {
	if handle == nil {
		o.Transport.Receive(nil)
		return
	}
	o.Transport.Receive(func(from coterie.NodeID, payload []byte) {
		if _, tag := greeting.Unwrap(payload); tag != 0 {
			return // a copy of a first message, for the case that this node has a gate
		}
		if kind(payload[1]) > kindResponse {
			o.t.Errorf("%s sends %v to a node that does not know it", from, kind(payload[1]))
			return
		}
		handle(from, payload)
	})
}

func (o older) Send(to coterie.NodeID, payload []byte) error {
	if kind(payload[1]) > kindResponse {
		o.t.Errorf("a node that does not know %v sends it", kind(payload[1]))
	}
	return o.Transport.Send(to, payload)
}

// Nodes that do not know incarnations take part in transactions of newer nodes, and coordinate them. Such a node is a Core
// on a host, without the greeter.
func TestNodesWithoutIncarnations(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		net := transport.NewNetwork(transport.NetworkConfig{})
		c := newSite(t, net, "c")
		defer c.stop()
		port := net.Join("old")
		defer port.Close()
		core, err := NewCore(Config{ID: "old"})
		require.NoError(t, err)
		var old *host.Host[*Core]
		decided := make(chan Decided, 1)
		old, err = host.Start(core, host.Config{Transport: older{port, t}, Journal: &host.MemoryJournal{}, Handle: func(_ time.Time, event any) {
			_ = old.Post(func(now time.Time, core *Core) {
				switch e := event.(type) {
				case PrepareAsked:
					_ = core.Voted(now, e.ID, txn.Yes, "")
				case CommitAsked:
					_ = core.Settled(now, e.ID)
				case Decided:
					decided <- e
				}
			})
		}})
		require.NoError(t, err)
		defer func() { require.NoError(t, old.Close()) }()
		synctest.Wait()
		both := []coterie.NodeID{"c", "old"}
		work := func(_ context.Context, id txn.ID) error { c.Add(id); return nil }
		require.NoError(t, c.node.Run(t.Context(), both, work))
		require.NoError(t, old.Do(t.Context(), func(now time.Time, core *Core) {
			id, err := core.Begin(now, both)
			require.NoError(t, err)
			c.Add(id)
			require.NoError(t, core.Prepare(now, id))
		}))
		require.True(t, (<-decided).Committed)
		time.Sleep(time.Second)
	})
}

// A transaction that began before thousands of short read-only ones of its coordinator is still asked for its vote.
func TestSlowTransactionAmongManyReadOnlyOnes(t *testing.T) {
	p := startedCore(t, "p")
	ask := func(seq uint64, v txn.Vote) {
		id := makeID("c", position{1, seq})
		m := message{kind: kindPrepare, id: id, low: position{1, 1}, members: []coterie.NodeID{"p"}}
		require.NoError(t, p.Step(testEpoch, "c", m.encode()))
		require.Equal(t, []any{PrepareAsked{id}}, p.Ready().Events)
		require.NoError(t, p.Voted(testEpoch, id, v, ""))
		sent := p.Ready().Send
		require.Len(t, sent, 1)
		response, err := decodeMessage(sent[0].Payload)
		require.NoError(t, err)
		require.Equal(t, v, response.vote)
	}
	for seq := range uint64(3 * maxRecent) {
		ask(seq+2, txn.ReadOnly)
	}
	ask(1, txn.Yes)
}

func TestGoldenIncarnations(t *testing.T) {
	id := txn.ID("node/3/77")
	var b strings.Builder
	for _, m := range []message{
		{kind: kindPrepareIn, id: id, low: position{3, 70}, members: []coterie.NodeID{"a", "b"}, work: []uint64{noIncarnation, 300}},
		{kind: kindInquire, id: "a/0/5"},
		{kind: kindIncarnation, id: "a/0/5", epoch: 300},
	} {
		fmt.Fprintf(&b, "message %s %x\n", &m, m.encode())
	}
	name := filepath.Join("testdata", "golden", "incarnations.txt")
	if *update {
		require.NoError(t, os.WriteFile(name, []byte(b.String()), 0o644))
	}
	want, err := os.ReadFile(name)
	require.NoError(t, err)
	require.Equal(t, string(want), b.String())
	for line := range strings.Lines(string(want)) {
		fields := strings.Fields(line)
		p, err := hex.DecodeString(fields[len(fields)-1])
		require.NoError(t, err)
		m, err := decodeMessage(p)
		require.NoError(t, err, line)
		require.Equal(t, p, m.encode())
		for cut := range p {
			_, err := decodeMessage(p[:cut])
			require.Error(t, err)
		}
	}
}
