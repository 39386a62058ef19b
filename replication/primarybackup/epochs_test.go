package primarybackup

import (
	"bytes"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/compaction"
	"github.com/coterie-go/coterie/internal/replica"
	"github.com/coterie-go/coterie/internal/testkit"
	"github.com/coterie-go/coterie/transport/sim"
)

// A bare Core announces no epochs.
func TestEpochsStartWhenAllMembersKnowThem(t *testing.T) {
	w := newWorld(t, 3, sim.Config{Seed: 1}, modeConfig(Sync, 3))
	require.NoError(t, w.RunUntil(w.named, 5*time.Second))
	require.NoError(t, w.Run(time.Second))
	require.NotZero(t, w.apps["a"].node.machine.Epoch)

	w = newWorld(t, 3, sim.Config{Seed: 1}, modeConfig(Sync, 3))
	w.apps["c"].do(func(_ time.Time, c *Core) { c.identity.upgrade.On = false; c.say() })
	require.NoError(t, w.RunUntil(w.named, 5*time.Second))
	require.NoError(t, w.Run(time.Second))
	require.Zero(t, w.apps["a"].node.machine.Epoch)
}

func TestFormatsOfEpochsArePinned(t *testing.T) {
	term := Term{1, 2}
	entries := []Entry{{Term: term, Time: 5, Internal: true, Command: []byte("identity\x01")}}
	payload := (&message{kind: kindAppend, group: 7, term: term, entries: entries}).encode()
	decoded, err := decode(payload)
	require.NoError(t, err)
	m, again := machine{Machine: replica.NewMachine("", newStore(), compaction.Spacing{})}, machine{Machine: replica.NewMachine("", newStore(), compaction.Spacing{})}
	require.NoError(t, m.apply(Committed{1, decoded.entries}, nil))
	write, err := m.snapshot()
	require.NoError(t, err)
	var file bytes.Buffer
	require.NoError(t, write(&file))
	testkit.EqualGolden(t, "epochs-3.golden", fmt.Appendf(nil, "%x\n%x\n", payload, file.Bytes()))
	require.NoError(t, again.restore(1, &file))
	require.Equal(t, m.Epoch, again.Epoch)
}

func TestOutdatedNodeAsksForNoTimeInThePast(t *testing.T) {
	for name, prepare := range map[string]func(*lab){
		"b": func(l *lab) { l.core.Liveness(l.now, "a", coterie.Dead) },
		"a": func(l *lab) { l.core.recovery = recovery{restarted: true, asking: "b", due: l.now} },
	} {
		l := newLab(t, coterie.NodeID(name), Config{Initial: trio})
		require.NoError(t, l.core.Adopt(l.now, trio))
		prepare(l)
		l.core.outdate()
		l.now = l.now.Add(time.Minute)
		l.core.Tick(l.now)
		at := l.core.governAt()
		require.True(t, at.IsZero() || at.After(l.now), "%s asks for a Tick at %v", name, at)
	}
}
