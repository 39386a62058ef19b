package raft

import (
	"log/slog"
	"maps"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/internal/part"
	"github.com/coterie-go/coterie/internal/greeting"
	"github.com/coterie-go/coterie/internal/replica"
	"github.com/coterie-go/coterie/internal/valid"
	"github.com/coterie-go/coterie/transport"
)

// Config configures a Node or a Core. A Core needs ID, Voters and Seed, and uses the other fields of the protocol. A
// Node needs ID, Voters, StateMachine and Dir.
type Config struct {
	// ID names this node for ever.
	ID coterie.NodeID
	// Voters are the first voters of a new cluster and their addresses, the same on all of them. After the first start
	// the journal holds the members, and a new voter in this list has no effect. To add a voter, start the new node
	// with Join, then call AddVoter. A node dials the address that the cluster has committed for a
	// member, and then the address in this list. An address may be empty if the Transport knows it.
	Voters map[coterie.NodeID]string
	// Witnesses are first members that vote but hold no data, and their addresses.
	Witnesses map[coterie.NodeID]string
	// Join is set on a node that is added to a running cluster. The node starts without a configuration. It waits until
	// AddVoter, AddLearner or Reconfigure makes a leader bring it up to date. Voters then names the members to contact first.
	Join bool

	// StateMachine is the application. A witness has none.
	StateMachine coterie.StateMachine
	// Dir is the node's folder, for its log and its snapshots.
	Dir string
	// TLS proves the identities of this node and of the others to each other. Without it everything travels in the
	// clear.
	TLS *transport.Identity
	// Listen is where to accept the other nodes, if not at the node's own address in Voters or Witnesses.
	Listen string
	// Transport is used instead of TCP at the addresses; the node does not close it. It gets the members' addresses
	// if transport.Locator accepts it. Share one among many groups by transport.Mux. On a channel of a Mux a node can do all that
	// it can do on its own TCP. On another Transport, followers need Driver.Forward to serve sessions.
	Transport coterie.Transport
	// Journal and Snapshots are used instead of Dir; the node does not close them. Share one wal.Log among many groups
	// by its streams.
	Journal   coterie.Journal
	Snapshots coterie.Snapshots
	// Driver says how the state machine is driven: when snapshots are taken, how many proposals may wait, how long
	// sessions live. Its Transport, Journal, Snapshots and StateMachine are set by Start.
	Driver consensus.Config
	// Log receives reports of faults; default silent.
	Log *slog.Logger

	// Seed is where election time-outs are drawn from; another one for each incarnation, else every restart would
	// repeat them. NewCore wants one; Start draws one if it is 0.
	Seed uint64

	// ElectionTimeout is the silence after which a follower campaigns; each draws its own between one and two of it.
	// Default 1 s, at least 1 ms. A lease lasts for the least value of all members.
	// A response waits for an fsync, so slow disks need a longer timeout.
	ElectionTimeout time.Duration
	// HeartbeatInterval is the longest that a leader is silent. Default a tenth of ElectionTimeout.
	HeartbeatInterval time.Duration
	// LeaseReads lets a leader answer reads without a round of messages, as long as a majority has promised to elect no
	// other node. They are linearizable only if no node's clock runs faster or slower than real time by more than
	// ClockDrift. After a crash of the leader the followers wait until its lease has ended. Without LeaseReads they
	// elect another leader as soon as the old leader's connections have closed.
	LeaseReads bool
	// ClockDrift is how much clocks may gain or lose, as a fraction; a lease is shorter for it. Default 0.05, which is
	// far more than a sound machine's; at most 0.5.
	ClockDrift float64
	// QuiesceAfter is how long a group must have nothing to do until its leader falls almost silent and its followers
	// stop to expect it; 0 is never. A quiet group wakes at the next proposal, read, message or Liveness.
	QuiesceAfter time.Duration
	// AlwaysJoint makes the leader of two voters use joint consensus to remove or demote the other voter. The call then fails
	// if that voter is down. By default it succeeds, and a later wipe can lose writes: see [Node.Remove]. Set it on every node.
	AlwaysJoint bool

	// MaxCommandBytes is the longest command; longer ones are ErrTooLarge. Default 1 MiB. The least value of all members
	// counts. Start accepts at most 16 MiB if it opens the network itself.
	MaxCommandBytes int
	// MaxMessageBytes is how many bytes of commands one message carries; it always carries one. Default 512 KiB.
	// After the transport has refused a message, the batches get shorter by themselves.
	MaxMessageBytes int
	// MaxInflightBytes and MaxInflightMessages are how much is sent to a follower before it answers. Default 4 MiB
	// and 256.
	MaxInflightBytes    int
	MaxInflightMessages int
	// MaxPendingBytes is how many bytes of commands may wait for commitment; more are ErrOverloaded. Default 64 MiB.
	MaxPendingBytes int
	// MaxUnapplied is how many bytes of commands may be emitted beyond Applied. Default 16 MiB.
	MaxUnapplied int
	// TrailingEntries are kept in memory and in the journal before a snapshot, for followers that are a little late, as
	// long as their commands are no more than TrailingBytes. Default 4096, negative is none; and 16 MiB.
	// For an absent follower of a large state, a Node that leads keeps up to TrailingBytes more on its disk, in any number of
	// entries. A TrailingEntries below the default switches that off.
	TrailingEntries int
	TrailingBytes   int
	// MaxLogBytes is how much memory the applied part of the log takes, in bytes. Older entries stay in the journal alone. A
	// follower that needs them gets a snapshot, for which the Core asks by consensus.SnapshotDue. For a follower that is catching
	// up, the leader keeps them on its disk: see the package comment. Default 64 MiB. A Core without a Node keeps all entries until Compact.
	MaxLogBytes int
	// SnapshotChunkBytes is the size of the pieces a snapshot travels in. Default 256 KiB.
	SnapshotChunkBytes int

	demands bool // the application answers consensus.SnapshotDue; set by Start
	driven  bool // a Driver runs the Core, which has no use for consensus.Appended; set by Start

	// Trace, if set, is called with every event of the protocol. It must not block, nor call the Core.
	Trace func(TraceEvent)
}

// maxCommandBytes is the highest Config.MaxCommandBytes that works with the defaults of all other limits.
const maxCommandBytes = 16 << 20

const defaultTrailingEntries = 4096

// withDefaults returns the Config with every default filled in.
func (cfg Config) withDefaults() Config {
	set := func(p *int, v int) {
		if *p == 0 {
			*p = v
		}
	}
	if cfg.ElectionTimeout == 0 {
		cfg.ElectionTimeout = time.Second
	}
	if cfg.HeartbeatInterval == 0 {
		cfg.HeartbeatInterval = cfg.ElectionTimeout / 10
	}
	if cfg.ClockDrift == 0 {
		cfg.ClockDrift = 0.05
	}
	set(&cfg.MaxCommandBytes, 1<<20)
	set(&cfg.MaxMessageBytes, 512<<10)
	set(&cfg.MaxInflightBytes, 4<<20)
	set(&cfg.MaxInflightMessages, 256)
	set(&cfg.MaxPendingBytes, 64<<20)
	set(&cfg.MaxUnapplied, 16<<20)
	set(&cfg.TrailingEntries, defaultTrailingEntries)
	set(&cfg.TrailingBytes, 16<<20)
	set(&cfg.MaxLogBytes, 64<<20)
	set(&cfg.SnapshotChunkBytes, 256<<10)
	return cfg
}

// validate joins all faults of a Config with its defaults.
func (cfg Config) validate() error {
	v := valid.New("raft: Config.")
	v.Refuse(cfg.ID == "", "ID is empty")
	// With a forgotten Seed each incarnation would draw the same numbers. A late answer could give a
	// stale read, see forwardedReads.awaits.
	v.Refuse(cfg.Seed == 0, "Seed is 0")
	_, voter := cfg.Voters[cfg.ID]
	_, witness := cfg.Witnesses[cfg.ID]
	switch {
	case len(cfg.Voters) == 0 && !cfg.Join:
		v.Fail("Voters is empty; a node that is added to a cluster sets Join")
	case !cfg.Join && !voter && !witness:
		v.Fail("Voters does not name the node itself, %q; a node that is added to a cluster sets Join", cfg.ID)
	}
	for id := range cfg.Voters {
		if _, both := cfg.Witnesses[id]; both {
			v.Fail("Witnesses names %q, which is in Voters too", id)
		}
		v.Refuse(id == "", "Voters names a node \"\"")
	}
	if !cfg.Join && len(cfg.Voters) > 0 {
		if err := cfg.bootstrap().sound(); err != nil {
			v.Fail("Voters and Witnesses: %w", err)
		}
	}
	if cfg.ElectionTimeout < time.Millisecond {
		v.Fail("ElectionTimeout %v is below 1ms; a number without a unit counts nanoseconds: write %d*time.Millisecond",
			cfg.ElectionTimeout, int64(max(cfg.ElectionTimeout, 1)))
	} else if cfg.HeartbeatInterval <= 0 || cfg.ElectionTimeout < 2*cfg.HeartbeatInterval {
		v.Fail("ElectionTimeout %v is less than twice HeartbeatInterval %v", cfg.ElectionTimeout, cfg.HeartbeatInterval)
	}
	// With a negative drift a lease would outlast the promises, and give stale reads. See quorumContact.leased.
	v.Refuse(cfg.ClockDrift < 0 || cfg.ClockDrift > 0.5, "ClockDrift %g is not within 0 and 0.5", cfg.ClockDrift)
	v.Refuse(cfg.QuiesceAfter < 0, "QuiesceAfter %v is negative", cfg.QuiesceAfter)
	for name, n := range map[string]int{
		"MaxCommandBytes": cfg.MaxCommandBytes, "MaxMessageBytes": cfg.MaxMessageBytes,
		"MaxInflightBytes": cfg.MaxInflightBytes, "MaxInflightMessages": cfg.MaxInflightMessages,
		"MaxPendingBytes": cfg.MaxPendingBytes, "MaxUnapplied": cfg.MaxUnapplied,
		"SnapshotChunkBytes": cfg.SnapshotChunkBytes, "TrailingBytes": cfg.TrailingBytes,
		"MaxLogBytes": cfg.MaxLogBytes,
	} {
		v.Refuse(n < 0, "%s %d is negative", name, n)
	}
	return v.Err()
}

// settings is the part of its Config that a Core keeps. It is small, because a thousand Cores may share a process.
type settings struct {
	ID                coterie.NodeID
	ElectionTimeout   time.Duration
	HeartbeatInterval time.Duration
	ClockDrift        float64
	QuiesceAfter      time.Duration
	LeaseReads        bool
	AlwaysJoint       bool

	MaxCommandBytes     int
	MaxMessageBytes     int
	MaxInflightBytes    int
	MaxInflightMessages int
	MaxPendingBytes     int
	MaxUnapplied        int
	TrailingEntries     int
	TrailingBytes       int
	MaxLogBytes         int
	SnapshotChunkBytes  int
	demands             bool
	driven              bool
	logs                bool // a Node writes the events to Config.Log
	join                bool
	revalidated         bool        // see replica.MayHaveChanged
	founders            *Membership // the members that Found begins with; nil unless Join is set and Voters names this node

	listed map[coterie.NodeID]string // the addresses in the Config

	Trace  func(TraceEvent)
	shared []greeting.Setting // told to the other members, and compared
	rules  replica.Upgrade    // the versions of the state machine's rules
	gap    []byte             // the first command after a recovery; may be nil
	setup  part.Setup         // empty unless a Node may have bootstrapped alone
}

func (cfg Config) settings() settings {
	return settings{
		ID: cfg.ID, ElectionTimeout: cfg.ElectionTimeout, HeartbeatInterval: cfg.HeartbeatInterval, ClockDrift: cfg.ClockDrift,
		QuiesceAfter: cfg.QuiesceAfter, LeaseReads: cfg.LeaseReads, AlwaysJoint: cfg.AlwaysJoint,
		MaxCommandBytes: cfg.MaxCommandBytes, MaxMessageBytes: cfg.MaxMessageBytes, MaxInflightBytes: cfg.MaxInflightBytes,
		MaxInflightMessages: cfg.MaxInflightMessages, MaxPendingBytes: cfg.MaxPendingBytes, MaxUnapplied: cfg.MaxUnapplied,
		TrailingEntries: cfg.TrailingEntries, TrailingBytes: cfg.TrailingBytes, SnapshotChunkBytes: cfg.SnapshotChunkBytes, Trace: cfg.Trace,
		MaxLogBytes: cfg.MaxLogBytes, demands: cfg.demands, driven: cfg.driven, logs: cfg.driven && cfg.Log != nil,
		join: cfg.Join, founders: cfg.founders(), shared: cfg.shared(), rules: replica.RulesOf(cfg.StateMachine),
		listed: cfg.addresses(), revalidated: replica.MayHaveChanged(cfg.StateMachine), gap: replica.GapEntry(cfg.StateMachine),
		setup: cfg.setup(),
	}
}

func (cfg Config) setup() part.Setup {
	mayBeAlone := len(cfg.Voters) == 1 || cfg.Join // an operator may add Join, and forget to empty the directory
	if !cfg.driven || !mayBeAlone {
		return nil
	}
	return part.SetupOf(cfg.StateMachine)
}

// shared returns the settings that the members compare: the bound of commands, and those that the state machine names.
func (cfg Config) shared() []greeting.Setting {
	list := []greeting.Setting{
		greeting.Least("MaxCommandBytes", cfg.MaxCommandBytes), greeting.Least("ElectionTimeout", cfg.ElectionTimeout),
	}
	if cfg.driven {
		list = append(list, replica.Current)
	}
	return append(list, replica.Shared(cfg.StateMachine)...)
}

func (cfg Config) founders() *Membership {
	_, voter := cfg.Voters[cfg.ID]
	if !cfg.Join || !voter {
		return nil
	}
	cfg.Join = false
	return new(cfg.bootstrap())
}

// bootstrap returns the configuration that a new cluster begins with.
//
// A node with Join has none. Otherwise the new nodes d and e, which list a, d and e but cannot reach a, would create a second cluster.
func (cfg Config) bootstrap() Membership {
	if cfg.Join {
		return Membership{}
	}
	var m Membership
	for id, address := range maps.All(cfg.Voters) {
		m.Members = append(m.Members, Member{ID: id, Address: address})
	}
	for id, address := range maps.All(cfg.Witnesses) {
		m.Members = append(m.Members, Member{ID: id, Address: address, Role: Witness})
	}
	sortMembers(m.Members)
	return m
}
