package swim

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/backoff"
	"github.com/coterie-go/coterie/internal/groupname"
	"github.com/coterie-go/coterie/internal/valid"
	"github.com/coterie-go/coterie/internal/wire"
	"github.com/coterie-go/coterie/membership"
)

// Synced is emitted after this member has compared its member list with another member. It now knows everything that the
// other member knows.
type Synced struct{ With coterie.NodeID }

// Goodbye is emitted after Leave, when the announcement has had enough gossip rounds to spread.
type Goodbye struct{}

// unanswered is an event: no seed has admitted this member in so many rounds.
type unanswered struct{ rounds int }

// ErrUnknownMember is returned for an id that is not in the member list, or no longer in it.
var ErrUnknownMember = errors.New("swim: unknown member")

// joining is the progress of this member's entry into the group. While it is active, Core.retryAt is the time of the next
// round of asking the seeds.
type joining struct {
	active bool           // no response has listed this member yet
	rounds int            // the rounds of asking the seeds so far; the pauses grow with it
	host   coterie.NodeID // the member whose view this member is taking over; empty if none
}

// nextPause counts a round, and returns the pause after it.
func (j *joining) nextPause(cfg *Config) time.Duration {
	j.rounds++
	return cfg.joinPause(j.rounds - 1)
}

// sourceOf classifies a part of a view. If this member is alone, the records are new to it and to nobody else. The same
// holds for the following parts from that sender.
func (j *joining) sourceOf(from coterie.NodeID, alone bool) source {
	if alone {
		j.host = from
	}
	if j.host == from {
		return byJoin
	}
	return bySync
}

// unreachable holds the members that retry may call. It has each unreachable member once. A member whose state has changed
// since stays until the next call of ids.
type unreachable struct {
	members []*member // exactly the members with the flag inUnreachable
}

// track adds a member if it is unreachable.
func (u *unreachable) track(m *member) {
	if m.state == membership.Unreachable && m.flags&inUnreachable == 0 {
		m.flags |= inUnreachable
		u.members = append(u.members, m)
	}
}

// ids drops the members that are no longer unreachable, and returns the ids of the rest.
func (u *unreachable) ids() []coterie.NodeID {
	u.members = slices.DeleteFunc(u.members, func(m *member) bool {
		if m.state == membership.Unreachable {
			return false
		}
		m.flags &^= inUnreachable
		return true
	})
	var ids []coterie.NodeID
	for _, m := range u.members {
		ids = append(ids, m.nodeID())
	}
	return ids
}

// Join adds seeds and contacts them, retrying until a response lists this member as alive. A [Synced] event reports each
// response. A member that has left rejoins.
func (c *Core) Join(now time.Time, seeds ...coterie.NodeID) error {
	for _, id := range seeds {
		if id == "" || len(id) > maxID {
			return fmt.Errorf("swim: join: seed with an id of %d bytes, must be 1 to %d", len(id), maxID)
		}
	}
	c.advance(now)
	for _, id := range seeds {
		if !slices.Contains(c.cfg.Seeds, id) {
			c.cfg.Seeds = append(slices.Clip(c.cfg.Seeds), id)
		}
	}
	if c.self.state == membership.Left {
		c.self.state, c.self.since = membership.Alive, c.now
		c.self.inc = min(c.self.inc+1, maxIncarnation)
		c.up.add(c.self)
		c.leaveAt = never
		c.spread(c.self, nil)
	} else if c.up.count > 1 {
		c.raiseIncarnation(c.self.inc) // a seed may suspect this member, and the hash of a view does not show suspicions
	}
	c.join.active, c.join.rounds = true, 0
	c.joinSeeds()
	return nil
}

// joinSeeds asks all seeds for their view, and again after a while.
func (c *Core) joinSeeds() {
	asked := false
	for _, id := range c.cfg.Seeds {
		if id != c.cfg.ID {
			c.ask(id)
			asked = true
		}
	}
	c.join.active = asked
	pause := c.join.nextPause(&c.cfg)
	c.retryAt = c.now + int64(pause)/2 + c.within(pause)/2
}

// joinPause is the time between a round of asking the seeds and the next round.
func (c Config) joinPause(round int) time.Duration {
	return backoff.Policy{First: 100 * time.Millisecond, Longest: c.RetryInterval}.Exact(round)
}

// askAgain repeats the question to the seeds of a Join, or to all seeds if the Join names none. The Core stops asking
// at the first admission by any member, but a Join waits for its own seeds.
func (c *Core) askAgain(seeds []coterie.NodeID) {
	if c.join.active || c.self.state == membership.Left {
		return
	}
	for _, id := range c.cfg.Seeds {
		if id != c.cfg.ID && (len(seeds) == 0 || slices.Contains(seeds, id)) {
			c.ask(id)
		}
	}
}

// retry tries unreachable members and seeds at a low rate. After a partition this brings the halves together.
func (c *Core) retry() {
	if c.join.active {
		if !c.isFirst() && slices.ContainsFunc(c.cfg.Seeds, c.isOther) {
			c.out.Emit(unanswered{c.join.rounds})
		}
		c.joinSeeds()
		return
	}
	c.retryAt = c.now + int64(c.cfg.RetryInterval)
	if c.self.state == membership.Left {
		return
	}
	c.refreshNames()
	targets := c.unreachable.ids()
	for _, id := range c.cfg.Seeds {
		if c.isName(id) {
			continue
		}
		if m := c.seedMember(id); id != c.cfg.ID && m != c.self && (m == nil || !m.up()) && !slices.Contains(targets, id) {
			targets = append(targets, id)
		}
	}
	c.retryOne(targets)
	// Suppose that 60 pods crashed this morning. The other side of a new partition would get only one retry in 60.
	if recent := c.unreachable.recent(c.now); 2*len(recent) < len(c.unreachable.members) {
		c.retryOne(recent)
	}
}

// recent returns the members that have been unreachable for at most twice as long as the last one. Call ids first.
func (u *unreachable) recent(now int64) (ids []coterie.NodeID) {
	shortest := int64(never)
	for _, m := range u.members {
		shortest = min(shortest, now-m.since)
	}
	for _, m := range u.members {
		if (now-m.since)/2 <= shortest {
			ids = append(ids, m.nodeID())
		}
	}
	return ids
}

func (c *Core) retryOne(targets []coterie.NodeID) {
	if len(targets) > 0 {
		id := targets[c.rand.IntN(len(targets))]
		c.sendDigest(id)
		c.out.Emit(tried{id})
	}
}

// sendDigest sends this member's record and the hash of its view.
func (c *Core) sendDigest(to coterie.NodeID) {
	c.begin()
	c.addMember(c.self)
	if m := c.table.get(string(to)); m != nil && !m.up() {
		c.addMember(m) // so that the member can refute its state
	}
	if boundTo(to) == "" {
		c.appendCall(to)
	}
	c.packet = wire.AppendUint64(append(c.packet, kindDigest), c.up.hash)
	c.send(to)
}

// syncSoon compares views with another member before it is time. It does so later in a larger group, where a view costs
// more and news takes longer.
func (c *Core) syncSoon(pause time.Duration) {
	pause = min(c.cfg.SyncInterval, pause*time.Duration(1+c.up.count/64))
	c.syncAt = min(c.syncAt, c.now+c.within(pause))
}

// compare answers a digest: with the whole view if the hashes differ.
func (c *Core) compare(from coterie.NodeID, hash uint64) {
	if hash != c.up.hash {
		c.sendView(from, true)
		return
	}
	c.begin()
	c.packet = c.appendSync(c.packet, false)
	c.send(from)
}

// stepSync takes a part of another member's view. It returns false if the packet is not such a part.
func (c *Core) stepSync(from coterie.NodeID, msgs []message) bool {
	if len(msgs) == 0 || msgs[0].kind != kindSync {
		return false
	}
	head := &msgs[0]
	how := c.join.sourceOf(from, c.up.count == 1)
	if how == byJoin { // members that joined at the same time were not in it
		c.syncSoon(c.gossipInterval())
	}
	for i := 1; i < len(msgs); i++ {
		if m := &msgs[i]; m.kind == kindRecord {
			c.learn(&m.rec, from, how)
		} else {
			c.stepOne(from, m)
		}
	}
	if c.up.hash == head.number || head.reply {
		c.join.host = ""
	}
	if head.reply && c.up.hash != head.number {
		c.sendView(from, false)
	}
	if from != c.cfg.ID && c.listedIn(msgs) {
		c.join.active = c.join.active && c.up.count == 1
		c.out.Emit(admitted{by: from, inc: c.self.inc, forSeeds: c.speaksForSeeds(from)})
		c.admitByNames(from)
	}
	c.out.Emit(Synced{With: from})
	return true
}

// listedIn reports whether a part of a view shows that its sender has this member's current incarnation. An equal hash
// shows it too, because the hash covers the incarnation and life of each member that is up.
func (c *Core) listedIn(part []message) bool {
	isSelf := func(m message) bool {
		return m.kind == kindRecord && string(m.rec.id) == c.self.id() && same(&m.rec, c.self)
	}
	return c.self.up() && (part[0].number == c.up.hash || slices.ContainsFunc(part, isSelf))
}

// Leave announces that this member is leaving gracefully. After the [Goodbye] event the host may be closed.
func (c *Core) Leave(now time.Time) {
	c.advance(now)
	if c.self.state == membership.Left {
		return
	}
	c.up.remove(c.self)
	c.self.inc = min(c.self.inc+1, maxIncarnation)
	c.self.state, c.self.since = membership.Left, c.now
	c.join.active = false
	c.spread(c.self, nil)
	c.gossipAt = c.now
	rounds := (c.transmits()+fanout-1)/fanout + 1
	c.leaveAt = c.now + int64(rounds)*int64(c.gossipInterval())
	if c.order.pick(c.rand, nil) == nil {
		c.leaveAt = c.now
	}
}

// Update replaces this member's metadata. It returns an error if meta is longer than [MaxMeta].
func (c *Core) Update(now time.Time, meta []byte) error {
	if len(meta) > MaxMeta {
		return fmt.Errorf("swim: metadata of %d bytes is over MaxMeta, %d", len(meta), MaxMeta)
	}
	c.advance(now)
	m := c.self
	r := record{
		id: []byte(m.id()), addr: []byte(m.address()), inc: m.inc, life: m.life,
		metaSize: uint32(len(meta)), meta: meta, inline: true,
	}
	counted := m.up()
	if counted {
		c.up.remove(m)
	}
	r.inc = min(r.inc+1, maxIncarnation)
	m.fill(&r)
	if counted {
		c.up.add(m)
	}
	c.emit(membership.EventUpdate, m)
	c.spread(m, nil)
	return nil
}

// Remove declares an unreachable member dead for the whole group, so that it is not retried. If the member was only
// partitioned, it rejoins by itself when it learns of its removal. Errors: [ErrUnknownMember], and an error for a member
// that is alive or suspect.
func (c *Core) Remove(now time.Time, id coterie.NodeID) error {
	c.advance(now)
	m := c.table.get(string(id))
	switch {
	case m == nil:
		return fmt.Errorf("%w: %q", ErrUnknownMember, id)
	case m.up() || m == c.self:
		return fmt.Errorf("swim: cannot remove %s: its state is %v", id, m.state)
	case m.state == membership.Unreachable:
		c.declare(m, membership.Dead, "")
	}
	return nil
}

// SetKeys replaces the keys: the first encrypts, all decrypt. To rotate, give every member (old, new), then every
// member (new, old), then (new). It returns an error, and changes nothing, if a key is not a valid AES key.
// A member that removes all its keys needs Config.Group, like a member that starts without keys.
func (c *Core) SetKeys(keys ...[]byte) error {
	ring, err := newKeyring(keys)
	if err != nil {
		return fmt.Errorf("swim: SetKeys: %w", err)
	}
	if len(keys) == 0 {
		v := valid.New("swim: SetKeys without keys: Config.")
		groupname.Require(v, c.cfg.Group, c.cfg.UnsafeAcceptUnnamed)
		if err := v.Err(); err != nil {
			return err
		}
	}
	c.sealer.keys = ring
	return nil
}
