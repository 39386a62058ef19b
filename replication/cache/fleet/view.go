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
	Epoch   uint64           // 0 under Timed, and before the first answer of the master
	Nodes   []coterie.NodeID // sorted
	Serving bool             // this node is in the list, and its term runs
}

// View returns the present node list.
func (c *Core) View(now time.Time) View {
	c.now = now
	return View{Epoch: c.epoch, Nodes: slices.Clone(c.nodes), Serving: c.serving()}
}

// Home returns the node that loads and writes a key. It is empty without a node list.
func (c *Core) Home(key string) coterie.NodeID {
	if len(c.nodes) == 0 {
		return ""
	}
	return c.ring.Locate(key)
}

// isHome reports whether this node answers for a key. Under Timed every node that is asked does so.
func (c *Core) isHome(key string) bool { return c.timed() || c.isMember() && c.Home(key) == c.self.id }

func (c *Core) isMember() bool { return c.timed() || c.members[c.self.id].process == c.self }

func (c *Core) serving() bool { return c.timed() || !deadline.Passed(c.now, c.termEnd) }

// handover is the first lease of an epoch. Until its end, an earlier home of a key may have a term, and unknown sharers.
type handover struct {
	epoch   uint64
	until   time.Time
	before  *hashring.Ring[coterie.NodeID] // nil if every key is new to this node
	settled bool                           // the earlier homes and their sharers have stopped, so loads may begin
}

// rights reports whether the handovers and holds let this home load and write a key.
func (c *Core) rights(key string) (load, write bool) {
	if _, held := c.held[key]; held {
		return false, false
	}
	load, write = true, true
	for _, h := range c.handovers {
		if h.before == nil || h.before.Locate(key) != c.self.id {
			load, write = load && h.settled, false
		}
	}
	return load, write
}

func (c *Core) endHandovers() {
	for len(c.handovers) > 0 && !c.now.Before(c.handovers[0].until) {
		c.waited = c.handovers[0].epoch
		c.handovers = slices.Delete(c.handovers, 0, 1)
	}
}

func (c *Core) report() report {
	if c.orphans == 0 {
		c.adopted = c.epoch
	}
	return report{
		process: c.self, fleet: c.fleet, adopted: c.adopted, waited: c.waited, lease: c.cfg.Lease, coherence: c.cfg.Coherence,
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
// leader. The answer for Renewed then comes from a linearizable Read.
func (c *Core) Relay() { c.announce(message{kind: kindReport, value: encodeReports(c.report())}) }

func (c *Core) announce(m message) {
	for _, id := range c.nodes {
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

// Renewed takes an answer of the master, and returns the pause until the next renewal. The term counts from asked, a time
// before the request left. The error reports a malformed answer, or wraps [ErrRefused].
func (c *Core) Renewed(now, asked time.Time, answer []byte) (pause time.Duration, err error) {
	c.now = now
	longest := c.cfg.Lease / renewalsPerTerm
	s, err := decodeState(answer)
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
		for i := range c.handovers {
			c.handovers[i].settled = true
		}
	}
	c.dropSessions()
	c.advanceAll()
	return c.renewalPause, err
}

// adopt enters a new epoch.
func (c *Core) adopt(s *state) error {
	members, stayed := map[coterie.NodeID]member{}, 0
	for _, seat := range s.seats {
		if members[seat.id] = seat.member; c.members[seat.id] == seat.member {
			stayed++
		}
	}
	// Each epoch is one arrival or departure. If the two lists do not show all of them, a node has come and gone unseen.
	// That visitor cannot have written while this node's term runs, because it waits one lease first. It can write later
	// only if the master has expelled it. In all other cases, any key may have had another home.
	sawAll := uint64(len(members)+len(c.members)-2*stayed) == s.epoch-c.epoch
	harmless := c.serving() && s.doubt <= c.epoch
	h := handover{epoch: s.epoch, until: c.now.Add(c.cfg.atLeast(s.lease))}
	if s.fleet == c.fleet && c.isMember() && members[c.self.id] == c.members[c.self.id] && (sawAll || harmless) {
		h.before = c.ring
	}
	if err := c.setMembers(members); err != nil {
		return err
	}
	c.closeFrames()
	if s.fleet != c.fleet {
		c.handovers, c.adopted, c.waited, c.heard = nil, 0, 0, 0
	}
	c.fleet, c.epoch, c.termEnd, c.renewalPause = s.fleet, s.epoch, time.Time{}, 0
	c.handovers = append(c.handovers, h)
	for key, e := range c.entries {
		if e.Item.leased || h.before == nil || !c.isHome(key) {
			c.remove(key, &c.metrics.EvictedByMove)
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
	if maps.Equal(members, c.members) {
		return nil
	}
	if err := c.setMembers(members); err != nil {
		return err
	}
	c.reroute()
	return nil
}

func (c *Core) setMembers(members map[coterie.NodeID]member) error {
	nodes := slices.Sorted(maps.Keys(members))
	if err := views.CheckNodes(nodes, maxNodes); err != nil {
		return fmt.Errorf("fleet: node list: %w", err)
	}
	ring, err := hashring.NewRing(hashring.Config[coterie.NodeID]{}, nodes...)
	if err != nil {
		return fmt.Errorf("fleet: node list: %w", err)
	}
	c.nodes, c.members, c.ring, c.caughtUp = nodes, members, ring, map[coterie.NodeID]bool{}
	return nil
}
