package swim

import (
	"cmp"
	"net/netip"
	"slices"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/wire"
	"github.com/coterie-go/coterie/membership"
	"github.com/coterie-go/coterie/transport"
)

// Bounds on the cost of a DNS name with many records.
const (
	fewCalls     = 4  // addresses that the first lookup calls, and addresses that any lookup calls again
	manyCalls    = 64 // new addresses that a lookup calls at most
	groupLookups = 8  // expected lookups of a name in each RetryInterval, by all members of a large group together
	aloneRounds  = 3  // rounds of joining before a member believes that it is the first
)

// dnsName is a seed whose host name may stand for many members. The Node resolves it when the Core emits lookupDue.
type dnsName struct {
	seed      coterie.NodeID // as transport.At made it
	endpoints []*endpoint    // from the last successful lookup
	err       error          // the error of the last lookup
}

// endpoint is one address of a dnsName.
type endpoint struct {
	address  string
	number   uint64 // the number of all pings to the address
	calledAt int64  // the time of the last ping; 0 before the first
	id       string // the member that responded last; it may advertise another address
}

// lookupDue asks the Node to resolve a seed, and to call Core.resolved.
type lookupDue struct{ seed coterie.NodeID }

// isName reports whether a seed is a host name that the Node resolves.
func (c *Core) isName(seed coterie.NodeID) bool {
	address, ok := transport.AddressOf(seed)
	if !ok || !c.cfg.resolves {
		return false
	}
	_, err := netip.ParseAddrPort(address)
	return err != nil
}

// name returns the state of a seed for which isName holds.
func (c *Core) name(seed coterie.NodeID) *dnsName {
	if i := slices.IndexFunc(c.names, func(n *dnsName) bool { return n.seed == seed }); i >= 0 {
		return c.names[i]
	}
	n := &dnsName{seed: seed}
	c.names = append(c.names, n)
	return n
}

// ask asks a seed for its view.
func (c *Core) ask(seed coterie.NodeID) {
	if c.isName(seed) {
		c.out.Emit(lookupDue{seed})
	} else {
		c.sendDigest(seed)
	}
}

// refreshNames resolves the names again although this member has joined. Suppose that a and b have found each other,
// and so have c and d. Only the name leads from one pair to the other.
func (c *Core) refreshNames() {
	for _, n := range c.names {
		if c.rand.IntN(c.up.count) < groupLookups {
			c.ask(n.seed)
		}
	}
}

// resolved takes the result of a lookup, and calls some of the addresses. The previous addresses stay in use during an
// outage of DNS.
func (c *Core) resolved(now time.Time, seed coterie.NodeID, addresses []string, notFound bool, err error) {
	c.advance(now)
	n := c.name(seed)
	n.err = err
	if err == nil {
		c.setEndpoints(n, addresses)
	} else if len(n.endpoints) == 0 || notFound {
		address, _ := transport.AddressOf(seed)
		c.setEndpoints(n, []string{address}) // the transport may know names that DNS does not
	}
	if c.self.state == membership.Left {
		return
	}
	members, strangers := c.matchEndpoints(n)
	c.callSome(strangers)
	if len(members) > 0 {
		c.sendDigest(members[c.rand.IntN(len(members))].nodeID()) // a Join may wait for the response
	}
	if c.isFirst() {
		c.out.Emit(admitted{by: seed, inc: c.self.inc, forSeeds: true})
	}
}

// setEndpoints replaces the addresses of a name. An address that stays keeps its state.
func (c *Core) setEndpoints(n *dnsName, addresses []string) {
	previous := make(map[string]*endpoint, len(n.endpoints))
	for _, e := range n.endpoints {
		previous[e.address] = e
	}
	n.endpoints = nil
	for _, address := range addresses {
		e := previous[address]
		if e == nil {
			c.lastProbe++
			e = &endpoint{address: address, number: c.lastProbe}
		}
		n.endpoints = append(n.endpoints, e)
	}
}

// matchEndpoints returns the other live members that advertise an address of a name, and the addresses that no live member advertises.
func (c *Core) matchEndpoints(n *dnsName) (members []*member, strangers []*endpoint) {
	byAddress := make(map[string]*member, c.up.count)
	for _, m := range c.order.members {
		if m.up() {
			byAddress[m.address()] = m
		}
	}
	for _, e := range n.endpoints {
		switch m := byAddress[e.address]; {
		case e.address == c.self.address():
		case m != nil:
			members = append(members, m)
		default:
			strangers = append(strangers, e)
		}
	}
	return members, strangers
}

// callSome calls new addresses, and the addresses that have waited longest. It begins with few, because one response
// usually names the members at all other addresses. Each fruitless call permits one more new address in the next round.
func (c *Core) callSome(strangers []*endpoint) {
	c.rand.Shuffle(len(strangers), func(i, j int) { strangers[i], strangers[j] = strangers[j], strangers[i] })
	slices.SortStableFunc(strangers, func(a, b *endpoint) int { return cmp.Compare(a.calledAt, b.calledAt) })
	var fresh, called []*endpoint
	for _, e := range strangers {
		if e.calledAt == 0 {
			fresh = append(fresh, e)
		} else {
			called = append(called, e)
		}
	}
	fresh = fresh[:min(len(fresh), fewCalls+len(called), manyCalls)]
	called = called[:min(len(called), fewCalls)]
	for _, e := range slices.Concat(fresh, called) {
		e.calledAt = c.now
		c.begin()
		c.addMember(c.self)
		c.packet = appendProbe(c.packet, kindPing, e.number)
		c.packet = wire.AppendUint64(append(c.packet, kindDigest), c.up.hash)
		c.sendWhole(transport.At(e.address)) // without news, whose few transmissions must not go to dead addresses
	}
}

// identifyEndpoint records the sender of an ack, if the ack responds to a ping of callSome.
func (c *Core) identifyEndpoint(from coterie.NodeID, number uint64) {
	for _, n := range c.names {
		for _, e := range n.endpoints {
			if e.number == number {
				e.id = string(from)
			}
		}
	}
}

// admitByNames reports a member's admission of this member for each name that leads to that member.
func (c *Core) admitByNames(by coterie.NodeID) {
	m := c.table.get(string(by))
	leads := func(e *endpoint) bool { return e.id == string(by) || m != nil && e.address == m.address() }
	for _, n := range c.names {
		if slices.ContainsFunc(n.endpoints, leads) {
			c.out.Emit(admitted{by: n.seed, inc: c.self.inc, forSeeds: true})
		}
	}
}

// isOther reports whether a seed is neither the ID nor the address of this member.
func (c *Core) isOther(seed coterie.NodeID) bool {
	return seed != c.cfg.ID && seed != transport.At(c.self.address())
}

// isFirst reports whether all seeds are names that list only this member.
func (c *Core) isFirst() bool {
	if len(c.names) < len(c.cfg.Seeds) || c.join.active && c.join.rounds < aloneRounds {
		return false
	}
	for _, n := range c.names {
		if n.err != nil || len(n.endpoints) != 1 || n.endpoints[0].address != c.self.address() {
			return false
		}
	}
	return true
}

// unexplored returns the names among the seeds that have an address without a known live member. No seeds means all seeds.
func (c *Core) unexplored(seeds []coterie.NodeID) (names []coterie.NodeID) {
	if len(seeds) == 0 {
		seeds = c.cfg.Seeds
	}
	unknown := func(e *endpoint) bool {
		m := c.table.get(e.id)
		return m == nil || !m.up()
	}
	for _, seed := range seeds {
		if !c.isName(seed) {
			continue
		}
		n := c.name(seed)
		if _, strangers := c.matchEndpoints(n); len(n.endpoints) == 0 || slices.ContainsFunc(strangers, unknown) {
			names = append(names, seed)
		}
	}
	return names
}
