package gossip

import (
	"bytes"

	"github.com/coterie-go/coterie/crdt/internal/iblt"
	"github.com/coterie-go/coterie/internal/wire"
)

// The digest of a causal type lists all past writers. In a busy group some delta is always in flight, so each comparison
// needs that digest. A sketch stands for it: a table of the digest's records. The receiver subtracts its own records, and
// rebuilds the sender's digest from the few that differ. Only a peer that has sent flagSketches gets a sketch.

// sketchSaving is the least ratio of the sizes of a digest and its sketch. All failed sketches together then cost at most a
// third of the digest.
const sketchSaving = 4

// sketches reports whether this node exchanges sketches. A fixed group would save little: its heads list the writers too.
func (c *Core) sketches() bool { return c.cfg.Dynamic && c.summaries.view.DigestRecords != nil }

// sketch returns a sketch if that is much shorter than the digest, and otherwise the result of appendSummary.
func (s *summaries) sketch(detail uint64) ([]byte, error) {
	digest, err := s.digest()
	if err != nil {
		return nil, err
	}
	if detail == 0 || detail >= lastDetail || sketchSaving*cellsAt(detail)*iblt.RecordCellBytes > uint64(len(digest)) {
		return s.appendSummary(nil, detail)
	}
	table := make(iblt.RecordTable, cellsAt(detail)*iblt.RecordCellBytes)
	records, err := s.toggleRecords(table, digest)
	b := wire.AppendUvarint([]byte{summarySketch}, detail)
	return append(wire.AppendUvarint(b, records), table...), err
}

// toggleRecords toggles the records of a digest in a table, and returns their number.
func (s *summaries) toggleRecords(table iblt.RecordTable, digest []byte) (uint64, error) {
	records, err := s.view.DigestRecords(digest)
	for _, r := range records {
		table.Toggle(r)
	}
	return uint64(len(records)), err
}

// compareSketch has the results of missing.
func (s *summaries) compareSketch(detail, theirRecords uint64, sketch []byte) (diff []byte, same bool, more uint64, err error) {
	if s.view.DigestRecords == nil || detail == 0 {
		return nil, false, lastDetail, nil
	}
	own, err := s.digest()
	if err != nil {
		return nil, false, 0, err
	}
	table := iblt.RecordTable(bytes.Clone(sketch))
	ownRecords, err := s.toggleRecords(table, own)
	if err != nil || ownRecords == 0 { // an empty state has nothing to send
		return nil, false, 0, err
	}
	differing, complete := table.Peel()
	switch {
	case !complete:
		return nil, false, detailFor(detail, ownRecords, theirRecords), nil
	case len(differing) == 0:
		return nil, true, 0, nil
	}
	theirs, err := s.view.AmendDigest(own, differing)
	if err != nil {
		return nil, false, 0, err
	}
	diff, err = s.state.AppendDiff(nil, theirs)
	return diff, false, 0, err
}
