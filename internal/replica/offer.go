package replica

// offer follows the whole snapshot that a durable application has written for a peer.
//
// Invariant: an open offer has a timer, which closes it after longestSnapshotPause without progress. So a stuck peer cannot
// prevent compaction.
type offer struct {
	transfer *transfer // nil while the offer is closed
}

type transfer struct {
	read       int64 // the end of the furthest chunk that was read; a repeated chunk is no progress
	progressed bool  // read has grown since the last timer
}

// blocksStubs reports whether the whole snapshot must stay the newest snapshot.
//
// Suppose that a stub replaced it before the peer asks again. The Core would drop the whole snapshot, and fail to read the stub.
// Under load that would repeat, and the peer would never catch up.
func (o *offer) blocksStubs() bool { return o.transfer != nil }

func (o *offer) open(after timer) {
	o.transfer = new(transfer)
	o.watch(after)
}

func (o *offer) close() { o.transfer = nil }

func (o *offer) watch(after timer) {
	watched := o.transfer
	watched.progressed = false
	after(longestSnapshotPause, func() {
		switch {
		case o.transfer != watched: // the timer of an earlier offer
		case watched.progressed:
			o.watch(after)
		default:
			o.close()
		}
	})
}

// chunkRead notes that a whole snapshot was read up to an offset.
func (o *offer) chunkRead(end int64) {
	if t := o.transfer; t != nil && end > t.read {
		t.read = end
		t.progressed = true
	}
}

// overdue notes that the log has grown too long to wait for the end of a transfer. The Core spools the log behind a transfer
// that has begun.
func (o *offer) overdue() {
	if o.transfer != nil && o.transfer.read > 0 {
		o.close()
	}
}
