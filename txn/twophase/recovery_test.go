package twophase

import (
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/clock"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
	"github.com/coterie-go/coterie/txn"
)

// coreMachine runs three Cores through crashes and checkpoints, over a network that loses, repeats and reorders.
// Its model has one entry for each transaction, and never drops an entry.
type coreMachine struct {
	now   time.Time
	nodes map[coterie.NodeID]*durableCore
	queue []delivery
	model map[txn.ID]*modelledTxn
}

type durableCore struct {
	*Core
	journal [][]byte
	slack   int // the journal keeps this many records more than it must
	starts  uint64
	wake    time.Time
	synced  bool // the last batch has saved a record
}

// delivery is a message in flight, or a pending call of the node's application.
type delivery struct {
	to      coterie.NodeID
	message bool
	perform func(*rapid.T)
}

var coreNames = []coterie.NodeID{"a", "b", "c"}

var anyCore = rapid.SampledFrom(coreNames)

func TestPropertyCore(t *testing.T) {
	testsize.Checks(t, 1000, 50_000)
	rapid.Check(t, func(t *rapid.T) {
		m := &coreMachine{now: testEpoch, nodes: map[coterie.NodeID]*durableCore{}, model: map[txn.ID]*modelledTxn{}}
		for _, name := range coreNames {
			m.nodes[name] = &durableCore{slack: rapid.IntRange(0, 2).Draw(t, "slack")}
			m.start(t, name)
		}
		m.endBatches(t)
		m.Begin(t)
		t.Repeat(rapid.StateMachineActions(m))
		m.finish(t)
	})
}

// replay returns a new Core with the node's journal.
func (m *coreMachine) replay(t *rapid.T, name coterie.NodeID) *Core {
	core, err := NewCore(Config{ID: name, Resend: modelResend, PrepareTimeout: 20 * time.Second})
	require.NoError(t, err)
	for _, record := range m.nodes[name].journal {
		require.NoError(t, core.Replay(record))
	}
	return core
}

func (m *coreMachine) start(t *rapid.T, name coterie.NodeID) {
	n := m.nodes[name]
	n.Core = m.replay(t, name)
	n.starts++
	n.Tick(m.now)
	var prepared []txn.ID
	for _, id := range slices.Sorted(maps.Keys(m.model)) {
		if s := m.model[id].shares[name]; s != nil && s.state == workPrepared {
			prepared = append(prepared, id)
		}
	}
	n.Recover(m.now, prepared)
}

// call queues a call of the application. A crash of the node cancels the call.
func (m *coreMachine) call(name coterie.NodeID, f func(*rapid.T)) {
	m.queue = append(m.queue, delivery{to: name, perform: f})
}

// endBatches does the host's part at each node.
func (m *coreMachine) endBatches(t *rapid.T) {
	for _, name := range coreNames {
		n := m.nodes[name]
		ready := n.Ready()
		n.wake = ready.Wake
		n.synced = len(ready.Save) > 0
		n.journal = append(n.journal, ready.Save...)
		if ready.Keep > 0 {
			n.journal = n.journal[max(0, len(n.journal)-ready.Keep-n.slack):]
		}
		for _, e := range ready.Send {
			m.send(t, name, e)
		}
		for _, event := range ready.Events {
			m.handle(t, name, event)
		}
	}
}

func (m *coreMachine) send(t *rapid.T, from coterie.NodeID, e coterie.Envelope) {
	msg, err := decodeMessage(e.Payload)
	require.NoError(t, err)
	if msg.kind == kindStarted {
		require.NoError(t, m.nodes[from].Step(m.now, from, e.Payload))
		return
	}
	x := m.model[msg.id]
	x.noteSent(t, from, msg)
	if msg.kind == kindPrepare || msg.outcome == committed && msg.kind == kindDecision {
		x.shares[e.To].requireBackoff(t, m.now, msg.kind)
	}
	m.queue = append(m.queue, delivery{to: e.To, message: true, perform: func(*rapid.T) {
		x.noteReceived(from, e.To, msg)
		// A late message can contradict a node that has restarted. If Step rejects a necessary message, finish fails.
		_ = m.nodes[e.To].Step(m.now, from, e.Payload)
	}})
}

func (m *coreMachine) handle(t *rapid.T, name coterie.NodeID, event any) {
	n := m.nodes[name]
	switch e := event.(type) {
	case PrepareAsked:
		m.call(name, func(t *rapid.T) {
			s := m.model[e.ID].shares[name]
			if vote := s.prepare(); vote == txn.Yes {
				require.NoError(t, n.VotedAt(m.now, e.ID, clock.Timestamp{Time: s.proposal}))
			} else {
				require.NoError(t, n.Voted(m.now, e.ID, vote, ""))
			}
		})
	case CommitAsked:
		m.model[e.ID].shares[name].informed = true
		at := n.CommitTime(e.ID)
		m.call(name, func(t *rapid.T) {
			m.model[e.ID].commit(t, name, at)
			require.NoError(t, n.Settled(m.now, e.ID))
		})
	case AbortAsked:
		m.call(name, func(t *rapid.T) {
			m.model[e.ID].abort(t, name)
			require.NoError(t, n.Settled(m.now, e.ID))
		})
	case Decided:
		m.model[e.ID].decide(t, e)
	}
}

func (m *coreMachine) Begin(t *rapid.T) {
	x := &modelledTxn{coordinator: anyCore.Draw(t, "coordinator"), shares: map[coterie.NodeID]*share{}}
	x.members = rapid.Permutation(coreNames).Draw(t, "members")[rapid.IntRange(0, 2).Draw(t, "absent"):]
	coordinator := m.nodes[x.coordinator]
	id, err := coordinator.Begin(m.now, x.members)
	require.NoError(t, err)
	require.Nil(t, m.model[id], "%s is used twice", id)
	x.id, m.model[id] = id, x
	for _, name := range x.members {
		x.shares[name] = &share{
			vote:     rapid.SampledFrom([]txn.Vote{txn.Yes, txn.Yes, txn.Yes, txn.Yes, txn.ReadOnly, txn.No}).Draw(t, "vote"),
			proposal: rapid.SampledFrom([]uint64{7, 0, 8, 300}).Draw(t, "proposal"),
		}
		require.NoError(t, m.nodes[name].Enlist(m.now, id))
	}
	m.call(x.coordinator, func(t *rapid.T) { require.NoError(t, coordinator.Prepare(m.now, id)) })
	m.endBatches(t)
}

var anyFault = rapid.SampledFrom([]string{"none", "none", "none", "none", "none", "delayed", "lost", "repeated"})

// deliver performs the queue once, except at a stalled node. It leaves the batches open.
func (m *coreMachine) deliver(t *rapid.T, stalled coterie.NodeID) {
	queue := m.queue
	m.queue = nil
	for _, d := range queue {
		switch fault := anyFault.Draw(t, "fault"); {
		case d.message && fault == "lost":
		case d.to == stalled || fault == "delayed":
			m.queue = append(m.queue, d)
		case d.message && fault == "repeated":
			m.queue = append(m.queue, d)
			d.perform(t)
		default:
			d.perform(t)
		}
	}
}

func (m *coreMachine) tick(t *rapid.T, d time.Duration) {
	m.now = m.now.Add(d)
	for _, name := range coreNames {
		if n := m.nodes[name]; !n.wake.IsZero() && !n.wake.After(m.now) {
			n.Tick(m.now)
		}
	}
	m.endBatches(t)
}

func (m *coreMachine) Proceed(t *rapid.T) {
	stalled := rapid.SampledFrom([]coterie.NodeID{"", "", "a", "b", "c"}).Draw(t, "stalled")
	pause := rapid.SampledFrom([]time.Duration{0, linger, time.Second}).Draw(t, "pause")
	for range rapid.SampledFrom([]int{4, 1, 2, 8}).Draw(t, "rounds") {
		m.deliver(t, stalled)
		m.endBatches(t)
		m.tick(t, pause)
		m.Check(t)
	}
}

// Checkpoint ends a batch as if the node had written thousands of records.
func (m *coreMachine) Checkpoint(t *rapid.T) {
	m.deliver(t, "")
	n := m.nodes[anyCore.Draw(t, "node")]
	n.records += 2 * checkpointAfter
	m.endBatches(t)
	require.LessOrEqual(t, len(n.journal), 1+n.slack)
}

// Crash restarts a node. The node loses its open batch, and its resource loses the work that is not prepared.
func (m *coreMachine) Crash(t *rapid.T) {
	name := anyCore.Draw(t, "node")
	if rapid.Bool().Draw(t, "within a batch") {
		m.deliver(t, "")
	}
	m.queue = slices.DeleteFunc(m.queue, func(d delivery) bool { return d.to == name && !d.message })
	for _, x := range m.model {
		x.crash(name)
	}
	m.start(t, name)
	m.endBatches(t)
}

// Check compares the state that a restart would find with the promises that each node has made.
func (m *coreMachine) Check(t *rapid.T) {
	for _, name := range coreNames {
		n, restored := m.nodes[name], m.replay(t, name)
		require.Equal(t, n.starts, restored.epoch)
		if n.synced {
			for got := range restored.coord.Values() {
				require.NotNil(t, n.coord.Get(got.id), "%s has ended, but a restart would resume it", got.id)
			}
		}
		for _, x := range m.model {
			if name == x.coordinator {
				x.requireDecision(t, restored.coord.Get(x.id))
			}
			if x.shares[name] != nil {
				x.requirePromise(t, name, restored.part.Get(x.id))
			}
		}
	}
}

// finish ends the faults. Each transaction must then end, with one outcome at all nodes.
func (m *coreMachine) finish(t *rapid.T) {
	for range 60 {
		for len(m.queue) > 0 {
			d := m.queue[0]
			m.queue = m.queue[1:]
			d.perform(t)
			m.endBatches(t)
		}
		m.tick(t, time.Second)
	}
	m.Check(t)
	for name, n := range m.nodes {
		require.Equal(t, Status{ID: name, Epoch: n.starts}, n.Status())
	}
	for _, x := range m.model {
		x.requireEnd(t)
	}
}
