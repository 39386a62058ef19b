package greeting

import (
	"time"

	"github.com/coterie-go/coterie"
)

// Mending is the former name of Recovering.
const Mending = Recovering

// Judge gives way to [Policy.Admit].
func (g *Gate) Judge(from coterie.NodeID, tag Tag) Verdict { return g.judge(from, tag) }

// Ready gives way to [Gate.Flush].
func (g *Gate) Ready(now time.Time, out *coterie.Outbox) { g.SendGreetings(now, out) }
