package primarybackup

import (
	"cmp"
	"context"
	"fmt"
	"runtime"
	"slices"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/errkind"
)

// asked is a proposal on its way to the core.
type asked struct {
	id         uint64
	begin, end int // in buf
}

// waiter is a caller that waits for a response. Waiters are used again and again.
type waiter struct {
	response   chan outcome  // holds one
	done       func(outcome) // takes the response in place of the channel, if no goroutine waits
	begin, end int           // the query, in the buffer it came with
	query      []byte
	size       int
	handed     bool   // to the core
	read       uint64 // the core's that serves it
}

func (w *waiter) reply(o outcome) {
	if w.done != nil {
		w.done(o)
		return
	}
	w.response <- o
}

type outcome struct {
	result []byte
	err    error
	at     logPoint // the position of the state machine, if it was called
}

// Propose replicates a command and returns the result of the state machine. It works on the primary only. If ctx is done
// first the error is ctx.Err(), and coterie.ErrUnknownOutcome too unless the command has not left this node. A
// consensus.Checker may reject the command. The command may be changed after the return.
//
// While a restarted primary waits for its dead backups, Propose and Read wait too.
func (n *Node) Propose(ctx context.Context, command []byte) ([]byte, error) {
	o := n.proposeAndWait(ctx, command)
	return o.result, o.err
}

func (n *Node) proposeAndWait(ctx context.Context, command []byte) outcome {
	if err := ctx.Err(); err != nil {
		return outcome{err: err}
	}
	if err := n.check(command); err != nil {
		return outcome{err: err}
	}
	if err := n.awaitBackups(ctx, len(command)); err != nil {
		return outcome{err: err}
	}
	w := n.waiters.Get().(*waiter)
	id, err := n.propose(command, w)
	if err != nil {
		n.waiters.Put(w)
		return outcome{err: err}
	}
	select {
	case o := <-w.response:
		n.waiters.Put(w)
		return o
	case <-ctx.Done():
	}
	n.mu.Lock()
	_, waits := n.waiting[id]
	handed := w.handed
	if waits {
		n.forget(id, w)
	}
	n.mu.Unlock()
	if !waits { // the response is on its way
		o := <-w.response
		n.waiters.Put(w)
		return o
	}
	n.waiters.Put(w)
	if handed {
		return outcome{err: errkind.Unknown(n.oldPeers.Explain(ctx.Err()))}
	}
	return outcome{err: ctx.Err()}
}

// awaitBackups holds a call of the given size while this primary is stranded, because the core would reject it.
func (n *Node) awaitBackups(ctx context.Context, size int) error {
	over := n.stranded.Load()
	if over == nil {
		return nil
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if err := n.room(size); err != nil {
		return err
	}
	n.count++
	n.bytes += size
	n.mu.Unlock()
	select {
	case <-*over:
	case <-ctx.Done():
	case <-n.run.Done():
	}
	n.mu.Lock()
	n.count--
	n.bytes -= size
	return cmp.Or(n.rejection, n.oldPeers.Explain(ctx.Err()))
}

// check asks the state machine about a command. Only the primary may reject it, because it may run a newer version than
// this node.
func (n *Node) check(command []byte) error {
	err := n.machine.CheckUnlessTick(command)
	if err == nil {
		return nil
	}
	if primary := n.primary(); primary != n.cfg.ID {
		return &coterie.NotLeaderError{Leader: primary}
	}
	return fmt.Errorf("primarybackup: %w", err)
}

func (n *Node) primary() coterie.NodeID {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.view.Primary
}

// propose queues a proposal. The first of a batch makes the host take it.
func (n *Node) propose(command []byte, w *waiter) (id uint64, err error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if err := n.room(len(command)); err != nil {
		return 0, err
	}
	n.lastID++
	id = n.lastID
	begin := len(n.buf)
	n.buf = append(n.buf, command...)
	w.size, w.handed = len(command), false
	n.count++
	n.bytes += w.size
	n.waiting[id] = w
	first := len(n.asked)+len(n.reads) == 0
	n.asked = append(n.asked, asked{id, begin, len(n.buf)})
	if first {
		n.post(n.drain)
	}
	return id, nil
}

// forget takes a proposal's waiter out. The caller holds mu.
func (n *Node) forget(id uint64, w *waiter) {
	delete(n.waiting, id)
	n.count--
	n.bytes -= w.size
}

// room reports whether one more may wait; one alone always may. The caller holds mu.
func (n *Node) room(size int) error {
	if n.rejection != nil {
		return n.rejection
	}
	if n.count > 0 && (n.count >= n.cfg.MaxPending || n.bytes+size > n.cfg.MaxPendingBytes) {
		return fmt.Errorf("%w: %d proposals and reads of %d bytes wait", coterie.ErrOverloaded, n.count, n.bytes)
	}
	return nil
}

// Read answers a query linearizably, on the primary only: enough backups confirm that no other node has been promoted.
// All reads that wait for one such round share it. If ctx is done first the error is ctx.Err(), as on a primary that is
// cut off. The query may be changed after the return.
func (n *Node) Read(ctx context.Context, query []byte) ([]byte, error) {
	o := n.readAndWait(ctx, query)
	return o.result, o.err
}

func (n *Node) readAndWait(ctx context.Context, query []byte) outcome {
	if err := ctx.Err(); err != nil {
		return outcome{err: err}
	}
	if err := n.awaitBackups(ctx, len(query)); err != nil {
		return outcome{err: err}
	}
	w := n.waiters.Get().(*waiter)
	if err := n.read(query, w); err != nil {
		n.waiters.Put(w)
		return outcome{err: err}
	}
	select {
	case o := <-w.response:
		n.waiters.Put(w)
		return o
	case <-ctx.Done():
		n.withdraw(w)
		return outcome{err: n.oldPeers.Explain(ctx.Err())} // the waiter is not used again: its response may be on its way
	}
}

// read queues a read. The first of a batch makes the host take it.
func (n *Node) read(query []byte, w *waiter) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	if err := n.room(len(query)); err != nil {
		return err
	}
	w.begin, w.size, w.read = len(n.buf), len(query), 0
	n.buf = append(n.buf, query...)
	w.end = len(n.buf)
	n.count++
	n.bytes += w.size
	first := len(n.asked)+len(n.reads) == 0
	n.reads = append(n.reads, w)
	if first {
		n.post(n.drain)
	}
	return nil
}

// withdraw takes out a read that nobody waits for any more: a primary that is cut off has no response to it.
func (n *Node) withdraw(w *waiter) {
	n.mu.Lock()
	defer n.mu.Unlock()
	queue := n.reads
	if w.read != 0 {
		queue = n.reading[w.read]
	}
	i := slices.Index(queue, w)
	if i < 0 {
		return
	}
	n.count--
	n.bytes -= w.size
	queue = slices.Delete(queue, i, i+1)
	switch id := w.read; {
	case id == 0:
		n.reads = queue
	case len(queue) > 0:
		n.reading[id] = queue
	default:
		delete(n.reading, id)
		n.post(func(_ time.Time, core *Core) { core.forgetRead(id) })
	}
}

// drainAsked gives the core the calls since the last time.
func (n *Node) drainAsked(now time.Time, core *Core) {
	// One sync serves a whole batch. The callers of the batch before were just answered and may be about to ask again,
	// so they go first. A batch of one would make all others wait for another sync.
	runtime.Gosched()
	n.mu.Lock()
	batch, reads, buf := n.asked, n.reads, n.buf
	// A buffer of the last one's size saves its growth, unless that was a burst.
	n.asked, n.reads, n.buf = n.spare[:0], nil, make([]byte, 0, min(len(buf), 64<<10))
	kept := batch[:0]
	for _, a := range batch {
		if w := n.waiting[a.id]; w != nil { // else withdrawn
			w.handed = true
			kept = append(kept, a)
		}
	}
	readID := uint64(0)
	if len(reads) > 0 {
		n.lastID++
		readID = n.lastID
		for _, w := range reads {
			w.query, w.read = buf[w.begin:w.end:w.end], readID
		}
		n.reading[readID] = reads
	}
	n.mu.Unlock()
	if len(kept) > 0 {
		stamp := n.clock.Stamp().UnixNano()
		for _, a := range kept {
			core.Propose(now, a.id, stamp, buf[a.begin:a.end:a.end])
		}
	}
	n.spare = batch
	if readID != 0 {
		core.Read(now, readID)
	}
}

// ReadLocal answers a query from this node's own state, on any node, without a message. The response may be older than
// writes that others have acknowledged. In Async it may include writes that will be lost. It also returns the index of
// the newest entry applied.
func (n *Node) ReadLocal(ctx context.Context, query []byte) (result []byte, index uint64, err error) {
	a := n.readLocal(ctx, localRead{query: append([]byte(nil), query...)})
	return a.result, a.index, a.err
}

func (n *Node) readLocal(ctx context.Context, l localRead) localResponse {
	l.response = make(chan localResponse, 1)
	n.run.Put(l)
	select {
	case a := <-l.response:
		return a
	case <-ctx.Done():
		return localResponse{err: ctx.Err()}
	case <-n.run.Done():
		return localResponse{err: n.closed()}
	}
}
