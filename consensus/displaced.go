package consensus

import (
	"context"
	"maps"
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
	own, listen string                    // the addresses of this node in its Config
	configured  map[coterie.NodeID]string // with this node
	file        markFile
	found       placeMark // the mark of the last run

	start    time.Time                 // the time of the events that the replay causes
	logged   map[coterie.NodeID]string // the newest addresses in the log
	running  bool                      // the driver has started, and is not closed
	resumed  bool                      // former comes from the mark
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
	p.logged, p.withheld = map[coterie.NodeID]string{}, map[coterie.NodeID]string{}
	maps.Copy(p.logged, logged)
	switch marked := p.found.describes(logged); {
	case marked && len(p.found.Former) > 0 && maps.Equal(p.configured, p.found.Configured):
		// The copies may have committed some of their own addresses since. The others still lead to the originals.
		p.former, p.resumed = maps.Clone(p.found.Former), true
	case marked && p.found.permits(d.self, p.configured), !d.allDiffer(logged), listensAt(p.listen, logged[d.self]):
		return
	default:
		p.former = map[string]bool{}
	}
	d.log.Warn("the log has other addresses than the Config; this node may be a copy, so it dials only the members in its Config",
		"node", d.self, "logged", logged)
	if p.found.Configured == nil && !listensAt(p.listen, p.own) {
		p.timer = time.AfterFunc(answerTime, d.endDisplacement)
	}
}

// checkPlace takes the members of an event. The caller holds d.mu.
func (d *directory) checkPlace(now time.Time, members map[coterie.NodeID]string) {
	p := &d.displacement
	if !now.Equal(p.start) {
		maps.Copy(p.logged, members)
	}
	switch {
	case p.former == nil, p.resumed && now.Equal(p.start):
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

// mark saves the knowledge for the next start. The caller holds d.mu.
func (d *directory) mark() {
	p := &d.displacement
	// The Snapshots of the caller get a further file only if the listener does not tell a copy from its original.
	needed := p.file.dir != "" || p.listen == "" || p.found.Configured != nil || p.former != nil || d.allDiffer(p.logged)
	m := placeMark{Configured: p.configured, Logged: p.logged}
	if p.former != nil && !p.lasts { // the node does not know yet what it is
		m = p.found
	} else if len(p.withheld) > 0 {
		m.Former = p.former
	}
	if !p.running || !needed || len(d.configured) == 0 || m.Configured == nil {
		return
	}
	if err := p.file.save(m); err != nil {
		d.log.Warn("the folder cannot note the addresses of the Config; keep these addresses up to date", "node", d.self, "err", err)
	}
}

// markStart follows the start of the driver, because a refused folder must stay unchanged.
func (d *directory) markStart() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.displacement.running = true
	d.mark()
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
			d.log.Info("no peer answers at its configured address, so this node dials the address in its log too", "node", d.self, "peer", id)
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
	p := &d.displacement
	if p.timer != nil {
		p.timer.Stop()
	}
	if !p.lasts {
		p.lasts = true
		d.mark()
	}
}

// Close keeps the directory from changing the transport later.
func (d *directory) Close() error {
	d.mu.Lock()
	d.displacement.running = false
	d.mu.Unlock()
	d.answered()
	return nil
}
