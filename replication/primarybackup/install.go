package primarybackup

import (
	"fmt"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/snap"
	"github.com/coterie-go/coterie/internal/wire"
)

// incoming is a snapshot that is being taken, chunk by chunk.
type incoming struct {
	snap.Receiver
	meta Meta // as the primary names it
	file Meta // as it is called here: no two transfers write one file
}

// receives reports whether this is the transfer of a snapshot. The transfer may be nil.
//
// Suppose that the primary changes to a newer snapshot in the middle of a transfer. If the transfer went on, its file would
// have chunks of both snapshots, and would fail its checksum.
func (in *incoming) receives(s Meta) bool { return in != nil && in.meta == s }

// awaitsWrite reports whether this transfer waits for the WriteChunk with an id. The transfer may be nil.
//
// Suppose that a write of an abandoned transfer ends while the next transfer writes its last chunk. If that write counted,
// the journal would name a snapshot whose file is not yet durable.
func (in *incoming) awaitsWrite(id uint64) bool { return in != nil && in.ID == id && in.Writing() }

// onInstall takes a chunk of the primary's snapshot.
func (c *Core) onInstall(from coterie.NodeID, m *message) error {
	if ok, err := c.obeys(from, m.term, &View{}); !ok || err != nil {
		return err
	}
	if c.hasStateOf(m.meta) {
		// The log goes on from here: it is enough that the node has the state.
		c.send(from, &message{kind: kindInstalled, term: m.term, index: m.meta.Index, offset: uint64(m.meta.Size)})
		return nil
	}
	if c.awaitsComparison(m.meta, m.index) {
		return nil // the next heartbeat compares these entries
	}
	if len(m.data) == 0 && m.meta.Size > 0 {
		return fmt.Errorf("%w: no data", wire.ErrMalformed)
	}
	if !c.incoming.receives(m.meta) {
		c.beginIncoming(m.meta)
	}
	if in := c.incoming; !in.Add(0, int64(m.offset), m.data) {
		c.send(from, &message{kind: kindInstalled, term: m.term, index: m.meta.Index, offset: uint64(in.Written())})
	}
	c.writeChunk()
	return nil
}

// hasStateOf reports whether this node has committed all entries of the primary's snapshot, and so must not install it.
// A diverged node has committed other entries, so it needs even an older snapshot.
//
// Suppose that a snapshot of entry 5 arrives late, when the node has committed entry 9 and compacted its log. The snapshot
// would replace that log, and the node would lose the acknowledged entries 6 to 9.
func (c *Core) hasStateOf(s Meta) bool { return !c.diverged && s.Index <= c.committed }

// awaitsComparison reports whether this diverged node has yet to compare the entries that the primary counts, through an index.
// Until then it takes no snapshot that lacks some of them. That is a precaution: peer.oldestSafeSnapshot and beginLogAfter
// keep these entries.
//
// A snapshot with all counted entries must not wait. Suppose that the node has compacted these entries, and has restarted.
// It could never compare them, and so would never catch up.
func (c *Core) awaitsComparison(s Meta, counted uint64) bool {
	return c.diverged && s.Index < counted && c.equalThrough() < counted
}

// beginIncoming replaces the transfer to this node. Each transfer has its own file.
//
// Suppose that the node gives up a transfer, and then receives the same snapshot again. The application may remove the first
// file late. If both files had one name, it would remove the snapshot that the journal names.
func (c *Core) beginIncoming(s Meta) {
	c.giveUp()
	c.taken++
	file := s
	file.Name = fmt.Sprintf("%020d-fetched-%x-%x", file.Index, c.start, c.taken)
	c.incoming = &incoming{snap.Receiver{ID: c.taken, Size: file.Size, Most: 2 * c.cfg.MaxInflightBytes, Reorder: true}, s, file}
}

// writeChunk has the application write the next chunk, if it has come.
func (c *Core) writeChunk() {
	in := c.incoming
	if offset, data, ok := in.Next(); ok {
		c.out.Emit(WriteChunk{ID: in.ID, Snapshot: in.file, Offset: offset, Data: data})
	}
}

// giveUp ends a transfer to this node. The application removes what there is of it.
func (c *Core) giveUp() {
	if c.incoming != nil {
		c.out.Emit(Superseded{c.incoming.file.Name})
		c.incoming = nil
	}
}

// ChunkWritten answers a WriteChunk. On an error nothing of the snapshot is left, and it must be sent again.
func (c *Core) ChunkWritten(now time.Time, id uint64, err error) {
	c.now = now
	in := c.incoming
	if !in.awaitsWrite(id) {
		return
	}
	switch whole := in.Wrote(0, err); {
	case err != nil:
		return // the primary repeats its chunks in time, and hears that then: a full disk is not filled without end
	case whole:
		c.incoming = nil
		c.install(in.file)
	default:
		c.writeChunk()
	}
	c.send(c.view.Primary, &message{kind: kindInstalled, term: c.term, index: in.meta.Index, offset: uint64(in.Written())})
}

// install makes a snapshot the beginning of the log. The remaining entries of a diverged log are no longer committed then,
// so the primary can replace the entries that differ.
func (c *Core) install(s Meta) {
	if c.hasStateOf(s) { // the log was faster
		if s.Name != c.meta.Name {
			c.out.Emit(Superseded{s.Name})
		}
		return
	}
	c.rejectUnapplied()
	c.beginLogAfter(s)
	c.clock = max(s.Time, c.clock)
	c.diverged = false
	c.committed, c.emitted, c.applied = s.Index, s.Index, s.Index
	c.replaceSnapshot(s)
	c.out.Emit(Installed{s})
}

// rejectUnapplied answers the callers whose committed entries a snapshot skips.
//
// Suppose that a primary with a slow state machine commits a write, is deposed, and gets a snapshot. It never applies that
// write by itself, so the caller would wait forever.
func (c *Core) rejectUnapplied() {
	for index := c.emitted + 1; index <= c.committed; index++ {
		c.reject(index, errFenced)
	}
}

// beginLogAfter drops the entries that a snapshot holds. The later entries stay only if they continue the snapshot's history.
//
// Suppose that the node has acknowledged entry 7, and installs a snapshot of entry 3. Without the entries 4 to 7, its promotion
// would lose acknowledged writes. But if its own entry 3 has another term, the later entries belong to another history.
func (c *Core) beginLogAfter(s Meta) {
	if c.logHasEndOf(s) {
		c.log.compact(s.Index)
	} else {
		c.log.reset(s.Index, s.Term)
	}
}
