package primarybackup

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/callopt"
	"github.com/coterie-go/coterie/internal/greeting"
	"github.com/coterie-go/coterie/internal/wire"
)

// watch passes the opinions of the detector to the core, until the node stops.
func (n *Node) watch() {
	lost := map[coterie.NodeID]bool{}
	cancel := n.cfg.Detector.Watch(func(id coterie.NodeID, l coterie.Liveness) {
		if dead := l == coterie.Dead; dead != lost[id] {
			lost[id] = dead
			n.cfg.Log.Info("peer lost or found again", "node", n.cfg.ID, "peer", id, "now", l.String())
		}
		n.post(func(now time.Time, core *Core) { core.Liveness(now, id, l) })
	})
	<-n.run.Done()
	cancel()
}

// handle takes the core's events, on the host's goroutine.
func (n *Node) handle(_ time.Time, event any) {
	switch e := event.(type) {
	case Committed:
		n.committed.Store(e.Index + uint64(len(e.Entries)) - 1)
	case Installed:
		n.committed.Store(e.Snapshot.Index)
		n.run.Expect(e.Snapshot.file())
	case ReadChunk:
		n.run.ReadChunk(e.Name, e.Offset, e.Limit, func(data []byte, err error) {
			n.post(func(now time.Time, core *Core) { core.ChunkRead(now, e.ID, data, err) })
		})
		return
	case WriteChunk:
		n.run.WriteChunk(e.Snapshot.file(), e.Offset, e.Data, func(err error) {
			n.post(func(now time.Time, core *Core) { core.ChunkWritten(now, e.ID, err) })
		})
		return
	case Wanted:
		select { // a newer request replaces a waiting request
		case <-n.wanted:
		default:
		}
		n.wanted <- e.Change
		return
	case greeting.Report:
		if n.View().has(e.Peer) {
			n.oldPeers.Note(&e)
		}
	case ViewChanged:
		n.oldPeers.Retain(e.View.has)
		n.mu.Lock()
		n.view = e.View
		n.metrics.Views++
		close(n.moved)
		n.moved = make(chan struct{})
		n.mu.Unlock()
	case stranded:
		if e.waits {
			n.stranded.Store(new(make(chan struct{})))
		} else {
			close(*n.stranded.Swap(nil))
		}
	case Sealed:
		n.mu.Lock()
		for _, response := range n.seals[e.Position.Epoch] {
			response <- e.Position
		}
		delete(n.seals, e.Position.Epoch)
		n.mu.Unlock()
		return
	}
	n.run.Put(event)
}

// askMaster is the goroutine that calls the master.
func (n *Node) askMaster() {
	poll := time.NewTimer(0)
	defer poll.Stop()
	for {
		select {
		case <-n.ctx.Done():
			return
		case change := <-n.wanted:
			change.Group = n.cfg.Group
			n.ask(change)
		case <-poll.C:
			n.poll()
			poll.Reset(n.cfg.Poll)
		}
	}
}

// ask asks the master for a change and processes the result.
func (n *Node) ask(change Change) {
	ctx, cancel := context.WithTimeout(n.ctx, n.cfg.MasterWait)
	defer cancel()
	v, err := ProposeView(ctx, n.cfg.Master, change)
	rejected := errors.Is(err, ErrRefused)
	if err != nil {
		n.cfg.Log.Info("no other view", "node", n.cfg.ID, "wanted", change.View.String(), "err", err)
		if !rejected {
			return // the core asks again
		}
	}
	change.Group = ""
	n.post(func(now time.Time, core *Core) {
		_ = core.Adopt(now, v) // an older view, or none, brings nothing new
		if rejected {
			core.Declined(now, change)
		}
	})
}

// poll looks at the master's view. If there is none, the fastest node proposes the first view.
func (n *Node) poll() {
	ctx, cancel := context.WithTimeout(n.ctx, n.cfg.MasterWait)
	defer cancel()
	v, err := ReadView(ctx, n.cfg.Master, n.cfg.Group)
	if err == nil && v.Epoch == 0 && n.cfg.Initial.Primary != "" {
		v, err = ProposeView(ctx, n.cfg.Master, Change{Group: n.cfg.Group, View: n.cfg.Initial})
	}
	if err != nil && !errors.Is(err, ErrRefused) {
		n.cfg.Log.Info("cannot read the view", "node", n.cfg.ID, "err", err)
		return
	}
	if v.Epoch > 0 {
		n.post(func(now time.Time, core *Core) { _ = core.Adopt(now, v) }) // a known view brings nothing new
	}
}

// Master keeps the views: a coterie.Replica of a Views state machine, or a client of one.
type Master interface {
	Propose(ctx context.Context, command []byte) (result []byte, err error)
	Read(ctx context.Context, query []byte) (result []byte, err error)
}

// ReadView returns a group's current view; Epoch 0 says that there is none yet.
func ReadView(ctx context.Context, m Master, group string) (View, error) {
	response, err := m.Read(ctx, wire.AppendString([]byte{viewsFormat}, group))
	if err != nil {
		return View{}, err
	}
	_, v, err := decodeResponse(response)
	return v, err
}

// ProposeView asks a master for a change and returns the view that is in force then. ErrRefused says that another view
// is in force, and that the change will not happen. Other errors are the master's, and leave this open.
func ProposeView(ctx context.Context, m Master, c Change) (View, error) {
	if err := c.View.Check(); err != nil {
		return View{}, fmt.Errorf("primarybackup: %w", err)
	}
	if c.View.Epoch == 0 {
		return View{}, errors.New("primarybackup: View.Epoch is 0")
	}
	c.View = c.View.sorted()
	response, err := m.Propose(callopt.Forward(ctx), c.encode())
	if err != nil {
		return View{}, err
	}
	reason, v, err := decodeResponse(response)
	if err == nil && reason != "" {
		err = fmt.Errorf("%w: %s", ErrRefused, reason)
	}
	return v, err
}
