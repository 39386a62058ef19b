package raft

import (
	"cmp"
	"log/slog"
	"maps"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/internal/part"
	"github.com/coterie-go/coterie/internal/disk"
	"github.com/coterie-go/coterie/internal/greeting"
	"github.com/coterie-go/coterie/internal/replica"
	"github.com/coterie-go/coterie/internal/valid"
	"github.com/coterie-go/coterie/transport"
)

// Config configures a [Node] or a [Core]. A Node requires ID, Voters, StateMachine and Dir. A Core requires ID, Voters and
// Seed, and ignores the fields for storage and the network.
type Config struct {
	// ID is the node's permanent name.
	ID coterie.NodeID
	// Voters maps the initial voters of a new cluster to their addresses. Give each of them the same map.
	// After the first start the journal holds the members, so adding a voter here has no effect: see Join. An
	// address may be empty if the Transport knows it. All initial voters must run for the bootstrap. A node
	// that names only itself, without Join, cannot add members: see Start.
	//
	// With the built-in transport or a transport.PeerLocator, an outdated address is harmless: a node dials
	// the committed address first, and falls back to this map. If the Transport has only SetPeer, a restarted
	// node uses the transport's own address for a peer, or this map if it has none. Update both before the
	// next restart.
	Voters map[coterie.NodeID]string
	// Witnesses maps the initial witnesses to their addresses. A witness votes, but stores no data, and
	// serves no reads.
	//
	// A witness elects no voter whose log is shorter than its own, so it gets each entry after the voters
	// that keep up. A voter that falls silent delays writes once, by at most one ElectionTimeout. A voter
	// that is catching up delays no write, and stays behind while the load exceeds its link or disk.
	//
	// If the leader fails while the other voter is down or behind, the cluster stops until that leader
	// returns. Metrics.Problem then names the witness.
	Witnesses map[coterie.NodeID]string
	// Join marks a node that joins a running cluster. The node starts without a configuration, and waits
	// until the leader adds it with AddVoter, AddLearner or Reconfigure. Voters then lists the members to
	// contact first. Node.Found bootstraps a cluster from such a node.
	//
	// List at least one other member, and give a copy of this node only new addresses, including its own.
	// With empty Voters a copy, as in a restore drill, looks like a node that has moved. It then dials the
	// original cluster, and disturbs it. Voters must list the leader if the log has no address for the
	// leader, or an address with port 0.
	Join bool

	// StateMachine is the application. A witness has none.
	StateMachine coterie.StateMachine
	// Dir is the data directory, for the log and the snapshots. Each node needs its own.
	Dir string
	// TLS enables mutual TLS between the nodes. Beyond the loopback, Start fails without it or Insecure.
	TLS *transport.Identity
	// Insecure permits traffic beyond the loopback without TLS. It is then unencrypted, and each host that
	// reaches the port can act as any node. With TLS or a Transport it has no effect.
	Insecure bool
	// Listen is the address to listen on. Default: the node's own address in Voters or Witnesses.
	Listen string
	// Transport replaces the built-in TCP transport; the node does not close it. It gets the members'
	// addresses if transport.Locator supports it. Many groups can share a transport through transport.Mux.
	//
	// On a tcp.Transport, set AcceptUnknown, or call SetPeer for each new member. Otherwise a restarted
	// member can reject a leader that has joined meanwhile, and then does not catch up.
	Transport coterie.Transport
	// Journal and Snapshots replace Dir; the node does not close them. Many groups can share a wal.Log, with
	// one stream each. For tests, package transport/host has MemoryJournal and MemorySnapshots.
	Journal   coterie.Journal
	Snapshots coterie.Snapshots
	// Driver configures snapshot intervals, the limit on pending proposals, and session lifetimes. Start sets
	// its Transport, Journal, Snapshots and StateMachine from this Config, and rejects other values.
	Driver consensus.Config
	// Log receives faults, and leader and membership changes. Default slog.Default from Warn up.
	Log *slog.Logger

	// Seed seeds the random timeouts; Start chooses a random value if it is 0. Start takes the identities of
	// the disk and the cluster from crypto/rand. NewCore derives them from Seed, so it requires a Seed that
	// differs at each start.
	Seed uint64
	salt uint64 // see greeting.Salted

	// ElectionTimeout is how long a follower waits for the leader before it starts an election. The actual
	// wait is random, between one and two times this value. Default 1 s, at least 1 ms. Leases use the
	// smallest value among the members. A response waits for an fsync, so slow disks need a longer timeout.
	//
	// A failover can wait for the timeout of any voter. So math.MaxInt64, like each value over 100 years,
	// counts as 10 s.
	ElectionTimeout time.Duration
	// HeartbeatInterval is the time between the leader's heartbeats. Default a tenth of ElectionTimeout.
	HeartbeatInterval time.Duration
	// LeaseReads lets the leader serve reads without a round trip, while a majority has promised to elect no
	// other node. These reads are linearizable only if no clock drifts by more than ClockDrift. After a
	// leader crash, the followers wait until its lease expires. Without LeaseReads they start an election as
	// soon as the leader's connections close.
	LeaseReads bool
	// ClockDrift is the maximum clock drift, as a fraction of real time. Leases are shortened to allow for
	// it. Default 0.05, which is far more than a healthy clock drifts; at most 0.5.
	ClockDrift float64
	// QuiesceAfter is the idle time after which a group quiesces: heartbeats become rare, and followers wait
	// longer for them. Default 0, which means never. The next proposal, read, message or call of Liveness
	// wakes the group.
	QuiesceAfter time.Duration

	// MaxCommandBytes is the maximum command size; larger commands fail with ErrTooLarge. Default 1 MiB. The
	// smallest value among the members applies. Without a Transport, Start accepts at most 16 MiB.
	MaxCommandBytes int
	// MaxMessageBytes limits the command bytes in one message; a larger command is sent alone. Default
	// 512 KiB. Batches shrink automatically if the transport rejects a message as too large.
	MaxMessageBytes int
	// MaxInflightBytes and MaxInflightMessages limit the unacknowledged data for each follower. Default 4 MiB
	// and 256.
	MaxInflightBytes    int
	MaxInflightMessages int
	// MaxPendingBytes limits the size of the uncommitted commands; further proposals fail with ErrOverloaded.
	// Default 64 MiB.
	MaxPendingBytes int
	// MaxUnapplied limits the command bytes that are queued for the state machine. Default 16 MiB.
	MaxUnapplied int
	// TrailingEntries and TrailingBytes limit the entries that compaction leaves in memory and in the
	// journal, for followers that lag slightly. Default 4096 entries and 16 MiB of commands; a negative
	// TrailingEntries keeps none. If the state is large, a leading Node keeps up to TrailingBytes more on
	// disk for an absent follower, in any number of entries. A TrailingEntries below the default disables
	// that.
	TrailingEntries int
	TrailingBytes   int
	// MaxLogBytes limits the memory for applied entries. Default 64 MiB. Older entries stay only in the
	// journal. A follower that needs them gets a snapshot, which the Core requests with
	// consensus.SnapshotDue. Without [consensus.Owner].Snapshots, a Core keeps all entries until Compact.
	//
	// While a follower catches up, the leader spools older entries to disk, up to 4 times MaxLogBytes. A
	// state is large if it is consensus.Durable, or exceeds MaxLogBytes. The limit is then 16 times
	// MaxLogBytes, or twice the snapshot size.
	//
	// With a large state, the leader throttles writes above half of that limit, while a follower that needed
	// a snapshot makes progress. By default writers keep at least 1 MiB/s. At the limit the leader logs a
	// warning, and sends another snapshot. That follower causes no more throttling until it restarts or the
	// leader changes.
	MaxLogBytes int
	// SnapshotChunkBytes is the chunk size for snapshot transfers. Default 256 KiB.
	SnapshotChunkBytes int

	// Trace, if set, is called for every protocol event. It must not block, or call the Core.
	// It may call Status of a Node, but not Metrics or a method that takes a context, because they wait for
	// the Core.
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
	cfg.ElectionTimeout, cfg.HeartbeatInterval = replica.Timeouts(cfg.ElectionTimeout, cfg.HeartbeatInterval)
	if cfg.ClockDrift == 0 {
		cfg.ClockDrift = 0.05
	}
	set(&cfg.MaxCommandBytes, 1<<20)
	set(&cfg.MaxMessageBytes, 512<<10)
	set(&cfg.MaxInflightBytes, 4<<20)
	set(&cfg.MaxInflightMessages, 256)
	set(&cfg.MaxPendingBytes, 64<<20)
	set(&cfg.MaxUnapplied, 16<<20)
	set(&cfg.TrailingEntries, cmp.Or(disk.LogEntries(cfg.Journal), defaultTrailingEntries))
	set(&cfg.TrailingBytes, 16<<20)
	set(&cfg.MaxLogBytes, 64<<20)
	set(&cfg.SnapshotChunkBytes, 256<<10)
	return cfg
}

// validate joins all faults of a Config with its defaults.
func (cfg Config) validate() error {
	v := valid.New("raft: Config.")
	v.Refuse(cfg.ID == "", "ID is empty")
	// With a forgotten Seed each incarnation would generate the same numbers. A late response could give a
	// stale read, see forwardedReads.awaits.
	v.Refuse(cfg.Seed == 0, "Seed is 0")
	_, voter := cfg.Voters[cfg.ID]
	_, witness := cfg.Witnesses[cfg.ID]
	switch {
	case len(cfg.Voters) == 0 && !cfg.Join:
		v.Fail("Voters is empty; set Join to add this node to an existing cluster")
	case !cfg.Join && !voter && !witness:
		v.Fail("Voters does not name the node itself, %q; set Join to add this node to an existing cluster", cfg.ID)
	}
	for id := range cfg.Voters {
		if _, both := cfg.Witnesses[id]; both {
			v.Fail("Witnesses names %q, which is in Voters too", id)
		}
		v.Refuse(id == "", "Voters names a node \"\"")
	}
	if !cfg.Join && len(cfg.Voters) > 0 {
		if err := cfg.bootstrap().validate(); err != nil {
			v.Fail("Voters and Witnesses: %w", err)
		}
	}
	if err := valid.Unit("ElectionTimeout", cfg.ElectionTimeout); err != nil {
		v.Fail("%w", err)
	} else if cfg.HeartbeatInterval <= 0 || cfg.ElectionTimeout < 2*cfg.HeartbeatInterval {
		v.Fail("ElectionTimeout %v is less than twice HeartbeatInterval %v", cfg.ElectionTimeout, cfg.HeartbeatInterval)
	}
	// With a negative drift a lease would outlast the promises, and give stale reads. See quorumContact.leased.
	v.Refuse(cfg.ClockDrift < 0 || cfg.ClockDrift > 0.5, "ClockDrift %g is not between 0 and 0.5", cfg.ClockDrift)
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
	join                bool
	salt                uint64      // see greeting.Salted
	alone               bool        // see Config.alone
	revalidated         bool        // see replica.MayHaveChanged
	initialMembers      *Membership // the members that Found begins with; nil unless Join is set and Voters names this node

	listed map[coterie.NodeID]string // the addresses in the Config

	Trace  func(TraceEvent)
	shared []greeting.Setting // told to the other members, and compared
	rules  replica.Upgrade    // the versions of the state machine's rules
	setup  part.Setup         // empty unless the node may have bootstrapped alone

	owner consensus.Owner
	facts *replica.Facts // shared with the owner
}

func (cfg Config) settings() settings {
	return settings{
		ID: cfg.ID, ElectionTimeout: cfg.ElectionTimeout, HeartbeatInterval: cfg.HeartbeatInterval, ClockDrift: cfg.ClockDrift,
		QuiesceAfter: cfg.QuiesceAfter, LeaseReads: cfg.LeaseReads, alone: cfg.alone(), salt: cfg.salt,
		MaxCommandBytes: cfg.MaxCommandBytes, MaxMessageBytes: cfg.MaxMessageBytes, MaxInflightBytes: cfg.MaxInflightBytes,
		MaxInflightMessages: cfg.MaxInflightMessages, MaxPendingBytes: cfg.MaxPendingBytes, MaxUnapplied: cfg.MaxUnapplied,
		TrailingEntries: cfg.TrailingEntries, TrailingBytes: cfg.TrailingBytes, SnapshotChunkBytes: cfg.SnapshotChunkBytes, Trace: cfg.Trace,
		MaxLogBytes: cfg.MaxLogBytes, join: cfg.Join, initialMembers: cfg.initialMembers(), shared: cfg.shared(), rules: replica.RulesOf(cfg.StateMachine),
		listed: cfg.addresses(), revalidated: replica.MayHaveChanged(cfg.StateMachine),
		setup: cfg.setup(), facts: &replica.Facts{Bootstraps: true},
	}
}

// alone reports whether the node bootstraps without asking a peer. Its cluster must not grow, see part.ErrAlone.
func (cfg Config) alone() bool { return !cfg.Join && len(cfg.Voters) == 1 && len(cfg.Witnesses) == 0 }

func (cfg Config) setup() part.Setup {
	mayBeAlone := len(cfg.Voters) == 1 || cfg.Join // an operator may add Join, and forget to empty the directory
	if !mayBeAlone {
		return nil
	}
	return part.SetupOf(cfg.StateMachine)
}

// shared returns the settings that the members compare: the bound of commands, and those that the state machine names.
func (cfg Config) shared() []greeting.Setting {
	list := []greeting.Setting{
		greeting.Least("MaxCommandBytes", cfg.MaxCommandBytes), greeting.Least("ElectionTimeout", cfg.ElectionTimeout),
	}
	return append(list, replica.Shared(cfg.StateMachine)...)
}

func (cfg Config) initialMembers() *Membership {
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
