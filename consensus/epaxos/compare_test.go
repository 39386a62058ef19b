package epaxos

import (
	"bytes"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/replica"
)

// strict is a state machine that knows only commands and queries of one byte.
type strict struct {
	*registers
	t *testing.T
}

func (s strict) Conflicts(a, b []byte) bool {
	if len(a) != 1 || len(b) != 1 {
		s.t.Errorf("the state machine is asked about %q and %q", a, b)
	}
	return s.registers.Conflicts(a, b)
}

func (s strict) Affects(command, query []byte) bool { return s.Conflicts(command, query) }

func (s strict) Query(query []byte) ([]byte, error) {
	s.Conflicts(query, query)
	return s.registers.Query(query)
}

func TestReplicaThatDiffersSaysSo(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		configs, logs := memoryConfigs(t, 3), make([]bytes.Buffer, 3)
		for i := range configs {
			machine := strict{newRegisters(), t}
			if i == 2 {
				machine.Writes['y'] = 1
			}
			configs[i].StateMachine, configs[i].Log = machine, slog.New(slog.NewTextHandler(&logs[i], nil))
			configs[i].MaxCommandBytes = 1 // less than the entries of the comparison
		}
		nodes := startAll(t, configs...)
		requireCounts(t, nodes, 0, 3)
		compared := make(chan error)
		go func() { compared <- nodes[1].CompareStates(t.Context()) }()
		requireCounts(t, nodes, 9, 3)
		require.NoError(t, <-compared)
		synctest.Wait()
		for i, want := range []uint64{0, 0, 1} {
			m, err := nodes[i].Metrics(t.Context())
			require.NoError(t, err)
			require.Equal(t, want, m.Diverged)
			require.NoError(t, nodes[i].Close())
		}
		require.Contains(t, logs[0].String(), "the states are equal")
		require.Contains(t, logs[2].String(), "replica=c peer=b")
		require.ErrorIs(t, nodes[0].CompareStates(t.Context()), coterie.ErrClosed)
	})
}

// Each replica executes its own commands one message earlier than the others do, so the orders always differ.
func TestReplicasAreEqualAtAComparisonAmongCommandsThatCommute(t *testing.T) {
	var log bytes.Buffer
	w := newWAN(t, 3, Config{Log: slog.New(slog.NewTextHandler(&log, nil))})
	for i, id := range w.IDs {
		n := w.nodes[id]
		propose := func(entry []byte) {
			n.call(Command{Data: entry, Read: true, barrier: true}, func(_ []byte, err error) { require.NoError(t, err) })
		}
		w.After(time.Duration(i)*time.Second+100*time.Millisecond, func() {
			n.applier.OnDigest(propose)
			propose([]byte(replica.DigestRequest))
		})
	}
	w.stream(t, 120, map[coterie.NodeID]string{"a": "x", "b": "y", "c": "z"})
	require.Equal(t, 9, bytes.Count(log.Bytes(), []byte("the states are equal")), log.String())
}

func TestQueryThatLooksLikeAComparisonIsAnswered(t *testing.T) {
	w := newWAN(t, 3, Config{})
	a := w.nodes["a"]
	a.machine.Values[replica.DigestRequest[0]] = "value"
	var got []byte
	a.post(func(_ time.Time, core *Core) {
		a.calls[1] = func(result []byte, _ error) { got = result }
		core.submit(Command{ID: 1, Data: []byte(replica.DigestRequest), Read: true})
		core.damaged = true // so the batch is a barrier
	})
	require.NoError(t, w.World.Run(time.Second))
	require.Equal(t, "value", string(got))
}
