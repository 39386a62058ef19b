package primary

import (
	"fmt"
	"slices"
	"time"

	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/internal/part"
	"github.com/coterie-go/coterie/internal/replica"
	"github.com/coterie-go/coterie/internal/wire"
)

// entryLog holds the entries after the snapshot. Events share its committed entries, which never change.
type entryLog struct {
	base     uint64 // the index of the snapshot
	baseView uint64 // the view of the entry at base
	entries  []consensus.Entry
}

func (l *entryLog) last() uint64 { return l.base + uint64(len(l.entries)) }

func (l *entryLog) at(index uint64) *consensus.Entry { return &l.entries[index-l.base-1] }

func (l *entryLog) holds(index, view uint64) bool {
	return index <= l.base || index <= l.last() && l.at(index).Term == view
}

// add doubles the capacity when needed. The smaller steps of append would copy a long log five times.
func (l *entryLog) add(entries ...consensus.Entry) {
	if need := len(l.entries) + len(entries); need > cap(l.entries) {
		l.entries = append(make([]consensus.Entry, 0, 2*need), l.entries...)
	}
	l.entries = append(l.entries, entries...)
}

func (l *entryLog) truncate(last uint64) {
	if last < l.last() {
		l.entries = l.entries[:max(last, l.base)-l.base]
	}
}

// merge writes entries after an index. It deletes old entries only from the first difference on, so that an interrupted copy
// loses no committed entry.
func (l *entryLog) merge(after uint64, entries []consensus.Entry) {
	for i := range entries {
		if index := after + uint64(i) + 1; !l.holds(index, entries[i].Term) {
			l.truncate(index - 1)
			l.add(entries[i:]...)
			return
		}
	}
}

// rebase deletes the entries that a snapshot holds. Later entries stay if they continue the snapshot.
func (l *entryLog) rebase(index, view uint64) {
	var kept []consensus.Entry
	if index >= l.base && l.holds(index, view) {
		kept = append(make([]consensus.Entry, 0, len(l.entries)+len(l.entries)/8), l.entries[index-l.base:]...)
	}
	*l = entryLog{base: index, baseView: view, entries: kept}
}

// page returns entries after an index and through last, and their size. It stops once it has limit bytes.
func (l *entryLog) page(after, last uint64, limit int) (entries []consensus.Entry, size int) {
	entries = l.entries[after-l.base : last-l.base]
	count := 0
	for ; count < len(entries) && size < limit; count++ {
		size += len(entries[count].Command) + entryOverhead
	}
	return slices.Clip(entries[:count]), size
}

// replayState tells whether a hole is damage. A replay can begin at any record before the newest checkpoint, so holes are
// normal until it has passed a whole checkpoint.
type replayState struct {
	sawSnapshot bool
	whole       bool
}

// Replay restores one record.
func (r *Replica) Replay(record []byte) error {
	if part.IsRoster(record) {
		return r.Roster.Replay(record)
	}
	m := &r.inbound
	if err := m.Decode(record); err != nil {
		return err
	}
	switch m.Kind {
	case Prepare, NewState:
		switch {
		case m.Index <= r.log.last():
			r.log.merge(m.Index, m.Entries)
		case r.replay.whole:
			return fmt.Errorf("%w: the journal has a hole: entry %d follows entry %d", wire.ErrMalformed, m.Index+1, r.log.last())
		}
	case snapshot:
		r.log.rebase(m.Index, m.Normal)
		r.Transfer.Current, r.replay.sawSnapshot = m.file, true
	case views, checkpoint:
		r.view, r.normal = m.View, m.Normal
		r.log.truncate(m.Index)
		r.replay.whole = r.replay.whole || m.Kind == checkpoint && r.replay.sawSnapshot
	default:
		return fmt.Errorf("%w: kind %d is not a record", wire.ErrMalformed, m.Kind)
	}
	r.commit = min(max(r.commit, r.log.base, min(m.Commit, m.last())), r.log.last())
	return nil
}

func (r *Replica) snapshotMessage() Message {
	return Message{Kind: snapshot, Index: r.log.base, Normal: r.log.baseView, file: r.Transfer.Current}
}

func (r *Replica) pageAfter(kind Kind, index uint64) Message {
	entries, _ := r.log.page(index, r.log.last(), r.PageBytes)
	return Message{Kind: kind, View: r.view, Index: index, Commit: r.commit, Entries: entries}
}

// saveCheckpoint saves all durable state again, and releases the older records.
func (r *Replica) saveCheckpoint() {
	m := r.snapshotMessage()
	r.out.Save(m.Encode())
	r.out.Keep(1)
	for m.last() < r.log.last() {
		m = r.pageAfter(NewState, m.last())
		r.out.Save(m.Encode())
	}
	r.out.Save(r.Report(checkpoint))
	r.Roster.Save()
}

// Compact replaces the log through an index by a snapshot.
func (r *Replica) Compact(now time.Time, index uint64, file consensus.Snapshot) {
	r.advance(now)
	// A member that is downloading the current snapshot also needs the log after it.
	needless := index == r.log.base || r.now-r.Transfer.Served < r.heartbeat()
	switch {
	case index < r.log.base || index > r.emitted || needless && !r.Transfer.Unreadable:
		r.out.Emit(replica.Refused{Name: file.Name})
		r.Transfer.Discard(file)
	case index == r.log.base:
		r.adoptSnapshot(index, r.log.baseView, file)
	default:
		r.adoptSnapshot(index, r.log.at(index).Term, file)
	}
}

func (r *Replica) adoptSnapshot(index, view uint64, file consensus.Snapshot) {
	r.log.rebase(index, view)
	r.Transfer.Replace(file)
	r.saveCheckpoint()
}
