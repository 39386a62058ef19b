package paxos

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/internal/disk"
	"github.com/coterie-go/coterie/internal/replica"
	"github.com/coterie-go/coterie/internal/valid"
	"github.com/coterie-go/coterie/quorum"
	"github.com/coterie-go/coterie/transport"
)

// Config configures a [Node] or a [Core]. A Node requires ID, Voters, StateMachine and Dir. A Core requires ID, Voters and
// Seed, and ignores the fields for storage and networking. With Join, Voters may be empty.
type Config struct {
	// ID is this node's name. It must never change.
	ID coterie.NodeID
	// Voters maps the initial members of a new cluster to their addresses. It must be the same on each of
	// them: nodes that disagree reject each other, and log that. After bootstrap the log holds the members,
	// and Voters only supplies addresses. An address may be empty if the Transport knows it. To add a node,
	// start it with Join and call Node.AddVoter. Start describes how a cluster bootstraps.
	Voters map[coterie.NodeID]string
	// Join is set on a node that is added to a running cluster by AddVoter or Reconfigure. The node starts
	// without a configuration, and learns it from the leader that adds it. Voters is then optional: the node
	// catches up from the listed members before it is added. With an empty disk it does not vote, and reports
	// Metrics.Unsure, until a leader adds it or confirms the disk. Also set Join on a member that has lost
	// its disk, and keep the other members in its Voters.
	//
	// List at least one other member, and give a copy of this node only new addresses, including its own.
	// With empty Voters a copy, as in a restore drill, looks like a node that has moved. It then dials the
	// original cluster, and disturbs it. Voters must list the leader if the log has no address for the
	// leader, or an address with port 0.
	//
	// A node whose Voters names only itself cannot add members without Join. To grow from one node, start it
	// without Join until it leads. Then restart it with Join, and keep that setting.
	Join bool
	// Quorums returns the quorum system for a sorted list of members. It must give the same result on every
	// node. Read quorums elect a leader (phase 1), and write quorums commit (phase 2). Every read quorum must
	// intersect every write quorum. Default quorum.Majority for both.
	//
	// The system for the current members must not change: a node with a different system is rejected, or
	// fails to start. To change it, return the new system for a different member list, and call Reconfigure
	// with that list.
	Quorums func(members []coterie.NodeID) (quorum.ReadWrite, error)

	// StateMachine is the replicated application state.
	StateMachine coterie.StateMachine
	// Dir is the node's data directory, for its log and its snapshots.
	Dir string
	// TLS enables mutual TLS between the nodes. Beyond the loopback, Start fails without it or Insecure.
	TLS *transport.Identity
	// Insecure permits traffic beyond the loopback without TLS. It is then unencrypted, and each host that
	// reaches the port can act as any node. With TLS or a Transport it has no effect.
	Insecure bool
	// Listen is the listen address for peers. Default this node's address in Voters.
	Listen string
	// Transport replaces the built-in TCP transport; the node does not close it. It gets the members'
	// addresses if transport.Locator accepts it. If it is a transport.PeerWatcher, a closed connection speeds
	// up the failover. If it has only SetPeer and is not a transport.PeerLocator, a restarted node uses the
	// transport's own address for a peer, or Voters if it has none. Update both after a member has moved,
	// before the next restart.
	//
	// On a tcp.Transport, set AcceptUnknown, or call SetPeer for each new member. Otherwise a restarted
	// member can reject a leader that has joined meanwhile, and then does not catch up.
	Transport coterie.Transport
	// Journal and Snapshots are used instead of Dir; the node does not close them.
	// For tests, package transport/host has MemoryJournal and MemorySnapshots.
	Journal   coterie.Journal
	Snapshots coterie.Snapshots
	// Driver configures snapshots, sessions and backpressure. Its Transport, Journal, Snapshots and
	// StateMachine come from the fields above, and Start rejects other values.
	Driver consensus.Config
	// Log receives leader changes, membership changes and faults; default slog.Default from Warn up.
	Log *slog.Logger

	// Seed seeds the random timeouts; Start chooses a random value if it is 0. Start takes the identities of
	// the disk and the cluster from crypto/rand. NewCore derives them from Seed, so it requires a Seed that
	// differs at each start.
	Seed uint64
	salt uint64 // see greeting.Salted

	// ElectionTimeout is how long a node waits for the leader before it starts its own ballot. The actual
	// wait is random, between one and two timeouts. Nodes may have different timeouts: leases last for the
	// shortest one. Default 1 s. A response waits for an fsync, so slow disks need a longer timeout.
	//
	// A failover can wait for the timeout of any voter. So math.MaxInt64, like each value over 100 years,
	// counts as 10 s.
	ElectionTimeout time.Duration
	// HeartbeatInterval is the longest time between a leader's messages. Default a tenth of ElectionTimeout.
	HeartbeatInterval time.Duration
	// LeaseReads lets a leader serve reads without a round trip, while a phase 2 quorum has promised to join
	// no other ballot. Such reads are linearizable only if no node's clock drifts by more than ClockDrift.
	// Until every member has reported its ElectionTimeout in a handshake, the leader confirms each read with
	// a quorum. After a leader crash, the followers wait until its lease expires.
	LeaseReads bool
	// ClockDrift is how much clocks may gain or lose, as a fraction. Default 0.05; at most 0.5.
	ClockDrift float64

	// Alpha is how many slots beyond the last chosen slot may be proposed. A new configuration therefore
	// takes effect Alpha slots after the slot that holds it (Lamport 2001, §3). A cluster keeps its first
	// Alpha: a node with a different value is rejected, or fails to start. Default 4096.
	//
	// An idle leader fills these slots with no-ops. So a node takes a snapshot after 32,768 / Alpha
	// membership changes without one, unless Driver.SnapshotBytes is negative.
	Alpha int
	// MaxCommandBytes limits the size of a command; a larger one fails with ErrTooLarge. The smallest value
	// among the members applies. Default 1 MiB.
	MaxCommandBytes int
	// MaxMessageBytes limits the command bytes in one message, but a single command always fits. Default
	// 512 KiB. Batches shrink automatically after the transport rejects a message as too large.
	MaxMessageBytes int
	// MaxPendingBytes is how many bytes of commands may wait to be chosen; further ones get ErrOverloaded.
	// Default 64 MiB.
	MaxPendingBytes int
	// MaxUnapplied is how many bytes of commands may be emitted beyond Applied. Default 16 MiB.
	MaxUnapplied int
	// TrailingEntries is how many entries before a snapshot stay in memory and in the journal, for nodes that
	// lag slightly. Default 4096; negative is none. TrailingBytes limits their commands, by default to
	// 16 MiB. While a peer fetches the snapshot, a Core keeps four times as many bytes, so that the following
	// slots stay available.
	//
	// A node spools those slots to disk instead, and may throttle writes, as in package raft.
	// Driver.SnapshotBytes takes the place of Raft's MaxLogBytes, or four times TrailingBytes if that is
	// more.
	TrailingEntries int
	TrailingBytes   int
	// SnapshotChunkBytes is the chunk size for snapshot transfers. Default 256 KiB.
	SnapshotChunkBytes int

	revalidated bool // see replica.MayHaveChanged
}

// ErrTooLarge is returned for a command longer than Config.MaxCommandBytes. The command was not proposed.
var ErrTooLarge = fmt.Errorf("paxos: command %w", coterie.ErrTooLarge)

// ErrBusy is returned by Reconfigure while another membership change is in progress. Nothing has changed; retry later.
var ErrBusy = errors.New("paxos: a reconfiguration is under way") // remote clients match this text

// ErrInvalidChange is returned by Reconfigure for a member list that is empty or has no valid quorum system.
// Without Config.Transport, it is also returned for an address without a port.
var ErrInvalidChange = errors.New("paxos: invalid members")

// withDefaults returns the Config with every default filled in.
func (cfg Config) withDefaults() Config {
	set := func(p *int, v int) {
		if *p == 0 {
			*p = v
		}
	}
	cfg.ElectionTimeout, cfg.HeartbeatInterval = replica.Timeouts(cfg.ElectionTimeout, cfg.HeartbeatInterval)
	// Without a margin, the lease on a slow clock would outlast the promises, see part.Contact.Leased.
	if cfg.ClockDrift == 0 {
		cfg.ClockDrift = 0.05
	}
	if cfg.Quorums == nil {
		cfg.Quorums = majorities
	}
	set(&cfg.Alpha, 4096)
	set(&cfg.MaxCommandBytes, 1<<20)
	set(&cfg.MaxMessageBytes, 512<<10)
	set(&cfg.MaxPendingBytes, 64<<20)
	set(&cfg.MaxUnapplied, 16<<20)
	set(&cfg.TrailingEntries, cmp.Or(disk.LogEntries(cfg.Journal), 4096))
	set(&cfg.TrailingBytes, 16<<20)
	set(&cfg.SnapshotChunkBytes, 256<<10)
	return cfg
}

func majorities(members []coterie.NodeID) (quorum.ReadWrite, error) {
	return quorum.Symmetric(quorum.Majority(members...))
}

// validate joins all faults of a Config with its defaults.
// alone reports whether the node bootstraps without asking a peer. Its cluster must not grow, see part.ErrAlone.
func (cfg Config) alone() bool { return !cfg.Join && len(cfg.Voters) == 1 }

func (cfg Config) validate() error {
	v := valid.New("paxos: Config.")
	v.Refuse(cfg.ID == "", "ID is empty")
	// With the same seed at each start, a wiped disk could generate its previous identity, and vote without its promises.
	v.Refuse(cfg.Seed == 0, "Seed is 0")
	_, voter := cfg.Voters[cfg.ID]
	switch {
	case cfg.Join:
	case len(cfg.Voters) == 0:
		v.Fail("Voters is empty; a node that is added to a cluster sets Join")
	case !voter:
		v.Fail("Voters does not name the node itself, %q; a node that is added to a cluster sets Join", cfg.ID)
	default:
		if _, err := newConfiguration(0, cfg.members(), cfg.Quorums); err != nil {
			v.Fail("Voters and Quorums: %w", err)
		}
	}
	v.Unit("ElectionTimeout", cfg.ElectionTimeout)
	v.Refuse(cfg.HeartbeatInterval <= 0 || cfg.ElectionTimeout < 2*cfg.HeartbeatInterval,
		"ElectionTimeout %v is less than twice HeartbeatInterval %v", cfg.ElectionTimeout, cfg.HeartbeatInterval)
	// A negative drift would make the lease outlast the promises, see part.Contact.Leased.
	v.Refuse(cfg.ClockDrift < 0 || cfg.ClockDrift > 0.5, "ClockDrift %g must be between 0 and 0.5", cfg.ClockDrift)
	v.Refuse(cfg.Alpha > 1<<20, "Alpha %d is over 1,048,576", cfg.Alpha)
	for _, f := range []struct {
		name  string
		value int
	}{
		{"Alpha", cfg.Alpha},
		{"MaxCommandBytes", cfg.MaxCommandBytes},
		{"MaxMessageBytes", cfg.MaxMessageBytes},
		{"MaxPendingBytes", cfg.MaxPendingBytes},
		{"MaxUnapplied", cfg.MaxUnapplied},
		{"SnapshotChunkBytes", cfg.SnapshotChunkBytes},
		{"TrailingBytes", cfg.TrailingBytes},
	} {
		v.Refuse(f.value < 0, "%s %d is negative", f.name, f.value)
	}
	return v.Err()
}

// members returns the members that a new cluster begins with, none on a node that joins.
func (cfg Config) members() []Member {
	// A joining node that took its Voters for members could begin a second cluster with other empty nodes.
	if cfg.Join {
		return nil
	}
	members := make([]Member, 0, len(cfg.Voters))
	for id, address := range cfg.Voters {
		members = append(members, Member{id, address})
	}
	slices.SortFunc(members, compareMembers)
	return members
}
