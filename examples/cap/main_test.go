package main

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/replication/consistency"
)

func TestRun(t *testing.T) {
	var out strings.Builder
	require.NoError(t, run(t.Context(), printer{&out}))
	_, last, ok := strings.Cut(out.String(), "what became of them\n\n")
	require.True(t, ok, out.String())
	require.Equal(t, strings.TrimPrefix(`
                                    {a}: w r        {b, c}: w r     lost   linearizable  sequential    causal        PACELC
primary-backup, sync                0/1 0/2         1/1 2/2         0      yes           yes           yes           PC/EC
the same, local reads               0/1 2/2         1/1 2/2         0      no            yes           yes           PC/EL
primary-backup, async, local reads  1/1 2/2         1/1 2/2         1      no            no            no            PA/EL
causal store on broadcast           1/1 2/2         1/1 2/2         0      no            yes           yes           PA/EL
quorum registers (ABD)              0/1 0/2         1/1 2/2         0      yes           yes           yes           PC/EC
Raft                                0/1 0/2         1/1 2/2         0      yes           yes           yes           PC/EC
`, "\n"), last, out.String())
	require.Contains(t, out.String(), "not linearizable: read")
}

func TestCheckHoldsTheCausalStoreToItsPromises(t *testing.T) {
	good := report{name: causalName, choice: "PA/EL"}
	require.NoError(t, good.play(t.Context(), startCausal))
	require.NoError(t, check([]report{good}))
	for name, spoil := range map[string]func(*report){
		"unanswered write": func(r *report) { r.served[left].writes-- },
		"unanswered read":  func(r *report) { r.served[left].reads-- },
		"lost write":       func(r *report) { r.lost++ },
		"not causal":       func(r *report) { r.verdicts[2] = consistency.Violated },
	} {
		bad := good
		spoil(&bad)
		require.ErrorContains(t, check([]report{bad}), causalName, name)
	}
}

// In virtual time, each latency is a whole number of round trips.
func TestLatencyOfEachKind(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var out strings.Builder
		require.NoError(t, run(t.Context(), printer{&out}))
		require.Contains(t, out.String(), `
primary-backup, sync                    20.0     20.0
the same, local reads                   20.0      0.0
primary-backup, async, local reads       0.0      0.0
causal store on broadcast                0.0      0.0
quorum registers (ABD)                  40.0     20.0
Raft                                    20.0     20.0
`)
	})
}

// On slow links the deposed primary knows the new epoch long before it has the new state. Its last index equals the index
// of the new primary, so only the values tell whether the cut has healed.
func TestHealWaitsForTheStateOfTheDeposedPrimary(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		s, err := startAsyncLocal(newWires(50 * time.Millisecond))
		require.NoError(t, err)
		defer s.close()
		require.NoError(t, s.write(ctx, left, "x", "kept"))
		time.Sleep(time.Second)
		require.NoError(t, s.cut(ctx))
		require.NoError(t, s.write(ctx, right, "y", "kept"))
		time.Sleep(time.Second)
		for nodes := s.(*primaryBackup).nodes; nodes["a"].Status().Applied < nodes["b"].Status().Applied; synctest.Wait() {
			require.NoError(t, s.write(ctx, left, "x", "lost"))
		}
		require.NoError(t, s.heal(ctx))
		value, err := s.read(ctx, left, "x")
		require.NoError(t, err)
		require.Equal(t, "kept", value)
	})
}
