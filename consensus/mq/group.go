package mq

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/coterie-go/coterie"
)

type group struct {
	entity
	Group
	log         *eventLog
	members     []member     // in the order of joining
	assignments []assignment // by partition
}

type member struct {
	name    string
	expires uint64
}

type assignment struct {
	owner       string // empty while the group has no member
	token, next uint64
	first       uint64 // while next is 0: the first record that came after the group; 0 under firstRules
}

func declareGroup(existing resource, fresh entity, d Group) *group {
	g, ok := existing.(*group)
	if !ok {
		l := fresh.state.resources[d.Log].(*eventLog)
		g = &group{entity: fresh, log: l, assignments: make([]assignment, l.Partitions)}
		set(&l.groups, g, struct{}{})
		fresh.state.touch(l)
	}
	d.Lease = cmp.Or(d.Lease, 10*time.Second)
	g.Group = d
	return g
}

func (g *group) declaration() Declaration  { return g.Group }
func (g *group) links() ([]string, string) { return nil, g.Log }

// begin notes the end of the log. The group must not miss a later record.
func (g *group) begin() {
	for i := range g.assignments {
		g.assignments[i].first = g.log.partitions[i].last + 1
	}
}

// position returns the next position of a partition. A group without a position gets one when retention removes a record that
// came after the group. So its next Read fails.
func (g *group) position(partition int) uint64 {
	if a := g.assignments[partition]; a.next != 0 || a.first > g.log.partitions[partition].truncated {
		return a.next
	}
	return g.assignments[partition].first
}

// move stores the position of a claim. The position 0 accepts all losses so far.
func (g *group) move(claim Claim) {
	a := &g.assignments[claim.Partition]
	if claim.Next == 0 && g.position(claim.Partition) != 0 && g.state.upgraded() {
		a.first = g.log.partitions[claim.Partition].last + 1
	}
	if a.next = claim.Next; g.log.tombstones > 0 {
		g.state.touch(g.log)
	}
}

func (g *group) indexOf(name string) int {
	return slices.IndexFunc(g.members, func(m member) bool { return m.name == name })
}

func (s *state) checkHeartbeat(h Heartbeat) error {
	g, err := lookup[*group](s, h.Group)
	if err == nil && len(g.members) >= maxMembers && !h.Leave && g.indexOf(h.Member) < 0 {
		return fmt.Errorf("mq: %w: group %q has %d members, which is the limit", coterie.ErrOverloaded, g.Name, maxMembers)
	}
	return err
}

func (s *state) checkClaim(claim Claim) error {
	g, err := lookup[*group](s, claim.Group)
	if err != nil {
		return err
	}
	c := checker{owner: "Claim"}
	if within(&c, "Partition", claim.Partition, 0, len(g.assignments)-1); c.err != nil {
		return c.err
	}
	if a := g.assignments[claim.Partition]; a.owner == "" || a.token != claim.Token {
		return fmt.Errorf("%w: partition %d of group %q has changed its owner", ErrStale, claim.Partition, g.Name)
	}
	within(&c, "Next", claim.Next, 0, g.log.partitions[claim.Partition].last+1)
	return c.err
}

func (g *group) heartbeat(h Heartbeat) (claims []Claim) {
	g.state.touch(g)
	switch i := g.indexOf(h.Member); {
	case i >= 0 && h.Leave:
		g.members = slices.Delete(g.members, i, i+1)
		g.rebalance()
	case i >= 0:
		g.members[i].expires = g.state.after(g.Lease)
	case !h.Leave:
		g.members = append(g.members, member{h.Member, g.state.after(g.Lease)})
		g.rebalance()
	}
	for i, a := range g.assignments {
		if a.owner == h.Member {
			claims = append(claims, Claim{Group: g.Name, Partition: i, Token: a.token, Next: g.position(i)})
		}
	}
	return claims
}

// rebalance gives the members equal shares. The members with the most partitions keep the remainder, so the fewest
// partitions move.
func (g *group) rebalance() {
	held := map[string]int{}
	for _, a := range g.assignments {
		held[a.owner]++
	}
	members := slices.Clone(g.members)
	slices.SortStableFunc(members, func(a, b member) int { return held[b.name] - held[a.name] })
	missing := map[string]int{}
	for i := 0; len(members) > 0 && i < len(g.assignments); i++ {
		missing[members[i%len(members)].name]++
	}
	var free []*assignment
	for i := range g.assignments {
		if a := &g.assignments[i]; missing[a.owner] > 0 {
			missing[a.owner]--
		} else {
			a.owner = ""
			free = append(free, a)
		}
	}
	for _, m := range members {
		for ; missing[m.name] > 0; missing[m.name]-- {
			free[0].owner, free[0].token = m.name, g.state.stamp()
			free = free[1:]
		}
	}
}

func (g *group) deadline() (at uint64) {
	for _, m := range g.members {
		at = earliest(at, m.expires)
	}
	return at
}

func (g *group) expire() {
	g.state.budget -= len(g.assignments)
	g.members = slices.DeleteFunc(g.members, func(m member) bool { return g.state.passed(m.expires) })
	g.rebalance()
}

func (g *group) inspect() (info Info, oldest uint64) {
	info.Declaration = g.Group
	for i, a := range g.assignments {
		p := &g.log.partitions[i]
		info.Partitions = append(info.Partitions, PartitionInfo{Oldest: p.oldest(), End: p.last + 1, Owner: a.owner, Next: g.position(i)})
		info.Depth += p.records.countFrom(rank{major: a.next})
		oldest = earliest(oldest, p.records.next(rank{major: a.next}).minor)
	}
	return info, oldest
}
