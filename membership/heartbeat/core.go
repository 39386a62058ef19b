package heartbeat

import (
	"cmp"
	"errors"
	"fmt"
	"hash/fnv"
	"log/slog"
	"slices"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/groupname"
	"github.com/coterie-go/coterie/internal/valid"
	"github.com/coterie-go/coterie/internal/wire"
	"github.com/coterie-go/coterie/membership"
)

// Config configures a member. ID, Members and, for Start, Transport are required.
type Config struct {
	ID        coterie.NodeID    // required: this member, one of Members
	Members   []coterie.NodeID  // required: all of them, the same at each; at most 256
	Transport coterie.Transport // required by Start; not closed by the Node
	// Seed distinguishes this start of the member from other starts. NewCore requires it; Start generates it
	// if it is 0.
	Seed uint64

	Ring     bool          // heartbeats go to the next two live members in the order of ids, not to all
	Interval time.Duration // between heartbeats; default 500 ms
	// Timeout is the silence after which a member is suspected. Default 5 times Interval; in a ring, one more
	// Interval for each member.
	Timeout time.Duration
	// New makes the estimator of a member; default a timeout of Timeout. A member is suspected at level 1 and
	// given up at level 2. With an Interval of several seconds, set phi.Config.First to it, or the first
	// heartbeats count as late. New and its estimators run within a step of the Core, so they must not call
	// the Node. Their panic stops the node.
	New func() membership.Estimator

	// Group names the group; default none. The member rejects heartbeats without this name, so a wrong
	// address keeps no dead member alive. A member without a name accepts each heartbeat with its Members.
	Group string
	// UnsafeAcceptUnnamed makes a named member accept unnamed members. It lets a running group get its name:
	// deploy Group with this option on all members, then deploy again without the option.
	UnsafeAcceptUnnamed bool

	Log *slog.Logger // Start: rejected and malformed heartbeats; default slog.Default from Warn up
}

const (
	maxMembers = 256
	format     = 1
	retryBeats = 10 // a heartbeat in so many goes to a member that is not heard, in a ring
)

func (c Config) withDefaults() Config {
	c.Interval = cmp.Or(c.Interval, 500*time.Millisecond)
	beats := 5
	if c.Ring {
		beats += len(c.Members)
	}
	c.Timeout = cmp.Or(c.Timeout, time.Duration(beats)*valid.Clamp(c.Interval, beats))
	if c.New == nil {
		timeout := c.Timeout
		c.New = func() membership.Estimator { return &fixed{timeout: timeout} }
	}
	c.Members = slices.Clone(c.Members)
	slices.Sort(c.Members)
	return c
}

func (c Config) validate() error {
	v := valid.New("heartbeat: Config.")
	v.Refuse(c.ID == "", "ID is required")
	v.Refuse(len(c.Members) == 0, "Members is required")
	v.Refuse(len(c.Members) > maxMembers, "Members has %d, at most %d", len(c.Members), maxMembers)
	v.Require(slices.Contains(c.Members, c.ID), "Members does not have Config.ID %q", c.ID)
	v.Refuse(len(slices.Compact(slices.Clone(c.Members))) < len(c.Members), "Members has one twice")
	v.Refuse(c.Seed == 0, "Seed is required: another one for each start")
	v.Refuse(c.Interval < 0 || c.Timeout < 0, "Interval or Config.Timeout is negative")
	v.Unit("Interval", c.Interval)
	v.Unit("Timeout", c.Timeout)
	v.Refuse(c.New() == nil, "New makes no estimator")
	return v.Err()
}

// fixed is the default estimator.
type fixed struct {
	timeout time.Duration
	last    time.Time
}

func (f *fixed) Heartbeat(at time.Time) { f.last = at }
func (f *fixed) Deadline() time.Time    { return f.last.Add(f.timeout) }
func (f *fixed) Level(at time.Time) float64 {
	return float64(at.Sub(f.last)) / float64(f.timeout)
}

// row is the newest state that a member has sent about itself.
type row struct {
	life  uint32 // identifies one start of the member's process (Member.Life); 0 if the member was never heard of
	count uint64 // the number of heartbeats since that start
	hears set
}

// follows reports whether a row is newer than another row of its member, or from another start.
func (r row) follows(old row) bool { return r.life != old.life || r.count > old.count }

// succeeds reports whether no heartbeat is missing between two rows of a member.
func (r row) succeeds(old row) bool { return r.life == old.life && r.count == old.count+1 }

// set is a set of members, by their places in Config.Members.
type set [maxMembers / 64]uint64

func (s *set) has(i int) bool { return s[i/64]>>(i%64)&1 == 1 }
func (s *set) add(i int)      { s[i/64] |= 1 << (i % 64) }

// Core is the pure state machine of a member; coterie.Core defines the order of calls. It is not safe for concurrent
// use.
type Core struct {
	cfg    Config
	group  groupname.Filter
	me     int
	sum    uint64 // the checksum of Members; heartbeats of a member with another list are rejected
	peers  []peer
	beatAt time.Time
	beats  uint64
	out    coterie.Outbox
}

// peer is one of Members.
type peer struct {
	row       row
	freshAt   time.Time // when the row came
	direct    row       // the newest row that came from the member itself
	estimator membership.Estimator
	state     membership.State
	since     time.Time
}

// NewCore makes the state machine. The error names the field of Config that is wrong.
func NewCore(cfg Config) (*Core, error) {
	cfg = cfg.withDefaults()
	if err := cfg.validate(); err != nil {
		return nil, err
	}
	c := &Core{cfg: cfg, me: slices.Index(cfg.Members, cfg.ID), peers: make([]peer, len(cfg.Members))}
	c.group = groupname.NewFilter(cfg.Group, cfg.UnsafeAcceptUnnamed)
	h := fnv.New64a()
	for i, id := range cfg.Members {
		_, _ = h.Write(wire.AppendString(nil, id))
		c.peers[i] = peer{estimator: cfg.New(), state: membership.Suspect}
	}
	c.sum = h.Sum64()
	self := &c.peers[c.me]
	self.state = membership.Alive
	self.row.life = uint32(cfg.Seed*0x9e3779b97f4a7c15>>33) | 1
	return c, nil
}

// Replay rejects every record: a Core saves none.
func (c *Core) Replay([]byte) error {
	return errors.New("heartbeat: a member saves nothing, yet there is a record")
}

// Tick beats, and judges the silence of others.
func (c *Core) Tick(now time.Time) {
	if c.beatAt.IsZero() {
		for i := range c.peers {
			c.peers[i].estimator.Heartbeat(now) // a member that is never heard is suspected too
			c.peers[i].since = now
		}
		c.beatAt = now
	}
	c.judge(now)
	if !now.Before(c.beatAt) {
		c.beatAt = now.Add(c.cfg.Interval)
		c.beat()
	}
}

// judge finds the members that have been silent for too long.
func (c *Core) judge(now time.Time) {
	for i := range c.peers {
		p := &c.peers[i]
		if i == c.me || p.state == membership.Unreachable {
			continue
		}
		switch level := p.estimator.Level(now); {
		case level >= 2:
			c.set(now, i, membership.Unreachable, membership.EventFail)
		case level >= 1 && p.state == membership.Alive:
			c.set(now, i, membership.Suspect, membership.EventSuspect)
		}
	}
}

func (c *Core) set(now time.Time, i int, s membership.State, kind membership.Kind) {
	p := &c.peers[i]
	p.state, p.since = s, now
	c.out.Emit(membership.Event[struct{}]{Kind: kind, Member: c.value(i)})
}

func (c *Core) value(i int) membership.Member[struct{}] {
	p := &c.peers[i]
	return membership.Member[struct{}]{
		ID: c.cfg.Members[i], State: p.state, Incarnation: p.row.count, Life: p.row.life, Since: p.since,
	}
}

// hears returns the members that this member hears, itself included.
func (c *Core) hears() (s set) {
	for i := range c.peers {
		if c.peers[i].state == membership.Alive {
			s.add(i)
		}
	}
	return s
}

// beat sends the known rows.
func (c *Core) beat() {
	self := &c.peers[c.me].row
	self.count++
	self.hears = c.hears()
	payload := c.encode()
	if !c.cfg.Ring {
		for i := range c.peers {
			c.sendTo(i, payload)
		}
		return
	}
	n, sent := len(c.peers), 0
	for step := 1; step < n && sent < 2; step++ {
		if i := (c.me + step) % n; c.peers[i].state == membership.Alive {
			c.sendTo(i, payload)
			sent++
		}
	}
	// A member that is not heard, or does not hear this one, gets a heartbeat from time to time. At first every member
	// gets one.
	for i := range c.peers {
		p := &c.peers[i]
		if (p.state != membership.Alive || !p.row.hears.has(c.me)) && (c.beats < 3 || (int(c.beats)/retryBeats+c.me)%n == i && c.beats%retryBeats == 0) {
			c.sendTo(i, payload)
		}
	}
	c.beats++
}

func (c *Core) sendTo(i int, payload []byte) {
	if i != c.me {
		c.out.Send(c.cfg.Members[i], payload)
	}
}

// A heartbeat is a format byte, the checksum of Members, and a row for each member that was ever heard of. A row has
// the member's place, the fields life and count, and the set of members that it hears, as bytes.
func (c *Core) encode() []byte {
	b := wire.AppendUint64([]byte{format}, c.sum)
	for i := range c.peers {
		r := &c.peers[i].row
		if r.life == 0 {
			continue
		}
		b = wire.AppendUvarint(b, uint64(i))
		b = wire.AppendUvarint(wire.AppendUint32(b, r.life), r.count)
		for k := range (len(c.peers) + 7) / 8 {
			b = append(b, byte(r.hears[k/8]>>(k%8*8)))
		}
	}
	return b
}

// decode checks a whole heartbeat and returns its rows, by place.
func (c *Core) decode(payload []byte) (map[int]row, error) {
	r := wire.NewReader(payload)
	if _, err := r.Format(format, "heartbeat"); err != nil {
		return nil, err
	}
	if sum := r.Uint64(); r.Err() == nil && sum != c.sum {
		return nil, errors.New("heartbeat: the sender was given other Members")
	}
	rows := make(map[int]row)
	for r.Len() > 0 {
		i := r.Int(len(c.peers) - 1)
		next := row{life: r.Uint32(), count: r.Uvarint()}
		for k, b := range r.Fixed((len(c.peers) + 7) / 8) {
			next.hears[k/8] |= uint64(b) << (k % 8 * 8)
		}
		if _, twice := rows[i]; twice || next.life == 0 && r.Err() == nil {
			r.Fail("row %d", i)
		}
		rows[i] = next
	}
	if err := r.Done(); err != nil {
		return nil, fmt.Errorf("heartbeat: %w", err)
	}
	return rows, nil
}

// Step takes a heartbeat.
func (c *Core) Step(now time.Time, from coterie.NodeID, payload []byte) error {
	sender, ok := slices.BinarySearch(c.cfg.Members, from)
	if !ok {
		return fmt.Errorf("heartbeat: %q is not one of the members", from)
	}
	payload, foreign := c.group.Cut(payload)
	rows, err := c.decode(payload)
	if err = cmp.Or(foreign, err); err != nil {
		return err
	}
	if _, ok := rows[sender]; !ok || sender == c.me {
		return fmt.Errorf("heartbeat: %s says nothing of itself", from)
	}
	for i := range c.peers {
		r, ok := rows[i]
		p := &c.peers[i]
		// Only the member itself announces its restart: other members may still remember rows of its earlier process.
		if !ok || i == c.me || r.life != p.row.life && i != sender && p.row.life != 0 || !r.follows(p.row) {
			continue
		}
		unbroken := r.succeeds(p.row)
		p.row, p.freshAt = r, now
		if c.cfg.Ring {
			c.heard(now, i, unbroken)
		}
	}
	// On a saturated link the sender's row comes through another member first. The late heartbeat still shows that the link works.
	if p := &c.peers[sender]; !c.cfg.Ring && rows[sender].follows(p.direct) {
		c.heard(now, sender, rows[sender].succeeds(p.direct))
		p.direct = rows[sender]
	}
	return nil
}

// heard notes a sign of life. unbroken is true if no heartbeat is missing since the previous one.
func (c *Core) heard(now time.Time, i int, unbroken bool) {
	p := &c.peers[i]
	p.estimator.Heartbeat(now)
	switch p.state {
	case membership.Alive:
		return
	case membership.Suspect:
		c.set(now, i, membership.Alive, membership.EventTrust)
	default:
		// The samples from before an outage are useless. But a member may only be slower than its estimator expects, and
		// then a new estimator for each heartbeat would never learn its rhythm.
		if !unbroken {
			p.estimator = c.cfg.New()
			p.estimator.Heartbeat(now)
		}
		c.set(now, i, membership.Alive, membership.EventJoin)
	}
}

// Ready returns the effects of the calls since the last one.
func (c *Core) Ready() coterie.Ready {
	c.out.Wake(c.beatAt)
	return c.group.Add(c.out.Take())
}

// Members returns the known state of each member: values that are safe to keep. Incarnation counts its heartbeats.
func (c *Core) Members() []membership.Member[struct{}] {
	members := make([]membership.Member[struct{}], len(c.peers))
	for i := range members {
		members[i] = c.value(i)
	}
	return members
}
