package chain

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/transport/sim"
)

// A node that was left out and let in again, and heard only of the latter, gives up what it proposed before: the others
// have applied that, and forgotten that they have.
func TestProposalOfBeforeANodeWasLeftOutIsNotAppliedAgain(t *testing.T) {
	w := newSimWorld(t, sim.Config{Seed: 1}, 3, 0)
	w.manual = true
	require.NoError(t, w.Run(2*time.Second))
	a, b, c := w.ids[0], w.ids[1], w.ids[2]
	w.Cut(b, c)
	w.Cut(a, c)
	w.apps[c].do(func(now time.Time, core *Core) { core.Propose(now, []byte("x=1")) })
	require.NoError(t, w.RunUntil(func() bool {
		return w.core(b).hist.lastTerm().boot > 0 && w.core(b).hist.last() > w.core(c).hist.last()
	}, time.Second))
	w.Partition(w.ids[:2], w.ids[2:])

	configure := func(v View) {
		w.apps[a].do(func(now time.Time, core *Core) { require.NoError(t, core.Configure(now, v)) })
	}
	configure(View{Epoch: 2, Chain: []coterie.NodeID{a, b}})
	require.NoError(t, w.RunUntil(func() bool { return w.core(a).settlement.done && w.core(b).settlement.done }, 10*time.Second))
	require.Equal(t, 1, w.apps[a].times["x=1"])
	configure(View{Epoch: 3, Chain: []coterie.NodeID{a, b}, Learners: []coterie.NodeID{c}})
	require.NoError(t, w.Run(time.Second))
	require.Equal(t, uint64(1), w.core(c).view.Epoch)

	w.Heal()
	require.NoError(t, w.RunUntil(func() bool { return w.apps[c].machine.Index == w.apps[a].machine.Index }, 10*time.Second))
	require.NoError(t, w.Run(5*time.Second))
	require.Equal(t, uint64(3), w.core(c).view.Epoch)
}
