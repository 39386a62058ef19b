package chain

import (
	"slices"
	"time"

	"github.com/coterie-go/coterie"
)

// findings are the facts about a view that a failure detector does not see, and that the master needs.
type findings struct {
	epoch   uint64
	unfit   []coterie.NodeID // stale nodes, and nodes of the chain whose settings differ
	deaf    []coterie.NodeID // nodes of the chain that speak, but do not hear this node
	reaches bool             // this node is outside the view, and may ask to be let in

	restarted bool             // this node has not worked in a view since its start, so its disk may lack updates
	uptime    time.Duration    // since this node's start
	compared  []coterie.NodeID // nodes that have found no fault with this node's directory
}

// contact says whether a peer hears this node, in the current view.
type contact struct {
	echo     uint64        // the newest round of this node that the peer has repeated
	answered bool          // it has sent its view to this node
	spoke    time.Time     // its newest message, if that was not a response
	deaf     time.Duration // how long it has spoken since its last response
}

// listen notes a beat or a handshake of a peer, and whether it answers this node. A long silence counts little: the Detector
// judges silence.
func (c *Core) listen(from coterie.NodeID, responses bool) {
	k := c.contact(from)
	if responses {
		k.spoke, k.deaf = time.Time{}, 0
		return
	}
	if !k.spoke.IsZero() {
		k.deaf += min(c.now.Sub(k.spoke), c.answerTime())
	}
	k.spoke = c.now
}

// answerTime is the time in which a healthy peer answers.
func (c *Core) answerTime() time.Duration { return max(c.cfg.Lease, time.Second) }

// contact returns the contact with a node of the chain. Facts about other nodes are not kept.
func (c *Core) contact(id coterie.NodeID) *contact {
	return &c.contacts[slices.Index(c.view.Chain, id)+1]
}

// deafTimeout is how long a peer may speak without a response. If no peer answers, the fault is probably this node's. Then it
// waits longer, so that the others can have it left out first.
func (c *Core) deafTimeout() time.Duration {
	timeout := 3 * c.answerTime()
	for _, id := range c.view.Chain {
		if c.now.Sub(c.lease.held[id]) < timeout/2 {
			return timeout
		}
	}
	return 4 * timeout
}

// findings returns this node's findings. A node that lacks the chain's identity needs no responses to be let in, because it gets
// none from outside.
func (c *Core) findings(now time.Time) findings {
	c.now = now
	i := &c.identity
	f := findings{epoch: c.view.Epoch, reaches: i.outside, restarted: !c.settlement.worked}
	if c.begun {
		f.uptime = now.Sub(c.start)
	}
	for _, id := range c.others() {
		if i.fits[id] {
			f.compared = append(f.compared, id)
		}
		g, _ := i.gate.Find(id)
		rejected := i.gate.Refusal(id) != nil && g.Group == i.directory.Group
		switch inChain := slices.Contains(c.view.Chain, id); {
		case i.gate.Disk(id).Lost(), rejected && inChain && i.checked && c.place >= 0:
			f.unfit = append(f.unfit, id)
		case !inChain:
		case c.place >= 0 && c.contact(id).deaf >= c.deafTimeout():
			f.deaf = append(f.deaf, id)
		case i.directory.Group != 0 && !c.contact(id).answered:
			f.reaches = false
		}
	}
	return f
}
