package rpc

import (
	"io"
	"runtime"
	"sync"
	"sync/atomic"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/wire"
	"github.com/coterie-go/coterie/transport/internal/frame"
)

// outbox writes frames to a connection. Each caller appends its frame to a buffer. If no goroutine is writing, the
// caller writes the whole buffer. Frames that others append meanwhile share the next write. A separate goroutine for
// writing would cost a lone caller two context switches for each call. A write for each frame would cost many callers a
// system call each.
type outbox struct {
	to   io.Writer
	fail func(error)     // called once, with the error of a write
	wg   *sync.WaitGroup // counts the goroutines that write; not zero until close was called
	most int             // streams block when so many bytes wait, whatever their credit; 0 for no limit

	compress bool // both sides have Compress

	moved atomic.Uint64 // writes that took
	busy  atomic.Bool   // a write is in progress
	holds atomic.Bool   // the waiting frames block the reader

	mu      sync.Mutex    // guards the fields below
	shared  chunks        // frames that wait, through the last frame of pushShared
	buf     []byte        // the later frames that wait
	slots   slots         // as the server will have them after these frames
	spare   []byte        // a buffer to fill next
	writing bool          // a goroutine writes, and will check buf again
	err     error         // set last
	room    chan struct{} // closed when buf is taken or writing ends; nil if no goroutine waits for that
}

// how selects the goroutine that writes.
type how uint8

const (
	inline  how = iota // the caller, at once: no other call is in progress
	crowded            // the caller, once others that are about to run had their turn to append
	behind             // a goroutine: the caller must not block
)

const (
	maxSpare = 4 << 20  // a larger buffer is not kept
	maxWrite = 32 << 10 // bytes in one write, so that the progress of a slow connection shows
)

// push adds a frame, and makes sure that it is written. It returns the error of an earlier write, or ErrOverloaded if
// more than limit bytes would wait (0 for no limit). A nil error does not mean that the frame was written.
func (o *outbox) push(k kind, head, payload []byte, limit int, by how) error {
	return o.pushAs(0, "", k, head, payload, limit, by)
}

// pushAs is push for a frame that needs a token in a slot.
func (o *outbox) pushAs(slot uint64, token string, k kind, head, payload []byte, limit int, by how) error {
	k, head, payload = o.compressed(k, head, payload)
	sum := frame.Sum(k, head, payload) // outside of the lock: it takes the longest
	o.mu.Lock()
	if o.err != nil {
		err := o.err
		o.mu.Unlock()
		return err
	}
	if !o.fitsLocked(len(head)+len(payload), limit) {
		o.mu.Unlock()
		return coterie.ErrOverloaded
	}
	o.buf = frame.Append(o.slots.appendChange(o.buf, slot, token), k, sum, head, payload)
	if o.writing {
		o.mu.Unlock()
		return nil
	}
	o.writing = true
	if by == behind {
		o.flushBehindLocked()
	}
	o.mu.Unlock()
	switch by {
	case inline:
		o.flush(true)
	case crowded:
		runtime.Gosched()
		o.flush(true)
	case behind: // it has begun
	}
	return nil
}

// pushShared adds a large frame that other connections may send too, without blocking. After an error of a write it does nothing.
func (o *outbox) pushShared(k kind, head, payload []byte) {
	k, head, payload = o.compressed(k, head, payload)
	sum := frame.Sum(k, head, payload)
	var body chunks
	body.add(payload)
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.err != nil {
		return
	}
	o.shared.add(append(frame.AppendHeader(o.buf, k, sum, len(head)+len(payload)), head...))
	o.shared.join(body)
	o.buf = o.buf[:0]
	if !o.writing {
		o.writing = true
		o.flushBehindLocked()
	}
}

// compressed returns the parts of a frame as they travel.
func (o *outbox) compressed(k kind, head, payload []byte) (_ kind, _, _ []byte) {
	if o.compress && len(payload) >= minDeflated {
		if body := deflate(k, head, payload); body != nil {
			return kindDeflated, nil, body
		}
	}
	return k, head, payload
}

// waitingLocked returns the bytes that no goroutine has taken for writing.
func (o *outbox) waitingLocked() int { return o.shared.bytes + len(o.buf) }

// fitsLocked reports whether a frame of a size may be added. An empty outbox takes a frame of any size.
func (o *outbox) fitsLocked(size, limit int) bool {
	waiting := o.waitingLocked()
	return limit == 0 || waiting == 0 || waiting+size <= limit
}

// fits reports whether a push with the limit most would now escape ErrOverloaded.
func (o *outbox) fits(size int) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.err != nil || o.fitsLocked(size, o.most)
}

// pushNote adds a frame of a number, and an amount if that is not zero, without blocking.
func (o *outbox) pushNote(k kind, n note) {
	var b [24]byte
	body := wire.AppendUvarint(b[:0], n.id)
	if n.amount > 0 {
		body = wire.AppendUvarint(body, n.amount)
	}
	_ = o.push(k, nil, body, 0, behind) // on a broken connection the frame is not needed
}

// flushBehindLocked starts a goroutine that writes the buffer. err is nil, so close and its wait for wg come later.
func (o *outbox) flushBehindLocked() { o.wg.Go(func() { o.flush(false) }) }

// flush writes the buffer until it is empty. If once is set, it makes at most one write, and leaves a large buffer and
// later frames to a goroutine. The caller then returns soon and can wait for its own response.
func (o *outbox) flush(once bool) {
	for {
		o.mu.Lock()
		if o.waitingLocked() == 0 || o.err != nil {
			o.writing = false
			o.wakeLocked()
			o.mu.Unlock()
			return
		}
		if once && o.waitingLocked() > 2*maxInline {
			o.flushBehindLocked()
			o.mu.Unlock()
			return
		}
		shared := o.shared
		o.shared = chunks{}
		b := o.buf
		o.buf, o.spare = o.spare[:0], nil
		o.wakeLocked()
		o.mu.Unlock()

		err := shared.drain(o.write)
		if err == nil {
			err = o.write(b)
		}

		o.mu.Lock()
		if cap(b) <= maxSpare {
			o.spare = b[:0]
		}
		if err != nil && o.err == nil {
			o.err = err
		}
		more := o.waitingLocked() > 0 && o.err == nil
		o.writing = more
		if !more {
			o.wakeLocked()
		} else if once {
			o.flushBehindLocked()
		}
		o.mu.Unlock()
		switch {
		case err != nil:
			o.fail(err)
			return
		case !more || once:
			return
		}
		runtime.Gosched() // for the frames of others that are ready to run
	}
}

func (o *outbox) write(b []byte) error {
	o.busy.Store(true)
	defer o.busy.Store(false)
	for len(b) > 0 {
		n, err := o.to.Write(b[:min(len(b), maxWrite)])
		if err != nil {
			return err
		}
		o.moved.Add(1)
		b = b[n:]
	}
	return nil
}

// close makes every later push fail.
func (o *outbox) close(err error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.err == nil {
		o.err = err
	}
	o.wakeLocked()
}

func (o *outbox) wakeLocked() {
	if o.room != nil {
		close(o.room)
		o.room = nil
	}
}

// trim releases the memory that a burst has left behind.
func (o *outbox) trim() {
	o.mu.Lock()
	defer o.mu.Unlock()
	if !o.writing && len(o.buf) == 0 {
		o.buf, o.spare = nil, nil
	}
}

// taken returns a channel that is closed when the current buffer is taken for writing, or dropped forever.
func (o *outbox) taken() <-chan struct{} {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.room == nil {
		o.room = make(chan struct{})
	}
	room := o.room
	if o.waitingLocked() == 0 || o.err != nil {
		o.wakeLocked()
	}
	return room
}

// awaitRoom blocks while more than limit bytes wait: a peer that does not read its responses is not read from either.
func (o *outbox) awaitRoom(limit int) {
	for {
		o.mu.Lock()
		if o.waitingLocked() <= limit || o.err != nil {
			o.mu.Unlock()
			return
		}
		if o.room == nil {
			o.room = make(chan struct{})
		}
		room := o.room
		o.mu.Unlock()
		o.holds.Store(true)
		<-room
		o.holds.Store(false)
	}
}

// awaitEmpty blocks until everything is written or nothing more will be.
func (o *outbox) awaitEmpty() {
	for {
		o.mu.Lock()
		if !o.writing || o.err != nil {
			o.mu.Unlock()
			return
		}
		if o.room == nil {
			o.room = make(chan struct{})
		}
		room := o.room
		o.mu.Unlock()
		<-room
	}
}

// afterWrite calls f when everything is written or nothing more will be. It first releases the buffers, because a thousand
// connections would otherwise keep a large one each.
func (o *outbox) afterWrite(f func()) {
	o.mu.Lock()
	open := o.err == nil
	if open { // close and its wait for wg come later
		o.wg.Go(func() {
			o.awaitEmpty()
			o.trim()
			f()
		})
	}
	o.mu.Unlock()
	if !open {
		f()
	}
}
