// Package tap lets package simtest see each whole message of a sim.Trace, without adding to the API of package sim.
package tap

import (
	"time"

	"github.com/coterie-go/coterie"
)

// Message is one message at the moment when it is sent.
type Message struct {
	At       time.Duration // since the start of the world
	From, To coterie.NodeID
	Payload  []byte // belongs to the sender
}

// Point holds the listener of a trace. The trace embeds Point under an unexported alias. The zero value has no listener.
type Point struct{ listener func(Message) }

func (p *Point) point() *Point { return p }

// Tapped is a value that embeds [Point].
type Tapped interface{ point() *Point }

// Listen sets the listener of a trace.
func Listen(trace Tapped, listener func(Message)) { trace.point().listener = listener }

// Listener returns the listener of a trace, or nil.
func Listener(trace Tapped) func(Message) { return trace.point().listener }
