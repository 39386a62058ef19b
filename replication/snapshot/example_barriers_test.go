package snapshot_test

import (
	"encoding/binary"
	"fmt"
	"log"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/replication/snapshot"
	"github.com/coterie-go/coterie/transport/sim"
)

const (
	period  = time.Millisecond // the time between two numbers of a source
	barrier = 0                // the aligned barrier, which travels among the numbers
)

// stage is a node of the dataflow. Two sources each send the numbers 1 to 200, and the sink adds them.
type stage struct {
	coterie.Outbox
	value uint64 // the state: the last number of a source, or the sum of the sink

	saved   []byte         // the state at the aligned barrier
	blocked coterie.NodeID // the input whose aligned barrier came first
	held    []uint64       // the numbers behind that barrier

	next  time.Time     // the time at which the next number of the fast input is due
	pause time.Duration // the longest delay of the fast input
}

func encode(n uint64) []byte { return binary.BigEndian.AppendUint64(nil, n) }

func (s *stage) Replay([]byte) error  { return nil }
func (s *stage) Ready() coterie.Ready { return s.Take() }
func (s *stage) Tick(time.Time)       {}

func (s *stage) Step(now time.Time, from coterie.NodeID, payload []byte) error {
	switch n := binary.BigEndian.Uint64(payload); {
	case from == s.blocked:
		s.held = append(s.held, n)
	case n != barrier:
		s.add(now, from, n)
	case s.blocked == "":
		s.blocked = from
	default: // Both barriers are here, so no number from before them is in flight.
		s.saved = encode(s.value)
		for _, n := range s.held {
			s.add(now, s.blocked, n)
		}
		s.blocked, s.held = "", nil
	}
	return nil
}

func (s *stage) add(now time.Time, from coterie.NodeID, n uint64) {
	s.value += n
	if from == "fast" {
		if !s.next.IsZero() {
			s.pause = max(s.pause, now.Sub(s.next))
		}
		s.next = now.Add(period)
	}
}

type dataflow struct {
	*sim.World
	cores map[coterie.NodeID]*snapshot.Core // only unaligned barriers need these wrappers
	cut   snapshot.Cut
}

func (d *dataflow) stage(id coterie.NodeID) *stage { return d.Core(id).(*stage) }

// start builds a new world from a checkpoint, which may be empty. Only the links take time, and they keep their order.
func start(from snapshot.Cut) *dataflow {
	world, err := sim.New(sim.Config{Seed: 1, StepTime: -1, Disk: sim.Disk{Sync: sim.Fixed(0)}, Link: sim.Link{Latency: sim.Fixed(period)}})
	check(err)
	d := &dataflow{World: world, cores: map[coterie.NodeID]*snapshot.Core{}}
	keep := sim.EventFunc(func(_ time.Time, event any) { d.cut = event.(snapshot.Cut) })
	members := []coterie.NodeID{"fast", "slow", "sink"}
	for _, id := range members {
		s := new(stage)
		if state, ok := from.States[id]; ok {
			s.value = binary.BigEndian.Uint64(state)
		}
		d.cores[id], err = snapshot.Wrap(s, snapshot.Config{
			ID: id, Members: members, FIFO: true,
			State: func(coterie.Core) ([]byte, error) { return encode(s.value), nil },
		})
		check(err)
		check(d.Add(id, sim.Node{New: func(uint64) (coterie.Core, sim.App) { return d.cores[id], keep }}))
	}
	check(d.SetLink("slow", "sink", sim.Link{Latency: sim.Fixed(50 * period)}))
	for _, link := range from.Links {
		for _, payload := range link.InFlight {
			check(d.stage(link.To).Step(d.Now(), link.From, payload))
		}
	}
	d.produce("fast")
	d.produce("slow")
	return d
}

func (d *dataflow) produce(source coterie.NodeID) {
	if s := d.stage(source); s.value < 200 {
		check(d.Do(source, func(time.Time, coterie.Core) { s.value++; s.Send("sink", encode(s.value)) }))
		d.After(period, func() { d.produce(source) })
	}
}

// aligned saves the sink at its last barrier. Until then the sink holds back the fast input.
func aligned(d *dataflow) {
	for _, id := range []coterie.NodeID{"fast", "slow"} {
		s := d.stage(id)
		check(d.Do(id, func(time.Time, coterie.Core) { s.saved = encode(s.value); s.Send("sink", encode(barrier)) }))
	}
	check(d.RunUntil(func() bool { return d.stage("sink").saved != nil }, time.Second))
	d.cut.States = map[coterie.NodeID][]byte{}
	for _, id := range d.Nodes() {
		d.cut.States[id] = d.stage(id).saved
	}
}

// unaligned saves the sink at its first barrier, and then the numbers of the slow input up to the second barrier.
func unaligned(d *dataflow) {
	check(d.Do("fast", func(now time.Time, _ coterie.Core) { _, err := d.cores["fast"].Take(now); check(err) }))
	check(d.RunUntil(func() bool { return d.cut.ID != 0 }, time.Second))
	check(d.cut.Err)
}

func (d *dataflow) finish() (sum uint64) {
	check(d.Run(time.Second))
	return d.stage("sink").value
}

func size(cut snapshot.Cut) (bytes int) {
	for _, state := range cut.States {
		bytes += len(state)
	}
	for _, link := range cut.Links {
		for _, payload := range link.InFlight {
			bytes += len(payload)
		}
	}
	return bytes
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

// A dataflow with one slow input takes a checkpoint. Aligned barriers cost a pause, and unaligned barriers cost bytes.
func Example_barriers() {
	try := func(name string, checkpoint func(*dataflow)) {
		d := start(snapshot.Cut{})
		check(d.Run(100 * period))
		checkpoint(d)
		sum, restored := d.finish(), start(d.cut).finish()
		fmt.Printf("%s: pause %v, saved %d bytes, sum %d, after a restore %d\n", name, d.stage("sink").pause, size(d.cut), sum, restored)
	}
	fmt.Println("undisturbed: sum", start(snapshot.Cut{}).finish())
	try("aligned", aligned)
	try("unaligned", unaligned)
	// Output:
	// undisturbed: sum 40200
	// aligned: pause 48ms, saved 24 bytes, sum 40200, after a restore 40200
	// unaligned: pause 0s, saved 424 bytes, sum 40200, after a restore 40200
}
