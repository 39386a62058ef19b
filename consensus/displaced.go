package consensus

import (
	"context"
	"net"
	"slices"
	"time"

	"github.com/coterie-go/coterie"
)

// A node is displaced if its Config and its log agree on no address, not even on its own. Either the whole cluster has moved, or
// the node runs on a copy, as in a restore drill. A copy must not dial the addresses in its log. The originals would take it for
// a later start of its node, and then take their own disks for older copies.
//
// So a displaced node dials only the addresses in its Config. That ends if a leader reaches it while no peer answers at those
// addresses. The cluster then knows the node at its present address, which it never does for a copy.
//
// The Config may also be only old, and then all nodes would wait for each other. A mark in the folder tells the two cases apart.
// Releases 1 to 3 wrote no mark. Without one, a node that does not listen at its configured address needs no leader to reach it.
type displacement struct {
	own, listen string // the addresses of this node in its Config
	mark        configMark

	start    time.Time                 // the time of the events that the replay causes
	former   map[string]bool           // the addresses in the log at the start; nil unless the node is displaced
	withheld map[coterie.NodeID]string // the newest of them, for each member
	lasts    bool                      // a peer has answered, or the node is closed
	timer    *time.Timer               // ends the displacement; nil until a leader has reached the node
}

// answerTime is how long a running peer may need to answer, with the pauses between the attempts to connect.
const answerTime = 5 * time.Second

// withholds reports whether the node must not dial the logged address of a member.
func (p *displacement) withholds(id coterie.NodeID, logged string) bool {
	if p.former[logged] {
		p.withheld[id] = logged
	} else if logged != "" {
		delete(p.withheld, id)
	}
	return p.former[logged]
}

// compare takes the newest addresses of the replayed log. Only its first call counts.
func (d *directory) compare(now time.Time, logged map[coterie.NodeID]string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	p := &d.displacement
	if !p.start.IsZero() {
		return
	}
	p.start = now
	if p.mark.matches() || !d.allDiffer(logged) || listensAt(p.listen, logged[d.self]) {
		return
	}
	p.former, p.withheld = map[string]bool{}, map[coterie.NodeID]string{}
	d.log.Warn("the log and the Config agree on no address; this node may be a copy, so it dials only the members in its Config",
		"node", d.self, "logged", logged)
	if p.mark.found == "" && !listensAt(p.listen, p.own) {
		p.timer = time.AfterFunc(answerTime, d.endDisplacement)
	}
}

// checkPlace takes the members of an event. The caller holds d.mu.
func (d *directory) checkPlace(now time.Time, members map[coterie.NodeID]string) {
	p := &d.displacement
	switch {
	case p.former == nil:
		if !p.mark.matches() && !now.Equal(p.start) && d.allDiffer(members) {
			d.mark()
		}
	case now.Equal(p.start):
		for _, logged := range members {
			p.former[logged] = logged != ""
		}
	default:
		if members[d.self] != "" { // an event without this node may name only the leader
			p.dropRemoved(members)
		}
		if p.timer == nil && !p.lasts {
			p.timer = time.AfterFunc(answerTime, d.endDisplacement)
		}
	}
}

// mark notes that the node works in its cluster under this Config. The caller holds d.mu.
func (d *directory) mark() { d.saveMark(d.displacement.mark.own) }

func (d *directory) saveMark(name string) {
	if err := d.displacement.mark.save(name); err != nil {
		d.log.Warn("the folder cannot note the addresses of the Config; keep these addresses up to date", "node", d.self, "err", err)
	}
}

// markStart follows the start of the driver, which has removed each snapshot file that no record names.
func (d *directory) markStart() {
	d.mu.Lock()
	defer d.mu.Unlock()
	p := &d.displacement
	// The Snapshots of the caller get a further file only if the listener of a copy would not reveal that copy.
	wanted := p.mark.dir != "" || p.listen == "" || p.mark.found != ""
	switch {
	case p.former == nil && wanted && len(d.configured) > 0:
		d.mark()
	case p.mark.found != "":
		d.saveMark(p.mark.found)
	}
}

// dropRemoved frees the addresses of the nodes that are no members any more. The operator may add a new node there.
func (p *displacement) dropRemoved(members map[coterie.NodeID]string) {
	for id, address := range p.withheld {
		if _, member := members[id]; !member {
			delete(p.withheld, id)
			delete(p.former, address)
		}
	}
}

func (d *directory) allDiffer(logged map[coterie.NodeID]string) bool {
	p := &d.displacement
	for id, address := range d.configured {
		if logged[id] == address {
			return false
		}
	}
	own := logged[d.self]
	placed := p.own != "" || (p.listen != "" && len(d.configured) > 0) // the Config says where the cluster is
	return own != "" && placed && own != p.own
}

// listensAt reports whether a listener gets the connections to an address.
func listensAt(listen, address string) bool {
	ownHost, ownPort, err := net.SplitHostPort(listen)
	host, port, _ := net.SplitHostPort(address)
	if err != nil || port != ownPort {
		return false
	}
	if host == ownHost {
		return true
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	found, _ := net.DefaultResolver.LookupIP(ctx, "ip", host) // in doubt the node is displaced
	if ownHost != "" && !net.ParseIP(ownHost).IsUnspecified() {
		own, _ := net.DefaultResolver.LookupIP(ctx, "ip", ownHost)
		return slices.ContainsFunc(own, func(ip net.IP) bool { return slices.ContainsFunc(found, ip.Equal) })
	}
	local, _ := net.InterfaceAddrs()
	return slices.ContainsFunc(local, func(a net.Addr) bool {
		network, ok := a.(*net.IPNet)
		return ok && slices.ContainsFunc(found, network.IP.Equal)
	})
}

func (d *directory) endDisplacement() {
	d.mu.Lock()
	defer d.mu.Unlock()
	p := &d.displacement
	if p.lasts {
		return
	}
	for id, logged := range p.withheld {
		if id != d.self {
			d.log.Info("a leader reaches this node, so it dials the address in its log too", "node", d.self, "peer", id)
			d.locate(id, logged, true)
		}
	}
	p.former = nil
	d.mark()
}

// answered notes that a peer has heard this node.
func (d *directory) answered() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.displacement.lasts = true
	if d.displacement.timer != nil {
		d.displacement.timer.Stop()
	}
}

// Close keeps the directory from changing the transport later.
func (d *directory) Close() error {
	d.answered()
	return nil
}
