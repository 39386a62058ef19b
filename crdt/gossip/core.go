package gossip

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/clock"
	"github.com/coterie-go/coterie/crdt"
	"github.com/coterie-go/coterie/internal/compaction"
	"github.com/coterie-go/coterie/internal/groupname"
	"github.com/coterie-go/coterie/internal/resend"
	"github.com/coterie-go/coterie/internal/valid"
)

// ErrEvicted is returned by Update after the other nodes have evicted this node. The delta was not accepted. Restart
// the node under a new id, from the state in the Evicted event.
var ErrEvicted = errors.New("gossip: evicted")

// ErrOutdated is returned by Update and Node.Err when peers have changes from this node that its journal lacks. The
// journal is stale, for example restored from a backup, so new changes would reuse the numbers of lost changes. Restart
// the node under a new id, with an empty journal and state, and evict the old id.
//
// Nodes remember each other's journals. They ignore a node with an empty or stale journal until all its peers have told
// it how many of its changes they have. Then one of two things happens:
//   - The journal has all changes that this node has made. The node catches up. It may change the state at once, and no
//     change is lost, even if it depends on data that the peers have garbage-collected.
//   - The journal lacks some of them. The node stops with ErrOutdated. Its changes since the start have reached no
//     peer.
//
// Peers detect a stale journal only if they have seen a later start of the node. They miss a copy from the node's last
// run, such as a volume snapshot. A Core without a Node does not have this check. In these cases the node compares only
// the number of its changes. If it has made as many new changes as it lost, the states silently diverge.
var ErrOutdated = errors.New("gossip: journal is stale: peers have changes from this node that it lacks")

// Config configures a node. ID and State are required. Dynamic requires Group. Start also requires Transport, and
// Journal unless Dynamic is set. NewCore requires Seed.
type Config struct {
	ID    coterie.NodeID
	Peers []coterie.NodeID // all other nodes; Join adds more
	State Replicated       // the replicated value: State(&set) for a type of package crdt, or a *text.Text
	// Seed is the random seed and the incarnation id. It must differ on each start. Start picks one if it is
	// 0, or if Dynamic is set.
	Seed uint64
	// Resend is the time to wait for an acknowledgement before sending again; default 200 ms. While a peer is
	// silent, the time doubles, up to 32 times as long. Long messages also get the time for their transfer.
	Resend time.Duration
	// AntiEntropy is the interval at which the node compares digests with a peer; default 1 s.
	AntiEntropy time.Duration
	// LogBytes limits the deltas stored for peers that have not acknowledged them. A peer that is further
	// behind gets the full state. Default 1 MiB.
	LogBytes int
	// CompactBytes is the number of bytes to save before the node saves the whole state and truncates the
	// journal; default 1 MiB. It rises to the size of a larger state, and counts across restarts. The node
	// also keeps this much, and the encoded state, in memory. It needs them to undo a change that returned an
	// error.
	CompactBytes int

	Transport coterie.Transport // this node's transport; not closed by the Node
	Journal   coterie.Journal   // not closed by the Node
	// Handle receives the events Merged, Evicted and Outdated, on the node's goroutine. It may read the
	// State. It must not block, and must not call the Node. Its panic stops the node; see [Node.Err]. If it
	// is nil, events are dropped.
	Handle func(event any)
	Log    *slog.Logger // default slog.Default from Warn up

	// Dynamic is for nodes that come and go, such as pods. Set it on all nodes. It has these effects:
	//   - [Node.SetPeers] replaces the peers, reversibly.
	//   - Each start writes under a new replica id, [Node.Writer]. So the Journal may be nil, empty or stale.
	//   - Tombstones are never collected, because a removed peer may return at any time.
	//   - Only Group tells two groups apart.
	Dynamic bool
	// Group names the group, and is required with Dynamic. The node rejects messages and journals without
	// this name, and the journal of another node. It sends no changes to a peer until that peer has shown the
	// name. A name costs 9 bytes a message.
	Group string
	// UnsafeAcceptUnnamed permits an empty Group, and makes a named node accept unnamed nodes. Two groups
	// can then merge. It lets a running group get its name: deploy Group with this option on all nodes, then
	// deploy again without the option.
	// The first deploy also writes the name into the journals.
	UnsafeAcceptUnnamed bool
}

func (cfg Config) withDefaults() (Config, error) {
	v := valid.New("gossip: Config.")
	v.Refuse(cfg.ID == "", "ID is empty")
	v.Refuse(cfg.State == nil, "State is nil")
	v.Refuse(cfg.Seed == 0, "Seed is 0")
	v.Refuse(slices.Contains(cfg.Peers, cfg.ID), "Peers has ID %q", cfg.ID)
	if cfg.Dynamic {
		groupname.Require(v, cfg.Group, cfg.UnsafeAcceptUnnamed)
	}
	if cfg.Resend < 0 || cfg.AntiEntropy < 0 || cfg.LogBytes < 0 || cfg.CompactBytes < 0 {
		v.Add(errors.New("gossip: Config has a negative number"))
	}
	if err := v.Err(); err != nil {
		return cfg, err
	}
	peers := slices.Clone(cfg.Peers)
	slices.Sort(peers)
	cfg.Peers = slices.Compact(peers)
	cfg.Resend = valid.Clamp(cmp.Or(cfg.Resend, 200*time.Millisecond), giveUpFactor)
	cfg.AntiEntropy = valid.Clamp(cmp.Or(cfg.AntiEntropy, time.Second), overdueIntervals)
	if cfg.CompactBytes == 0 {
		cfg.CompactBytes = 1 << 20
	}
	return cfg, nil
}

// Merged is the event emitted after a delta or state from another node was merged.
type Merged struct{ From coterie.NodeID }

// Evicted is the event emitted after the group has evicted this node. State is the full state of the node that reported the
// eviction.
type Evicted struct {
	By    coterie.NodeID
	State []byte
}

// Outdated is the event emitted before a node stops with ErrOutdated. Peer By has seen Known changes from this node,
// but the node itself has only Own.
type Outdated struct {
	By         coterie.NodeID
	Known, Own uint64
}

// Metrics counts the work of a Core since its creation, and shows the progress of the peers.
type Metrics struct {
	Updates     uint64 `help:"Changes that were made at this node."`
	DeltasSent  uint64 `help:"Deltas in sent messages, repeated deltas included."`
	DeltasTaken uint64 `help:"Deltas of other nodes that were merged."`
	Duplicates  uint64 `help:"Duplicate deltas that were received."`
	Gaps        uint64 `help:"Messages that build on missing or collected changes."`
	StatesSent  uint64 `help:"States or differences that were sent to peers too far behind for deltas."`
	Digests     uint64 `help:"Digests that were sent."`
	Diffs       uint64 `help:"Received digests that showed missing changes at the sender."`
	DiffBytes   uint64 `help:"Bytes that were sent to nodes whose digest showed missing changes."`
	Refused     uint64 `help:"Rejected messages from evicted nodes."`
	Collected   uint64 `help:"Causally stable items that were garbage-collected."`
	Unacked     uint64 `metric:"gauge" help:"Deltas that some peer has not acknowledged. It is 0 when all peers have all changes of this node."`
	Agreed      int    `help:"Peers whose latest digest equals the digest of this node. After convergence these are all peers."`
	Disagreeing int    `help:"Peers with a different or unknown member list. They pause garbage collection."`
}

// Core replicates one state. Invariant: a change is saved before it is sent to a peer.
//
// It is a coterie.Core, for transport/sim and for your own hosts. Start runs one for you. Once a member has run as a
// Node, do not run it as a bare Core: its peers would not recognise it. It is not safe for concurrent use.
type Core struct {
	coterie.Outbox
	cfg       Config
	rng       *rand.Rand
	log       crdt.DeltaLog
	peers     []peer
	stability crdt.Stability
	frontier  clock.Vector // given to Stable
	before    clock.Vector // the version before the current change or message; its memory is reused
	view      uint64       // see viewOf
	out       map[coterie.NodeID]*outgoing
	in        map[coterie.NodeID]*incoming
	limits    map[coterie.NodeID]int // see limit; only for nodes to which the transport has rejected a message
	numbered  uint64                 // the latest outgoing
	records   [][]byte               // the records of the state, since the whole state was saved last
	initial   []byte                 // the state before the first record
	collected []byte                 // a delta with the time that initial or the saved state lacks; see compact
	growth    compaction.Growth
	nextAE    time.Time
	now       time.Time
	rejection time.Time // when an evicted node may get the state again
	failed    error     // ErrEvicted, ErrOutdated or journalError
	unmerged  error     // see Replay
	started   bool
	replayed  bool      // the journal had records
	owned     bool      // the journal had a recordOwner
	stopped   *Outdated // the event of ErrOutdated
	plain     bool      // see updatePlain
	metrics   Metrics
	summaries *summaries
	announced uint64 // see announceReport
	group     groupname.Filter

	peersSet    bool // SetPeers was called
	wasComplete bool // at some moment this node had the states of all its peers
	hadPeers    bool
	source      source
	catchingUp  *goal // see Node.CatchUp
	draining    *goal // see Node.Drain
}

// peer is the state of another node.
type peer struct {
	link
	sent     uint64        // our deltas up to this number were sent
	resend   time.Time     // when to send unacknowledged deltas again; zero if all are acknowledged
	inflight resend.Stream // the deltas up to sent that are not acknowledged
	wait     time.Duration // from one resend to the next
	agreed   bool
	heard    bool      // since it was last asked for its digest
	included bool      // a comparison has merged its state; see restartCatchUp
	matched  bool      // the local state has covered one of its versions since this node started
	wanted   time.Time // when this node last asked for its whole state
	asked    time.Time // see mayAsk
}

// NewCore returns a Core that has not started. The error names the invalid Config field.
func NewCore(cfg Config) (*Core, error) {
	cfg, err := cfg.withDefaults()
	if err != nil {
		return nil, err
	}
	c := &Core{
		cfg: cfg, rng: rand.New(rand.NewPCG(cfg.Seed, 0)), summaries: newSummaries(cfg.State),
		out: make(map[coterie.NodeID]*outgoing), in: make(map[coterie.NodeID]*incoming), limits: make(map[coterie.NodeID]int),
	}
	c.group = groupname.NewFilter(cfg.Group, cfg.UnsafeAcceptUnnamed)
	c.numbered = c.rng.Uint64() >> 1
	c.log.MaxBytes = cfg.LogBytes
	for _, id := range cfg.Peers {
		c.join(id)
	}
	c.view = c.viewOf()
	c.updatePlain()
	c.collected = collectedOf(cfg.State)
	if c.initial, err = appendEntries(nil, cfg.State); err != nil {
		return nil, fmt.Errorf("gossip: Config.State: %w", err)
	}
	return c, nil
}

// Update replicates a change that the application has just made to the state. The argument delta is its encoding;
// the caller must not modify it afterwards. With Config.Dynamic, make changes under a replica id that is new at each start.
func (c *Core) Update(now time.Time, delta []byte) error {
	if c.failed != nil {
		return c.failed
	}
	c.now = now
	c.summaries.changed()
	c.metrics.Updates++
	c.log.Append(delta)
	c.save(recordDelta, delta)
	return nil
}

// maxResend limits the waiting time for an acknowledgement to this multiple of Config.Resend.
const maxResend = 32

// due returns when the unacknowledged deltas count as lost.
func (p *peer) due() time.Time { return p.resend.Add(p.inflight.Transfer(p.inflight.Awaited())) }

// resendSoon starts the wait for an acknowledgement.
func (c *Core) resendSoon(now time.Time, p *peer) {
	p.wait = c.cfg.Resend
	p.resend = now.Add(p.wait)
}

// Tick sends the messages that are due.
func (c *Core) Tick(now time.Time) {
	c.now = now
	if !c.started {
		c.start(now)
	}
	c.tickParts(now)
	for i := range c.peers {
		if p := &c.peers[i]; !p.resend.IsZero() && !now.Before(p.due()) {
			p.sent = c.log.Acked(p.id)
			p.inflight.Expired(p.inflight.Awaited())
			p.inflight.Restart()
			p.wait = min(2*p.wait, maxResend*c.cfg.Resend) // everything is sent again, and the peer may be absent for long
			p.resend = now.Add(p.wait)
		}
	}
	if !now.Before(c.nextAE) && c.failed == nil {
		c.nextAE = now.Add(c.cfg.AntiEntropy)
		c.collect()
		c.compareAwaited()
		if len(c.peers) > 0 && !c.receivesState() {
			if p := &c.peers[c.rng.IntN(len(c.peers))]; !c.awaits(p) {
				c.compare(p)
			}
		}
	}
}

// start ends the replay.
func (c *Core) start(now time.Time) {
	c.started = true
	c.failed = cmp.Or(c.failed, c.journalError())
	c.nextAE = now.Add(time.Duration(c.rng.Int64N(int64(c.cfg.AntiEntropy)) + 1))
	if c.failed == nil {
		c.saveOwner()
		for i := range c.peers {
			c.sendOffer(c.peers[i].id)
		}
	}
	if c.stopped != nil {
		c.Emit(*c.stopped)
	}
	if !c.replayed && c.cfg.State.Version().Len() > 0 { // later changes build on it, and a restart may begin without it
		c.compact()
	}
}

// Ready sends the new deltas and ends the batch.
func (c *Core) Ready() coterie.Ready {
	c.updatePlain()
	c.checkGoals()
	for i := range c.peers {
		p := &c.peers[i]
		if c.failed == nil && p.sent < c.log.Last() && c.mayAddress(p) {
			if p.resend.IsZero() && c.log.Acked(p.id) < c.log.Last() {
				c.resendSoon(c.now, p)
			}
			c.sendDeltas(p)
		}
		if p.resend.IsZero() || c.failed != nil {
			continue
		}
		c.Wake(p.due())
	}
	for _, to := range slices.Sorted(maps.Keys(c.out)) {
		c.sendParts(c.out[to])
		c.Wake(c.out[to].due())
	}
	if c.started && c.failed == nil {
		c.Wake(c.nextAE)
	}
	return c.group.Add(c.Take())
}

// collect passes the frontiers to the state.
func (c *Core) collect() {
	// Suppose that a dynamic node collected a removal while b is cut off and is not a peer. A concurrent add of b would
	// bring the element back.
	if c.cfg.Dynamic || !collects(c.cfg.State) {
		return
	}
	frontier := c.stability.Frontier(c.cfg.State.Version())
	advanced := !c.frontier.Covers(frontier)
	if advanced {
		c.frontier = frontier
	}
	collected := c.cfg.State.Stable(c.frontier, c.stability.Settled(c.frontier))
	c.metrics.Collected += uint64(collected)
	// Other nodes rely on the frontier, so it must survive a crash. A replay must also repeat each collection at the same
	// point. Otherwise a tombstone would come back, and win over a later add.
	if advanced || collected > 0 {
		c.summaries.changed()
		c.save(recordStable, c.stableRecord()[1:])
	}
	c.announceReport()
}

// Metrics returns the counters.
func (c *Core) Metrics() Metrics {
	m := c.metrics
	for i := range c.peers {
		m.Unacked = max(m.Unacked, c.log.Last()-c.log.Acked(c.peers[i].id))
		if c.peers[i].agreed {
			m.Agreed++
		}
		if c.peers[i].view != c.view {
			m.Disagreeing++
		}
	}
	return m
}

func (c *Core) peer(id coterie.NodeID) *peer {
	for i := range c.peers {
		if c.peers[i].id == id {
			return &c.peers[i]
		}
	}
	return nil
}
