package chain

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/greeting"
	"github.com/coterie-go/coterie/internal/replica"
	"github.com/coterie-go/coterie/internal/snap"
)

// This file connects a Node to its runtime. The applying goroutine calls its methods.

// newApplier makes the runtime of a Node. The simulator is nil outside of simulations.
func (n *Node) newApplier(simulator *replica.Simulator) (*replica.Applier, error) {
	return replica.New(replica.Config{
		Node: n.cfg.ID, Incarnation: n.cfg.Seed ^ uint64(n.cfg.Clock().UnixNano()), Machine: n.machine.Machine, Lock: &n.state,
		Journal:   n.cfg.Journal,
		Directory: snap.Directory{Files: n.cfg.Snapshots, Package: "chain", Corrupt: ErrCorruptSnapshot},
		Closed:    coterie.ErrClosed, LogMissing: ErrLogMissing, Log: n.cfg.Log, Simulator: simulator,
		Event: n.perform, Read: n.answerRead, Stopped: n.stopped,
		Leader:  &replica.Leader{State: n.leaderState, Wall: n.cfg.Clock, Propose: n.proposeOwn, Compare: n.CompareStates},
		Capture: n.machine.snapshot, Restore: n.restore, Compact: n.compact, Diverged: n.diverged,
	})
}

func (n *Node) perform(event any) error {
	switch e := event.(type) {
	case Began:
		n.boot = e.Boot
		return n.run.RemoveOrphans(e.Snapshot.Name)
	case Committed:
		return n.applyCommitted(e)
	case ReadAt:
		n.machine.Await(e.ID, e.Seq)
	case Rejected:
		if c := n.called(e.ID); c != nil {
			c.reply(response{err: e.Err})
		}
	case Installed:
		return n.install(e)
	case Superseded:
		n.run.Supersede(e.Name)
	case greeting.Report:
		n.reporter.Log(n.cfg.Log, e)
	case ViewChanged:
		n.cfg.Log.Info("chain", "node", n.cfg.ID, "view", e.View.String(), "head", e.View.Head(), "tail", e.View.Tail())
	case lostUpdatesError:
		return e
	case Outdated:
		n.cfg.Log.Warn("this node takes no part in the chain, because its disk was wiped or replaced by an older copy: have it left out and let in again",
			"node", n.cfg.ID, "epoch", e.Epoch)
	}
	return nil
}

// called takes out the call that the core answers; nil if nobody waits any more.
func (n *Node) called(id uint64) *call {
	n.mu.Lock()
	defer n.mu.Unlock()
	c := n.calls[id]
	delete(n.calls, id)
	return c
}

// slice is how many entries are applied without letting a read in between.
const slice = 256

// told is the response to a proposal of this node.
type told struct {
	id     uint64
	call   *call
	result []byte
}

func (n *Node) applyCommitted(c Committed) (err error) {
	for len(c.Entries) > 0 && err == nil {
		k := min(slice, len(c.Entries))
		n.clock.See(c.Entries[k-1].Time)
		err = n.applySlice(c.First, c.Entries[:k])
		for i := range n.responses {
			if c := n.responses[i].call; c != nil {
				c.reply(response{result: n.responses[i].result})
			}
		}
		clear(n.responses)
		n.responses = n.responses[:0]
		c.First, c.Entries = c.First+uint64(k), c.Entries[k:]
	}
	return err
}

// applySlice applies some entries, and puts the results of this node's proposals into n.responses.
func (n *Node) applySlice(first uint64, entries []Entry) error {
	n.state.Lock()
	defer n.state.Unlock() // also after runtime.Goexit, or each read would hang
	err := n.machine.apply(first, entries, func(e *Entry, result []byte) {
		if e.Origin == n.cfg.ID && e.Boot == n.boot {
			n.responses = append(n.responses, told{id: e.ID, result: result})
		}
	})
	n.mu.Lock()
	defer n.mu.Unlock()
	n.applied = n.machine.Index
	n.dirty.applied(n.applied)
	for i := range n.responses {
		id := n.responses[i].id
		n.responses[i].call = n.calls[id]
		delete(n.calls, id)
	}
	return err
}

// answerRead answers a read whose state has come.
func (n *Node) answerRead(id uint64) {
	if c := n.called(id); c != nil {
		c.reply(n.queryLocked(c.query))
	}
}

func (n *Node) queryLocked(query []byte) response {
	n.state.Lock()
	defer n.state.Unlock()
	result, err := n.machine.Query(query)
	return response{result, err}
}

// stopped rejects later calls. Waiting calls see that the runtime is done.
func (n *Node) stopped(cause error) {
	n.mu.Lock()
	n.closed = cause
	n.mu.Unlock()
	n.cancel()
}

func (n *Node) install(e Installed) error {
	err := n.run.Install(e.Seq, snap.File(e.Snapshot))
	if errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("%w: %w", ErrCorruptSnapshot, err)
	} else if err != nil {
		return err
	}
	n.mu.Lock()
	n.applied = e.Seq
	n.dirty.applied(e.Seq)
	n.metrics.Installs++
	n.mu.Unlock()
	n.cfg.Log.Info("snapshot installed", "node", n.cfg.ID, "through", e.Seq, "bytes", e.Snapshot.Size)
	return nil
}

func (n *Node) restore(seq uint64, r io.Reader) error {
	err := n.machine.restore(r)
	if err == nil && n.machine.Index != seq {
		err = fmt.Errorf("%w: it holds the state of %d, not of %d", ErrCorruptSnapshot, n.machine.Index, seq)
	}
	return err
}

// compactAgain is the pause after which the core is offered a snapshot again. The log may be full until then.
const compactAgain = time.Second

// compact offers the core a snapshot until the core takes it. No other snapshot is due meanwhile.
func (n *Node) compact(seq uint64, file snap.File, done func()) {
	n.mu.Lock()
	n.metrics.Snapshots++
	n.mu.Unlock()
	n.run.Hold = true
	var offer func()
	offer = func() {
		n.post(func(now time.Time, core *Core) { // if the node has stopped, the file is an orphan
			if !core.Compact(now, seq, Snapshot(file)) {
				n.run.After(compactAgain, offer)
				return
			}
			n.run.Put(func() { n.run.Hold = false })
			done()
		})
	}
	offer()
}

// leaderState is replica.Leader.State. The head leads.
func (n *Node) leaderState() (clock time.Time, leads, upgraded bool) {
	return n.clock.Read(), n.Status().Leader == n.cfg.ID, n.machine.Epoch != 0
}

// proposeOwn is replica.Leader.Propose.
func (n *Node) proposeOwn(command []byte) error {
	return n.ask(&call{command: command, size: len(command) + entryOverhead, done: func(response) { n.run.Answered() }})
}

// diverged is replica.Config.Diverged.
func (n *Node) diverged(uint64, coterie.NodeID) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.metrics.Diverged++
}
