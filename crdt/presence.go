package crdt

import (
	"strconv"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/clock"
)

// A key of a map exists while it has a live dot. So a record in a map gets one further dot, its mark of presence, which only
// Remove takes away. In an encoding the mark is a field with the name "-", which no struct can have. Release 3 stores, forwards
// and removes it like each unknown field.
const (
	markIndex  = -1                      // the payload of a mark in the kernel of a record
	markPrefix = "\x05\x00\x00\x00\x00-" // the label of a mark with its length; no payload follows
)

// markPresent follows an Update of a record in a map. The argument has the dots that the Update has added or removed.
func (s *record) markPresent(touched []clock.Dot) {
	e := s.edit
	switch {
	case s.marks > 0 || len(touched) == 0:
	case !e.newest.IsZero():
		s.addMark(e.next(e.newest.Node))
	case s.empty():
		// Release 3 wrote the record, or it has survived a concurrent Remove. Now it has lost its last dot, and a removal names no
		// replica that could make a new one. So the mark derives its dot from a removed dot and the depth. These determine the
		// record, so replicas that derive the same dot make the same mark. Such a dot leaves a gap in the context.
		d := touched[0]
		d.Node += coterie.NodeID("\x1fmark" + strconv.Itoa(e.maps))
		if e.seen.Add(d) {
			e.touched = append(e.touched, d)
			s.addMark(d)
		}
	}
}

func (s *record) addMark(d clock.Dot) {
	s.insert(d, markIndex)
	s.marks++
}
