package live

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/transport/sim"
)

// phase orders the changes of one moment. Old faults end first, so that consecutive faults do not overlap.
type phase int

const (
	ends phase = iota
	begins
	endsAtOnce // the end of a fault without duration
)

// change is the beginning or the end of a fault.
type change struct {
	at    time.Duration
	phase phase
	fault *fault
}

// prepare checks a schedule, and returns its changes in order.
func (f *Faults) prepare(schedule sim.Schedule) ([]change, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	clear(f.failed)
	if unknown := outside(slices.Concat(f.transports, f.diskNodesLocked()), f.cfg.Nodes); len(unknown) > 0 {
		return nil, fmt.Errorf("live: %w %q has a wrapper; add it to Config.Nodes", sim.ErrUnknownNode, unknown)
	}
	var changes []change
	for i, given := range schedule {
		each := &fault{Fault: given, seed: f.cfg.Seed + uint64(i)<<32, samplers: map[[2]coterie.NodeID]*sim.Sampler{}}
		err := f.findTouched(each)
		if err == nil {
			err = f.checkPlayableLocked(each)
		}
		if err != nil {
			return nil, fmt.Errorf("live: fault %d (%s): %w", i, given.Kind, err)
		}
		end := change{given.At + given.Duration, ends, each}
		if given.Duration == 0 {
			end.phase = endsAtOnce
		}
		changes = append(changes, change{given.At, begins, each}, end)
	}
	slices.SortStableFunc(changes, func(a, b change) int { return cmp.Or(cmp.Compare(a.at, b.at), cmp.Compare(a.phase, b.phase)) })
	return changes, f.checkMaxDown(changes)
}

func (f *Faults) findTouched(each *fault) error {
	if err := each.Validate(); err != nil {
		return err
	}
	if unknown := outside(slices.Concat(each.Nodes, each.To), f.cfg.Nodes); len(unknown) > 0 {
		return fmt.Errorf("%w %q", sim.ErrUnknownNode, unknown)
	}
	targeted := func(nodes []coterie.NodeID) bool { return len(outside(nodes, f.cfg.Targets)) == 0 }
	each.touched = distinct(each.Nodes)
	if each.Kind == sim.FaultCut || each.Kind == sim.FaultLink || each.Kind == sim.FaultFar {
		if len(each.touched) == 0 {
			each.touched = f.cfg.Nodes
		}
		if to := distinct(each.To); len(to) > 0 && targeted(to) && (!targeted(each.touched) || len(to) < len(each.touched)) {
			each.touched, each.incoming = to, true
		}
	}
	switch {
	case len(each.touched) == 0:
		return errors.New("its Nodes is empty")
	case !targeted(each.touched):
		return fmt.Errorf("it touches %q, outside Config.Targets", outside(each.touched, f.cfg.Targets))
	}
	return nil
}

func (f *Faults) checkPlayableLocked(each *fault) error {
	local := outside(each.touched, f.cfg.Remote)
	var wrapped []coterie.NodeID
	var wrapper string
	switch each.Kind {
	case sim.FaultPartition, sim.FaultCut, sim.FaultLink, sim.FaultFar:
		wrapped, wrapper = f.transports, "Transport"
	case sim.FaultDisk, sim.FaultStall, sim.FaultFull:
		if each.Kind == sim.FaultDisk && (each.Disk.Crash > 0 || each.Disk.Slow > 0) {
			return errors.New("only the simulator plays Disk.Crash and Disk.Slow; use a crash fault and Disk.Sync")
		}
		if f.ambiguous && f.onlyNodeLocked() == "" {
			return errors.New("the node of a wrapped disk is unclear; use JournalOf and SnapshotsOf")
		}
		wrapped, wrapper = f.diskNodesLocked(), "Journal or Snapshots"
	case sim.FaultCrash:
		if f.cfg.Crash == nil && len(local) > 0 {
			return errors.New("it needs Config.Crash and Config.Restart")
		}
		return nil
	default:
		return errors.New("only the simulator plays this kind")
	}
	if missing := outside(local, wrapped); len(missing) > 0 {
		return fmt.Errorf("%q has no wrapped %s; wrap it, or list the node in Config.Remote", missing, wrapper)
	}
	return nil
}

func (f *Faults) checkMaxDown(changes []change) error {
	touched := map[coterie.NodeID]int{}
	hint := ""
	for _, c := range changes {
		for _, node := range c.fault.touched {
			switch {
			case c.phase == begins:
				touched[node]++
			case c.fault.Kind == sim.FaultFull && f.cfg.Restart == nil:
				hint = "; without Config.Restart a node stays down after a full disk"
			case touched[node] == 1:
				delete(touched, node)
			default:
				touched[node]--
			}
		}
		if len(touched) > f.cfg.MaxDown {
			nodes := slices.Sorted(maps.Keys(touched))
			return fmt.Errorf("live: at %v faults touch %q, over Config.MaxDown, %d%s", c.at, nodes, f.cfg.MaxDown, hint)
		}
	}
	return nil
}
