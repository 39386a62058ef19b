package fragment

import (
	"fmt"
	"sort"

	"github.com/coterie-go/coterie"
)

// Limit keeps the messages of a Core within one payload while a peer joins no fragments. It is for protocols that cannot cut a
// batch again once they have made it. The zero value limits nothing.
//
// A Core cannot ask its transport. So it emits its Limit as an event, and the host calls Measure.
type Limit struct {
	Longest int // the most bytes of commands in one message
	Frame   int // the bytes around one command

	peer     coterie.NodeID // joins no fragments; empty if all peers do
	measured bool
	room     int // the longest command that fits
}

// Watch takes a peer that joins no fragments, or "".
func (l *Limit) Watch(peer coterie.NodeID, out *coterie.Outbox) {
	l.peer = peer
	if peer != "" && !l.measured {
		out.Emit(l)
	}
}

// Measure finds the limit of the transport below t.
func (l *Limit) Measure(t *Transport) {
	if l.measured || l.peer == "" {
		return
	}
	exceeds := func(command int) bool { return !Fits(t.Transport, l.peer, command+l.Frame) }
	l.measured = true
	l.room = l.Longest
	if exceeds(l.Longest) {
		l.room = sort.Search(l.Longest, exceeds) - 1
	}
}

func (l *Limit) applies() bool { return l.peer != "" && l.measured && l.room < l.Longest }

// Batch returns the bytes of commands for one message. Half of a payload stays free for the heads and signatures of its parts.
func (l *Limit) Batch(configured int) int {
	if !l.applies() {
		return configured
	}
	return min(configured, max(l.room/2, 1))
}

// Check rejects a command that could not reach the peer. In an ordered history it would block all later commands.
func (l *Limit) Check(commandBytes int) error {
	if !l.applies() || commandBytes <= l.room {
		return nil
	}
	return fmt.Errorf("%d bytes are %w for the transport, and %s joins no fragments; upgrade that node", commandBytes, coterie.ErrTooLarge, l.peer)
}
