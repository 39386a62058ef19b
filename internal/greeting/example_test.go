package greeting_test

import (
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/greeting"
	"github.com/coterie-go/coterie/internal/wire"
	"github.com/coterie-go/coterie/transport/sim"
)

// pinger is a whole protocol: a node answers each "ping" that counts. Its only record is its Directory and the Gate's Memory.
type pinger struct {
	rand      rand.PCG
	now       time.Time
	out       coterie.Outbox
	directory greeting.Directory
	memory    greeting.Memory
	gate      *greeting.Gate
	size      int // a setting that must be equal
}

// A ping promises nothing, so it also passes from a peer that recovers its disk.
var policy = greeting.Policy[*pinger, []byte]{
	Recovering: func(_ *pinger, _ coterie.NodeID, message []byte) bool { return string(message) == "ping" },
}

func (c *pinger) Replay(record []byte) error {
	r := wire.NewReader(record)
	c.directory = greeting.ReadDirectory(&r)
	c.memory = greeting.ReadMemory(&r)
	return r.Done()
}

func (c *pinger) save() {
	c.out.Save(c.memory.Append(c.directory.Append(nil)))
	c.out.Keep(1)
}

func (c *pinger) Tick(now time.Time) {
	if c.now.IsZero() {
		c.directory.Start(&c.rand)
		c.save()
		c.gate.Say(c.directory, false, greeting.Equal("Size", c.size))
		c.gate.Restore(c.memory)
	}
	c.now = now
}

func (c *pinger) Step(now time.Time, from coterie.NodeID, payload []byte) error {
	c.now = now
	if greeting.Is(payload) {
		report, err := c.gate.Step(from, payload, 0, &c.out)
		if report.News {
			c.out.Emit(report)
		}
		return err
	}
	message, tag := greeting.Unwrap(payload)
	_, ok := policy.Admit(c.gate, c, from, tag, message)
	if ok && string(message) == "ping" {
		c.out.Send(from, []byte("pong"))
	}
	return nil
}

func (c *pinger) Ready() coterie.Ready {
	m, changed := c.gate.Flush(c.now, &c.out)
	if changed {
		c.memory = m
		c.save()
	}
	return c.gate.Seal(c.out.Take())
}

// Example runs three nodes. One of them has another setting, and the others reject it.
func Example() {
	world, err := sim.New(sim.Config{Seed: 1})
	if err != nil {
		fmt.Println(err)
		return
	}
	ids := []coterie.NodeID{"a", "b", "c"}
	for i, id := range ids {
		err = world.Add(id, sim.Node{New: func(incarnation uint64) (coterie.Core, sim.App) {
			c := &pinger{size: 4, gate: greeting.NewGate(greeting.Config{ID: id, Peers: ids})}
			c.rand.Seed(uint64(i), incarnation)
			if id == "c" {
				c.size = 5
			}
			return c, sim.EventFunc(func(_ time.Time, event any) {
				if r := event.(greeting.Report); id == "a" && r.Err != nil {
					fmt.Println(r.Err)
				}
			})
		}})
		if err != nil {
			fmt.Println(err)
			return
		}
	}
	fmt.Println(world.Run(time.Minute))
	a := world.Core("a").(*pinger)
	fmt.Println("all have answered:", a.gate.AllAnswered())
	// Output:
	// Size is 4 on a, but 5 on c: give both nodes the same value, and restart the corrected node
	// <nil>
	// all have answered: true
}
