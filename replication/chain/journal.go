package chain

// journal counts a node's records, so that a checkpoint knows how many of them to keep. It also knows which state is durable.
//
// Each entry of the history stands in the record of the first mark, or in a later record. Only a history whose entries have no
// mark at all is an exception: a checkpoint then repeats them.
type journal struct {
	records uint64       // counted from the first replayed record
	marks   []recordMark // in the order of their records
	torn    bool         // the records replayed so far begin in the middle: entries are missing

	dirty        bool   // a record was saved since the last Ready
	bootDurable  bool   // the count of this start is on disk
	durableEpoch uint64 // the epoch of the newest view on disk
}

// recordMark says that a record, by its number, has the entries behind prev.
type recordMark struct{ record, prev uint64 }

// markEvery is the number of records between two marks. A checkpoint keeps at most so many records more than necessary.
const markEvery = 64

// add counts a record that is being saved.
func (j *journal) add() {
	j.records++
	j.dirty = true
}

// synced notes that the state of this start, in a view of the given epoch, is on disk.
func (j *journal) synced(epoch uint64) {
	j.bootDurable, j.durableEpoch = true, max(j.durableEpoch, epoch)
}

// mark notes that the newest record has the entries behind prev.
func (j *journal) mark(prev uint64) {
	if n := len(j.marks); n == 0 || j.records >= j.marks[n-1].record+markEvery || prev < j.marks[n-1].prev {
		j.marks = append(j.marks, recordMark{j.records, prev})
	}
}

// release drops the marks that a history no longer needs. It returns the number of records to keep: the records of the
// history's entries, and all records from the given State on.
func (j *journal) release(h *history, state uint64) (keep int) {
	oldest := state
	if h.count > 0 {
		n := len(j.marks) - 1
		for n > 0 && j.marks[n].prev > h.base {
			n--
		}
		j.marks = append([]recordMark(nil), j.marks[n:]...)
		oldest = min(oldest, j.marks[0].record)
	} else {
		j.marks = nil
	}
	return int(j.records - oldest + 1)
}
