package quorum

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/enum"
	"github.com/coterie-go/coterie/internal/wire"
)

// Profile describes the performance of one node.
type Profile struct {
	Reads   float64       // reads per second it can serve; default 1
	Writes  float64       // writes per second it can serve; default 1
	Latency time.Duration // the node's response time
}

// Share is one phase of a varying workload: a read fraction and how often it applies.
type Share struct {
	ReadFraction float64 // the fraction of requests that are reads, from 0 to 1
	Weight       float64 // how often, in proportion to the other shares
}

// Objective is the quantity that a strategy minimizes.
type Objective uint8

// The objectives of a Model.
const (
	Load    Objective = iota // the least work for the busiest node, so the most throughput
	Network                  // the fewest messages
	Latency                  // the shortest time to a quorum
)

// String returns a name such as "load".
func (o Objective) String() string { return enum.Name(o, "load", "network", "latency") }

// Model describes a workload, the nodes that serve it, and the objective. The zero Model is a workload of writes
// only, on nodes that serve one request per second without delay, optimized for load.
type Model struct {
	ReadFraction float64                    // the fraction of requests that are reads, from 0 to 1
	Mix          []Share                    // replaces ReadFraction for a workload that varies over time
	Nodes        map[coterie.NodeID]Profile // a node that is not named has the zero Profile
	Failures     int                        // the number of node failures that each chosen set must tolerate
	Optimize     Objective                  // what to minimize; default Load

	MaxLoad    float64       // limit on the load; 0 means no limit
	MaxNetwork float64       // limit on the nodes asked per request, on average; 0 means no limit
	MaxLatency time.Duration // limit on the latency, on average; 0 means no limit
}

// ErrNoStrategy is returned when no choice of quorums meets the limits of a Model. Relax the limits, or choose
// another system.
var ErrNoStrategy = errors.New("quorum: no strategy satisfies the limits")

// maxCells limits the tableau of the linear program to 64 MiB.
const maxCells = 1 << 22

// Choice is a set of nodes to ask, and its probability.
type Choice struct {
	Set         Set
	Probability float64
}

// Strategy chooses at random which nodes to ask. It is a probability distribution over read quorums and another over
// write quorums (Naor and Wool 1998). It is immutable and is safe for concurrent use.
type Strategy struct {
	rw            ReadWrite
	reads, writes []Choice
}

// Reads returns the sets chosen for reads, the most probable first. The caller owns the slice.
func (s Strategy) Reads() []Choice { return slices.Clone(s.reads) }

// Writes returns the sets chosen for writes, the most probable first. The caller owns the slice.
func (s Strategy) Writes() []Choice { return slices.Clone(s.writes) }

// System returns the system that the strategy chooses from.
func (s Strategy) System() ReadWrite { return s.rw }

// PickRead randomly chooses the nodes to ask for a read. A zero Strategy returns 0.
func (s Strategy) PickRead(r *rand.Rand) Set { return pick(s.reads, r.Float64()) }

// PickWrite randomly chooses the nodes to ask for a write. A zero Strategy returns 0.
func (s Strategy) PickWrite(r *rand.Rand) Set { return pick(s.writes, r.Float64()) }

func pick(choices []Choice, at float64) Set {
	for _, c := range choices {
		if at < c.Probability {
			return c.Set
		}
		at -= c.Probability
	}
	if len(choices) == 0 {
		return 0
	}
	return choices[0].Set // the probabilities sum to a little less than 1
}

// NewStrategy returns a strategy with the given sets and weights. The weights need not sum to 1. Each set must be a
// quorum.
func (rw ReadWrite) NewStrategy(reads, writes map[Set]float64) (Strategy, error) {
	r, err := normalize("reads", reads, rw.IsRead)
	if err != nil {
		return Strategy{}, err
	}
	w, err := normalize("writes", writes, rw.IsWrite)
	if err != nil {
		return Strategy{}, err
	}
	return Strategy{rw: rw, reads: r, writes: w}, nil
}

func normalize(what string, weights map[Set]float64, isQuorum func(Set) bool) ([]Choice, error) {
	var choices []Choice
	total := 0.0
	for _, set := range slices.Sorted(maps.Keys(weights)) {
		w := weights[set]
		if !isQuorum(set) {
			return nil, fmt.Errorf("quorum: strategy for %s has a set that is not a quorum: %b", what, set)
		}
		if !(w >= 0) || w > 1e300 {
			return nil, fmt.Errorf("quorum: strategy for %s has weight %v", what, w)
		}
		total += w
		choices = append(choices, Choice{set, w})
	}
	if !(total > 0) {
		return nil, fmt.Errorf("quorum: strategy for %s has no weight", what)
	}
	for i := range choices {
		choices[i].Probability /= total
	}
	return likeliest(choices), nil
}

// likeliest removes sets with probability 0 and sorts the others by probability, then by set.
func likeliest(choices []Choice) []Choice {
	choices = slices.DeleteFunc(choices, func(c Choice) bool { return c.Probability <= 0 })
	slices.SortStableFunc(choices, func(a, b Choice) int {
		switch {
		case a.Probability > b.Probability:
			return -1
		case a.Probability < b.Probability:
			return 1
		}
		return 0
	})
	return choices
}

// Uniform returns the strategy that chooses equally often among all minimal sets that survive the given number of
// failures.
func (rw ReadWrite) Uniform(failures int) (Strategy, error) {
	reads, writes, err := rw.candidates(failures, MaxNodes, limited())
	if err != nil {
		return Strategy{}, err
	}
	even := func(sets []Set) []Choice {
		choices := make([]Choice, len(sets))
		for i, s := range sets {
			choices[i] = Choice{s, 1 / float64(len(sets))}
		}
		return choices
	}
	return Strategy{rw: rw, reads: even(reads), writes: even(writes)}, nil
}

// candidates returns the minimal sets that remain quorums after the given number of failures. It returns an error if
// a linear program with so many rows cannot hold them.
func (rw ReadWrite) candidates(failures, rows int, e *effort) (reads, writes []Set, err error) {
	if err := errors.Join(rw.read.Err(), rw.write.Err()); err != nil {
		return nil, nil, err
	}
	if failures < 0 {
		return nil, nil, fmt.Errorf("quorum: Failures is %d", failures)
	}
	collect := func(what string, s *system) ([]Set, error) {
		var sets []Set
		for set := range minimal(s.all(), s.resilientTo(failures, e), each, e) {
			if sets = append(sets, set); len(sets)*rows > maxCells {
				return nil, fmt.Errorf("%w: too many minimal %s quorums, over %d", ErrTooLarge, what, len(sets))
			}
		}
		if err := e.spend(0); err != nil {
			return nil, err
		}
		if len(sets) == 0 {
			return nil, fmt.Errorf("%w: no set of nodes is a %s quorum despite %d failures", ErrNoStrategy, what, failures)
		}
		return sets, nil
	}
	if reads, err = collect("read", rw.read.s); err != nil {
		return nil, nil, err
	}
	if writes, err = collect("write", rw.write.s); err != nil {
		return nil, nil, err
	}
	return reads, writes, nil
}

// Strategy returns the best strategy for the model, by linear programming over the minimal quorums (Whittaker et al.
// 2021, §4). It returns ErrNoStrategy if the limits cannot be met. The effort grows with the number of minimal
// quorums; some tens of thousands are the limit. Beyond that, or if the program takes too long, it returns
// ErrTooLarge.
func (rw ReadWrite) Strategy(m Model) (Strategy, error) { return rw.strategy(m, limited()) }

func (rw ReadWrite) strategy(m Model, e *effort) (Strategy, error) {
	v, err := m.view(rw)
	if err != nil {
		return Strategy{}, err
	}
	reads, writes, err := rw.candidates(m.Failures, len(v.shares)*len(v.profiles)+5, e)
	if err != nil {
		return Strategy{}, err
	}
	p := v.program(m, rw, reads, writes)
	x, err := p.solve(e)
	if errors.Is(err, errInfeasible) {
		return Strategy{}, ErrNoStrategy
	}
	if err != nil {
		return Strategy{}, err
	}
	s := Strategy{rw: rw}
	choose := func(sets []Set, x []float64) []Choice {
		choices, total := make([]Choice, len(sets)), 0.0
		for i, set := range sets {
			if x[i] > 1e-10 { // less is rounding
				choices[i] = Choice{set, x[i]}
				total += x[i]
			}
		}
		for i := range choices {
			choices[i].Probability /= total
		}
		return likeliest(choices)
	}
	s.reads, s.writes = choose(reads, x), choose(writes, x[len(reads):])
	return s, nil
}

// program builds the linear program. Its variables are the probabilities of the read sets, the probabilities of the
// write sets, and one load for each share of the workload. The unit of load is the time that the slowest node takes
// for one request.
func (v *view) program(m Model, rw ReadWrite, reads, writes []Set) *program {
	sets, nodes := len(reads)+len(writes), len(v.profiles)
	blank := func() []float64 { return make([]float64, sets+len(v.shares)) }
	load, network, latency := blank(), blank(), blank()
	isRead, isWrite := blank(), blank()
	for i, set := range reads {
		isRead[i] = 1
		network[i] = v.meanReads * float64(set.Len()) / float64(nodes)
		latency[i] = v.meanReads * v.latency(set, rw.IsRead) / v.slowLatency
	}
	for i, set := range writes {
		i += len(reads)
		isWrite[i] = 1
		network[i] = (1 - v.meanReads) * float64(set.Len()) / float64(nodes)
		latency[i] = (1 - v.meanReads) * v.latency(set, rw.IsWrite) / v.slowLatency
	}
	p := &program{equations: 2, rows: [][]float64{isRead, isWrite}, limits: []float64{1, 1}}
	for k, share := range v.shares {
		load[sets+k] = share.Weight
		for node, profile := range v.profiles {
			row := blank()
			fill(row, reads, node, share.ReadFraction*v.slowest/profile.Reads)
			fill(row[len(reads):], writes, node, (1-share.ReadFraction)*v.slowest/profile.Writes)
			row[sets+k] = -1
			p.rows, p.limits = append(p.rows, row), append(p.limits, 0)
		}
	}
	p.begin = func(t *tableau) { // the first read, the first write, and the load of the busiest node
		t.pivot(0, 0)
		t.pivot(1, len(reads))
		for k := range v.shares {
			busiest := 2 + k*nodes
			for i := busiest; i < 2+(k+1)*nodes; i++ {
				if t.rows[i][t.width] < t.rows[busiest][t.width] {
					busiest = i
				}
			}
			t.pivot(busiest, sets+k)
		}
	}
	for _, c := range []limit{
		{load, m.MaxLoad * v.slowest},
		{network, m.MaxNetwork / float64(nodes)},
		{latency, m.MaxLatency.Seconds() / v.slowLatency},
	} {
		if c.at > 0 {
			c.at = c.at*(1+1e-9) + epsilon // room for rounding, so that an optimum can be a limit
			p.caps = append(p.caps, c)
		}
	}
	p.cost = [...][]float64{Load: load, Network: network, Latency: latency}[m.Optimize]
	return p
}

// fill sets the coefficient of each set that contains the node.
func fill(row []float64, sets []Set, node int, coefficient float64) {
	for i, set := range sets {
		if set.Has(node) {
			row[i] = coefficient
		}
	}
}

// UnmarshalJSON accepts the empty object that encoding/json writes, and leaves s unchanged. Rebuild s before you use it.
func (s *Strategy) UnmarshalJSON(text []byte) error { return wire.SkipJSON(s, text) }
