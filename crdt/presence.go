package crdt

import (
	"github.com/coterie-go/coterie/clock"
)

// A key of a map exists while it has a live dot. So a record in a map gets one further dot, its mark of presence, which only
// Remove takes away. In an encoding the mark is a field with the name "-", which no struct can have. A stored record
// may lack the mark.
const (
	markIndex  = -1                      // the payload of a mark in the kernel of a record
	markPrefix = "\x05\x00\x00\x00\x00-" // the label of a mark with its length; no payload follows
)

// markPresent follows an Update that has changed a record in a map.
//
// A removal names no replica, so an edit that only removes cannot make a dot. It could derive one from a removed dot. But that
// mark would undo a concurrent Remove, and leave a gap in the context forever.
func (s *record) markPresent() {
	if e := s.edit; s.marks == 0 && !e.newest.IsZero() {
		s.addMark(e.next(e.newest.Node))
	}
}

func (s *record) addMark(d clock.Dot) {
	s.insert(d, markIndex)
	s.marks++
}
