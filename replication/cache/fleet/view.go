package fleet

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/hashring"
	"github.com/coterie-go/coterie/internal/deadline"
	"github.com/coterie-go/coterie/replication/internal/views"
)

// View is the node list as one node knows it.
type View struct {
	Epoch   uint64           // 0 under Timed, and before the first response of the master
	Nodes   []coterie.NodeID // sorted
	Serving bool             // this node is in the list, and its term runs
}

// nodeList is the list of one epoch. nodes, members and ring name the same nodes. The zero value is empty.
type nodeList struct {
	nodes    []coterie.NodeID // sorted
	members  map[coterie.NodeID]member
	ring     *hashring.Ring[coterie.NodeID]
	caughtUp map[coterie.NodeID]bool // members that have announced this epoch
}

// set replaces the list. After an error the old list stays.
func (l *nodeList) set(members map[coterie.NodeID]member) error {
	nodes := slices.Sorted(maps.Keys(members))
	if err := views.CheckNodes(nodes, maxNodes); err != nil {
		return fmt.Errorf("fleet: node list: %w", err)
	}
	ring, err := hashring.NewRing(hashring.Config[coterie.NodeID]{}, nodes...)
	if err != nil {
		return fmt.Errorf("fleet: node list: %w", err)
	}
	*l = nodeList{nodes: nodes, members: members, ring: ring, caughtUp: map[coterie.NodeID]bool{}}
	return nil
}

// has reports whether this very process is a member, and not another start of its node.
func (l *nodeList) has(p process) bool { return l.members[p.id].process == p }

func (l *nodeList) home(key string) coterie.NodeID {
	if len(l.nodes) == 0 {
		return ""
	}
	return l.ring.Locate(key)
}

// catchUp notes that a node has announced this epoch. It reports whether the node is a member that had not done so yet.
func (l *nodeList) catchUp(id coterie.NodeID) bool {
	if _, known := l.members[id]; !known || l.caughtUp[id] {
		return false
	}
	l.caughtUp[id] = true
	return true
}

// View returns the current node list.
func (c *Core) View(now time.Time) View {
	c.now = now
	return View{Epoch: c.epoch, Nodes: slices.Clone(c.list.nodes), Serving: c.serving()}
}

// Home returns the node that loads and writes a key. It is empty without a node list.
func (c *Core) Home(key string) coterie.NodeID { return c.list.home(key) }

// isHome reports whether this node answers for a key. Under Timed every node that is asked does so.
func (c *Core) isHome(key string) bool { return c.timed() || c.isMember() && c.Home(key) == c.self.id }

func (c *Core) isMember() bool { return c.timed() || c.list.has(c.self) }

func (c *Core) serving() bool { return c.timed() || !deadline.Passed(c.now, c.termEnd) }

func (c *Core) report() report {
	return report{
		process: c.self, fleet: c.fleet, adopted: c.rights.adopt(c.epoch), waited: c.rights.waited,
		lease: c.cfg.Lease, coherence: c.cfg.Coherence,
	}
}

// relayedReport is the newest renewal of a node that cannot propose.
type relayedReport struct {
	report
	at time.Time
}

// Renewal returns the command that renews this node's term at the [Master]. It includes the renewals of [Core.Relay].
func (c *Core) Renewal(now time.Time) []byte {
	reports := []report{c.report()}
	maps.DeleteFunc(c.relayed, func(_ coterie.NodeID, r relayedReport) bool { return now.Sub(r.at) > c.cfg.Lease/3 })
	for _, id := range slices.Sorted(maps.Keys(c.relayed)) {
		reports = append(reports, c.relayed[id].report)
	}
	return encodeReports(reports...)
}

// Relay asks the other nodes to propose this node's renewal. Call it when this node's replica of the master is not the
// leader. The response for Renewed then comes from a linearizable Read.
func (c *Core) Relay() { c.announce(message{kind: kindReport, value: encodeReports(c.report())}) }

func (c *Core) announce(m message) {
	for _, id := range c.list.nodes {
		if id != c.self.id {
			c.send(id, m)
		}
	}
}

func (c *Core) onReport(from coterie.NodeID, m *message) {
	reports, _ := decodeReports(m.value) // decodeFrame has checked them
	old, known := c.relayed[from]
	if len(reports) != 1 || reports[0].id != from || from == c.self.id || !known && len(c.relayed) >= maxNodes-1 {
		return
	}
	c.relayed[from] = relayedReport{reports[0], c.now}
	if old.report != reports[0] {
		c.out.Emit(RenewalDue{})
	}
}

// Renewed takes a response of the master, and returns the pause until the next renewal. The term counts from asked, a time
// before the request left. The error reports a malformed response, or wraps [ErrRefused].
func (c *Core) Renewed(now, asked time.Time, response []byte) (pause time.Duration, err error) {
	c.now = now
	longest := c.cfg.Lease / renewalsPerTerm
	s, err := decodeState(response)
	if err != nil || s.fleet == 0 || s.fleet == c.fleet && s.epoch < c.epoch {
		return longest, err
	}
	if s.fleet != c.fleet || s.epoch > c.epoch {
		if err := c.adopt(&s); err != nil {
			return longest, err
		}
	}
	if c.isMember() {
		c.termEnd = asked.Add(c.cfg.atMost(c.cfg.Lease))
	} else if len(s.seats) > 0 {
		err = s.admits(c.cfg.Lease, c.cfg.Coherence)
	}
	c.renewalPause = min(max(2*c.renewalPause, longest/64), longest)
	if c.isMember() && s.settled() {
		c.renewalPause = longest
		c.rights.settle()
	}
	c.dropSessions()
	c.advanceAll()
	return c.renewalPause, err
}

// adopt enters a new epoch.
func (c *Core) adopt(s *state) error {
	members, stayed := map[coterie.NodeID]member{}, 0
	for _, seat := range s.seats {
		if members[seat.id] = seat.member; c.list.members[seat.id] == seat.member {
			stayed++
		}
	}
	// Each epoch is one arrival or departure. If the two lists do not show all of them, a node has come and gone unseen.
	// That visitor cannot have written while this node's term runs, because it waits one lease first. It can write later
	// only if the master has expelled it. In all other cases, any key may have had another home.
	sawAll := uint64(len(members)+len(c.list.members)-2*stayed) == s.epoch-c.epoch
	harmless := c.serving() && s.doubt <= c.epoch
	h := handover{epoch: s.epoch, until: c.now.Add(c.cfg.atLeast(s.lease))}
	if s.fleet == c.fleet && c.isMember() && members[c.self.id] == c.list.members[c.self.id] && (sawAll || harmless) {
		h.before = c.list.ring
	}
	if err := c.list.set(members); err != nil {
		return err
	}
	c.frames.flush(&c.out)
	c.rights.begin(h, s.fleet != c.fleet)
	if s.fleet != c.fleet {
		c.heard = 0
	}
	c.fleet, c.epoch, c.termEnd, c.renewalPause = s.fleet, s.epoch, time.Time{}, 0
	for key, e := range c.store.entries {
		if e.Item.leased || h.before == nil || !c.isHome(key) {
			c.store.remove(key, &c.metrics.EvictedByMove)
		}
	}
	for _, key := range slices.Sorted(maps.Keys(c.lines)) {
		if h.before == nil || !c.isHome(key) {
			c.abandon(c.lines[key])
		}
	}
	c.announce(message{kind: kindEpoch})
	c.reroute()
	return nil
}

// SetNodes sets the node list under Timed. The list always includes this node. After an error the old list stays.
func (c *Core) SetNodes(now time.Time, nodes []coterie.NodeID) error {
	if !c.timed() {
		return fmt.Errorf("fleet: under %v the master sets the node list", c.cfg.Coherence)
	}
	c.now = now
	c.dropSessions()
	members := map[coterie.NodeID]member{c.self.id: {since: 1}}
	for _, id := range nodes {
		members[id] = member{since: 1}
	}
	if maps.Equal(members, c.list.members) {
		return nil
	}
	if err := c.list.set(members); err != nil {
		return err
	}
	c.reroute()
	return nil
}
