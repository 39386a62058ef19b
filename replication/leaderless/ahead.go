package leaderless

import (
	"time"

	"github.com/coterie-go/coterie"
)

// ahead is a Core as a Node runs it: messages that need not wait for the disk leave one round before the rest is saved.
// These are the Early messages, and the responses to clients. A response rests on replies alone: this node's own reply has
// come back as a message to itself, and so is on disk. Busy nodes do so at about the same time. One sync then saves
// both the writes from other nodes and the next requests of the clients that were answered.
type ahead struct {
	*Core
	first   coterie.Ready // the effects that leave now, in slices of their own
	rest    coterie.Ready // the remaining effects of the round before, also in slices of their own
	holding bool
}

// Step takes one batch of messages. An empty one of this node itself only begins a round.
func (a *ahead) Step(now time.Time, from coterie.NodeID, payload []byte) error {
	if len(payload) == 0 && from == a.cfg.ID {
		return nil
	}
	return a.Core.Step(now, from, payload)
}

// Ready ends a round.
func (a *ahead) Ready() coterie.Ready {
	r := a.Core.Ready()
	if a.holding {
		return a.release(r)
	}
	if len(r.Save) == 0 {
		return r
	}
	first, rest := &a.first, &a.rest
	for _, held := range []*coterie.Ready{first, rest} {
		clear(held.Save)
		clear(held.Send)
		clear(held.Events)
		*held = coterie.Ready{Save: held.Save[:0], Send: held.Send[:0], Events: held.Events[:0]}
	}
	for _, e := range r.Send {
		if e.Early {
			first.Send = append(first.Send, e)
		} else {
			rest.Send = append(rest.Send, e)
		}
	}
	for _, e := range r.Events {
		switch e.(type) {
		case Got, Done, *traced:
			first.Events = append(first.Events, e)
		default:
			rest.Events = append(rest.Events, e)
		}
	}
	if len(first.Send)+len(first.Events) == 0 {
		return r
	}
	a.holding = true
	a.batches-- // the rest leaves with the next batch, whose requests must not overtake it
	rest.Save, rest.Keep = append(rest.Save, r.Save...), r.Keep
	first.Send = append(first.Send, coterie.Envelope{To: a.cfg.ID}) // the rest follows at once
	first.Wake = r.Wake
	return *first
}

// release returns the held part together with everything that has come since.
func (a *ahead) release(r coterie.Ready) coterie.Ready {
	a.holding = false
	rest := &a.rest
	rest.Save = append(rest.Save, r.Save...)
	rest.Send = append(rest.Send, r.Send...)
	rest.Events = append(rest.Events, r.Events...)
	if r.Keep > 0 {
		rest.Keep = r.Keep
	} else if rest.Keep > 0 {
		rest.Keep += len(r.Save)
	}
	rest.Wake = r.Wake
	return *rest
}
