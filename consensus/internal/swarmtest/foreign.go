package swarmtest

import (
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/transport/sim"
)

// ForeignPrefix begins the ids of the nodes of another cluster, and is their only command.
const ForeignPrefix = "x/"

// AddForeigners starts a second cluster, whose nodes have the same names and write all the time.
// A sim.FaultForeign among Options.ExtraFaults leads to these nodes.
func AddForeigners[C consensus.Core](
	c *Cluster, newCore func(name coterie.NodeID, seed uint64) (C, error), leads func(C) bool,
) {
	for _, name := range c.IDs {
		id := ForeignPrefix + name
		c.foreign = append(c.foreign, id)
		err := c.Add(id, sim.Node{Name: name, New: func(incarnation uint64) (coterie.Core, sim.App) {
			core, err := newCore(name, c.o.Seed*31+incarnation*17+xxhash.Sum64String(string(id)))
			if err != nil {
				panic(err)
			}
			return core, &foreigner{cluster: c, id: id}
		}})
		if err != nil {
			panic(err)
		}
	}
	c.Every(20*time.Millisecond, func() {
		for _, id := range c.foreign {
			f, up := c.App(id).(*foreigner)
			if !up {
				continue
			}
			f.do(func(now time.Time, core consensus.Core) {
				if leads(core.(C)) {
					f.proposals++
					core.Propose(now, f.proposals, []byte(ForeignPrefix))
				}
			})
		}
	})
}

// foreigner is the application of a node of another cluster.
type foreigner struct {
	cluster   *Cluster
	id        coterie.NodeID
	proposals uint64
}

// Event applies entries, and checks that they come from the node's own cluster.
func (f *foreigner) Event(_ time.Time, event any) {
	e, ok := event.(consensus.Committed)
	if !ok {
		return
	}
	for _, entry := range e.Entries {
		if !entry.Internal && string(entry.Command) != ForeignPrefix {
			f.cluster.Broken("%s applies %q of another cluster", f.id, entry.Command)
		}
	}
	last := e.Index + uint64(len(e.Entries)) - 1
	f.do(func(now time.Time, core consensus.Core) { core.Applied(now, last) })
}

func (f *foreigner) do(call func(time.Time, consensus.Core)) {
	_ = f.cluster.Do(f.id, func(now time.Time, core coterie.Core) { call(now, core.(consensus.Core)) }) // the node may be down
}
