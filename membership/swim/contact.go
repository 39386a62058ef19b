package swim

import (
	"slices"
	"strings"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/wire"
	"github.com/coterie-go/coterie/membership"
	"github.com/coterie-go/coterie/transport"
)

// contact is a seed of which only the address is known.
type contact struct {
	seed   coterie.NodeID // the seed's name, as transport.At made it
	number uint64         // the number of the last ping to the seed
	id     string         // the id of the member that answered; empty before the response
}

// contacts maps the seeds that are known by their addresses to members. It has each seed at most once.
type contacts []contact

// pinged records the number of the last ping to a seed.
func (cs *contacts) pinged(seed coterie.NodeID, number uint64) {
	if i := cs.index(seed); i >= 0 {
		(*cs)[i].number = number
		return
	}
	*cs = append(*cs, contact{seed: seed, number: number})
}

// identify takes an ack. If the ack answers the last ping to a seed, it records the sender and returns that seed.
func (cs *contacts) identify(from coterie.NodeID, number uint64) (seed coterie.NodeID, ok bool) {
	for i := range *cs {
		if k := &(*cs)[i]; k.number == number {
			k.id = string(from)
			return k.seed, true
		}
	}
	return "", false
}

// memberID returns the id of the member behind a seed. It is empty for a contact that has not answered.
func (cs *contacts) memberID(seed coterie.NodeID) string {
	if i := cs.index(seed); i >= 0 {
		return (*cs)[i].id
	}
	return string(seed)
}

func (cs *contacts) index(seed coterie.NodeID) int {
	return slices.IndexFunc(*cs, func(k contact) bool { return k.seed == seed })
}

// Events for the Node, which knows the transport.
type (
	// moved asks the transport to use the address that a member now advertises.
	moved struct {
		id      coterie.NodeID
		address string
	}
	// tried reports an attempt to reach a member that is not up. The next attempt may go to its other address.
	tried struct{ id coterie.NodeID }
	// identified reports which member is at the address of a seed.
	identified struct{ seed, id coterie.NodeID }
	// admitted reports that another member has taken an incarnation of this member, and with it the address.
	admitted struct {
		by       coterie.NodeID
		inc      uint32
		forSeeds bool // see speaksForSeeds
	}
)

// restarted acts on a member that was started again at another address. The member does not know yet that others
// remember its earlier process, and must override their records. This member therefore sends the record to the new address.
// While the old address still answers, the new address may be out of date, so the old address is probed first.
func (c *Core) restarted(m *member, address string) {
	switch {
	case address == "" || address == m.address():
		// The responses to the member's own messages inform it.
	case m.state == membership.Alive:
		c.order.prioritize(m)
	default:
		c.out.Emit(moved{id: m.nodeID(), address: address})
		c.accuse(m)
	}
}

// appendCall appends a ping, whose response shows which member is at the address of a seed.
func (c *Core) appendCall(seed coterie.NodeID) {
	c.lastProbe++
	c.contacts.pinged(seed, c.lastProbe)
	c.packet = appendProbe(c.packet, kindPing, c.lastProbe)
}

// seedMember returns the member that belongs to a seed, nil if it is unknown.
func (c *Core) seedMember(seed coterie.NodeID) *member {
	return c.table.get(c.contacts.memberID(seed))
}

// speaksForSeeds reports whether a member's response ends a Join that names no seeds. The member must be a seed, unless
// no seed is up: a group outlives its seeds.
func (c *Core) speaksForSeeds(id coterie.NodeID) bool {
	none := true
	for _, seed := range c.cfg.Seeds {
		if m := c.seedMember(seed); m != nil && m != c.self && m.up() {
			if m.nodeID() == id {
				return true
			}
			none = false
		}
	}
	return none
}

// rejected adapts to a transport that has rejected a packet for its size.
func (c *Core) rejected(size int) {
	if size > c.cfg.MaxPacket {
		c.datagrams = true
		return
	}
	c.cfg.MaxPacket = max(leastPacket, size*9/10)
}

const (
	// viewPart is how many bytes of a view go into one packet: more than a datagram takes, where there are streams.
	viewPart = 32 << 10
	// partsAlone is how many datagrams of a view are sent at once where there is no stream.
	partsAlone = 64
)

// sendView sends the records of all members, in parts each of which can be understood alone. Without a stream, a large
// view is sent from a random member on, as far as partsAlone go; later comparisons bring the rest.
func (c *Core) sendView(to coterie.NodeID, reply bool) {
	c.metrics.Syncs++
	all := make([]*member, 0, c.table.count)
	for m := range c.table.all {
		all = append(all, m)
	}
	slices.SortFunc(all, func(a, b *member) int { return strings.Compare(a.id(), b.id()) })
	most, parts := viewPart, len(all)
	if c.datagrams {
		most, parts = c.room(), partsAlone
		first := c.rand.IntN(len(all))
		all = append(all[first:], all[:first]...)
		if i := slices.Index(all, c.table.get(string(to))); i > 0 {
			all[0], all[i] = all[i], all[0] // a member that joins waits for its own record
		}
	}
	c.begin()
	c.packet = c.appendSync(c.packet, false)
	head := len(c.packet)
	for _, m := range all {
		before := len(c.packet)
		c.addToView(m)
		if len(c.packet) <= most || before == head {
			continue
		}
		c.packet = c.packet[:before]
		if parts--; parts == 0 {
			break
		}
		c.sendWhole(to)
		c.packet = c.packet[:head]
		c.addToView(m)
	}
	if reply { // the last part asks for the reply, because only then the receiver knows which records it can add
		c.packet[head-9] = 1
	}
	c.sendWhole(to)
	if cap(c.packet) > viewPart/4 {
		c.packet = nil // releases the buffer, which is rarely that large
	}
}

// addToView appends the record of a member, with its age if the member is unreachable. Suppose that no process lives for
// ForgetAfter. Without the age, each new member would start that time again, and pass the record to its successors forever.
func (c *Core) addToView(m *member) {
	c.addMember(m)
	if m.state == membership.Unreachable {
		c.packet = appendAge(c.packet, time.Duration(c.now-m.since))
	}
}

func (c *Core) appendSync(b []byte, reply bool) []byte {
	return wire.AppendUint64(wire.AppendBool(append(b, kindSync), reply), c.up.hash)
}

// boundTo is the receiver that a sealed packet names: none if only its address is known.
func boundTo(to coterie.NodeID) coterie.NodeID {
	if _, ok := transport.AddressOf(to); ok {
		return ""
	}
	return to
}
