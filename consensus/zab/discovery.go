package zab

import (
	"maps"

	"github.com/coterie-go/coterie/consensus/internal/primary"
)

const (
	currentEpoch = primary.FirstOwn + iota
	newEpoch
	ackEpoch
)

// discovery is the first phase of Zab, with a leader oracle. Synchronization and broadcast are in package internal/primary. There
// the last promised epoch, f.p, is View. The epoch of the last acknowledged leader, f.a, is Normal.
//
// Nodes without a leader send CEPOCH to all. The oracle chooses the node with the newest history among them. Safety does not
// depend on that choice.
type discovery struct {
	node     *primary.Replica
	ticks    int
	timeouts int              // the timeouts since the last promise
	looking  map[int]sighting // by member
	favoured bool             // the oracle chose this node at the last tick; a better node has one more tick to appear
	promised uint64           // the epoch whose discovery is in progress, or 0
	leader   int              // the prospective leader of that epoch
}

type sighting struct {
	primary.Message
	tick int
}

func (d *discovery) KindName(kind primary.Kind) string {
	return map[primary.Kind]string{
		currentEpoch: "CEPOCH", newEpoch: "NEWEPOCH", ackEpoch: "ACK-E",
		primary.Prepare: "PROPOSE", primary.PrepareOK: "ACK", primary.NewState: "DIFF",
	}[kind]
}

func (d *discovery) inProgress() bool {
	return d.promised == d.node.View() && d.promised > d.node.Normal()
}

func (d *discovery) Tick(expired bool) {
	if d.ticks++; expired {
		d.promised = 0
		d.timeouts++
	}
	maps.DeleteFunc(d.looking, func(_ int, s sighting) bool { return s.tick < d.ticks-3 })
	roster := d.node.Roster
	epoch, chosen := d.consultOracle()
	if chosen && !d.inProgress() && (d.favoured || len(d.looking) == len(roster.IDs)) {
		d.promise(epoch, roster.Self)
	}
	d.favoured = chosen
	if !d.inProgress() {
		roster.Broadcast(d.node.Report(currentEpoch), 0)
	} else if d.leader == roster.Self {
		roster.Broadcast(d.node.Report(newEpoch), 0)
	}
}

// consultOracle reports whether this node should lead, and returns an epoch above the promises of a majority.
func (d *discovery) consultOracle() (epoch uint64, chosen bool) {
	self := d.node.Roster.Self
	own, best := d.looking[self]
	epoch = d.node.View()
	for member, other := range d.looking {
		epoch = max(epoch, other.View)
		if other.Newer(own.Message) || !own.Newer(other.Message) && member > self {
			best = false
		}
	}
	// The best node may hear no majority. So after some timeouts any node tries.
	return epoch + 1, len(d.looking) >= d.node.Roster.Majority() && (best || d.timeouts > 2)
}

func (d *discovery) promise(epoch uint64, leader int) {
	d.node.Enter(epoch)
	d.promised, d.leader, d.timeouts = epoch, leader, 0
	clear(d.looking)
}

func (d *discovery) Step(from int, m primary.Message) {
	switch m.Kind {
	case currentEpoch:
		d.handleCurrentEpoch(from, m)
	case newEpoch:
		// Two nodes can propose the same epoch. Only the first gets a response, and after a restart neither does.
		if m.View > d.node.View() {
			d.promise(m.View, from)
		}
		if d.inProgress() && m.View == d.promised && from == d.leader {
			d.node.Roster.Send(from, d.node.Report(ackEpoch))
		}
	default:
		if d.inProgress() && m.View == d.promised && d.leader == d.node.Roster.Self {
			d.node.Collect(from, m)
		}
	}
}

func (d *discovery) handleCurrentEpoch(from int, m primary.Message) {
	if leader, ok := d.node.Primary(); ok {
		resigned := from == leader && m.View >= d.node.View()
		cannotFollow := leader == d.node.Roster.Self && m.View > d.node.View()
		if !resigned && !cannotFollow {
			return
		}
		d.node.Enter(d.node.View())
	}
	d.looking[from] = sighting{m, d.ticks}
}
