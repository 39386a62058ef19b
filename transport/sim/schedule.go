package sim

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/coterie-go/coterie"
)

// FaultKind is the kind of a Fault.
type FaultKind string

// The kinds of Fault. Each ends after its Duration by itself.
const (
	FaultCrash     FaultKind = "crash"     // Nodes crash, and restart at the end
	FaultPause     FaultKind = "pause"     // Nodes stand still
	FaultStall     FaultKind = "stall"     // the disks of Nodes hang
	FaultPartition FaultKind = "partition" // Nodes and all others are cut off from each other
	FaultCut       FaultKind = "cut"       // links from Nodes to To are cut, one-way; none named is all
	FaultLink      FaultKind = "link"      // links from Nodes to To behave as Link; none named is all
	FaultDisk      FaultKind = "disk"      // disks of Nodes behave as Disk
	FaultDrift     FaultKind = "drift"     // clocks of Nodes go fast by Drift
	FaultJump      FaultKind = "jump"      // wall clocks of Nodes jump by Jump, and back at the end
)

// More kinds of Fault, for protocols that are made to survive them. A schedule has them only if Limits.Kinds names them.
const (
	FaultFar     FaultKind = "far"     // links from Nodes to To behave as FarLink; none named is all
	FaultFull    FaultKind = "full"    // on the disks of Nodes every Append and every snapshot fails, which stops a node that saves
	FaultWipe    FaultKind = "wipe"    // Nodes crash, and restart at the end with an empty disk
	FaultRewind  FaultKind = "rewind"  // Nodes crash, and restart at the end with a copy of their disk that is older by Age
	FaultForeign FaultKind = "foreign" // Nodes, and To of another cluster, reach each other under the names of their peers
)

// FaultKinds lists the kinds that DrawSchedule generates by default. Every protocol must survive them.
func FaultKinds() []FaultKind {
	return []FaultKind{FaultCrash, FaultPause, FaultStall, FaultPartition, FaultCut, FaultLink, FaultDisk, FaultDrift, FaultJump}
}

// Fault is one thing that goes wrong, as plain data. Where two of FaultLink, FaultDisk or FaultDrift overlap on one link or
// node, the later one replaces the earlier for good.
type Fault struct {
	At       time.Duration    `json:"at"`              // when it begins, from the time of Apply
	Duration time.Duration    `json:"duration"`        // how long it lasts
	Kind     FaultKind        `json:"kind"`            // the kind of the fault
	Nodes    []coterie.NodeID `json:"nodes,omitempty"` // the affected nodes
	To       []coterie.NodeID `json:"to,omitempty"`    // receivers in FaultCut, FaultLink and FaultFar; the others in FaultForeign
	Link     *Link            `json:"link,omitempty"`  // for FaultLink
	Disk     *Disk            `json:"disk,omitempty"`  // for FaultDisk; Slow is not sampled again
	Drift    float64          `json:"drift,omitempty"` // for FaultDrift, in parts per million
	Jump     time.Duration    `json:"jump,omitempty"`  // for FaultJump
	Age      time.Duration    `json:"age,omitempty"`   // for FaultRewind; at most back to the time of Apply
}

// Schedule lists the faults of a run and their times. It is plain data that can be generated, shrunk, written as JSON and
// kept as a test.
type Schedule []Fault

// End returns the time from Apply to the end of the last fault.
func (s Schedule) End() time.Duration {
	end := time.Duration(0)
	for _, f := range s {
		end = max(end, f.At+f.Duration)
	}
	return end
}

// String gives one fault per line.
func (s Schedule) String() string {
	var b strings.Builder
	for _, f := range s {
		fmt.Fprintf(&b, "%v to %v: %v\n", f.At, f.At+f.Duration, f)
	}
	return b.String()
}

// String describes the fault and the nodes that it affects.
func (f Fault) String() string {
	switch f.Kind {
	case FaultCut, FaultFar:
		return fmt.Sprintf("%s %s to %s", f.Kind, all(f.Nodes), all(f.To))
	case FaultForeign:
		return fmt.Sprintf("foreign %v and %v", f.Nodes, f.To)
	case FaultRewind:
		return fmt.Sprintf("rewind %v by %v", f.Nodes, f.Age)
	case FaultLink:
		return fmt.Sprintf("link %s to %s %v", all(f.Nodes), all(f.To), f.Link)
	case FaultDisk:
		return fmt.Sprintf("disk %v %v", f.Nodes, f.Disk)
	case FaultDrift:
		return fmt.Sprintf("drift %v by %.3g ppm", f.Nodes, f.Drift)
	case FaultJump:
		return fmt.Sprintf("jump %v by %v", f.Nodes, f.Jump)
	case FaultCrash, FaultPause, FaultStall, FaultPartition, FaultFull, FaultWipe:
	}
	return fmt.Sprintf("%s %v", f.Kind, f.Nodes)
}

// all names the nodes, of which none means all.
func all(nodes []coterie.NodeID) string {
	if len(nodes) == 0 {
		return "all"
	}
	return fmt.Sprint(nodes)
}

// Apply schedules the faults, with their times counted from now. An error names the fault that is wrong, and then no
// fault happens.
func (w *World) Apply(s Schedule) error {
	for i, f := range s {
		if err := w.validate(f); err != nil {
			return fmt.Errorf("sim: fault %d (%s): %w", i, f.Kind, err)
		}
	}
	for _, f := range s {
		w.faults++
		id := w.faults
		copies := map[coterie.NodeID]DiskCopy{}
		if f.Kind == FaultRewind {
			w.After(f.At-f.Age, func() {
				for _, id := range f.Nodes {
					copies[id] = w.CopyDisk(id)
				}
			})
		}
		w.After(f.At, func() { w.begin(f, id, copies) })
	}
	return nil
}

// Play applies a schedule, runs the world until the schedule is over and heals everything. Afterwards the protocol must
// make progress.
func (w *World) Play(s Schedule) error {
	if err := w.Apply(s); err != nil {
		return err
	}
	if err := w.Run(s.End()); err != nil {
		return err
	}
	w.HealAll()
	return w.err
}

func (w *World) validate(f Fault) error {
	for _, id := range slices.Concat(f.Nodes, f.To) {
		if _, ok := w.index[id]; !ok {
			return fmt.Errorf("%w %q", ErrUnknownNode, id)
		}
	}
	return f.Validate()
}

// Validate returns an error if the kind, the times or the settings of the fault are wrong. It does not check the ids of nodes.
func (f Fault) Validate() error {
	if f.At < 0 || f.Duration < 0 || f.At > longest || f.Duration > longest {
		return fmt.Errorf("its At %v and Duration %v must be from 0 to %v", f.At, f.Duration, longest)
	}
	switch f.Kind {
	case FaultCrash, FaultPause, FaultStall, FaultPartition, FaultCut, FaultFar, FaultFull, FaultWipe:
	case FaultForeign:
		if len(f.Nodes) == 0 || len(f.To) == 0 {
			return errors.New("it needs Nodes and To, of two clusters")
		}
	case FaultRewind:
		if f.Age < 0 {
			return fmt.Errorf("its Age is %v; it must not be negative", f.Age)
		}
	case FaultLink:
		if f.Link == nil {
			return errors.New("its Link is nil")
		}
		return f.Link.withDefaults().validate()
	case FaultDisk:
		if f.Disk == nil {
			return errors.New("its Disk is nil")
		}
		return f.Disk.withDefaults().validate()
	case FaultDrift:
		if !validDrift(f.Drift) {
			return fmt.Errorf("its Drift is %v ppm; it must be from -500,000 to 1,000,000", f.Drift)
		}
	case FaultJump:
		if f.Jump.Abs() > farthest {
			return fmt.Errorf("its Jump is %v; it must be at most %v either way", f.Jump, farthest)
		}
	default:
		return fmt.Errorf("unknown kind; known are %v", append(FaultKinds(), FaultFar, FaultFull, FaultWipe, FaultRewind, FaultForeign))
	}
	return nil
}

// begin lets a fault happen and queues its end. Links and disks check the clock themselves; for them the end is only
// traced. copies are the older disks that a FaultRewind brings back.
func (w *World) begin(f Fault, id uint64, copies map[coterie.NodeID]DiskCopy) {
	if w.trace != nil {
		w.trace.add(entry{at: w.now, kind: traceFault, node: -1, peer: -1, id: id, text: f.String()})
	}
	until := w.now + int64(f.Duration)
	healed := w.healed
	switch f.Kind {
	case FaultPartition:
		w.split(until, [][]coterie.NodeID{f.Nodes})
	case FaultCut:
		w.eachLink(f, func(l *link) { l.cutUntil = max(l.cutUntil, until) })
	case FaultLink:
		set := f.Link.withDefaults()
		w.eachLink(f, func(l *link) { l.override, l.overrideUntil = &set, until })
	case FaultFar:
		set := FarLink().withDefaults()
		w.eachLink(f, func(l *link) { l.override, l.overrideUntil = &set, until })
	case FaultCrash, FaultPause, FaultStall, FaultDisk, FaultDrift, FaultJump, FaultFull, FaultWipe, FaultRewind, FaultForeign:
		for _, id := range f.Nodes {
			w.must(id).suffer(f, until, copies[id])
		}
	}
	w.After(f.Duration, func() {
		if w.trace != nil {
			w.trace.add(entry{at: w.now, kind: traceFaultEnd, node: -1, peer: -1, id: id})
		}
		if w.healed != healed {
			return // HealAll has undone it
		}
		for _, id := range f.Nodes {
			w.must(id).recover(f)
		}
	})
}

func (n *node) suffer(f Fault, until int64, older DiskCopy) {
	switch f.Kind {
	case FaultCrash:
		n.crashUntil(until)
	case FaultWipe, FaultRewind:
		n.crashUntil(until)
		n.disk.restore(older)
	case FaultFull:
		n.disk.fullUntil = max(n.disk.fullUntil, until)
	case FaultForeign:
		for _, other := range f.To {
			n.meet(n.w.must(other), until)
		}
	case FaultPause:
		n.pause(until)
	case FaultStall:
		n.stall(until)
	case FaultDisk:
		n.disk.override, n.disk.overrideUntil = f.Disk.withDefaults(), until
	case FaultDrift:
		n.clock.SetDrift(f.Drift)
	case FaultJump:
		n.clock.Jump(f.Jump)
	case FaultPartition, FaultCut, FaultLink, FaultFar:
	}
}

func (n *node) crashUntil(until int64) {
	if n.up {
		n.crash()
	} else if until <= n.downUntil {
		return // it is down for longer already
	}
	n.comeBack(until - n.w.now)
}

func (n *node) recover(f Fault) {
	switch f.Kind {
	case FaultPause:
		n.goOn(traceResume)
	case FaultStall:
		n.goOn(traceUnstall)
	case FaultDrift:
		n.clock.setRate(n.clock.basePPB)
	case FaultJump:
		n.clock.Jump(-f.Jump)
	case FaultCrash, FaultPartition, FaultCut, FaultLink, FaultDisk, FaultFar, FaultFull, FaultWipe, FaultRewind, FaultForeign: // end by the clock
	}
}

// eachLink calls f with each link from a node of Nodes to a node of To. An empty list means all nodes.
func (w *World) eachLink(f Fault, do func(*link)) {
	from, to := f.Nodes, f.To
	if len(from) == 0 {
		from = w.Nodes()
	}
	if len(to) == 0 {
		to = w.Nodes()
	}
	for _, a := range from {
		for _, b := range to {
			if a != b {
				do(w.must(a).link(w.must(b).index))
			}
		}
	}
}
