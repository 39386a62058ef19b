package registry

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/membership"
)

// member is the last known state of one member of the group.
type member struct {
	id          coterie.NodeID
	state       membership.State
	life        uint32
	incarnation uint64
	metadata
}

// claim is a decoded record of a member.
type claim struct {
	record
	Instance
	owner   *member
	removed bool // stays set when the tombstone goes
}

// service has the claims on the ids of one service, and the table of the winning claims.
type service struct {
	table   *Table
	claims  map[string][]*claim // by id
	watches int
}

// observe takes the state of a member. It returns false if the registry is closed. All other functions of this file need
// the caller to hold mu.
func (g *Gossip) observe(event membership.Event[[]byte]) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	seen := event.Member
	m := cmp.Or(g.members[seen.ID], &member{id: seen.ID})
	if g.closed || seen.Life == m.life && seen.Incarnation < m.incarnation {
		return !g.closed
	}
	g.members[m.id] = m
	stateChanged := m.state != seen.State
	m.state, m.life, m.incarnation = seen.State, seen.Life, seen.Incarnation
	var changed []*claim
	switch {
	case event.Kind == membership.EventForget:
		changed = g.replace(m, metadata{})
		delete(g.members, m.id)
	case seen.Err == nil: // otherwise the metadata is being fetched, and the old metadata stays
		next, err := decodeMetadata(seen.Meta)
		if err != nil {
			g.registrar.Skipped(string(m.id), err)
		}
		changed = g.replace(m, next)
		for _, c := range changed {
			if err == nil && g.claims[c.token] == nil { // its owner has withdrawn it, so it cannot return
				delete(g.removals.order, c.token)
				g.withdrawn.add(c.token)
			}
		}
	}
	for _, r := range m.records {
		if c := g.claims[r.token]; c != nil && stateChanged {
			changed = append(changed, c)
		}
	}
	g.elect(changed)
	if len(g.removals.order)+len(g.tombstones) > 0 {
		select {
		case g.wake <- struct{}{}:
		default:
		}
	}
	return true
}

// replace takes the new metadata of a member, and returns the claims that came, went or changed.
func (g *Gossip) replace(m *member, next metadata) (changed []*claim) {
	stale := make(map[uint64]record, len(m.records))
	for _, r := range m.records {
		stale[r.token] = r
	}
	for _, r := range next.records {
		if stale[r.token] != r {
			changed = append(changed, g.rewrite(m, r)...)
		}
		delete(stale, r.token)
	}
	for token := range stale {
		changed = append(changed, g.withdraw(m, token)...)
	}
	for _, token := range next.tombstones {
		if g.tombstones[token]++; g.tombstones[token] == 1 && (g.withdrawn.order[token] == 0 || g.claims[token] != nil) {
			g.removals.add(token)
		}
		if c := g.claims[token]; c != nil && !c.removed {
			c.removed = true
			changed = append(changed, c)
		}
		if e := g.own[token]; e != nil {
			e.end(ErrRemoved)
		}
	}
	for _, token := range m.tombstones {
		if g.tombstones[token]--; g.tombstones[token] == 0 {
			delete(g.tombstones, token)
		}
	}
	m.metadata = next
	return changed
}

// rewrite makes a claim of a new or changed record. It returns the old claim and the new claim, if they exist.
func (g *Gossip) rewrite(m *member, r record) []*claim {
	old := g.withdraw(m, r.token)
	c := &claim{record: r, owner: m, removed: g.tombstones[r.token] > 0 || g.removals.order[r.token] > 0 || len(old) > 0 && old[0].removed}
	if err := c.UnmarshalBinary([]byte(r.instance)); err != nil || g.claims[r.token] != nil {
		g.registrar.Skipped(string(m.id), cmp.Or(err, errForeignToken))
		return old
	}
	c.Node = cmp.Or(c.Node, m.id)
	s := g.service(c.Service)
	g.claims[r.token], s.claims[c.ID] = c, append(s.claims[c.ID], c)
	return append(old, c)
}

var errForeignToken = fmt.Errorf("%w instance: its token belongs to another member", ErrInvalid)

// withdraw drops a claim of a member, and returns the claim if it existed.
func (g *Gossip) withdraw(m *member, token uint64) []*claim {
	c := g.claims[token]
	if c == nil || c.owner != m {
		return nil
	}
	delete(g.claims, token)
	s := g.services[c.Service]
	if s.claims[c.ID] = slices.DeleteFunc(s.claims[c.ID], func(other *claim) bool { return other == c }); len(s.claims[c.ID]) == 0 {
		delete(s.claims, c.ID)
	}
	return []*claim{c}
}

// elect brings the tables up to date for the ids of the changed claims.
func (g *Gossip) elect(changed []*claim) {
	updates := make(map[string]Update)
	for _, c := range changed {
		u := updates[c.Service]
		switch best := winner(g.claimsOf(c.Service, c.ID)); {
		case best != nil:
			u.Put = append(u.Put, best.Instance)
		case !c.removed && (c.owner.state == membership.Unreachable || c.owner.state == membership.Dead):
			u.Lost = append(u.Lost, c.ID)
		default:
			u.Left = append(u.Left, c.ID)
		}
		updates[c.Service] = u
	}
	for name, u := range updates {
		g.services[name].table.Apply(u)
		g.dropIfUnused(name)
	}
}

// winner returns the claim to list for one id, nil for none.
func winner(claims []*claim) (best *claim) {
	for _, c := range claims {
		if !c.removed && c.owner.state <= membership.Suspect && (best == nil || c.beats(best)) {
			best = c
		}
	}
	return best
}

func (c *claim) beats(other *claim) bool {
	return cmp.Or(cmp.Compare(other.owner.state, c.owner.state), cmp.Compare(c.rank, other.rank), cmp.Compare(c.token, other.token)) > 0
}

func (g *Gossip) claimsOf(service, id string) []*claim {
	if s := g.services[service]; s != nil {
		return s.claims[id]
	}
	return nil
}

func (g *Gossip) service(name string) *service {
	if g.services[name] == nil {
		g.services[name] = &service{table: tableOf(), claims: make(map[string][]*claim)}
	}
	return g.services[name]
}

func (g *Gossip) dropIfUnused(name string) {
	if s := g.services[name]; s.watches == 0 && len(s.claims) == 0 {
		delete(g.services, name)
	}
}
