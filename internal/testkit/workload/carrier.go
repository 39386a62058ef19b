package workload

import (
	"testing"
	"time"

	"github.com/coterie-go/coterie"
)

// Carrier passes the messages of cores in one loop, and drops their records. So it shows the cost of a protocol without
// network and disk. Its time moves only by Tick.
type Carrier[C coterie.Core] struct {
	Now    time.Time
	Cores  []C
	Handle func(event any) // gets the events of all cores; default none

	ids     []coterie.NodeID
	index   map[coterie.NodeID]int
	inboxes [][]carried // by receiver
}

type carried struct {
	from    coterie.NodeID
	payload []byte
}

// NewCarrier makes so many cores, and passes their first messages. Each core gets a seed of its own.
func NewCarrier[C coterie.Core](
	b *testing.B, nodes int, newCore func(id coterie.NodeID, all []coterie.NodeID, seed uint64) (C, error),
) *Carrier[C] {
	b.Helper()
	c := &Carrier[C]{Now: time.Unix(0, 0), Handle: func(any) {}, index: map[coterie.NodeID]int{}, inboxes: make([][]carried, nodes)}
	c.ids = NodeIDs(nodes)
	for i, id := range c.ids {
		core, err := newCore(id, c.ids, uint64(i)+1)
		Check(b, err)
		c.Cores, c.index[id] = append(c.Cores, core), i
	}
	Check(b, c.Tick(0))
	return c
}

// Tick moves the time by d, ticks each core, and calls Run.
func (c *Carrier[C]) Tick(d time.Duration) error {
	c.Now = c.Now.Add(d)
	for _, core := range c.Cores {
		core.Tick(c.Now)
	}
	return c.Run()
}

// Run passes messages, one batch for each core in turn, until no message is in flight.
func (c *Carrier[C]) Run() error {
	for busy := true; busy; {
		busy = false
		for i, core := range c.Cores {
			inbox := c.inboxes[i]
			c.inboxes[i] = nil
			for _, m := range inbox {
				if err := core.Step(c.Now, m.from, m.payload); err != nil {
					return err
				}
			}
			ready := core.Ready()
			for _, e := range ready.Send {
				busy = true
				to := c.index[e.To]
				c.inboxes[to] = append(c.inboxes[to], carried{c.ids[i], e.Payload})
			}
			for _, e := range ready.Events {
				c.Handle(e)
			}
		}
	}
	return nil
}
