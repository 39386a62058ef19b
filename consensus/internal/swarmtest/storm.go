package swarmtest

import (
	"math/rand/v2"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
	"github.com/coterie-go/coterie/transport/sim"
)

// Draw returns the options of a short run with 3, 4, 5 or 7 nodes. Every second run has slow links, so that operations overlap.
func Draw(seed uint64) Options {
	r := rand.New(rand.NewPCG(seed, 29))
	o := Options{
		Nodes: []int{3, 3, 4, 5, 5, 7}[r.IntN(6)], Seed: seed, Length: 3 * time.Second, Drift: 200,
		Rate: 10 + 30*r.Float64(), ReadRate: 20 * r.Float64(),
	}
	if testsize.Soak() {
		o.Length = 6 * time.Second
	}
	o.DrawWeather(r)
	if seed%2 == 0 {
		o.Link = &sim.Link{Latency: sim.Uniform(time.Millisecond, 20*time.Millisecond), Loss: 0.15 * r.Float64(), Duplicate: 0.1}
	}
	return o
}

// Storm crashes a victim, isolates it or cuts one of its links, about once in each timeout.
func (c *Cluster) Storm(timeout time.Duration, victim func() coterie.NodeID) {
	c.Every(timeout, func() {
		id, length := victim(), time.Duration(c.Rand.Int64N(int64(4*timeout)))
		switch c.Rand.IntN(3) {
		case 0:
			c.CrashFor(id, length)
		case 1:
			c.Partition([]coterie.NodeID{id})
			c.After(length, c.Heal)
		default:
			c.Cut(id, c.AnyID())
			c.After(length, c.Heal)
		}
	})
}
