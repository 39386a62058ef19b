package clock

import (
	"encoding/json"
	"fmt"
	"math"
	"slices"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/shared"
	"github.com/coterie-go/coterie/internal/wire"
)

// AppendBinary appends the encoding of s: a format byte, the number of nodes, and then the nodes in the order of ids.
// All numbers are varints. Each node has these fields:
//   - the id
//   - the end of the contiguous part
//   - the number of further runs
//   - for each run, the gap before it minus 1, and its length minus 1
//
// It never fails. Equal sets have equal encodings.
func (s DotSet) AppendBinary(b []byte) ([]byte, error) {
	b = append(b, format)
	b = wire.AppendUvarint(b, uint64(len(s.nodes.Get())))
	for i := range s.nodes.Get() {
		d := &s.nodes.Get()[i]
		b = wire.AppendString(b, d.id)
		b = wire.AppendUvarint(b, d.upto)
		b = wire.AppendUvarint(b, uint64(len(d.runs)))
		end := d.upto
		for _, r := range d.runs {
			b = wire.AppendUvarint(b, r.from-end-2)
			b = wire.AppendUvarint(b, r.to-r.from)
			end = r.to
		}
	}
	return b, nil
}

// MarshalBinary returns the encoding of s; see AppendBinary.
func (s DotSet) MarshalBinary() ([]byte, error) { return s.AppendBinary(nil) }

// UnmarshalBinary sets s from its encoding. It returns an error for malformed bytes and leaves s unchanged. It rejects
// unsorted or duplicate ids, a node without events, and numbers of MaxTime or more. For a newer format it returns a
// *coterie.FormatError.
func (s *DotSet) UnmarshalBinary(b []byte) error {
	r := wire.NewReader(b)
	if _, err := r.Format(format, "dot set"); err != nil {
		return err
	}
	count := r.Count(3)
	nodes := shared.Make[dots](min(count, 1024)) // 48 bytes each: a forged count costs little
	var last coterie.NodeID
	for i := range count {
		d := dots{id: coterie.NodeID(r.String()), upto: r.Uvarint()}
		if r.Err() == nil && i > 0 && d.id <= last {
			r.Fail("id %q is out of order after %q", d.id, last)
		}
		d.runs = readRuns(&r, d.upto)
		if r.Err() == nil && d.last() == 0 {
			r.Fail("node %q has no events", d.id)
		}
		if r.Err() != nil {
			break
		}
		nodes.Append(d)
		last = d.id
	}
	if err := r.Done(); err != nil {
		return fmt.Errorf("clock: dot set: %w", err)
	}
	*s = DotSet{nodes}
	return nil
}

// readRuns reads the runs beyond upto.
func readRuns(r *wire.Reader, upto uint64) (runs []run) {
	if upto >= MaxTime {
		r.Fail("event number %d is too large", upto)
	}
	n := r.Count(2)
	if n > 0 {
		runs = make([]run, 0, n)
	}
	end := upto
	for range n {
		gap, length := r.Uvarint(), r.Uvarint()
		// Each summand is below 2^62, so the sums do not overflow.
		if gap > math.MaxInt64/2 || length > math.MaxInt64/2 || end+gap+length+2 >= MaxTime {
			r.Fail("run of %d events after a gap of %d at %d is out of range", length, gap, end)
		}
		if r.Err() != nil {
			return nil
		}
		from := end + gap + 2
		end = from + length
		runs = append(runs, run{from, end})
	}
	return runs
}

// MarshalJSON returns an object of node ids and runs, {"a":[[1,5],[7,7]]}.
func (s DotSet) MarshalJSON() ([]byte, error) {
	m := make(map[coterie.NodeID][][2]uint64, len(s.nodes.Get()))
	for first, last := range s.Runs() {
		m[first.Node] = append(m[first.Node], [2]uint64{first.Seq, last})
	}
	return json.Marshal(m)
}

// UnmarshalJSON sets s from an object of node ids and runs, in any order. An error leaves s unchanged.
func (s *DotSet) UnmarshalJSON(b []byte) error {
	var m map[coterie.NodeID][][2]uint64
	if err := json.Unmarshal(b, &m); err != nil {
		return fmt.Errorf("clock: dot set: %w", err)
	}
	var read DotSet
	for id, runs := range m {
		slices.SortFunc(runs, func(a, b [2]uint64) int {
			return Dot{Seq: a[0]}.Compare(Dot{Seq: b[0]})
		})
		for _, r := range runs {
			if r[0] == 0 || r[0] > r[1] || r[1] >= MaxTime {
				return fmt.Errorf("clock: dot set: %w: invalid run %d of node %q", wire.ErrMalformed, r, id)
			}
			read.AddRun(Dot{id, r[0]}, r[1])
		}
	}
	*s = read
	return nil
}
