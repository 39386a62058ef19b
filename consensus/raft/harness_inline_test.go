package raft

import (
	"io"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/transport/sim"
)

// sizedMachine is a state machine whose snapshot has a size, and that does nothing.
type sizedMachine struct{ size int }

// zeros is the content of every snapshot of a sizedMachine.
var zeros [8 << 20]byte

func (sizedMachine) Apply(coterie.Entry) []byte   { return nil }
func (sizedMachine) Query([]byte) ([]byte, error) { return nil, nil }
func (m sizedMachine) Snapshot() (func(io.Writer) error, error) {
	return func(w io.Writer) error { _, err := w.Write(zeros[:m.size]); return err }, nil
}
func (sizedMachine) Restore(r io.Reader) error { _, err := io.Copy(io.Discard, r); return err }

// inlineCluster is a simulated cluster whose nodes do in virtual time all that a Node does.
type inlineCluster struct {
	*sim.World
	t       *testing.T
	config  func(*Config)
	driver  consensus.Config
	voters  map[coterie.NodeID]string
	ids     []coterie.NodeID
	written int
	failed  int
	quit    bool // the clients write no more
}

func newInlineCluster(t *testing.T, world sim.Config, driver consensus.Config, config func(*Config), ids ...coterie.NodeID) *inlineCluster {
	t.Helper()
	if world.Seed == 0 {
		world.Seed = 1
	}
	w, err := sim.New(world)
	require.NoError(t, err)
	c := &inlineCluster{World: w, t: t, config: config, driver: driver, voters: map[coterie.NodeID]string{}}
	for _, id := range ids {
		c.voters[id] = ""
	}
	for _, id := range ids {
		c.add(id, false)
	}
	return c
}

func (w *inlineCluster) add(id coterie.NodeID, join bool) {
	w.t.Helper()
	w.ids = append(w.ids, id)
	require.NoError(w.t, w.Add(id, sim.Node{New: func(incarnation uint64) (coterie.Core, sim.App) {
		cfg := Config{ID: id, Voters: w.voters, Join: join, Seed: incarnation*100 + uint64(id[0])}
		if w.config != nil {
			w.config(&cfg)
		}
		core, err := NewCore(cfg)
		if err != nil {
			panic(err)
		}
		driver := w.driver
		driver.Clock = w.Clock(id).Now
		return core, consensus.NewInline(consensus.InlineConfig{ID: id, World: w, Config: driver})
	}}))
}

func (w *inlineCluster) run(d time.Duration) {
	w.t.Helper()
	require.NoError(w.t, w.Run(d))
}

func (w *inlineCluster) core(id coterie.NodeID) *Core { return w.Core(id).(*Core) }
func (w *inlineCluster) inline(id coterie.NodeID) *consensus.Inline {
	return w.App(id).(*consensus.Inline)
}

// leader returns the id of the leader, "" if there is none.
func (w *inlineCluster) leader() coterie.NodeID {
	for _, id := range w.ids {
		if w.Up(id) && w.core(id).state.role == Leader {
			return id
		}
	}
	return ""
}

// elected lets time pass until there is a leader, and returns its id.
func (w *inlineCluster) elected() coterie.NodeID {
	w.t.Helper()
	require.NoError(w.t, w.RunUntil(func() bool { return w.leader() != "" }, time.Minute))
	return w.leader()
}

// follower returns a node that does not lead, once another one does.
func (w *inlineCluster) follower() coterie.NodeID {
	w.t.Helper()
	if w.elected() == w.ids[0] {
		return w.ids[1]
	}
	return w.ids[0]
}

// far puts a link between one node and all others.
func (w *inlineCluster) far(id coterie.NodeID, link sim.Link) {
	w.t.Helper()
	for _, near := range w.ids {
		if near != id {
			require.NoError(w.t, w.SetLink(near, id, link))
			require.NoError(w.t, w.SetLink(id, near, link))
		}
	}
}

// write has a number of clients write commands of a size, each a pause after the response to the one before.
func (w *inlineCluster) write(clients, size int, pause time.Duration) {
	command := make([]byte, size)
	var client func()
	client = func() {
		if w.quit {
			return
		}
		id := w.leader()
		if id == "" {
			w.After(10*time.Millisecond, client)
			return
		}
		answered := false
		next := func() {
			if !answered {
				answered = true
				w.After(pause, client)
			}
		}
		w.inline(id).Propose(consensus.Tag{}, command, func(o consensus.Outcome) {
			if o.Err == nil {
				w.written++
			} else {
				w.failed++
			}
			next()
		})
		w.After(time.Minute, next) // a crash is not a response
	}
	for range clients {
		w.After(0, client)
	}
}
