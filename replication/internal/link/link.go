// Package link delivers each message exactly once, in any order, over links that lose, repeat and reorder.
// It is deterministic, so a coterie.Core may use it.
package link

import (
	"fmt"
	"maps"
	"slices"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/valid"
	"github.com/coterie-go/coterie/internal/wire"
)

const (
	format = 1
	// maxGaps bounds the memory of a receiver. A message that may open one more gap is left to the next Resend.
	maxGaps = 4096
	// resendBytes bounds one Resend to one member, so that a long queue does not flood a slow link.
	resendBytes = 1 << 20
	// Overhead is the memory of an unacknowledged message beside its body, in bytes.
	Overhead = 64
)

// Endpoint is one node's end of its links to all members. It is not safe for concurrent use.
type Endpoint struct {
	scope   uint64
	send    func(coterie.NodeID, []byte)
	members []coterie.NodeID
	peers   map[coterie.NodeID]*peer
	bytes   int
}

type peer struct {
	sent     uint64
	overdue  uint64 // the value of sent at the last Resend
	waiting  map[uint64][]byte
	received Set
}

// CheckMembers returns an error unless the members are distinct and not empty, and id is one of them.
func CheckMembers(id coterie.NodeID, members []coterie.NodeID) error {
	distinct := slices.Compact(slices.Sorted(slices.Values(members)))
	v := valid.New("Config.")
	v.Refuse(len(distinct) != len(members) || slices.Contains(members, ""), "Members %q has an empty or repeated name", members)
	v.Require(slices.Contains(members, id), "ID %q is not in Config.Members %q", id, members)
	return v.Err()
}

// New returns an Endpoint that rejects messages of another scope.
func New(scope uint64, members []coterie.NodeID, send func(to coterie.NodeID, message []byte)) *Endpoint {
	e := &Endpoint{scope: scope, send: send, members: slices.Sorted(slices.Values(members)), peers: map[coterie.NodeID]*peer{}}
	for _, id := range members {
		e.peers[id] = &peer{waiting: map[uint64][]byte{}}
	}
	return e
}

// Knows reports whether id is a member.
func (e *Endpoint) Knows(id coterie.NodeID) bool { return e.peers[id] != nil }

// Bytes returns the memory of the unacknowledged messages.
func (e *Endpoint) Bytes() int { return e.bytes }

// Send sends a body to a member. The body must not be empty: a header without a body is an acknowledgement.
func (e *Endpoint) Send(to coterie.NodeID, body []byte) {
	p := e.peers[to]
	p.sent++
	message := append(e.header(p.sent), body...)
	p.waiting[p.sent] = message
	e.bytes += len(message) + Overhead
	e.send(to, message)
}

func (e *Endpoint) header(number uint64) []byte {
	return wire.AppendUvarint(wire.AppendUvarint([]byte{format}, e.scope), number)
}

// Receive passes the body of a new message to deliver. If deliver fails, the message counts as lost.
func (e *Endpoint) Receive(from coterie.NodeID, message []byte, deliver func(body []byte) error) error {
	r := wire.NewReader(message)
	if _, err := r.Format(format, "link message"); err != nil {
		return err
	}
	p, scope, number, body := e.peers[from], r.Uvarint(), r.Uvarint(), r.Rest()
	switch {
	case number == 0 || number > MaxNumber:
		r.Fail("message number %d", number)
		return r.Err()
	case p == nil:
		return fmt.Errorf("sender %q is not in Config.Members", from)
	case scope != e.scope:
		return fmt.Errorf("the message belongs to %d and this node to %d; give all members the same Config", scope, e.scope)
	case len(body) == 0:
		if sent, ok := p.waiting[number]; ok {
			e.bytes -= len(sent) + Overhead
			delete(p.waiting, number)
		}
		return nil
	case p.received.Has(number):
	case len(p.received) >= maxGaps && number != 1 && !p.received.Has(number-1):
		return nil
	default:
		if err := deliver(body); err != nil {
			return err
		}
		p.received.Add(number)
	}
	e.send(from, e.header(number))
	return nil
}

// Resend repeats the messages that were already unacknowledged at the previous Resend. Each member gets about 1 MiB at
// most, oldest first.
func (e *Endpoint) Resend() {
	for _, id := range e.members {
		p, room := e.peers[id], resendBytes
		for _, number := range slices.Sorted(maps.Keys(p.waiting)) {
			if number > p.overdue || room <= 0 {
				break
			}
			room -= len(p.waiting[number]) + Overhead
			e.send(id, p.waiting[number])
		}
		p.overdue = p.sent
	}
}
