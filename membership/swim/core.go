package swim

import (
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/groupname"
	"github.com/coterie-go/coterie/membership"
)

// Core is one member's part of the protocol: pure, deterministic, without a goroutine or a clock. Invariants, held
// between calls:
//   - a member's (Incarnation, Life, State) never decreases, so that late messages change nothing
//   - only a member itself raises its incarnation
//   - this member is in its own table, alive, or left if it has left
//   - every suspect has a suspicion with a deadline, and no other member has one
//
// A Core is not safe for concurrent use; Node serializes access to one.
type Core struct {
	cfg     Config
	rand    *rand.Rand
	epoch   time.Time // the time of the first Tick or Step; all other times are nanoseconds since then
	now     int64
	started bool

	table index
	self  *member
	up    upSet

	// Failure detection (SWIM, section 3.1).
	health     int    // the local health multiplier less one, 0 is healthy (Lifeguard, section IV-A)
	lastProbe  uint64 // the number of the last ping, whatever its purpose
	probe      probe
	order      probeOrder
	relays     relays
	suspicions suspicions

	// Dissemination (SWIM, section 3.2).
	news    news
	fetches fetches

	// Joining, and healing after a partition.
	join        joining
	contacts    contacts
	names       []*dnsName
	unreachable unreachable

	probeAt, gossipAt, syncAt, retryAt, forgetAt, leaveAt int64

	sealer    sealer
	datagrams bool // the transport carries nothing larger than MaxPacket
	out       coterie.Outbox
	msgs      []message // the decoded messages of the received packet
	packet    []byte    // the packet under construction
	metrics   Metrics
}

const never = math.MaxInt64

// NewCore returns a Core. The error names each invalid Config field.
func NewCore(cfg Config) (*Core, error) {
	cfg = cfg.withDefaults()
	if err := cfg.validate(); err != nil {
		return nil, err
	}
	keys, _ := newKeyring(cfg.Keys)
	c := &Core{
		cfg:    cfg,
		rand:   rand.New(rand.NewPCG(cfg.Seed, 0x5157494d)),
		join:   joining{active: len(cfg.Seeds) > 0},
		sealer: sealer{self: cfg.ID, group: groupname.NewFilter(cfg.Group, cfg.UnsafeAcceptUnnamed), keys: keys, nonces: nonces{seed: cfg.Seed}},
	}
	for _, at := range c.timers() {
		*at = never
	}
	life := uint32(mix(cfg.Seed)>>33) | 1 // identifies this start (Member.Life); never 0; the nonces reveal these bits anyway
	r := record{
		id: []byte(cfg.ID), addr: []byte(cfg.Address), life: life,
		metaSize: uint32(len(cfg.Meta)), meta: cfg.Meta, inline: true,
	}
	c.self = c.insert(&r)
	c.up.add(c.self)
	c.lastProbe = c.rand.Uint64() >> 40
	return c, nil
}

func (c *Core) timers() [9]*int64 {
	return [...]*int64{
		&c.probeAt, &c.gossipAt, &c.syncAt, &c.retryAt, &c.forgetAt, &c.leaveAt,
		&c.suspicions.dueAt, &c.relays.dueAt, &c.fetches.dueAt,
	}
}

// Replay rejects every record, because a Core saves none.
func (c *Core) Replay([]byte) error {
	return errors.New("swim: unexpected journal record: a member keeps no persistent state")
}

// advance sets the time.
func (c *Core) advance(now time.Time) {
	if !c.started {
		c.started = true
		c.epoch = now.Add(-1) // so that no time is 0
		c.now, c.self.since = 1, 1
		// Members that start together do not act together.
		c.probeAt = c.now + c.within(c.cfg.ProbeInterval)
		c.syncAt = c.now + c.within(c.cfg.SyncInterval)
		c.retryAt = c.now + c.within(c.cfg.RetryInterval)
		c.forgetAt = c.now + int64(c.cfg.ForgetAfter/8)
		if c.join.active {
			c.joinSeeds()
		}
		return
	}
	c.now = max(c.now, int64(now.Sub(c.epoch)))
}

// within returns a random duration of at most d.
func (c *Core) within(d time.Duration) int64 { return c.rand.Int64N(int64(d)) + 1 }

// Tick does the work that is due.
func (c *Core) Tick(now time.Time) {
	c.advance(now)
	if c.now >= c.relays.dueAt {
		c.relays.expire(c.now, c.nack)
	}
	if c.now >= c.probe.timeoutAt && c.probe.target != nil && !c.probe.indirect {
		c.probeIndirectly()
	}
	if c.now >= c.probeAt {
		c.probeNext()
	}
	if c.now >= c.suspicions.dueAt {
		c.suspicions.expire(c.now, c.fail)
	}
	if c.now >= c.gossipAt {
		c.gossip()
	}
	if c.now >= c.fetches.dueAt {
		c.refetch()
	}
	if c.now >= c.syncAt {
		c.syncAt = c.now + int64(c.cfg.SyncInterval)
		if m := c.order.pick(c.rand, nil); m != nil {
			c.sendDigest(m.nodeID())
		}
	}
	if c.now >= c.retryAt {
		c.retry()
	}
	if c.now >= c.forgetAt {
		c.forget()
	}
	if c.now >= c.leaveAt {
		c.leaveAt = never
		c.out.Emit(Goodbye{})
	}
}

// Ready returns the effects of the calls since the last one.
func (c *Core) Ready() coterie.Ready {
	if c.started {
		at := c.probe.timeoutAt
		if c.probe.target == nil || c.probe.indirect {
			at = never
		}
		for _, t := range [...]int64{
			c.probeAt, c.gossipAt, c.syncAt, c.retryAt, c.forgetAt, c.leaveAt,
			c.suspicions.dueAt, c.relays.dueAt, c.fetches.dueAt,
		} {
			at = min(at, t)
		}
		if at != never {
			c.out.Wake(c.epoch.Add(time.Duration(at)))
		}
	}
	return c.out.Take()
}

// Step handles one packet. A malformed packet, or a packet that does not authenticate, is an error and changes nothing.
func (c *Core) Step(now time.Time, from coterie.NodeID, payload []byte) error {
	if from == "" || len(from) > maxID {
		return fmt.Errorf("swim: packet has an invalid sender id of %d bytes", len(from))
	}
	body, err := c.sealer.open(from, payload)
	if err != nil {
		if errors.Is(err, errNoKey) || errors.Is(err, errUnsealed) {
			c.metrics.Unauthentic++
		} else {
			c.metrics.Malformed++
		}
		return err
	}
	msgs, err := decode(c.msgs[:0], body)
	if cap(msgs) <= 128 { // the slice of a whole view is too large to keep
		c.msgs = msgs
	}
	if err != nil {
		c.metrics.Malformed++
		return err
	}
	c.advance(now)
	c.metrics.Received++
	c.metrics.ReceivedBytes += uint64(len(payload))
	if c.stepSync(from, msgs) {
		return nil
	}
	for i := range msgs {
		c.stepOne(from, &msgs[i])
	}
	return nil
}

// stepOne acts on one message.
func (c *Core) stepOne(from coterie.NodeID, m *message) {
	switch m.kind {
	case kindPing:
		c.answer(from, m)
	case kindPingReq:
		c.relay(from, m)
	case kindAck:
		if seed, ok := c.contacts.identify(from, m.number); ok {
			c.out.Emit(identified{seed: seed, id: from})
		} else {
			c.acked(from, m)
		}
	case kindNack:
		c.nacked(m.number)
	case kindRecord:
		c.learn(&m.rec, from, byGossip)
	case kindDigest:
		c.compare(from, m.number)
	case kindUser:
		c.receive(m)
	case kindMetaGet:
		c.serveMeta(from, m)
	case kindMetaPart:
		c.takeMeta(m)
	}
}

// source is the way by which a record has arrived.
type source uint8

const (
	byGossip source = iota // as news
	bySync                 // as part of another member's view
	byJoin                 // as part of the view that this member asked for when it knew nobody
)

// learn merges one record. There is one rule: a newer record replaces the known one (see newer).
func (c *Core) learn(r *record, from coterie.NodeID, how source) {
	m := c.lookup(r.id)
	switch {
	case m == c.self:
		c.hearOfSelf(r)
	case m == nil:
		c.meet(r, from, how)
	case newer(r, m):
		// After a partition or a loss of messages, another member's view may hold a healthy member as unreachable. The
		// accused member knows best. So it is asked, and probed in case it does not answer.
		if how != byGossip && r.state == membership.Unreachable && m.up() {
			c.accuse(m)
			c.order.prioritize(m)
			return
		}
		c.replace(m, r, from)
	case r.life != m.life && string(from) == m.id():
		c.restarted(m, string(r.addr))
	case same(r, m) && r.state == membership.Suspect && m.state == membership.Suspect:
		c.confirm(m, r.by)
	case how != byGossip && same(r, m) && r.state == membership.Alive && m.state == membership.Unreachable:
		c.accuse(m) // others hear the member: it must raise its incarnation, so that it is up here too
	}
}

// hearOfSelf refutes false records of this member (SWIM, section 4.2), and overrides the records of its earlier processes.
func (c *Core) hearOfSelf(r *record) {
	m := c.self
	if r.inc < m.inc || r.inc == m.inc && r.life == m.life && r.state <= m.state {
		return
	}
	if r.life == m.life {
		c.metrics.Refutations++
		c.adjustHealth(1)
	} else {
		c.metrics.PastLives++
	}
	if m.state == membership.Left {
		return // a member that has left refutes nothing
	}
	c.raiseIncarnation(max(m.inc, r.inc))
}

// raiseIncarnation raises the incarnation above a known one, and spreads the new record.
func (c *Core) raiseIncarnation(above uint32) {
	m := c.self
	c.up.remove(m)
	m.inc = min(above, maxIncarnation-1) + 1
	c.up.add(m)
	c.spread(m, nil)
	if c.join.active {
		c.retryAt, c.join.rounds = c.now, 0 // the seeds have not accepted the earlier record
	}
}

// maxMembers bounds the members that gossip can make this one remember.
const maxMembers = 1 << 17

// meet adds a member that was unknown.
func (c *Core) meet(r *record, from coterie.NodeID, how source) {
	givenUp := r.state > membership.Unreachable || r.age >= c.cfg.ForgetAfter
	if how != byGossip && givenUp {
		return // a member that was given up is not news: members would remind each other of it forever
	}
	if c.table.count >= maxMembers {
		c.metrics.Ignored++
		return
	}
	m := c.insert(r)
	m.state, m.since = r.state, c.now-int64(r.age)
	if !m.up() {
		c.unreachable.track(m)
		m.tidy()
		return // kept, so that a late Alive of it is known to be late
	}
	c.up.add(m)
	c.order.add(c.rand, m)
	c.emit(membership.EventJoin, m)
	if m.state == membership.Suspect {
		c.beginSuspicion(m, r.by)
	}
	if how != byJoin {
		c.spread(m, r.by)
	}
	c.wantMeta(m, from)
}

// replace puts a newer record in place of the known one.
func (c *Core) replace(m *member, r *record, from coterie.NodeID) {
	was, life, inc := m.state, m.life, m.inc
	text := m.text
	if m.up() {
		c.up.remove(m)
	}
	c.suspicions.end(m)
	m.fill(r)
	if m.state != r.state {
		m.state, m.since = r.state, c.now
	}
	if m.up() {
		c.up.add(m)
		c.order.add(c.rand, m)
	}
	if m.state == membership.Suspect {
		c.beginSuspicion(m, r.by)
	}
	if life != m.life && m.ext != nil {
		m.ext.seen = nil // a restarted member counts its broadcasts from the beginning
	}
	c.unreachable.track(m)
	c.report(m, was, life != m.life || text != m.text && inc != m.inc)
	c.spread(m, r.by) // before wantMeta, whose request carries news and must not carry the outdated change
	c.wantMeta(m, from)
	m.tidy()
}

// report reports a member's change to the application.
func (c *Core) report(m *member, was membership.State, updated bool) {
	gone := was > membership.Suspect
	switch {
	case m.state == was:
		if updated && m.up() {
			c.emit(membership.EventUpdate, m)
		}
	case m.up() && gone:
		c.emit(membership.EventJoin, m)
	case m.state == membership.Alive:
		c.emit(membership.EventTrust, m)
		if updated {
			c.emit(membership.EventUpdate, m)
		}
	case m.state == membership.Suspect:
		c.emit(membership.EventSuspect, m)
	case m.state == membership.Unreachable:
		c.metrics.Failures++
		c.emit(membership.EventFail, m)
	case m.state == membership.Dead:
		c.emit(membership.EventDead, m)
	default:
		c.emit(membership.EventLeave, m)
	}
}

// declare changes a member's state by this member's own judgement.
func (c *Core) declare(m *member, s membership.State, by string) {
	was := m.state
	if m.up() {
		c.up.remove(m)
	}
	c.suspicions.end(m)
	m.state, m.since = s, c.now
	if m.up() {
		c.up.add(m)
	}
	if s == membership.Suspect {
		c.beginSuspicion(m, []byte(by))
	}
	c.unreachable.track(m)
	c.report(m, was, false)
	c.spread(m, []byte(by))
}

// forget declares long-unreachable members dead, and removes members that have been dead or gone for long.
func (c *Core) forget() {
	c.forgetAt = c.now + int64(c.cfg.ForgetAfter/8)
	before := c.now - int64(c.cfg.ForgetAfter)
	var old []*member
	for m := range c.table.all {
		if !m.up() && m.since <= before && m != c.self {
			old = append(old, m)
		}
	}
	slices.SortFunc(old, func(a, b *member) int { return strings.Compare(a.text, b.text) })
	for _, m := range old {
		if m.state == membership.Unreachable {
			m.state, m.since = membership.Dead, c.now
			c.emit(membership.EventDead, m)
			continue
		}
		if m.over() {
			c.emit(membership.EventForget, m)
			c.table.remove(m)
		}
	}
	if len(c.order.members) > 2*c.up.count {
		c.order.shuffle(c.rand)
	}
}

// Metrics holds a member's counters and its local health.
type Metrics struct {
	Probes        uint64 `help:"Probes that this member has begun."`
	Failed        uint64 `help:"Probes that got no ack in time."`
	ByStream      uint64 `help:"Probes that were acknowledged only over the stream. If it grows, datagrams do not get through."`
	Suspicions    uint64 `help:"Suspicions that the probes of this member have begun."`
	Failures      uint64 `help:"Members that were declared unreachable, here or elsewhere."`
	Refutations   uint64 `help:"Times that this member has refuted a report about itself."`
	PastLives     uint64 `help:"Times that this member was told of an earlier incarnation, or of another node with its id."`
	Syncs         uint64 `help:"Full member lists that were sent."`
	Sent          uint64 `help:"Packets that were sent."`
	SentBytes     uint64 `help:"Bytes of the sent packets."`
	Received      uint64 `help:"Packets that were received."`
	ReceivedBytes uint64 `help:"Bytes of the received packets."`
	Malformed     uint64 `help:"Packets that could not be decoded."`
	Unauthentic   uint64 `help:"Packets that no key decrypts, or that arrived unencrypted although keys are set."`
	Dropped       uint64 `help:"Broadcasts that were not passed on, because too many were in progress."`
	Ignored       uint64 `help:"Members that were ignored because they were over the limit of 131,072."`
	Health        int    `help:"The local health multiplier minus one, from 0 (healthy) to 8. The multiplier scales the probe timeouts."`
	Members       int    `help:"Members that are alive or suspect, this member included."`
}

// Metrics returns the counters.
func (c *Core) Metrics() Metrics {
	m := c.metrics
	m.Health, m.Members = c.health, c.up.count
	return m
}
