package crdt

import (
	"encoding/binary"
	"maps"
	"slices"

	"github.com/cespare/xxhash/v2"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/clock"
	"github.com/coterie-go/coterie/crdt/internal/iblt"
)

// This file writes a digest as a set of records. Package gossip sends only the records in which two digests differ, so
// the records are part of its wire format. Each has three numbers:
//
//	a run of the context: the hash of the replica's id, the first event, the last event
//	a range of live dots: the hash of the replica's id, rangeMark plus the index, the range's hash

const rangeMark = 1 << 63

func recordOf(id coterie.NodeID, position, value uint64) (r iblt.Record) {
	binary.BigEndian.PutUint64(r[:], xxhash.Sum64String(string(id)))
	binary.BigEndian.PutUint64(r[8:], position)
	binary.BigEndian.PutUint64(r[16:], value)
	return r
}

// records yields each record with its replica.
func (d *parsedDigest) records(yield func(coterie.NodeID, iblt.Record) bool) {
	for first, last := range d.seen.Runs() {
		if !yield(first.Node, recordOf(first.Node, first.Seq, last)) {
			return
		}
	}
	for _, h := range d.ranges {
		if !yield(h.id, recordOf(h.id, rangeMark+h.index, h.hash)) {
			return
		}
	}
}

func (d *parsedDigest) add(id coterie.NodeID, r iblt.Record) {
	position, value := binary.BigEndian.Uint64(r[8:]), binary.BigEndian.Uint64(r[16:])
	if position < rangeMark {
		d.seen.AddRun(clock.Dot{Node: id, Seq: position}, value)
	} else {
		d.ranges = append(d.ranges, rangeHash{id, position - rangeMark, value})
	}
}

// digestRecords implements crdtview.View.DigestRecords.
func digestRecords(digest []byte) (records []iblt.Record, err error) {
	d, err := parseDigest(digest)
	for _, r := range d.records {
		records = append(records, r)
	}
	return records, err
}

// amendDigest implements crdtview.View.AmendDigest.
func amendDigest(digest []byte, differing map[iblt.Record]bool) ([]byte, error) {
	own, err := parseDigest(digest)
	if err != nil {
		return nil, err
	}
	var amended parsedDigest
	ids := map[[8]byte]coterie.NodeID{}
	added := maps.Clone(differing)
	for id, r := range own.records {
		ids[[8]byte(r[:])] = id
		if differing[r] {
			delete(added, r)
		} else {
			amended.add(id, r)
		}
	}
	for r := range added {
		if id, known := ids[[8]byte(r[:])]; known {
			amended.add(id, r)
		}
	}
	slices.SortFunc(amended.ranges, compareRanges)
	return amended.append(nil)
}
