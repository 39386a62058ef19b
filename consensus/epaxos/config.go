package epaxos

import (
	"cmp"
	"fmt"
	"io"
	"log/slog"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/exposure"
	"github.com/coterie-go/coterie/internal/notice"
	"github.com/coterie-go/coterie/internal/replica"
	"github.com/coterie-go/coterie/internal/seam"
	"github.com/coterie-go/coterie/internal/valid"
	"github.com/coterie-go/coterie/transport"
)

// StateMachine is the application that the replicas keep equal. One goroutine calls Apply, Query, Snapshot and Restore. It
// may also be an [Affecter], a [UniqueApplier], a consensus.Checker, a consensus.Kinded, a consensus.Setter or a consensus.Settler.
//
// The limits of a Settler are the limits of the member whose name sorts first. After each start, that member proposes them once it
// has met all members, and all run a Settler. Until all members have met, members with different limits reject each other.
//
// A machine that wraps another one needs the method Unwrap() epaxos.StateMachine, as [coterie.StateMachine] explains.
// A wrapper of a UniqueApplier also needs its own ApplyUnique.
type StateMachine interface {
	// Apply executes a command. It must be deterministic, and must not change the command. The proposer gets the result.
	Apply(command []byte) (result []byte)
	// Conflicts reports whether the order of two commands can matter, for the state or for a result. It must be symmetric and
	// equal on all replicas. It runs beside the other methods, and must not look at the state. True is always safe.
	Conflicts(a, b []byte) bool
	// Query answers from the current state and changes nothing. The reader gets the error.
	Query(query []byte) (result []byte, err error)
	// Snapshot freezes the state and returns the function that writes it. That function runs beside Apply.
	Snapshot() (write func(io.Writer) error, err error)
	// Restore replaces the state by a snapshot of any replica.
	Restore(io.Reader) error
}

// Affecter is a StateMachine whose reads conflict only with some commands.
type Affecter interface {
	// Affects reports whether a command can change the response to a query. Like Conflicts, it must not look at the state.
	Affects(command, query []byte) bool
}

// UniqueApplier is a StateMachine that needs ids. ApplyUnique takes the place of Apply for each command that has a Unique: a
// number that is equal on all replicas, is never 0, and that no other command has. See coterie.Entry.Unique.
//
// Commands get their Unique once all members have run at one moment, each with a UniqueApplier. A silent member delays that.
// Earlier commands go to Apply on all replicas, also in a replay. From then on a member without the method stops.
type UniqueApplier interface {
	ApplyUnique(command []byte, unique uint64) (result []byte)
}

// checkWrapper rejects a state machine that hides an optional method by accident.
func checkWrapper(machine StateMachine) error {
	own := seam.CheckDeclared(machine, seam.Method[Affecter]("Affects"), seam.Method[UniqueApplier]("ApplyUnique"))
	if err := cmp.Or(replica.FindOn(machine).Hidden, own); err != nil {
		return err
	}
	inner, wrapped := coterie.As[UniqueApplier](machine)
	// ApplyUnique carries the commands, so it must not pass the wrapper by.
	if _, outermost := machine.(UniqueApplier); wrapped && !outermost {
		return fmt.Errorf("%T hides the method ApplyUnique of the %T that it wraps; give it that method too", machine, inner)
	}
	return nil
}

// Config configures a Node or a Core. Members reject each other if they differ in the names of Peers, in Timeout or in
// MaxCommandBytes.
type Config struct {
	ID           coterie.NodeID            // required
	Peers        map[coterie.NodeID]string // required; all members, including this node, with their addresses
	StateMachine StateMachine              // required; a Core only asks it for conflicts

	Timeout         time.Duration // the wait until others finish a silent replica's commands; five round trips or more; default 1 s
	MaxCommandBytes int           // the longest command or query; default 1 MiB, at most 4 MiB; beyond it coterie.ErrTooLarge
	MaxPendingBytes int           // the bytes of waiting calls, plus 128 a call; default 64 MiB; beyond it coterie.ErrOverloaded
	SnapshotBytes   int64         // memory of the commands that are executed between two snapshots; default 16 MiB
	Seed            uint64        // NewCore requires another one for each incarnation; Start generates one by default
	salt            uint64        // see greeting.Salted

	// Only Start uses the fields below.

	Dir       string              // the directory of the journal and the snapshots; required unless both are given
	Listen    string              // default: the address of this node in Peers
	TLS       *transport.Identity // mutual TLS between the nodes; required beyond the loopback
	Insecure  bool                // permits unencrypted traffic with unproven peers beyond the loopback
	Transport coterie.Transport   // replaces TCP; the Node does not close it
	Journal   coterie.Journal     // replaces Dir/log; the Node does not close it
	Snapshots coterie.Snapshots   // replaces Dir/snapshots
	Log       *slog.Logger        // default slog.Default from Warn up
}

const (
	maxBatchCommands = 256
	maxBatchBytes    = 256 << 10 // a larger command has an instance to itself
	maxFlights       = 256       // own instances that are not executed yet
	maxFlightBytes   = 4 << 20
	maxAhead         = 2048 // instances of one member beyond the executed ones
	maxCompared      = 2048 // commands of one member that a new batch is compared with
	maxUnapplied     = 16 << 20
	maxFetchBytes    = 8 << 20 // the size of the response to one Fetch

	// These estimates of memory are added to the bytes of the commands.
	callOverhead     = 128
	commandOverhead  = 40
	instanceOverhead = 320
)

func (cfg Config) withDefaults() Config {
	cfg.Timeout = cmp.Or(cfg.Timeout, time.Second)
	cfg.MaxCommandBytes = cmp.Or(cfg.MaxCommandBytes, 1<<20)
	cfg.MaxPendingBytes = cmp.Or(cfg.MaxPendingBytes, 64<<20)
	cfg.SnapshotBytes = cmp.Or(cfg.SnapshotBytes, 16<<20)
	cfg.Listen = cmp.Or(cfg.Listen, cfg.Peers[cfg.ID])
	cfg.Log = notice.Log(cfg.Log)
	return cfg
}

func (cfg Config) validateCore() error {
	v := valid.New("epaxos: Config.")
	v.Refuse(cfg.StateMachine == nil, "StateMachine is nil")
	if err := checkWrapper(cfg.StateMachine); err != nil {
		v.Fail("StateMachine: %w", err)
	}
	v.Refuse(cfg.MaxCommandBytes < 0 || cfg.MaxCommandBytes > maxFlightBytes,
		"MaxCommandBytes %d is not from 1 to %d", cfg.MaxCommandBytes, maxFlightBytes)
	v.Refuse(cfg.MaxPendingBytes < 0, "MaxPendingBytes %d is negative", cfg.MaxPendingBytes)
	v.Refuse(cfg.SnapshotBytes < 0, "SnapshotBytes %d is negative", cfg.SnapshotBytes)
	return v.Err()
}

func (cfg Config) validateNode() error {
	v := valid.New("epaxos: Config.")
	v.Refuse(cfg.Dir == "" && (cfg.Journal == nil || cfg.Snapshots == nil), "Dir is empty, and Journal and Snapshots are not both given")
	if t := cfg.Transport; t != nil {
		v.Refuse(t.LocalID() != cfg.ID, "Transport belongs to %q, not to %q", t.LocalID(), cfg.ID)
		v.Refuse(cfg.TLS != nil, "TLS has no effect on a given Transport")
		return v.Err()
	}
	for id, address := range cfg.Peers {
		if id == cfg.ID {
			address = cfg.Listen
		}
		v.Refuse(address == "" && len(cfg.Peers) > 1, "Peers has no address of %q", id)
	}
	if cfg.TLS == nil && !cfg.Insecure {
		err := exposure.CheckNode(cfg.ID, cfg.Listen, cfg.Peers)
		v.Refuse(err != nil, "TLS is nil, and %w", err)
	}
	return v.Err()
}

// checkSize rejects a call while calls of pending bytes wait. One call may always wait.
func checkSize(cfg *Config, command Command, pending int) error {
	switch size := len(command.Data); {
	case size > cfg.MaxCommandBytes && !command.barrier:
		return fmt.Errorf("epaxos: %w: %d bytes are over Config.MaxCommandBytes, %d", coterie.ErrTooLarge, size, cfg.MaxCommandBytes)
	case pending > 0 && pending+size+callOverhead > cfg.MaxPendingBytes:
		return fmt.Errorf("epaxos: %w: waiting calls fill Config.MaxPendingBytes, %d", coterie.ErrOverloaded, cfg.MaxPendingBytes)
	}
	return nil
}
