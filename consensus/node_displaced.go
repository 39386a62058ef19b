package consensus

import (
	"maps"
	"time"

	"github.com/coterie-go/coterie"
)

// A node is displaced if each address in its Config differs from the address in its log. Either the whole cluster has moved, or
// the node runs on a copy, as in a restore drill. A copy must not dial the addresses in its log. The originals would take it for
// a later start of its node. They would then take their own disks for older copies.
//
// A displaced node therefore dials only the addresses in its Config. That ends if a leader reaches it while no peer answers at those
// addresses. The cluster then knows the node at its current address, which it never does for a copy.
//
// The Config may also be only old, and then all nodes would wait for each other. A mark in the directory tells the two cases apart.
//
// Only a membership change alters an address in the log. So a node that first ran alone keeps its first address there, even with
// port 0 or none. Its Config has no peers, so after the cluster has grown only the mark tells this node from its copy.
//
// A node is never displaced if its log or its Config gives nothing to compare; see placement.allDiffer. A copy then looks exactly
// like a node that has moved, and that node must dial its peers at once.
//
// These are all transitions. Any other event leaves the state as it is.
//
//	from       event                                            method   to
//	unchecked  the log is replayed; wasDisplaced or mayBeCopy   begin    isolated
//	unchecked  the log is replayed; otherwise                   begin    inPlace
//	isolated   a leader reaches the node, or mayHaveOldConfig   probe    probing
//	isolated   a peer has responded, or the node is closed      confirm  amongCopies
//	probing    a peer has responded, or the node is closed      confirm  amongCopies
//	probing    responseTime has passed                          expire   inPlace
//
// The mutex of the address book guards a displacement.
type displacement struct {
	config placement
	found  placeMark // the mark of the last run

	state    placeState
	start    time.Time                 // the time of the events that the replay causes
	logged   map[coterie.NodeID]string // the newest addresses in the log
	former   map[string]bool           // the addresses that the node must not dial; empty unless it is displaced
	withheld map[coterie.NodeID]string // the newest former address of each member
	timer    *time.Timer               // runs while the state is probing
}

// placeState is a state of a displacement. In the last three states the node is displaced.
type placeState uint8

const (
	unchecked   placeState = iota // the node has not seen the addresses in its log yet
	inPlace                       // the node is the member that its log describes; final
	isolated                      // the node may be a copy, and waits for a leader or a peer
	probing                       // the node waits for a response from a configured address
	amongCopies                   // the node stays displaced for this run; final
)

// responseTime is how long a running peer may need to answer, with the pauses between the attempts to connect.
const responseTime = 5 * time.Second

// displaced reports whether the node withholds its logged addresses.
// After a wrong false, a copy would dial the originals; see mayBeCopy.
func (p *displacement) displaced() bool { return p.undecided() || p.state == amongCopies }

// undecided reports whether the node is displaced, and does not know yet whether it is a copy.
func (p *displacement) undecided() bool { return p.state == isolated || p.state == probing }

// begin takes the newest addresses of the replayed log, and reports whether the node becomes displaced.
func (p *displacement) begin(now time.Time, logged map[coterie.NodeID]string) (displaced bool) {
	// A second start would forget the withheld addresses. The mark would lack them, so a copy could dial an original; see wasDisplaced.
	if p.state != unchecked {
		return false
	}
	p.start = now
	p.withheld = map[coterie.NodeID]string{}
	p.logged = map[coterie.NodeID]string{}
	maps.Copy(p.logged, logged)
	switch {
	case p.wasDisplaced():
		p.state = isolated
		p.former = maps.Clone(p.found.Former)
	case p.mayBeCopy():
		p.state = isolated
		p.former = map[string]bool{} // learn fills it from the replayed events
	default:
		p.state = inPlace
	}
	return p.displaced()
}

// probe begins the wait for a peer at the configured addresses. The function timeout must call expire.
// After a response the node may be a copy among copies, so no timer must free the addresses of the originals; see mayBeCopy.
func (p *displacement) probe(timeout func()) {
	if p.state == isolated {
		p.state = probing
		p.timer = time.AfterFunc(responseTime, timeout)
	}
}

// confirm makes a displacement last.
// If the timer still ended the displacement, a copy among copies would dial the originals; see mayBeCopy.
func (p *displacement) confirm() {
	if p.state == probing {
		p.timer.Stop()
	}
	if p.undecided() {
		p.state = amongCopies
	}
}

// expire ends the displacement, and returns the addresses that the node may dial from now on.
func (p *displacement) expire() (freed map[coterie.NodeID]string, ended bool) {
	// A response may have overtaken the function of the timer; see confirm.
	if p.state != probing {
		return nil, false
	}
	freed = p.withheld
	p.state = inPlace
	p.former = nil
	p.withheld = nil
	return freed, true
}

// wasDisplaced reports whether the last run was displaced, under the same Config.
//
// Suppose that the copies have committed the new address of a, but not yet the address of b, and that a restarts.
// Its Config and its log agree on one address, so without the mark it would dial the original b.
func (p *displacement) wasDisplaced() bool {
	return p.found.describes(p.logged) && len(p.found.Former) > 0 && maps.Equal(p.config.all, p.found.Configured)
}

// mayBeCopy reports whether nothing shows that this node is the member that its log describes.
//
// Suppose that a copy of a starts in a restore drill, and dials the original b. Then b would take it for a later start of a.
// From then on the original a would pass for an older copy, and would lose its vote. Writes that the copy acknowledges would
// lose their majority at the end of the drill.
func (p *displacement) mayBeCopy() bool {
	if !p.logHasPeers() || p.permitted() { // a log without peers leads to no original
		return false
	}
	return p.config.allDiffer(p.logged) && !listensAt(p.config.listen, p.logged[p.config.self])
}

// permitted reports whether the mark shows that this log has worked under this Config.
func (p *displacement) permitted() bool {
	return p.found.describes(p.logged) && p.found.permits(p.config.self, p.config.all)
}

// logHasPeers reports whether the log has the address of another node.
func (p *displacement) logHasPeers() bool {
	for id, address := range p.logged {
		if id != p.config.self && address != "" {
			return true
		}
	}
	return false
}

// learn takes the members of an event. It reports whether the event shows that a leader has reached the displaced node.
func (p *displacement) learn(now time.Time, members map[coterie.NodeID]string) (reached bool) {
	// A copy replays the same events as its original. If they counted as a leader's, the copy could dial the originals; see mayBeCopy.
	if replayed := now.Equal(p.start); replayed {
		if p.displaced() && !p.wasDisplaced() { // otherwise the mark has the former addresses
			for _, logged := range members {
				p.former[logged] = logged != ""
			}
		}
		return false
	}
	maps.Copy(p.logged, members)
	if p.displaced() && members[p.config.self] != "" { // an event without this node may name only the leader
		p.dropRemoved(members)
	}
	return p.displaced()
}

// filter returns the logged address of a member, or "" if the node must not dial it.
//
// A former address may lead to an original; see mayBeCopy for the failure.
func (p *displacement) filter(id coterie.NodeID, logged string) string {
	if p.former[logged] {
		p.withheld[id] = logged
		return ""
	}
	if logged != "" {
		delete(p.withheld, id)
	}
	return logged
}

// dropRemoved frees the addresses of the nodes that are no longer members. The operator may add a new node there.
//
// The address of a member must stay withheld, because its original may run there; see mayBeCopy.
func (p *displacement) dropRemoved(members map[coterie.NodeID]string) {
	for id, address := range p.withheld {
		if _, member := members[id]; !member {
			delete(p.withheld, id)
			delete(p.former, address)
		}
	}
}

// mark returns the knowledge for the next start, or no mark.
func (p *displacement) mark() placeMark {
	// A mark with the new Config and without Former would let a copy pass for an original at its next start; see mayBeCopy.
	if p.undecided() {
		return p.found
	}
	m := placeMark{Configured: p.config.all, Logged: p.logged}
	if len(p.withheld) > 0 {
		m.Former = p.former
	}
	return m
}

// needsMark reports whether the next start may depend on the mark; see wasDisplaced and mayBeCopy for the failures without it.
func (p *displacement) needsMark(file *markFile) bool {
	switch {
	case len(p.config.peers) == 0:
		return p.needsLoneMark(file)
	case file.dir != "", p.found.isFull(p.config.self):
		return true
	}
	// The Snapshots of the caller get a further file only if the listener does not tell a copy from its original.
	return p.config.listen == "" || p.displaced() || p.config.allDiffer(p.logged)
}

// needsLoneMark is needsMark for a Config without peers.
func (p *displacement) needsLoneMark(file *markFile) bool {
	switch {
	case p.config.own() == "": // such a Config never displaces the node
		return false
	case p.state == amongCopies: // a mark with Former would keep a moved node from some members at every start
		return false
	case file.dir != "" && p.found.isFull(p.config.self) && p.permitted(): // that mark holds back more copies; see mayHaveOldConfig
		return false
	}
	// A single node saves the mark before it grows. After a crash during its first AddVoter, it would otherwise look like a copy.
	// An outdated mark would permit a copy at a previous address.
	return p.config.allDiffer(p.logged) || p.found.isLone(p.config.self)
}
