package snap

import "time"

// Receiver is the receiving end of one transfer. It queues the chunks until they are written, one at a time and in order.
// The zero value takes no chunk.
type Receiver struct {
	ID   uint64 // names the writes, of which only one is in progress; no earlier transfer had this ID
	Size int64  // the size of the snapshot
	Most int    // bytes that may wait for their write; one chunk may always wait
	// Reorder keeps up to Most bytes that arrive before their predecessor. Without it, such a chunk counts as a loss.
	Reorder bool

	window     Window // paces the chunks that are asked for, after Pull
	written    int64
	taken      int64 // the offset behind the last chunk in waiting
	writing    int   // bytes of the chunk that is being written; 0 if none is
	waiting    [][]byte
	early      map[int64][]byte // by offset
	earlyBytes int
}

// Pull makes this end ask for the chunks; see [NewWindow]. Without it the sender pushes them.
func (r *Receiver) Pull(now time.Duration, chunk int, timeout time.Duration) {
	r.window = NewWindow(now, r.Size, chunk, r.Most, timeout)
}

// Ask returns the next chunk to ask for. Call it until it returns false: after Add, after Wrote, and at Due.
func (r *Receiver) Ask(now time.Duration) (offset int64, length int, ok bool) {
	r.window.Expired(now)
	return r.window.Next(now)
}

// Due returns the time at which Ask repeats a chunk, or false while nothing is asked for.
func (r *Receiver) Due() (at time.Duration, ok bool) { return r.window.Due() }

// Add takes a chunk. It rejects a repetition, a chunk after a gap or beyond the end, and a chunk without room. Then a sender
// that pushes must hear Written.
func (r *Receiver) Add(now time.Duration, offset int64, data []byte) (taken bool) {
	if len(data) == 0 || int64(len(data)) > r.Size-offset || offset+int64(len(data)) <= r.taken {
		return false
	}
	if r.shelve(offset, data) || r.queue(offset, data) {
		return true
	}
	r.window.Arrived(now, r.written)
	return false
}

// shelve keeps a chunk that is early.
func (r *Receiver) shelve(offset int64, data []byte) bool {
	if !r.Reorder || offset <= r.taken || r.early[offset] != nil || r.earlyBytes+len(data) > r.Most {
		return false
	}
	if r.early == nil {
		r.early = map[int64][]byte{}
	}
	r.early[offset] = data
	r.earlyBytes += len(data)
	return true
}

// queue appends the next chunk, and the early chunks that follow it.
func (r *Receiver) queue(offset int64, data []byte) bool {
	for ; data != nil; offset, data = r.taken, r.early[r.taken] {
		if waits := int(r.taken-r.written) - r.writing; offset > r.taken || waits > 0 && waits+len(data) > r.Most {
			return false
		}
		r.earlyBytes -= len(r.early[offset])
		delete(r.early, offset)
		r.waiting = append(r.waiting, data[r.taken-offset:]) // the sender may cut a repeated chunk elsewhere
		r.taken = offset + int64(len(data))
	}
	return true
}

// Next returns the next chunk to write. It returns false if there is none, or if a chunk is being written.
func (r *Receiver) Next() (offset int64, data []byte, ok bool) {
	if r.Writing() || len(r.waiting) == 0 {
		return 0, nil, false
	}
	data, r.waiting[0] = r.waiting[0], nil
	r.waiting, r.writing = r.waiting[1:], len(data)
	return r.written, data, true
}

// Wrote ends the write of the last Next, and reports whether the snapshot is whole. After an error the file is gone, and the
// Receiver expects offset 0 again; it no longer pulls.
func (r *Receiver) Wrote(now time.Duration, err error) (whole bool) {
	if err != nil {
		*r = Receiver{ID: r.ID, Size: r.Size, Most: r.Most, Reorder: r.Reorder}
		return false
	}
	r.written, r.writing = r.written+int64(r.writing), 0
	r.window.Arrived(now, r.written)
	return r.written == r.Size
}

// Writing reports whether a chunk is being written.
func (r *Receiver) Writing() bool { return r.writing > 0 }

// Written returns how many bytes have been written.
func (r *Receiver) Written() int64 { return r.written }
