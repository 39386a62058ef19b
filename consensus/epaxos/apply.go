package epaxos

import (
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/internal/compaction"
	"github.com/coterie-go/coterie/internal/greeting"
	"github.com/coterie-go/coterie/internal/replica"
	"github.com/coterie-go/coterie/internal/snap"
)

// ErrDiskLost stops a Node whose disk was wiped or replaced by an older copy. It has forgotten its votes, and must not vote
// again. Bring back the disk, or move the data to a new cluster. A new node also gets it if an address leads to another cluster.
var ErrDiskLost = errors.New("epaxos: this node has lost its disk")

// owner is a Node, or a simulation.
type owner interface {
	post(f func(now time.Time, core *Core))
	answer(id uint64, result []byte, err error)
	stop(cause error)
	leader() *replica.Leader // proposes the limits of the application; may be nil
}

// applier connects a Core to the runtime. Its methods belong to the applying goroutine, except route.
type applier struct {
	*replica.Applier
	cfg      Config
	owner    owner
	reporter greeting.Reporter
	machine  *replica.Machine // its Index counts the last restore as 1, and then the commands; at 0 the directory gets no kind
	sessions []results        // by member
	untold   int              // bytes applied since the last call of Core.Applied
}

// unordered makes a coterie.StateMachine of an application, which sees neither an index nor a time.
type unordered struct {
	StateMachine
	unique UniqueApplier // may be nil
}

func (u unordered) Apply(e coterie.Entry) []byte {
	if e.Unique != 0 && u.unique != nil {
		return u.unique.ApplyUnique(e.Command, e.Unique)
	}
	return u.StateMachine.Apply(e.Command)
}

// Methods implements replica.Wrapper.
func (u unordered) Methods() replica.Methods { return replica.FindOn(u.StateMachine) }

// newApplier makes the runtime of a replica. The simulator is nil outside of simulations.
func newApplier(cfg Config, o owner, simulator *replica.Simulator) (a *applier, err error) {
	unique, _ := cfg.StateMachine.(UniqueApplier)
	a = &applier{
		cfg: cfg, owner: o, sessions: make([]results, len(cfg.Peers)),
		machine: replica.NewMachine("epaxos", unordered{cfg.StateMachine, unique}, compaction.Spacing{}), // the Core spaces the snapshots
	}
	a.Applier, err = replica.New(replica.Config{
		Node: cfg.ID, Incarnation: cfg.Seed, Machine: a.machine, Log: cfg.Log, Simulator: simulator,
		Journal:   cfg.Journal,
		Directory: snap.Directory{Files: cfg.Snapshots, Package: "epaxos", Corrupt: consensus.ErrCorruptSnapshot},
		Closed:    errStopped, LogMissing: fmt.Errorf("epaxos: %w", consensus.ErrLogMissing),
		Event: a.perform, Stopped: o.stop, Restore: a.restore, Diverged: a.diverged, Leader: o.leader(),
		Capture: func() (func(io.Writer) error, error) { return a.machine.Capture(encodeSessions(a.sessions)) },
	})
	return a, err
}

// route takes an event on the goroutine of the Core.
func (a *applier) route(_ time.Time, event any) {
	switch e := event.(type) {
	case consensus.ReadChunk:
		a.ReadChunk(e.Name, e.Offset, e.Limit, func(data []byte, err error) {
			a.owner.post(func(now time.Time, core *Core) { core.ChunkRead(now, e.ID, data, err) })
		})
	case consensus.WriteChunk:
		a.WriteChunk(snap.File(e.Snapshot), e.Offset, e.Data, func(err error) {
			a.owner.post(func(now time.Time, core *Core) { core.ChunkWritten(now, e.ID, err) })
		})
	case consensus.Installed:
		a.Expect(snap.File(e.Snapshot))
		a.Put(event)
	default:
		a.Put(event)
	}
}

// perform performs one event. After an error the replica stops.
func (a *applier) perform(event any) error {
	switch e := event.(type) {
	case Executed:
		return a.apply(e)
	case consensus.Rejected:
		a.owner.answer(e.ID, nil, e.Err)
	case consensus.SnapshotDue:
		a.SnapshotNow(func(file snap.File, err error) {
			a.owner.post(func(now time.Time, core *Core) { core.Compact(now, consensus.Snapshot(file), err) })
		})
	case consensus.Installed:
		a.cfg.Log.Info("epaxos: restoring a snapshot", "node", a.cfg.ID, "name", e.Snapshot.Name, "bytes", e.Snapshot.Size)
		return a.Install(1, snap.File(e.Snapshot))
	case consensus.Superseded:
		a.Supersede(e.Name)
	case greeting.Report:
		a.reporter.Log(a.cfg.Log, e)
	case peerChanged:
		a.logPeer(e)
	case DiskLost:
		return fmt.Errorf("%w: %s knew a newer state of %s", ErrDiskLost, e.Witness, a.cfg.ID)
	}
	return nil
}

func (a *applier) logPeer(e peerChanged) {
	switch e.presence {
	case present:
		a.cfg.Log.Info("epaxos: a peer is back", "node", a.cfg.ID, "peer", e.id)
	case silent:
		a.cfg.Log.Info("epaxos: a peer is silent", "node", a.cfg.ID, "peer", e.id)
	case missing:
		a.cfg.Log.Warn("epaxos: a peer stays silent; start it, or check its address", "node", a.cfg.ID, "peer", e.id)
	}
}

func (a *applier) apply(e Executed) error {
	if _, ok := a.cfg.StateMachine.(UniqueApplier); !ok && e.Unique != 0 {
		return errors.New("epaxos: the other members apply a command by ApplyUnique, which this state machine lacks; add the method")
	}
	session := &a.sessions[e.id.owner]
	session.release(e.batch)
	err := a.machine.Advance(a.machine.Index+1, len(e.Commands), func(i int) (size int, _ error) {
		var result []byte
		var err error
		command := e.Commands[i]
		switch {
		case command.once:
			result = session.applyOnce(a.machine, e.uniqueOf(i), command)
		case !command.Read:
			result = a.machine.ApplyUnordered(e.uniqueOf(i), command.Data)
		case e.Own && !command.barrier:
			result, err = a.machine.Query(command.Data)
		case e.batch.barrier:
			a.CompareAt(e.id.place(i), command.Data)
		}
		if e.Own {
			a.owner.answer(command.ID, result, err)
		}
		return len(command.Data), nil
	})
	// Each report costs the Core a round, and the Core only needs it long before its backlog is full.
	if a.untold += e.batch.memory(); a.untold >= maxUnapplied/16 {
		a.untold = 0
		sequence := e.Sequence
		a.owner.post(func(now time.Time, core *Core) { core.Applied(now, sequence) })
	}
	return err
}

func (a *applier) restore(index uint64, r io.Reader) error {
	sessions, err := readSessions(r, len(a.sessions))
	if err != nil {
		return err
	}
	a.sessions = sessions
	return a.machine.Restore(index, r)
}
