package swarmtest

import (
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
)

// DrawLimit gives a third of the runs a transport with a limit, which is a few commands long.
func (o *Options) DrawLimit() {
	if r := rand.New(rand.NewPCG(o.Seed, 16)); r.IntN(3) == 0 {
		o.MaxPayload = 1400 + r.IntN(2000)
	}
}

// Pad lengthens a value, so that batches and snapshots exceed the limit.
func (o *Options) Pad(value string) string { return value + strings.Repeat(".", o.MaxPayload/3) }

// Fitter is a Core that hears of rejected messages.
type Fitter interface {
	consensus.Core
	TooLarge(now time.Time, to coterie.NodeID, bytes int) bool
}

// Limit puts a Core behind the transport of the run. No fragments help it, so the Core must shorten its own messages.
func (o *Options) Limit(core Fitter) coterie.Core {
	if o.MaxPayload == 0 {
		return core
	}
	return &limited{Fitter: core, limit: o.MaxPayload}
}

// Unwrap undoes Limit.
func Unwrap[C coterie.Core](core coterie.Core) C {
	if l, ok := core.(*limited); ok {
		core = l.Fitter
	}
	return core.(C)
}

type limited struct {
	Fitter
	limit    int
	rejected []coterie.Envelope
}

func (l *limited) Ready() coterie.Ready {
	ready := l.Fitter.Ready()
	ready.Send = slices.DeleteFunc(ready.Send, func(e coterie.Envelope) bool {
		if len(e.Payload) > l.limit {
			l.rejected = append(l.rejected, e)
		}
		return len(e.Payload) > l.limit
	})
	return ready
}

func (l *limited) Step(now time.Time, from coterie.NodeID, payload []byte) error {
	for _, e := range l.rejected {
		l.TooLarge(now, e.To, len(e.Payload))
	}
	l.rejected = nil
	return l.Fitter.Step(now, from, payload)
}
