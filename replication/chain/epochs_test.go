package chain

import (
	"bytes"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/compaction"
	"github.com/coterie-go/coterie/internal/testkit"
	"github.com/coterie-go/coterie/transport/sim"
)

// A bare Core announces no epochs.
func TestEpochsStartWhenAllMembersKnowThem(t *testing.T) {
	for _, known := range []bool{true, false} {
		w := newSimWorld(t, sim.Config{Seed: 1}, 3, 0)
		w.apps["c"].do(func(_ time.Time, c *Core) { c.identity.upgrade.On = known; c.say() })
		require.NoError(t, w.RunUntil(w.named, 5*time.Second))
		require.NoError(t, w.Run(time.Second))
		require.Equal(t, known, w.apps["a"].machine.Epoch != 0)
		require.Equal(t, w.apps["a"].machine.Epoch, w.apps["c"].machine.Epoch)
	}
}

func TestFormatsOfEpochsArePinned(t *testing.T) {
	entries := []Entry{{Command: append(appendNodes(nil, []coterie.NodeID{"a"}), "identity\x01"...)}}
	payload := (&message{kind: kindUpdate, group: 7, term: term{1, 2}, wrote: term{1, 2}, time: 5, entries: entries}).encode()
	decoded, err := decode(payload, nil)
	require.NoError(t, err)
	m, again := newMachine(registers{}, compaction.Spacing{}), newMachine(registers{}, compaction.Spacing{})
	require.NoError(t, m.apply(1, decoded.entries, nil))
	write, err := m.snapshot()
	require.NoError(t, err)
	var file bytes.Buffer
	require.NoError(t, write(&file))
	testkit.EqualGolden(t, "epochs-3.golden", fmt.Appendf(nil, "%x\n%x\n", payload, file.Bytes()))
	require.NoError(t, again.restore(&file))
	require.Equal(t, m.Epoch, again.Epoch)
}
