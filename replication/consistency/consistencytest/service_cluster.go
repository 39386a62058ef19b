package consistencytest

import (
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"sync/atomic"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/catch"
	"github.com/coterie-go/coterie/internal/notice"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/transport/host"
	"github.com/coterie-go/coterie/transport/sim/live"
)

// cluster starts and crashes the nodes of one run. Its methods start and crash are called one at a time.
type cluster[N io.Closer] struct {
	startNode  func(Env) (N, error)
	dir        string
	logEntries int                  // see journal.LogEntries
	fail       func(error)          // ends the run
	opened     func(coterie.NodeID) // notes that a node has opened a snapshot
	network    *transport.Network
	faults     *live.Faults
	machines   map[coterie.NodeID]*machine[N]
}

// machine is the place of one node. Its journal and snapshots outlive the incarnations.
type machine[N io.Closer] struct {
	journal   host.MemoryJournal
	snapshots host.MemorySnapshots
	running   atomic.Pointer[incarnation[N]] // nil while the node is down
	closed    chan struct{}                  // closed when Close of the previous incarnation has returned; nil before the first crash
}

// incarnation is a node from its start to its crash.
type incarnation[N io.Closer] struct {
	node     N
	link     coterie.Transport
	alive    context.Context // cancelled at the crash
	powerOff context.CancelFunc
}

func (c *cluster[N]) start(_ context.Context, id coterie.NodeID) error {
	m := c.machines[id]
	m.awaitClose()
	dir := filepath.Join(c.dir, string(id))
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	next := &incarnation[N]{link: c.faults.Transport(c.network.Join(id))}
	next.alive, next.powerOff = context.WithCancel(context.Background())
	env := Env{
		ID: id, Voters: map[coterie.NodeID]string{}, Transport: next.link, Dir: dir, Log: notice.SimulatedLog(nil),
		Journal:   c.faults.JournalOf(id, journal{power{next.alive}, &m.journal, c.logEntries}),
		Snapshots: c.faults.SnapshotsOf(id, snapshots{power{next.alive}, &m.snapshots, func() { c.opened(id) }}),
	}
	for voter := range c.machines {
		env.Voters[voter] = ""
	}
	err := catch.Apart(func() (err error) {
		next.node, err = c.startNode(env)
		return err
	})
	if err != nil {
		next.cutOff()
		return fmt.Errorf("ServiceConfig.Start fails at node %s: %w", id, err)
	}
	m.running.Store(next)
	return nil
}

// crash does not wait for Close, which may take long without a network. Several nodes can thus crash at one moment.
func (c *cluster[N]) crash(_ context.Context, id coterie.NodeID) error {
	m := c.machines[id]
	crashed := m.running.Swap(nil)
	if crashed == nil {
		return nil
	}
	crashed.cutOff()
	closed := make(chan struct{})
	m.closed = closed
	closeNode := func() error {
		_ = crashed.node.Close() // a right node may report its dead disk
		return nil
	}
	go catch.Run(closeNode, func(err error) {
		if err != nil {
			c.fail(fmt.Errorf("the Close of node %s fails: %w", id, err))
		}
		close(closed)
	})
	return nil
}

// stop crashes all nodes, and waits for their Close.
func (c *cluster[N]) stop() {
	for id := range c.machines {
		_ = c.crash(context.Background(), id) // it has no errors
	}
	for _, m := range c.machines {
		m.awaitClose()
	}
}

func (m *machine[N]) awaitClose() {
	if m.closed != nil {
		<-m.closed
	}
}

func (i *incarnation[N]) cutOff() {
	i.powerOff()
	_ = i.link.Close() // a link in memory has no errors
}
