package paxos

import (
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/internal/valid"
	"github.com/coterie-go/coterie/quorum"
	"github.com/coterie-go/coterie/transport"
)

// Config configures a Node or a Core. A Core needs ID, Voters and Seed, and uses the other fields of the protocol. A
// Node needs ID, Voters, StateMachine and Dir.
type Config struct {
	// ID names this node for ever.
	ID coterie.NodeID
	// Voters are the first members of a new cluster and their addresses. They must be the same on each of them: nodes
	// that differ refuse each other, and log that. The cluster begins when all of them have greeted, or after 60
	// election timeouts. Later the log holds the members, and Voters only gives addresses. To add a node, start it with
	// Join and call Reconfigure. An address may be empty if the Transport knows it.
	Voters map[coterie.NodeID]string
	// Join is set on a node that is added to a running cluster by Reconfigure: it begins without a configuration and
	// learns it. Voters then names members to be reached first. An empty node with Join only learns, and has Metrics.Unsure,
	// until a leader adds it or confirms its new disk. Join is also the setting for a member that has lost its disk.
	Join bool
	// Quorums makes the quorum system of a set of members, the same on every node. Its reads elect (phase 1), and its
	// writes replicate (phase 2). Every read quorum meets every write quorum. The members are sorted. Default
	// quorum.Majority for both. The system of the present members must not change: a node with another system is refused, or
	// does not start. To change it, give another system for other members, and call Reconfigure with those.
	Quorums func(members []coterie.NodeID) (quorum.ReadWrite, error)

	// StateMachine is the application.
	StateMachine coterie.StateMachine
	// Dir is the node's folder, for its log and its snapshots.
	Dir string
	// TLS proves the identities of this node and of the others to each other. Without it everything travels in the clear.
	TLS *transport.Identity
	// Listen is where to accept the other nodes, if not at the node's own address in Voters.
	Listen string
	// Transport is used instead of TCP at the addresses; the node does not close it. It gets the members' addresses
	// if transport.Locator accepts it. Unless it is a channel of a transport.Mux, followers need Driver.Forward to serve sessions.
	Transport coterie.Transport
	// Journal and Snapshots are used instead of Dir; the node does not close them.
	Journal   coterie.Journal
	Snapshots coterie.Snapshots
	// Driver says how the state machine is driven. Its Transport, Journal, Snapshots and StateMachine are set by Start.
	Driver consensus.Config
	// Log receives reports of faults; default silent.
	Log *slog.Logger

	// Seed is where time-outs are drawn from; another one for each incarnation. NewCore wants one; Start draws one if
	// it is 0.
	Seed uint64

	// ElectionTimeout is the silence of the leader after which a node begins a ballot of its own. Each node draws a time between
	// one and two timeouts. The nodes may have different timeouts: leases last for the shortest one. Default 1 s.
	// A response waits for an fsync, so slow disks need a longer timeout.
	ElectionTimeout time.Duration
	// HeartbeatInterval is the longest that a leader is silent. Default a tenth of ElectionTimeout.
	HeartbeatInterval time.Duration
	// LeaseReads lets a leader answer reads without a round of messages, as long as a phase 2 quorum has promised to take part in no
	// other node's ballot. They are linearizable only if no node's clock runs faster or slower than real time by more
	// than ClockDrift. While a member has not told its ElectionTimeout, because it is down or runs an old version, the leader
	// asks for each read.
	LeaseReads bool
	// ClockDrift is how much clocks may gain or lose, as a fraction. Default 0.05; at most 0.5.
	ClockDrift float64

	// Alpha is how many slots beyond the last chosen slot may be proposed. A new configuration therefore comes into
	// force Alpha slots after the slot that holds it (Lamport 2001, §3). A cluster keeps its first Alpha: a node with
	// another Alpha is refused, or does not start. Default 4096.
	Alpha int
	// MaxCommandBytes is the longest command. A longer one is ErrTooLarge. The least value of all members counts. Default 1 MiB.
	MaxCommandBytes int
	// MaxMessageBytes is how many bytes of commands one message carries; it always carries one. Default 512 KiB.
	// After the transport has refused a message, the batches get shorter by themselves.
	MaxMessageBytes int
	// MaxPendingBytes is how many bytes of commands may wait to be chosen; more are ErrOverloaded. Default 64 MiB.
	MaxPendingBytes int
	// MaxUnapplied is how many bytes of commands may be emitted beyond Applied. Default 16 MiB.
	MaxUnapplied int
	// TrailingEntries are kept in memory and in the journal before a snapshot, for nodes that are a little late.
	// Default 4096; negative is none. Their commands have at most TrailingBytes, by default 16 MiB. While another node fetches the
	// snapshot, a Core keeps four times as many bytes, so that the slots behind it are there. A Node keeps those slots on its disk.
	TrailingEntries int
	TrailingBytes   int
	// SnapshotChunkBytes is the size of the pieces a snapshot travels in. Default 256 KiB.
	SnapshotChunkBytes int

	driven bool // a Driver runs the Core; set by Start
}

// ErrTooLarge is returned for a command longer than Config.MaxCommandBytes. Nothing was done; make it shorter.
var ErrTooLarge = fmt.Errorf("paxos: command %w", coterie.ErrTooLarge)

// ErrBusy is returned by Reconfigure while another configuration is on its way. Nothing was done; try later.
var ErrBusy = errors.New("paxos: a reconfiguration is under way")

// ErrInvalidChange is returned by Reconfigure for members that cannot be: none, or without a quorum system.
// Without Config.Transport, it is also returned for an address without a port.
var ErrInvalidChange = errors.New("paxos: invalid members")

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
	set(&cfg.TrailingEntries, 4096)
	set(&cfg.TrailingBytes, 16<<20)
	set(&cfg.SnapshotChunkBytes, 256<<10)
	return cfg
}

func majorities(members []coterie.NodeID) (quorum.ReadWrite, error) {
	return quorum.Symmetric(quorum.Majority(members...))
}

// validate joins all faults of a Config with its defaults.
func (cfg Config) validate() error {
	v := valid.New("paxos: Config.")
	v.Refuse(cfg.ID == "", "ID is empty")
	// With the same seed at each start, a wiped disk could draw its former identity, and vote without its promises.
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
	v.Refuse(cfg.HeartbeatInterval <= 0 || cfg.ElectionTimeout < 2*cfg.HeartbeatInterval,
		"ElectionTimeout %v is less than twice HeartbeatInterval %v", cfg.ElectionTimeout, cfg.HeartbeatInterval)
	// A negative drift would make the lease outlast the promises, see part.Contact.Leased.
	v.Refuse(cfg.ClockDrift < 0 || cfg.ClockDrift > 0.5, "ClockDrift %g is not within 0 and 0.5", cfg.ClockDrift)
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
