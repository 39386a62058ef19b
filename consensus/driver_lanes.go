package consensus

import (
	"slices"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/inlet"
)

// Without Config.Forward, a Node of Raft or Paxos splits its one transport into two lanes. The core's messages travel unchanged, so
// earlier releases read them. Each lane has its own stream of fragments.

// callMark is the first byte on the lane of forwarded calls. No message of Raft or Paxos begins with it, and earlier releases drop it.
const callMark = 0xf6

// splitLanes returns both lanes of a transport. The lane of the calls receives only while the core's lane has a handler.
func splitLanes(t coterie.Transport, check func(coterie.NodeID, []byte) error) (core, calls coterie.Transport) {
	lane := &callLane{Transport: t, check: check}
	return coreLane{t, lane}, lane
}

type coreLane struct {
	coterie.Transport
	calls *callLane
}

func (l coreLane) Receive(handle func(coterie.NodeID, []byte)) {
	if handle == nil {
		l.Transport.Receive(nil)
		return
	}
	l.Transport.Receive(func(from coterie.NodeID, payload []byte) {
		if len(payload) > 0 && payload[0] == callMark {
			l.calls.deliver(from, payload)
		} else {
			handle(from, payload)
		}
	})
}

type callLane struct {
	coterie.Transport
	check func(coterie.NodeID, []byte) error // Config.Check; may be nil
	inlet inlet.Inlet
}

func (l *callLane) deliver(from coterie.NodeID, payload []byte) {
	// A program may rely on Config.Check to keep strangers off its transport. They must not write by a forwarded call either.
	if l.check == nil || l.check(from, payload) == nil {
		l.inlet.Deliver(from, payload[1:])
	}
}

func (l *callLane) Send(to coterie.NodeID, payload []byte) error {
	return l.Transport.Send(to, slices.Concat([]byte{callMark}, payload))
}

func (l *callLane) Receive(handle func(coterie.NodeID, []byte)) { l.inlet.Set(handle) }

// Close leaves the shared transport open.
func (l *callLane) Close() error {
	l.inlet.Set(nil)
	return nil
}
